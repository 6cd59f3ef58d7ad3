//! Whether the source still has the history that the target copied (M6).

use esker_client::native::{MirrorChange, MirrorSource, MirrorState, MirrorTopic};
use esker_gateway_core::mirror::{Continuity, Stall, continuity};
use esker_kafka::code;
use esker_types::{AllRules, Offset};
use esker_wire::batch::{BatchHeader, DecodeLimits};

use crate::diverged::{Diverged, stored};
use crate::error::{Error, Result};
use crate::mirror::{Mirror, Topic};
use crate::source::{Bound, Route, SourceError};
use crate::verify::{OVERLAP, Pair};

/// Starts every reason that no retry can remove.
pub const DIVERGED: &str = "the source has diverged";
/// The reason of such a stop after its details are lost.
pub const DIVERGED_EARLIER: &str = "the source has diverged, as an earlier comparison showed";

pub enum History {
    /// The last records are equal.
    Continues,
    /// The target has no record to compare.
    Empty,
    /// The source no longer has the target's last record.
    Unverifiable,
    Diverged(String),
}

/// Where an offset lies that the source rejected as out of range.
pub enum OutOfRange {
    BelowLogStart(Offset),
    Diverged(String),
}

impl Mirror {
    /// Compares the last record below `end` in the target's `topic` with the source, at the leader epoch of `route`.
    pub(crate) async fn history(&self, topic: &str, route: &Route, end: Offset) -> Result<History> {
        let damaged = |error| Error::Rejected(format!("cannot compare the last record of {route}: {error}"));
        let Some(batch) = self.target.last_batch(topic, route.partition.cast_unsigned(), end).await? else {
            return Ok(History::Empty);
        };
        let last = batch.records(DecodeLimits::default()).map_err(damaged)?.last().transpose().map_err(damaged)?;
        let Some(last) = last else { return Ok(History::Empty) };
        let log = match self.source.fetch_stored(route, last.offset, 1).await {
            Err(error) if error.code() == Some(code::OFFSET_OUT_OF_RANGE) => {
                return Ok(match self.out_of_range(route, last.offset).await? {
                    OutOfRange::BelowLogStart(_) => History::Unverifiable,
                    OutOfRange::Diverged(reason) => History::Diverged(reason),
                });
            }
            other => other?.ok_or_else(|| not_yet(route))?,
        };
        let mut found = continuity::<AllRules>(&last, &log, false).map_err(damaged)?;
        if found == Continuity::Missing {
            let compacted = self.source.configs_of(&route.topic).await?.is_compacted();
            found = continuity::<AllRules>(&last, &log, compacted).map_err(damaged)?;
        }
        let diverged = |what: &str| History::Diverged(format!("{DIVERGED}: it has {what} at offset {}", last.offset));
        let is_marker = |header: &BatchHeader| header.is_control() && header.base_offset == last.offset;
        let are_markers = is_marker(batch.header()) && BatchHeader::parse(&log.records).is_ok_and(|at| is_marker(&at));
        Ok(match found {
            Continuity::Different if are_markers && Box::pin(self.ends_alike(topic, route, end)).await? => {
                History::Continues
            }
            Continuity::Same => History::Continues,
            Continuity::Removed => History::Unverifiable,
            Continuity::Different => diverged("another record"),
            Continuity::Missing => diverged("no record"),
            // A log that ends directly before the record returns nothing, as does a new leader that is still catching up.
            Continuity::Unknown => match self.source.fetch_one(route, end, 1).await {
                Err(error) if error.code() == Some(code::OFFSET_OUT_OF_RANGE) => {
                    match self.out_of_range(route, end).await? {
                        OutOfRange::BelowLogStart(_) => History::Unverifiable,
                        OutOfRange::Diverged(reason) => History::Diverged(reason),
                    }
                }
                _ if last.offset < log.last_stable => {
                    let what = Stall::Empty(last.offset).to_string();
                    return Err(SourceError::rejected(what, code::OFFSET_NOT_AVAILABLE).into());
                }
                _ => return Err(not_yet(route).into()),
            },
        })
    }

    /// Whether both clusters have the same last committed records below `end`. `back` writes markers of its own in the
    /// place of the target's, so two different markers prove nothing.
    async fn ends_alike(&self, topic: &str, route: &Route, end: Offset) -> Result<bool> {
        let mut on_target = MirrorTopic::default();
        on_target.name = topic.to_owned();
        let compacted = self.source.configs_of(&route.topic).await?.is_compacted();
        let topic = Topic::new(&route.topic, on_target);
        let pair = Pair { topic: &topic, index: route.partition.cast_unsigned(), compacted };
        let (start, mut width) = (self.common_range(&pair).await?.start.min(end), OVERLAP);
        loop {
            let from = end.saturating_sub(width).max(start);
            match self.compare(&pair, from..end).await? {
                (0, None) if from > start => width = width.saturating_mul(8),
                (_, difference) => return Ok(difference.is_none()),
            }
        }
    }

    /// `topic` as the target has it now. None if it was deleted or has another source.
    pub(crate) async fn reread(&self, topic: &Topic) -> Result<Option<Topic>> {
        let found = self.admin().mirror(topic.name()).await?.map(|found| Topic::new(&topic.at_source, found));
        Ok(found.filter(|found| found.is_same(topic)))
    }

    /// Adds a partition to the list or removes it. A concurrent change can undo that, so a stopped partition repeats it.
    pub(crate) async fn set_diverged(&self, topic: &Topic, index: u32, has_diverged: bool) -> Result<()> {
        // The source cannot be set in another state.
        let current = self.reread(topic).await?.filter(|current| current.state() == MirrorState::Following);
        let Some(Topic { on_target, diverged: Diverged::Listed(mut listed), .. }) = current else { return Ok(()) };
        let has_changed = if has_diverged { listed.insert(index) } else { listed.remove(&index) };
        if has_changed {
            let source = MirrorSource::new(stored(&on_target.source.cluster_id, &listed), &on_target.source.topic_id);
            let change =
                MirrorChange::new(&on_target.name, &on_target.id, MirrorState::Following, MirrorState::Following);
            self.admin().set_mirror(vec![change.with_source(source)]).await?;
        }
        Ok(())
    }

    pub(crate) async fn out_of_range(&self, route: &Route, offset: Offset) -> Result<OutOfRange> {
        let log_start = self.source.offset(route, Bound::LogStart).await?;
        if offset < log_start {
            return Ok(OutOfRange::BelowLogStart(log_start));
        }
        match self.source.offset(route, Bound::HighWatermark).await? {
            end if end < offset => Ok(OutOfRange::Diverged(format!(
                "{DIVERGED}: its log was truncated to offset {end}, and the target has later records"
            ))),
            _ => Err(not_yet(route).into()),
        }
    }
}

fn not_yet(route: &Route) -> SourceError {
    SourceError::rejected(format!("comparing the last record of {route}"), code::OFFSET_NOT_AVAILABLE)
}
