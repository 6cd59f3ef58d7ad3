//! The dispatcher's jobs, which finish in any order, and the partitions that records are forwarded to.

use std::collections::{BTreeMap, BTreeSet};

use esker_gateway_core::queue::{DeadLetter, Event, Forwarded, Purpose, Request, Target};
use esker_types::{Offset, PartitionId, ProducerId, Rules};
use esker_wire::batch::{Batch, DecodeLimits, Record};

use super::World;
use super::host::Asked;

/// Batches of a producer that a partition recognises as duplicates.
const REMEMBERED: usize = 5;

#[derive(Default)]
pub struct Targets {
    /// First sequence and record count of each batch.
    producers: BTreeMap<i64, Vec<(i32, i32)>>,
    producer_ids: u64,
    /// The original offsets of what they have.
    pub dead: BTreeSet<Offset>,
    pub forwarded: BTreeSet<Offset>,
}

impl<R: Rules> World<R> {
    pub(super) fn on_event(&mut self, event: Event) {
        match event {
            Event::Deliver { member, delivery, .. } => {
                let consumer = self.consumers.iter().position(|consumer| consumer.member == member);
                self.on_delivery(consumer.expect("a consumer that left gets nothing"), &delivery);
            }
            Event::Ready { member, .. } => {
                self.consumers
                    .iter_mut()
                    .filter(|consumer| consumer.member == member)
                    .for_each(|c| c.is_waiting = false);
            }
            // The consumers go on with revoked records, as they may: the machine must refuse their acks.
            Event::Revoked { .. } => self.note("revoked"),
            job => self.host.jobs.push(job),
        }
    }

    pub(super) fn run_job(&mut self) {
        if self.host.jobs.is_empty() {
            return;
        }
        let job = self.host.jobs.swap_remove(self.rng.index(self.host.jobs.len()));
        let fails = self.has_faults && self.rng.chance(60);
        let injected = || "injected".to_owned();
        let result = match job {
            Event::Read(read) => Request::Read(self.log.read(read, self.rng.range(u64::from(!fails), 6), fails)),
            Event::Probe { job } => return self.report_bounds(Some(job)),
            Event::Route { job, purpose, .. } => {
                self.targets.producer_ids += 1;
                let (partition, producer) = (PartitionId(purpose as u64), ProducerId(self.targets.producer_ids));
                let target =
                    Target { partition, producer, batch_bytes_max: self.rng.pick(&[600, 1 << 20]), needs_key: false };
                Request::Routed { job, target: (!fails).then_some(target).ok_or_else(injected) }
            }
            Event::Forward { job, purpose, batch, .. } => {
                let outcome = (!fails || self.rng.chance(500)).then(|| self.append_to_target(purpose, &batch));
                Request::Forwarded {
                    job,
                    outcome: outcome.filter(|_| !fails).unwrap_or_else(|| Forwarded::Unavailable(injected())),
                }
            }
            Event::Index { job, batch } => {
                self.note("index block");
                let offset = (!fails || self.rng.chance(500)).then(|| self.log.push(batch));
                Request::Indexed { job, offset: offset.filter(|_| !fails).ok_or_else(injected) }
            }
            Event::Deliver { .. } | Event::Revoked { .. } | Event::Ready { .. } => unreachable!("not a job"),
        };
        self.send(result, Asked::Nothing);
    }

    pub(super) fn run_zombie(&mut self) {
        match self.host.zombies.pop() {
            Some(Event::Forward { purpose, batch, .. }) => {
                self.append_to_target(purpose, &batch);
            }
            Some(Event::Index { batch, .. }) => {
                self.log.push(batch);
            }
            _ => {}
        }
    }

    fn append_to_target(&mut self, purpose: Purpose, batch: &Batch) -> Forwarded {
        let header = batch.header();
        let known = self.targets.producers.entry(header.producer_id).or_default();
        if known.iter().rev().take(REMEMBERED).any(|known| *known == (header.base_sequence, header.count)) {
            self.note("repeated intent");
            return Forwarded::Committed;
        }
        if header.base_sequence != known.last().map_or(0, |(first, count)| first + count) {
            return Forwarded::Stale;
        }
        known.push((header.base_sequence, header.count));
        for record in batch.records(DecodeLimits::default()).expect("a valid batch") {
            let record = record.expect("a valid record");
            match (purpose, value(&record)) {
                (Purpose::DeadLetter, value) => self.on_dead_letter(&record, value),
                (Purpose::Timer, Some(offset)) => self.on_timer(offset),
                (Purpose::Timer, None) if !self.has_lost_state => {
                    self.violate("S9", "a timer without its value".to_owned())
                }
                (Purpose::Timer | Purpose::Check, _) => self.note("check-back"),
            }
        }
        Forwarded::Committed
    }

    fn on_dead_letter(&mut self, record: &Record, value: Option<Offset>) {
        let offset = DeadLetter::parse(&record.headers).expect("the headers of a dead letter").offset;
        self.note("dead letter");
        if !self.targets.dead.insert(offset) && !self.has_lost_state {
            self.violate("S8", format!("two dead letters of offset {offset}"));
        }
        let has_copy = self.plan.settings.as_ref().is_none_or(|settings| settings.dead_letter_copy);
        let is_gone = offset < self.log.start || self.log.records[&offset].is_compacted;
        if value.map_or(has_copy && !is_gone, |value| value != offset) {
            self.violate("S9", format!("the dead letter of offset {offset} has the value {value:?}"));
        }
        let has_cause = match self.plan.settings {
            Some(_) => self.deliveries.may_be_dead(offset),
            None => self.may_timer_be_dead(offset),
        };
        if !has_cause {
            self.violate("S1", format!("offset {offset} is a dead letter without a cause"));
        }
    }
}

/// The offset that the producer wrote into the value.
pub fn value(record: &Record) -> Option<Offset> {
    std::str::from_utf8(record.value.as_deref()?).ok()?.parse().ok()
}
