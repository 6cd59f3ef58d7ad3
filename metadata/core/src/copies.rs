//! How many copies closed segments have, and how many their topics want. What is in the bucket wants none: it is safe there.

use std::sync::Arc;

use esker_types::{Member, Zones};

use crate::records::{BookieRecord, BookieState, ClosedSegment, PartitionRecord};
use crate::state::State;

impl State {
    /// Closed segments that are on bookies alone, with fewer copies than their topic wants. Copies on bookies that are away or
    /// draining do not count, nor do two in one zone while another has none. Looks at every closed segment: nothing to ask many
    /// times a second.
    pub fn wanting_copies(&self) -> u64 {
        let zones = self.zones();
        let wanting = self.partitions().map(|partition| {
            let here = self.chain(partition.id).filter(|segment| counts_on_bookies(partition, segment));
            here.filter(|segment| self.lacks_copies(&zones, partition, segment)).count() as u64
        });
        wanting.sum()
    }

    pub(crate) fn lacks_copies(&self, zones: &Zones, partition: &PartitionRecord, segment: &ClosedSegment) -> bool {
        let stays = |holder: &&Member| self.live_member(**holder).is_some_and(|b| b.state != BookieState::Draining);
        segment.holders.iter().filter(stays).count() < self.copies_wanted(partition)
            || zones.is_uneven(&segment.holders)
    }

    /// A zone counts while one of its bookies is registered and not draining. An outage or a replaced disk therefore does not
    /// weaken placement; only an operator's drain does. A bookie that a restore gave up has no instance and does not count.
    pub fn zones(&self) -> Zones {
        let stays = |bookie: &BookieRecord| bookie.state != BookieState::Draining && !bookie.instance.is_nil();
        Zones::new(self.bookies().map(|bookie| (bookie.id, bookie.zone.as_str(), stays(bookie))))
            .with_starts(self.bookies().map(|bookie| (bookie.id, bookie.boot_no)))
    }

    /// Closed segments of a partition that nobody can read before a bookie comes back, oldest first.
    pub fn unreadable(&self, partition: &PartitionRecord) -> Vec<Arc<ClosedSegment>> {
        let unreadable = |segment: &&Arc<ClosedSegment>| {
            counts_on_bookies(partition, segment) && segment.holders.iter().all(|m| self.live_member(*m).is_none())
        };
        self.chain(partition.id).filter(unreadable).cloned().collect()
    }

    /// Copies that the partition's topic wants of each segment.
    pub fn copies_wanted(&self, partition: &PartitionRecord) -> usize {
        self.topic(partition.topic).map_or(1, |topic| usize::from(topic.settings.quorum.write))
    }

    /// The bookie behind a member, if it lives and still has the data.
    pub fn live_member(&self, member: Member) -> Option<&BookieRecord> {
        self.member(member).filter(|bookie| bookie.session.is_some()).map(|bookie| &**bookie)
    }
}

/// Bookies alone have records of it that readers may ask for.
pub(crate) fn counts_on_bookies(partition: &PartitionRecord, segment: &ClosedSegment) -> bool {
    segment.object.is_none()
        && segment.segment.n >= partition.copies_from
        && segment.end_offset > partition.kept_from()
        && !is_lost(partition, segment)
}

/// All of its records that are above the log start were declared lost.
pub(crate) fn is_lost(partition: &PartitionRecord, segment: &ClosedSegment) -> bool {
    let from = segment.base_offset.max(partition.kept_from());
    partition.lost.iter().any(|lost| lost.from <= from && segment.end_offset <= lost.to)
}
