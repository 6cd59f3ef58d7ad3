//! Reads the records of timers shortly before they are due.
//!
//! Timers that are due together can lie anywhere in the log. Reading them when they are due would read a batch for each one, and
//! make it late by that time. Here one pass in offset order reads the timers of several seconds.

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

use esker_types::Offset;

use crate::queue::api::{Name, Span};
use crate::queue::context::{Context, NEVER};
use crate::queue::scan::{Chunk, Detail, Piece};
use crate::queue::unacked::{Unacked, merged, overlaps};
use crate::queue::window::Lane;

/// A pass begins this long before its first timer is due.
const LEAD_MS: i64 = 3_000;
/// It covers the timers of at most this long.
const SPAN_MS: i64 = 10_000;
/// Its records are dropped this long after its last timer was due, even if they could not be forwarded.
const KEEP_MS: i64 = 5_000;
/// One is forwarded while the next is read.
const PASSES: usize = 2;
/// The assumed memory of a record until one was read.
const RECORD_BYTES_GUESS: u64 = 4 << 10;

/// A due time and an offset: the order in which timers are forwarded.
type Position = (i64, Offset);

#[derive(Default)]
pub struct Preload {
    passes: VecDeque<Pass>,
    /// Mean memory of a record in the last pass.
    record_bytes: Option<u64>,
}

struct Pass {
    lane: Lane,
    /// Ascending. The pieces lack all other records.
    wanted: Vec<Span>,
    last: Position,
}

impl Preload {
    /// The piece that has this record, or shows that it is gone. None: it was not read.
    pub fn get(&self, offset: Offset) -> Option<&Arc<Piece>> {
        let mut passes = self.passes.iter().filter(|pass| overlaps(&pass.wanted, Span::one(offset)));
        passes.find_map(|pass| pass.lane.get(offset))
    }

    pub fn is_empty(&self) -> bool {
        self.passes.is_empty()
    }

    pub fn clear(&mut self) {
        self.passes.clear();
    }

    pub fn on_read(&mut self, cx: &Context, chunk: Chunk) {
        let Some(Pass { lane, wanted, .. }) = self.passes.iter_mut().find(|pass| pass.lane.expects(&chunk)) else {
            return;
        };
        lane.fill(cx, chunk);
        let records = |spans: &[Span]| spans.iter().map(|span| span.count()).sum::<u64>();
        let read = records(wanted) - records(&starting_at(wanted, lane.end().unwrap_or(0)));
        self.record_bytes = (lane.bytes() as u64).checked_div(read).or(self.record_bytes);
    }

    pub fn pump(&mut self, cx: &mut Context, name: &Name, unacked: &Unacked, ages: i64) {
        let Some(&soonest) = unacked.due.first() else { return self.clear() };
        self.passes.retain(|pass| soonest <= pass.last && ages < pass.last.0.saturating_add(KEEP_MS));
        let bytes_max = cx.limits.read_ahead_bytes / PASSES;
        // If forwarding is far behind, a pass would expire unused.
        if ages < soonest.0.saturating_add(KEEP_MS)
            && let Some(first) = self.uncovered(unacked, ages).filter(|(due, _)| due.saturating_sub(LEAD_MS) <= ages)
        {
            let fitting = bytes_max as u64 * 3 / 4 / self.record_bytes.unwrap_or(RECORD_BYTES_GUESS).max(1);
            self.passes.push_back(Pass::new(unacked, first, fitting.min(cx.limits.forward_records).max(1)));
        }
        // The forwarder reads what does not fit.
        for Pass { lane, wanted, .. } in &mut self.passes {
            let from = lane.end().unwrap_or(0);
            if lane.can_read(cx) && lane.bytes() <= bytes_max && wanted.last().is_some_and(|span| span.last >= from) {
                lane.read(cx, name, starting_at(wanted, from), false, Detail::Records);
            }
        }
    }

    /// The first timer of the next pass, if there is room for one.
    fn uncovered(&self, unacked: &Unacked, ages: i64) -> Option<Position> {
        let covered = self.passes.iter().map(|pass| pass.last).fold((ages, Offset::MAX), Position::max);
        let mut later = unacked.due.range((Bound::Excluded(covered), Bound::Unbounded));
        later.next().copied().filter(|_| self.passes.len() < PASSES)
    }

    /// The next time after `ages` at which a pass begins or expires.
    pub fn next_change(&self, unacked: &Unacked, ages: i64) -> i64 {
        let begin = self.uncovered(unacked, ages).map(|(due, _)| due.saturating_sub(LEAD_MS));
        let expiries = self.passes.iter().map(|pass| pass.last.0.saturating_add(KEEP_MS));
        expiries.chain(begin).filter(|time| *time > ages).fold(NEVER, i64::min)
    }

    /// When a pause after a failed read ends.
    pub fn deadline(&self, clock: i64) -> i64 {
        self.passes.iter().map(|pass| pass.lane.deadline(clock)).fold(NEVER, i64::min)
    }
}

impl Pass {
    fn new(unacked: &Unacked, first: Position, records: u64) -> Self {
        let (mut spans, mut last, mut left) = (Vec::new(), first, records);
        for &(due, offset) in unacked.due.range(first..=(first.0.saturating_add(SPAN_MS), Offset::MAX)) {
            let count = unacked.at(offset).map_or(1, |entry| entry.span.count()).min(left);
            last = (due, offset + count.cast_signed() - 1);
            spans.push(Span::new(offset, last.1));
            left -= count;
            if left == 0 {
                break;
            }
        }
        Self { lane: Lane::default(), wanted: merged(spans), last }
    }
}

/// The parts of the ascending `spans` from this offset on.
pub fn starting_at(spans: &[Span], from: Offset) -> Vec<Span> {
    let rest = &spans[spans.partition_point(|span| span.last < from)..];
    rest.iter().map(|span| Span::new(span.first.max(from), span.last)).collect()
}
