//! How leases end: by a consumer's verdict, by expiry, or because the consumer left.

use std::sync::Arc;

use esker_types::{Offset, Rule};

use super::{Subscription, millis};
use crate::queue::api::{Ack, AckRange, Leaving, MESSAGE_BYTES_MAX, Member, Refusal, Response, Span, Verdict};
use crate::queue::context::Context;
use crate::queue::event::Event;
use crate::queue::state::Write;
use crate::queue::status::Cause;
use crate::queue::unacked::{Entry, Stage, merged, subtract};

/// Offsets that one request may name. Its ranges can overlap, and each costs time for every entry that it covers.
const ACK_OFFSETS_MAX: u64 = 1 << 20;

impl Subscription {
    pub fn ack(&mut self, cx: &mut Context, ack: &Ack) -> Result<Response, Refusal> {
        if !ack.ranges.iter().all(|range| range.span.is_valid()) {
            return Err(Refusal::Invalid("an offset range is negative or ends before it begins"));
        }
        let offsets = ack.ranges.iter().map(|range| range.span.count().min(ACK_OFFSETS_MAX / 8));
        if !ack.atomic && offsets.sum::<u64>() > ACK_OFFSETS_MAX {
            return Err(Refusal::Invalid("the request names more than 1,048,576 offsets; split it"));
        }
        self.expire(cx);
        if let Some(consumer) = self.consumers.all.get_mut(&ack.member) {
            consumer.seen = cx.clock;
            // The holder of inherited leases has found this leader.
            consumer.leaves.take_if(|(_, leases)| *leases == Leaving::Release);
        }
        let (mut refused, mut revoked) = (Vec::new(), Vec::new());
        if ack.atomic {
            self.check_atomic(cx, ack)?;
            // Backwards, so that a nack revokes no lease that the same request settles.
            for range in ack.ranges.iter().rev() {
                self.apply(cx, &ack.member, range, &mut revoked);
            }
        } else {
            for range in &ack.ranges {
                for span in self.apply(cx, &ack.member, range, &mut revoked) {
                    refused.extend(if range.verdict == Verdict::Accept { self.not_acked(span) } else { vec![span] });
                }
            }
        }
        // Also if nothing was applied: a repeated ack rests on the state in memory.
        if self.state.is_dirty() && !ack.ranges.iter().all(|range| range.verdict == Verdict::Renew) {
            self.state.request_write(if ack.may_wait { Write::Soon } else { Write::Now });
        }
        Ok(Response::Acked { refused: merged(refused), revoked: merged(revoked) })
    }

    fn check_atomic(&self, cx: &Context, ack: &Ack) -> Result<(), Refusal> {
        if !ack.ranges.is_sorted_by(|a, b| a.span.last < b.span.first) {
            return Err(Refusal::Invalid("the offset ranges are not ascending and disjoint"));
        }
        if !self.settings.renew && ack.ranges.iter().any(|range| range.verdict == Verdict::Renew) {
            return Err(Refusal::Invalid("renewing is disabled by share.renew.acknowledge.enable"));
        }
        let start = self.state.start();
        for range in ack.ranges.iter().filter(|range| range.span.last >= start) {
            let span = Span::new(range.span.first.max(start), range.span.last);
            let held = self.state.unacked.overlapping(span).filter(|entry| is_held(cx, entry, &ack.member, range));
            if let Some(other) = subtract(span, held.map(|entry| entry.span)).first() {
                return Err(Refusal::NotLeased(other.first));
            }
        }
        Ok(())
    }

    /// The parts of `span` that are not known to be acked. From the oldest blocked key on, that takes the records to know.
    fn not_acked(&self, span: Span) -> Vec<Span> {
        let unknown = self.state.blocked.oldest().unwrap_or(self.state.next);
        let mut found: Vec<Span> = self.state.unacked.overlapping(span).map(|entry| entry.clipped(span).span).collect();
        found.extend((span.last >= unknown).then(|| Span::new(span.first.max(unknown), span.last)));
        found
    }

    /// Returns the offsets to which the verdict does not apply.
    fn apply(&mut self, cx: &mut Context, member: &Member, range: &AckRange, revoked: &mut Vec<Span>) -> Vec<Span> {
        if range.verdict == Verdict::Renew && !self.settings.renew {
            return vec![range.span];
        }
        let taken = self.state.unacked.take_if(range.span, |entry| is_held(cx, entry, member, range));
        let rest = subtract(range.span, taken.iter().map(|entry| entry.span));
        self.cooling.prefetch(taken.iter().filter_map(|entry| entry.key));
        for mut entry in taken {
            match &range.verdict {
                Verdict::Accept => {
                    self.counters.acked += entry.span.count();
                    self.hold_key(cx, &entry);
                }
                Verdict::Reject { message } => {
                    self.hold_key(cx, &entry);
                    self.state.unacked.put(entry.rejected(Cause::Rejected, shortened(message)));
                }
                Verdict::Nack { delay } => {
                    revoked.extend(self.revoke_after(cx, &entry));
                    self.fail(cx, entry, delay.map(millis), Cause::DeliveryLimit);
                }
                Verdict::Release => {
                    revoked.extend(self.revoke_after(cx, &entry));
                    self.release(cx, entry);
                }
                Verdict::Renew => {
                    if let Stage::Leased(lease) = &mut entry.stage {
                        let latest =
                            self.settings.renew_max_ms.map_or(i64::MAX, |max| lease.since.saturating_add(max.into()));
                        lease.until = latest.min(cx.clock + i64::from(self.settings.lease_ms)).max(lease.until);
                    }
                    self.state.unacked.put(entry);
                }
            }
        }
        rest
    }

    /// The entry leaves its key. Until that is committed, only its holder gets further records of the key (S15).
    pub(super) fn hold_key(&mut self, cx: &Context, entry: &Entry) {
        let Some(key) = entry.key.filter(|_| cx.holds(Rule::QueueKeyAfterCommit)) else { return };
        // No member has the empty name.
        let member = entry.lease().map_or_else(|| "".into(), |lease| lease.holder.clone());
        let known = self.cooling.get_or_insert_with(key, || (member.clone(), 0));
        if std::mem::replace(known, (member, cx.appending)).1 != cx.appending {
            self.cooled.push_back((cx.appending, key));
        }
        self.state.request_write(Write::Soon);
    }

    /// A delivery failed: the records wait for the next one, or become dead letters.
    fn fail(&mut self, cx: &Context, entry: Entry, delay_ms: Option<i64>, cause: Cause) {
        if entry.count >= self.settings.delivery_limit {
            self.hold_key(cx, &entry);
            return self.state.unacked.put(entry.rejected(cause, None));
        }
        let stage = self.due_after(cx, delay_ms.unwrap_or_else(|| self.settings.backoff(entry.count)));
        self.state.unacked.put(Entry { stage, ..entry });
    }

    fn release(&mut self, cx: &Context, entry: Entry) {
        let stage = self.due_after(cx, 0);
        self.state.unacked.put(Entry { count: entry.count.saturating_sub(1), stage, ..entry });
    }

    /// Ends the leases that follow `entry` on its key, without counting those deliveries (S7).
    fn revoke_after(&mut self, cx: &mut Context, entry: &Entry) -> Vec<Span> {
        let unacked = &self.state.unacked;
        let of_key = entry.key.filter(|_| cx.holds(Rule::QueueNackRevokes)).and_then(|key| unacked.of_key(key));
        let later = of_key.into_iter().flat_map(|entries| entries.leased.iter().rev());
        let later = later.take_while(|first| **first > entry.span.last);
        let spans: Vec<Span> = later.filter_map(|first| unacked.at(*first)).map(|later| later.span).collect();
        for span in &spans {
            for later in self.state.unacked.take(*span) {
                self.report_revoked(cx, &later);
                self.release(cx, later);
            }
        }
        spans
    }

    fn report_revoked(&self, cx: &mut Context, entry: &Entry) {
        if let Some(lease) = entry.lease()
            && let Some(session) = self.consumers.all.get(&lease.holder).and_then(|consumer| consumer.session)
        {
            let (subscription, member) = (self.name.clone(), lease.holder.clone());
            cx.events.push(Event::Revoked {
                subscription,
                member,
                session,
                delivery: lease.delivery,
                span: entry.span,
            });
        }
    }

    /// Removes the consumers that did not come back, and ends the leases whose time is over.
    pub(super) fn expire(&mut self, cx: &mut Context) {
        let unacked = &self.state.unacked;
        let gone = self.consumers.all.iter().filter(|(member, c)| c.expiry(|| unacked.held(member) > 0) <= cx.clock);
        let gone: Vec<_> = gone.map(|(member, consumer)| (member.clone(), consumer.leaves)).collect();
        for (member, leaves) in gone {
            self.remove_consumer(cx, &member, leaves.map_or(Leaving::Release, |(_, leases)| leases));
        }
        while let Some(&(_, first)) = self.state.unacked.leases.first().filter(|(until, _)| *until <= cx.clock) {
            self.end_lease(cx, first, Leaving::Lost);
        }
    }

    pub(super) fn remove_consumer(&mut self, cx: &mut Context, member: &Member, leases: Leaving) {
        self.consumers.all.remove(member);
        if self.state.unacked.held(member) > 0 {
            let held =
                self.state.unacked.iter().filter(|entry| entry.lease().is_some_and(|lease| lease.holder == *member));
            let firsts: Vec<Offset> = held.map(|entry| entry.span.first).collect();
            firsts.into_iter().for_each(|first| self.end_lease(cx, first, leases));
        }
    }

    /// Does nothing if the lease was revoked meanwhile.
    fn end_lease(&mut self, cx: &mut Context, first: Offset, how: Leaving) {
        let Some(span) = self.state.unacked.at(first).map(|entry| entry.span) else { return };
        for entry in self.state.unacked.take_if(span, |entry| entry.lease().is_some()) {
            self.state.request_write(Write::Soon);
            self.report_revoked(cx, &entry);
            self.revoke_after(cx, &entry);
            match how {
                Leaving::Release => self.release(cx, entry),
                Leaving::Nack => self.fail(cx, entry, None, Cause::DeliveryLimit),
                Leaving::Lost => {
                    self.counters.expired += span.count();
                    self.fail(cx, entry, None, Cause::LeaseExpired);
                }
            }
        }
    }
}

/// S1.
fn is_held(cx: &Context, entry: &Entry, member: &Member, range: &AckRange) -> bool {
    entry.lease().is_some_and(|lease| {
        let is_holder = lease.holder == *member && range.delivery.is_none_or(|delivery| delivery == lease.delivery);
        is_holder || !cx.holds(Rule::QueueAckNeedsLease)
    })
}

fn shortened(message: &Arc<str>) -> Option<Arc<str>> {
    match message.len() {
        0 => None,
        1..=MESSAGE_BYTES_MAX => Some(message.clone()),
        _ => Some(message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].into()),
    }
}
