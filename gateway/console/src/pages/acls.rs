use axum::Extension;
use axum::response::Response;
use esker_client::native::{AclInfo, FilterAcls};
use esker_display::acl::{ALLOW, DENY, OPERATIONS, named, number, resource, spell};
use esker_display::text::link;
use serde::Deserialize;

use super::sheet::{Cell, Field, Listing, Panel, Sheet, Table, rejected};
use super::{render, see_other};
use crate::caller::Caller;
use crate::form::{Form, Params};
use crate::trouble::Trouble;

static COLUMNS: [&str; 6] = ["Principal", "Permission", "Operation", "Resource", "Host", "Action"];
const PRINCIPAL: &str = "User:NAME, Group:NAME, Tenant:NAME or User:*";
const PATTERN: &str = "A trailing * matches a prefix.";

/// The native API selects ACLs by these fields, but not by host or permission.
#[derive(Deserialize)]
pub struct Which {
    principal: String,
    resource: u32,
    pattern: u32,
    name: String,
    operation: u32,
}

impl Which {
    fn of(acl: &AclInfo) -> Self {
        let AclInfo { principal, resource, pattern, name, operation, .. } = acl.clone();
        Self { principal, resource, pattern, name, operation }
    }

    fn url(&self) -> String {
        let Self { resource, pattern, operation, .. } = self;
        let (principal, name) = (link(&self.principal), link(&self.name));
        format!(
            "/acls/delete?principal={principal}&resource={resource}&pattern={pattern}&name={name}&operation={operation}"
        )
    }

    fn filter(&self) -> FilterAcls {
        FilterAcls {
            resource: Some(self.resource),
            pattern: Some(self.pattern),
            name: Some(self.name.clone()),
            principal: Some(self.principal.clone()),
            operation: Some(self.operation),
            skip: 0,
        }
    }
}

pub async fn list(caller: Caller, Params(listing): Params<Listing>) -> Result<Response, Trouble> {
    let notices = [("created", "The ACLs are created."), ("deleted", "The ACLs are deleted.")];
    render(&acls(&caller, &listing).await?.done(&listing.done, &notices))
}

async fn acls(caller: &Caller, listing: &Listing) -> Result<Sheet, Trouble> {
    let mut acls = caller.link.client.admin().list_acls(&FilterAcls::default()).await?;
    acls.sort_by(|a, b| (&a.principal, a.resource, &a.name).cmp(&(&b.principal, b.resource, &b.name)));
    let row = |acl: &AclInfo| {
        let about = format!("{} on {} for {}", named(&OPERATIONS, acl.operation), spell(acl), acl.principal);
        let mut cells = cells(acl);
        cells.push(Cell::button("Delete", about, Which::of(acl).url()));
        cells
    };
    let table = Table::list("/acls", listing, "ACL", &COLUMNS, acls.iter().map(row));
    let principal = || Field::text("principal", "Principal").placeholder("User:billing").required().hint(PRINCIPAL);
    let roles = [("consumer", "Consumer: read a topic in a group"), ("producer", "Producer: write to a topic")];
    let grant = Panel::new("Grant a consumer or producer access", "/acls", "Grant access").folded().fields([
        principal(),
        Field::select("role", "Role", &roles),
        Field::text("topic", "Topic").required().hint(PATTERN),
        Field::text("group", "Consumer group").hint("For a consumer. A trailing * matches a prefix."),
    ]);
    let types = [("topic", "Topic"), ("group", "Group"), ("transaction", "Transactional id"), ("cluster", "Cluster")];
    let custom = Panel::new("Create custom ACLs", "/acls", "Create ACLs").folded().fields([
        principal(),
        Field::select("permission", "Permission", &[("allow", "Allow"), ("deny", "Deny")]),
        Field::select("type", "Resource type", &types),
        Field::text("name", "Resource name").hint("A trailing * matches a prefix. The cluster has no name."),
        Field::text("host", "Host").placeholder("any").hint("One IP address."),
        Field::heading("Operations"),
    ]);
    let custom = custom.fields(OPERATIONS.map(|(name, _)| Field::check(&format!("operation.{name}"), name)));
    let sheet = Sheet::new(caller, "acls", "ACLs").await;
    let sheet = sheet
        .intro("A deny overrides every allow. ACLs apply only on listeners that enforce them, and not to superusers.");
    Ok(sheet.panel(grant).panel(custom).table(table))
}

fn cells(acl: &AclInfo) -> Vec<Cell> {
    vec![
        Cell::text(&acl.principal),
        if acl.permission == DENY { Cell::badge("deny", "bad") } else { Cell::badge("allow", "good") },
        Cell::text(named(&OPERATIONS, acl.operation)),
        Cell::text(spell(acl)),
        Cell::text(&acl.host),
    ]
}

pub async fn create(caller: Caller, Extension(form): Extension<Form>) -> Result<Response, Trouble> {
    let created = match requested(&form) {
        Ok(acls) => caller.link.client.admin().create_acls(acls).await.map_err(Trouble::from),
        Err(problem) => Err(Trouble::bad(problem)),
    };
    match created {
        Ok(_) => Ok(see_other(&format!("/acls?done=created&q={}", link(form.text("principal"))))),
        Err(trouble) => rejected(trouble, &form, acls(&caller, &Listing::default())).await,
    }
}

fn requested(form: &Form) -> Result<Vec<AclInfo>, String> {
    let acl = |kind: &str, field: &str, operation: &str| -> Result<AclInfo, String> {
        if kind != "cluster" && !form.is_on(field) {
            return Err(format!("enter the name of the {kind}, or * for all"));
        }
        let (resource, pattern, name) = resource(&format!("{kind}:{}", form.text(field)))?;
        let permission = match form.text("permission") {
            "" | "allow" => ALLOW,
            "deny" => DENY,
            other => return Err(format!("unknown permission {other:?}")),
        };
        let host = if form.is_on("host") { form.text("host") } else { "*" };
        let (principal, operation) = (form.text("principal").to_owned(), number(&OPERATIONS, operation, "operation")?);
        Ok(AclInfo { resource, pattern, name, principal, host: host.to_owned(), operation, permission })
    };
    match form.text("role") {
        "consumer" => Ok(vec![acl("topic", "topic", "read")?, acl("group", "group", "read")?]),
        "producer" => Ok(vec![acl("topic", "topic", "write")?]),
        _ => {
            let checked = OPERATIONS.iter().filter(|(name, _)| form.is_on(&format!("operation.{name}")));
            let acls = checked.map(|(name, _)| acl(form.text("type"), "name", name)).collect::<Result<Vec<_>, _>>()?;
            if acls.is_empty() { Err("select at least one operation".to_owned()) } else { Ok(acls) }
        }
    }
}

pub async fn confirm(caller: Caller, Params(which): Params<Which>) -> Result<Response, Trouble> {
    let acls = caller.link.client.admin().list_acls(&which.filter()).await?;
    let intro = match acls.len() {
        0 => return Err(Trouble::not_found("the ACL no longer exists")),
        1 => "The change applies to open connections too.",
        _ => {
            "These ACLs differ only in host or permission, and the console deletes them together. To delete just one, \
             use kafka-acls.sh."
        }
    };
    let table = Table::plain("ACL", &COLUMNS[..5], acls.iter().map(cells).collect());
    let panel = Panel::new("Delete the listed ACLs", which.url(), "Delete ACLs").intro(intro).dangerous();
    render(&Sheet::new(&caller, "acls", "Delete ACLs?").await.under("ACLs", "/acls").table(table).panel(panel))
}

pub async fn delete(caller: Caller, Params(which): Params<Which>) -> Result<Response, Trouble> {
    caller.link.client.admin().delete_acls(&which.filter()).await?;
    Ok(see_other("/acls?done=deleted"))
}
