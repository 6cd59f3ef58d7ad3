//! The oracle of subscriptions. It knows only what consumers saw and sent, and allows whatever a crash leaves open.

use std::collections::{BTreeMap, BTreeSet};

use esker_gateway_core::queue::{AckRange, Delivery, DeliveryId, Member, Mode, Response, Span, Verdict};
use esker_types::{Offset, Rules};
use esker_wire::batch::{DecodeLimits, split};

use super::World;
use super::dispatcher::value;
use super::log::Outcome;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Known {
    #[default]
    Undelivered,
    /// Its last delivery by this leader. The lease may have ended since.
    Leased(Member, DeliveryId),
    /// This leader must deliver it again.
    Returned,
    /// Its holder's accept or reject is not answered yet.
    Settling(Member, u64),
    Settled,
    /// An earlier leader delivered it, and nobody has settled it.
    Inherited,
    /// It may or may not be settled.
    Open,
}

#[derive(Default)]
struct History {
    known: Known,
    holders: BTreeSet<Member>,
    /// Accepts that were sent and not refused.
    accepts: u32,
    /// It was delivered for the last time, so it can become a dead letter unseen.
    had_final_attempt: bool,
    was_rejected: bool,
}

#[derive(Default)]
pub struct Deliveries {
    records: BTreeMap<Offset, History>,
    acks: u64,
}

/// An ack that waits for its response.
pub struct Submitted {
    id: u64,
    span: Span,
    accepts: bool,
    /// Offsets that the sender certainly does not hold.
    stale: Vec<Offset>,
}

impl Deliveries {
    pub fn may_be_accepted(&self, offset: Offset) -> bool {
        self.records.get(&offset).is_some_and(|history| history.accepts > 0)
    }

    pub fn may_be_dead(&self, offset: Offset) -> bool {
        self.records.get(&offset).is_some_and(|history| history.had_final_attempt || history.was_rejected)
    }

    pub fn on_load(&mut self, has_lost_state: bool) {
        for history in self.records.values_mut() {
            history.known = match history.known {
                Known::Undelivered => Known::Undelivered,
                Known::Settled if !has_lost_state => Known::Settled,
                Known::Leased(..) | Known::Returned | Known::Inherited => Known::Inherited,
                Known::Settling(..) | Known::Settled | Known::Open => Known::Open,
            };
        }
    }
}

impl<R: Rules> World<R> {
    /// Whether the subscription must deliver this offset.
    pub(super) fn is_deliverable(&self, offset: Offset) -> bool {
        self.is_visible(offset) && offset >= self.log.start && !self.log.records[&offset].is_compacted
    }

    fn is_visible(&self, offset: Offset) -> bool {
        let (Some(settings), Some(record)) = (&self.plan.settings, self.log.records.get(&offset)) else { return false };
        (!settings.read_committed || record.outcome == Outcome::Committed)
            && (settings.filter.is_none() || record.tag != "c")
    }

    fn ordering_key(&self, offset: Offset) -> Option<u64> {
        match self.plan.settings.as_ref()?.mode {
            Mode::Shared => None,
            Mode::Key => self.log.records.get(&offset)?.key,
            Mode::Failover | Mode::Exclusive => Some(0),
        }
    }

    /// Whether only a consumer can settle it.
    fn is_certain(&self, offset: Offset) -> bool {
        self.is_deliverable(offset)
            && self.deliveries.records.get(&offset).is_none_or(|history| !history.had_final_attempt)
    }

    pub(super) fn check_delivery(&mut self, member: &Member, delivery: &Delivery) {
        let batches = split(delivery.payload().concat().into(), true).map(|batch| batch.expect("a valid batch"));
        let records = batches.flat_map(|batch| batch.records(DecodeLimits::default()).expect("valid records"));
        let sent: BTreeSet<Offset> = records.filter_map(|record| value(&record.expect("a valid record"))).collect();
        let limit = self.plan.settings.as_ref().map_or(0, |settings| settings.delivery_limit);
        for range in &delivery.ranges {
            for offset in range.span.first..=range.span.last {
                if !self.is_visible(offset) || !sent.contains(&offset) {
                    self.violate("S4", format!("offset {offset} is leased; it is {:?}", self.log.records.get(&offset)));
                }
                if range.count > limit || (range.count == limit && delivery.records() > 1) {
                    self.violate(
                        "limit",
                        format!("delivery {} of offset {offset}, in {:?}", range.count, delivery.ranges),
                    );
                }
                self.check_order(member, offset);
                let history = self.deliveries.records.entry(offset).or_default();
                let before = std::mem::replace(&mut history.known, Known::Leased(member.clone(), delivery.id));
                history.holders.insert(member.clone());
                history.had_final_attempt |= range.count >= limit;
                match before {
                    Known::Settled => {
                        self.violate("S2", format!("offset {offset} is delivered after its ack was answered"))
                    }
                    Known::Undelivered => self.note("delivery"),
                    _ => self.note("redelivery"),
                }
            }
        }
    }

    /// Each earlier record of the key is settled, or in flight at the same consumer.
    fn check_order(&mut self, member: &Member, offset: Offset) {
        let Some(key) = self.ordering_key(offset) else { return };
        let earlier = (self.log.start..offset)
            .filter(|earlier| self.ordering_key(*earlier) == Some(key) && self.is_certain(*earlier));
        let broken =
            earlier.map(|earlier| (earlier, self.deliveries.records.get(&earlier))).find_map(|(earlier, history)| {
                let known = history.map_or(Known::Undelivered, |history| history.known.clone());
                let rule = match &known {
                    Known::Settled | Known::Open => return None,
                    Known::Leased(holder, _) | Known::Settling(holder, _) if holder == member => return None,
                    Known::Inherited if history?.holders.contains(member) => return None,
                    Known::Settling(..) => "S15",
                    Known::Inherited => "S6",
                    Known::Undelivered | Known::Leased(..) | Known::Returned => "order",
                };
                Some((rule, format!("{member} gets offset {offset} while {earlier} of its key is {known:?}")))
            });
        if let Some((rule, text)) = broken {
            self.violate(rule, text);
        }
    }

    pub(super) fn submit_ack(&mut self, member: &Member, range: &AckRange) -> Submitted {
        self.deliveries.acks += 1;
        let (id, accepts) = (self.deliveries.acks, range.verdict == Verdict::Accept);
        let rejects = matches!(range.verdict, Verdict::Reject { .. });
        let (mut stale, mut returned) = (Vec::new(), Vec::new());
        for offset in range.span.first..=range.span.last {
            let is_certain = self.is_certain(offset);
            let history = self.deliveries.records.entry(offset).or_default();
            history.accepts += u32::from(accepts);
            history.was_rejected |= rejects;
            match &history.known {
                Known::Leased(holder, delivery)
                    if holder == member && range.delivery.is_none_or(|id| id == *delivery) =>
                {
                    if accepts || rejects {
                        history.known = Known::Settling(member.clone(), id);
                    } else if range.verdict != Verdict::Renew && is_certain {
                        history.known = Known::Returned;
                        returned.push(offset);
                    }
                }
                Known::Leased(..) | Known::Returned if is_certain => stale.push(offset),
                Known::Inherited if accepts || rejects => history.known = Known::Open,
                _ => {}
            }
        }
        // S7.
        for offset in returned {
            let Some(key) = self.ordering_key(offset) else { continue };
            for later in offset + 1..self.log.end {
                if self.ordering_key(later) == Some(key)
                    && let Some(history) = self.deliveries.records.get_mut(&later)
                    && matches!(history.known, Known::Leased(..))
                {
                    history.known = Known::Returned;
                }
            }
        }
        Submitted { id, span: range.span, accepts, stale }
    }

    pub(super) fn on_acked(&mut self, submitted: &Submitted, response: &Response) {
        for offset in submitted.span.first..=submitted.span.last {
            let is_refused = match response {
                Response::Acked { refused, .. } => {
                    refused.iter().any(|span| (span.first..=span.last).contains(&offset))
                }
                _ => true,
            };
            let history = self.deliveries.records.entry(offset).or_default();
            history.accepts -= u32::from(submitted.accepts && is_refused);
            if matches!(history.known, Known::Settling(_, id) if id == submitted.id) {
                history.known = if is_refused { Known::Returned } else { Known::Settled };
            } else if submitted.accepts && !is_refused && history.known == Known::Open {
                history.known = Known::Settled;
            }
            if is_refused {
                self.note("refused ack");
            } else if submitted.stale.contains(&offset) {
                self.violate("S1", format!("a consumer acks offset {offset}, which is not leased to it"));
            }
        }
    }
}
