//! What operators and retention ask of a subscription.

use esker_types::Offset;

use super::Subscription;
use crate::queue::api::{Member, Refusal, Response, Span};
use crate::queue::consumers::Consumer;
use crate::queue::context::Context;
use crate::queue::state::{State, Write};
use crate::queue::status::{ConsumerStatus, Limit, Reason, Status};
use crate::queue::unacked::{Entry, Stage, merged};

const INVALID_RANGE: Refusal = Refusal::Invalid("an offset range is negative or ends before it begins");

impl Subscription {
    pub fn skip(&mut self, cx: &mut Context, span: Span) -> Result<Response, Refusal> {
        if !span.is_valid() {
            return Err(INVALID_RANGE);
        }
        let next = self.state.next;
        if span.first > next {
            return Err(Refusal::NotDelivered { offset: span.first, next });
        }
        let end = (span.last + 1).min(cx.readable(self.settings.read_committed).max(next));
        let mut records = (end - next).max(0).unsigned_abs();
        self.state.next = next.max(end);
        for entry in self.state.unacked.take(span) {
            records += entry.span.count();
            self.hold_key(cx, &entry);
        }
        let before = self.state.blocked.changes;
        self.state.blocked.advance(span.first, end.max(span.first), self.state.next);
        self.state.request_write(Write::Now);
        let blocked = self.state.blocked.changes - before;
        self.state.blocked.records = self.state.blocked.records.saturating_sub(blocked);
        Ok(Response::Changed { records: records + blocked })
    }

    /// Redriven records have no ordering key: their place in its order is past.
    pub fn redrive(&mut self, cx: &Context, spans: Vec<Span>) -> Result<Response, Refusal> {
        if !spans.iter().all(|span| span.is_valid()) {
            return Err(INVALID_RANGE);
        }
        let (start, next) = (cx.bounds.start, self.state.next);
        let (mut gone, mut holes) = (Vec::new(), Vec::new());
        for span in merged(spans) {
            // Its dead letter is visible before it is acked here, and that ack would undo the redrive.
            if self.state.is_in_intent(span) {
                return Err(Refusal::Loading);
            }
            gone.extend((span.first < start).then(|| Span::new(span.first, span.last.min(start - 1))));
            let acked = Span::new(span.first.max(start), span.last.min(next - 1));
            if acked.is_valid() {
                holes.extend(self.state.unacked.holes(acked));
            }
        }
        let records: u64 = holes.iter().map(|span| span.count()).sum();
        if records > 0 && self.state.unacked.records() + records > cx.limits.redriven {
            return Err(Refusal::Full(cx.limits.redriven));
        }
        for span in holes {
            let stage = self.due_after(cx, 0);
            self.state.unacked.put(Entry { span, count: 0, key: None, stage });
        }
        self.state.request_write(Write::Now);
        Ok(Response::Redriven { records, gone })
    }

    /// The lowest offset that retention must keep for it.
    pub fn floor(&self, cx: &Context) -> Offset {
        let is_abandoned =
            cx.ages.is_some_and(|ages| ages > self.state.consumed_ms.saturating_add(cx.limits.abandoned_ms));
        if self.settings.holds_retention && !is_abandoned { self.state.floor() } else { Offset::MAX }
    }

    pub fn status(&self, cx: &Context) -> Status {
        let State { unacked, blocked, next, .. } = &self.state;
        let consumer = |(member, consumer): (&Member, &Consumer)| ConsumerStatus {
            member: member.clone(),
            connected: consumer.is_attached(),
            in_flight: unacked.held(member),
            credit: consumer.records.max(0).unsigned_abs(),
        };
        let oldest = unacked.iter().next().map(|entry| self.entry_reason(entry));
        let unread = (cx.bounds.high_watermark - next).max(0).unsigned_abs();
        Status {
            subscription: Some(self.name.clone()),
            start: self.state.start(),
            next: *next,
            backlog: unread + unacked.records() + blocked.backlog(*next),
            in_flight: unacked.in_flight,
            waiting: unacked.waiting,
            rejected: unacked.dead,
            blocked_keys: blocked.len() as u64,
            consumers: self.consumers.all.iter().map(consumer).collect(),
            reason: self.explain(cx),
            oldest,
            counters: self.counters,
            done: None,
            pending: self.dead_letters.pending_dead_letters(&self.state).into_iter().collect(),
        }
    }

    /// The reason for new records, unless older ones wait for something more specific.
    fn explain(&self, cx: &Context) -> Reason {
        let State { unacked, blocked, .. } = &self.state;
        let unavailable = self.dead_letters.unavailable().filter(|_| unacked.dead > 0);
        let has_work = !unacked.ready.is_empty() || !blocked.is_empty();
        match &self.reason {
            Reason::Limit(Limit::Waiting) => unavailable.unwrap_or_else(|| self.reason.clone()),
            Reason::EndOfLog if has_work && self.consumers.attached().next().is_none() => Reason::NoConsumer,
            Reason::EndOfLog => {
                let retry =
                    || {
                        let first = *unacked.ready.first()?;
                        let is_unread = self.window.get(first).is_none() && !self.window.retry.can_read(cx);
                        let limit = (self.room() == 0).then_some(Reason::Limit(Limit::InFlight));
                        Some(limit.unwrap_or_else(|| {
                            if is_unread { self.window.retry.reason(first) } else { Reason::NoCredit }
                        }))
                    };
                let key = || blocked.all.first().map(|(_, key)| self.key_reason(*key).unwrap_or(Reason::NoCredit));
                let due = || unacked.due.first().map(|&(at_ms, offset)| Reason::DueAt { offset, at_ms });
                unavailable.or_else(retry).or_else(key).or_else(due).unwrap_or(Reason::EndOfLog)
            }
            reason => reason.clone(),
        }
    }

    fn entry_reason(&self, entry: &Entry) -> Reason {
        let offset = entry.span.first;
        match &entry.stage {
            Stage::Leased(lease) => Reason::InFlight { offset, consumer: lease.holder.clone(), until_ms: lease.until },
            Stage::Due(at_ms) | Stage::Prepared { check: at_ms, .. } => Reason::DueAt { offset, at_ms: *at_ms },
            Stage::Rejected { .. } => self.dead_letters.unavailable().unwrap_or(Reason::Forwarding),
        }
    }
}
