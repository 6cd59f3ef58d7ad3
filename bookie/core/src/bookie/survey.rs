//! A bookie's part in the recovery of a lost metadata quorum (R45, R46).

use esker_types::{Epoch, ID_INCARNATION_SHIFT, Rule, Rules, SegmentId};

use super::BookieState;
use crate::wire::{INVENTORY_PAGE, StoredSegment};

impl<R: Rules> BookieState<R> {
    /// Rejects the epochs of all incarnations below `incarnation`, for every partition. The caller stores the number and
    /// repeats this call at every start.
    pub fn reject_incarnations_below(&mut self, incarnation: u8) {
        if R::holds(Rule::AdoptionFences) {
            self.epoch_floor = self.epoch_floor.max(Epoch::first(incarnation));
        }
    }

    /// Fences this process for a recovery into `incarnation`. Returns the last queued record: once that is durable (see
    /// [`BookieState::seqs`]), the inventory lists every entry that this bookie has acknowledged or ever will.
    pub fn begin_recovery(&mut self, incarnation: u8) -> u64 {
        self.reject_incarnations_below(incarnation);
        self.recovering = R::holds(Rule::FencedBookieKeepsAll);
        self.next_seq - 1
    }

    /// Whether a recovery has fenced this process. It must restart to join the recovered cluster.
    pub fn is_recovering(&self) -> bool {
        self.recovering
    }

    /// The highest incarnation in any epoch, partition id or segment ordinal that this bookie stores.
    pub fn incarnation_seen(&self) -> u8 {
        let of_epoch = |epoch: Epoch| u64::from(epoch.0 >> Epoch::INCARNATION_SHIFT);
        let of_segment = |id: &SegmentId| {
            id.rewritten_at().map_or(id.n >> ID_INCARNATION_SHIFT, of_epoch).max(id.partition.0 >> ID_INCARNATION_SHIFT)
        };
        let fences = self.max_epoch.values().copied().chain([self.epoch_floor]).map(of_epoch);
        u8::try_from(fences.chain(self.segments.keys().map(of_segment)).max().unwrap_or(0)).unwrap_or(u8::MAX)
    }

    /// One page of the stored segments, from `from` on.
    pub fn inventory(&self, from: SegmentId) -> Vec<StoredSegment> {
        let stored = self.segments.range(from..).filter(|(_, state)| state.durable > 0 || state.limbo);
        stored
            .take(INVENTORY_PAGE)
            .map(|(id, state)| StoredSegment {
                partition: id.partition.0,
                n: id.n,
                entries: state.durable,
                limbo: state.limbo,
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use esker_types::testing::{OneBroken, without};
    use esker_types::{AllRules, first_id};

    use super::*;
    use crate::bookie::Limits;
    use crate::testing::{CONN, Node, add, seg};
    use crate::wire::{Add, AddStatusKind};

    /// Whether the inventory taken after the fence still describes all that is acknowledged and stored, after a leader of
    /// the old incarnation has written on and garbage collection has tried to delete a segment.
    fn inventory_stays_true<R: Rules>() -> bool {
        let mut node = Node::<R>::fresh(Limits::default());
        node.add(seg(1, 1), 0, 7);
        node.add(seg(1, 2), 0, 7);
        let queued = node.state.begin_recovery(1);
        assert!(node.state.seqs().1 < queued, "the entries are not durable yet");
        node.pump();
        assert!(node.state.seqs().1 >= queued);
        let inventory = node.state.inventory(SegmentId::default());
        assert_eq!(inventory.iter().map(|stored| (stored.n, stored.entries)).collect::<Vec<_>>(), [(1, 1), (2, 1)]);
        node.answers();

        node.add(seg(1, 2), 1, 7);
        node.add(seg(9, 1), 0, 1);
        let _ = node.state.drop_segment(seg(1, 1));
        node.pump();
        node.answers().iter().all(|(kind, _)| *kind == AddStatusKind::Fenced)
            && node.state.inventory(SegmentId::default()) == inventory
    }

    #[test]
    fn a_fenced_bookie_acknowledges_nothing_and_deletes_nothing() {
        assert!(inventory_stays_true::<AllRules>());
        for rule in [Rule::AdoptionFences, Rule::FencedBookieKeepsAll] {
            assert!(!without(rule, inventory_stays_true::<OneBroken>), "the mutant {rule:?} survives");
        }
    }

    #[test]
    fn incarnations_are_seen_in_fences_ids_and_ordinals() {
        let mut node = Node::<AllRules>::fresh(Limits::default());
        assert_eq!(node.state.incarnation_seen(), 0);
        node.state.reject_incarnations_below(1);
        assert_eq!(node.state.incarnation_seen(), 1);
        let epoch = Epoch::first(5);
        let rewritten = SegmentId::rewritten(seg(1, 1).partition, Epoch::first(4), 0);
        for (incarnation, segment) in [(2, seg(1, first_id(2))), (3, seg(first_id(3), 1)), (4, rewritten)] {
            node.state.on_add(CONN, Add { segment, ..add(seg(1, 1), 0, epoch.0) });
            assert_eq!(node.state.incarnation_seen(), incarnation);
        }
        node.fence(seg(1, 1), epoch.0);
        assert_eq!(node.state.incarnation_seen(), 5);
    }
}
