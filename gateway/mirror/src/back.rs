//! `esker mirror back`: copies what was produced after the promotion to the source, at the same offsets.

mod groups;
mod partition;
mod producer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use esker_client::Held;
use esker_client::native::{MirrorChange, MirrorState};
use esker_gateway_core::mirror::{Command, Step};
use esker_types::Offset;
use futures_util::future::LocalBoxFuture;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::continuity::DIVERGED_EARLIER;
use crate::error::{Error, Result, lacks};
use crate::fence;
use crate::membership::Membership;
use crate::mirror::{Mirror, Progress, Topic, at_source, count, describe, on_target};
use crate::plan::Plan;
use crate::retry::Retry;
use crate::source::{Acl, Bound};
use crate::verify::{Cursor, Pair};
use partition::Returner;

const TICK: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const LIST_INTERVAL: Duration = Duration::from_secs(1);
/// Longer than the default timeouts of a session and of a transaction.
const STALLED_AFTER: Duration = Duration::from_secs(180);
const FINISHED: &str =
    "the topics are no longer promoted, so there is nothing to follow; `back --finish` copies the rest";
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

/// Reports what a step waits for, and fails if that stays the same for too long.
struct Wait {
    waiting: String,
    since: Instant,
    told: Instant,
}

impl Wait {
    fn new() -> Self {
        Self { waiting: String::new(), since: Instant::now(), told: Instant::now() }
    }

    fn observe(&mut self, waiting: String, progress: Progress<'_>) -> Result<()> {
        if waiting != self.waiting {
            (self.waiting, self.since) = (waiting, Instant::now());
        } else if self.since.elapsed() > STALLED_AFTER {
            return Err(Error::Rejected(format!(
                "no progress in {} s of waiting for {waiting}",
                STALLED_AFTER.as_secs()
            )));
        }
        if self.told.elapsed() >= PROGRESS_INTERVAL {
            progress(&format!("waiting for {}", self.waiting));
            self.told = Instant::now();
        }
        Ok(())
    }
}

impl Mirror {
    /// Lifts the fence and copies until `cancel`, or until the topics are no longer promoted. With `finish` it first makes
    /// the target's topics read-only, and returns after it has copied the rest and the group offsets.
    pub fn back<'a>(
        &'a self,
        patterns: &'a [String],
        finish: bool,
        dry_run: bool,
        cancel: &'a CancellationToken,
        progress: Progress<'a>,
    ) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(async move {
            // Cancel-safe: the checks change nothing.
            let planned = cancel.run_until_cancelled(Box::pin(self.plan_back(patterns, finish, progress))).await;
            let Some(plan) = planned.filter(|_| !cancel.is_cancelled()).transpose()? else {
                return Err(Error::Rejected("interrupted; nothing was changed".to_owned()));
            };
            self.apply(&plan, dry_run, cancel, progress).await
        })
    }

    async fn plan_back(&self, patterns: &[String], finish: bool, progress: Progress<'_>) -> Result<Plan> {
        let mut plan = Plan::new(if finish { Command::Finish } else { Command::Back }, self.select(patterns).await?)?;
        plan.topics.retain(|topic| finish || topic.state() == MirrorState::Promoted);
        let topics = plan.topics.clone();
        if topics.is_empty() {
            progress(FINISHED);
            return Ok(plan);
        }
        self.check_target_read(&self.back_group(), topics.iter().map(Topic::name).collect()).await?;
        let mut lifted = self.fence_of(&topics).await?;
        if !finish {
            plan.add_fence(Step::FenceOthers, self.plan_denials(&topics, &lifted, progress).await?);
            lifted.retain(|acl| !fence::is_individual(acl));
        }
        plan.add_fence(Step::LiftFence, lifted);
        self.check_source_topics(&topics, progress).await?;
        self.check_returnable(&topics).await?;
        let ends = self.ends(&topics).await?;
        self.check_gaps(&topics, &ends, progress).await?;
        let mut lags = ends.iter().map(|(source, target)| (target - source).max(0));
        for topic in &topics {
            let offsets = count(lags.by_ref().take(topic.partitions() as usize).sum::<Offset>(), "offset");
            plan.add(Step::ReturnRecords, [format!("copy {offsets} of {} to the source", topic.name())]);
        }
        if finish {
            self.admin().validate_set_mirror(plan.enter(None, MirrorState::ReadOnly)).await?;
            plan.add_for_topics(Step::Enter(MirrorState::ReadOnly), |name| {
                format!("make {name} read-only on the target")
            });
            plan.add(Step::ReturnGroups, self.plan_return_groups(&topics, progress).await?);
        } else {
            plan.add(Step::ReturnRecords, ["keep copying until it is stopped, or until `back --finish`".to_owned()]);
        }
        progress("note: start no producer at the source until `back --finish` has ended");
        Ok(plan)
    }

    /// The ACLs that keep other producers out of the topics that have one of the `installed` ACLs (M9).
    async fn plan_denials(&self, topics: &[Topic], installed: &[Acl], progress: Progress<'_>) -> Result<Vec<Acl>> {
        let (all, mut denials) = (self.source_acls().await?.unwrap_or_default(), Vec::new());
        for name in topics.iter().map(|topic| &topic.at_source) {
            match self.config.source_principal.as_ref().and_then(|mirror| fence::deny_others(&all, name, mirror)) {
                Some(found) if found.is_empty() || installed.iter().any(|acl| acl.name == *name) => {
                    denials.extend(found)
                }
                _ => progress(&format!(
                    "warning: both clusters will accept producers of {name}: it was promoted without a fence, or the \
                     source's ACLs do not name each writer and the mirror; to avoid that, use only `back --finish`"
                )),
            }
        }
        Ok(denials)
    }

    /// Each offset without a committed record needs a marker at the source. `topics` is not empty.
    async fn check_gaps(&self, topics: &[Topic], ends: &[(Offset, Offset)], progress: Progress<'_>) -> Result<()> {
        let first = &topics[0].at_source;
        let obstacle = match Retry::run(&self.source, || self.source.configs_of(first)).await?.is_esker() {
            true => "the source is an Esker cluster, so use `esker mirror adopt` there",
            false => match Retry::run(&self.source, || self.source.may_write_markers(first)).await? {
                Some(true) => return Ok(()),
                Some(false) => "the mirror's user lacks ClusterAction on the source cluster",
                None => "the source does not support WriteTxnMarkers",
            },
        };
        let partitions = topics.iter().flat_map(|topic| (0..topic.partitions()).map(move |index| (topic, index)));
        for ((topic, index), (source, target)) in partitions.zip(ends).filter(|(_, (source, target))| source < target) {
            let mut cursor = Cursor::of_target(self, &Pair { topic, index, compacted: false }, *source..*target);
            for offset in *source..*target {
                if cursor.peek().await? != Some(offset) {
                    return Err(Error::Rejected(format!(
                        "cannot copy {}/{index} back: offset {offset} has no committed record and needs a marker, but \
                         {obstacle}",
                        topic.name()
                    )));
                }
                cursor.take();
            }
        }
        progress(&format!("warning: a partition will stop at its first transaction or gap: {obstacle}"));
        Ok(())
    }

    /// Waits until no leader of the target accepts a record any more (M9).
    pub(crate) async fn await_last_writes(
        &self,
        topics: &[Topic],
        cancel: &CancellationToken,
        progress: Progress<'_>,
    ) -> Result<()> {
        let mut wait = Wait::new();
        while let Some(waiting) = self.unsealed(topics).await? {
            wait.observe(waiting, progress)?;
            cancel.run_until_cancelled(sleep(TICK)).await.ok_or_else(interrupted)?;
        }
        Ok(())
    }

    /// Waits until the lifted fence has reached every leader. Only now can the source confirm the permission to write.
    pub(crate) async fn await_write_or_undo(&self, plan: &Plan) -> Result<()> {
        let denied = || async {
            let mut denied = Vec::new();
            for leader in self.leaders(&plan.topics)? {
                denied.extend(self.unwritable(&plan.topics, Some(&leader)).await?);
            }
            Ok::<_, Error>(denied.pop())
        };
        let started = Instant::now();
        while let Some(name) = Retry::run(&self.source, denied).await? {
            if started.elapsed() > producer::FENCE_LIFTED_WITHIN {
                return Err(match self.undo_back(plan).await {
                    Ok(()) => lacks(&format!("Write on topic {name}, so the changes were undone")),
                    Err(error) => lacks(&format!("Write on topic {name}, and undoing the changes failed ({error})")),
                });
            }
            sleep(TICK).await;
        }
        Ok(())
    }

    async fn undo_back(&self, plan: &Plan) -> Result<()> {
        let fence: Vec<_> = plan.fence.iter().rev().cloned().collect();
        Retry::run(&self.source, || self.source.create_acls(&fence)).await?;
        if plan.command == Command::Finish {
            let mut fenced = plan.topics.clone();
            fenced.retain(|topic| fence.iter().any(|acl| acl.name == topic.at_source));
            let mut wait = Wait::new();
            while !Retry::run(&self.source, || self.is_fenced(&fenced)).await? {
                wait.observe("the fence to reach every leader".to_owned(), &|_| {})?;
                sleep(TICK).await;
            }
            self.check_returnable(&plan.topics).await?;
            let undo = |at: &Topic| MirrorChange::new(at.name(), &at.on_target.id, MirrorState::ReadOnly, at.state());
            self.admin().set_mirror(plan.topics.iter().map(undo).collect()).await?;
        }
        Ok(())
    }

    pub(crate) async fn return_records(
        &self,
        plan: &Plan,
        cancel: &CancellationToken,
        progress: Progress<'_>,
    ) -> Result<()> {
        let (mut topics, finish) = (plan.topics.clone(), plan.command == Command::Finish);
        while !topics.is_empty() {
            let mut membership = Membership::new(self.target.clone(), self.back_group());
            let mut tasks = Tasks::default();
            let outcome = self.copy_back(&topics, finish, (&mut membership, &mut tasks), cancel, progress).await;
            tasks.running.values().for_each(CancellationToken::cancel);
            while tasks.set.join_next().await.is_some() {}
            membership.leave().await;
            match (outcome?, finish) {
                // Equal ends do not show who wrote the last records.
                (true, true) => return self.check_returnable(&topics).await,
                (true, false) => topics = self.still_promoted(&topics).await?,
                (false, true) => return Err(interrupted()),
                (false, false) => return Ok(()),
            }
        }
        progress(FINISHED);
        Ok(())
    }

    async fn still_promoted(&self, topics: &[Topic]) -> Result<Vec<Topic>> {
        let mut current = self.topics().await?;
        current.retain(|now| now.state() == MirrorState::Promoted && topics.iter().any(|topic| topic.is_same(now)));
        Ok(current)
    }

    /// Fails unless the source's log is a prefix of the target's in every partition, or continues a read-only one.
    async fn check_returnable(&self, topics: &[Topic]) -> Result<()> {
        let layout = self.source.refresh().await?;
        for topic in topics {
            topic.check_source(&layout)?;
            let (name, there) = (topic.name(), layout.topics[&topic.at_source].partitions());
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
        Ok(())
    }

    /// The high watermark of the source and the last stable offset of the target, for each partition.
    async fn ends(&self, topics: &[Topic]) -> Result<Vec<(Offset, Offset)>> {
        let partitions = at_source(topics);
        let source = Retry::run(&self.source, || self.source.all_offsets(&partitions, Bound::HighWatermark)).await?;
        let target = describe(&self.admin(), on_target(topics)).await?;
        Ok(source.into_iter().zip(target.iter().map(|target| target.last_stable)).collect())
    }

    /// Returns true if `finish` has drained every partition, also those that other processes copy. Without it,
    /// returns true if the promoted partitions have changed.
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
        let (mut wait, mut listed) = (Wait::new(), Instant::now());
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
                wait.observe(waiting, progress)?;
            } else if listed.elapsed() >= LIST_INTERVAL {
                if self.still_promoted(topics).await.is_ok_and(|now| on_target(&now) != on_target(topics)) {
                    return Ok(true);
                }
                listed = Instant::now();
            }
            sleep(TICK).await;
        }
        Ok(false)
    }

    /// Why the target can still grow.
    async fn unsealed(&self, topics: &[Topic]) -> Result<Option<String>> {
        let partitions = on_target(topics);
        for ((topic, index), one) in partitions.iter().zip(describe(&self.admin(), partitions.clone()).await?) {
            if one.state() != MirrorState::ReadOnly || one.in_flight {
                return Ok(Some(format!("the last writes to {topic}/{index}")));
            }
            if one.last_stable != one.end {
                return Ok(Some(format!("an open transaction in {topic}/{index} on the target")));
            }
        }
        Ok(None)
    }

    /// What keeps the source from having every record.
    async fn undrained(&self, topics: &[Topic]) -> Result<Option<String>> {
        if let Some(waiting) = self.unsealed(topics).await? {
            return Ok(Some(waiting));
        }
        let mut ends = at_source(topics).into_iter().zip(self.ends(topics).await?);
        Ok(ends.find(|(_, (source, target))| source < target).map(|((topic, index), (source, target))| {
            format!(
                "the source's {topic}/{index}, which is at offset {source} of {target}; an `esker mirror back` that was \
                 killed keeps its partitions until its session times out"
            )
        }))
    }
}

fn interrupted() -> Error {
    Error::Rejected("interrupted".to_owned())
}
