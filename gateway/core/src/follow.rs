//! What a gateway may serve of a partition that another gateway leads (rules Z1 to Z5).
//!
//! The leader sends [`Mark`]s. The follower reads the newly acked entries from a bookie into its cache, and then applies the mark.

pub mod wire;

use std::marker::PhantomData;
use std::time::Duration;

use esker_bookie_core::wire::TailRange;
use esker_metadata_core::PartitionInfo;
use esker_types::{Offset, Rule, Rules, SegmentId, Time};

pub use self::wire::Mark;
use crate::partition::{Location, SegmentPlace, locate_closed};

/// A leader sends marks, or an empty list of them, at least this often.
pub const HEARTBEAT: Duration = Duration::from_secs(1);
pub const SILENCE_MAX: Duration = Duration::from_secs(3);
/// A consumer that lags by less is near the end. One that lags by twice as much is not.
const NEAR: Duration = Duration::from_secs(5);

/// One partition at a follower.
#[derive(Clone, Debug, Default)]
pub struct Follower<R> {
    /// Its epoch is 0 before the first.
    mark: Mark,
    /// The highest offset that a consumer has fetched.
    fetched: Offset,
    /// The last stable offset at two earlier times, older first.
    earlier: [Offset; 2],
    sampled_at: Time,
    rules: PhantomData<R>,
}

impl<R: Rules> Follower<R> {
    pub fn mark(&self) -> Option<Mark> {
        Some(self.mark).filter(|mark| mark.epoch > 0)
    }

    pub fn on_fetch(&mut self, offset: Offset) {
        self.fetched = self.fetched.max(offset.min(self.mark.high_watermark));
    }

    /// The entries to cache before `next` is applied. None: there are none, or no consumer is near the end.
    pub fn pull(&self, next: &Mark) -> Option<TailRange> {
        let from = if next.segment == self.mark.segment { self.mark.lac } else { 0 };
        let is_wanted = next.epoch == self.mark.epoch && from < next.lac && self.fetched >= self.earlier[0];
        is_wanted.then_some(TailRange { partition: next.partition, n: next.segment, from, to: next.lac })
    }

    /// Returns the offset up to which the cache must be trimmed before the next read.
    #[must_use]
    pub fn apply(&mut self, now: Time, next: Mark) -> Offset {
        let previous = std::mem::replace(&mut self.mark, next);
        if !R::holds(Rule::FollowerOneMark) {
            self.mark.aborted_to = previous.aborted_to;
        }
        if previous.epoch == 0 {
            (self.earlier, self.sampled_at) = ([next.last_stable; 2], now);
        } else if now.since(self.sampled_at) >= NEAR {
            (self.earlier, self.sampled_at) = ([self.earlier[1], previous.last_stable], now);
        }
        match R::holds(Rule::FollowerTrims) {
            true if next.epoch == previous.epoch => next.trimmed,
            // A new leader does not know what its predecessor has compacted.
            true => Offset::MAX,
            false => 0,
        }
    }

    /// Where to read an offset from the log start on. None: `info` is older than the mark.
    pub fn locate(&self, info: &PartitionInfo, offset: Offset) -> Option<Location> {
        let mark = self.mark;
        if offset >= mark.high_watermark {
            return Some(Location::End);
        }
        locate_closed(info, offset).or_else(|| {
            let open = info.record.open.as_ref().filter(|open| open.base_offset <= offset)?;
            let entries = match R::holds(Rule::FollowerBelowLac) {
                true => Some(mark.lac).filter(|lac| *lac > 0 && open.n == mark.segment)?,
                false => u64::MAX,
            };
            let segment = SegmentId { partition: info.record.id, n: open.n };
            Some(Location::Segment(SegmentPlace {
                segment,
                stored: segment,
                seg_epoch: open.seg_epoch,
                copies: open.members.clone(),
                object: None,
                base_offset: open.base_offset,
                end_offset: mark.high_watermark,
                entries,
                from_entry: 0,
                open: true,
            }))
        })
    }

    /// Whether a `read_committed` read from this offset needs the leader's list of aborted transactions.
    pub fn needs_aborted(&self, offset: Offset) -> bool {
        offset < self.mark.aborted_to
    }

    /// Whether a fetch at this offset must wait for a mark that is newer than the fetch.
    pub fn needs_fresh_mark(&self, offset: Offset) -> bool {
        let is_outside = !(self.mark.log_start..=self.mark.high_watermark).contains(&offset);
        self.mark.epoch == 0 || (is_outside && R::holds(Rule::FollowerFreshRange))
    }
}

/// Whether to send the consumers of a leader's partitions away.
pub fn has_expired<R: Rules>(silence: Duration) -> bool {
    R::holds(Rule::FollowerExpires) && silence >= SILENCE_MAX
}

#[cfg(test)]
mod tests {
    use esker_types::AllRules;

    use super::*;

    #[test]
    fn entries_are_pulled_only_while_a_consumer_is_near_the_end() {
        let mut follower = Follower::<AllRules>::default();
        let mut next = |second: u64, fetched: Offset| {
            let end = second as Offset;
            let mark = Mark { epoch: 1, lac: second, high_watermark: end, last_stable: end, ..Mark::default() };
            follower.on_fetch(fetched);
            let pulled = follower.pull(&mark).map(|range| range.entries());
            _ = follower.apply(Time::ZERO + Duration::from_secs(second), mark);
            pulled
        };
        assert_eq!([next(10, 0), next(11, 0), next(12, 10)], [None, None, Some(11..12)]);
        assert_eq!((13..40).filter_map(|second| next(second, 10)).last(), Some(19..20), "the consumer has stopped");
        assert_eq!([next(3_600, 39), next(7_200, 3_600)], [Some(39..3_600), Some(3_600..7_200)], "it waits at the end");
    }
}
