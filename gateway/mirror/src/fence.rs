//! The fence: an ACL at the source that denies Write on a topic to every user.
//!
//! The mirror stores nothing, so each ACL that it adds comes with a marker ACL for a principal that nobody has. The markers tell
//! its ACLs from equal ones of the operator, which are copied to the target and are never deleted.

use std::collections::BTreeSet;

use esker_gateway_core::mirror::is_open;
use esker_types::AllRules;

use crate::error::{Error, Result, lacks};
use crate::mirror::{Mirror, Topic};
use crate::retry::Retry;
use crate::source::{Acl, SECURITY_DISABLED, SourceError, acl};

/// No client can find out whether there are such producers.
pub const UNBOUND: &str = "the fence does not stop superusers, or identities that ACLs do not apply to, such as IAM roles \
                           on Amazon MSK: stop those producers first";
const EVERYONE: &str = "User:*";
const FENCED_MARKER: &str = "User:esker-mirror-fenced";
const OPENED_MARKER: &str = "User:esker-mirror-opened";
/// Followed by the principal that is denied.
const DENIED_MARKER: &str = "User:esker-mirror-denied-";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

fn on(topic: &str, permission: i8, principal: &str, operation: i8) -> Acl {
    let (name, principal, host) = (topic.to_owned(), principal.to_owned(), "*".to_owned());
    Acl { permission, resource: acl::TOPIC, pattern: acl::LITERAL, name, principal, host, operation }
}

fn denial(topic: &str) -> [Acl; 2] {
    [on(topic, acl::ALLOW, FENCED_MARKER, acl::DESCRIBE), on(topic, acl::DENY, EVERYONE, acl::WRITE)]
}

fn denial_of(topic: &str, principal: &str) -> [Acl; 2] {
    let marker = format!("{DENIED_MARKER}{principal}");
    [on(topic, acl::ALLOW, &marker, acl::DESCRIBE), on(topic, acl::DENY, principal, acl::WRITE)]
}

/// Whether one of the mirror's ACLs concerns a single principal. These stay while `back` copies.
pub fn is_individual(acl: &Acl) -> bool {
    ![EVERYONE, FENCED_MARKER, OPENED_MARKER].contains(&acl.principal.as_str())
}

/// The ACLs to add so that only `mirror` may write to `topic` without the fence. None: ACLs cannot separate it from the others.
pub fn deny_others(all: &[Acl], topic: &str, mirror: &str) -> Option<Vec<Acl>> {
    let allows_write = |acl: &&Acl| acl.permission == acl::ALLOW && [acl::ALL, acl::WRITE].contains(&acl.operation);
    let grants = all.iter().filter(|acl| acl.covers_topic(topic)).filter(allows_write);
    let mut writers: BTreeSet<&str> = grants.map(|acl| acl.principal.as_str()).collect();
    // The mirror can be a member of a group or role.
    if !writers.remove(mirror) || writers.iter().any(|writer| writer.contains('*') || !writer.starts_with("User:")) {
        return None;
    }
    let denials = writers.into_iter().map(|writer| denial_of(topic, writer));
    Some(denials.filter(|[_, denial]| !all.contains(denial)).flatten().collect())
}

/// Keeps a topic open that was open because it had no ACL. The grant comes first, since the marker alone would close it.
fn opening(topic: &str) -> [Acl; 2] {
    [on(topic, acl::ALLOW, EVERYONE, acl::ALL), on(topic, acl::ALLOW, OPENED_MARKER, acl::DESCRIBE)]
}

/// The ACLs among `all` that a mirror added, in the order in which to delete them.
pub fn installed(all: &[Acl]) -> Vec<Acl> {
    let on_topics = || all.iter().filter(|acl| acl.resource == acl::TOPIC && crate::names::is_topic_name(&acl.name));
    let marked = |marker: &'static str| on_topics().filter(move |acl| acl.principal == marker);
    let individual =
        on_topics().filter_map(|acl| Some(denial_of(&acl.name, acl.principal.strip_prefix(DENIED_MARKER)?)));
    let denials = marked(FENCED_MARKER).flat_map(|marker| denial(&marker.name).into_iter().rev());
    let denials = denials.chain(individual.flat_map(|pair| pair.into_iter().rev()));
    denials.chain(marked(OPENED_MARKER).flat_map(|marker| opening(&marker.name).into_iter().rev())).collect()
}

fn has_acl(all: &[Acl], topic: &str) -> bool {
    all.iter().any(|acl| acl.covers_topic(topic))
}

/// Whether `principal` may write to `topic` after the mirror's ACLs are deleted from `all`. None: it depends on a host or
/// principal that is not known.
pub fn may_write_without(all: &[Acl], topic: &str, principal: Option<&str>) -> Option<bool> {
    let covering: Vec<Acl> = all.iter().filter(|acl| acl.covers_topic(topic)).cloned().collect();
    let own = installed(&covering);
    let rest: Vec<&Acl> = covering.iter().filter(|acl| !own.contains(acl)).collect();
    if rest.is_empty() {
        return Some(own.contains(&opening(topic)[0]));
    }
    // The best match: None if no ACL can apply, and false if it is uncertain.
    let applies = |permission: i8| {
        let found =
            rest.iter().filter(|acl| acl.permission == permission && [acl::ALL, acl::WRITE].contains(&acl.operation));
        let certainty =
            found.filter_map(|acl| match acl.principal == EVERYONE || principal == Some(acl.principal.as_str()) {
                true => Some(acl.host == "*"),
                false => principal.is_none().then_some(false),
            });
        certainty.max()
    };
    match (applies(acl::ALLOW), applies(acl::DENY)) {
        (None, _) | (_, Some(true)) => Some(false),
        (Some(true), None) => Some(true),
        _ => None,
    }
}

impl Mirror {
    /// The ACLs that fence `topics`, in the order in which to create them. Changes nothing.
    pub(crate) async fn plan_fence(&self, topics: &[&str]) -> Result<Vec<Acl>> {
        let unfenceable = |why: &str| {
            Error::Rejected(format!("cannot fence the source: {why}; stop its producers and add --producers-stopped"))
        };
        let all = match self.source.acls(None).await {
            Err(error) if error.code() == Some(SECURITY_DISABLED) => return Err(unfenceable("it has no authorizer")),
            Err(error) if error.is_denied() => return Err(unfenceable("the mirror's user lacks Alter on the cluster")),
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
            && self.allows_everyone(bare).await?
        {
            plan.extend(topics.iter().filter(|topic| !has_acl(&all, topic)).flat_map(|topic| opening(topic)));
        }
        plan.extend(topics.iter().map(|topic| denial(topic)).filter(|[_, denial]| !all.contains(denial)).flatten());
        Ok(plan)
    }

    /// A wrong "yes" would open `topic`, which has no ACL, to everyone. A wrong "no" would lock out its consumers.
    async fn allows_everyone(&self, topic: &str) -> Result<bool> {
        let (stated, layout, mut reported) = (self.config.source_allows_everyone, self.source.layout(), Vec::new());
        for (id, address) in layout.brokers.iter().filter(|_| stated.is_none()) {
            let configs = self.source.broker_configs(*id, address).await.ok();
            // Kafka lists the key only if it is set.
            reported.push(configs.and_then(|configs| match configs.0.get(ALLOW_EVERYONE) {
                None => Some(false),
                Some((value, _)) => value.as_ref().map(|value| value.eq_ignore_ascii_case("true")),
            }));
        }
        is_open::<AllRules>(stated, &reported).ok_or_else(|| {
            Error::Rejected(format!(
                "topic {topic} has no ACL, and the source hides the value of {ALLOW_EVERYONE}: look it up in \
                 server.properties, and add --set source-allows-everyone=true or false"
            ))
        })
    }

    /// Whether the leaders of all partitions know the fence.
    pub(crate) async fn is_fenced(&self, topics: &[Topic]) -> Result<bool, SourceError> {
        for address in self.leaders(topics)? {
            let known: BTreeSet<Acl> = self.source.acls(Some(&address)).await?.into_iter().collect();
            if !topics.iter().all(|topic| known.contains(&denial(&topic.at_source)[1])) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The addresses of the source's leaders.
    pub(crate) fn leaders(&self, topics: &[Topic]) -> Result<BTreeSet<String>, SourceError> {
        let layout = self.source.layout();
        let partitions = layout.partitions(topics.iter().map(|topic| topic.at_source.as_str()));
        partitions.iter().map(|(topic, index)| Ok(layout.route(topic, *index)?.address)).collect()
    }

    /// All ACLs of the source. None: the mirror's user may not list them.
    pub(crate) async fn source_acls(&self) -> Result<Option<Vec<Acl>>> {
        match Retry::run(&self.source, || self.source.acls(None)).await {
            Err(Error::Source(error)) if error.code() == Some(SECURITY_DISABLED) => Ok(Some(Vec::new())),
            Err(error) if error.is_denied() => Ok(None),
            listed => listed.map(Some),
        }
    }

    /// The mirror's ACLs on `topics` at the source. Fails unless its user may delete them.
    pub(crate) async fn fence_of(&self, topics: &[Topic]) -> Result<Vec<Acl>> {
        let Some(all) = self.source_acls().await? else {
            // A fence applies to the mirror too.
            return match Retry::run(&self.source, || self.unwritable(topics, None)).await?.first() {
                None => Ok(Vec::new()),
                Some(name) => Err(lacks(&format!("Write on topic {name}, or Alter on the cluster to lift a fence"))),
            };
        };
        let mut fence = installed(&all);
        fence.retain(|acl| topics.iter().any(|topic| topic.at_source == acl.name));
        if !fence.is_empty()
            && !acl::permits(Retry::run(&self.source, || self.source.cluster_operations()).await?, acl::ALTER)
        {
            return Err(lacks("Alter on the cluster"));
        }
        Ok(fence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_is_evaluated_as_if_the_fence_were_lifted() {
        let may = |more: &[Acl], principal| may_write_without(&[&denial("t"), more].concat(), "t", principal);
        let (me, grant) = (Some("User:me"), [on("*", acl::ALLOW, "User:me", acl::WRITE)]);
        assert_eq!([may(&[], me), may(&opening("t"), None)], [Some(false), Some(true)]);
        assert_eq!(
            [may(&grant, me), may(&grant, Some("User:you")), may(&grant, None)],
            [Some(true), Some(false), None]
        );
        assert_eq!(may(&[grant[0].clone(), on("*", acl::DENY, EVERYONE, acl::ALL)], me), Some(false));
        assert_eq!(may(&[Acl { host: "127.0.0.1".to_owned(), ..grant[0].clone() }], me), None);
        let closed_since = [&opening("t")[..], &[on("t", acl::ALLOW, "User:me", acl::READ)]].concat();
        assert_eq!(may(&closed_since, me), Some(false));
    }

    #[test]
    fn other_writers_are_denied_only_if_acls_separate_them_from_the_mirror() {
        let grant = |principal| on("*", acl::ALLOW, principal, acl::ALL);
        let mut all =
            vec![grant("User:me"), grant("User:app"), grant("User:old"), denial_of("t", "User:old")[1].clone()];
        let added = deny_others(&all, "t", "User:me").expect("named users");
        assert_eq!(added, denial_of("t", "User:app"));
        all.extend(added.clone());
        assert_eq!(deny_others(&all, "t", "User:me"), Some(Vec::new()));
        assert!(installed(&all).iter().rev().eq(&added) && added.iter().all(is_individual));
        assert_eq!(deny_others(&all, "t", "User:unlisted"), None);
        for shared in [EVERYONE, "Group:ops"] {
            assert_eq!(deny_others(&[grant("User:me"), grant(shared)], "t", "User:me"), None);
        }
    }

    #[test]
    fn only_marked_acls_belong_to_the_mirror() {
        let operators = [denial("frozen")[1].clone(), opening("public")[0].clone()];
        let all: Vec<Acl> = [operators, opening("orders"), denial("orders")].concat();
        let found = installed(&all);
        assert!(found.len() == 4 && found.iter().all(|acl| acl.name == "orders"));
        assert_eq!((&found[0], &found[3]), (&denial("orders")[1], &opening("orders")[0]));
    }
}
