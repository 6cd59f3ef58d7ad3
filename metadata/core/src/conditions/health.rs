//! What the state alone shows of each partition: whether it is offline, and whether it is under-replicated.

use std::collections::{BTreeMap, BTreeSet};

use esker_types::{BookieId, Member, PartitionId, Quorum, Zones};

use super::cluster::names;
use super::offline::{Cause, offline};
use super::{Code, Finding};
use crate::copies::counts_on_bookies;
use crate::records::{BookieState, ClosedSegment, OpenSegment, PartitionRecord};
use crate::state::State;

/// The bookies as one step of a survey sees them.
pub(super) struct Bookies {
    zones: Zones,
    writable: Vec<BookieId>,
    /// By write and ack quorum: the members that a new segment can have now, and when all bookies are running.
    widths: BTreeMap<(u8, u8), (usize, usize)>,
}

impl Bookies {
    pub fn of(state: &State) -> Self {
        let writable = state.bookies().filter(|bookie| bookie.takes_segments() && bookie.session.is_some());
        Self { zones: state.zones(), writable: writable.map(|bookie| bookie.id).collect(), widths: BTreeMap::new() }
    }

    fn widths(&mut self, quorum: Quorum) -> (usize, usize) {
        let Self { zones, writable, widths } = self;
        let count = || (zones.capacity(quorum, writable.iter().copied()), usize::from(zones.width(quorum)));
        *widths.entry((quorum.write, quorum.ack)).or_insert_with(count)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Health {
    pub offline: BTreeMap<PartitionId, Cause>,
    pub under_replicated: BTreeSet<PartitionId>,
}

impl Health {
    pub fn partition(&mut self, state: &State, bookies: &mut Bookies, partition: &PartitionRecord) {
        let Some(quorum) = state.topic(partition.topic).map(|topic| topic.settings.quorum) else { return };
        let ((possible, full), ack) = (bookies.widths(quorum), usize::from(quorum.ack));
        let is_down = |member: &Member| {
            state.member(*member).is_some_and(|b| b.session.is_none() && b.state != BookieState::Draining)
        };
        let causes = [
            (!state.has_live_owner(partition), Cause::NoLeader),
            (bookies.writable.len() < ack, Cause::TooFewBookies),
            (possible < ack, Cause::TooFewZones),
            (partition.open.as_ref().is_some_and(|open| open.members.iter().all(is_down)), Cause::Unreadable),
        ];
        self.offline.extend(causes.into_iter().find(|(holds, _)| *holds).map(|(_, cause)| (partition.id, cause)));
        // A narrow segment that can be widened is rolled within seconds if it has records, and has nothing to lose otherwise.
        let is_short = |open: &OpenSegment| {
            open.members.iter().any(is_down)
                || (open.members.len() < full && possible < full)
                || bookies.zones.is_misplaced(open.quorum, &open.members)
        };
        if partition.open.as_ref().is_some_and(is_short) {
            self.under_replicated.insert(partition.id);
        }
    }

    pub fn segment(&mut self, state: &State, bookies: &Bookies, segment: &ClosedSegment) {
        let Some(partition) = state.partition(segment.segment.partition) else { return };
        if !counts_on_bookies(partition, segment) {
            return;
        }
        if segment.holders.iter().all(|holder| state.live_member(*holder).is_none()) {
            self.offline.entry(partition.id).or_insert(Cause::Unreadable);
        }
        if state.lacks_copies(&bookies.zones, partition, segment) {
            self.under_replicated.insert(partition.id);
        }
    }

    pub fn findings(&self, state: &State) -> Vec<Finding> {
        let partitions: Vec<_> = self.offline.iter().map(|(id, cause)| (*id, *cause)).collect();
        let mut found = offline(state, None, &partitions);
        let topics: BTreeSet<&str> = self
            .under_replicated
            .iter()
            .filter_map(|id| Some(state.topic(state.partition(*id)?.topic)?.name.as_str()))
            .collect();
        if !topics.is_empty() {
            let (count, topics) = (self.under_replicated.len(), names(&Vec::from_iter(topics)));
            let what = format!("{count} {} of {topics}", if count == 1 { "partition" } else { "partitions" });
            found.push(Finding::new(Code::UnderReplicated, "partitions", what));
        }
        found
    }
}
