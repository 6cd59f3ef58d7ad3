//! Batches are staged at bookies before their leader appends them. A bookie can lose staged records, or hold wrong ones (Z6).

use std::collections::BTreeMap;

use esker_bookie_core::owner::Add;
use esker_bookie_core::wire::{self, Stage, StageId};
use esker_gateway_core::spool::{Staged, records_of};
use esker_types::{Entry, Frame, PartitionId, Rules};
use esker_wire::batch::Batch;

use crate::sometimes::Case;
use crate::world::{Message, World};

#[derive(Default)]
pub struct Stages {
    /// By bookie and boot.
    stages: BTreeMap<(usize, u64), Stage>,
    numbers: u64,
}

impl<R: Rules> World<R> {
    pub fn stage(&mut self, g: usize, partition: PartitionId, batch: &Batch) {
        if !self.plan.followers {
            return;
        }
        self.stages.numbers += 1;
        let (now, id) = (self.queue.now(), StageId { session: 1, number: self.stages.numbers });
        let mut staged = Staged { id, ..Staged::default() };
        for b in 0..self.bookies.len() {
            let mut records = records_of(batch).to_vec();
            match self.rng.below(10) {
                0..3 => continue,
                // Evicted after the confirmation.
                3 => {}
                fate => {
                    records[0] ^= u8::from(fate == 4);
                    self.stage_of(b).insert(now, id, &records);
                }
            }
            staged.bookies.push(self.bookies[b].id.0);
        }
        self.gateways[g].hosted.entry(partition).and_modify(|hosted| hosted.staged.push(batch, staged));
    }

    pub fn add_message(&mut self, g: usize, add: Add) -> Message {
        match self.gateways[g].hosted.get_mut(&add.segment.partition).map(|hosted| hosted.staged.take(&add)) {
            Some(staged) if !staged.is_empty() => {
                Message::StagedAdd(wire::Add::from(&add).to_frame_without(0, &staged))
            }
            _ => Message::Add(add),
        }
    }

    pub fn complete_add(&mut self, b: usize, frame: &Frame) -> wire::Add {
        let add = wire::Add::from_frame_with::<R>(frame, |rest, omitted| self.stage_of(b).complete(rest, omitted));
        let add = add.expect("a gateway encoded it");
        self.cases.hit(if add.bytes.is_empty() { Case::StagedMiss } else { Case::StagedAdd });
        if !add.bytes.is_empty() && Entry::parse(add.bytes.clone()).is_err() {
            self.oracle.fail("Z6", format!("bookie {b} stores other bytes than the leader in {}", add.segment));
        }
        add
    }

    fn stage_of(&mut self, b: usize) -> &mut Stage {
        self.stages.stages.entry((b, self.bookies[b].boot)).or_insert_with(|| Stage::new(1 << 20))
    }
}
