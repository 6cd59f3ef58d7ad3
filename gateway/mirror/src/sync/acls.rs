//! ACLs.

use std::collections::BTreeSet;

use esker_client::native::{AclInfo, FilterAcls};

use crate::config::AclMode;
use crate::error::Result;
use crate::fence;
use crate::mirror::{Mirror, Topic};
use crate::names::{Names, matches_any};
use crate::source::{Acl, acl, printable};

const ACLS_PER_REQUEST: usize = 100;

impl Mirror {
    /// Copies ACLs and quotas.
    pub(crate) async fn sync_acls(&self, mode: AclMode) -> Result<Vec<String>> {
        let topics = self.topics().await?;
        // After the last promotion, the target's ACLs are its own.
        if !topics.iter().any(Topic::is_copied) {
            return Ok(Vec::new());
        }
        let mut problems = self.copy_acls(&topics, mode).await.unwrap_or_else(|error| vec![format!("ACLs: {error}")]);
        problems.extend(self.copy_quotas(mode).await.unwrap_or_else(|error| vec![format!("quotas: {error}")]));
        Ok(problems)
    }

    /// What [`Mirror::sync_acls`] would add. Fails if the user may not add it.
    pub(crate) async fn plan_acls(&self) -> Result<Vec<String>> {
        let (topics, wanted, present) = (self.topics().await?, self.wanted_acls().await?, self.target_acls().await?);
        let is_promoted = is_of_promoted(&topics);
        let missing = wanted.difference(&present).filter(|acl| !is_promoted(acl));
        let lines: Vec<String> = missing.map(|acl| format!("add an ACL on the target: {acl}")).collect();
        if !lines.is_empty() {
            self.check_target_acls().await?;
        }
        Ok(lines)
    }

    /// The source's ACLs as the target is to have them.
    pub(crate) async fn wanted_acls(&self) -> Result<BTreeSet<Acl>> {
        let all = self.source.acls(None).await?;
        let fences: BTreeSet<Acl> = fence::installed(&all).into_iter().collect();
        let own = all.into_iter().filter(|acl| !fences.contains(acl));
        Ok(own.filter_map(|acl| translated(&self.config.names, acl)).collect())
    }

    pub(crate) async fn target_acls(&self) -> Result<BTreeSet<Acl>> {
        Ok(self.admin().list_acls(&FilterAcls::default()).await?.into_iter().map(from_native).collect())
    }

    async fn copy_acls(&self, topics: &[Topic], mode: AclMode) -> Result<Vec<String>> {
        let is_promoted = is_of_promoted(topics);
        let (mut wanted, present) = (self.wanted_acls().await?, self.target_acls().await?);
        wanted.retain(|acl| !is_promoted(acl));
        let (denials, grants): (Vec<&Acl>, Vec<&Acl>) =
            wanted.difference(&present).partition(|acl| acl.permission == acl::DENY);
        let mut problems = self.create_on_target(&denials).await?;
        if !problems.is_empty() {
            problems.push("no ACL that allows is copied until the target accepts every ACL that denies".to_owned());
            return Ok(problems);
        }
        problems = self.create_on_target(&grants).await?;
        if mode == AclMode::Exact {
            let names = &self.config.names;
            let is_spared = |acl: &Acl| is_promoted(acl) || matches_any(&self.config.keep_acls_of, &acl.principal);
            let surplus = present.difference(&wanted).filter(|acl| is_covered(names, acl) && !is_spared(acl));
            let surplus: Vec<Acl> = surplus.cloned().collect();
            self.delete_on_target(&surplus, &wanted).await?;
        }
        Ok(problems)
    }

    /// Returns the ACLs that the target rejects.
    async fn create_on_target(&self, acls: &[&Acl]) -> Result<Vec<String>> {
        let (admin, mut rejected) = (self.admin(), Vec::new());
        for chunk in acls.chunks(ACLS_PER_REQUEST) {
            if admin.create_acls(chunk.iter().map(|acl| to_native(acl)).collect()).await.is_ok() {
                continue;
            }
            for acl in chunk {
                match admin.create_acls(vec![to_native(acl)]).await {
                    Ok(_) => {}
                    Err(error) if error.code() == Some(esker_client::ErrorCode::InvalidRequest) => {
                        rejected.push(printable(&format!("the ACL of {} on {}: {error}", acl.principal, acl.name)));
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(rejected)
    }

    /// A filter cannot name a host or a permission. ACLs of `keep` that it also deletes are created again, denials first.
    pub(crate) async fn delete_on_target(&self, acls: &[Acl], keep: &BTreeSet<Acl>) -> Result<()> {
        let admin = self.admin();
        for acl in acls {
            let AclInfo { resource, pattern, name, principal, operation, .. } = to_native(acl);
            let (resource, pattern, operation) = (Some(resource), Some(pattern), Some(operation));
            let filter =
                FilterAcls { resource, pattern, name: Some(name), principal: Some(principal), operation, skip: 0 };
            let deleted: BTreeSet<Acl> = admin.delete_acls(&filter).await?.into_iter().map(from_native).collect();
            self.create_on_target(&deleted.intersection(keep).collect::<Vec<_>>()).await?;
        }
        Ok(())
    }
}

fn is_of_promoted(topics: &[Topic]) -> impl Fn(&Acl) -> bool {
    let promoted: BTreeSet<&str> = topics.iter().filter(|topic| !topic.is_copied()).map(Topic::name).collect();
    move |acl| acl.resource == acl::TOPIC && acl.pattern == acl::LITERAL && promoted.contains(&*acl.name)
}

/// None: the ACL is not about what this mirror copies.
fn translated(names: &Names, mut acl: Acl) -> Option<Acl> {
    let is_wildcard = acl.pattern == acl::LITERAL && acl.name == "*";
    let is_single = acl.pattern == acl::LITERAL && !is_wildcard;
    let is_selected = match acl.resource {
        acl::TOPIC => !is_single || names.has_topic(&acl.name),
        acl::GROUP => !is_single || names.has_group(&acl.name),
        acl::TRANSACTIONAL_ID => true,
        // A tenant gets no permissions on the cluster.
        acl::CLUSTER => names.prefix().is_empty(),
        _ => false,
    };
    match is_wildcard && !names.prefix().is_empty() {
        true => (acl.pattern, acl.name) = (acl::PREFIXED, names.prefix().to_owned()),
        false => acl.name = names.on_target(&acl.name),
    }
    is_selected.then_some(acl)
}

/// Whether an ACL of the target could have come from this mirror.
fn is_covered(names: &Names, acl: &Acl) -> bool {
    let name = acl.name.strip_prefix(names.prefix());
    name.is_some_and(|name| translated(names, Acl { name: name.to_owned(), ..acl.clone() }).is_some())
}

fn to_native(acl: &Acl) -> AclInfo {
    let number = |code: i8| u32::from(code.cast_unsigned());
    AclInfo {
        resource: number(acl.resource),
        pattern: number(acl.pattern),
        name: acl.name.clone(),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: number(acl.operation),
        permission: number(acl.permission),
    }
}

fn from_native(acl: AclInfo) -> Acl {
    let AclInfo { resource, pattern, name, principal, host, operation, permission } = acl;
    let (resource, pattern, operation, permission) = (resource as i8, pattern as i8, operation as i8, permission as i8);
    Acl { permission, resource, pattern, name, principal, host, operation }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_confines_acls_to_the_tenant() {
        let all = || vec!["*".to_owned()];
        let names = Names::new(all(), all(), vec!["tmp".to_owned()], "red.".to_owned()).expect("valid");
        let on = |resource, name: &str| Acl {
            permission: acl::ALLOW,
            resource,
            pattern: acl::LITERAL,
            name: name.to_owned(),
            principal: "User:ann".to_owned(),
            host: "*".to_owned(),
            operation: acl::READ,
        };
        let place = |acl| translated(&names, acl).map(|acl| (acl.pattern, acl.name));
        assert_eq!(place(on(acl::TOPIC, "*")), Some((acl::PREFIXED, "red.".to_owned())));
        assert_eq!(place(on(acl::GROUP, "billing")), Some((acl::LITERAL, "red.billing".to_owned())));
        assert_eq!((place(on(acl::TOPIC, "tmp")), place(on(acl::CLUSTER, "kafka-cluster"))), (None, None));
        let covered =
            ["red.orders", "red.tmp", "blue.orders", "*"].map(|name| is_covered(&names, &on(acl::TOPIC, name)));
        assert_eq!(covered, [true, false, false, false]);
    }
}
