//! All queues of one partition as the host sees them: loading, time, appends and events.

mod requests;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use esker_types::{AllRules, Epoch, Offset, Rule, Rules, Time};

use super::api::{Name, Request, Response};
use super::context::{Context, NEVER};
use super::event::Event;
use super::record::{self, Key};
use super::settings::Limits;
use super::state::{State, Write};
use super::subscription::Subscription;
use super::timer::Timers;
use crate::machine::{Effect, KeyedRecord, Machine, Out, PIECE, ReplayError, Seq, Snapshot, Ticket};

/// Retention may delete only below this offset (S14). `floor` is the last [`Response::Floor`] under the current leadership.
pub fn retention_limit<R: Rules>(has_state_topic: bool, floor: Option<Offset>) -> Offset {
    let unknown = if has_state_topic && R::holds(Rule::QueueRetentionWaits) { 0 } else { Offset::MAX };
    floor.unwrap_or(unknown)
}

enum Queue {
    /// Loaded, but no `Configure` has listed it yet.
    Unconfigured(Box<State>),
    Subscription(Box<Subscription>),
    Timers(Box<Timers>),
}

struct Slot {
    queue: Queue,
    /// Its deadline and its size after its last event.
    wake: i64,
    bytes: usize,
    /// Records were lost after its last full record, so later deltas do not apply.
    is_stale: bool,
}

pub struct QueueMachine {
    cx: Context,
    out: Out<Response>,
    /// The timers have the empty name.
    queues: BTreeMap<Name, Slot>,
    bytes: usize,
    is_configured: bool,
    has_replayed: bool,
    has_lost: bool,
    snapshot: Snapshot<Name>,
    needs_snapshot: bool,
    /// The first event's monotonic and wall time; `Context::clock` follows from them.
    anchor: Option<(Time, i64)>,
    /// How far `ages` was from the clock at the last tick.
    ages_skew: Option<i64>,
    /// The waiting `Request::Events`.
    listener: Option<Ticket>,
    held: VecDeque<(Seq, Event)>,
}

impl Queue {
    fn state(&self) -> &State {
        match self {
            Self::Unconfigured(state) => state,
            Self::Subscription(subscription) => &subscription.state,
            Self::Timers(timers) => &timers.state,
        }
    }

    fn state_mut(&mut self) -> &mut State {
        match self {
            Self::Unconfigured(state) => state,
            Self::Subscription(subscription) => &mut subscription.state,
            Self::Timers(timers) => &mut timers.state,
        }
    }
}

impl QueueMachine {
    pub fn new(limits: Limits) -> Self {
        Self::with_rules::<AllRules>(limits)
    }

    /// For the simulator.
    pub fn with_rules<R: Rules>(limits: Limits) -> Self {
        Self {
            cx: Context::new(limits, R::holds),
            out: Out::default(),
            queues: BTreeMap::new(),
            bytes: 0,
            is_configured: false,
            has_replayed: false,
            has_lost: false,
            snapshot: Snapshot::Idle,
            needs_snapshot: false,
            anchor: None,
            ages_skew: None,
            listener: None,
            held: VecDeque::new(),
        }
    }

    /// After the replay: the log is empty or has lost records, so the bucket may know more.
    pub fn needs_copy(&self) -> bool {
        self.has_lost || !self.has_replayed
    }

    /// Before `start`: takes from a [`Response::Copy`] what the log does not have in a newer form (S17).
    ///
    /// # Errors
    /// The backup is damaged or from a newer release. Nothing is changed.
    pub fn restore(&mut self, copy: &[u8]) -> Result<(), ReplayError> {
        for (name, state) in record::parse_backup(copy)? {
            let is_older = |slot: &Slot| {
                let known = slot.queue.state();
                slot.is_stale && (known.id, known.changes) < (state.id, state.changes)
            };
            if self.queues.get(&name).is_none_or(is_older) {
                self.insert(name, Queue::Unconfigured(Box::new(state)));
            }
        }
        self.has_lost = true;
        Ok(())
    }

    /// The number of subscriptions, counting the timers as one, and about how many bytes their state has in the log.
    pub fn size(&self) -> (usize, usize) {
        (self.queues.len(), self.bytes)
    }

    fn insert(&mut self, name: Name, queue: Queue) {
        self.remove(&name);
        self.queues.insert(name, Slot { queue, wake: NEVER, bytes: 0, is_stale: false });
    }

    fn remove(&mut self, name: &str) -> Option<Queue> {
        let slot = self.queues.remove(name)?;
        self.bytes -= slot.bytes;
        Some(slot.queue)
    }

    fn set_time(&mut self, now: Time, wall: i64) {
        let (since, base) = *self.anchor.get_or_insert((now, wall));
        let cx = &mut self.cx;
        (cx.clock, cx.wall) = (base + i64::try_from(now.since(since).as_millis()).unwrap_or(0), wall);
        cx.ages = self.ages_skew.map(|skew| (cx.clock + skew).min(wall));
    }

    /// Lets a queue do what it can, then appends what it must.
    fn pump(&mut self, name: &Name) {
        match self.queues.get_mut(name).map(|slot| &mut slot.queue) {
            Some(Queue::Subscription(subscription)) => subscription.pump(&mut self.cx),
            Some(Queue::Timers(timers)) => timers.pump(&mut self.cx),
            Some(Queue::Unconfigured(_)) | None => {}
        }
        self.settle(name);
    }

    fn pump_all(&mut self, wanted: impl Fn(&Slot) -> bool) {
        let names: Vec<Name> =
            self.queues.iter().filter(|(_, slot)| wanted(slot)).map(|(name, _)| name.clone()).collect();
        names.iter().for_each(|name| self.pump(name));
    }

    /// Ends the event for one queue.
    fn settle(&mut self, name: &Name) {
        let Some(slot) = self.queues.get_mut(name) else { return };
        slot.wake = match &slot.queue {
            Queue::Subscription(subscription) => subscription.deadline(&self.cx),
            Queue::Timers(timers) => timers.deadline(&self.cx),
            Queue::Unconfigured(_) => NEVER,
        };
        let state = slot.queue.state_mut();
        self.bytes = self.bytes - slot.bytes + state.bytes();
        slot.bytes = state.bytes();
        if state.must_write() {
            self.out.may_wait = state.write != Write::Now;
            self.out.put_raw(record::update(name, state, self.cx.holds(Rule::QueueNextWithUnacked)));
        }
        self.flush();
    }

    /// Appends the changes that were waiting for the next append, such as leases.
    fn write_changes(&mut self) {
        for (name, slot) in &mut self.queues {
            let state = slot.queue.state_mut();
            if state.is_dirty() {
                self.out.put_raw(record::update(name, state, self.cx.holds(Rule::QueueNextWithUnacked)));
                self.out.split(PIECE);
            }
        }
        self.flush();
    }

    fn flush(&mut self) {
        self.out.flush();
        let cx = &mut self.cx;
        if cx.is_full && self.bytes < cx.limits.state_bytes {
            self.queues.values_mut().for_each(|slot| slot.wake = cx.clock);
        }
        (cx.appending, cx.is_full) = (self.out.appended + 1, self.bytes >= cx.limits.state_bytes);
        self.held.extend(cx.after_commit.drain(..).map(|event| (self.out.appended, event)));
    }

    /// Ends an event.
    fn finish(&mut self) {
        self.flush();
        self.snapshot();
        self.cx.appending = self.out.appended + 1;
        while let Some((_, event)) = self.held.pop_front_if(|(seq, _)| *seq <= self.out.committed) {
            self.cx.events.push(event);
        }
        if let Some(ticket) = self.listener.take_if(|_| !self.cx.events.is_empty()) {
            self.out
                .at_once(Effect::Answer { ticket, response: Response::Events(std::mem::take(&mut self.cx.events)) });
        }
    }

    /// Writes a full record of every queue, so that the log can be trimmed.
    fn snapshot(&mut self) {
        let is_due = self.out.since_snapshot > self.cx.limits.snapshot_bytes.max(2 * self.bytes);
        let (queues, with_leases) = (&mut self.queues, self.cx.holds(Rule::QueueNextWithUnacked));
        let is_due = std::mem::take(&mut self.needs_snapshot) || is_due;
        self.snapshot.step(&mut self.out, is_due, record::barrier, |out, done| {
            let mut bytes = 0;
            for (name, slot) in
                queues.range_mut::<Name, _>((done.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
            {
                let state = slot.queue.state_mut();
                state.needs_full = true;
                let record = record::update(name, state, with_leases);
                bytes += record.len();
                out.split(0);
                out.put_raw(record);
                if bytes >= PIECE {
                    return Some(name.clone());
                }
            }
            None
        });
    }
}

impl Machine for QueueMachine {
    type Request = Request;
    type Response = Response;

    fn barrier(&self) -> KeyedRecord {
        record::barrier()
    }

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ReplayError> {
        self.out.since_snapshot += key.len() + value.map_or(0, <[u8]>::len);
        match (Key::parse(key)?, value) {
            (Key::Barrier, _) | (Key::Delta(_), None) => return Ok(()),
            (Key::Full(name), Some(value)) => self.insert(name, Queue::Unconfigured(Box::new(record::full(value)?))),
            (Key::Full(name), None) => drop(self.remove(&name)),
            // The log can start between the full records of a snapshot: deltas before a queue's own are obsolete.
            (Key::Delta(name), Some(value)) => {
                if let Some(slot) = self.queues.get_mut(&name).filter(|slot| !slot.is_stale) {
                    record::apply(slot.queue.state_mut(), value)?;
                }
            }
        }
        self.has_replayed = true;
        Ok(())
    }

    fn on_loss(&mut self) {
        self.has_lost = true;
        self.queues.values_mut().for_each(|slot| slot.is_stale = true);
    }

    fn start(&mut self, _: Time, _: Epoch) {
        for slot in self.queues.values_mut() {
            let state = slot.queue.state_mut();
            state.needs_full = self.has_lost;
            slot.bytes = state.bytes();
        }
        self.bytes = self.queues.values().map(|slot| slot.bytes).sum();
    }

    fn request(&mut self, now: Time, wall: i64, ticket: Ticket, request: Request) {
        self.set_time(now, wall);
        self.handle(ticket, request);
        self.finish();
    }

    fn on_committed(&mut self, seq: Seq) {
        self.out.on_committed(seq);
        self.cx.committed = self.out.committed;
        // A key that is free now is served at the next tick: leases must not be dated by the clock of an earlier event.
        for slot in self.queues.values_mut() {
            if matches!(&slot.queue, Queue::Subscription(subscription) if subscription.has_freed_keys(&self.cx)) {
                slot.wake = self.cx.clock;
            }
        }
        self.finish();
    }

    fn deadline(&self) -> Time {
        let Some((since, base)) = self.anchor.filter(|_| self.ages_skew.is_some()) else { return Time::ZERO };
        let wake = self.queues.values().map(|slot| slot.wake).fold(self.cx.ticked + IDLE_TICK_MS, i64::min);
        since + Duration::from_millis(wake.saturating_sub(base).max(0).unsigned_abs())
    }

    fn tick(&mut self, now: Time, wall: i64, ages: i64) {
        let is_first = self.ages_skew.is_none();
        self.set_time(now, wall);
        (self.ages_skew, self.cx.ages) = (Some(ages - self.cx.clock), Some(ages));
        let clock = self.cx.clock;
        self.cx.ticked = clock;
        self.pump_all(|slot| is_first || slot.wake <= clock);
        self.finish();
    }

    fn poll(&mut self) -> Option<Effect<Response>> {
        self.out.poll()
    }
}

/// An idle machine still follows `ages`, by which abandoned subscriptions release retention.
const IDLE_TICK_MS: i64 = 600_000;
