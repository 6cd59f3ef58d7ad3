//! Traffic that does not end, over a log that keeps little: what retention gives up is freed all the same (R16).

use std::time::Duration;

use esker_gateway_core::partition::{Event, Settings};
use esker_metadata_core::deletion::Cause;
use esker_types::{PartitionId, Rules, SegmentId, WallMs};

use crate::client::Producer;
use crate::run::CONVERGE;
use crate::sometimes::Case;
use crate::world::World;

/// The first round's segments are free long before the last one.
const ROUNDS: u32 = 12;

impl<R: Rules> World<R> {
    /// Each round writes a segment of every partition and deletes its records, while the upkeep of bookies goes on. False if
    /// the cluster stands still.
    pub fn keep_little(&mut self) -> bool {
        if !self.plan.steady || self.oracle.excuses.any_loss() || self.oracle.may_stall {
            return true;
        }
        // A slow write from before the healing can outlast all rounds, and its bookie frees nothing meanwhile.
        for b in 0..self.bookies.len() {
            let newest = self.bookies[b].writes_in_flight().max();
            self.until(|world| world.bookies[b].writes_in_flight().all(|lsn| Some(lsn) > newest), CONVERGE);
        }
        let mut first = Vec::new();
        for _ in 0..ROUNDS {
            if !self.write_and_delete() {
                return false;
            }
            if first.is_empty() {
                first = self.given_up();
            }
            let upkeep = Duration::from_micros(self.plan.upkeep_us() * 2);
            self.until(|_| false, self.plan.partition_config().delete_grace + upkeep);
            if first.iter().all(|segment| self.is_free(*segment)) {
                self.cases.hit(Case::GivenUpFreed);
                return true;
            }
        }
        let stuck: Vec<_> = first.into_iter().filter(|segment| !self.is_free(*segment)).collect();
        self.oracle.fail("R16", format!("given up {ROUNDS} rounds ago and not freed: {stuck:?}"));
        true
    }

    fn write_and_delete(&mut self) -> bool {
        let first = self.producers.len();
        for partition in self.partitions.clone() {
            let number = 500 + self.producers.len() as u32;
            self.producers.push(Producer::new(number, partition, 1, 1, 100));
            self.wake_producer(self.producers.len() - 1, 1);
        }
        if !self.until(move |world| world.producers[first..].iter().all(Producer::is_done), CONVERGE) {
            return false;
        }
        // Any record fills a segment.
        let settings = Settings { segment_bytes: 1, ..self.plan.partition_settings() };
        self.tell_owners(|_| Event::Settings(settings.clone()));
        let closed = |world: &Self, p: PartitionId| {
            let end = world.record(p).and_then(|record| record.last.as_ref().map(|last| last.end_offset));
            end >= world.high_watermark(p)
        };
        if !self.until(|world| world.partitions.iter().all(|p| closed(world, *p)), CONVERGE) {
            return false;
        }
        let passed = |world: &Self, p: PartitionId| {
            let known = world.hosted_by_owner(p).and_then(|hosted| hosted.partition.info());
            known.map(|info| info.record.log_start) >= world.high_watermark(p)
        };
        // An owner that has just taken over refuses it: who deletes asks again.
        let passed = (0..CONVERGE.as_secs()).any(|_| {
            self.tell_owners(|high| Event::DeleteRecords {
                ticket: u64::MAX,
                before: high,
                reason: Cause::Request.into(),
            });
            self.until(|world| world.partitions.iter().all(|p| passed(world, *p)), Duration::from_secs(1))
        });
        let wall = WallMs(self.wall_ms());
        self.tell_owners(|_| Event::Retention { wall });
        passed
    }

    /// Closed segments without a record that can be read.
    fn given_up(&self) -> Vec<SegmentId> {
        let of = |p: &PartitionId| {
            let log_start = self.record(*p).map_or(0, |record| record.log_start);
            let chain = self.metadata.state.chain(*p).filter(move |closed| closed.end_offset <= log_start);
            chain.map(|closed| closed.segment).collect::<Vec<_>>()
        };
        self.partitions.iter().flat_map(of).collect()
    }

    /// No bookie holds it and metadata has forgotten it. With a bucket its row leaves with its object.
    fn is_free(&self, segment: SegmentId) -> bool {
        let serving = self.bookies.iter().filter(|bookie| bookie.is_serving());
        let held = serving.filter_map(|bookie| bookie.state.as_ref()).any(|state| state.segment(segment).is_some());
        !held && (self.plan.objects.is_some() || self.metadata.state.segment(segment).is_none())
    }
}
