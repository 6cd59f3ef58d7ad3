//! Transactions at the owner of one of their partitions. A first batch waits until its coordinator has said that the partition
//! belongs to a transaction; so each transaction that is open here has somebody who ends it.

use std::collections::{BTreeMap, VecDeque};

use esker_types::{ErrorCode, ProducerId, Rule, Rules, Time};

use super::Active;
use super::mirror::producer_refusal;
use super::pipeline::{Incoming, Taken};
use crate::ask::{End, Enrol, Enrolled};
use crate::partition::common::Common;
use crate::partition::event::{Effect, Tag, Ticket};

/// Producers whose coordinators are being asked. Their later batches wait behind the first, those of others do not.
#[derive(Default)]
pub(super) struct Enrolments {
    open: BTreeMap<ProducerId, Enrolment>,
}

struct Enrolment {
    tag: Tag,
    epoch: i16,
    waiting: VecDeque<Incoming>,
    /// The answer before this one was void.
    is_second: bool,
}

impl Enrolments {
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub fn has(&self, producer: ProducerId) -> bool {
        self.open.contains_key(&producer)
    }

    pub fn bytes(&self) -> u64 {
        let waiting = self.open.values().flat_map(|enrolment| &enrolment.waiting);
        waiting.map(|incoming| incoming.batch.bytes().len() as u64).sum()
    }

    /// Lets a batch wait if its producer does. Else it comes back.
    fn queue(&mut self, incoming: Incoming) -> Option<Incoming> {
        match incoming.producer().and_then(|id| self.open.get_mut(&id)) {
            Some(enrolment) => {
                enrolment.waiting.push_back(incoming);
                None
            }
            None => Some(incoming),
        }
    }

    fn take(&mut self, tag: Tag) -> Option<(ProducerId, Enrolment)> {
        let id = *self.open.iter().find(|(_, enrolment)| enrolment.tag == tag)?.0;
        self.open.remove_entry(&id)
    }

    /// The reign ends: nothing of what waits was done.
    pub fn fail(&mut self, common: &mut Common) {
        for incoming in std::mem::take(&mut self.open).into_values().flat_map(|enrolment| enrolment.waiting) {
            let reason = format!("partition {} is no longer led by this gateway", common.id);
            common.refuse(incoming.ticket, ErrorCode::NotOwner, reason);
        }
    }
}

impl<R: Rules> Active<R> {
    /// Takes a batch, or asks for it first. `enrolled`: its transaction is known to be open elsewhere. True: there is more to write.
    pub(super) fn take(&mut self, now: Time, common: &mut Common, incoming: Incoming, enrolled: bool) -> bool {
        if let Some(refusal) = producer_refusal(common) {
            common.refuse(incoming.ticket, refusal.code, refusal.reason);
            return false;
        }
        let Some(incoming) = self.enrolments.queue(incoming) else { return false };
        match self.pipeline.take(now, common, incoming, enrolled || !R::holds(Rule::EnrolledFirst)) {
            Taken::ToWrite => true,
            Taken::Settled => false,
            Taken::Unenrolled(incoming, sequence) => {
                let Some((id, joins)) = incoming.transaction.clone() else {
                    let reason = "a batch of a transaction came without its transactional id".to_owned();
                    common.refuse(incoming.ticket, ErrorCode::InvalidTransactionState, reason);
                    return false;
                };
                let (producer, epoch) = (sequence.producer, sequence.epoch);
                let tag = common.enrol(Enrol { id, producer, epoch, partition: common.id, joins });
                self.enrolments
                    .open
                    .insert(producer, Enrolment { tag, epoch, waiting: VecDeque::from([incoming]), is_second: false });
                false
            }
        }
    }

    /// The coordinator has answered. What it says of a transaction that has ended here since counts for nothing.
    pub(super) fn on_enrolled(&mut self, now: Time, common: &mut Common, tag: Tag, answer: Enrolled) {
        let Some((producer, Enrolment { epoch, waiting, is_second, .. })) = self.enrolments.take(tag) else { return };
        let standing = self.pipeline.producers().standing(producer);
        let has_ended = |number| standing.is_some_and(|standing| standing.has_ended(epoch, number));
        let answer = match answer {
            // Its producer asks again. This gateway must not, for ever.
            Ok(number) if is_second && has_ended(number) => Err(ErrorCode::CoordinatorUnavailable),
            answer => answer.map(|number| !has_ended(number) || !R::holds(Rule::EndVoidsEnrolment)),
        };
        let counts = match answer {
            Ok(counts) => counts,
            Err(code) => {
                for incoming in waiting {
                    let reason = format!("producer {producer} has no transaction in partition {}", common.id);
                    common.refuse(incoming.ticket, code, reason);
                }
                return;
            }
        };
        let mut more = false;
        for incoming in waiting {
            let of_epoch = incoming.batch.header().producer_epoch == epoch;
            more |= self.take(now, common, incoming, counts && of_epoch);
        }
        if let Some(again) = self.enrolments.open.get_mut(&producer) {
            again.is_second = true;
        }
        if more {
            self.pump(now, common);
        }
    }

    /// Ends a transaction, by a marker behind all that its producer has written. Its answer always rests on one in the log: that
    /// nothing is open proves nothing, where another owner may be at work.
    pub(super) fn end_transaction(&mut self, now: Time, common: &mut Common, ticket: Ticket, end: End, wall: i64) {
        if self.leaving.is_draining() {
            return common.refuse(ticket, ErrorCode::ShuttingDown, "this gateway is stopping".to_owned());
        }
        let producers = self.pipeline.producers();
        let standing = producers.standing(end.producer);
        let has_ended = standing.is_some_and(|standing| match R::holds(Rule::EndNamesTransaction) {
            true => standing.has_ended(end.epoch, end.number),
            // The mutant goes by producer and epoch.
            false => end.epoch < standing.epoch || (standing.open.is_none() && standing.ended != 0),
        });
        let last_pending = producers.last_pending(end.producer);
        match last_pending {
            _ if !has_ended && self.end_without_marker(common, ticket, &end) => {}
            _ if !has_ended => {
                self.pipeline.end(now, ticket, end, wall);
                self.pump(now, common);
            }
            Some(marker) => self.pipeline.wait_for(marker, ticket),
            None => common.complete(ticket, -1, true),
        }
    }
}

impl Common {
    fn enrol(&mut self, enrol: Enrol) -> Tag {
        self.ask(|tag| Effect::Enrol { tag, enrol })
    }
}
