//! `esker mirror check`: a pre-flight report. It changes nothing in either cluster.

mod access;
mod grants;
mod records;

use std::collections::{BTreeMap, BTreeSet};

use esker_client::ErrorCode;
use esker_client::native::MirrorState;
use futures_util::future::join_all;
use serde::Serialize;

use crate::error::{Error, Result};
use crate::mirror::{Mirror, count};
use crate::names::matches;
use crate::source::{Configs, Layout, acl, printable};
use crate::sync::{Plan, TopicSync, check_keep_history, forwarding_targets};

/// The subject of the findings that are shell commands.
pub const GRANT: &str = "grant";
/// Names in one finding.
const NAMES_SHOWN: usize = 8;
/// The highest `message.timestamp.after.max.ms` of the target.
const TIMESTAMP_AFTER_MAX_MS: i64 = 3_600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    Ok,
    Warning,
    /// The mirror cannot copy something that the configuration selects.
    Blocker,
}

#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub level: Level,
    pub subject: &'static str,
    pub message: String,
}

struct Check<'a> {
    mirror: &'a Mirror,
    layout: &'a Layout,
    /// The selected topics, by their names at the source.
    topics: Vec<&'a str>,
    configs: BTreeMap<&'a str, Configs>,
    findings: Vec<Finding>,
}

impl Mirror {
    pub async fn check(&self) -> Vec<Finding> {
        let supported = self.admin().validate_set_mirror(Vec::new()).await;
        let target = match &supported {
            Ok(()) => (Level::Ok, "supports mirror topics".to_owned()),
            Err(error) if matches!(error.code(), Some(ErrorCode::UnknownOpcode | ErrorCode::NewerVersion)) => (
                Level::Blocker,
                "mirror topics require cluster.version 10: upgrade, then run `esker cluster finalize`".to_owned(),
            ),
            Err(error) => (Level::Blocker, error.to_string()),
        };
        let mut findings = vec![Finding { level: target.0, subject: "target", message: target.1 }];
        let layout = match self.source.refresh().await {
            Ok(layout) => layout,
            Err(error) => {
                findings.push(Finding { level: Level::Blocker, subject: "source", message: error.to_string() });
                return findings;
            }
        };
        let topics =
            layout.topics.keys().map(String::as_str).filter(|name| self.config.names.has_topic(name)).collect();
        let mut check = Check { mirror: self, layout: &layout, topics, configs: BTreeMap::new(), findings };
        check.brokers().await;
        let done = check.topics().await;
        check.unless(done, Level::Blocker, "topics");
        if supported.is_ok() {
            let done = check.names().await;
            check.unless(done, Level::Blocker, "names");
        }
        let done = check.records().await;
        check.unless(done, Level::Blocker, "records");
        check.groups().await;
        // A group that does not exist yet is no problem, but a missing ACL is.
        if let Err(error) = self.admin().describe_group(&self.config.group).await
            && error.code() == Some(ErrorCode::NotAuthorized)
        {
            check.note(Level::Blocker, "target", format!("the user requires Read on the group {}", self.config.group));
        }
        check.access().await;
        let done = check.grants().await;
        check.unless(done, Level::Warning, "permissions");
        check.findings
    }
}

impl Check<'_> {
    fn note(&mut self, level: Level, subject: &'static str, message: impl Into<String>) {
        self.findings.push(Finding { level, subject, message: message.into() });
    }

    fn unless(&mut self, done: Result<()>, level: Level, subject: &'static str) {
        if let Err(error) = done {
            self.note(level, subject, error.to_string());
        }
    }

    /// One finding for all of `names`, if there are any.
    fn note_each(
        &mut self,
        level: Level,
        subject: &'static str,
        what: &str,
        names: impl IntoIterator<Item = impl AsRef<str>>,
    ) {
        let names: Vec<String> = names.into_iter().map(|name| printable(name.as_ref())).collect();
        if names.is_empty() {
            return;
        }
        let more = names.len().saturating_sub(NAMES_SHOWN);
        let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
        self.note(level, subject, format!("{what}: {}{rest}", names[..names.len() - more].join(", ")));
    }

    /// Authenticates at every broker, and asks each for the user's permissions.
    async fn brokers(&mut self) {
        let layout = self.layout;
        let requests = layout.brokers.values().map(|address| self.mirror.source.topic_operations(Some(address)));
        let responses = join_all(requests).await;
        let (mut reached, mut unreadable) = (0, BTreeSet::new());
        for (id, response) in layout.brokers.keys().zip(responses) {
            match response {
                Err(error) => self.note(Level::Blocker, "source", format!("broker {id}: {error}")),
                Ok(seen) => {
                    reached += 1;
                    let may_read = |name: &str| {
                        seen.topics.get(name).is_some_and(|topic| acl::permits(topic.operations, acl::READ))
                    };
                    unreadable.extend(self.topics.iter().copied().filter(|name| !may_read(name)));
                }
            }
        }
        let message =
            format!("cluster {}: connected to {reached} of {} brokers", layout.cluster_id, layout.brokers.len());
        self.note(if reached > 0 { Level::Ok } else { Level::Blocker }, "source", message);
        self.note_each(Level::Blocker, "topics", "the mirror's user lacks Read at the source on", unreadable);
    }

    async fn topics(&mut self) -> Result<()> {
        let (mirror, topics) = (self.mirror, self.topics.clone());
        if topics.is_empty() {
            return Err(Error::Rejected(
                "no topic matches `topics`, or the mirror's user may describe none".to_owned(),
            ));
        }
        let partitions = self.layout.partitions(topics.iter().copied()).len();
        self.note(
            Level::Ok,
            "topics",
            format!("{} with {}", count(topics.len(), "topic"), count(partitions, "partition")),
        );
        let unused = mirror
            .config
            .names
            .topic_patterns()
            .iter()
            .filter(|pattern| !topics.iter().any(|name| matches(pattern, name)));
        self.note_each(Level::Warning, "topics", "no topic matches", unused);
        let mut hidden = Vec::new();
        for (name, configs) in topics.iter().zip(mirror.source.topic_configs(&topics).await?) {
            match configs {
                Ok(configs) => drop(self.configs.insert(*name, configs)),
                Err(_) => hidden.push(*name),
            }
        }
        self.note_each(Level::Blocker, "topics", "the mirror's user lacks DescribeConfigs at the source on", hidden);
        let unclean = self.with_config(|configs| configs.value("unclean.leader.election.enable") == Some("true"));
        self.note_each(
            Level::Warning,
            "topics",
            "an unclean leader election can truncate the source and stop the mirror of",
            unclean,
        );
        let is_large =
            |bytes: &str| bytes.parse().is_ok_and(|bytes: usize| bytes > esker_client::MirrorWriter::BATCH_BYTES_MAX);
        let large = self.with_config(|configs| configs.value("max.message.bytes").is_some_and(is_large));
        self.note_each(
            Level::Warning,
            "topics",
            "max.message.bytes allows batches above Esker's limit of 50 MiB in",
            large,
        );
        let future = self.with_config(accepts_later_timestamps);
        let what = "after the promotion, Esker rejects records dated over an hour ahead, which the source accepts in";
        self.note_each(Level::Warning, "configs", what, future);
        Ok(())
    }

    fn with_config(&self, has: impl Fn(&Configs) -> bool) -> Vec<String> {
        self.configs.iter().filter(|(_, configs)| has(configs)).map(|(name, _)| (*name).to_owned()).collect()
    }

    /// Whether the target can create each topic.
    async fn names(&mut self) -> Result<()> {
        let (mirror, admin, sync) = (self.mirror, self.mirror.admin(), TopicSync::default());
        let mirrors = mirror.topics().await?;
        let existing: BTreeSet<String> = admin.list_topics(true).await?.into_iter().map(|topic| topic.name).collect();
        let (mut clashes, mut rejected, mut dropped) = (Vec::new(), Vec::new(), BTreeSet::new());
        let mut blocked = Vec::new();
        for (name, configs) in &self.configs {
            let on_target = mirror.config.names.on_target(name);
            if let Some(topic) = mirrors.iter().find(|topic| topic.at_source == *name) {
                rejected.extend(topic.check_source(self.layout).err().map(|error| error.to_string()));
                rejected.extend((topic.state() == MirrorState::ReadOnly).then(|| topic.advice()));
                blocked.extend(check_keep_history(mirror, topic).err().map(|error| error.to_string()));
                let validated = TopicSync::validate(mirror, name, configs).await;
                blocked.extend(validated.err().map(|error| format!("{on_target} ({error})")));
            } else if existing.contains(&on_target) {
                clashes.push(on_target);
            } else if let Err(error) =
                admin.validate_create_topic(&on_target, self.layout.topics[*name].partitions(), &[]).await
            {
                rejected.push(format!("{on_target} ({error})"));
            } else {
                let validated = match Plan::new(configs, None, mirror.config.keep_history, &mirror.config.names) {
                    Ok(mut plan) => sync.validate_new(mirror, &on_target, &mut plan).await,
                    Err(error) => Err(error),
                };
                match validated {
                    Ok(left_out) => dropped.extend(left_out),
                    Err(error) => blocked.push(format!("{on_target} ({error})")),
                }
            }
        }
        self.note_each(Level::Blocker, "configs", "cannot mirror", blocked);
        let orphans =
            self.with_config(|configs| forwarding_targets(configs).any(|name| !mirror.config.names.has_topic(name)));
        let what = "esker.forward.to is not copied, because the target or check topic is not selected, for";
        self.note_each(Level::Warning, "configs", what, orphans);
        let what = "these topics exist on the target; exclude, delete or adopt them, or set `prefix`";
        self.note_each(Level::Blocker, "names", what, clashes);
        self.note_each(Level::Blocker, "names", "cannot mirror", rejected);
        self.note_each(
            Level::Warning,
            "configs",
            "the target rejects these topic configs, which are left out",
            dropped,
        );
        Ok(())
    }

    async fn groups(&mut self) {
        let (mut groups, failure) = self.mirror.source.groups().await;
        groups.retain(|group| self.mirror.config.names.has_group(&group.name));
        if let Some(error) = failure {
            self.note(Level::Blocker, "groups", error.to_string());
        }
        let what = "no group that the mirror's user may describe matches";
        self.note_each(Level::Warning, "groups", what, self.mirror.unmatched_groups(&groups));
        let active = groups.iter().filter(|group| group.has_members).count();
        self.note(Level::Ok, "groups", format!("{}, {active} of them with members", count(groups.len(), "group")));
        let of_kind = |kind: &'static str| {
            groups.iter().filter(move |group| group.protocol_type == kind).map(|group| &group.name)
        };
        self.note_each(
            Level::Warning,
            "groups",
            "promote requires `esker mirror move-group` for the share groups",
            of_kind("share"),
        );
        let what = "Esker has no streams group protocol; restart with group.protocol=classic";
        self.note_each(Level::Warning, "groups", what, of_kind("streams"));
    }
}

/// Kafka before 4.0 has no limit by default, and before 3.6 only the second key.
fn accepts_later_timestamps(configs: &Configs) -> bool {
    let limit =
        configs.value("message.timestamp.after.max.ms").or(configs.value("message.timestamp.difference.max.ms"));
    configs.value("message.timestamp.type") != Some("LogAppendTime")
        && limit.is_some_and(|ms| ms.parse().is_ok_and(|ms: i64| ms > TIMESTAMP_AFTER_MAX_MS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_higher_limit_on_future_timestamps_is_found_under_both_keys() {
        let accepts = |key: &str, ms: i64| {
            let config = (format!("message.timestamp.{key}.max.ms"), (Some(ms.to_string()), false));
            accepts_later_timestamps(&Configs(BTreeMap::from([config])))
        };
        assert!(accepts("after", i64::MAX) && accepts("difference", i64::MAX) && !accepts("after", 3_600_000));
    }
}
