//! `esker mirror verify`: reads the committed records of both clusters up to fixed ends, and compares them.

mod cursor;
mod unmatched;

use std::ops::Range;

use esker_client::native::MirrorState;
use esker_kafka::code;
use esker_types::Offset;
use esker_wire::batch::{Batch, BatchHeader, Record};
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use crate::error::{Error, Result};
use crate::mirror::{Mirror, Topic};
use crate::retry::Retry;
use crate::source::{Bound, SourceError};
pub use cursor::Cursor;
use unmatched::{Side, Unmatched};

/// Each holds a response and a decompressed batch of both clusters.
const PARTITIONS_IN_FLIGHT: usize = 4;
/// How often a comparison starts again because retention has overtaken it.
const RESTARTS_MAX: usize = 5;
/// Offsets before the end of a log that are compared to show that the other cluster continues it.
pub const OVERLAP: Offset = 1000;
/// The bytes in front of a batch's CRC hold the leader epoch, which differs.
const AT_CRC: usize = 17;

#[derive(Clone, Debug, Serialize)]
pub struct Verified {
    pub topic: String,
    pub partition: u32,
    /// The compared offsets: those that both clusters have. `to` is exclusive.
    pub from: Offset,
    pub to: Offset,
    /// Committed records that are equal in both clusters.
    pub records: u64,
    /// The first difference.
    pub difference: Option<String>,
}

/// One partition in both clusters.
pub struct Pair<'a> {
    pub topic: &'a Topic,
    pub index: u32,
    pub compacted: bool,
}

impl Mirror {
    /// Compares the topics that match, or all. `done` is called for each partition.
    pub fn verify<'a>(
        &'a self,
        patterns: &'a [String],
        done: &'a (dyn Fn(&Verified) + Sync),
    ) -> LocalBoxFuture<'a, Result<Vec<Verified>>> {
        Box::pin(async move {
            let topics = self.select(patterns).await?;
            if topics.is_empty() {
                return Err(Error::Rejected("the target has no mirror topic of this source".to_owned()));
            }
            self.verify_topics(&topics, done).await
        })
    }

    pub(crate) async fn verify_topics(
        &self,
        topics: &[Topic],
        done: &(dyn Fn(&Verified) + Sync),
    ) -> Result<Vec<Verified>> {
        let (layout, mut steps) = (self.source.layout(), Vec::new());
        for topic in topics {
            topic.check_source(&layout)?;
            let compacted = Retry::run(&self.source, || self.source.configs_of(&topic.at_source)).await?.is_compacted();
            for index in 0..topic.partitions() {
                steps.push(async move { self.verify_partition(&Pair { topic, index, compacted }).await });
            }
        }
        stream::iter(steps).buffered(PARTITIONS_IN_FLIGHT).inspect_ok(done).try_collect().await
    }

    async fn verify_partition(&self, pair: &Pair<'_>) -> Result<Verified> {
        let mut restarts = 0;
        loop {
            let range = self.common_range(pair).await?;
            match self.compare(pair, range.clone()).await {
                Err(error) if cursor::is_out_of_range(&error) && restarts < RESTARTS_MAX => restarts += 1,
                compared => {
                    let (records, difference) = compared?;
                    let difference = self.late_start(pair).await?.or(difference).or(self.left_behind(pair).await?);
                    let (topic, partition) = (pair.topic.name().to_owned(), pair.index);
                    return Ok(Verified { topic, partition, from: range.start, to: range.end, records, difference });
                }
            }
        }
    }

    /// Unlike the lag of a mirror, this difference only grows.
    async fn left_behind(&self, pair: &Pair<'_>) -> Result<Option<String>> {
        if pair.topic.state() != MirrorState::ReadOnly {
            return Ok(None);
        }
        let target = self.admin().describe_mirror(pair.topic.name(), pair.index).await?.end;
        Ok((self.source_offset(pair, Bound::HighWatermark).await? > target).then(|| pair.topic.advice()))
    }

    /// After a promotion, each cluster has its own retention.
    async fn late_start(&self, pair: &Pair<'_>) -> Result<Option<String>> {
        if !pair.topic.is_copied() {
            return Ok(None);
        }
        let target = self.admin().describe_mirror(pair.topic.name(), pair.index).await?.log_start;
        Ok(late_start(target, self.source_offset(pair, Bound::LogStart).await?))
    }

    pub(crate) async fn common_range(&self, pair: &Pair<'_>) -> Result<Range<Offset>> {
        let target = self.admin().describe_mirror(pair.topic.name(), pair.index).await?;
        let start = self.source_offset(pair, Bound::LogStart).await?.max(target.log_start);
        let end = self.source_offset(pair, Bound::LastStable).await?.min(target.last_stable);
        Ok(start..end.max(start))
    }

    pub(crate) async fn source_offset(&self, pair: &Pair<'_>, bound: Bound) -> Result<Offset> {
        let attempt = || async {
            self.source.offset(&self.source.layout().route(&pair.topic.at_source, pair.index)?, bound).await
        };
        Retry::run(&self.source, attempt).await
    }

    /// Returns the number of equal records, and the first difference.
    pub(crate) async fn compare(&self, pair: &Pair<'_>, range: Range<Offset>) -> Result<(u64, Option<String>)> {
        // If the unmatched keys do not fit into memory, each pass looks at a share of them.
        let (mut share, mut shares) = (0, 1);
        loop {
            let mut unmatched = Unmatched::new(share, shares);
            let (records, difference) = self.pass(pair, range.clone(), &mut unmatched).await?;
            if difference.is_none() && unmatched.has_overflowed() {
                (share, shares) = (0, shares * 4);
            } else if difference.is_some() || share + 1 == shares {
                return Ok((records, difference));
            } else {
                share += 1;
            }
        }
    }

    async fn pass(
        &self,
        pair: &Pair<'_>,
        range: Range<Offset>,
        unmatched: &mut Unmatched,
    ) -> Result<(u64, Option<String>)> {
        let mut source = Cursor::of_source(self, pair, range.clone());
        let mut target = Cursor::of_target(self, pair, range.clone());
        // What `back` wrote to a topic with LogAppendTime has the source's time.
        let mirrored_to = pair.topic.on_target.mirrored_to.get(pair.index as usize).copied().filter(|to| *to >= 0);
        let mut equal = 0;
        while !unmatched.has_overflowed() {
            if !pair.compacted
                && let (Some(theirs), Some(ours)) = (source.whole_batch().await?, target.whole_batch().await?)
                && is_same_batch(theirs, ours)
            {
                equal += u64::from(ours.count());
                source.skip_batch();
                target.skip_batch();
                continue;
            }
            let (side, record) = match (source.peek().await?, target.peek().await?) {
                (None, None) => break,
                (Some(theirs), Some(ours)) if theirs == ours => {
                    let is_redated = source.has_append_time() && mirrored_to.is_some_and(|to| ours >= to);
                    let (Some(theirs), Some(ours)) = (source.take(), target.take()) else { break };
                    if let Some(part) = differing_part(&theirs, &ours, is_redated) {
                        return Ok((
                            equal,
                            Some(format!("the records at offset {} have different {part}", ours.offset)),
                        ));
                    }
                    unmatched.replace(&ours);
                    equal += 1;
                    continue;
                }
                (Some(theirs), ours) if ours.is_none_or(|ours| theirs < ours) => (Side::Source, source.take()),
                _ => (Side::Target, target.take()),
            };
            let Some(record) = record else { break };
            // Compaction explains a missing tombstone, but not a marker in its place.
            if side == Side::Target
                && (!pair.compacted || record.value.is_none())
                && mirrored_to.is_some_and(|to| record.offset >= to)
                && self.has_marker_at(pair, record.offset).await?
            {
                let at = record.offset;
                return Ok((
                    equal,
                    Some(format!("the source has a transaction marker at offset {at}, and the target a record")),
                ));
            }
            if !pair.compacted {
                return Ok((
                    equal,
                    Some(format!("only the {side} has a committed record at offset {}", record.offset)),
                ));
            }
            unmatched.add(side, &record);
        }
        if unmatched.first().is_some() && !unmatched.has_overflowed() {
            self.replace_by_later_records(pair, range.end, unmatched).await?;
        }
        let stale = unmatched.first().filter(|_| !unmatched.has_overflowed());
        Ok((
            equal,
            stale.map(|(offset, side)| format!("only the {side} has the last value of the key at offset {offset}")),
        ))
    }

    /// `offset` lies below the source's last stable offset.
    async fn has_marker_at(&self, pair: &Pair<'_>, offset: Offset) -> Result<bool> {
        let attempt = || async {
            let route = self.source.layout().route(&pair.topic.at_source, pair.index)?;
            let log = self.source.fetch_stored(&route, offset, 1).await?;
            log.and_then(|log| BatchHeader::parse(&log.records).ok()).ok_or_else(|| {
                SourceError::rejected(format!("Fetch of {route} at offset {offset}"), code::OFFSET_NOT_AVAILABLE)
            })
        };
        let header = Retry::run(&self.source, attempt).await?;
        Ok(header.is_control() && header.base_offset == offset)
    }

    /// Compaction may have removed a record for one beyond the compared range.
    async fn replace_by_later_records(&self, pair: &Pair<'_>, from: Offset, unmatched: &mut Unmatched) -> Result<()> {
        let source_end = self.source_offset(pair, Bound::LastStable).await?;
        let target_end = self.admin().describe_mirror(pair.topic.name(), pair.index).await?.last_stable;
        for mut cursor in
            [Cursor::of_source(self, pair, from..source_end), Cursor::of_target(self, pair, from..target_end)]
        {
            while unmatched.is_waiting() && cursor.peek().await?.is_some() {
                cursor.take().iter().for_each(|record| unmatched.replace(record));
            }
        }
        Ok(())
    }
}

/// Compares two log starts. Read the target's first, because it follows the source's.
pub fn late_start(target: Offset, source: Offset) -> Option<String> {
    (target > source).then(|| {
        format!(
            "the copy starts at offset {target}, and the source at {source}; run `esker topic undelete-records`, or delete \
             the topic to mirror it again"
        )
    })
}

fn is_same_batch(a: &Batch, b: &Batch) -> bool {
    a.header().base_offset == b.header().base_offset && a.bytes()[AT_CRC..] == b.bytes()[AT_CRC..]
}

fn differing_part(a: &Record, b: &Record, is_redated: bool) -> Option<&'static str> {
    let parts = [
        ("keys", a.key == b.key),
        ("values", a.value == b.value),
        ("headers", a.headers == b.headers),
        ("timestamps", is_redated || a.timestamp_ms == b.timestamp_ms),
    ];
    parts.into_iter().find(|(_, is_equal)| !is_equal).map(|(part, _)| part)
}
