use axum::Extension;
use axum::response::Response;
use esker_client::native::{QuotaInfo, QuotaRate};
use esker_display::text::{self, link};
use esker_types::ByteCount;
use serde::Deserialize;

use super::sheet::{Cell, Field, Listing, Panel, Sheet, Table, rejected};
use super::{render, see_other};
use crate::caller::Caller;
use crate::form::{Form, Params};
use crate::trouble::Trouble;

/// Kafka's key, its label and its unit.
const RATES: [(&str, &str, &str); 5] = [
    ("producer_byte_rate", "Produce rate", "Bytes per second, such as 10MiB."),
    ("consumer_byte_rate", "Consume rate", "Bytes per second, such as 10MiB."),
    ("request_percentage", "Request time", "Percent of one CPU core."),
    ("controller_mutation_rate", "Partition mutations", "Partitions created or deleted per second."),
    ("connection_creation_rate", "New connections", "Per second, for an IP address or a tenant."),
];

/// What a quota applies to. An empty name is the default for that kind.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Entity {
    user: Option<String>,
    client: Option<String>,
    address: Option<String>,
    tenant: Option<String>,
}

impl Entity {
    fn of(quota: &QuotaInfo) -> Self {
        let QuotaInfo { user, client, address, tenant, .. } = quota.clone();
        Self { user, client, address, tenant }
    }

    fn parts(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let parts =
            [("user", &self.user), ("client", &self.client), ("address", &self.address), ("tenant", &self.tenant)];
        parts.into_iter().filter_map(|(kind, name)| Some((kind, name.as_ref()?)))
    }

    fn label(&self) -> String {
        let part = |(kind, name): (&str, &String)| match name.is_empty() {
            true => format!("default {kind}"),
            false => format!("{kind} {name}"),
        };
        self.parts().map(part).collect::<Vec<_>>().join(", ")
    }

    fn url(&self) -> String {
        let parts: Vec<_> = self.parts().map(|(kind, name)| format!("{kind}={}", link(name))).collect();
        format!("/quota?{}", parts.join("&"))
    }
}

pub async fn list(caller: Caller, Params(listing): Params<Listing>) -> Result<Response, Trouble> {
    let notices = [("saved", "The quota is saved."), ("deleted", "The quota is deleted.")];
    render(&quotas(&caller, &listing).await?.done(&listing.done, &notices))
}

async fn quotas(caller: &Caller, listing: &Listing) -> Result<Sheet, Trouble> {
    let quotas = caller.link.client.admin().list_quotas().await?;
    let row = |quota: &QuotaInfo| {
        let cell = |(key, ..): (&str, &str, &str)| match rate(quota, key) {
            Some(rate) if key.ends_with("byte_rate") => {
                Cell::ranked(format!("{}/s", text::bytes(rate as u64)), rate as u64)
            }
            Some(rate) if key.ends_with("percentage") => Cell::ranked(format!("{rate}%"), (rate * 1e3) as u64),
            Some(rate) => Cell::ranked(format!("{rate}/s"), (rate * 1e3) as u64),
            None => Cell::ranked("", -1_i64),
        };
        let entity = Entity::of(quota);
        std::iter::once(Cell::link(entity.label(), entity.url())).chain(RATES.map(cell)).collect()
    };
    let columns =
        &["Applies to", "Produce rate", "Consume rate", "Request time", "Partition mutations", "New connections"];
    let kinds = [
        ("user", "User"),
        ("client", "Client id"),
        ("both", "User and client id"),
        ("address", "IP address"),
        ("tenant", "Tenant"),
    ];
    let panel = Panel::new("Set a quota", "/quotas", "Set quota").folded().fields([
        Field::select("kind", "Applies to", &kinds),
        Field::text("name", "Name").placeholder("default").hint("Empty: each one that has no quota of its own."),
        Field::text("client", "Client id").placeholder("default").hint("Only for \"User and client id\"."),
        Field::heading("Limits"),
    ]);
    let panel = panel.fields(RATES.map(|(key, label, unit)| Field::text(key, label).hint(unit)));
    let sheet = Sheet::new(caller, "quotas", "Quotas").await;
    let sheet =
        sheet.intro("A client that exceeds its quota is throttled. Each gateway enforces the limits separately.");
    Ok(sheet.panel(panel).table(Table::list("/quotas", listing, "quota", columns, quotas.iter().map(row))))
}

fn rate(quota: &QuotaInfo, key: &str) -> Option<f64> {
    quota.rates.iter().find(|rate| rate.key == key)?.rate
}

pub async fn create(caller: Caller, Extension(form): Extension<Form>) -> Result<Response, Trouble> {
    let created = async {
        let (name, none) = (Some(form.text("name").to_owned()), Entity::default());
        let entity = match form.text("kind") {
            "both" => Entity { user: name, client: Some(form.text("client").to_owned()), ..none },
            _ if form.is_on("client") => {
                return Err(Trouble::bad("the field Client id is only for \"User and client id\": use the field Name"));
            }
            "user" => Entity { user: name, ..none },
            "client" => Entity { client: name, ..none },
            "address" => Entity { address: name, ..none },
            "tenant" => Entity { tenant: name, ..none },
            other => return Err(Trouble::bad(format!("unknown kind of quota {other:?}"))),
        };
        match changed_rates(&form)? {
            rates if rates.is_empty() => Err(Trouble::bad("enter at least one limit")),
            rates => save(&caller, entity, rates).await,
        }
    };
    match created.await {
        Ok(()) => Ok(see_other("/quotas?done=saved")),
        Err(trouble) => rejected(trouble, &form, quotas(&caller, &Listing::default())).await,
    }
}

pub async fn show(caller: Caller, Params(entity): Params<Entity>) -> Result<Response, Trouble> {
    render(&quota(&caller, &entity).await?)
}

async fn quota(caller: &Caller, entity: &Entity) -> Result<Sheet, Trouble> {
    let quota = caller.link.client.admin().list_quotas().await?.into_iter().find(|quota| Entity::of(quota) == *entity);
    let quota = quota.ok_or_else(|| Trouble::not_found("the quota does not exist"))?;
    let field = |(key, label, unit): (&str, &str, &str)| {
        let current = rate(&quota, key).map(|rate| rate.to_string()).unwrap_or_default();
        Field::text(key, label).current(current).placeholder("no limit").hint(unit)
    };
    let edit = Panel::new("Limits", entity.url(), "Save quota").intro("Clear a value to remove that limit.");
    let delete = Panel::new("Delete the quota", entity.url(), "Delete quota")
        .intro("The next less specific quota applies instead, if there is one.")
        .fields([Field::check("delete", "Yes, remove all these limits").required()])
        .dangerous();
    let sheet = Sheet::new(caller, "quotas", format!("Quota of {}", entity.label())).await.under("Quotas", "/quotas");
    Ok(sheet.panel(edit.fields(RATES.map(field))).panel(delete))
}

pub async fn alter(
    caller: Caller,
    Params(entity): Params<Entity>,
    Extension(form): Extension<Form>,
) -> Result<Response, Trouble> {
    let altered = async {
        if !form.is_on("delete") {
            return save(&caller, entity.clone(), changed_rates(&form)?).await.map(|()| "saved");
        }
        let quotas = caller.link.client.admin().list_quotas().await?;
        let rates = quotas.into_iter().filter(|quota| Entity::of(quota) == entity).flat_map(|quota| quota.rates);
        let rates = rates.map(|rate| QuotaRate { rate: None, ..rate }).collect();
        save(&caller, entity.clone(), rates).await.map(|()| "deleted")
    };
    match altered.await {
        Ok(done) => Ok(see_other(&format!("/quotas?done={done}"))),
        Err(trouble) => rejected(trouble, &form, quota(&caller, &entity)).await,
    }
}

async fn save(caller: &Caller, entity: Entity, rates: Vec<QuotaRate>) -> Result<(), Trouble> {
    let Entity { user, client, address, tenant } = entity;
    caller.link.client.admin().alter_quota(QuotaInfo { user, client, address, tenant, rates }).await?;
    Ok(())
}

fn changed_rates(form: &Form) -> Result<Vec<QuotaRate>, Trouble> {
    let mut rates = Vec::new();
    for (key, label, _) in RATES {
        let Some(text) = form.changed(key) else { continue };
        let rate = text.parse::<f64>().ok().or_else(|| Some(text.parse::<ByteCount>().ok()?.0 as f64));
        if rate.is_none() && !text.is_empty() {
            return Err(Trouble::bad(format!("{label}: {text:?} is not a number, such as 50 or 10MiB")));
        }
        rates.push(QuotaRate { key: key.to_owned(), rate });
    }
    Ok(rates)
}
