//! Retention by time over records whose timestamps are in no order: no record is deleted before it expires (I18).

use std::collections::BTreeMap;

use esker_gateway_core::partition::Event;
use esker_metadata_core::PartitionRecord;
use esker_types::random::Rng;
use esker_types::{Offset, PartitionId, Rules, WallMs};

use crate::client::{Pending, values};
use crate::oracle::Value;
use crate::sometimes::Case;
use crate::world::World;

/// `retention.ms`: longer than a run.
pub const KEEP_MS: i64 = 86_400_000;

/// What the invariant is checked against.
#[derive(Default)]
pub struct Expiry {
    /// Of all records that were produced.
    timestamps: BTreeMap<(PartitionId, Value), i64>,
    /// Below this offset a user asked to delete the records.
    deletable: BTreeMap<PartitionId, Offset>,
}

impl Expiry {
    pub fn delete_requested(&mut self, partition: PartitionId, before: Offset) {
        let deletable = self.deletable.entry(partition).or_default();
        *deletable = before.max(*deletable);
    }
}

/// The timestamp of a producer's next batch: mostly expired, so that whole segments are; else new, about to expire, or missing.
pub fn timestamp(rng: &mut Rng, now_ms: i64, unit_ms: i64) -> i64 {
    match rng.below(10) {
        0 => -1,
        1 => now_ms,
        2 | 3 => now_ms - KEEP_MS + unit_ms * rng.range(1, 60) as i64,
        _ => now_ms - 2 * KEEP_MS,
    }
}

impl<R: Rules> World<R> {
    /// `retention.ms` is set in this run.
    pub fn records_expire(&self) -> bool {
        self.plan.objects.is_some_and(|objects| objects.keep_ms.is_some())
    }

    pub fn note_timestamps(&mut self, producer: usize, batches: &[Pending]) {
        let (number, partition) = (self.producers[producer].number, self.producers[producer].partition);
        for pending in batches {
            let timestamp = pending.batch.header().largest_ts();
            let records = values(number, pending.first, pending.count).into_iter();
            self.expiry.timestamps.extend(records.map(|value| ((partition, value), timestamp)));
        }
    }

    /// The retention timer of every gateway that runs, whether or not it still leads its partitions.
    pub fn tick_retention(&mut self) {
        let wall = WallMs(self.wall_ms());
        for g in 0..self.gateways.len() {
            for id in self.gateways[g].hosted.keys().copied().collect::<Vec<_>>() {
                if self.gateways[g].pause.on == 0 {
                    self.partition_event(g, id, Event::Retention { wall });
                }
            }
        }
    }

    /// I18, whenever a partition's record changes. A record without a timestamp expires with the others of its segment.
    pub fn check_expiry(&mut self, record: &PartitionRecord) {
        let from = self.expiry.deletable.get(&record.id).copied().unwrap_or(0);
        if !self.records_expire() || record.log_start <= from || self.oracle.excuses.silent_loss(record.id) {
            return;
        }
        self.cases.hit(Case::Expired);
        let before = self.wall_ms() - KEEP_MS;
        let unexpired = self.oracle.records(record.id, from..record.log_start).find(|(offset, value)| {
            let timestamp = self.expiry.timestamps.get(&(record.id, *value));
            timestamp.is_some_and(|timestamp| *timestamp >= before) && !self.oracle.is_lost(record.id, *offset)
        });
        if let Some((offset, _)) = unexpired {
            let (id, start) = (record.id, record.log_start);
            self.oracle.fail("I18", format!("partition {id}: log start {start} passed unexpired offset {offset}"));
        }
    }
}
