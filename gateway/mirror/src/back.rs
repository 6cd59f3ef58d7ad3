//! `esker mirror back`: copies what was produced after the promotion to the source, at the same offsets.

mod partition;
mod producer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use esker_client::Held;
use esker_client::native::MirrorState;
use esker_types::Offset;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::continuity::DIVERGED_EARLIER;
use crate::error::{Error, Result};
use crate::fence;
use crate::membership::Membership;
use crate::mirror::{Mirror, Progress, Topic, at_source, describe, on_target};
use crate::promote::changes;
use crate::retry::Retry;
use crate::source::{Bound, Committed, acl, printable};
use partition::Returner;

const TICK: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// Partitions that hold a batch for the source at one time.
const REQUESTS_IN_FLIGHT: usize = 8;

/// The partitions that this process copies. Kafka has no conditional append, so two processes must never copy the same one: a
/// partition is released only after its task has ended.
#[derive(Default)]
struct Tasks {
    running: BTreeMap<(String, u32), CancellationToken>,
    set: JoinSet<((String, u32), Result<()>)>,
    stopped: BTreeMap<(String, u32), String>,
}

impl Mirror {
    /// Lifts the fence and copies until `cancel`. With `finish` it makes the target's topics read-only, copies the rest and the
    /// group offsets, and returns.
    pub async fn back(
        &self,
        patterns: &[String],
        finish: bool,
        cancel: &CancellationToken,
        progress: Progress<'_>,
    ) -> Result<()> {
        // Cancel-safe: the checks change nothing.
        let checked = cancel.run_until_cancelled(self.returnable(patterns, progress)).await;
        let Some(topics) = checked.filter(|_| !cancel.is_cancelled()).transpose()? else {
            return Err(Error::Rejected("interrupted; nothing was changed".to_owned()));
        };
        if self.lift_fence(&topics).await? {
            progress(
                "lifted the fence; no producer may write to these topics at the source until `back --finish` has ended",
            );
        }
        if finish {
            self.admin().set_mirror(changes(&topics, None, MirrorState::ReadOnly)).await?;
            progress("the topics are read-only on the target");
        }
        let mut membership = Membership::new(self.target.clone(), self.back_group());
        let mut tasks = Tasks::default();
        let outcome = self.copy_back(&topics, finish, (&mut membership, &mut tasks), cancel, progress).await;
        tasks.running.values().for_each(CancellationToken::cancel);
        while tasks.set.join_next().await.is_some() {}
        membership.leave().await;
        match (outcome?, finish) {
            (true, _) => {
                // Equal ends do not show who wrote the last records.
                self.returnable(patterns, &|_| {}).await?;
                self.return_groups(&topics, false, progress).await
            }
            (false, true) => Err(Error::Rejected("interrupted: run `esker mirror back --finish` again".to_owned())),
            (false, false) => Ok(()),
        }
    }

    /// Runs the checks of [`Mirror::back`], and reports what it would change.
    pub async fn plan_back(&self, patterns: &[String], finish: bool, progress: Progress<'_>) -> Result<()> {
        let topics = self.returnable(patterns, progress).await?;
        for acl in self.fence_of(&topics).await? {
            progress(&format!("would delete an ACL at the source: {}", fence::describe(&acl)));
        }
        let mut ends = self.ends(&topics).await?.into_iter();
        for topic in &topics {
            let offsets: Offset =
                ends.by_ref().take(topic.partitions() as usize).map(|(source, target)| target - source).sum();
            progress(&format!("would copy {offsets} offsets of {} to the source", topic.name()));
        }
        if finish {
            self.admin().validate_set_mirror(changes(&topics, None, MirrorState::ReadOnly)).await?;
            topics.iter().for_each(|topic| progress(&format!("would make {} read-only on the target", topic.name())));
            self.return_groups(&topics, true, progress).await?;
        }
        Ok(())
    }

    /// The topics that match, if the source's log is a prefix of the target's in every partition.
    async fn returnable(&self, patterns: &[String], progress: Progress<'_>) -> Result<Vec<Topic>> {
        let topics = self.select(patterns).await?;
        let layout = self.source.layout();
        for topic in &topics {
            let (name, there) =
                (topic.name(), layout.topics.get(&topic.at_source).map_or(0, |found| found.partitions()));
            if topic.is_copied() {
                return Err(Error::Rejected(format!("{name} is not promoted, so the source has all its records")));
            }
            if !topic.diverged.is_empty() {
                return Err(Error::Rejected(format!("cannot copy {name} back: {DIVERGED_EARLIER}")));
            }
            if topic.partitions() > there {
                let count = topic.partitions();
                return Err(Error::Rejected(format!(
                    "{name} has {count} partitions: add as many to the source, which has {there}"
                )));
            }
            for index in 0..topic.partitions() {
                let checked = partition::resume_at(self, topic, index).await;
                checked.map_err(|error| Error::Rejected(format!("cannot copy {name}/{index} back: {error}")))?;
            }
        }
        let operations = Retry::run(&self.source, || self.source.cluster_operations()).await?;
        if !acl::permits(operations, acl::CLUSTER_ACTION) && !acl::permits(operations, acl::ALTER) {
            progress(
                "warning: without ClusterAction on the source cluster, a partition stops at its first transaction or gap",
            );
        }
        Ok(topics)
    }

    /// The high watermark of the source and the last stable offset of the target, for each partition.
    async fn ends(&self, topics: &[Topic]) -> Result<Vec<(Offset, Offset)>> {
        let partitions = at_source(topics);
        let source = Retry::run(&self.source, || self.source.all_offsets(&partitions, Bound::HighWatermark)).await?;
        let target = describe(&self.admin(), on_target(topics)).await?;
        Ok(source.into_iter().zip(target.iter().map(|target| target.last_stable)).collect())
    }

    /// Returns true if `finish` has drained every partition, also those that other processes copy.
    async fn copy_back(
        &self,
        topics: &[Topic],
        finish: bool,
        (membership, tasks): (&mut Membership, &mut Tasks),
        cancel: &CancellationToken,
        progress: Progress<'_>,
    ) -> Result<bool> {
        let names: BTreeSet<String> = topics.iter().map(|topic| topic.name().to_owned()).collect();
        let shared: BTreeMap<&str, Arc<Topic>> =
            topics.iter().map(|topic| (topic.name(), Arc::new(topic.clone()))).collect();
        let turns = Arc::new(Semaphore::new(REQUESTS_IN_FLIGHT));
        progress("copying records to the source");
        let mut told = Instant::now();
        while !cancel.is_cancelled() {
            while let Some(ended) = tasks.set.try_join_next() {
                let (key, outcome) = ended.map_err(|error| Error::Rejected(format!("a copy task failed: {error}")))?;
                tasks.running.remove(&key);
                if let Err(error) = outcome {
                    progress(&format!("{}/{} has stopped: {error}", key.0, key.1));
                    tasks.stopped.insert(key, error.to_string());
                }
            }
            if let Some(((topic, index), reason)) =
                tasks.stopped.first_key_value().filter(|_| finish || tasks.running.is_empty())
            {
                return Err(Error::Rejected(format!("{topic}/{index} has stopped: {reason}")));
            }
            // Without a heartbeat, another process may get the partitions.
            let held: Held = tasks.running.keys().cloned().collect();
            let own = match membership.share(&names, &held).await {
                Err(error) if error.retriable() => Held::new(),
                own => own?,
            };
            tasks.running.iter().filter(|(key, _)| !own.contains(*key)).for_each(|(_, task)| task.cancel());
            for key in own.into_iter().filter(|key| !held.contains(key) && !tasks.stopped.contains_key(key)) {
                let Some(topic) = shared.get(key.0.as_str()) else { continue };
                let task = CancellationToken::new();
                tasks.running.insert(key.clone(), task.clone());
                let returner = Returner::new(self.clone(), topic.clone(), key.1, turns.clone(), task);
                tasks.set.spawn(async move { (key, returner.run().await) });
            }
            if finish {
                let Some(waiting) = self.undrained(topics).await? else { return Ok(true) };
                if told.elapsed() >= PROGRESS_INTERVAL {
                    progress(&format!("waiting for {waiting}"));
                    told = Instant::now();
                }
            }
            sleep(TICK).await;
        }
        Ok(false)
    }

    /// What keeps the source from having every record.
    async fn undrained(&self, topics: &[Topic]) -> Result<Option<String>> {
        let partitions = on_target(topics);
        for ((topic, index), one) in partitions.iter().zip(describe(&self.admin(), partitions.clone()).await?) {
            if one.state() != MirrorState::ReadOnly || one.in_flight {
                return Ok(Some(format!("the last writes to {topic}/{index}")));
            }
            if one.last_stable != one.end {
                return Ok(Some(format!("an open transaction in {topic}/{index} on the target")));
            }
        }
        let mut ends = partitions.iter().zip(self.ends(topics).await?);
        // The target has stopped growing, and `back` never takes the source beyond it.
        if let Some(((topic, index), (source, target))) = ends.clone().find(|(_, (source, target))| source > target) {
            return Err(Error::Rejected(format!(
                "the source's {topic}/{index} is at offset {source}, beyond the target's {target}: another producer or a \
                 transaction marker has written to it; `esker mirror failover` makes the target writable again"
            )));
        }
        Ok(ends.find(|(_, (source, target))| source != target).map(|((topic, index), (source, target))| {
            format!(
                "the source's {topic}/{index}, which is at offset {source} of {target}; if it does not advance, stop \
                 the other `esker mirror back` processes"
            )
        }))
    }

    /// Commits the offsets of the target's groups at the source, where they are ahead.
    async fn return_groups(&self, topics: &[Topic], dry_run: bool, progress: Progress<'_>) -> Result<()> {
        let (admin, names) = (self.admin(), &self.config.names);
        let at_source: BTreeMap<&str, &str> =
            topics.iter().map(|topic| (topic.name(), topic.at_source.as_str())).collect();
        let mut unmoved = Vec::new();
        for listed in admin.list_groups().await? {
            let Some(group) = listed.name.strip_prefix(names.prefix()).filter(|group| names.has_group(group)) else {
                continue;
            };
            let described = match admin.describe_group(&listed.name).await {
                Err(error) if error.code() == Some(esker_client::ErrorCode::UnknownGroup) => continue,
                described => described?,
            };
            let offsets = described.offsets.into_iter().filter_map(|found| {
                let topic = (*at_source.get(found.topic.as_str())?).to_owned();
                Some(((topic, u32::try_from(found.partition).ok()?), (found.offset, found.metadata)))
            });
            let offsets: Committed = offsets.collect();
            if offsets.is_empty() {
                continue;
            }
            let shown = printable(group);
            if !described.members.is_empty() {
                unmoved.push(format!("{shown} still has consumers on the target"));
            }
            match Retry::run(&self.source, || self.return_group(group, &offsets, dry_run)).await {
                Ok(0) => {}
                Ok(count) if dry_run => {
                    progress(&format!("would commit {count} offsets of group {shown} at the source"))
                }
                Ok(count) => progress(&format!("committed {count} offsets of group {shown} at the source")),
                Err(error) => unmoved.push(format!("{shown}: {error}")),
            }
        }
        match unmoved.is_empty() {
            true => Ok(()),
            false => Err(Error::Rejected(format!(
                "not all groups can move back: {}; stop their consumers, and run `esker mirror back --finish` again",
                unmoved.join("; ")
            ))),
        }
    }

    /// A group that never moved is ahead at the source, and stays there. Returns the number of committed offsets.
    async fn return_group(&self, group: &str, offsets: &Committed, dry_run: bool) -> Result<usize> {
        let mut ahead = offsets.clone();
        if let Some(found) = self.source.group(group).await? {
            let (theirs, _) = self.source.committed(&found).await?;
            ahead.retain(|partition, (offset, _)| theirs.get(partition).is_none_or(|(theirs, _)| *theirs < *offset));
        }
        if !ahead.is_empty() && !dry_run {
            self.source.commit(group, &ahead).await?;
        }
        Ok(ahead.len())
    }
}
