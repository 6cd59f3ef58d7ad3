//! Topics, their partition counts and their configs.

use std::collections::BTreeMap;

use esker_client::ErrorCode;
use esker_client::native::{MirrorChange, MirrorState};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;

use super::configs::{Changes, Current, FORWARD_TO, Plan, RETENTION, forwarding_targets};
use crate::error::{Error, Result};
use crate::mirror::{Mirror, REQUESTS_IN_FLIGHT, Topic, source_of};
use crate::source::{Configs, Layout};

const DELETING: &str = "the configs that decide which records are deleted";

#[derive(Default)]
pub struct TopicSync {
    /// Why the target rejected a key with a value. They are not tried again.
    rejected: Mutex<BTreeMap<(String, String), String>>,
    /// The source's timer topics, each with the topic to which it forwards.
    pub timers: BTreeMap<String, String>,
}

/// Fails if this process would treat an archive as an ordinary mirror. The topic's setting applies regardless.
pub fn check_keep_history(mirror: &Mirror, topic: &Topic) -> Result<()> {
    if !topic.on_target.archive || mirror.config.keep_history || !topic.is_copied() {
        return Ok(());
    }
    Err(Error::Rejected(format!(
        "{} is an archive and keeps its history, but this configuration lacks keep-history: set it, exclude the topic, \
         or run `esker mirror unarchive`",
        topic.name()
    )))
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
        let (mut problems, mut described) = (Vec::new(), Vec::new());
        let returned = topics.iter().filter(|topic| topic.state() == MirrorState::ReadOnly);
        problems.extend(returned.filter(|topic| topic.check_source(&layout).is_ok()).map(Topic::advice));
        for (name, configs) in names.into_iter().zip(configs) {
            match configs {
                Ok(configs) => {
                    self.note_timers(mirror, name, &configs);
                    described.push((name, configs));
                }
                Err(error) => {
                    // Read is enough to copy the records.
                    if error.is_denied() && !known.contains_key(name) {
                        described.push((name, Configs::keeping_everything()));
                    }
                    problems.push(format!("topic {name}: {}", Error::from(error)));
                }
            }
        }
        // All topics are created first, because a timer topic needs its target.
        for creates in [true, false] {
            let mut steps = Vec::new();
            for (name, configs) in described.iter().filter(|(name, _)| !creates || !known.contains_key(name)) {
                let (this, layout) = (&*self, &*layout);
                steps.push(async move {
                    let done = match creates {
                        true => this.create(mirror, layout, name, configs).await,
                        false => this.update(mirror, layout, name, configs).await,
                    };
                    done.err().map(|error| format!("topic {name}: {error}"))
                });
            }
            let found: Vec<Option<String>> = stream::iter(steps).buffer_unordered(REQUESTS_IN_FLIGHT).collect().await;
            problems.extend(found.into_iter().flatten());
        }
        Ok(problems)
    }

    /// Before a promotion, after which these configs act: copies those about deletion and timers, or fails. Returns
    /// the changes.
    pub async fn finish(
        &mut self,
        mirror: &Mirror,
        topic: &Topic,
        configs: &Configs,
        dry_run: bool,
    ) -> Result<Vec<String>> {
        self.note_timers(mirror, &topic.at_source, configs);
        let Some((topic, current)) = read(mirror, &topic.at_source).await? else { return Ok(Vec::new()) };
        if !current.effective.contains_key("cleanup.policy") {
            return Err(Error::Rejected("comparing its configs requires DescribeConfigs on the target".to_owned()));
        }
        let plan = plan(mirror, &topic, configs, &current)?;
        // It can be an archive from before cluster.version 11, so only `run` gives it a limit.
        let is_unlimited = current.effective.get("cleanup.policy").is_some_and(|policy| policy == "delete")
            && RETENTION.iter().all(|key| current.effective.get(*key).is_some_and(|limit| limit == "-1"));
        alter(mirror, &topic, &plan.deleting, DELETING, dry_run || is_unlimited).await?;
        alter(mirror, &topic, &plan.timers, "the timer configs", dry_run).await?;
        let changes = plan.deleting.0.iter().filter(|_| !is_unlimited).chain(&plan.timers.0);
        let line = |(key, value): (&String, &Option<String>)| match value {
            Some(value) => format!("set {key}={value} for {} on the target", topic.name()),
            None => format!("reset {key} for {} on the target", topic.name()),
        };
        Ok(changes.map(line).collect())
    }

    fn note_timers(&mut self, mirror: &Mirror, name: &str, configs: &Configs) {
        let has_targets = forwarding_targets(configs).all(|name| mirror.config.names.has_topic(name));
        match configs.value(FORWARD_TO).filter(|to| !to.is_empty() && has_targets) {
            Some(to) => self.timers.insert(name.to_owned(), to.to_owned()),
            None => self.timers.remove(name),
        };
    }

    async fn create(&self, mirror: &Mirror, layout: &Layout, name: &str, configs: &Configs) -> Result<()> {
        let (admin, on_target) = (mirror.admin(), mirror.config.names.on_target(name));
        let (partitions, archive) = (layout.topics[name].partitions(), mirror.config.keep_history);
        let mut plan = Plan::new(configs, None, archive, &mirror.config.names)?;
        self.validate_new(mirror, &on_target, &mut plan).await?;
        let (set, source) = ([plan.deleting.set(), plan.other.set()].concat(), source_of(layout, name));
        let created = match archive {
            true => admin.create_archive(&on_target, partitions, &set, source).await,
            false => admin.create_mirror(&on_target, partitions, &set, source).await,
        };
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
        Ok(())
    }

    /// Fails if the target rejects a config about deletion. Removes other rejected configs from `plan`, and returns them.
    pub async fn validate_new(&self, mirror: &Mirror, topic: &str, plan: &mut Plan) -> Result<Vec<String>> {
        let (admin, all) = (mirror.admin(), [plan.deleting.set(), plan.other.set()].concat());
        if !admin.validate_create_topic(topic, 1, &all).await.is_err_and(|error| is_about_config(&error)) {
            return Ok(Vec::new());
        }
        admin
            .validate_create_topic(topic, 1, &plan.deleting.set())
            .await
            .map_err(|error| not_copied(DELETING, &error))?;
        self.drop_rejected(mirror, topic, false, &mut plan.other).await
    }

    /// The same check for an existing topic.
    pub async fn validate(mirror: &Mirror, name: &str, configs: &Configs) -> Result<()> {
        let Some((topic, current)) = read(mirror, name).await? else { return Ok(()) };
        alter(mirror, &topic, &plan(mirror, &topic, configs, &current)?.deleting, DELETING, true).await
    }

    async fn update(&self, mirror: &Mirror, layout: &Layout, name: &str, configs: &Configs) -> Result<()> {
        let Some((topic, current)) = read(mirror, name).await? else { return Ok(()) };
        topic.check_source(layout)?;
        let at_source = layout.topics[name].partitions();
        if at_source > topic.partitions() {
            mirror.admin().alter_topic(topic.name(), at_source, &[], &[]).await?;
            tracing::info!(topic = topic.name(), partitions = at_source, "added partitions");
        }
        if mirror.config.keep_history && !topic.on_target.archive {
            make_archive(mirror, &topic, configs, &current).await?;
        }
        let Plan { deleting, timers, other } = plan(mirror, &topic, configs, &current)?;
        let deleting = alter(mirror, &topic, &deleting, DELETING, false).await;
        let timers = alter(mirror, &topic, &timers, "the timer configs", false).await;
        let other = self.copy_other(mirror, topic.name(), &current, other).await;
        deleting.and(timers).and(other).and(check_keep_history(mirror, &topic))
    }

    async fn copy_other(&self, mirror: &Mirror, topic: &str, current: &Current, mut changes: Changes) -> Result<()> {
        let overridden: Vec<&String> = current.overrides.iter().filter(|key| changes.0.contains_key(*key)).collect();
        self.drop_rejected(mirror, topic, true, &mut changes).await?;
        // An earlier value of the source must not stand in for a rejected one.
        for key in overridden {
            changes.0.entry(key.clone()).or_default();
        }
        if !changes.0.is_empty() {
            mirror.admin().alter_topic(topic, 0, &changes.set(), &changes.reset()).await?;
        }
        Ok(())
    }

    /// Removes the configs that the target rejects one by one from `wanted`. Returns them with the reasons.
    async fn drop_rejected(
        &self,
        mirror: &Mirror,
        topic: &str,
        exists: bool,
        wanted: &mut Changes,
    ) -> Result<Vec<String>> {
        let (admin, mut dropped) = (mirror.admin(), Vec::new());
        for (key, value) in wanted.0.clone() {
            let Some(value) = value else { continue };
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
            wanted.0.remove(&key);
            self.rejected.lock().insert((key, value), reason);
        }
        Ok(dropped)
    }
}

/// The mirror of the source's topic `name`, if it is being copied.
async fn read(mirror: &Mirror, name: &str) -> Result<Option<(Topic, Current)>> {
    let (admin, on_target) = (mirror.admin(), mirror.config.names.on_target(name));
    let described = admin.metadata(&[on_target.as_str()], false).await?.topics.pop().unwrap_or_default();
    let effective = described.settings.into_iter().map(|setting| (setting.key, setting.value)).collect();
    // Read second: if the configs are those of an archive or a promoted topic, this shows it.
    let topic = admin.mirror(&on_target).await?.map(|found| Topic::new(name, found)).filter(Topic::is_copied);
    Ok(topic.map(|topic| {
        let overrides = topic.on_target.overrides.clone();
        (topic, Current { effective, overrides })
    }))
}

fn plan(mirror: &Mirror, topic: &Topic, configs: &Configs, current: &Current) -> Result<Plan> {
    Plan::new(configs, Some(current), mirror.keeps_history(topic), &mirror.config.names)
}

/// Stores `keep-history` with an existing topic, and lifts the limits that it has from the source.
async fn make_archive(mirror: &Mirror, topic: &Topic, configs: &Configs, current: &Current) -> Result<()> {
    let is_copied = |key: &&str| {
        current.effective.get(*key).is_some_and(|has| has != "-1" && Some(has.as_str()) == configs.value(key))
    };
    let lifted = RETENTION.into_iter().filter(is_copied).map(|key| (key.to_owned(), Some("-1".to_owned())));
    let lifted = Changes(lifted.collect());
    alter(mirror, topic, &lifted, DELETING, false).await?;
    let change = MirrorChange::new(topic.name(), &topic.on_target.id, topic.state(), topic.state());
    mirror.admin().set_mirror(vec![change.with_archive(true)]).await?;
    // Until now, a process without keep-history could copy them again.
    alter(mirror, topic, &lifted, DELETING, false).await
}

/// Applies all of `changes` or none.
async fn alter(mirror: &Mirror, topic: &Topic, changes: &Changes, what: &str, dry_run: bool) -> Result<()> {
    let (admin, set, reset) = (mirror.admin(), changes.set(), changes.reset());
    let altered = match dry_run {
        _ if changes.0.is_empty() => Ok(()),
        true => admin.validate_alter_topic(topic.name(), 0, &set, &reset).await,
        false => admin.alter_topic(topic.name(), 0, &set, &reset).await.map(drop),
    };
    altered.map_err(|error| not_copied(what, &error))
}

fn not_copied(what: &str, error: &esker_client::Error) -> Error {
    Error::Rejected(format!("cannot copy {what}: {error}"))
}

fn is_about_config(error: &esker_client::Error) -> bool {
    matches!(error.code(), Some(ErrorCode::InvalidConfig | ErrorCode::NewerVersion))
}
