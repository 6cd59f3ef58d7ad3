//! `esker acl`.

use anyhow::{Error, Result, bail};
use esker_client::native::{AclInfo, FilterAcls};
use esker_display::acl::{ALLOW, DENY, OPERATIONS, named, number, resource, spell};
use serde_json::json;

use super::{connect, table};
use crate::args::{Acl, Rule, Which};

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
    let (resource, pattern, name) = resource(&rule.resource).map_err(Error::msg)?;
    let acl = |operation: &String| {
        Ok(AclInfo {
            resource,
            pattern,
            name: name.clone(),
            principal: rule.principal.clone(),
            host: rule.host.clone(),
            operation: number(&OPERATIONS, operation, "operation").map_err(Error::msg)?,
            permission,
        })
    };
    let acls = rule.operations.iter().map(acl).collect::<Result<Vec<_>>>()?;
    connect::connect(&rule.connect).await?.admin().create_acls(acls.clone()).await?;
    show(&acls, false);
    Ok(())
}

fn filter(which: &Which) -> Result<FilterAcls> {
    let mut filter = FilterAcls { principal: which.principal.clone(), ..FilterAcls::default() };
    if let Some(text) = &which.resource {
        let (kind, pattern, name) = resource(text).map_err(Error::msg)?;
        (filter.resource, filter.pattern, filter.name) = (Some(kind), Some(pattern), Some(name));
    }
    Ok(filter)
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
