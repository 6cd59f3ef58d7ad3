//! The order in which the replicas of a segment are read.

use esker_types::{Member, SegmentId};

use super::ReadPath;

impl ReadPath {
    /// `replicas` with those of this gateway's zone first, and otherwise in their order.
    pub fn nearest_first(&self, segment: SegmentId, mut replicas: Vec<Member>) -> Vec<Member> {
        let zone = &self.config.zone;
        if zone.is_empty() || replicas.is_empty() {
            return replicas;
        }
        self.cluster.view.read(|state| {
            let is_local = |member: &Member| {
                state.bookie(member.bookie).is_some_and(|bookie| bookie.zone == *zone && bookie.member() == *member)
            };
            // A member that is not a holder was usually only late when the segment closed. It has a prefix of the same entries.
            if !replicas.iter().any(is_local)
                && let Some(row) = state.segment(segment).filter(|row| row.stored() == segment)
            {
                replicas.extend(row.members.iter().copied().find(is_local));
            }
            replicas.sort_by_key(|member| !is_local(member));
        });
        replicas
    }
}
