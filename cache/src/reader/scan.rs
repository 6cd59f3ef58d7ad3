//! Reading segments front to back, ahead of the consumer.
//!
//! The window of bytes that are asked for but not handed out yet begins small and doubles whenever the consumer had to
//! wait: one that keeps up reads with large requests, one that reads a little and leaves costs little. The window extends
//! across segments, and a small segment is fetched together with its footer.

use std::collections::VecDeque;
use std::sync::Arc;

use esker_cache_core::object::{BLOCK_TARGET, Block, Footer};
use esker_metadata_core::ObjectPlace;
use esker_types::{Offset, SegmentId};
use tokio_util::task::AbortOnDropHandle;

use super::source::Located;
use super::{For, Reader, decode};
use crate::pools::{Pending, Reservation, Want};
use crate::store::{Error, Kind};

/// Where a scan begins in its first segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// With the first block.
    Begin,
    /// With the block that holds this offset; with the first one if the segment begins above it.
    Offset(Offset),
    /// With the first block that has a record at or after this, ms.
    Time(i64),
}

/// A sequential reader. Holds at most the pool's `read-ahead`, or its share of `read-ahead-total`. All of that is reserved in the
/// pool's budget, except the one block that [`Scan::next`] waits for when the budget is exhausted.
#[derive(Debug)]
pub struct Scan {
    reader: Reader,
    by: For,
    start: Start,
    /// Segments not opened yet, in order.
    fed: VecDeque<(SegmentId, ObjectPlace)>,
    /// Segments whose footers are in flight, in order. They precede `fed`.
    opening: VecDeque<Opening>,
    /// Why the next segment can't be opened. Told when all before it is handed out.
    failed: Option<Error>,
    current: Option<Current>,
    /// Where the block that was handed out last lies.
    last: Option<Arc<Located>>,
    /// Blocks asked for, in order.
    ahead: VecDeque<Ahead>,
    ahead_bytes: usize,
    window: usize,
    window_max: usize,
    request_max: usize,
    _counted: Arc<()>,
}

#[derive(Debug)]
struct Opening {
    task: AbortOnDropHandle<Result<Located, Error>>,
    /// Of the segment's blocks.
    bytes: usize,
    /// For all blocks of a small segment.
    reserved: Option<Reservation>,
}

#[derive(Debug)]
struct Current {
    located: Arc<Located>,
    /// First block not asked for.
    next: u32,
    /// See [`Opening::reserved`].
    reserved: Option<Reservation>,
}

impl Current {
    /// Bytes of the blocks that are not requested yet.
    fn remaining(&self) -> usize {
        let rest = self.located.footer().blocks.get(self.next as usize..).unwrap_or_default();
        let span = rest.first().zip(rest.last());
        span.map_or(0, |(first, last)| (last.position - first.position) as usize + last.stored as usize)
    }
}

#[derive(Debug)]
struct Ahead {
    located: Arc<Located>,
    number: u32,
    length: usize,
    pending: Pending,
    _reserved: Option<Reservation>,
}

/// The first window. About two blocks: one to hand out, one on its way.
const WINDOW_MIN: usize = 2 << 20;
/// A segment of at most this many stored bytes is fetched together with its footer.
const SMALL_SEGMENT: usize = BLOCK_TARGET;
/// Requests of one scan that may be under way at once, at full window. A large window has more.
const REQUESTS: usize = 4;
/// Object stores limit the rate of each request.
const REQUEST_BYTES_MAX: usize = 8 << 20;
/// A pool that is held to a rate gets pieces of no more than this part of a second's worth: large ones would come in bursts
/// that take the processors from live traffic, however low the rate.
const PACED_PART: u64 = 100;

impl Scan {
    pub(super) fn new(reader: Reader, start: Start, by: For) -> Self {
        let config = reader.pool(by).config();
        let window_max = config.read_ahead.as_usize().max(WINDOW_MIN);
        let request_max = match config.bytes_per_second.0 {
            0 => REQUEST_BYTES_MAX,
            rate => usize::try_from(rate / PACED_PART).unwrap_or(usize::MAX).clamp(1, REQUEST_BYTES_MAX),
        };
        let _counted = reader.pool(by).join_scans();
        Self {
            reader,
            by,
            start,
            fed: VecDeque::new(),
            opening: VecDeque::new(),
            failed: None,
            current: None,
            last: None,
            ahead: VecDeque::new(),
            ahead_bytes: 0,
            window: WINDOW_MIN,
            window_max,
            request_max,
            _counted,
        }
    }

    /// Appends the segment that follows those fed before.
    pub fn feed(&mut self, segment: SegmentId, place: ObjectPlace) {
        self.fed.push_back((segment, place));
    }

    /// Whether the next segment should be fed now, so that reading ahead can go on.
    pub fn hungry(&self) -> bool {
        self.fed.is_empty()
    }

    /// Bytes that are read ahead at most, for now.
    pub fn window(&self) -> usize {
        self.window.min(self.reader.pool(self.by).share_of_scan())
    }

    /// The next block, or none when all that was fed has been handed out. Cancel-safe: a block that was not handed out
    /// comes with the next call.
    ///
    /// # Errors
    /// Those of the store; `NotFound` if an object is gone: ask metadata again; `Damaged` if the object is not what it
    /// should be. To go on, begin a new scan behind the last entry that came.
    pub async fn next(&mut self) -> Result<Option<Block>, Error> {
        self.fill().await?;
        if self.ahead.front().is_some_and(|first| !first.pending.is_ready()) {
            self.window = (self.window * 2).min(self.window_max);
            // Now, so that the larger window does not cost another round trip.
            self.fill().await?;
        }
        let Some(first) = self.ahead.front_mut() else { return Ok(None) };
        let stored = first.pending.wait().await?;
        let block = decode(first.located.clone(), first.number, stored).await?;
        if let Some(handed_out) = self.ahead.pop_front() {
            self.ahead_bytes -= handed_out.length;
            self.last = Some(handed_out.located);
        }
        Ok(Some(block))
    }

    /// Of the segment that holds the block that came last.
    pub fn footer(&self) -> Option<&Footer> {
        self.last.as_ref().map(|located| located.footer())
    }

    /// Requests blocks and footers until the window is full. Waits only if there is nothing to hand out.
    async fn fill(&mut self) -> Result<(), Error> {
        loop {
            if let Some(error) = &self.failed {
                return if self.ahead.is_empty() { Err(error.clone()) } else { Ok(()) };
            }
            self.ask();
            self.open_ahead();
            let Some(first) = self.opening.front_mut().filter(|_| self.current.is_none()) else { return Ok(()) };
            if !first.task.is_finished() {
                if !self.ahead.is_empty() {
                    return Ok(());
                }
                if self.last.is_some() {
                    self.window = (self.window * 2).min(self.window_max);
                }
            }
            let opened = (&mut first.task).await;
            let reserved = self.opening.pop_front().and_then(|opening| opening.reserved);
            match opened.unwrap_or_else(|_| Err(Error::new(Kind::Shutdown, "read", "a segment", ""))) {
                Ok(located) => self.begin(located, reserved),
                Err(error) => self.failed = Some(error),
            }
        }
    }

    /// Opens the segments that the window reaches, at most one for each MiB of it, and the next large segment in any case.
    fn open_ahead(&mut self) {
        let (window, budget) = (self.window(), self.reader.pool(self.by).read_ahead());
        let requested = self.ahead_bytes + self.current.as_ref().map_or(0, Current::remaining);
        let mut distance = self.opening.iter().fold(requested, |sum, opening| sum.saturating_add(opening.bytes));
        while self.opening.len() < self.window / SMALL_SEGMENT {
            let Some((segment, place)) = self.fed.front().cloned() else { return };
            let bytes = usize::try_from(place.len).unwrap_or(usize::MAX);
            let is_needed = self.ahead.is_empty() && self.current.is_none() && self.opening.is_empty();
            let is_small = bytes <= SMALL_SEGMENT;
            let fits = is_small && (is_needed || distance.saturating_add(bytes) <= window);
            let reserved = if fits { budget.reserve_speculative(bytes) } else { None };
            let is_due = if is_small { reserved.is_some() } else { self.opening.is_empty() || distance < window };
            if !is_due && !is_needed {
                return;
            }
            let is_one_block = place.footer_len as usize == Footer::encoded_len(1);
            let preloads = reserved.is_some() || (is_small && is_one_block);
            let (reader, by) = (self.reader.clone(), self.by);
            let task = tokio::spawn(async move { reader.open(segment, &place, by, preloads).await });
            self.opening.push_back(Opening { task: AbortOnDropHandle::new(task), bytes, reserved });
            self.fed.pop_front();
            distance = distance.saturating_add(bytes);
        }
    }

    fn begin(&mut self, located: Located, reserved: Option<Reservation>) {
        let footer = located.footer();
        let end = footer.blocks.len() as u32;
        let next = match std::mem::replace(&mut self.start, Start::Begin) {
            Start::Begin => 0,
            Start::Offset(offset) if offset >= footer.facts.end_offset => end,
            Start::Offset(offset) => footer.block_of(offset).unwrap_or(0),
            Start::Time(timestamp) => footer.block_at(timestamp).unwrap_or(end),
        };
        self.current = Some(Current { located: Arc::new(located), next, reserved });
    }

    /// Makes requests of up to a quarter of the window while the window and the budget allow it. Ends the segment after its last
    /// block.
    fn ask(&mut self) {
        let (window, pool) = (self.window(), self.reader.pool(self.by));
        let request = (window / REQUESTS).clamp(1, self.request_max);
        while let Some(current) = &mut self.current {
            let (is_needed, is_reserved) = (self.ahead.is_empty(), current.reserved.is_some());
            if !is_needed && !is_reserved && self.ahead_bytes + request > window {
                return;
            }
            let located = current.located.clone();
            let mut wants = run(&located, current.next, if is_reserved { usize::MAX } else { request });
            let bytes = wants.iter().map(|want| want.length).sum();
            let mut reserved = current.reserved.take().or_else(|| pool.read_ahead().reserve_speculative(bytes));
            match reserved {
                Some(_) => {}
                None if is_needed => wants.truncate(1),
                None => return,
            }
            for (want, pending) in wants.iter().zip(pool.request(wants.clone(), located.clone())) {
                let (number, length) = (current.next, want.length);
                let _reserved = reserved.as_mut().map(|reserved| reserved.split(length));
                self.ahead.push_back(Ahead { located: located.clone(), number, length, pending, _reserved });
                self.ahead_bytes += length;
                current.next += 1;
            }
            if located.want(current.next).is_none() {
                self.current = None;
            }
        }
    }
}

/// The blocks from `first` on that fit into `bytes_max`, but at least one if there is one.
fn run(located: &Located, first: u32, bytes_max: usize) -> Vec<Want> {
    let mut bytes = 0;
    let fits = |want: &Want| {
        let is_first = bytes == 0;
        bytes += want.length;
        is_first || bytes <= bytes_max
    };
    (first..).map_while(|number| located.want(number)).take_while(fits).collect()
}
