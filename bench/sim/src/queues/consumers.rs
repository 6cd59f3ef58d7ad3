//! Consumers: they process what they get in order, late, wrongly, or not at all.

use std::collections::VecDeque;
use std::time::Duration;

use esker_gateway_core::queue::{
    Ack, AckRange, Acquire, Delivery, DeliveryId, Leaving, Member, Request, Span, Verdict,
};
use esker_types::{Offset, Rules};

use super::host::Asked;
use super::{SUBSCRIPTION, World};

pub struct Consumer {
    pub member: Member,
    session: u64,
    pub is_joined: bool,
    /// It pulls and waits for `Event::Ready`.
    pub is_waiting: bool,
    prefetch: u32,
    /// With the session in which they arrived.
    records: VecDeque<(Offset, DeliveryId, u64)>,
}

impl<R: Rules> World<R> {
    pub(super) fn new_consumer(&mut self) -> Consumer {
        self.members += 1;
        let (member, prefetch) = (format!("member-{}", self.members).into(), self.rng.range(1, 8) as u32);
        Consumer { member, session: 0, is_joined: false, is_waiting: false, prefetch, records: VecDeque::new() }
    }

    /// Some consumers never find the new leader.
    pub(super) fn disconnect_all(&mut self) {
        for at in 0..self.consumers.len() {
            if self.rng.chance(300) {
                self.consumers[at] = self.new_consumer();
            }
            (self.consumers[at].is_joined, self.consumers[at].is_waiting) = (false, false);
        }
    }

    pub(super) fn on_delivery(&mut self, at: usize, delivery: &Delivery) {
        let Consumer { member, session, records, .. } = &mut self.consumers[at];
        let offsets = delivery.ranges.iter().flat_map(|range| range.span.first..=range.span.last);
        records.extend(offsets.map(|offset| (offset, delivery.id, *session)));
        let member = member.clone();
        self.check_delivery(&member, delivery);
    }

    /// One action of a consumer. False: it has nothing to do.
    pub(super) fn consume(&mut self, at: usize) -> bool {
        let (subscription, consumer) = (SUBSCRIPTION.into(), &mut self.consumers[at]);
        let (member, session, records) = (consumer.member.clone(), consumer.session, consumer.prefetch);
        if self.has_faults && self.rng.chance(30) {
            let leases = self.rng.pick(&[Leaving::Release, Leaving::Nack, Leaving::Lost]);
            (consumer.is_joined, consumer.is_waiting) = (false, false);
            self.send(Request::Leave { subscription, member, session, leases }, Asked::Nothing);
            if self.rng.chance(500) {
                self.consumers[at] = self.new_consumer();
            }
        } else if self.has_faults && self.rng.chance(10) {
            self.send(Request::Throttle { subscription, member, duration: Duration::from_millis(50) }, Asked::Nothing);
        } else if !self.plan.pulls && !consumer.is_joined {
            consumer.session += 1;
            self.send(Request::Join { subscription, member, session: session + 1 }, Asked::Join(at));
            if !self.consumers[at].is_joined {
                return false;
            }
            self.credit(at, records);
        } else if !consumer.records.is_empty() {
            self.process(at);
        } else if self.plan.pulls && !consumer.is_waiting {
            let (bytes, strict) = (self.rng.pick(&[1, 1 << 20]), self.rng.chance(500));
            self.send(Request::Acquire(Acquire { subscription, member, records, bytes, strict }), Asked::Acquire(at));
            return !self.consumers[at].records.is_empty();
        } else {
            return false;
        }
        true
    }

    fn credit(&mut self, at: usize, records: u32) {
        let (member, session) = (self.consumers[at].member.clone(), self.consumers[at].session);
        self.send(
            Request::Credit { subscription: SUBSCRIPTION.into(), member, session, records, bytes: 1 << 20 },
            Asked::Nothing,
        );
    }

    fn process(&mut self, at: usize) {
        let consumer = &mut self.consumers[at];
        let Some(&(first, delivery, session)) = consumer.records.front() else { return };
        let is_stuck = |offset: Offset| self.plan.has_stuck_key && self.log.records[&offset].key == Some(0);
        let most = if self.plan.pulls || is_stuck(first) { 1 } else { self.rng.range(1, 3) as usize };
        // A leader that loads within the same millisecond repeats delivery ids.
        let run = consumer.records.iter().take_while(|(.., of)| *of == session).take(most).zip(first..);
        let count = run
            .take_while(|((offset, of, _), expected)| {
                offset == expected && *of == delivery && (*offset == first || !is_stuck(*offset))
            })
            .count();
        let verdict = match if self.has_faults { self.rng.below(20) } else { 19 } {
            _ if is_stuck(first) => Verdict::Nack { delay: Some(Duration::from_secs(864_000)) },
            0..3 => Verdict::Nack { delay: None },
            3 => Verdict::Nack { delay: Some(Duration::from_millis(150)) },
            4 | 5 => Verdict::Reject { message: "invalid".into() },
            6 => Verdict::Release,
            7 => Verdict::Renew,
            _ => Verdict::Accept,
        };
        let is_done = verdict != Verdict::Renew;
        let returns_credit = is_done && !self.plan.pulls && session == consumer.session;
        consumer.records.drain(..if is_done { count } else { 0 });
        let (member, atomic) = (consumer.member.clone(), self.plan.pulls);
        let range = AckRange {
            span: Span::new(first, first + count as Offset - 1),
            delivery: (!atomic).then_some(delivery),
            verdict,
        };
        let submitted = self.submit_ack(&member, &range);
        let ack = Ack {
            subscription: SUBSCRIPTION.into(),
            member,
            ranges: vec![range],
            atomic,
            may_wait: self.rng.chance(500),
        };
        self.send(Request::Ack(ack), Asked::Ack(submitted));
        if returns_credit {
            self.credit(at, count as u32);
        }
    }
}
