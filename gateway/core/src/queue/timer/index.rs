//! The time index: timers that do not fit into the state are kept in blocks, as control records of the timer topic itself.
//!
//! When too many timers are resident, the latest are written to blocks, sorted by time. A block is read back before its first
//! time. That can make others the latest, which are written again in narrower blocks: this merges overlapping blocks.

use std::collections::BTreeSet;

use esker_types::{Offset, Rule};
use esker_wire::batch::Batch;

use super::headers::{Instruction, Schedule, When};
use super::timers::{apply, interpret};
use crate::machine::ReplayError;
use crate::queue::api::{Name, Span};
use crate::queue::codec::{Reader, Writer};
use crate::queue::context::{Context, NEVER};
use crate::queue::event::{Event, JobId};
use crate::queue::record::{put_entries, take_entries};
use crate::queue::scan::{Content, Detail};
use crate::queue::settings::TimerSettings;
use crate::queue::state::{Block, Decision, State, Write};
use crate::queue::status::{Counters, Reason};
use crate::queue::unacked::{Entry, Stage, Unacked};
use crate::queue::window::Lane;

/// The type of the control record that holds a block.
pub const BLOCK_TYPE: i16 = 1_000;

/// Blocks that are written together.
const RUN: usize = 4;
/// How long before its first time a block may be read.
const AHEAD_MS: i64 = 60_000;
const FAILED_PAUSE_MS: i64 = 500;

#[derive(Default)]
pub struct Index {
    pub lane: Lane,
    /// The blocks of the state by first time, and the lowest offset in any. None: to be computed.
    order: Option<(BTreeSet<(i64, Offset)>, Offset)>,
    writing: Vec<(JobId, Vec<Entry>)>,
    loading: Option<Loading>,
    /// Decisions that have no timer if they remain when the blocks up to this offset have been read.
    sweep: Option<(Offset, BTreeSet<Offset>)>,
    /// This block is not worth reading before `Unacked::removals` has reached this number.
    postponed: Option<(Offset, u64)>,
    paused_until: i64,
    error: Option<String>,
}

struct Loading {
    offset: Offset,
    block: Block,
    /// The block is lost. Its timers are collected from the topic: the offsets to read, and what was found so far.
    rebuild: Option<(std::ops::Range<Offset>, Unacked)>,
}

fn time(entry: &Entry) -> i64 {
    match entry.stage {
        Stage::Due(at) | Stage::Prepared { check: at, .. } => at,
        Stage::Leased(_) | Stage::Rejected { .. } => NEVER,
    }
}

fn resident(state: &State) -> usize {
    state.unacked.due.len() + state.unacked.checks.len()
}

impl Index {
    /// No timer may be added before some are written to blocks.
    pub fn is_crowded(cx: &Context, state: &State) -> bool {
        resident(state) >= cx.limits.resident_timers + RUN * cx.limits.block_timers
    }

    pub fn is_writing(&self) -> bool {
        !self.writing.is_empty()
    }

    pub fn unavailable(&self, cx: &Context) -> Option<Reason> {
        self.error.clone().map(|error| Reason::TargetUnavailable { topic: cx.topic.clone(), error })
    }

    pub fn deadline(&self, clock: i64) -> i64 {
        self.lane.deadline(clock).min(if self.paused_until > clock { self.paused_until } else { NEVER })
    }

    /// The next time after `ages` at which a block can become worth reading.
    pub fn next_load(&self, state: &State, ages: i64) -> i64 {
        let first = match &self.order {
            Some((order, _)) => order.first().map(|(first_due, _)| *first_due),
            None => state.blocks.map.values().map(|block| block.first_due).min(),
        };
        first.map(|first| first.saturating_sub(AHEAD_MS)).filter(|time| *time > ages).unwrap_or(NEVER)
    }

    fn order(&mut self, state: &State) -> &mut (BTreeSet<(i64, Offset)>, Offset) {
        self.order.get_or_insert_with(|| {
            let blocks = &state.blocks.map;
            let lowest = blocks.values().map(|block| block.offsets.first).min();
            (blocks.iter().map(|(offset, block)| (block.first_due, *offset)).collect(), lowest.unwrap_or(Offset::MAX))
        })
    }

    /// Keeps a decision about a timer that is not resident, if a block can have it.
    pub fn defer(&mut self, state: &mut State, target: Offset, decision: Decision) {
        if target >= self.order(state).1 && state.decisions.map.get(&target).is_none_or(|known| *known < decision) {
            state.decisions.set(target, Some(decision));
            if let Some((_, unmatched)) = &mut self.sweep {
                unmatched.remove(&target);
            }
        }
    }

    pub fn pump(
        &mut self,
        cx: &mut Context,
        name: &Name,
        state: &mut State,
        settings: &TimerSettings,
        counters: &mut Counters,
    ) {
        loop {
            if Self::is_crowded(cx, state) && !self.is_writing() && self.paused_until <= cx.clock {
                self.write(cx, name, state);
            }
            let Some(mut loading) = self.loading.take().or_else(|| self.choose(cx, state)) else { return };
            match self.load(cx, name, state, settings, &mut loading) {
                Some(entries) => self.absorb(cx, state, counters, &loading, entries),
                None => {
                    self.loading = Some(loading);
                    return;
                }
            }
        }
    }

    fn write(&mut self, cx: &mut Context, name: &Name, state: &mut State) {
        let (unacked, count) = (&state.unacked, RUN * cx.limits.block_timers);
        let latest = [&unacked.due, &unacked.checks].into_iter().flat_map(|times| {
            let entries = times.iter().rev().filter_map(|(_, first)| unacked.at(*first));
            entries.filter(|entry| !state.is_in_intent(entry.span)).take(count)
        });
        let mut latest: Vec<Entry> = latest.cloned().collect();
        latest.sort_unstable_by_key(|entry| (time(entry), entry.span.first));
        for entries in latest[latest.len().saturating_sub(count)..].chunks(cx.limits.block_timers) {
            let mut value = Writer::versioned();
            put_entries(&mut value, entries);
            let job = cx.job(name);
            cx.events.push(Event::Index { job, batch: Batch::control(BLOCK_TYPE, cx.wall, &value.0) });
            self.writing.push((job, entries.to_vec()));
            if !cx.holds(Rule::TimerBlockCommitted) {
                entries.iter().for_each(|entry| drop(state.unacked.take(entry.span)));
                state.request_write(Write::Now);
            }
        }
    }

    /// The timers leave the state in the append that names their block (S10).
    pub fn on_written(&mut self, cx: &Context, state: &mut State, job: JobId, offset: Result<Offset, String>) {
        let Some(at) = self.writing.iter().position(|(awaited, _)| *awaited == job) else { return };
        let (_, entries) = self.writing.swap_remove(at);
        self.error = offset.as_ref().err().cloned();
        let Ok(offset) = offset else {
            self.paused_until = cx.clock + FAILED_PAUSE_MS;
            return;
        };
        // If one was forwarded meanwhile, the block is garbage.
        let is_unchanged = |entry: &Entry| {
            let resident = state.unacked.at(entry.span.first).filter(|resident| resident.span.last >= entry.span.last);
            resident.is_some_and(|resident| resident.clipped(entry.span) == *entry) && !state.is_in_intent(entry.span)
        };
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        if cx.holds(Rule::TimerBlockCommitted) && !entries.iter().all(is_unchanged) {
            return;
        }
        let mut block = Block { first_due: time(first), last_due: time(last), offsets: first.span, records: 0 };
        for Entry { span, .. } in &entries {
            block.offsets = Span::new(block.offsets.first.min(span.first), block.offsets.last.max(span.last));
            block.records += span.count();
            state.unacked.take(*span);
        }
        let (order, lowest) = self.order(state);
        order.insert((block.first_due, offset));
        *lowest = block.offsets.first.min(*lowest);
        state.blocks.set(offset, Some(block));
        state.request_write(Write::Soon);
    }

    /// The block to read next.
    fn choose(&mut self, cx: &Context, state: &mut State) -> Option<Loading> {
        self.sweep(cx, state);
        let (ages, &(first_due, soonest)) = (cx.ages?, self.order(state).0.first()?);
        if Self::is_crowded(cx, state) || self.is_writing() {
            return None;
        }
        let is_due = first_due <= ages + AHEAD_MS && self.is_among_soonest(cx, state, soonest, first_due);
        let swept = || {
            self.sweep.as_ref().and_then(|(last, _)| state.blocks.map.keys().next().copied().filter(|at| at <= last))
        };
        let offset = is_due.then_some(soonest).or_else(swept)?;
        self.lane.clear();
        Some(Loading { offset, block: *state.blocks.map.get(&offset)?, rebuild: None })
    }

    /// Whether the timers up to `first_due` fill less than half of the resident ones' space. A block that was just written has all
    /// of it before it, so it is not read back before half of those are forwarded.
    fn is_among_soonest(&mut self, cx: &Context, state: &State, block: Offset, first_due: i64) -> bool {
        let Unacked { due, checks, removals, .. } = &state.unacked;
        if self.postponed.is_some_and(|(postponed, until)| postponed == block && *removals < until) {
            return false;
        }
        let sooner: usize = [due, checks].iter().map(|times| times.range(..=(first_due, Offset::MAX)).count()).sum();
        let excess = sooner.checked_sub(cx.limits.resident_timers / 2);
        // Counting is too slow to repeat at every event.
        self.postponed = excess.map(|excess| (block, removals + excess.max(cx.limits.block_timers / 4) as u64));
        excess.is_none()
    }

    /// Decisions about timers that no block has would stay for ever. When there are too many, all blocks are read once.
    fn sweep(&mut self, cx: &Context, state: &mut State) {
        let (oldest, newest) = (state.blocks.map.keys().next().copied(), state.blocks.map.keys().next_back().copied());
        if self.sweep.is_none() && (state.decisions.map.len() >= cx.limits.decisions || oldest.is_none()) {
            self.sweep = Some((newest.unwrap_or(-1), state.decisions.map.keys().copied().collect()));
        }
        if let Some((_, unmatched)) = self.sweep.take_if(|(last, _)| oldest.is_none_or(|oldest| oldest > *last)) {
            for target in unmatched {
                state.decisions.set(target, None);
            }
        }
    }

    /// The timers of the block, once they are read.
    fn load(
        &mut self,
        cx: &mut Context,
        name: &Name,
        state: &State,
        settings: &TimerSettings,
        loading: &mut Loading,
    ) -> Option<Vec<Entry>> {
        let Loading { offset, block, rebuild } = loading;
        if rebuild.is_none() {
            let Some(piece) = self.lane.get(*offset) else {
                self.lane.read(cx, name, vec![Span::one(*offset)], false, Detail::Timers);
                return None;
            };
            if let Content::Block(value) = &piece.content
                && let Ok(entries) = parse_block(value)
                && entries
                    .iter()
                    .all(|entry| entry.span.last < state.next && entry.key.is_none() && entry.lease().is_none())
            {
                return Some(entries);
            }
            self.lane.clear();
        }
        // Cancels and confirms can be anywhere after the block's records.
        let (unread, found) = rebuild.get_or_insert_with(|| (block.offsets.first..state.next, Unacked::default()));
        while unread.start < unread.end {
            let Some(piece) = self.lane.get(unread.start).cloned() else {
                if self.lane.can_read(cx) {
                    self.lane.clear();
                    self.lane.read(cx, name, vec![Span::new(unread.start, unread.end - 1)], true, Detail::Timers);
                }
                return None;
            };
            if let Content::Timers(records) = &piece.content {
                let ages = cx.ages.unwrap_or(cx.clock);
                for (offset, instruction) in records.iter().filter(|(offset, _)| unread.contains(offset)) {
                    let (decision, entry) = interpret(cx, settings, ages, *offset, instruction);
                    if let Some((target, decision)) = decision {
                        apply(found, target, decision, ages);
                    }
                    let entry = entry.filter(|entry| !entry.is_rejected() && may_hold(block, *offset, instruction));
                    entry.into_iter().for_each(|entry| found.put(entry));
                }
                found.dirty.clear();
            }
            unread.start = piece.end;
        }
        Some(found.iter().cloned().collect())
    }

    fn absorb(
        &mut self,
        cx: &Context,
        state: &mut State,
        counters: &mut Counters,
        loading: &Loading,
        entries: Vec<Entry>,
    ) {
        for entry in entries {
            for span in state.unacked.holes(entry.span) {
                state.unacked.put(entry.clipped(span));
            }
            let decided = state.decisions.map.range(entry.span.first..=entry.span.last);
            for (target, decision) in decided.map(|(target, decision)| (*target, *decision)).collect::<Vec<_>>() {
                state.decisions.set(target, None);
                counters.cancelled +=
                    u64::from(apply(&mut state.unacked, target, decision, cx.ages.unwrap_or(cx.clock)));
            }
        }
        // The lowest offset stays: a lower bound is enough.
        self.order(state).0.remove(&(loading.block.first_due, loading.offset));
        state.blocks.set(loading.offset, None);
        if state.blocks.map.is_empty() {
            self.order = None;
        }
        self.lane.clear();
    }
}

fn parse_block(value: &[u8]) -> Result<Vec<Entry>, ReplayError> {
    let mut input = Reader::versioned(value)?;
    let entries = take_entries(&mut input)?;
    input.end().map(|()| entries)
}

/// Whether a lost block can have had this record. Only a fixed time rules it out.
fn may_hold(block: &Block, offset: Offset, instruction: &Instruction) -> bool {
    let is_in_time = match instruction {
        Instruction::Schedule(Schedule { when: When::At(at), prepared: false, .. }) => {
            (block.first_due..=block.last_due).contains(at)
        }
        _ => true,
    };
    is_in_time && offset <= block.offsets.last
}
