//! Topics, their partition counts and their configs.

use std::collections::{BTreeMap, BTreeSet};

use esker_client::{ErrorCode, MirrorWriter};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;

use crate::error::{Error, Result};
use crate::mirror::{Mirror, REQUESTS_IN_FLIGHT, Topic, source_of};
use crate::source::{Configs, Layout};

/// Set on every mirror topic, so that the target's cluster-wide defaults do not matter.
const ALWAYS: [&str; 5] =
    ["cleanup.policy", "max.message.bytes", "message.timestamp.type", "retention.bytes", "retention.ms"];
/// Set if the effective values differ.
const IF_DIFFERENT: [&str; 6] = [
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "message.timestamp.after.max.ms",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
];
/// Starts of keys about replication, tiering and the source's own storage.
const NEVER: [&str; 10] = [
    "confluent.",
    "esker.",
    "follower.",
    "leader.",
    "local.retention.",
    "message.format.",
    "min.insync.",
    "redpanda.",
    "remote.",
    "unclean.",
];

pub type Settings = BTreeMap<String, String>;

#[derive(Default)]
pub struct TopicSync {
    /// Why the target rejected a key with a value. They are not tried again.
    rejected: Mutex<BTreeMap<(String, String), String>>,
}

/// The configs for the target. `effective` are those that it has; None for a new topic.
pub fn wanted_configs(source: &Configs, effective: Option<&Settings>, keep_history: bool) -> Settings {
    let normal = |value: &str| value.split(',').map(str::trim).map(str::to_owned).collect::<BTreeSet<_>>();
    let mut wanted = Settings::new();
    for (key, (value, is_override)) in &source.0 {
        let Some(mut value) = value.clone() else { continue };
        let is_followed =
            ALWAYS.contains(&key.as_str()) || (effective.is_some() && IF_DIFFERENT.contains(&key.as_str()));
        if !is_followed && (!is_override || NEVER.iter().any(|start| key.starts_with(start))) {
            continue;
        }
        if keep_history && key.starts_with("retention.") {
            // An archive starts without a limit. After that, the limit is the operator's.
            if effective.is_some() {
                continue;
            }
            value = "-1".to_owned();
        }
        if key == "max.message.bytes" && value.parse().is_ok_and(|bytes: usize| bytes > MirrorWriter::BATCH_BYTES_MAX) {
            value = MirrorWriter::BATCH_BYTES_MAX.to_string();
        }
        if effective.and_then(|effective| effective.get(key)).is_none_or(|has| normal(has) != normal(&value)) {
            wanted.insert(key.clone(), value);
        }
    }
    wanted
}

impl TopicSync {
    /// Refreshes the source's metadata, and creates missing topics and partitions. `with_configs` also compares all configs.
    pub async fn round(&mut self, mirror: &Mirror, with_configs: bool) -> Result<Vec<String>> {
        let layout = mirror.source.refresh().await?;
        let topics = mirror.topics().await?;
        let known: BTreeMap<&str, &Topic> = topics.iter().map(|topic| (topic.at_source.as_str(), topic)).collect();
        let has_grown = |topic: &Topic| layout.topics[&topic.at_source].partitions() > topic.partitions();
        let following = topics.iter().filter(|topic| topic.is_copied() && topic.check_source(&layout).is_ok());
        let mut names = mirror.missing(&layout, &topics);
        names.extend(following.filter(|topic| with_configs || has_grown(topic)).map(|topic| topic.at_source.as_str()));
        let configs = mirror.source.topic_configs(&names).await?;
        let mut steps = Vec::new();
        for (name, configs) in names.into_iter().zip(configs) {
            let (this, layout, topic) = (&*self, &*layout, known.get(name).copied());
            steps.push(async move {
                let done = match (configs, topic) {
                    (Err(error), _) => Err(Error::from(error)),
                    (Ok(configs), None) => this.create(mirror, layout, name, &configs).await,
                    (Ok(configs), Some(topic)) => this.update(mirror, layout, topic, &configs).await,
                };
                done.err().map(|error| format!("topic {name}: {error}"))
            });
        }
        let problems: Vec<Option<String>> = stream::iter(steps).buffer_unordered(REQUESTS_IN_FLIGHT).collect().await;
        Ok(problems.into_iter().flatten().collect())
    }

    async fn create(&self, mirror: &Mirror, layout: &Layout, name: &str, configs: &Configs) -> Result<()> {
        let (admin, on_target) = (mirror.admin(), mirror.config.names.on_target(name));
        let partitions = layout.topics[name].partitions();
        let mut wanted = wanted_configs(configs, None, mirror.config.keep_history);
        let mut created = admin.create_mirror(&on_target, partitions, &pairs(&wanted), source_of(layout, name)).await;
        if created.as_ref().is_err_and(is_about_config) {
            self.drop_rejected(mirror, &on_target, false, &mut wanted).await?;
            created = admin.create_mirror(&on_target, partitions, &pairs(&wanted), source_of(layout, name)).await;
        }
        match created {
            Ok(_) => tracing::info!(topic = on_target, partitions, "created a mirror topic"),
            Err(error) if error.code() == Some(ErrorCode::TopicExists) => {
                // Another process may have been first.
                if admin.mirror(&on_target).await?.is_none() {
                    return Err(Error::Rejected(format!(
                        "{on_target} exists on the target and is not a mirror: exclude it, delete it, or run `esker mirror adopt`"
                    )));
                }
            }
            Err(error) => return Err(error.into()),
        }
        let topic = admin.mirror(&on_target).await?.map(|on_target| Topic::new(name, on_target));
        match topic.filter(Topic::is_copied) {
            Some(topic) => self.update(mirror, layout, &topic, configs).await,
            None => Ok(()),
        }
    }

    async fn update(&self, mirror: &Mirror, layout: &Layout, topic: &Topic, configs: &Configs) -> Result<()> {
        let admin = mirror.admin();
        let described = admin.metadata(&[topic.name()], false).await?.topics.pop().unwrap_or_default();
        let at_source = layout.topics[&topic.at_source].partitions();
        if at_source > described.partition_count {
            admin.alter_topic(topic.name(), at_source, &[], &[]).await?;
            tracing::info!(topic = topic.name(), partitions = at_source, "added partitions");
        }
        let effective = described.settings.into_iter().map(|setting| (setting.key, setting.value)).collect();
        let mut wanted = wanted_configs(configs, Some(&effective), mirror.config.keep_history);
        wanted.retain(|key, value| !self.rejected.lock().contains_key(&(key.clone(), value.clone())));
        if wanted.is_empty() {
            return Ok(());
        }
        if let Err(error) = admin.alter_topic(topic.name(), 0, &pairs(&wanted), &[]).await {
            if !is_about_config(&error) {
                return Err(error.into());
            }
            self.drop_rejected(mirror, topic.name(), true, &mut wanted).await?;
            if !wanted.is_empty() {
                admin.alter_topic(topic.name(), 0, &pairs(&wanted), &[]).await?;
            }
        }
        Ok(())
    }

    /// Removes the configs that the target rejects one by one from `wanted`. Returns them with the reasons.
    pub async fn drop_rejected(
        &self,
        mirror: &Mirror,
        topic: &str,
        exists: bool,
        wanted: &mut Settings,
    ) -> Result<Vec<String>> {
        let (admin, mut dropped) = (mirror.admin(), Vec::new());
        for (key, value) in wanted.clone() {
            let config = [(key.as_str(), value.as_str())];
            let known = self.rejected.lock().get(&(key.clone(), value.clone())).cloned();
            let validated = match (&known, exists) {
                (Some(_), _) => Ok(()),
                (None, true) => admin.validate_alter_topic(topic, 0, &config, &[]).await,
                (None, false) => admin.validate_create_topic(topic, 1, &config).await.map(drop),
            };
            let reason = match (known, validated) {
                (Some(reason), _) => reason,
                (None, Ok(())) => continue,
                (None, Err(error)) if is_about_config(&error) => {
                    tracing::warn!(topic, key, value, %error, "the target rejects a topic config; it is left out");
                    error.to_string()
                }
                (None, Err(error)) => return Err(error.into()),
            };
            dropped.push(format!("{key}={value} ({reason})"));
            wanted.remove(&key);
            self.rejected.lock().insert((key, value), reason);
        }
        Ok(dropped)
    }
}

fn is_about_config(error: &esker_client::Error) -> bool {
    error.code() == Some(ErrorCode::InvalidConfig)
}

fn pairs(settings: &Settings) -> Vec<(&str, &str)> {
    settings.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source() -> Configs {
        let configs = [
            ("retention.ms", "604800000", false),
            ("cleanup.policy", "delete,compact", true),
            ("max.message.bytes", "104857600", true),
            ("delete.retention.ms", "5", false),
            ("segment.ms", "604800000", false),
            ("segment.bytes", "2000000", true),
            ("min.insync.replicas", "3", true),
        ];
        Configs(configs.map(|(key, value, set)| (key.to_owned(), (Some(value.to_owned()), set))).into())
    }

    fn listed(settings: &Settings) -> String {
        settings.iter().map(|(key, value)| format!("{key}={value} ")).collect()
    }

    #[test]
    fn effective_retention_and_overrides_are_copied_but_not_replication() {
        let created = wanted_configs(&source(), None, false);
        let expected =
            "cleanup.policy=delete,compact max.message.bytes=52428800 retention.ms=604800000 segment.bytes=2000000 ";
        assert_eq!(listed(&created), expected);
        let mut effective = created;
        effective.insert("cleanup.policy".to_owned(), "compact,delete".to_owned());
        effective.insert("delete.retention.ms".to_owned(), "86400000".to_owned());
        assert_eq!(listed(&wanted_configs(&source(), Some(&effective), false)), "delete.retention.ms=5 ");
    }

    #[test]
    fn an_archive_starts_without_retention_and_keeps_the_operators() {
        assert_eq!(wanted_configs(&source(), None, true)["retention.ms"], "-1");
        let effective = Settings::from([("retention.ms".to_owned(), "9".to_owned())]);
        assert!(!wanted_configs(&source(), Some(&effective), true).contains_key("retention.ms"));
    }
}
