//! Which bookies store the next segment of a partition. Pure: the same candidates and seed give the same answer.
//!
//! Order of wishes: bookies in good standing before penalised ones and those before unreachable ones, zones that hold
//! no copy yet before others, and then a weighted rendezvous hash, so that partitions spread evenly, disks with more room
//! take more of them, and a set changes little when a bookie comes or goes.
//!
//! In a cluster with three zones or more, [`Zones::limit`] comes before all of these: a narrower segment is preferred to one with
//! an ack quorum in one zone.

use std::collections::{BTreeMap, BTreeSet};

use esker_types::{BookieId, Member, Quorum, Rule, Rules, Zones};

/// A bookie that metadata says may take new segments (registered, not lost, not draining, not read-only).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub member: Member,
    /// Failure domain; empty = not told, and then each bookie counts as a domain of its own.
    pub zone: String,
    /// Eighths of its disk that are free.
    pub room: u8,
    pub health: Health,
}

/// How this gateway got on with the bookie lately. Better ones first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    Good,
    /// It was slow or broke off a short while ago, and answers now.
    Penalised,
    /// It can't be reached.
    Down,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// `quorum.write` members, no bookie twice.
    pub members: Vec<Member>,
    pub quorum: Quorum,
    /// Fewer than the wanted write quorum: the segment must stay small, so that the width comes back soon.
    pub degraded: bool,
}

/// Not even an ack quorum of bookies can take a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TooFew {
    #[error("{live} bookies are writable, but the ack quorum is {ack}: start more bookies or wait for one to return")]
    Bookies { live: usize, ack: u8 },
    #[error(
        "the {live} reachable bookies are in too few zones for an ack quorum of {ack} that spans two zones: start the bookies \
         of another zone, or drain them if that zone is permanently lost"
    )]
    Zones { live: usize, ack: u8 },
}

/// Picks members for a segment that wants `quorum`. `exclude` are never picked. A bookie that is not in good standing
/// is picked only when an ack quorum can't be reached without it: a degraded set of healthy members beats a full one
/// with a member that will be abandoned at once. One that answers comes before one that is down: a segment that is
/// opened on dead members must be closed again before anything is acked.
///
/// Under a zone limit (R40) a bookie that is down is never picked. While a zone is out, the restart of another bookie would
/// otherwise roll the segment from one dead member to the next, with growing pauses that outlast the restart.
pub fn pick<R: Rules>(
    candidates: &[Candidate],
    zones: &Zones,
    quorum: Quorum,
    exclude: &[BookieId],
    seed: u64,
) -> Result<Placement, TooFew> {
    pick_near::<R>(candidates, zones, quorum, exclude, seed, "")
}

/// Like [`pick`], but ties go to the writer's zone, where a replica causes no traffic between zones.
pub fn pick_near<R: Rules>(
    candidates: &[Candidate],
    zones: &Zones,
    quorum: Quorum,
    exclude: &[BookieId],
    seed: u64,
    writer_zone: &str,
) -> Result<Placement, TooFew> {
    let is_remote = |c: &Candidate| !writer_zone.is_empty() && c.zone != writer_zone;
    let limit = zones.limit(quorum).filter(|_| R::holds(Rule::ZoneLimit));
    let mut pool: Vec<&Candidate> = candidates.iter().filter(|c| !exclude.contains(&c.member.bookie)).collect();
    pool.sort_by_cached_key(|c| (c.health, is_remote(c), rendezvous(seed, c.member.bookie, c.room), c.member));
    let mut seen = BTreeSet::new();
    pool.retain(|c| seen.insert(c.member.bookie) && (limit.is_none() || c.health != Health::Down));
    let (live, ack) = (pool.len(), quorum.ack);
    if live < usize::from(ack) {
        return Err(TooFew::Bookies { live, ack });
    }
    let members = spread_over_zones(pool, quorum, limit.unwrap_or(usize::MAX));
    if members.len() < usize::from(ack) {
        return Err(TooFew::Zones { live, ack });
    }
    let write = u8::try_from(members.len()).expect("at most the wanted write quorum, a u8");
    Ok(Placement { members, quorum: Quorum { write, ack: quorum.ack }, degraded: write < quorum.write })
}

/// Takes members from `pool`, which is sorted best first, so that zones are used as evenly as they allow, with at most `limit`
/// in one zone. Beyond the ack quorum it takes only bookies in good standing.
fn spread_over_zones(mut pool: Vec<&Candidate>, quorum: Quorum, limit: usize) -> Vec<Member> {
    let width = usize::from(quorum.write);
    let mut used: BTreeMap<&str, usize> = BTreeMap::new();
    let mut members = Vec::with_capacity(width);
    while members.len() < width {
        let uses = |c: &Candidate| if c.zone.is_empty() { 0 } else { used.get(c.zone.as_str()).copied().unwrap_or(0) };
        let is_needed = members.len() < usize::from(quorum.ack);
        let allowed =
            pool.iter().enumerate().filter(|(_, c)| uses(c) < limit && (is_needed || c.health == Health::Good));
        let best = allowed.min_by_key(|(i, c)| (c.health, uses(c), *i)).map(|(i, _)| i);
        let Some(best) = best else { break };
        let chosen = pool.remove(best);
        *used.entry(chosen.zone.as_str()).or_default() += 1;
        members.push(chosen.member);
    }
    members
}

/// An empty disk takes three times as much as a full one: enough to level disks, and not so much that a bookie that is new has
/// most of the traffic.
fn weight(room: u8) -> f64 {
    f64::from(4 + room.min(8))
}

/// The lowest wins, in proportion to the weights: as if each bookie waited for a random time, the shorter the heavier it is.
fn rendezvous(seed: u64, bookie: BookieId, room: u8) -> u64 {
    // In (0, 1], to the precision of the type.
    let chance = ((hash(seed, bookie) >> 11) + 1) as f64 / (1u64 << 53) as f64;
    // Positive numbers have the order of their bits.
    (-chance.ln() / weight(room)).abs().to_bits()
}

/// splitmix64 over seed and bookie: spreads well, and has no state.
fn hash(seed: u64, bookie: BookieId) -> u64 {
    let mut x = seed ^ bookie.0.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker_types::{AllRules, InstanceId};
    use proptest::prelude::*;

    fn candidate(id: u64, zone: &str) -> Candidate {
        let member = Member { bookie: BookieId(id), instance: InstanceId([id as u8; 16]) };
        Candidate { member, zone: zone.to_owned(), room: 4, health: Health::Good }
    }

    const Q32: Quorum = Quorum { write: 3, ack: 2 };

    /// In a cluster that has no other bookies than `pool`.
    fn pick(pool: &[Candidate], quorum: Quorum, exclude: &[BookieId], seed: u64) -> Result<Placement, TooFew> {
        let zones = Zones::new(pool.iter().map(|c| (c.member.bookie, c.zone.as_str(), true)));
        super::pick::<AllRules>(pool, &zones, quorum, exclude, seed)
    }

    #[test]
    fn a_segment_with_two_replicas_has_one_in_the_writers_zone() {
        let pool = [candidate(1, "a"), candidate(2, "b"), candidate(3, "c")];
        let zones = Zones::new(pool.iter().map(|c| (c.member.bookie, c.zone.as_str(), true)));
        let picked =
            |seed| pick_near::<AllRules>(&pool, &zones, Quorum { write: 2, ack: 2 }, &[], seed, "b").expect("enough");
        let pairs: BTreeSet<Vec<u64>> =
            (0..64).map(|seed| picked(seed).members.iter().map(|m| m.bookie.0).collect()).collect();
        assert_eq!(pairs, BTreeSet::from([vec![2, 1], vec![2, 3]]));
    }

    /// The zones of the members, for bookies given as zone and health.
    fn zones_picked(bookies: &[(&str, Health)], seed: u64) -> Result<String, TooFew> {
        let pool: Vec<_> = (1..)
            .zip(bookies)
            .map(|(id, (zone, health))| Candidate { health: *health, ..candidate(id, zone) })
            .collect();
        let members = pick(&pool, Q32, &[], seed)?.members;
        let mut zones: Vec<_> = members.iter().map(|member| bookies[member.bookie.0 as usize - 1].0).collect();
        zones.sort_unstable();
        Ok(zones.concat())
    }

    #[test]
    fn with_three_zones_none_gets_an_ack_quorum() {
        use Health::{Down, Good, Penalised};
        for seed in 0..50 {
            let picked = |b, c| zones_picked(&[("a", Good), ("a", Good), ("b", b), ("c", c)], seed);
            assert_eq!(picked(Good, Good).as_deref(), Ok("abc"));
            assert_eq!(picked(Down, Good).as_deref(), Ok("ac"));
            assert_eq!(picked(Penalised, Good).as_deref(), Ok("ac"));
            assert_eq!(picked(Down, Penalised).as_deref(), Ok("ac"));
            assert_eq!(picked(Down, Down), Err(TooFew::Zones { live: 2, ack: 2 }));
        }
    }

    #[test]
    fn with_two_zones_one_of_them_is_enough() {
        use Health::{Down, Good};
        assert_eq!(zones_picked(&[("a", Good), ("a", Good), ("b", Good)], 1).as_deref(), Ok("aab"));
        assert_eq!(zones_picked(&[("a", Good), ("a", Good), ("b", Down)], 1).as_deref(), Ok("aa"));
    }

    #[test]
    fn zones_come_first() {
        let pool: Vec<_> = (1..=6).map(|i| candidate(i, ["a", "b", "c"][(i % 3) as usize])).collect();
        for seed in 0..50 {
            let picked = pick(&pool, Q32, &[], seed).expect("six bookies");
            let mut zones: Vec<_> = picked.members.iter().map(|m| m.bookie.0 % 3).collect();
            zones.sort_unstable();
            assert_eq!(zones, [0, 1, 2], "seed {seed}");
        }
    }

    #[test]
    fn a_penalised_bookie_is_left_out_until_the_ack_quorum_needs_it() {
        let mut pool: Vec<_> = (1..=3).map(|i| candidate(i, "")).collect();
        pool[0].health = Health::Penalised;
        let picked = pick(&pool, Q32, &[], 1).expect("two are healthy");
        assert!(picked.degraded && picked.members.len() == 2);
        assert!(picked.members.iter().all(|m| m.bookie != BookieId(1)));
        pool[1].health = Health::Down;
        for seed in 0..50 {
            let picked = pick(&pool, Q32, &[], seed).expect("ack quorum");
            assert_eq!(picked.members.len(), 2);
            assert!(picked.members.iter().all(|m| m.bookie != BookieId(2)), "the one that is down, seed {seed}");
        }
        assert_eq!(pick(&pool, Q32, &[BookieId(1), BookieId(2)], 1), Err(TooFew::Bookies { live: 1, ack: 2 }));
    }

    #[test]
    fn partitions_spread_evenly() {
        let pool: Vec<_> = (1..=5).map(|i| candidate(i, "")).collect();
        let mut count = BTreeMap::new();
        for seed in 0..5_000 {
            for member in pick(&pool, Q32, &[], seed).expect("five bookies").members {
                *count.entry(member.bookie).or_insert(0u32) += 1;
            }
        }
        assert!(count.values().all(|n| (2_700..3_300).contains(n)), "{count:?}");
    }

    #[test]
    fn disks_with_more_room_take_more_and_none_takes_all() {
        let mut pool: Vec<_> = (1..=6).map(|i| candidate(i, "")).collect();
        (pool[0].room, pool[1].room) = (8, 0);
        let mut count = BTreeMap::new();
        for seed in 0..5_000 {
            for member in pick(&pool, Quorum { write: 1, ack: 1 }, &[], seed).expect("six bookies").members {
                *count.entry(member.bookie.0).or_insert(0u32) += 1;
            }
        }
        // Weights 12, 4 and four times 8.
        let expected = [1_250, 417, 833, 833, 833, 833];
        for (got, wanted) in count.values().zip(expected) {
            assert!(got.abs_diff(wanted) < 120, "{count:?}");
        }
    }

    proptest! {
        #[test]
        fn never_a_bookie_twice_and_never_below_the_ack_quorum(
            pool in proptest::collection::vec((1u64..8, 0u8..3, 0u8..9, 0usize..3), 0..10),
            write in 1u8..=7, ack_of in 1u8..=7, seed: u64,
        ) {
            let pool: Vec<_> = pool.into_iter().map(|(id, zone, room, standing)| Candidate {
                room,
                health: [Health::Good, Health::Penalised, Health::Down][standing],
                ..candidate(id, ["", "a", "b"][usize::from(zone)])
            }).collect();
            let quorum = Quorum { write, ack: ack_of.min(write) };
            if let Ok(placed) = pick(&pool, quorum, &[], seed) {
                let mut ids: Vec<_> = placed.members.iter().map(|m| m.bookie).collect();
                ids.sort_unstable();
                ids.dedup();
                prop_assert_eq!(ids.len(), placed.members.len());
                prop_assert!(placed.quorum.is_valid() && usize::from(placed.quorum.write) == ids.len());
                prop_assert_eq!(&placed, &pick(&pool, quorum, &[], seed).expect("same input"));
            }
        }
    }
}
