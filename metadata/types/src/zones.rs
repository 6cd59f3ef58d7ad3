//! Which zone each bookie is in, and what that requires of a segment's replicas.
//!
//! One limit gives both guarantees (R40): no zone holds an ack quorum of a segment's members. Every ack then needs two zones.
//! The members outside any one zone number at least Qw-Qa+1, which is the coverage that recovery needs (R7).

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::BookieId;
use crate::segment::{Member, Quorum};

/// With fewer zones, the loss of one would leave no second zone for an ack, so zones are only a preference of placement.
const ENFORCED_FROM: usize = 3;

/// The zones of a cluster's bookies. A bookie without a zone is a failure domain of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zones {
    /// Bookies that have a zone, including those that are leaving.
    of: BTreeMap<BookieId, String>,
    /// Bookies that stay in the cluster, whether they are running or not.
    staying: BTreeSet<BookieId>,
    leaving: BTreeSet<BookieId>,
    /// Distinct zones of `staying`.
    count: usize,
    /// How often each bookie has started.
    starts: BTreeMap<BookieId, u64>,
}

impl Zones {
    /// From each bookie's id, its zone (empty if it has none), and whether it stays in the cluster.
    pub fn new<'a>(bookies: impl IntoIterator<Item = (BookieId, &'a str, bool)>) -> Self {
        let (mut zones, mut names) = (Self::default(), BTreeSet::new());
        for (id, zone, stays) in bookies {
            if !zone.is_empty() {
                zones.of.insert(id, zone.to_owned());
                names.extend(stays.then_some(zone));
            }
            zones.staying.extend(stays.then_some(id));
            zones.leaving.extend((!stays).then_some(id));
        }
        Self { count: names.len(), ..zones }
    }

    pub fn with_starts(self, starts: impl IntoIterator<Item = (BookieId, u64)>) -> Self {
        Self { starts: starts.into_iter().collect(), ..self }
    }

    /// A number that changes when one of these members restarts.
    pub fn starts_of(&self, members: &[Member]) -> u64 {
        members.iter().filter_map(|member| self.starts.get(&member.bookie).copied()).fold(0, u64::wrapping_add)
    }

    /// The cluster has enough zones to survive the loss of one.
    pub fn is_enforced(&self) -> bool {
        self.count >= ENFORCED_FROM
    }

    pub fn of(&self, bookie: BookieId) -> Option<&str> {
        self.of.get(&bookie).map(String::as_str)
    }

    /// The most members that one zone may hold. None: no limit, because there are too few zones or one fsync is an ack.
    pub fn limit(&self, quorum: Quorum) -> Option<usize> {
        (self.is_enforced() && quorum.ack > 1).then(|| usize::from(quorum.ack) - 1)
    }

    /// One zone holds an ack quorum of these members, although the limit applies.
    pub fn is_misplaced(&self, quorum: Quorum, members: &[Member]) -> bool {
        self.capacity(quorum, members.iter().map(|member| member.bookie)) < members.len()
    }

    /// An open segment could not be written or recovered without its members that are leaving, and enough bookies stay for
    /// its successor.
    pub fn blocks_drain(&self, quorum: Quorum, members: &[Member]) -> bool {
        let ack = usize::from(quorum.ack);
        let staying = members.iter().filter(|member| !self.leaving.contains(&member.bookie)).count();
        staying < quorum.coverage().max(ack).min(members.len())
            && self.capacity(quorum, self.staying.iter().copied()) >= ack
    }

    /// How many of these bookies can be members of one segment.
    pub fn capacity(&self, quorum: Quorum, bookies: impl IntoIterator<Item = BookieId>) -> usize {
        self.count_up_to(self.limit(quorum).unwrap_or(usize::MAX), bookies)
    }

    /// The members of a new segment when all bookies are running: the write quorum, unless the limit allows fewer.
    pub fn width(&self, quorum: Quorum) -> u8 {
        let allowed = self.limit(quorum).map(|limit| self.count_up_to(limit, self.staying.iter().copied()));
        allowed.and_then(|allowed| u8::try_from(allowed).ok()).map_or(quorum.write, |allowed| allowed.min(quorum.write))
    }

    /// Two of these replicas share a zone while another zone has none.
    pub fn is_uneven(&self, replicas: &[Member]) -> bool {
        self.is_enforced()
            && self.count_up_to(1, replicas.iter().map(|member| member.bookie)) < replicas.len().min(self.count)
    }

    /// All bookies in the zone of `replicas`, if those are in a single zone and the limit applies.
    pub fn sole_zone(&self, quorum: Quorum, replicas: &[Member]) -> Vec<BookieId> {
        let zone = replicas.first().and_then(|first| self.of(first.bookie)).filter(|_| self.limit(quorum).is_some());
        let sole = zone.filter(|zone| replicas.iter().all(|replica| self.of(replica.bookie) == Some(*zone)));
        self.of.iter().filter(|(_, zone)| Some(zone.as_str()) == sole).map(|(id, _)| *id).collect()
    }

    /// Counts the bookies, at most `limit` in each zone.
    fn count_up_to(&self, limit: usize, bookies: impl IntoIterator<Item = BookieId>) -> usize {
        let mut used: BTreeMap<&str, usize> = BTreeMap::new();
        let fits = |bookie: &BookieId| {
            self.of(*bookie).is_none_or(|zone| {
                let used = used.entry(zone).or_default();
                *used += 1;
                *used <= limit
            })
        };
        bookies.into_iter().filter(fits).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::InstanceId;

    const Q32: Quorum = Quorum { write: 3, ack: 2 };

    fn zones(names: &[&str]) -> Zones {
        Zones::new((1..).zip(names).map(|(id, zone)| (BookieId(id), *zone, true)))
    }

    fn members(ids: &[u64]) -> Vec<Member> {
        ids.iter().map(|id| Member { bookie: BookieId(*id), instance: InstanceId::NIL }).collect()
    }

    #[test]
    fn the_limit_applies_from_three_zones_on() {
        for few in [&["", "", ""][..], &["a", "a", "a"], &["a", "a", "b", ""]] {
            let few = zones(few);
            assert!(!few.is_misplaced(Q32, &members(&[1, 2, 3])) && !few.is_uneven(&members(&[1, 2])));
            assert_eq!((few.width(Q32), few.sole_zone(Q32, &members(&[1]))), (3, Vec::new()));
        }
        let three = zones(&["a", "a", "b", "c"]);
        assert!(three.is_misplaced(Q32, &members(&[1, 2, 4])) && three.is_uneven(&members(&[1, 2, 4])));
        assert!(!three.is_misplaced(Q32, &members(&[1, 3, 4])) && !three.is_uneven(&members(&[1, 2, 3, 4])));
        assert!(!three.is_misplaced(Quorum { write: 2, ack: 1 }, &members(&[1, 2])));
        assert_eq!(three.sole_zone(Q32, &members(&[2])), [BookieId(1), BookieId(2)]);
        assert_eq!(three.sole_zone(Q32, &members(&[2, 3])), []);
        assert_eq!([2, 3].map(|ack| three.width(Quorum { write: 4, ack })), [3, 4]);
    }

    #[test]
    fn a_segment_blocks_a_drain_if_it_needs_the_bookie_and_can_be_replaced() {
        let zones = Zones::new((1..=3).map(|id| (BookieId(id), "", id != 1)));
        let blocks = |ack, ids: &[u64]| zones.blocks_drain(Quorum { write: ids.len() as u8, ack }, &members(ids));
        assert!(blocks(1, &[1]) && blocks(1, &[1, 2]) && blocks(2, &[1, 2]));
        assert!(!blocks(1, &[2]) && !blocks(2, &[1, 2, 3]) && !blocks(3, &[1, 2, 3]));
    }

    #[test]
    fn a_zone_whose_bookies_are_all_leaving_does_not_count() {
        let all = [(BookieId(1), "a", true), (BookieId(2), "b", true), (BookieId(3), "c", false)];
        assert!(!Zones::new(all).is_enforced());
    }

    /// All assignments of up to five members to three zones, with every ack quorum.
    #[test]
    fn a_segment_within_the_limit_has_coverage_without_any_one_zone() {
        for write in 2..=5u8 {
            for code in 0..3usize.pow(write.into()) {
                let placed: Vec<&str> = (0..write).map(|i| ["a", "b", "c"][code / 3usize.pow(i.into()) % 3]).collect();
                let cluster = zones(&[&placed[..], &["a", "b", "c"]].concat());
                let set = members(&(1..=u64::from(write)).collect::<Vec<_>>());
                for quorum in (2..=write).map(|ack| Quorum { write, ack }) {
                    let outside = |lost: &str| placed.iter().filter(|zone| **zone != lost).count();
                    let recoverable = ["a", "b", "c"].iter().all(|lost| outside(lost) >= quorum.coverage());
                    assert_eq!(!cluster.is_misplaced(quorum, &set), recoverable, "{placed:?} {quorum:?}");
                }
            }
        }
    }
}
