//! An operator who gives up what is gone for good: now and then while there is hope, and at the end where there is none.

use std::time::Duration;

use esker_gateway_core::partition::{Event, Phase};
use esker_types::{Member, PartitionId, Rules};

use crate::sometimes::Case;
use crate::world::World;

/// Answers to the operator are for nobody: far from the tickets of clients.
const TICKET: u64 = u64::MAX - 1;

impl<R: Rules> World<R> {
    /// Asks for a force-close of some partition under recovery, as soon as it is slow. Of members that may answer it gives
    /// up none, so while the faults are ones that the cluster survives this must change nothing.
    pub(super) fn ask_too_early(&mut self) {
        if self.partitions.is_empty() || !self.operator.chance(400) {
            return;
        }
        let partition = self.operator.pick(&self.partitions);
        self.force_close(partition);
    }

    /// After all is healed some partitions wait for members that will never answer. True if each serves again.
    pub fn give_up_what_is_gone(&mut self, patience: Duration) -> bool {
        let alive = self.bookies.iter().filter(|bookie| !bookie.gone).count();
        if alive < usize::from(self.plan.quorum.ack) {
            return false;
        }
        // What they had on the way may be acked and lost, or not: nothing more can be asked of them.
        self.producers.iter_mut().for_each(|producer| producer.give_up());
        self.askers.iter_mut().for_each(|asker| asker.give_up());
        for partition in self.partitions.clone() {
            self.force_close(partition);
        }
        let serves = |world: &Self, partition: PartitionId| {
            world.owner_index(partition).is_some_and(|g| world.gateways[g].is_ready(partition))
        };
        self.until(|world| world.partitions.iter().all(|partition| serves(world, *partition)), patience)
    }

    fn force_close(&mut self, partition: PartitionId) {
        let Some(g) = self.owner_index(partition).filter(|g| self.gateways[*g].pause.on == 0) else { return };
        let hosted = self.gateways[g].hosted.get(&partition);
        if !hosted.is_some_and(|hosted| matches!(hosted.phase, Phase::Recovering { .. })) {
            return;
        }
        let open = self.record(partition).and_then(|record| record.open.clone());
        let members = open.map(|open| open.members).unwrap_or_default();
        let gone: Vec<Member> = members.into_iter().filter(|member| self.is_dead(member.instance)).collect();
        self.cases.hit(Case::ForceCloseAsked);
        self.partition_event(g, partition, Event::ForceClose { ticket: TICKET, gone });
    }
}
