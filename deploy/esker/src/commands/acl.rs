//! `esker acl`: who may do what.

use anyhow::{Result, anyhow, bail};
use esker_client::native::{AclInfo, FilterAcls};
use serde_json::json;

use super::{connect, table};
use crate::args::{Acl, Rule, Which};

/// By Kafka's numbers.
const RESOURCES: [(&str, u32); 4] = [("topic", 2), ("group", 3), ("cluster", 4), ("transaction", 5)];
const OPERATIONS: [(&str, u32); 11] = [
    ("all", 2),
    ("read", 3),
    ("write", 4),
    ("create", 5),
    ("delete", 6),
    ("alter", 7),
    ("describe", 8),
    ("cluster-action", 9),
    ("describe-configs", 10),
    ("alter-configs", 11),
    ("idempotent-write", 12),
];
const CLUSTER: &str = "kafka-cluster";
const LITERAL: u32 = 3;
const PREFIXED: u32 = 4;
const DENY: u32 = 2;
const ALLOW: u32 = 3;

pub async fn run(command: Acl) -> Result<()> {
    match command {
        Acl::Allow(rule) => create(rule, ALLOW).await,
        Acl::Deny(rule) => create(rule, DENY).await,
        Acl::List { which, connect, output } => {
            let filter = filter(&which)?;
            show(&connect::connect(&connect).await?.admin().list_acls(&filter).await?, output.json);
            Ok(())
        }
        Acl::Delete { which, all, connect, output } => {
            if !all && which.principal.is_none() && which.resource.is_none() {
                bail!("select the ACLs with --principal, --resource or --all");
            }
            let filter = filter(&which)?;
            let gone = connect::connect(&connect).await?.admin().delete_acls(&filter).await?;
            show(&gone, output.json);
            eprintln!("deleted {} ACLs", gone.len());
            Ok(())
        }
    }
}

async fn create(rule: Rule, permission: u32) -> Result<()> {
    let (resource, pattern, name) = resource(&rule.resource)?;
    let acl = |operation: &String| {
        Ok(AclInfo {
            resource,
            pattern,
            name: name.clone(),
            principal: rule.principal.clone(),
            host: rule.host.clone(),
            operation: number(&OPERATIONS, operation, "operation")?,
            permission,
        })
    };
    let acls = rule.operations.iter().map(acl).collect::<Result<Vec<_>>>()?;
    connect::connect(&rule.connect).await?.admin().create_acls(acls.clone()).await?;
    show(&acls, false);
    Ok(())
}

fn number(known: &[(&str, u32)], text: &str, what: &str) -> Result<u32> {
    let found = known.iter().find(|(name, _)| *name == text).map(|(_, number)| *number);
    let names: Vec<&str> = known.iter().map(|(name, _)| *name).collect();
    found.ok_or_else(|| anyhow!("unknown {what} {text:?}; expected one of {}", names.join(", ")))
}

/// Kind, pattern and name. `*` alone is a name that means all.
fn resource(text: &str) -> Result<(u32, u32, String)> {
    let (kind, name) = text.split_once(':').unwrap_or((text, ""));
    let resource = number(&RESOURCES, kind, "kind of resource")?;
    match name.strip_suffix('*') {
        _ if kind == "cluster" && name.is_empty() => Ok((resource, LITERAL, CLUSTER.to_owned())),
        _ if name.is_empty() || kind == "cluster" => {
            bail!("invalid resource {text:?}: expected TYPE:NAME, such as topic:orders, or cluster")
        }
        Some(prefix) if !prefix.is_empty() => Ok((resource, PREFIXED, prefix.to_owned())),
        _ => Ok((resource, LITERAL, name.to_owned())),
    }
}

fn filter(which: &Which) -> Result<FilterAcls> {
    let mut filter = FilterAcls { principal: which.principal.clone(), ..FilterAcls::default() };
    if let Some(text) = &which.resource {
        let (kind, pattern, name) = resource(text)?;
        (filter.resource, filter.pattern, filter.name) = (Some(kind), Some(pattern), Some(name));
    }
    Ok(filter)
}

fn named(known: &[(&str, u32)], number: u32) -> String {
    let found = known.iter().find(|(_, known)| *known == number);
    found.map_or_else(|| number.to_string(), |(name, _)| (*name).to_owned())
}

fn spell(acl: &AclInfo) -> String {
    match named(&RESOURCES, acl.resource).as_str() {
        "cluster" => "cluster".to_owned(),
        kind => format!("{kind}:{}{}", acl.name, if acl.pattern == PREFIXED { "*" } else { "" }),
    }
}

fn show(acls: &[AclInfo], json: bool) {
    let word = |acl: &AclInfo| if acl.permission == DENY { "deny" } else { "allow" };
    if json {
        for acl in acls {
            let (permission, operation) = (word(acl), named(&OPERATIONS, acl.operation));
            println!(
                "{}",
                json!({ "permission": permission, "principal": acl.principal, "operation": operation,
                    "resource": spell(acl), "host": acl.host })
            );
        }
        return;
    }
    let row = |acl: &AclInfo| {
        let operation = named(&OPERATIONS, acl.operation);
        vec![word(acl).to_owned(), acl.principal.clone(), operation, spell(acl), acl.host.clone()]
    };
    let rows: Vec<_> = acls.iter().map(row).collect();
    table::print(&["RULE", "PRINCIPAL", "OPERATION", "RESOURCE", "HOST"], &rows);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_are_read_as_they_are_shown() {
        for text in ["topic:orders", "topic:ord*", "topic:*", "group:a:b", "transaction:x", "cluster"] {
            let (resource, pattern, name) = resource(text).unwrap();
            assert_eq!(spell(&AclInfo { resource, pattern, name, ..AclInfo::default() }), text);
        }
        for wrong in ["orders", "topic", "topic:", "cluster:x", "user:ann"] {
            assert!(resource(wrong).is_err(), "{wrong}");
        }
    }
}
