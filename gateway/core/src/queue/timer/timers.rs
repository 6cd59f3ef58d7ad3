//! The timers of one partition: reads the topic, applies its headers, and forwards what is due.

use esker_metadata_core::mirror::TimersDone;
use esker_types::{Offset, Rule};

use super::headers::{Instruction, Schedule, When};
use super::index::Index;
use crate::queue::api::{Name, Span};
use crate::queue::context::{Context, NEVER};
use crate::queue::event::{Event, JobId, Purpose};
use crate::queue::forward::{Forwarder, Source};
use crate::queue::scan::{Chunk, Content, Detail, Piece};
use crate::queue::settings::TimerSettings;
use crate::queue::state::{Decision, State};
use crate::queue::status::{Cause, Counters, Limit, Pending, Reason, Status};
use crate::queue::unacked::{Entry, Stage, Unacked};
use crate::queue::window::Lane;

/// The machine looks at the clock at least this often while timers wait, since that clock can be corrected.
const LOOK_MS: i64 = 10_000;

pub struct Timers {
    name: Name,
    pub state: State,
    pub settings: TimerSettings,
    lane: Lane,
    pub index: Index,
    /// For timers, check-backs and dead letters.
    pub forwarders: [Forwarder; 3],
    pub counters: Counters,
    /// The log was read as far as it went at this time (S11).
    cleared: i64,
    fence: Option<Fence>,
    /// Why the reader stopped.
    reason: Reason,
}

/// The next value of `cleared`, and what it waits for.
enum Fence {
    Probing { time: i64, job: JobId },
    Reading { time: i64, end: Offset },
}

impl Timers {
    pub fn new(state: State, settings: TimerSettings) -> Self {
        Self {
            name: "".into(),
            state,
            settings,
            lane: Lane::default(),
            index: Index::default(),
            forwarders: [Purpose::Timer, Purpose::Check, Purpose::DeadLetter].map(Forwarder::new),
            counters: Counters::default(),
            cleared: i64::MIN,
            fence: None,
            reason: Reason::Loading,
        }
    }

    pub fn on_read(&mut self, cx: &Context, chunk: Chunk) {
        let lanes = self.forwarders.iter_mut().map(|forwarder| &mut forwarder.lane);
        let expecting = lanes.chain([&mut self.lane, &mut self.index.lane]).find(|lane| lane.expects(&chunk));
        match expecting {
            Some(lane) => lane.fill(cx, chunk),
            None => self.forwarders[0].preload.on_read(cx, chunk),
        }
    }

    pub fn on_probed(&mut self, cx: &Context, probe: JobId) {
        if let Some(Fence::Probing { time, job }) = self.fence
            && job == probe
        {
            self.fence = Some(Fence::Reading { time, end: cx.bounds.high_watermark });
        }
    }

    pub fn pump(&mut self, cx: &mut Context) {
        let Some(ages) = cx.ages.filter(|_| !self.settings.paused) else {
            self.reason = if self.settings.paused { Reason::Paused } else { Reason::Loading };
            return self.forwarders[0].preload.clear();
        };
        self.forwarders[0].counts_attempts = !self.settings.delays_ms.is_empty();
        self.forwarders[1].checks = (self.settings.checks, i64::from(self.settings.check_interval_ms.max(1)));
        // Each step can make room for another.
        let progress =
            |state: &State| (state.next, state.unacked.ranges(), state.blocks.map.len(), state.decisions.map.len());
        loop {
            let before = progress(&self.state);
            self.reason = self.read(cx, ages);
            self.index.pump(cx, &self.name, &mut self.state, &self.settings, &mut self.counters);
            self.clear(cx, ages);
            let settings = &self.settings;
            let topics = [Some(&settings.target), settings.check_topic.as_ref(), settings.dead_letter_topic.as_ref()];
            for (forwarder, topic) in self.forwarders.iter_mut().zip(topics) {
                let source = Source { name: &self.name, topic, due: self.cleared };
                forwarder.pump(cx, &mut self.state, &mut self.counters, &source);
            }
            if progress(&self.state) == before {
                return self.forwarders[0].preload.pump(cx, &self.name, &self.state.unacked, ages);
            }
        }
    }

    /// The earliest time of a resident timer or check-back after `time`.
    fn first_after(&self, time: i64) -> i64 {
        let Unacked { due, checks, .. } = &self.state.unacked;
        let after = (time.saturating_add(1), Offset::MIN);
        [due, checks].iter().filter_map(|times| times.range(after..).next()).map(|(at, _)| *at).fold(NEVER, i64::min)
    }

    /// Advances `cleared` if a timer waits for that.
    fn clear(&mut self, cx: &mut Context, ages: i64) {
        // Only forwarding frees a full index, so it cannot wait for the reader then.
        if self.reason == Reason::Limit(Limit::TimeIndex) || !cx.holds(Rule::TimerReadsFirst) {
            self.cleared = ages;
        }
        if let Some(Fence::Reading { time, end }) = self.fence
            && self.state.next >= end
        {
            (self.cleared, self.fence) = (time.max(self.cleared), None);
        }
        // After the clock was set back, the timers up to its former time need a wake-up and a probe again.
        self.cleared = self.cleared.min(ages);
        if self.fence.is_none() && self.first_after(self.cleared) <= ages {
            let job = cx.job(&self.name);
            self.fence = Some(Fence::Probing { time: ages, job });
            cx.events.push(Event::Probe { job });
        }
    }

    fn read(&mut self, cx: &mut Context, ages: i64) -> Reason {
        self.state.next = self.state.next.max(cx.bounds.start);
        let end = cx.readable(true);
        let mut stopped = None;
        while stopped.is_none() && self.state.next < end {
            stopped = match self.lane.get(self.state.next).cloned() {
                Some(piece) => self.read_piece(cx, &piece, ages),
                None => Some(self.lane.reason(self.state.next)),
            };
        }
        while self.lane.pop_before(self.state.next).is_some() {}
        let from = self.lane.end().unwrap_or(self.state.next);
        if from < end && self.lane.bytes() <= cx.limits.read_ahead_bytes / 2 {
            self.lane.read(cx, &self.name, vec![Span::new(from, end - 1)], true, Detail::Timers);
        }
        stopped.unwrap_or(match self.state.next < cx.bounds.high_watermark {
            true => Reason::OpenTransaction { offset: end },
            false => Reason::EndOfLog,
        })
    }

    fn read_piece(&mut self, cx: &Context, piece: &Piece, ages: i64) -> Option<Reason> {
        // The records that are being written to a block must not change.
        if self.index.is_writing() {
            return Some(Reason::Committing);
        }
        match &piece.content {
            Content::Timers(records) => {
                for (offset, instruction) in &records[records.partition_point(|(at, _)| *at < self.state.next)..] {
                    if let Some(reason) = self.obstacle(cx) {
                        return Some(reason);
                    }
                    self.counters.in_seconds += u64::from(instruction.looks_like_seconds());
                    let (decision, entry) = interpret(cx, &self.settings, ages, *offset, instruction);
                    if let Some((target, decision)) = decision {
                        self.decide(target, decision, ages);
                    }
                    self.state.next = offset + 1;
                    entry.into_iter().for_each(|entry| self.state.unacked.put(entry));
                }
            }
            Content::Batch(_) => {
                if let Some(reason) = self.obstacle(cx) {
                    return Some(reason);
                }
                let stage =
                    Stage::Rejected { cause: Cause::BadHeader, message: Some("the batch cannot be decoded".into()) };
                self.state.unacked.put(Entry {
                    span: Span::new(self.state.next, piece.end - 1),
                    count: 0,
                    key: None,
                    stage,
                });
            }
            _ => {}
        }
        self.state.next = piece.end;
        None
    }

    fn obstacle(&self, cx: &Context) -> Option<Reason> {
        let (state, limits) = (&self.state, &cx.limits);
        if state.blocks.map.len() >= limits.blocks {
            Some(Reason::Limit(Limit::TimeIndex))
        } else if state.unacked.rejected.len() as u64 >= limits.waiting {
            Some(Reason::Limit(Limit::Waiting))
        } else {
            (Index::is_crowded(cx, state) || state.decisions.map.len() >= 2 * limits.decisions)
                .then_some(Reason::Committing)
        }
    }

    fn decide(&mut self, target: Offset, decision: Decision, ages: i64) {
        if self.state.unacked.at(target).is_some() {
            self.counters.cancelled += u64::from(apply(&mut self.state.unacked, target, decision, ages));
        } else {
            self.index.defer(&mut self.state, target, decision);
        }
    }

    pub fn deadline(&self, cx: &Context) -> i64 {
        let Some(ages) = cx.ages.filter(|_| !self.settings.paused) else { return NEVER };
        // A probe or the reader ends the wait of timers that are due already.
        let timer = if self.fence.is_some() { NEVER } else { self.first_after(self.cleared) };
        let preload = self.forwarders[0].preload.next_change(&self.state.unacked, ages);
        let time = timer.min(preload).min(self.index.next_load(&self.state, ages));
        let until_look = (cx.ticked + LOOK_MS - cx.clock).max(0);
        let wake = if time == NEVER { NEVER } else { cx.clock + time.saturating_sub(ages).clamp(0, until_look) };
        let forwarders = self.forwarders.iter().map(|forwarder| forwarder.deadline(cx.clock));
        forwarders.chain([self.lane.deadline(cx.clock), self.index.deadline(cx.clock)]).fold(wake, i64::min)
    }

    /// The lowest offset that retention must keep. Records that arrive during a pause are timers too (R90).
    pub fn floor(&self, cx: &Context) -> Offset {
        if self.settings.paused && !cx.holds(Rule::PausedTimersHold) { Offset::MAX } else { self.state.floor() }
    }

    /// What a mirror of this partition need not forward. It depends on no clock.
    fn done(&self, cx: &Context) -> TimersDone {
        let State { unacked, blocks, next, .. } = &self.state;
        let times = blocks.map.values().map(|block| block.first_due).chain(unacked.due.first().map(|(at, _)| *at));
        TimersDone {
            index: cx.partition.cast_unsigned(),
            start: self.state.start(),
            next: *unacked.rejected.first().unwrap_or(next),
            due_before: times.min().filter(|_| cx.holds(Rule::MirroredTimersStay)).unwrap_or(NEVER),
        }
    }

    fn pending(&self, cx: &Context) -> Vec<Pending> {
        let Some(ages) = cx.ages.filter(|_| !self.settings.paused) else { return Vec::new() };
        let (State { unacked, blocks, next, .. }, [timers, checks, dead_letters]) = (&self.state, &self.forwarders);
        let pending = |work, progress, failure: Option<Reason>| {
            let reader = (self.reason != Reason::EndOfLog).then(|| self.reason.clone());
            let reason = failure.or_else(|| self.index.unavailable(cx)).or(reader).unwrap_or(Reason::Forwarding);
            Pending { work, progress, reason }
        };
        let mut all = Vec::from_iter(dead_letters.pending_dead_letters(&self.state));
        let indexed = blocks.map.values().map(|block| (block.first_due, block.offsets.first));
        if let Some((_, offset)) = indexed.chain(unacked.due.first().copied()).min().filter(|(at, _)| *at <= ages) {
            let failure = timers.failure(offset).or_else(|| self.index.lane.failure(offset));
            all.push(pending("due timers", (self.counters.forwarded + self.counters.missing).cast_signed(), failure));
        }
        if let Some(&(_, offset)) = unacked.checks.first().filter(|(at, _)| *at <= ages) {
            all.push(pending("check-backs", offset, checks.failure(offset)));
        }
        if *next < cx.readable(true) {
            all.push(pending("new timers", *next, None));
        }
        all
    }

    pub fn status(&self, cx: &Context) -> Status {
        let State { unacked, blocks, next, .. } = &self.state;
        let waiting = unacked.waiting + blocks.map.values().map(|block| block.records).sum::<u64>();
        let resident = [&unacked.due, &unacked.checks].into_iter().filter_map(|times| times.first().copied());
        let indexed = blocks.map.values().map(|block| (block.first_due, block.offsets.first));
        let soonest = resident.chain(indexed).min().map(|(at_ms, offset)| Reason::DueAt { offset, at_ms });
        let unavailable =
            self.forwarders.iter().find_map(Forwarder::unavailable).or_else(|| self.index.unavailable(cx));
        let reason = match &self.reason {
            Reason::Paused => Reason::Paused,
            Reason::EndOfLog => unavailable.or_else(|| soonest.clone()).unwrap_or(Reason::EndOfLog),
            reason => unavailable.unwrap_or_else(|| reason.clone()),
        };
        Status {
            subscription: None,
            start: self.state.start(),
            next: *next,
            backlog: (cx.bounds.high_watermark - next).max(0).unsigned_abs() + waiting + unacked.dead,
            in_flight: 0,
            waiting,
            rejected: unacked.dead,
            blocked_keys: 0,
            consumers: Vec::new(),
            reason,
            oldest: soonest,
            counters: self.counters,
            done: Some(self.done(cx)),
            pending: self.pending(cx),
        }
    }
}

/// What a record decides about an earlier one, and its own entry.
pub(super) fn interpret(
    cx: &Context,
    settings: &TimerSettings,
    ages: i64,
    offset: Offset,
    instruction: &Instruction,
) -> (Option<(Offset, Decision)>, Option<Entry>) {
    let entry = |count, stage| Some(Entry { span: Span::one(offset), count, key: None, stage });
    let Schedule { when, replaces, prepared } = match instruction {
        Instruction::Schedule(schedule) => *schedule,
        Instruction::Cancel(target) => return (Some((*target, Decision::Cancel)), None),
        Instruction::Confirm(target) => return (Some((*target, Decision::Confirm)), None),
        Instruction::Invalid(message) => {
            return (None, entry(0, Stage::Rejected { cause: Cause::BadHeader, message: Some(message.clone()) }));
        }
    };
    let cancel = replaces.map(|target| (target, Decision::Cancel));
    let is_done = |at| settings.done.as_ref().is_some_and(|done| offset < done.next && at < done.due_before);
    let due = match when {
        When::At(at) if !prepared && is_done(at) => return (cancel, None),
        When::At(at) => at,
        When::After(delay) => cx.delay_start(ages).saturating_add(delay),
        When::Default { .. } if settings.delays_ms.is_empty() => ages,
        // Not from the timestamp: a record that is produced again can carry its old one.
        When::Default { attempts } => match settings.delays_ms.get(attempts as usize) {
            Some(delay) => cx.delay_start(ages).saturating_add_unsigned(*delay),
            None => {
                let stage = Stage::Rejected { cause: Cause::DeliveryLimit, message: None };
                return (cancel, entry(attempts.saturating_add(1).try_into().unwrap_or(u16::MAX), stage));
            }
        },
    };
    let check = cx.delay_start(ages) + i64::from(settings.check_interval_ms);
    (cancel, entry(0, if prepared { Stage::Prepared { check, due } } else { Stage::Due(due) }))
}

/// True: a timer was cancelled.
pub(super) fn apply(unacked: &mut Unacked, target: Offset, decision: Decision, ages: i64) -> bool {
    if decision == Decision::Cancel {
        return !unacked.take_if(Span::one(target), |entry| !entry.is_rejected()).is_empty();
    }
    for entry in unacked.take_if(Span::one(target), |entry| matches!(entry.stage, Stage::Prepared { .. })) {
        if let Stage::Prepared { due, .. } = entry.stage {
            unacked.put(Entry { count: 0, stage: Stage::Due(due.max(ages)), ..entry });
        }
    }
    false
}
