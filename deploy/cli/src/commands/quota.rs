//! `esker quota`: how much somebody may use up.

use anyhow::{Result, bail};
use esker_client::native::{QuotaInfo, QuotaRate};
use esker_types::ByteCount;
use serde_json::{Map, json};

use super::{connect, table};
use crate::args::{Quotas, Whose};

pub async fn run(command: Quotas) -> Result<()> {
    match command {
        Quotas::Set { rates, whose, connect } => {
            let Whose { for_user: user, for_client: client, for_address: address, for_tenant: tenant } = whose;
            let rates = rates.iter().map(|text| rate(text)).collect::<Result<_>>()?;
            let quota = QuotaInfo { user, client, address, tenant, rates };
            if whom(&quota).is_empty() {
                bail!(
                    "specify --for-user, --for-client, --for-address or --for-tenant; an empty name sets the \
                     default"
                );
            }
            connect::connect(&connect).await?.admin().alter_quota(quota.clone()).await?;
            eprintln!("the quota of {} is set", whom(&quota));
        }
        Quotas::List { connect, output } => {
            let quotas = connect::connect(&connect).await?.admin().list_quotas().await?;
            if output.json {
                quotas.iter().for_each(|quota| println!("{}", as_json(quota)));
                return Ok(());
            }
            let rate = |rate: &QuotaRate| format!("{}={}", rate.key, rate.rate.unwrap_or_default());
            let rates = |quota: &QuotaInfo| quota.rates.iter().map(rate).collect::<Vec<_>>().join(" ");
            let rows: Vec<_> = quotas.iter().map(|quota| vec![whom(quota), rates(quota)]).collect();
            table::print(&["WHOSE", "A SECOND"], &rows);
        }
    }
    Ok(())
}

fn parts(quota: &QuotaInfo) -> impl Iterator<Item = (&'static str, &String)> {
    let parts =
        [("user", &quota.user), ("client", &quota.client), ("address", &quota.address), ("tenant", &quota.tenant)];
    parts.into_iter().filter_map(|(kind, name)| Some((kind, name.as_ref()?)))
}

fn whom(quota: &QuotaInfo) -> String {
    let part = |(kind, name): (&str, &String)| match name.is_empty() {
        true => format!("any other {kind}"),
        false => format!("{kind} {name}"),
    };
    parts(quota).map(part).collect::<Vec<_>>().join(", ")
}

fn as_json(quota: &QuotaInfo) -> serde_json::Value {
    let whom = parts(quota).map(|(kind, name)| (kind.to_owned(), json!(name)));
    let rates = quota.rates.iter().map(|rate| (rate.key.clone(), json!(rate.rate)));
    whom.chain(rates).collect::<Map<_, _>>().into()
}

/// `KEY=10MB`, `KEY=2.5`, or `KEY=` for no bound.
fn rate(text: &str) -> Result<QuotaRate> {
    let Some((key, value)) = text.split_once('=') else { bail!("{text:?} is not KEY=VALUE") };
    let number = match (value.parse::<f64>(), value.parse::<ByteCount>()) {
        _ if value.is_empty() => None,
        (Ok(number), _) => Some(number),
        (_, Ok(bytes)) => Some(bytes.0 as f64),
        _ => bail!("{value:?} is not a number, such as 50 or 10MB"),
    };
    Ok(QuotaRate { key: key.to_owned(), rate: number })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_numbers_or_bytes() {
        let read = |text: &str| rate(text).map(|rate| rate.rate).ok();
        let rates = ["k=2.5", "k=10MB", "k=1KiB", "k=", "k", "k=fast"].map(read);
        assert_eq!(rates, [Some(Some(2.5)), Some(Some(1e7)), Some(Some(1024.0)), Some(None), None, None]);
    }
}
