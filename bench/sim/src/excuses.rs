//! The faults of a run that SAFETY.md lists under "Not guaranteed". No other fault excuses a violation.

use std::collections::{BTreeMap, BTreeSet};

use esker_types::{PartitionId, SegmentId};

#[derive(Default)]
pub struct Excuses {
    /// Segments of which an ack quorum of members has lost data before repair.
    pub destroyed: BTreeSet<SegmentId>,
    /// Open segments of which a member has lost entries without evidence. This alone excuses nothing.
    pub shortened: BTreeSet<SegmentId>,
    /// Segments whose recovery timed out waiting for an intact member. This alone excuses nothing.
    pub unconfirmed: BTreeSet<SegmentId>,
    /// Segments that the operator forced closed, with the number of replicas that they were closed on.
    pub forced: BTreeMap<SegmentId, usize>,
}

impl Excuses {
    fn silently_cut(&self) -> impl Iterator<Item = &SegmentId> {
        self.shortened.iter().filter(|segment| self.destroyed.contains(segment) || self.unconfirmed.contains(segment))
    }

    /// Records can be lost without a report, and their offsets reused.
    pub fn silent_loss(&self, partition: PartitionId) -> bool {
        self.silently_cut().any(|segment| segment.partition == partition)
    }

    /// Records can be lost.
    pub fn loss(&self, partition: PartitionId) -> bool {
        self.silent_loss(partition) || self.destroyed.iter().any(|segment| segment.partition == partition)
    }

    /// For checks that span partitions: transactions and progress.
    pub fn any_loss(&self) -> bool {
        !self.destroyed.is_empty() || self.any_silent_loss()
    }

    pub fn any_silent_loss(&self) -> bool {
        self.silently_cut().next().is_some()
    }
}
