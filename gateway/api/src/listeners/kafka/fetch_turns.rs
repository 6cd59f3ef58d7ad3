//! Round-robin over the partitions of a consumer that lags on many of them.
//!
//! Each partition in a response has a fixed cost, in the gateway and in the client. If an equal share of the response would be small,
//! a few partitions get a large share instead, and the others wait for a later response. A partition that is up to date needs no turn.
//! The gateway keeps the order, because not every client rotates the partitions in its requests.

use std::collections::HashMap;
use std::ops::Range;

use esker_types::{Offset, PartitionId};

/// The bytes that a partition gets in its turn: the default of `max.partition.fetch.bytes`.
pub const TURN_BYTES: usize = 1 << 20;
/// The smallest response, in bytes for each requested partition. Partitions that wait are listed and checked too.
const BYTES_PER_POSITION: usize = 8 << 10;

/// What a response left of a partition's records.
#[derive(Clone, Copy)]
pub struct Backlog {
    /// The offset after the records in the response.
    next: Offset,
    /// An estimate.
    bytes: usize,
}

impl Backlog {
    /// The records up to `end`, if they are as large as the `sent` ones, which took `bytes`.
    pub fn after(sent: Range<Offset>, bytes: usize, end: Offset) -> Self {
        let count = |from: Offset, to: Offset| usize::try_from(to.saturating_sub(from)).unwrap_or(0);
        let per_offset = bytes.div_ceil(count(sent.start, sent.end).max(1));
        Self { next: sent.end, bytes: per_offset.saturating_mul(count(sent.end, end)) }
    }
}

/// A partition as a fetch requests it.
pub struct Position {
    pub partition: PartitionId,
    pub offset: Offset,
    pub bytes_max: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// The response has room for all partitions, and they share it equally.
    Any,
    /// The partition gets up to [`TURN_BYTES`]: it is next, or has no known backlog.
    Now,
    Later,
}

/// What a response did for a partition that still has records in the tail cache.
#[derive(Clone, Copy)]
pub enum Outcome {
    /// It was not its turn, and it keeps its place.
    Waits,
    /// It gave records, and moves to the end.
    Lags(Backlog),
}

/// The lagging partitions of one connection's last fetch.
#[derive(Default)]
pub struct Turns {
    /// With the value of `served` at each partition's last turn.
    lagging: HashMap<PartitionId, (u64, Backlog)>,
    served: u64,
}

impl Turns {
    /// The turn of each position, for a response of about `target` bytes.
    pub fn plan(&self, positions: impl ExactSizeIterator<Item = Option<Position>>, target: usize) -> Vec<Turn> {
        let mut turns = vec![Turn::Any; positions.len()];
        if self.lagging.is_empty() {
            return turns;
        }
        let target = target.max(turns.len() * BYTES_PER_POSITION);
        let lagging = |(index, position): (usize, Option<Position>)| {
            let Position { partition, offset, bytes_max } = position?;
            let (served, backlog) = self.lagging.get(&partition).filter(|(_, backlog)| backlog.next == offset)?;
            Some((*served, index, backlog.bytes.min(bytes_max).min(TURN_BYTES)))
        };
        let mut queue: Vec<_> = positions.enumerate().filter_map(lagging).collect();
        if queue.iter().map(|(_, _, bytes)| bytes).sum::<usize>() <= target {
            return turns;
        }
        queue.sort_unstable();
        let mut planned = 0;
        turns.fill(Turn::Now);
        for (_, index, bytes) in queue {
            if planned >= target {
                turns[index] = Turn::Later;
            }
            planned += bytes;
        }
        turns
    }

    /// Records a response. Partitions that are not listed are forgotten.
    pub fn on_response(&mut self, partitions: impl Iterator<Item = (PartitionId, Outcome)>) {
        let before = std::mem::take(&mut self.lagging);
        self.lagging.reserve(before.len());
        for (partition, outcome) in partitions {
            let entry = match outcome {
                Outcome::Waits => before.get(&partition).copied(),
                Outcome::Lags(backlog) => {
                    self.served += 1;
                    Some((self.served, backlog))
                }
            };
            self.lagging.extend(entry.map(|entry| (partition, entry)));
        }
    }

    pub fn clear(&mut self) {
        self.lagging.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: usize = 2 * TURN_BYTES;

    /// Partitions 0 to `count`, each with a backlog of `bytes` at offset 1.
    fn lagging(count: u64, bytes: usize) -> Turns {
        let mut turns = Turns::default();
        turns.on_response((0..count).map(|id| (PartitionId(id), Outcome::Lags(Backlog { next: 1, bytes }))));
        turns
    }

    /// The partitions that a fetch of `ids` reads.
    fn read(turns: &Turns, ids: &[u64], offset: Offset, bytes_max: usize) -> Vec<u64> {
        let positions = ids.iter().map(|id| Some(Position { partition: PartitionId(*id), offset, bytes_max }));
        let planned = ids.iter().zip(turns.plan(positions, TARGET));
        planned.filter(|(_, turn)| *turn != Turn::Later).map(|(id, _)| *id).collect()
    }

    #[test]
    fn partitions_are_served_in_rotation() {
        let (mut turns, all) = (lagging(5, usize::MAX), [0, 1, 2, 3, 4]);
        let fetch = |_| {
            let read = read(&turns, &all, 1, usize::MAX);
            let outcome = |id| match read.contains(&id) {
                true => Outcome::Lags(Backlog { next: 1, bytes: usize::MAX }),
                false => Outcome::Waits,
            };
            turns.on_response(all.into_iter().map(|id| (PartitionId(id), outcome(id))));
            read
        };
        assert_eq!([(); 4].map(fetch), [[0, 1], [2, 3], [0, 4], [1, 2]]);
    }

    #[test]
    fn only_a_known_backlog_at_the_requested_offset_waits() {
        let turns = lagging(5, usize::MAX);
        assert_eq!(read(&turns, &[0, 1, 2, 7], 1, usize::MAX), [0, 1, 7], "7 is up to date");
        assert_eq!(read(&turns, &[4, 3, 2], 1, usize::MAX), [3, 2], "0 and 1 are paused");
        assert_eq!(read(&turns, &[0, 1, 2], 0, usize::MAX), [0, 1, 2], "after a seek");
    }

    #[test]
    fn small_backlogs_small_limits_and_wide_requests_get_more_turns() {
        let ids: Vec<u64> = (0..3_200).collect();
        assert_eq!(read(&lagging(20, TARGET / 10), &ids[..20], 1, usize::MAX).len(), 11);
        assert_eq!(read(&lagging(20, usize::MAX), &ids[..20], 1, TARGET / 8).len(), 8);
        assert_eq!(read(&lagging(20, TARGET / 20), &ids[..20], 1, usize::MAX).len(), 20);
        assert_eq!(read(&lagging(3_200, usize::MAX), &ids, 1, usize::MAX).len(), 25);
    }

    #[test]
    fn a_backlog_is_estimated_from_the_records_that_were_sent() {
        assert_eq!(Backlog::after(10..14, 4_000, 20).bytes, 6_000);
        assert_eq!(Backlog::after(0..1, 4_000, Offset::MAX).bytes, usize::MAX);
    }
}
