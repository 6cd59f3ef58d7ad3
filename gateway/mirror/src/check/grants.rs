//! The `kafka-acls.sh` commands that give the mirror's user all that a migration and its way back need.

use std::collections::BTreeSet;

use super::{Check, GRANT, Level};
use crate::error::Result;
use crate::fence;
use crate::names::matches;
use crate::retry::Retry;
use crate::source::acl::{self, ALTER, DESCRIBE_CONFIGS, READ, WRITE};
use crate::source::printable;

impl Check<'_> {
    pub(super) async fn grants(&mut self) -> Result<()> {
        let (source, config) = (&self.mirror.source, &self.mirror.config);
        let (seen, acls) = (source.topic_operations(None).await?, self.mirror.source_acls().await?);
        let (principal, mut grants) = (config.source_principal.as_deref(), BTreeSet::new());
        let may = |name: &str, operation| {
            seen.topics.get(name).is_some_and(|topic| acl::permits(topic.operations, operation))
                || (operation == WRITE
                    && acls.as_ref().is_some_and(|all| fence::may_write_without(all, name, principal) == Some(true)))
        };
        for pattern in config.names.topic_patterns() {
            let names: Vec<&str> = self.topics.iter().copied().filter(|name| matches(pattern, name)).collect();
            let needed = [READ, WRITE, DESCRIBE_CONFIGS];
            // Without any permission, the topics are not listed.
            let is_hidden = names.is_empty() && acls.as_ref().is_none_or(|all| !all.is_empty());
            if is_hidden || names.iter().any(|name| needed.iter().any(|operation| !may(name, *operation))) {
                grants.extend(resources(pattern, &names).into_iter().map(|found| grant(&needed, "topic", found)));
            }
        }
        let groups = source.groups().await.0;
        for pattern in config.names.group_patterns() {
            let names = groups.iter().map(|group| group.name.as_str()).filter(|name| config.names.has_group(name));
            let names: Vec<&str> = names.filter(|name| matches(pattern, name)).collect();
            for found in resources(pattern, &names) {
                // A request about a group can create the broker's offsets topic.
                let is_permitted = match groups.is_empty() {
                    true => acls.is_some() && grants.is_empty(),
                    false => acl::permits(Retry::run(source, || source.group_operations(found.0)).await?, READ),
                };
                grants.extend((!is_permitted).then(|| grant(&[READ], "group", found)));
            }
        }
        let (operations, needed) = (source.cluster_operations().await?, [ALTER, DESCRIBE_CONFIGS]);
        if !needed.iter().all(|operation| acl::permits(operations, *operation)) {
            grants.insert(format!("{}--cluster", options(&needed)));
        }
        if grants.is_empty() {
            return Ok(());
        }
        let command = format!(
            "kafka-acls.sh --bootstrap-server {} --command-config admin.properties --add --allow-principal {}",
            quoted(&config.source.servers.join(",")),
            quoted(principal.unwrap_or("User:NAME"))
        );
        let message = "these ACLs at the source cover the migration and its way back; with allow.everyone.if.no.acl.found, \
                       the first ACL on a resource locks out its other users";
        self.note(Level::Warning, "permissions", message);
        grants.iter().for_each(|grant| self.note(Level::Warning, GRANT, format!("{command} {grant}")));
        Ok(())
    }
}

/// The resources that cover no more than `pattern`, and whether each is a prefix. `names` are its known matches.
fn resources<'a>(pattern: &'a str, names: &[&'a str]) -> Vec<(&'a str, bool)> {
    match pattern.strip_suffix('*').unwrap_or(pattern) {
        "" => vec![(pattern, false)],
        stem if stem.contains(['*', '?']) => names.iter().map(|name| (*name, false)).collect(),
        stem => vec![(stem, stem != pattern)],
    }
}

fn grant(operations: &[i8], kind: &str, (name, is_prefix): (&str, bool)) -> String {
    let pattern = if is_prefix { " --resource-pattern-type prefixed" } else { "" };
    format!("{}--{kind}={}{pattern}", options(operations), quoted(name))
}

fn options(operations: &[i8]) -> String {
    operations.iter().flat_map(|operation| ["--operation ", acl::name(*operation), " "]).collect()
}

fn quoted(text: &str) -> String {
    format!("'{}'", printable(text).replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_covers_no_more_than_its_pattern_and_is_quoted() {
        let found = ["*", "a", "a*", "*b"].map(|pattern| resources(pattern, &["ab"])[0]);
        assert_eq!(found, [("*", false), ("a", false), ("a", true), ("ab", false)]);
        assert_eq!(grant(&[READ], "group", ("it's $x", false)), r"--operation Read --group='it'\''s $x'");
    }
}
