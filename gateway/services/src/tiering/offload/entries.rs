//! Reads a closed segment from bookies, in order, with several reads in flight.
//!
//! On a disk that producers saturate, every read waits behind their writes. Offload's share of the disk therefore depends on how many
//! reads it has in flight. The number grows while offload has to wait, and halves when a read is slow or returns only a part.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use esker_bookie_client::{ReadFailure, ReadRange};
use esker_types::{EntryId, Member, SegmentId};
use tokio_util::task::AbortOnDropHandle;

/// The intended size of a read. Its response passes threads of live traffic on both sides.
const READ_BYTES: u64 = 1 << 20;
/// Reads are planned from the segment's average entry size, so they get some slack.
const RESPONSE_BYTES_MAX: u32 = 2 << 20;
const DEPTH_MAX: usize = 8;
/// Well below the time after which a bookie rejects a read as late.
const SLOW: Duration = Duration::from_secs(1);

/// The outcome of a read, and how long the bookies took.
pub(super) type Response = (Result<Vec<Bytes>, ReadFailure>, Duration);

pub(super) struct Entries<F> {
    /// Starts a read from the first of the replicas that has the entries.
    start: F,
    replicas: Vec<Member>,
    /// The entries that are not requested yet.
    rest: ReadRange,
    entries_per_read: u64,
    depth: usize,
    reads: VecDeque<Read>,
}

struct Read {
    range: ReadRange,
    replica: Option<Member>,
    task: AbortOnDropHandle<Response>,
}

impl<F: Fn(Vec<Member>, ReadRange) -> AbortOnDropHandle<Response>> Entries<F> {
    /// For a segment of `count` entries that have `bytes` together.
    pub fn new(segment: SegmentId, count: EntryId, bytes: u64, replicas: Vec<Member>, start: F) -> Self {
        let rest = ReadRange { segment, from: 0, to: count, bytes_max: RESPONSE_BYTES_MAX };
        let entries_per_read = (count.saturating_mul(READ_BYTES) / bytes.max(1)).max(1);
        Self { start, replicas, rest, entries_per_read, depth: 1, reads: VecDeque::new() }
    }

    /// The next entries. None: the segment has ended.
    pub async fn next(&mut self) -> Result<Option<Vec<Bytes>>, String> {
        self.fill();
        let Some(Read { range, replica, task }) = self.reads.pop_front() else { return Ok(None) };
        let has_waited = !task.is_finished();
        let (entries, took) = task.await.map_err(|error| error.to_string())?;
        let entries = entries.map_err(|error| error.to_string())?;
        if entries.is_empty() {
            return Err(format!("bookies returned no entry of segment {}", range.segment));
        }
        // A bookie that hangs must not cost every read a timeout.
        if took >= SLOW && replica.is_some() && replica.as_ref() == self.replicas.first() {
            self.replicas.rotate_left(1);
        }
        let missing = ReadRange { from: range.from + entries.len() as EntryId, ..range };
        if missing.from < missing.to {
            let read = self.read(missing);
            self.reads.push_front(read);
        }
        if missing.from < missing.to || took >= SLOW {
            self.depth = self.depth.div_ceil(2);
        } else if has_waited {
            self.depth = DEPTH_MAX.min(self.depth + 1);
        }
        self.fill();
        Ok(Some(entries))
    }

    fn fill(&mut self) {
        while self.reads.len() < self.depth && self.rest.from < self.rest.to {
            let to = self.rest.to.min(self.rest.from.saturating_add(self.entries_per_read));
            let read = self.read(ReadRange { to, ..self.rest });
            self.reads.push_back(read);
            self.rest.from = to;
        }
    }

    fn read(&self, range: ReadRange) -> Read {
        Read { range, replica: self.replicas.first().copied(), task: (self.start)(self.replicas.clone(), range) }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use esker_types::{BookieId, InstanceId, PartitionId};

    use super::*;

    const COUNT: EntryId = 200;

    /// Reads a segment of four entries a MiB. `respond` returns the most entries of a response, and its latency. Returns the most
    /// reads that were in flight, and the bookie that each read tried first.
    async fn read_all(respond: impl Fn(BookieId, ReadRange) -> (usize, Duration)) -> (usize, Vec<u64>) {
        let tried = RefCell::new(Vec::new());
        let start = |replicas: Vec<Member>, range: ReadRange| {
            tried.borrow_mut().push(replicas[0].bookie.0);
            let (most, took) = respond(replicas[0].bookie, range);
            let entries = (range.from..range.to).take(most).map(|entry| Bytes::from(entry.to_string())).collect();
            AbortOnDropHandle::new(tokio::spawn(async move { (Ok(entries), took) }))
        };
        let replicas = [1, 2].map(|id| Member { bookie: BookieId(id), instance: InstanceId([0; 16]) }).to_vec();
        let segment = SegmentId { partition: PartitionId(1), n: 1 };
        let mut entries = Entries::new(segment, COUNT, COUNT * READ_BYTES / 4, replicas, start);
        let (mut all, mut in_flight) = (Vec::new(), 0);
        while let Some(some) = entries.next().await.expect("read") {
            all.extend(some);
            in_flight = in_flight.max(entries.reads.len());
        }
        assert_eq!(all, (0..COUNT).map(|entry| Bytes::from(entry.to_string())).collect::<Vec<_>>());
        (in_flight, tried.take())
    }

    #[tokio::test]
    async fn reads_are_pipelined_up_to_a_limit() {
        let (in_flight, tried) = read_all(|_, _| (usize::MAX, Duration::ZERO)).await;
        assert_eq!((in_flight, tried), (DEPTH_MAX, vec![1; 50]));
    }

    #[tokio::test]
    async fn a_partial_response_leaves_no_gap_in_the_pipeline() {
        let (in_flight, _) = read_all(|_, range| (if range.from % 7 < 2 { 1 } else { 4 }, Duration::ZERO)).await;
        assert!(in_flight > 1);
    }

    #[tokio::test]
    async fn slow_bookies_get_one_read_at_a_time_and_a_faster_replica_takes_over() {
        assert_eq!(read_all(|_, _| (usize::MAX, SLOW)).await.0, 1);
        let (_, tried) = read_all(|bookie, _| (usize::MAX, if bookie.0 == 1 { SLOW } else { Duration::ZERO })).await;
        assert_eq!(tried.iter().filter(|bookie| **bookie == 1).count(), 1);
    }
}
