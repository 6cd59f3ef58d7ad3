//! One subscription on one partition: its consumers, and what happens after each event.

mod acks;
mod assign;
mod operator;
mod rescan;
mod round;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use esker_types::{Offset, Rule};

use self::rescan::Pass;
use self::round::Round;
use super::api::{Acquire, Leaving, Member, Name, Refusal, Span};
use super::blocked::Gate;
use super::consumers::Consumers;
use super::context::{Context, NEVER};
use super::event::{Delivery, Event, Purpose};
use super::forward::{Forwarder, Source};
use super::key_map::KeyMap;
use super::scan::{Chunk, Detail};
use super::settings::{Mode, Settings};
use super::state::{State, Write};
use super::status::{Counters, Reason};
use super::unacked::{Entry, Stage};
use super::window::Window;
use crate::machine::Seq;

/// How long the leases of a lost connection wait for its member.
const LOST_MS: i64 = 1_000;
/// How long leases from the log wait for their member to find the new leader.
const INHERITED_MS: i64 = 10_000;
/// The read-ahead is refilled for this long after a delivery, and freed after `UNUSED_MS` without a delivery or a read.
const ACTIVE_MS: i64 = 1_000;
const UNUSED_MS: i64 = 5_000;
const HOUR_MS: i64 = 3_600_000;

pub struct Subscription {
    name: Name,
    pub state: State,
    settings: Settings,
    consumers: Consumers,
    window: Window,
    pub dead_letters: Forwarder,
    pass: Option<Pass>,
    /// Keys with acks that are not committed: the consumer that may still get their records, and the last such append (S15).
    cooling: KeyMap<(Member, Seq)>,
    cooled: VecDeque<(Seq, u64)>,
    pub counters: Counters,
    /// Why the last round of deliveries ended.
    reason: Reason,
    /// New records wait for the credit of a key's consumer, at most until this time.
    credit_deadline: Option<i64>,
    delivered_at: i64,
    read_at: i64,
    /// The log start that the state was last cut to.
    log_start: Offset,
}

impl Subscription {
    pub fn new(cx: &Context, name: Name, state: State, settings: Settings) -> Self {
        let mut new = Self {
            name,
            state,
            settings,
            consumers: Consumers::default(),
            window: Window::default(),
            dead_letters: Forwarder::new(Purpose::DeadLetter),
            pass: None,
            cooling: KeyMap::default(),
            cooled: VecDeque::new(),
            counters: Counters::default(),
            reason: Reason::Loading,
            credit_deadline: None,
            delivered_at: 0,
            read_at: 0,
            log_start: 0,
        };
        new.rebase(cx);
        new.inherit(cx);
        new
    }

    /// If the previous leader's clock was ahead, its redeliveries keep their delay instead of their time.
    fn rebase(&mut self, cx: &Context) {
        let ahead = self.state.consumed_ms.saturating_sub(cx.clock);
        if ahead <= 0 {
            return;
        }
        self.state.consumed_ms = cx.clock;
        let is_delayed = |entry: &Entry| matches!(entry.stage, Stage::Due(at) if at > cx.clock);
        for mut entry in self.state.unacked.take_if(Span::new(0, Offset::MAX - 1), is_delayed) {
            if let Stage::Due(at) = &mut entry.stage {
                *at = at.saturating_sub(ahead).max(cx.clock);
            }
            self.state.unacked.put(entry);
        }
    }

    /// The stage of a record that is delivered after `delay_ms`. The state notes the clock for [`Self::rebase`].
    fn due_after(&mut self, cx: &Context, delay_ms: i64) -> Stage {
        self.state.consumed_ms = self.state.consumed_ms.max(cx.clock);
        Stage::Due(cx.clock.saturating_add(delay_ms))
    }

    /// Leases from the log restart, since the time without a leader is not their holder's fault (S12).
    fn inherit(&mut self, cx: &Context) {
        let lease_ms = i64::from(self.settings.lease_ms);
        for mut entry in self.state.unacked.take_if(Span::new(0, Offset::MAX - 1), |entry| entry.lease().is_some()) {
            if let Stage::Leased(lease) = &mut entry.stage {
                lease.until = NEVER;
                if cx.holds(Rule::QueueLeaseHasDeadline) {
                    lease.until = cx.clock + lease_ms;
                    let leaves = (cx.clock + lease_ms.min(INHERITED_MS), Leaving::Release);
                    self.consumers.entry(&lease.holder).leaves = Some(leaves);
                }
            }
            entry.key = entry.key.filter(|_| cx.holds(Rule::QueueLoadKeepsOrder));
            self.state.unacked.put(entry);
        }
    }

    pub fn configure(&mut self, settings: Settings) {
        if settings == self.settings {
            return;
        }
        let old = std::mem::replace(&mut self.settings, settings);
        let new = &self.settings;
        if (old.mode, &old.filter, old.read_committed) != (new.mode, &new.filter, new.read_committed) {
            (self.window, self.pass) = (Window::default(), None);
        }
        self.state.blocked.forget_gates();
    }

    pub fn join(&mut self, cx: &Context, member: &Member, session: u64) -> Result<(), Refusal> {
        if self.settings.mode == Mode::Exclusive
            && let Some(active) = self.consumers.active().filter(|active| *active != member)
        {
            return Err(Refusal::Exclusive(active.clone()));
        }
        let consumer = self.consumers.attach(cx, member)?;
        (consumer.session, consumer.records, consumer.bytes) = (Some(session), 0, 0);
        Ok(())
    }

    pub fn credit(
        &mut self,
        cx: &Context,
        member: &str,
        session: u64,
        records: u32,
        bytes: u64,
    ) -> Result<(), Refusal> {
        let consumer = self.consumers.all.get_mut(member).filter(|consumer| consumer.session == Some(session));
        let consumer = consumer.ok_or(Refusal::UnknownConsumer)?;
        consumer.records = consumer.records.saturating_add(records.into());
        consumer.bytes = consumer.bytes.saturating_add_unsigned(bytes);
        consumer.credited = cx.clock;
        Ok(())
    }

    pub fn leave(&mut self, cx: &mut Context, member: &Member, session: u64, leases: Leaving) {
        let Some(consumer) = self.consumers.all.get_mut(member) else { return };
        if consumer.session.is_some_and(|current| current != session) {
            return;
        }
        if leases == Leaving::Lost {
            (consumer.session, consumer.records, consumer.is_waiting) = (None, 0, false);
            consumer.leaves.get_or_insert((cx.clock + LOST_MS, leases));
        } else {
            self.remove_consumer(cx, member, leases);
        }
    }

    pub fn throttle(&mut self, cx: &Context, member: &Member, duration: Duration) {
        let Some(consumer) = self.consumers.all.get_mut(member) else { return };
        let until = cx.clock + millis(duration).min(HOUR_MS);
        // Overlapping throttles extend the leases only once.
        let longer = until - consumer.throttled_until.max(cx.clock);
        if longer <= 0 {
            return;
        }
        consumer.throttled_until = until;
        let held = |entry: &Entry| entry.lease().is_some_and(|lease| lease.holder == *member);
        for mut entry in self.state.unacked.take_if(Span::new(0, Offset::MAX - 1), held) {
            if let Stage::Leased(lease) = &mut entry.stage {
                lease.until = lease.until.saturating_add(longer);
            }
            self.state.unacked.put(entry);
        }
    }

    /// Includes [`Self::pump`].
    pub fn acquire(&mut self, cx: &mut Context, request: &Acquire) -> Result<Result<Delivery, Reason>, Refusal> {
        self.consumers.attach(cx, &request.member)?.is_waiting = false;
        let before = (self.state.next, self.state.blocked.changes);
        let delivery = self.run(cx, Some(request));
        // Two consumers that both find nothing must not wake each other for ever.
        if delivery.is_some() || before != (self.state.next, self.state.blocked.changes) {
            self.wake_waiting(cx);
        }
        self.consumers.entry(&request.member).is_waiting = delivery.is_none();
        Ok(delivery.ok_or_else(|| self.reason.clone()))
    }

    /// Does all that is possible now. Called after each event that concerns this subscription.
    pub fn pump(&mut self, cx: &mut Context) {
        self.run(cx, None);
        self.wake_waiting(cx);
    }

    fn run(&mut self, cx: &mut Context, pull: Option<&Acquire>) -> Option<Delivery> {
        self.expire(cx);
        self.follow_log_start(cx);
        self.cool(cx);
        let source = Source { name: &self.name, topic: self.settings.dead_letter_topic.as_ref(), due: 0 };
        self.dead_letters.copies = self.settings.dead_letter_copy;
        self.dead_letters.pump(cx, &mut self.state, &mut self.counters, &source);

        let mut round = Round::new(cx, self, pull);
        self.reason = self.assign(cx, &mut round);
        let pulled = round.finish(cx, &self.name, &mut self.consumers);
        self.wake_keys();
        self.read_ahead(cx);
        if cx.clock >= self.state.consumed_ms.saturating_add(HOUR_MS) && self.holds_retention_now() {
            self.state.consumed_ms = cx.clock;
            self.state.request_write(Write::Soon);
        }
        pulled
    }

    fn holds_retention_now(&self) -> bool {
        self.settings.holds_retention && self.consumers.attached().next().is_some()
    }

    pub fn on_read(&mut self, cx: &Context, chunk: Chunk) {
        if self.dead_letters.lane.expects(&chunk) {
            return self.dead_letters.lane.fill(cx, chunk);
        }
        self.read_at = cx.clock;
        self.window.fill(cx, chunk);
    }

    /// Whether a commit has freed a key.
    pub fn has_freed_keys(&self, cx: &Context) -> bool {
        self.cooled.front().is_some_and(|(seq, _)| *seq <= cx.committed)
    }

    /// When [`Self::pump`] is due without an event.
    pub fn deadline(&self, cx: &Context) -> i64 {
        let unacked = &self.state.unacked;
        let first = |times: &BTreeSet<(i64, Offset)>| times.first().map_or(NEVER, |(at, _)| *at);
        let ahead = |at: i64| if at > cx.clock { at } else { NEVER };
        let consumers = self.consumers.all.iter().map(|(member, consumer)| {
            consumer.expiry(|| unacked.held(member) > 0).min(ahead(consumer.throttled_until))
        });
        let times = [
            first(&unacked.leases),
            first(&unacked.due),
            ahead(cx.moving_until),
            self.credit_deadline.unwrap_or(NEVER),
            self.window.deadline(cx.clock),
            self.dead_letters.deadline(cx.clock),
            if self.window.bytes() > 0 { self.delivered_at.max(self.read_at) + UNUSED_MS } else { NEVER },
            if self.holds_retention_now() { self.state.consumed_ms.saturating_add(HOUR_MS) } else { NEVER },
        ];
        consumers.chain(times).fold(NEVER, i64::min)
    }

    /// What lies below the log start counts as acked (S16). Leases and dead letters run their course.
    fn follow_log_start(&mut self, cx: &Context) {
        let start = cx.bounds.start;
        if start > self.log_start {
            self.log_start = start;
            self.state.next = self.state.next.max(start);
            self.state.unacked.take_if(Span::new(0, start - 1), |entry| matches!(entry.stage, Stage::Due(_)));
            self.state.blocked.advance(0, start, self.state.next);
        }
    }

    /// Frees the keys whose acks are committed.
    fn cool(&mut self, cx: &Context) {
        while let Some((seq, key)) = self.cooled.pop_front_if(|(seq, _)| *seq <= cx.committed) {
            if self.cooling.get(key).is_some_and(|(_, last)| *last == seq) {
                self.cooling.remove(key);
                self.state.blocked.classify(key, Gate::Free);
            }
        }
    }

    /// The gates of blocked keys whose entries changed must be checked again.
    fn wake_keys(&mut self) {
        let State { unacked, blocked, .. } = &mut self.state;
        unacked.touched.drain(..).for_each(|key| blocked.classify(key, Gate::Free));
    }

    fn detail(&self) -> Detail {
        let needs_keys = self.settings.mode == Mode::Key || !self.state.blocked.is_empty();
        match needs_keys || self.settings.filter.is_some() {
            true => Detail::Keys(self.settings.filter.clone()),
            false => Detail::Nothing,
        }
    }

    fn read_ahead(&mut self, cx: &mut Context) {
        self.window.trim(self.state.start(), self.state.next, cx.limits.read_ahead_bytes);
        if cx.clock >= self.delivered_at.max(self.read_at) + UNUSED_MS {
            self.window.release();
        }
        let is_needed = match self.reason {
            Reason::Reading { .. } | Reason::ReadFailed { .. } => true,
            Reason::NoCredit if self.consumers.all.values().any(|consumer| consumer.is_waiting) => true,
            _ => cx.clock < self.delivered_at + ACTIVE_MS,
        };
        let (from, committed) = (self.window.ahead.end().unwrap_or(self.state.next), self.settings.read_committed);
        let (end, ahead) = (cx.readable(committed), &self.window.ahead);
        if is_needed && from < end && ahead.bytes() < cx.limits.read_ahead_bytes && ahead.can_read(cx) {
            let detail = self.detail();
            self.window.ahead.read(cx, &self.name, vec![Span::new(from, end - 1)], committed, detail);
        }
    }

    /// Tells waiting pull consumers that an `Acquire` may succeed.
    fn wake_waiting(&mut self, cx: &mut Context) {
        if self.room() == 0 || cx.clock < cx.moving_until {
            return;
        }
        let State { unacked, blocked, next, .. } = &self.state;
        let has_new = self.window.ahead.get(*next).is_some() && self.limit(cx).is_none();
        let for_all = has_new || !unacked.ready.is_empty() || !blocked.free.is_empty() || self.pass.is_some();
        for (member, consumer) in &mut self.consumers.all {
            let is_awake = consumer.is_waiting && consumer.throttled_until <= cx.clock;
            if is_awake && (for_all || blocked.bound_to(member).is_some()) {
                consumer.is_waiting = false;
                consumer.seen = cx.clock;
                cx.events.push(Event::Ready { subscription: self.name.clone(), member: member.clone() });
            }
        }
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(NEVER)
}
