//! A cursor: one connection's position in one partition, and the chunks that are ready there.
//!
//! ```text
//!    from          chunks             next
//!     v  (gap)  [ ...... ][ ...... ]   v  [ load ...
//! ```
//! Every record in [from, next) is in one of the chunks.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use esker_cache::Reservation;
use esker_types::Offset;
use esker_types::transactions::Aborted;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::load::{Chunk, Job, Load};
use super::{Connection, Scheduler};
use crate::read::{Origin, PartitionReader, ReadError, ReadSource, skip_gap};
use crate::storage::memory::Memory;
use crate::storage::partition::News;
use crate::storage::tail::CachedEntry;

/// An older error is not reported. The read is repeated instead, because its cause may have been fixed.
const ERROR_AGE_MAX: Duration = Duration::from_secs(5);

/// What a fetch can send now.
pub struct Ready {
    /// The requested offset, moved past any gap.
    pub start: Offset,
    /// Nothing from this offset on may be sent from these entries.
    pub end: Offset,
    /// Empty: no record follows yet.
    pub entries: Vec<CachedEntry>,
    /// The aborted transactions that touch [start, end). None: they have not been looked up.
    pub aborted: Option<Arc<[Aborted]>>,
    pub origin: Origin,
}

pub(super) struct Cursor {
    source: ReadSource,
    /// As of the last fetch.
    news: News,
    committed: bool,
    pub from: Offset,
    next: Offset,
    /// At most two. Each is counted in the gateway's budget and in the connection's.
    chunks: VecDeque<(Chunk, [Reservation; 2])>,
    state: State,
    reader_permit: Option<OwnedSemaphorePermit>,
    /// The last pass of a fetch that requested the partition.
    pub requested: u64,
    /// The last pass that sent records of it; 0 for none.
    pub served: u64,
    pub used: Instant,
}

enum State {
    Idle(PartitionReader),
    Loading(Load),
    /// The last load failed at this time.
    Failed(ReadError, Instant),
    /// The last load found nothing at `next`, although the high watermark lies above it.
    Stalled,
}

impl Ready {
    fn nothing(start: Offset) -> Self {
        Self { start, end: Offset::MAX, entries: Vec::new(), aborted: Some(Arc::default()), origin: Origin::Bookies }
    }
}

/// The entry that holds `start`, and those that begin within `bytes_max` after it. A chunk of small batches has thousands.
fn prefix(entries: &[CachedEntry], start: Offset, bytes_max: usize) -> &[CachedEntry] {
    let entries = &entries[entries.partition_point(|entry| entry.end_offset <= start)..];
    let mut bytes = 0;
    let is_beyond = |entry: &CachedEntry| {
        bytes += entry.batches.len();
        bytes >= bytes_max
    };
    entries.iter().skip(1).position(is_beyond).map_or(entries, |last| &entries[..last + 2])
}

impl Cursor {
    pub fn new(source: ReadSource, news: News, committed: bool, offset: Offset) -> Self {
        Self {
            source,
            news,
            committed,
            from: offset,
            next: offset,
            chunks: VecDeque::new(),
            state: State::Idle(PartitionReader::default()),
            reader_permit: None,
            requested: 0,
            served: 0,
            used: Instant::now(),
        }
    }

    /// Moves to the offset of a fetch. False: the cursor cannot serve it, because the consumer has seeked or the leader changed.
    pub fn seek(&mut self, source: &ReadSource, news: News, committed: bool, offset: Offset) -> bool {
        self.collect();
        if !source.continues(&self.source) || committed != self.committed || !(self.from..=self.next).contains(&offset)
        {
            return false;
        }
        (self.source, self.news, self.from) = (source.clone(), news, offset);
        true
    }

    /// Takes the result of a finished load.
    fn collect(&mut self) {
        let State::Loading(load) = &mut self.state else { return };
        let Some(loaded) = load.finished() else { return };
        let State::Loading(load) = std::mem::replace(&mut self.state, State::Idle(loaded.reader)) else { return };
        match loaded.chunk {
            Ok((chunk, _)) if chunk.end <= self.next => self.state = State::Stalled,
            Ok((chunk, reserved)) => {
                let mut held = load.held;
                held.resize(chunk.bytes());
                (self.next, self.used) = (chunk.end, self.used.max(loaded.at));
                self.chunks.push_back((chunk, [reserved, held]));
            }
            Err(error) => self.state = State::Failed(error, loaded.at),
        }
    }

    /// What lies at `from`: at least `bytes_max`, if the chunk has that much. None: a load is needed or running.
    pub fn ready(&mut self, bytes_max: usize) -> Option<Ready> {
        while let Some((chunk, _)) = self.chunks.front() {
            let mut start = self.from.max(chunk.start);
            let entries = &chunk.entries[chunk.entries.partition_point(|entry| entry.end_offset <= start)..];
            if skip_gap(entries, &mut start) && start < chunk.end {
                let (entries, aborted) = (prefix(entries, start, bytes_max).to_vec(), Some(chunk.aborted.clone()));
                return Some(Ready { start, end: chunk.end, entries, aborted, origin: chunk.origin });
            }
            self.chunks.pop_front();
        }
        (self.next >= self.end()).then(|| Ready::nothing(self.next))
    }

    /// The outcome of a load that brought no chunk. The caller then drops the cursor, so the next fetch tries again.
    pub fn halted(&mut self) -> Option<Result<Ready, ReadError>> {
        match &self.state {
            State::Failed(_, at) if at.elapsed() > ERROR_AGE_MAX => {
                self.state = State::Idle(PartitionReader::default());
                None
            }
            State::Failed(error, _) => Some(Err(error.clone())),
            State::Stalled => Some(Ok(Ready::nothing(self.next))),
            State::Idle(_) | State::Loading(_) => None,
        }
    }

    /// The records below `offset` were sent. From here on the response accounts for their memory.
    pub fn advance(&mut self, offset: Offset) {
        self.from = offset;
        self.chunks.retain(|(chunk, _)| chunk.end > offset);
    }

    fn end(&self) -> Offset {
        if self.committed { self.news.last_stable } else { self.news.high_watermark }
    }

    /// Whether it has a chunk or is loading one.
    pub fn is_active(&self) -> bool {
        !self.chunks.is_empty() || matches!(self.state, State::Loading(_))
    }

    /// Whether it has held records for `idle` without a fetch, while other consumers wait for their memory.
    pub fn blocks_others(&mut self, memory: &Memory, idle: Duration) -> bool {
        self.collect();
        self.used.elapsed() >= idle && self.chunks.iter().any(|(chunk, _)| memory.is_short(chunk.origin.tier()))
    }

    /// Whether dropping it loses nothing.
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty() && self.reader_permit.is_none() && matches!(self.state, State::Idle(_))
    }

    /// Whether a load should start. A second chunk is read only for a consumer that has taken records of the first.
    pub fn is_due(&self) -> bool {
        let wants_chunk = match self.chunks.len() {
            0 => true,
            1 => self.served > 0 && self.reader_permit.is_some(),
            _ => false,
        };
        wants_chunk && matches!(self.state, State::Idle(_)) && (self.from..self.end()).contains(&self.next)
    }

    /// Starts reading about `bytes` at `next`. The cursor must be due.
    pub fn load(&mut self, scheduler: &Scheduler, connection: &Connection, reserved: Reservation, bytes: usize) {
        let State::Idle(reader) = &mut self.state else { return };
        if self.reader_permit.is_none() {
            self.reader_permit = scheduler.readers.clone().try_acquire_owned().ok();
        }
        let job = Job {
            path: scheduler.path.clone(),
            source: self.source.clone(),
            news: self.news,
            committed: self.committed,
            offset: self.next,
            bytes_max: bytes,
            reader: std::mem::take(reader),
            keeps_reader: self.reader_permit.is_some(),
        };
        let held = connection.held.overdraw(bytes);
        self.state = State::Loading(Load::start(job, reserved, held, connection.loaded.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read::gap_before;

    #[test]
    fn a_prefix_begins_at_the_offset_and_covers_the_limit() {
        let entries: Vec<_> = (1..=10).map(gap_before).collect();
        let size = entries[0].batches.len();
        assert_eq!(prefix(&entries, 2, 3 * size), &entries[2..6]);
        assert_eq!(prefix(&entries, 2, 3 * size + 1), &entries[2..7]);
        assert_eq!(prefix(&entries, 2, 0), &entries[2..4]);
        assert_eq!(prefix(&entries, 2, usize::MAX), &entries[2..]);
        assert_eq!(prefix(&entries, 9, 0), &entries[9..]);
    }
}
