//! `esker mirror status`.

use std::time::Duration;

use esker_client::Admin;
use esker_client::native::{MirrorPartition, MirrorState};
use esker_types::Offset;
use esker_wire::batch::BatchHeader;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::continuity::{DIVERGED, DIVERGED_EARLIER};
use crate::copy::TimeLeft;
use crate::error::{Error, Result};
use crate::mirror::{Mirror, Topic, at_source, describe, now_ms, on_target};
use crate::names::{matches, matches_any};
use crate::retry::Retry;
use crate::source::Bound;

/// Between the two measurements from which the time left is estimated.
const SAMPLE: Duration = Duration::from_secs(1);
/// After this time without a report, no process is copying a partition.
const UNREPORTED_MS: u64 = 60_000;

#[derive(Clone, Debug, Serialize)]
pub struct TopicStatus {
    pub topic: String,
    /// A state of the target's topic, or `missing` if the mirror has not created it yet.
    pub state: &'static str,
    /// None: the end of the source is unknown.
    pub lag_records: Option<i64>,
    /// The age of the next record to copy, in the partition with the highest lag.
    pub lag_seconds: Option<i64>,
    /// None: the lag is not decreasing.
    pub seconds_left: Option<u64>,
    pub partitions: Vec<PartitionStatus>,
    /// What the operator has to know about a topic that is not being copied.
    pub note: Option<String>,
    /// For a promoted or read-only topic, if the source responded.
    pub back: Option<BackStatus>,
}

#[derive(Clone, Debug, Serialize)]
pub struct BackStatus {
    /// Whether an `esker mirror back` is copying the topic. None: the user may not describe its group.
    pub running: Option<bool>,
    /// The offsets of the target that the source lacks.
    pub lag_records: i64,
}

#[derive(Clone, Debug, Serialize)]
pub struct PartitionStatus {
    pub partition: u32,
    pub source_end: Option<Offset>,
    pub target_end: Offset,
    /// For a promoted topic: the offsets at the source that the target lacks.
    pub lag_records: Option<i64>,
    /// Why the partition is not being copied.
    pub stopped: Option<String>,
    /// The age of the last report of `esker mirror run`.
    pub reported_seconds_ago: Option<u64>,
}

impl TopicStatus {
    /// Whether the topic accepts the mirror's records, or will.
    pub fn is_copied(&self) -> bool {
        ["missing", MirrorState::Following.name(), MirrorState::Promoting.name()].contains(&self.state)
    }

    fn new(topic: &Topic, partitions: Vec<PartitionStatus>) -> Self {
        let lag_records = partitions.iter().try_fold(0i64, |sum, one| Some(sum.saturating_add(one.lag_records?)));
        let (lag_seconds, seconds_left) = if lag_records == Some(0) { (Some(0), Some(0)) } else { (None, None) };
        Self {
            topic: topic.name().to_owned(),
            state: topic.state().name(),
            lag_records,
            lag_seconds,
            seconds_left,
            partitions,
            note: match topic.state() {
                MirrorState::ReadOnly => Some(topic.advice()),
                MirrorState::Promoted if lag_records > Some(0) => {
                    Some(format!("{} is promoted, and lacks records that the source has", topic.name()))
                }
                _ => None,
            },
            back: None,
        }
    }
}

impl PartitionStatus {
    /// `source` has the log start and the high watermark, if the source responded.
    fn new(topic: &Topic, partition: u32, target: &MirrorPartition, source: Option<(Offset, Offset)>) -> Self {
        // The source has accepted producers again since the last report.
        let reported = target.source_end.filter(|_| topic.state() != MirrorState::ReadOnly);
        let (start, source_end) = source.map_or((0, reported), |(start, end)| (start, Some(end)));
        let is_unattended = target.reported_ms_ago.is_some_and(|ms| ms > UNREPORTED_MS);
        // The leader's copy of the reason does not survive its restart.
        let has_diverged = topic.diverged.lists(partition)
            || (topic.diverged.may_include(partition) && target.reported_ms_ago.is_none());
        let stopped = match is_unattended {
            _ if target.stopped.starts_with(DIVERGED) => Some(target.stopped.clone()),
            _ if has_diverged => Some(DIVERGED_EARLIER.to_owned()),
            true => Some("no process is copying it: start `esker mirror run`".to_owned()),
            false => Some(target.stopped.clone()).filter(|reason| !reason.is_empty()),
        };
        let stopped = stopped.filter(|_| topic.is_copied());
        Self {
            partition,
            source_end,
            target_end: target.end,
            lag_records: source_end.map(|end| (end - target.end.max(start)).max(0)),
            stopped,
            reported_seconds_ago: target.reported_ms_ago.map(|ms| ms / 1000),
        }
    }
}

/// The mirror topics that match, or all, with the source's ends as the mirror last reported them.
pub async fn last_known_status(admin: &Admin, patterns: &[String]) -> Result<Vec<TopicStatus>> {
    assemble(admin, &matching(admin, patterns).await?, Vec::new()).await
}

pub async fn matching(admin: &Admin, patterns: &[String]) -> Result<Vec<Topic>> {
    let mut mirrors = admin.list_mirrors().await?;
    mirrors.retain(|topic| {
        topic.state() != MirrorState::None && (patterns.is_empty() || matches_any(patterns, &topic.name))
    });
    if let Some(pattern) = patterns.iter().find(|pattern| !mirrors.iter().any(|topic| matches(pattern, &topic.name))) {
        return Err(Error::Rejected(format!("no mirror topic matches {pattern:?}; `esker mirror status` lists them")));
    }
    Ok(mirrors.into_iter().map(|on_target| Topic::new("", on_target)).collect())
}

pub async fn assemble(
    admin: &Admin,
    topics: &[Topic],
    sources: Vec<Option<(Offset, Offset)>>,
) -> Result<Vec<TopicStatus>> {
    let (targets, mut sources) = (describe(admin, on_target(topics)).await?, sources.into_iter());
    let mut targets = targets.iter();
    let mut all = Vec::with_capacity(topics.len());
    for topic in topics {
        let partitions = (0..topic.partitions()).zip(targets.by_ref()).map(|(index, target)| {
            let mut status = PartitionStatus::new(topic, index, target, sources.next().flatten());
            if let (Some(to), Some(end), MirrorState::Promoted) = (target.mirrored_to, status.source_end, topic.state())
            {
                // After `back` has begun, the source grows up to the target's end, which is no lag.
                status.lag_records = Some((end - to.max(target.end)).max(0));
            }
            status
        });
        all.push(TopicStatus::new(topic, partitions.collect()));
    }
    Ok(all)
}

impl Mirror {
    /// Compares the ends of both clusters. With `estimate`, a lag is also measured in seconds and in time left, which takes a second.
    pub async fn status(&self, estimate: bool) -> Result<Vec<TopicStatus>> {
        let (before_at, before) = (Instant::now(), self.measure().await?.1);
        if !estimate || before.iter().all(|topic| !topic.is_copied() || topic.lag_records.is_none_or(|lag| lag == 0)) {
            return Ok(before);
        }
        sleep(SAMPLE).await;
        let after_at = Instant::now();
        let (topics, mut after) = self.measure().await?;
        for status in &mut after {
            let then = before.iter().find(|then| then.topic == status.topic).and_then(|then| then.lag_records);
            if let (Some(then), Some(now)) = (then, status.lag_records) {
                let mut left = TimeLeft::default();
                left.observe(before_at, then);
                status.seconds_left = left.observe(after_at, now).map(|left| left.as_secs());
            }
        }
        let lagging =
            topics.iter().zip(&mut after).filter(|(topic, status)| topic.is_copied() && status.lag_records > Some(0));
        let ages: Vec<_> =
            lagging.map(|(topic, status)| async move { status.lag_seconds = self.age(topic, status).await }).collect();
        stream::iter(ages).buffer_unordered(8).count().await;
        Ok(after)
    }

    /// The status starts with that of the returned topics. Missing topics follow.
    async fn measure(&self) -> Result<(Vec<Topic>, Vec<TopicStatus>)> {
        let layout = self.source.refresh().await?;
        let mut topics = self.topics().await?;
        topics.retain(|topic| {
            topic.on_target.source.cluster_id == layout.cluster_id || layout.topics.contains_key(&topic.at_source)
        });
        let partitions = at_source(&topics);
        let starts = self.source.offsets(&partitions, Bound::LogStart).await;
        let ends = self.source.offsets(&partitions, Bound::HighWatermark).await;
        // A partition whose leader is changing is asked again.
        let mut sources = Vec::with_capacity(partitions.len());
        let (mut owners, mut may_retry) =
            (topics.iter().flat_map(|topic| (0..topic.partitions()).map(move |_| topic)), true);
        for (partition, found) in partitions.iter().zip(starts.into_iter().zip(ends)) {
            let is_same_topic = owners.next().is_some_and(|topic| topic.check_source(&layout).is_ok());
            sources.push(match found {
                _ if !is_same_topic => None,
                (Ok(start), Ok(end)) => Some((start, end)),
                _ if may_retry => {
                    let one = std::slice::from_ref(partition);
                    let both = || async {
                        let start = self.source.all_offsets(one, Bound::LogStart).await?;
                        Ok::<_, Error>((start[0], self.source.all_offsets(one, Bound::HighWatermark).await?[0]))
                    };
                    let found = tokio::time::timeout(SAMPLE * 3, Retry::run(&self.source, both))
                        .await
                        .ok()
                        .and_then(Result::ok);
                    may_retry = found.is_some();
                    found
                }
                _ => None,
            });
        }
        let unknown: Vec<bool> = sources.iter().map(Option::is_none).collect();
        let mut all = assemble(&self.admin(), &topics, sources).await?;
        let mut unknown = unknown.into_iter();
        let copied_back = if topics.iter().all(Topic::is_copied) { None } else { self.copied_back().await };
        for (topic, status) in topics.iter().zip(&mut all) {
            // An old report, or a count of partitions that is out of date, must not pass for a lag of 0.
            let has_unknown = unknown.by_ref().take(status.partitions.len()).filter(|unknown| *unknown).count() > 0;
            let has_grown =
                layout.topics.get(&topic.at_source).is_some_and(|found| found.partitions() > topic.partitions());
            if topic.is_copied() && (has_unknown || has_grown) {
                (status.lag_records, status.lag_seconds, status.seconds_left) = (None, None, None);
            }
            if !topic.is_copied() && !has_unknown {
                let lags = status.partitions.iter().filter_map(|one| Some((one.target_end - one.source_end?).max(0)));
                let lag_records = lags.fold(0, i64::saturating_add);
                let running = copied_back.as_ref().map(|names| names.contains(topic.name()));
                status.back = Some(BackStatus { running, lag_records });
                if lag_records > 0 && topic.state() == MirrorState::ReadOnly {
                    status.note = Some(format!("`back --finish` has not finished for {}: run it again", topic.name()));
                }
            }
        }
        all.extend(self.missing(&layout, &topics).into_iter().map(|name| TopicStatus {
            topic: self.config.names.on_target(name),
            state: "missing",
            lag_records: None,
            lag_seconds: None,
            seconds_left: None,
            partitions: Vec::new(),
            note: None,
            back: None,
        }));
        Ok((topics, all))
    }

    async fn age(&self, topic: &Topic, status: &TopicStatus) -> Option<i64> {
        let worst = status.partitions.iter().max_by_key(|partition| partition.lag_records)?;
        let route = self.source.layout().route(&topic.at_source, worst.partition).ok()?;
        let log = self.source.fetch_one(&route, worst.source_end? - worst.lag_records?, 1).await.ok()??;
        let timestamp =
            BatchHeader::parse(&log.records).ok().map(|header| header.largest_ts()).filter(|ms| *ms >= 0)?;
        Some((now_ms() - timestamp).max(0) / 1000)
    }
}
