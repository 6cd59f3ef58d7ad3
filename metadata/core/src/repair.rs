//! Which closed segments a bookie should copy to itself (R13). Every bookie asks; the answers fit together because each comes
//! from the same state by the same rule.

use std::collections::BTreeSet;
use std::sync::Arc;

use esker_types::{BookieId, InstanceId, Member, Quorum, Rule, Rules, SegmentId, Zones, checksum};

use crate::copies::counts_on_bookies;
use crate::feature;
use crate::records::{BookieRecord, BookieState, ClosedSegment, PartitionRecord};
use crate::state::State;

/// A bookie that was silent for less is expected back: a restart, or a new version of the program. Milliseconds.
const PATIENCE_MS: i64 = 10 * 60_000;
/// Segments that one answer looks at, so that none holds the state for long.
const SCAN_MAX: usize = 10_000;
/// Copies that one answer names.
const JOBS_MAX: usize = 256;

crate::messages! {
    /// What should `instance` copy, of the segments from `from` on?
    pub struct CopiesQuery {
        1 instance: InstanceId = [bytes = "vec"],
        2 from: SegmentId = [message, required],
    }

    pub struct CopySource {
        1 member: Member = [message, required],
        2 address: String = [string],
    }

    /// One closed segment that wants a copy here.
    pub struct CopyJob {
        1 segment: Arc<ClosedSegment> = [message, required],
        /// The copy that this one stands in for. None: it is one more.
        2 replaces: Option<Member> = [message, optional],
        /// Copies that can be read now: the fewer, the more urgent.
        3 live: u32 = [uint32],
        4 sources: Vec<CopySource> = [message, repeated],
    }

    pub struct CopiesAnswer {
        1 jobs: Vec<CopyJob> = [message, repeated],
        /// Ask again from here. None: all segments were looked at.
        2 next: Option<SegmentId> = [message, optional],
    }
}

/// What stopping a bookie for good, now, would do to the closed and open segments that it holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Duty {
    /// Segments that another bookie can take a copy of, and has not yet.
    pub moving: u64,
    pub moving_bytes: u64,
    /// Segments with fewer other copies than their ack quorum, and no bookie that could take one.
    pub needed: u64,
    /// Segments that would be left with fewer copies than their topic wants, for want of bookies, but with an ack quorum.
    pub thin: u64,
    /// One that is not to be lost, for messages.
    pub example: Option<SegmentId>,
}

/// Holders of a segment by what can be expected of them.
#[derive(Default)]
struct Copies {
    /// Whole copies that stay.
    lasting: Vec<Member>,
    /// To be replaced: draining, lost, forgotten, or silent for too long.
    leaving: Vec<Member>,
    /// Members that hold a part, and will hold all when they are back or have copied the rest.
    behind: Vec<Member>,
}

impl State {
    pub fn copies_for<R: Rules>(&self, query: &CopiesQuery) -> CopiesAnswer {
        let zones = if R::holds(Rule::RepairSpreadsZones) { self.zones() } else { Zones::default() };
        let (mut jobs, mut looked) = (Vec::new(), 0);
        let takers: Vec<&BookieRecord> = self.takers().collect();
        if !takers.iter().any(|bookie| bookie.instance == query.instance) {
            return CopiesAnswer { jobs, next: None };
        }
        for segment in self.segments_from(query.from) {
            if looked == SCAN_MAX || jobs.len() == JOBS_MAX {
                return CopiesAnswer { jobs, next: Some(segment.segment) };
            }
            looked += 1;
            let Some(partition) = self.partition(segment.segment.partition) else { continue };
            if counts_on_bookies(partition, segment) {
                let job = self.copy_job(partition, segment, &takers, query.instance);
                jobs.extend(job.or_else(|| self.move_job(&zones, partition, segment, &takers, query.instance)));
            }
        }
        CopiesAnswer { jobs, next: None }
    }

    /// What a bookie still has to do before it can be taken away.
    pub fn duty(&self, bookie: BookieId) -> Duty {
        let (mut duty, zones) = (Duty::default(), self.zones());
        let takers: Vec<Member> = self.takers().filter(|taker| taker.id != bookie).map(BookieRecord::member).collect();
        for partition in self.partitions() {
            let wanted = self.copies_wanted(partition);
            let others = |members: &[Member]| {
                let live = members.iter().filter(|m| m.bookie != bookie).filter_map(|m| self.live_member(*m));
                live.filter(|other| other.state != BookieState::Draining).count()
            };
            for segment in self.chain(partition.id).filter(|segment| counts_on_bookies(partition, segment)) {
                let named = segment.holders.iter().any(|holder| holder.bookie == bookie);
                let others = if named { others(&segment.holders) } else { wanted };
                if others >= wanted {
                    continue;
                }
                let has_room = takers.iter().any(|taker| !segment.holders.contains(taker));
                if has_room {
                    duty.moving += 1;
                    duty.moving_bytes += segment.bytes;
                } else if others < usize::from(segment.quorum.ack) {
                    duty.needed += 1;
                } else {
                    duty.thin += 1;
                }
                if others < usize::from(segment.quorum.ack) {
                    duty.example.get_or_insert(segment.segment);
                }
            }
            // An open one is closed without it, if the others are enough for that.
            let open = partition.open.as_ref().filter(|open| open.members.iter().any(|m| m.bookie == bookie));
            let needs = |quorum: Quorum| quorum.coverage().max(usize::from(quorum.ack));
            if let Some(open) = open.filter(|open| others(&open.members) < needs(open.quorum)) {
                let is_running = open.members.iter().all(|member| self.live_member(*member).is_some());
                match is_running && zones.blocks_drain(open.quorum, &open.members) {
                    // Its leader closes it.
                    true => duty.moving += 1,
                    false => duty.needed += 1,
                }
                duty.example.get_or_insert(SegmentId { partition: partition.id, n: open.n });
            }
        }
        duty
    }

    /// Bookies that take copies now.
    pub(crate) fn takers(&self) -> impl Iterator<Item = &BookieRecord> {
        self.bookies().map(|bookie| &**bookie).filter(|bookie| bookie.takes_segments() && bookie.session.is_some())
    }

    fn copy_job(
        &self,
        partition: &PartitionRecord,
        segment: &Arc<ClosedSegment>,
        takers: &[&BookieRecord],
        instance: InstanceId,
    ) -> Option<CopyJob> {
        let wanted = self.copies_wanted(partition);
        let copies = self.copies_of(segment);
        // Copies in the making by others, and members that will be back with theirs.
        let making = |member: &Member| self.live_intent(segment.segment, member.instance).is_some();
        let away = |member: &&Member| self.live_member(**member).is_none();
        let coming = copies.behind.iter().filter(away).count()
            + takers.iter().map(|b| b.member()).filter(|m| m.instance != instance && making(m)).count();
        let missing = wanted.checked_sub(copies.lasting.len() + coming).filter(|missing| *missing > 0)?;
        let mut free: Vec<&BookieRecord> = takers
            .iter()
            .copied()
            .filter(|b| !segment.holders.contains(&b.member()))
            .filter(|b| b.instance == instance || !making(&b.member()))
            .collect();
        let zones: BTreeSet<&str> =
            copies.lasting.iter().filter_map(|m| self.member(*m)).map(|bookie| bookie.zone.as_str()).collect();
        // Who is at it, then who has a part already, then who is in a zone of its own; among equals each segment has another order.
        free.sort_by_cached_key(|b| {
            let part = copies.behind.contains(&b.member());
            (
                !making(&b.member()),
                !part,
                !b.zone.is_empty() && zones.contains(b.zone.as_str()),
                spread(segment.segment, b.instance),
            )
        });
        let place = free.iter().take(missing).position(|bookie| bookie.instance == instance)?;
        // A bookie has one place in a segment: its new disk takes that of its old one.
        let former = segment.members.iter().chain(&segment.holders).find(|named| named.bookie == free[place].id);
        let replaces = match copies.behind.iter().any(|member| member.instance == instance) {
            true => None,
            false => former.or(copies.leaving.get(place)).copied(),
        };
        self.job(segment, replaces)
    }

    /// R43: a bookie in a zone without a replica takes over one of two that share a zone.
    fn move_job(
        &self,
        zones: &Zones,
        partition: &PartitionRecord,
        segment: &Arc<ClosedSegment>,
        takers: &[&BookieRecord],
        instance: InstanceId,
    ) -> Option<CopyJob> {
        if !zones.is_uneven(&segment.holders) {
            return None;
        }
        let Copies { lasting, behind, .. } = self.copies_of(segment);
        let away = behind.iter().filter(|member| self.live_member(**member).is_none()).count();
        // Missing replicas come first, and may even out the zones.
        if lasting.len() + away < self.copies_wanted(partition) {
            return None;
        }
        let in_zone_of = |bookie: BookieId| {
            let zone = zones.of(bookie);
            lasting.iter().filter(|holder| zone.is_some() && zones.of(holder.bookie) == zone).count()
        };
        let surplus = lasting.iter().filter(|holder| in_zone_of(holder.bookie) > 1);
        let surplus = surplus.min_by_key(|m| (self.live_member(**m).is_some(), spread(segment.segment, m.instance)))?;
        let free = takers.iter().filter(|b| in_zone_of(b.id) == 0 && !segment.holders.contains(&b.member()));
        let taker = free.min_by_key(|b| {
            let is_copying = self.live_intent(segment.segment, b.instance).is_some();
            (!is_copying, !behind.contains(&b.member()), spread(segment.segment, b.instance))
        });
        let taker = taker.filter(|taker| taker.instance == instance)?;
        // A member that has a part keeps its place, and a new disk takes the place of its bookie's old one.
        let former = segment.members.iter().chain(&segment.holders).find(|named| named.bookie == taker.id);
        self.job(segment, (!behind.contains(&taker.member())).then(|| *former.unwrap_or(surplus)))
    }

    /// None: no holder can be read now, or the cluster's version has no command for it.
    fn job(&self, segment: &Arc<ClosedSegment>, replaces: Option<Member>) -> Option<CopyJob> {
        if replaces.is_none() && self.cluster()?.version < feature::FORGET_NODES {
            return None;
        }
        let source = |holder: &Member| {
            let bookie = self.live_member(*holder)?;
            Some(CopySource { member: *holder, address: bookie.address.clone() })
        };
        let sources: Vec<CopySource> = segment.holders.iter().filter_map(source).collect();
        let live = u32::try_from(sources.len()).unwrap_or(u32::MAX);
        (live > 0).then(|| CopyJob { segment: segment.clone(), replaces, live, sources })
    }

    fn copies_of(&self, segment: &ClosedSegment) -> Copies {
        let mut copies = Copies::default();
        let named = segment.members.iter().filter(|member| !segment.holders.contains(member));
        for (member, holds) in segment.holders.iter().map(|m| (m, true)).chain(named.map(|m| (m, false))) {
            let stays = self.member(*member).is_some_and(|b| b.state != BookieState::Draining && !self.is_given_up(b));
            match (stays, holds) {
                (true, true) => copies.lasting.push(*member),
                (true, false) => copies.behind.push(*member),
                (false, _) => copies.leaving.push(*member),
            }
        }
        copies
    }

    /// Silent for so long that its copies are made anew.
    fn is_given_up(&self, bookie: &BookieRecord) -> bool {
        let silent = bookie.silent.0;
        bookie.session.is_none() && silent > 0 && self.wall().0.saturating_sub(silent) >= PATIENCE_MS
    }
}

fn spread(segment: SegmentId, instance: InstanceId) -> u32 {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&segment.partition.0.to_le_bytes());
    bytes[8..16].copy_from_slice(&segment.n.to_le_bytes());
    bytes[16..].copy_from_slice(&instance.0);
    checksum::crc32c(&bytes)
}
