//! The fence: an ACL at the source that denies Write on a topic to every user.
//!
//! The mirror stores nothing, so each ACL that it adds comes with a marker ACL for a principal that nobody has. The markers tell
//! its ACLs from equal ones of the operator, which are copied to the target and are never deleted.

use std::collections::BTreeSet;

use crate::error::{Error, Result};
use crate::mirror::{Mirror, Topic};
use crate::retry::Retry;
use crate::source::{Acl, SECURITY_DISABLED, SourceError, acl};

const EVERYONE: &str = "User:*";
const FENCED_MARKER: &str = "User:esker-mirror-fenced";
const OPENED_MARKER: &str = "User:esker-mirror-opened";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

fn on(topic: &str, permission: i8, principal: &str, operation: i8) -> Acl {
    let (name, principal, host) = (topic.to_owned(), principal.to_owned(), "*".to_owned());
    Acl { permission, resource: acl::TOPIC, pattern: acl::LITERAL, name, principal, host, operation }
}

fn denial(topic: &str) -> [Acl; 2] {
    [on(topic, acl::ALLOW, FENCED_MARKER, acl::DESCRIBE), on(topic, acl::DENY, EVERYONE, acl::WRITE)]
}

/// Keeps a topic open that was open because it had no ACL. The grant comes first, since the marker alone would close it.
fn opening(topic: &str) -> [Acl; 2] {
    [on(topic, acl::ALLOW, EVERYONE, acl::ALL), on(topic, acl::ALLOW, OPENED_MARKER, acl::DESCRIBE)]
}

/// The ACLs among `all` that a mirror added, in the order in which to delete them.
pub fn installed(all: &[Acl]) -> Vec<Acl> {
    let marked = |marker: &'static str| {
        all.iter().filter(move |acl| {
            acl.principal == marker && acl.resource == acl::TOPIC && crate::names::is_topic_name(&acl.name)
        })
    };
    let denials = marked(FENCED_MARKER).flat_map(|marker| denial(&marker.name).into_iter().rev());
    denials.chain(marked(OPENED_MARKER).flat_map(|marker| opening(&marker.name).into_iter().rev())).collect()
}

fn has_acl(all: &[Acl], topic: &str) -> bool {
    all.iter().filter(|acl| acl.resource == acl::TOPIC).any(|acl| match acl.pattern {
        acl::PREFIXED => topic.starts_with(&acl.name),
        _ => acl.name == topic || acl.name == "*",
    })
}

impl Mirror {
    /// The ACLs that fence `topics`, in the order in which to create them. Changes nothing.
    pub(crate) async fn plan_fence(&self, topics: &[&str]) -> Result<Vec<Acl>> {
        let unfenceable = |why: &str| {
            Error::Rejected(format!("cannot fence the source: {why}; stop its producers and add --producers-stopped"))
        };
        let all = match self.source.acls(None).await {
            Err(error) if error.code() == Some(SECURITY_DISABLED) => return Err(unfenceable("it has no authorizer")),
            Err(error) if !error.retriable() => return Err(unfenceable(&error.to_string())),
            other => other?,
        };
        let Some(first) = topics.first() else { return Ok(Vec::new()) };
        let is_esker = self.source.configs_of(first).await?.is_esker();
        let endpoint = &self.config.source;
        if is_esker && endpoint.sasl.is_none() && endpoint.tls.as_ref().is_none_or(|tls| tls.identity.is_none()) {
            return Err(unfenceable("an Esker listener without authentication does not enforce ACLs by default"));
        }
        let operations = self.source.cluster_operations().await?;
        if !acl::permits(operations, acl::ALTER) {
            return Err(unfenceable("the mirror's user lacks Alter on the cluster"));
        }
        let mut plan = Vec::new();
        if let Some(bare) = topics.iter().find(|topic| !has_acl(&all, topic))
            && !is_esker
            && self.allows_everyone(bare, operations).await?
        {
            plan.extend(topics.iter().filter(|topic| !has_acl(&all, topic)).flat_map(|topic| opening(topic)));
        }
        plan.extend(topics.iter().map(|topic| denial(topic)).filter(|[_, denial]| !all.contains(denial)).flatten());
        Ok(plan)
    }

    /// A wrong "yes" would open `topic`, which has no ACL, to everyone. A wrong "no" would lock out its consumers.
    async fn allows_everyone(&self, topic: &str, cluster_operations: i32) -> Result<bool> {
        if let Some(stated) = self.config.source_allows_everyone {
            return Ok(stated);
        }
        let layout = self.source.layout();
        if let Some((id, address)) = layout.brokers.first_key_value()
            && let Ok(configs) = self.source.broker_configs(*id, address).await
        {
            match configs.0.get(ALLOW_EVERYONE) {
                None => return Ok(false),
                Some((Some(value), _)) => return Ok(value.eq_ignore_ascii_case("true")),
                // A superuser has every operation. Any other user sees a topic without ACLs only if it is open.
                Some((None, _)) if !acl::permits(cluster_operations, acl::CLUSTER_ACTION) => return Ok(true),
                Some((None, _)) => {}
            }
        }
        Err(Error::Rejected(format!(
            "topic {topic} has no ACL, and the source hides the value of {ALLOW_EVERYONE}: look it up in server.properties, \
             and add --set source-allows-everyone=true or false"
        )))
    }

    /// Whether the leaders of all partitions know the fence.
    pub(crate) async fn is_fenced(&self, topics: &[Topic]) -> Result<bool, SourceError> {
        let (layout, mut leaders) = (self.source.layout(), BTreeSet::new());
        for (topic, index) in layout.partitions(topics.iter().map(|topic| topic.at_source.as_str())) {
            leaders.insert(layout.route(&topic, index)?.address);
        }
        for address in leaders {
            let known: BTreeSet<Acl> = self.source.acls(Some(&address)).await?.into_iter().collect();
            if !topics.iter().all(|topic| known.contains(&denial(&topic.at_source)[1])) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The mirror's ACLs on `topics` at the source.
    pub(crate) async fn fence_of(&self, topics: &[Topic]) -> Result<Vec<Acl>> {
        let all = match Retry::run(&self.source, || self.source.acls(None)).await {
            // Then the mirror cannot have added any.
            Err(Error::Source(error))
                if matches!(
                    error.code(),
                    Some(SECURITY_DISABLED | esker_kafka::code::CLUSTER_AUTHORIZATION_FAILED)
                ) =>
            {
                Vec::new()
            }
            other => other?,
        };
        Ok(installed(&all).into_iter().filter(|acl| topics.iter().any(|topic| topic.at_source == acl.name)).collect())
    }

    /// Returns whether there was a fence.
    pub(crate) async fn lift_fence(&self, topics: &[Topic]) -> Result<bool> {
        let acls = self.fence_of(topics).await?;
        if !acls.is_empty() {
            Retry::run(&self.source, || self.source.delete_acls(&acls)).await?;
        }
        Ok(!acls.is_empty())
    }
}

/// For people.
pub fn describe(acl: &Acl) -> String {
    let permission = if acl.permission == acl::DENY { "deny" } else { "allow" };
    let operation = match acl.operation {
        acl::ALL => "All",
        acl::WRITE => "Write",
        _ => "Describe",
    };
    format!("{permission} {} {operation} on topic {}", acl.principal, acl.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_marked_acls_belong_to_the_mirror() {
        let operators = [denial("frozen")[1].clone(), opening("public")[0].clone()];
        let all: Vec<Acl> = [operators, opening("orders"), denial("orders")].concat();
        let found = installed(&all);
        assert!(found.len() == 4 && found.iter().all(|acl| acl.name == "orders"));
        assert_eq!((&found[0], &found[3]), (&denial("orders")[1], &opening("orders")[0]));
    }
}
