//! R83: members that have restarted, perhaps with an older disk image.

use super::*;

/// Quorum 3/2, of which bookie 1 has restarted.
fn restarted(held: [u64; 3]) -> Bench {
    Bench { restarted: vec![1], ..Bench::new(3, 2, 5, &held) }
}

impl Bench {
    fn end(&self) -> Option<u64> {
        self.done.as_ref().map(|done| done.entries)
    }

    /// Ticks for up to a minute. Returns when the segment was closed.
    fn closed_at(&mut self) -> Option<u64> {
        (500..60_000).step_by(500).find(|ms| {
            self.recovery.tick(at(*ms));
            self.run(*ms);
            self.done.is_some()
        })
    }

    fn has_reported(&self, i: u8) -> bool {
        self.seen.contains(&format!("Alarm({:?})", RecoveryAlarm::Unconfirmed { member: member(i) }))
    }
}

/// Every ack quorum of every quorum, with each set of fewer rolled-back members. The shortest replicas respond first.
#[test]
fn acknowledged_entries_survive_fewer_rollbacks_than_the_ack_quorum() {
    for (write, ack) in (1..=5u8).flat_map(|write| (1..=write).map(move |ack| (write, ack))) {
        let sets = || 0..1u32 << write;
        for acked in sets().filter(|set| set.count_ones() == u32::from(ack)) {
            for rolled_back in sets().filter(|set| set.count_ones() < u32::from(ack)) {
                let has = |set: u32, i: u8| set & (1 << (i - 1)) != 0;
                let held: Vec<u64> = (1..=write).map(|i| if has(acked & !rolled_back, i) { 5 } else { 2 }).collect();
                let mut bench = Bench::new(write, ack, 5, &held);
                bench.restarted = (1..=write).filter(|i| has(rolled_back, *i)).collect();
                let mut order: Vec<u8> = (1..=write).collect();
                order.sort_by_key(|i| bench.held[i]);
                order.into_iter().for_each(|i| bench.fence(1, i));
                assert_eq!(bench.end(), Some(5), "{write}/{ack}: {held:?}, rolled back {:?}", bench.restarted);
            }
        }
    }
}

#[test]
fn members_that_have_not_restarted_need_no_wait() {
    let mut bench = restarted([5, 3, 3]);
    bench.fence(1, 2);
    bench.fence(1, 3);
    assert_eq!((bench.end(), bench.has_reported(1)), (Some(3), false));
}

#[test]
fn the_wait_for_a_silent_member_is_limited_and_reported() {
    let mut bench = restarted([3, 5, 2]);
    bench.fence(1, 1);
    bench.fence(1, 3);
    assert_eq!((bench.closed_at(), bench.end(), bench.has_reported(2)), (Some(5_500), Some(3), true));
}

#[test]
fn a_substitute_needs_no_second_wait() {
    let mut bench = Bench { restarted: vec![1], ..Bench::new(2, 2, 5, &[5, 5]) };
    bench.fence(1, 1);
    let asked_at = (500..60_000).step_by(500).find(|ms| {
        bench.recovery.tick(at(*ms));
        bench.run(*ms);
        bench.seen.iter().any(|effect| effect.starts_with("NeedSubstitute"))
    });
    assert_eq!(asked_at, Some(5_500));
}

#[test]
fn a_pause_of_the_leader_does_not_end_the_wait_but_an_operator_can() {
    let mut bench = restarted([3, 5, 2]);
    bench.fence(1, 1);
    bench.fence(1, 3);
    bench.recovery.tick(at(60_000));
    assert_eq!(bench.recovery.force(at(60_000), &[]), Err(ForceRefusal::Waiting(member(2))));
    assert_eq!(bench.recovery.force(at(60_000), &[member(2)]), Err(ForceRefusal::NotNeeded));
    bench.run(60_000);
    assert_eq!((bench.end(), bench.recovery.is_forced()), (Some(3), false));
}

#[test]
fn a_damaged_longest_replica_gives_way_to_the_next() {
    let mut bench = restarted([3, 5, 2]);
    bench.fence(1, 2);
    bench.held.insert(2, 4);
    bench.fence(1, 1);
    bench.fence(1, 3);
    assert_eq!((bench.end(), bench.has_reported(2)), (Some(3), true));
}

#[test]
fn an_unreachable_longest_replica_is_given_up_unless_its_entries_are_known_to_be_acknowledged() {
    for (lac, closed_at, end) in [(3, Some(5_500), 3), (4, None, 5)] {
        let mut bench = Bench { unreachable: Some(2), ..restarted([3, 5, 2]) };
        bench.fence_with(1, 2, lac, false);
        bench.fence(1, 1);
        bench.fence(1, 3);
        assert_eq!(bench.closed_at(), closed_at);
        bench.unreachable = None;
        bench.recovery.tick(at(60_000));
        bench.run(60_000);
        assert_eq!(bench.end(), Some(end));
    }
}
