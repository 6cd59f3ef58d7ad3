//! The parts of the data log that a subscription holds in memory, and its reads in progress.

use std::collections::VecDeque;
use std::sync::Arc;

use esker_types::Offset;

use super::api::{Name, Span};
use super::context::{Context, NEVER};
use super::event::{Event, JobId};
use super::scan::{Chunk, Detail, Piece, Read};
use super::status::Reason;

/// Pause after a read that failed, and after one that returned nothing.
const FAILED_PAUSE_MS: i64 = 200;
const EMPTY_PAUSE_MS: i64 = 10;

/// Ascending pieces, and at most one read in progress.
#[derive(Debug, Default)]
pub struct Lane {
    pieces: VecDeque<Arc<Piece>>,
    bytes: usize,
    job: Option<JobId>,
    paused_until: i64,
    error: Option<String>,
}

impl Lane {
    pub fn get(&self, offset: Offset) -> Option<&Arc<Piece>> {
        self.pieces.get(self.pieces.partition_point(|piece| piece.end <= offset)).filter(|piece| piece.base <= offset)
    }

    pub fn end(&self) -> Option<Offset> {
        self.pieces.back().map(|piece| piece.end)
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn can_read(&self, cx: &Context) -> bool {
        self.job.is_none() && self.paused_until <= cx.clock
    }

    /// Starts a read if that is possible now. Its pieces must follow those that the lane has.
    pub fn read(&mut self, cx: &mut Context, owner: &Name, wanted: Vec<Span>, committed: bool, detail: Detail) {
        if self.can_read(cx) && !wanted.is_empty() {
            let job = *self.job.insert(cx.job(owner));
            let bytes = (cx.limits.read_ahead_bytes / 4).max(1);
            cx.events.push(Event::Read(Read { job, wanted, bytes, committed, detail }));
        }
    }

    pub fn expects(&self, chunk: &Chunk) -> bool {
        self.job == Some(chunk.job)
    }

    pub fn fill(&mut self, cx: &Context, chunk: Chunk) {
        let pause = match chunk.error {
            Some(_) => FAILED_PAUSE_MS,
            None if chunk.pieces.is_empty() => EMPTY_PAUSE_MS,
            None => 0,
        };
        (self.job, self.paused_until, self.error) = (None, cx.clock + pause, chunk.error);
        chunk.pieces.into_iter().for_each(|piece| self.push(Arc::new(piece)));
    }

    /// Removes the first piece if it ends at or before `offset`.
    pub fn pop_before(&mut self, offset: Offset) -> Option<Arc<Piece>> {
        let piece = self.pieces.pop_front_if(|piece| piece.end <= offset)?;
        self.bytes -= piece.bytes;
        Some(piece)
    }

    /// Drops the pieces, and the result of a read in progress.
    pub fn clear(&mut self) {
        (self.pieces, self.bytes, self.job) = (VecDeque::new(), 0, None);
    }

    /// Why `offset` is not here.
    pub fn reason(&self, offset: Offset) -> Reason {
        match &self.error {
            Some(error) => Reason::ReadFailed { offset, error: error.clone() },
            None => Reason::Reading { offset },
        }
    }

    pub fn failure(&self, offset: Offset) -> Option<Reason> {
        self.error.is_some().then(|| self.reason(offset))
    }

    /// When a pause ends.
    pub fn deadline(&self, clock: i64) -> i64 {
        if self.paused_until > clock { self.paused_until } else { NEVER }
    }

    fn push(&mut self, piece: Arc<Piece>) {
        self.bytes += piece.bytes;
        self.pieces.push_back(piece);
    }
}

/// A subscription reads at three places independently, so that history in the bucket does not hold up new records.
#[derive(Debug, Default)]
pub struct Window {
    /// From `next` on, without holes.
    pub ahead: Lane,
    /// The newest pieces below `next`: most redeliveries need no read.
    passed: Lane,
    pub retry: Lane,
    pub rescan: Lane,
}

impl Window {
    pub fn get(&self, offset: Offset) -> Option<Arc<Piece>> {
        [&self.ahead, &self.passed, &self.retry, &self.rescan].into_iter().find_map(|lane| lane.get(offset)).cloned()
    }

    pub fn fill(&mut self, cx: &Context, chunk: Chunk) {
        if self.ahead.expects(&chunk) {
            self.ahead.fill(cx, chunk);
        } else if let Some(lane) = [&mut self.retry, &mut self.rescan].into_iter().find(|lane| lane.expects(&chunk)) {
            lane.clear();
            lane.fill(cx, chunk);
        }
    }

    /// Drops what lies below `start`, and the oldest passed pieces beyond `bytes`.
    pub fn trim(&mut self, start: Offset, next: Offset, bytes: usize) {
        while let Some(piece) = self.ahead.pop_before(next) {
            self.passed.push(piece);
        }
        while self.passed.bytes > bytes && self.passed.pop_before(next).is_some() {}
        for lane in [&mut self.passed, &mut self.retry, &mut self.rescan] {
            while lane.pop_before(start).is_some() {}
        }
    }

    pub fn bytes(&self) -> usize {
        self.ahead.bytes + self.passed.bytes + self.retry.bytes + self.rescan.bytes
    }

    /// Frees the memory. A slow read in progress stays, unless its result would leave a hole before it.
    pub fn release(&mut self) {
        if self.ahead.bytes > 0 {
            self.ahead.clear();
        }
        for lane in [&mut self.passed, &mut self.retry, &mut self.rescan] {
            while lane.pop_before(Offset::MAX).is_some() {}
        }
    }

    pub fn deadline(&self, clock: i64) -> i64 {
        self.ahead.deadline(clock).min(self.retry.deadline(clock)).min(self.rescan.deadline(clock))
    }
}
