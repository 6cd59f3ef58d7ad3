//! The deliveries that one event leads to: which consumers have credit, and what each of them gets.

use std::cmp::Reverse;
use std::sync::Arc;

use esker_types::Offset;
use esker_wire::batch::Batch;

use super::Subscription;
use crate::queue::api::{Acquire, DeliveryId, Member, Name, Span};
use crate::queue::blocked::Gate;
use crate::queue::consumers::Consumers;
use crate::queue::context::Context;
use crate::queue::cut::SharedBatch;
use crate::queue::event::{Delivery, Event, Leased};
use crate::queue::settings::Mode;
use crate::queue::status::Reason;

/// A pushed delivery is closed at this size, or at this many ranges.
const DELIVERY_BYTES: u64 = 1 << 20;
const DELIVERY_RANGES: usize = 4_096;

pub struct Round {
    pub takers: Vec<Taker>,
    /// Why there is no taker with credit.
    pub idle: Reason,
    /// The taker that was picked last.
    last: usize,
    /// The taker that got the last free key, and how many more it gets.
    run: (usize, i64),
}

/// A consumer that can get records in this round.
pub struct Taker {
    pub member: Member,
    /// None: it pulls, and gets one delivery.
    session: Option<u64>,
    records: i64,
    bytes: i64,
    /// It takes a batch to its end, even beyond `records`.
    whole_batches: bool,
    in_flight: u64,
    /// A record that it holds for a final attempt. A consumer that prefetches gets one at a time.
    pub final_attempt: Option<Offset>,
    pub prefetches: bool,
    lease_ms: u32,
    open: Delivery,
    /// Records in `open`, the most that it may have, and the size of its batches.
    taken: u64,
    cap: u64,
    stored: u64,
    closed: Vec<Delivery>,
}

impl Round {
    pub fn new(cx: &Context, subscription: &Subscription, pull: Option<&Acquire>) -> Self {
        let Subscription { consumers, settings, state, .. } = subscription;
        let mut round = Self { takers: Vec::new(), idle: Reason::NoConsumer, last: 0, run: (0, 0) };
        if cx.clock < cx.moving_until {
            return Self { idle: Reason::Moving, ..round };
        }
        let active = matches!(settings.mode, Mode::Failover | Mode::Exclusive).then(|| consumers.active()).flatten();
        let mut of_puller = None;
        for (member, consumer) in consumers.attached() {
            let pull = pull.filter(|pull| pull.member == *member);
            if let Some(active) = active.filter(|active| *active != member) {
                of_puller = pull.map(|_| Reason::Standby { active: active.clone() }).or(of_puller);
                continue;
            }
            if consumer.throttled_until > cx.clock {
                of_puller = pull.map(|_| Reason::Quota).or(of_puller);
                if round.idle == Reason::NoConsumer {
                    round.idle = Reason::Quota;
                }
                continue;
            }
            round.idle = Reason::NoCredit;
            let (records, bytes) = pull.map_or((consumer.records, consumer.bytes), |pull| {
                (pull.records.into(), i64::try_from(pull.bytes).unwrap_or(i64::MAX).max(1))
            });
            if records > 0 && bytes > 0 {
                let is_held = |offset: &Offset| {
                    state
                        .unacked
                        .at(*offset)
                        .and_then(|entry| entry.lease())
                        .is_some_and(|lease| lease.holder == *member)
                };
                round.takers.push(Taker {
                    member: member.clone(),
                    session: consumer.session.filter(|_| pull.is_none()),
                    records,
                    bytes,
                    whole_batches: pull.is_some_and(|pull| !pull.strict),
                    in_flight: state.unacked.held(member),
                    final_attempt: consumer.final_attempt.filter(is_held),
                    prefetches: consumer.session.is_some(),
                    lease_ms: settings.lease_ms,
                    open: Delivery::default(),
                    taken: 0,
                    cap: u64::MAX,
                    stored: 0,
                    closed: Vec::new(),
                });
            }
        }
        Self { idle: of_puller.unwrap_or(round.idle), ..round }
    }

    pub fn is_open(&self) -> bool {
        self.takers.iter().any(Taker::is_open)
    }

    /// The key's consumer, or else the one with the most credit.
    pub fn pick(&mut self, gate: &Gate, is_final: bool) -> Option<usize> {
        let able = self.takers.iter().enumerate();
        let mut able = able.filter(|(_, taker)| taker.is_open() && !(is_final && taker.final_attempt.is_some()));
        let (index, _) = match gate {
            Gate::Free => able.max_by_key(|(_, taker)| (taker.records, Reverse(taker.in_flight))),
            Gate::Bound(member) => able.find(|(_, taker)| taker.member == *member),
            Gate::Closed => None,
        }?;
        self.last = index;
        Some(index)
    }

    /// For a record without an ordering key: a batch is not spread over more consumers than necessary.
    pub fn pick_for(&mut self, batch: &Batch) -> Option<usize> {
        match self.takers.get(self.last) {
            Some(taker) if taker.is_open() && taker.ends_with(batch) => Some(self.last),
            _ => self.pick(&Gate::Free, false),
        }
    }

    /// For a record with an ordering key. Free keys of a batch go to one consumer until they have used an eighth of its credit,
    /// since consecutive records are cheaper to send and to ack.
    pub fn pick_keyed(&mut self, gate: &Gate, batch: &Batch) -> Option<usize> {
        if *gate != Gate::Free {
            return self.pick(gate, false);
        }
        let (index, left) = self.run;
        if left > 0 && self.takers[index].is_open() && self.takers[index].ends_with(batch) {
            self.run = (index, left - 1);
        } else {
            let index = self.pick(gate, false)?;
            self.run = (index, self.takers[index].records / 8 - 1);
        }
        Some(self.run.0)
    }

    /// Whether a consumer holds less than an eighth of what it has credit for, in records like those of `batch`.
    pub fn is_starving(&self, batch: &Batch) -> bool {
        let record_bytes = (batch.bytes().len() as u64).div_ceil(batch.count().max(1).into());
        self.takers.iter().filter(|taker| taker.is_open()).any(|taker| {
            taker.in_flight * 8 < taker.records.unsigned_abs().min(taker.bytes.unsigned_abs().div_ceil(record_bytes))
        })
    }

    /// Sends the pushed deliveries and returns the pulled one.
    pub fn finish(self, cx: &mut Context, name: &Name, consumers: &mut Consumers) -> Option<Delivery> {
        let mut pulled = None;
        for mut taker in self.takers {
            taker.close();
            let Some(consumer) = consumers.all.get_mut(&taker.member).filter(|_| !taker.closed.is_empty()) else {
                continue;
            };
            consumer.final_attempt = taker.final_attempt;
            let Some(session) = taker.session else {
                pulled = taker.closed.pop();
                continue;
            };
            (consumer.records, consumer.bytes) = (taker.records, taker.bytes);
            let member = &taker.member;
            let event =
                |delivery| Event::Deliver { subscription: name.clone(), member: member.clone(), session, delivery };
            cx.events.extend(taker.closed.into_iter().map(event));
        }
        pulled
    }
}

impl Taker {
    pub fn is_open(&self) -> bool {
        self.records > 0 && self.bytes > 0
    }

    fn ends_with(&self, batch: &Batch) -> bool {
        self.open.batches.last().is_some_and(|last| last.header().base_offset == batch.header().base_offset)
    }

    /// Adds the beginning of `leased`, which lies in `batch`, to a delivery of at most `cap` records. Returns what was added.
    /// None: this taker gets nothing more.
    pub fn add(
        &mut self,
        cx: &mut Context,
        leased: Leased,
        batch: &Arc<SharedBatch>,
        cap: u64,
    ) -> Option<(Span, DeliveryId)> {
        let size = batch.bytes().len() as u64;
        let is_too_large = self.session.is_none()
            && !self.ends_with(batch)
            && self.stored + size > self.bytes.unsigned_abs() + self.open.charged;
        if self.taken > 0 && (self.taken >= cap || is_too_large) {
            self.close();
        }
        if !self.is_open() {
            return None;
        }
        if self.taken == 0 {
            self.open = Delivery { id: cx.delivery(), lease_ms: self.lease_ms, ..Delivery::default() };
        }
        self.cap = self.cap.min(cap);
        let credit = if self.whole_batches { u64::MAX } else { self.records.unsigned_abs() };
        let records = leased.span.count().min(credit).min(self.cap - self.taken);
        let span = Span::new(leased.span.first, leased.span.first + records.cast_signed() - 1);
        if !self.ends_with(batch) {
            self.stored += size;
            self.open.batches.push(batch.clone());
        }
        match self.open.ranges.last_mut() {
            Some(last) if last.span.last + 1 == span.first && last.count == leased.count => last.span.last = span.last,
            _ => self.open.ranges.push(Leased { span, ..leased }),
        }
        let charged = (size * records).div_ceil(u64::from(batch.count()).max(records));
        self.open.charged += charged;
        self.bytes -= charged.cast_signed();
        self.records -= records.cast_signed();
        self.taken += records;
        self.in_flight += records;
        let id = self.open.id;
        let is_large = self.open.charged >= DELIVERY_BYTES || self.open.ranges.len() >= DELIVERY_RANGES;
        if self.taken >= self.cap || (is_large && self.session.is_some()) {
            self.close();
        }
        Some((span, id))
    }

    fn close(&mut self) {
        if self.taken == 0 {
            return;
        }
        let mut delivery = std::mem::take(&mut self.open);
        delivery.ranges.sort_unstable_by_key(|range| range.span.first);
        delivery.batches.sort_by_key(|batch| batch.header().base_offset);
        delivery.batches.dedup_by_key(|batch| batch.header().base_offset);
        self.closed.push(delivery);
        (self.taken, self.cap, self.stored) = (0, u64::MAX, 0);
        if self.session.is_none() {
            self.records = 0;
        }
    }
}
