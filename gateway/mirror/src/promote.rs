//! `esker mirror promote`.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_client::Admin;
use esker_client::native::MirrorState;
use esker_gateway_core::mirror::{Command, Drain, Ends, Step};
use esker_types::{AllRules, Offset};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::config::AclMode;
use crate::continuity::DIVERGED_EARLIER;
use crate::error::{Error, Result};
use crate::fence;
use crate::mirror::{Mirror, Progress, Topic, at_source, count, describe, on_target};
use crate::names::matches_any;
use crate::plan::Plan;
use crate::retry::Retry;
use crate::source::Bound;
use crate::sync::{GroupSync, TimerSync, TopicSync};
use crate::verify::late_start;

/// The target must reach the source's current end within this time.
const LAG_MAX: Duration = Duration::from_secs(10);
/// Neither cluster accepts producers for at most this time.
const CUT_OVER_MAX: Duration = Duration::from_secs(60);
/// Between two lines about what the cut-over waits for.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// After a failure that can leave neither cluster writable.
const UNFINISHED: &str =
    "the promotion is unfinished, and the source may be fenced: run promote again, with or without --cancel";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, Default)]
pub struct Promote {
    /// Check everything, and change nothing.
    pub dry_run: bool,
    /// The operator has stopped the producers, so the source is not fenced.
    pub producers_stopped: bool,
    /// Do not compare log starts and compacted topics first.
    pub skip_verify: bool,
}

#[derive(Clone, Debug, Serialize)]
pub struct Promoted {
    pub topic: String,
    /// For each partition, the offset of the first record that producers write to the target.
    pub mirrored_to: Vec<Offset>,
}

impl Mirror {
    /// Makes the target the writable side of the topics that match, without losing a record. Can be repeated after a crash.
    pub async fn promote(
        &self,
        patterns: &[String],
        options: Promote,
        progress: Progress<'_>,
    ) -> Result<Vec<Promoted>> {
        let mut plan = Plan::new(Command::Promote, self.select(patterns).await?)?;
        let selected = plan.names();
        plan.topics.retain(Topic::is_copied);
        let is_resumed = plan.topics.iter().any(|topic| topic.state() == MirrorState::Promoting);
        if !is_resumed {
            self.check_all_mirrored(patterns).await?;
        }
        if plan.topics.is_empty() {
            progress("the topics are promoted already");
            return recorded_ends(&self.admin(), selected).await;
        }
        let explained = |error| if is_resumed { Error::Rejected(format!("{error}; {UNFINISHED}")) } else { error };
        Box::pin(self.plan_promotion(&mut plan, options, progress)).await.map_err(explained)?;
        self.apply(&plan, options.dry_run, &CancellationToken::new(), progress).await?;
        if options.dry_run {
            return Ok(Vec::new());
        }
        let promoted = recorded_ends(&self.admin(), plan.names()).await?;
        let partitions = at_source(&plan.topics);
        let ends = timeout(LAG_MAX, self.source.offsets(&partitions, Bound::LogEnd)).await.unwrap_or_default();
        let recorded = promoted.iter().flat_map(|topic| &topic.mirrored_to);
        for ((topic, index), (to, end)) in partitions.iter().zip(recorded.zip(ends)) {
            if end.is_ok_and(|end| end > *to) {
                progress(&format!(
                    "warning: the source's {topic}/{index} grew after the fence, and the target lacks its records from \
                     offset {to} on: stop its producers"
                ));
            }
        }
        Ok(promoted)
    }

    async fn plan_promotion(&self, plan: &mut Plan, options: Promote, progress: Progress<'_>) -> Result<()> {
        let topics = plan.topics.clone();
        self.admin().validate_set_mirror(plan.enter(None, MirrorState::Promoting)).await?;
        plan.producers_stopped = options.producers_stopped;
        if !options.producers_stopped {
            let names: Vec<&str> = topics.iter().map(|topic| topic.at_source.as_str()).collect();
            plan.add_fence(Step::Fence, Retry::run(&self.source, || self.plan_fence(&names)).await?);
            progress(&format!("note: {}", fence::UNBOUND));
        }
        let (configs, changes) = self.finish_configs(&topics, true).await?;
        plan.add(Step::CopySettings, changes);
        if self.config.acls != AclMode::Off {
            let both = || async { Ok::<_, Error>([self.plan_acls().await?, self.plan_quotas().await?].concat()) };
            let changes = Retry::run(&self.source, both).await.map_err(|error| {
                Error::Rejected(format!("cannot copy ACLs and quotas: {error}; --set acls=off promotes without them"))
            });
            plan.add(Step::CopySettings, changes?);
        }
        plan.add_for_topics(Step::Enter(MirrorState::Promoting), |name| format!("set {name} to promoting"));
        plan.add_for_topics(Step::Drain, |name| format!("wait for the last records of {name}"));
        plan.add(Step::Drain, configs.timers.keys().map(|name| format!("copy the progress of the timers of {name}")));
        plan.timers = configs.timers;
        plan.add(Step::Drain, self.plan_groups(&topics, progress).await?);
        plan.add_for_topics(Step::Enter(MirrorState::Promoted), |name| format!("promote {name}"));
        self.check_records(&topics, options, progress).await
    }

    /// Returns the topics from `Promoting` to `Following`, and lifts their fence. Returns their names.
    pub async fn cancel_promotion(
        &self,
        patterns: &[String],
        options: Promote,
        progress: Progress<'_>,
    ) -> Result<Vec<String>> {
        let mut topics = self.select(patterns).await?;
        // A pattern can also match the topics of an earlier promotion.
        if topics.iter().any(Topic::is_copied) {
            topics.retain(Topic::is_copied);
        }
        let mut plan = Plan::new(Command::Cancel, topics)?;
        self.admin().validate_set_mirror(plan.enter(None, MirrorState::Following)).await?;
        plan.add_for_topics(Step::Enter(MirrorState::Following), |name| format!("set {name} to following"));
        if !options.producers_stopped || self.source_acls().await?.is_some() {
            let fence = self.fence_of(&plan.topics).await.map_err(|error| {
                Error::Rejected(format!("{error}; if `promote` had --producers-stopped, add that option"))
            });
            plan.add_fence(Step::LiftFence, fence?);
        }
        self.apply(&plan, options.dry_run, &CancellationToken::new(), progress).await?;
        Ok(plan.names())
    }

    /// The fence is lifted only after the state has changed, which fails if another process has promoted the topics.
    pub(crate) async fn undo_promotion(&self, plan: &Plan) -> Result<()> {
        self.admin().set_mirror(plan.enter(Some(MirrorState::Promoting), MirrorState::Following)).await?;
        // A broker may not list the ACLs of this process yet.
        let mut all = self.source_acls().await?.unwrap_or_default();
        all.retain(|acl| !plan.fence.contains(acl) && plan.topics.iter().any(|topic| topic.at_source == acl.name));
        let fence = fence::installed(&[all, plan.fence.clone()].concat());
        if fence.is_empty() { Ok(()) } else { Retry::run(&self.source, || self.source.delete_acls(&fence)).await }
    }

    /// The clients of a topic that matches would move too, and find none of its records.
    async fn check_all_mirrored(&self, patterns: &[String]) -> Result<()> {
        let (layout, topics) = (self.source.layout(), self.topics().await?);
        let is_named =
            |name: &&str| matches_any(patterns, name) || matches_any(patterns, &self.config.names.on_target(name));
        match self.missing(&layout, &topics).into_iter().find(is_named) {
            None => Ok(()),
            Some(name) => Err(Error::Rejected(format!(
                "cannot promote: the source's topic {name} matches, but has no mirror; wait for `esker mirror run` to \
                 create it, or add it to `exclude`"
            ))),
        }
    }

    async fn check_records(&self, topics: &[Topic], options: Promote, progress: Progress<'_>) -> Result<()> {
        let names: Vec<&str> = topics.iter().map(|topic| topic.at_source.as_str()).collect();
        self.check_lag(topics).await?;
        if options.skip_verify {
            return Ok(());
        }
        self.check_starts(topics).await?;
        let mut compacted = Vec::new();
        for (topic, configs) in topics.iter().zip(Retry::run(&self.source, || self.source.topic_configs(&names)).await?)
        {
            // An interrupted promotion is past this step, and its producers are waiting.
            let is_due = configs?.is_compacted() && topic.state() == MirrorState::Following;
            compacted.extend(is_due.then(|| topic.clone()));
        }
        if !compacted.is_empty() {
            progress(&format!("comparing {}", count(compacted.len(), "compacted topic")));
            let verified = self.verify_topics(&compacted, &|_| {}).await?;
            if let Some((found, difference)) =
                verified.iter().find_map(|found| Some((found, found.difference.as_ref()?)))
            {
                return Err(Error::Rejected(format!(
                    "{}/{} differs from the source: {difference}; mirror the topic again, or add --skip-verify",
                    found.topic, found.partition
                )));
            }
            self.check_lag(topics).await?;
        }
        Ok(())
    }

    async fn check_starts(&self, topics: &[Topic]) -> Result<()> {
        let (copies, partitions) = (describe(&self.admin(), on_target(topics)).await?, at_source(topics));
        let starts = Retry::run(&self.source, || self.source.all_offsets(&partitions, Bound::LogStart)).await?;
        for (((topic, index), copy), start) in on_target(topics).into_iter().zip(copies).zip(starts) {
            if let Some(reason) = late_start(copy.log_start, start) {
                return Err(Error::Rejected(format!(
                    "cannot promote {topic}/{index}: {reason}; --skip-verify promotes it without these records"
                )));
            }
        }
        Ok(())
    }

    /// `run` copies these only now and then, and no longer after the promotion. No ACL is deleted here, because this
    /// command may have another user than the one whose ACLs `run` spares.
    pub(crate) async fn copy_settings(&self, topics: &[Topic], progress: Progress<'_>) -> Result<()> {
        self.finish_configs(topics, false).await?;
        if self.config.acls != AclMode::Off {
            self.sync_acls(AclMode::Add).await?.iter().for_each(|problem| progress(&format!("warning: {problem}")));
        }
        Ok(())
    }

    async fn finish_configs(&self, topics: &[Topic], dry_run: bool) -> Result<(TopicSync, Vec<String>)> {
        let mut changes = Vec::new();
        let names: Vec<&str> = topics.iter().map(|topic| topic.at_source.as_str()).collect();
        let (all, mut sync) =
            (Retry::run(&self.source, || self.source.topic_configs(&names)).await?, TopicSync::default());
        for (topic, configs) in topics.iter().zip(all) {
            let finished = sync.finish(self, topic, &configs?, dry_run).await;
            changes.extend(
                finished.map_err(|error| Error::Rejected(format!("cannot promote {}: {error}", topic.name())))?,
            );
        }
        Ok((sync, changes))
    }

    /// Producers are waiting, and a failure loses nothing, so there is one attempt.
    async fn finish_timers(&self, timers: &BTreeMap<String, String>, progress: Progress<'_>) {
        let mut sync = TimerSync::default();
        let mut problems = match timeout(LAG_MAX, sync.round(self, timers)).await {
            Ok(outcome) => outcome.unwrap_or_else(|error| vec![error.to_string()]),
            Err(_) => vec!["copying the progress of timers timed out".to_owned()],
        };
        problems.extend(sync.is_waiting().then(|| "the target of a timer topic is behind its source".to_owned()));
        for problem in problems {
            progress(&format!("warning: {problem}; timers that the source has forwarded can be forwarded again"));
        }
    }

    async fn check_lag(&self, topics: &[Topic]) -> Result<()> {
        self.check_partitions(topics)?;
        let partitions = at_source(topics);
        let ends = Retry::run(&self.source, || self.source.all_offsets(&partitions, Bound::LastStable)).await?;
        let deadline = Instant::now() + LAG_MAX;
        loop {
            let copied = describe(&self.admin(), on_target(topics)).await?;
            let mut all = partitions.iter().zip(&ends).zip(&copied);
            let reason = match all.find(|((_, end), copied)| copied.end < **end || !copied.stopped.is_empty()) {
                None => return Ok(()),
                Some((((topic, index), _), copied)) if !copied.stopped.is_empty() => {
                    format!("{topic}/{index} has stopped: {}", copied.stopped)
                }
                Some(_) if Instant::now() < deadline => {
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
                Some((((topic, index), end), copied)) => format!(
                    "{topic}/{index} is more than {} s behind the source, by {} offsets; check that `esker mirror run` is \
                     running, and wait with `esker mirror status --wait`",
                    LAG_MAX.as_secs(),
                    end - copied.end
                ),
            };
            return Err(Error::Rejected(format!("cannot promote: {reason}")));
        }
    }

    /// Records in a partition that the target lacks would stay behind.
    fn check_partitions(&self, topics: &[Topic]) -> Result<()> {
        let layout = self.source.layout();
        for topic in topics {
            topic.check_source(&layout)?;
            if !topic.diverged.is_empty() {
                let name = topic.name();
                return Err(Error::Rejected(format!(
                    "cannot promote: a partition of {name} has stopped: {DIVERGED_EARLIER}; `esker mirror failover` \
                     keeps the copy"
                )));
            }
            let (name, here, there) = (topic.name(), topic.partitions(), layout.topics[&topic.at_source].partitions());
            if here != there {
                return Err(Error::Rejected(format!(
                    "cannot promote: {name} has {here} partitions, and its source has {there}"
                )));
            }
        }
        Ok(())
    }

    /// Waits until the target has everything (M5), and copies group offsets and the progress of timers.
    pub(crate) async fn drain(&self, plan: &Plan, progress: Progress<'_>) -> Result<()> {
        let mut waiting = String::from("the source");
        let drained = timeout(CUT_OVER_MAX, self.await_drained(plan, &mut waiting, progress)).await;
        let timed_out =
            |_| Error::Rejected(format!("timed out after {} s waiting for {waiting}", CUT_OVER_MAX.as_secs()));
        drained.map_err(timed_out)??;
        self.finish_timers(&plan.timers, progress).await;
        Ok(())
    }

    async fn await_drained(&self, plan: &Plan, waiting: &mut String, progress: Progress<'_>) -> Result<()> {
        let topics = &plan.topics[..];
        let (started, partitions, mut drain) = (Instant::now(), at_source(topics), Drain::default());
        // The metadata for whose leaders the fence is confirmed. A retry replaces it.
        let (mut confirmed, mut told) = (None, started);
        loop {
            let observe = || async {
                let layout = self.source.layout();
                let is_confirmed = confirmed.as_ref().is_some_and(|known| std::sync::Arc::ptr_eq(known, &layout));
                let fenced = plan.producers_stopped || is_confirmed || self.is_fenced(topics).await?;
                let source = self.source.ends_to_drain(&partitions).await?;
                let copied = describe(&self.admin(), on_target(topics)).await?;
                let ends = source.into_iter().zip(copied);
                let ends = ends.map(|((last_stable, high_watermark), copied)| Ends {
                    last_stable,
                    high_watermark,
                    copied: copied.end,
                });
                Ok::<_, Error>((fenced.then_some(layout), ends.collect::<Vec<_>>()))
            };
            let (fenced, ends) = Retry::run(&self.source, observe).await?;
            confirmed = fenced;
            if drain.observe::<AllRules>(started.elapsed(), confirmed.is_some(), &ends) {
                break;
            }
            let first = |has: fn(&Ends) -> bool| {
                ends.iter().position(has).map(|at| format!("{}/{}", partitions[at].0, partitions[at].1))
            };
            *waiting = match (first(|e| e.last_stable < e.high_watermark), first(|e| e.copied != e.high_watermark)) {
                _ if confirmed.is_none() => "the fence to reach every leader".to_owned(),
                (Some(partition), _) => format!("an open transaction in {partition}, or its replication at the source"),
                (None, Some(partition)) => format!("the mirror to copy the end of {partition}"),
                (None, None) => "the source's producers to stop, including superusers and IAM roles".to_owned(),
            };
            if told.elapsed() >= PROGRESS_INTERVAL {
                progress(&format!("waiting for {waiting}"));
                told = Instant::now();
            }
            sleep(POLL_INTERVAL).await;
        }
        *waiting = "the group offsets".to_owned();
        self.source.refresh().await?;
        self.check_partitions(topics)?;
        for problem in GroupSync::once(self, topics).await {
            progress(&format!("warning: {problem}; run `esker mirror move-group` before the consumers start"));
        }
        Ok(())
    }
}

/// Waits until every leader has recorded its end, after which it accepts producers.
pub async fn recorded_ends(admin: &Admin, names: Vec<String>) -> Result<Vec<Promoted>> {
    let deadline = Instant::now() + CUT_OVER_MAX;
    loop {
        let mut topics = admin.list_mirrors().await?;
        topics.retain(|topic| names.contains(&topic.name));
        match topics.iter().find(|topic| topic.mirrored_to.iter().any(|end| *end < 0)) {
            None => {
                return Ok(topics
                    .into_iter()
                    .map(|topic| Promoted { topic: topic.name, mirrored_to: topic.mirrored_to })
                    .collect());
            }
            Some(topic) if Instant::now() > deadline => {
                let name = &topic.name;
                return Err(Error::Rejected(format!(
                    "{name} is promoted, but a partition is not writable yet: run `esker cluster check`"
                )));
            }
            Some(_) => sleep(POLL_INTERVAL / 2).await,
        }
    }
}
