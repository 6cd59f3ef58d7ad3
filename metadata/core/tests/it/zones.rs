//! Repair, conditions and counts in clusters with zones.

use esker_metadata_core::conditions::{self, Cause, Code, Survey, Tally};
use esker_metadata_core::*;
use esker_types::*;

use crate::world::*;

/// Bookies `b1..` in these zones, and partition `t/0` with a leader.
fn cluster(zones: &[&str]) -> World {
    let mut w = World::new(0, 1, 0);
    for (n, zone) in (1..).zip(zones) {
        w.ok(RegisterBookie { zone: (*zone).to_owned(), ..bookie(n) });
    }
    w.ok(topic(1, "t", 1));
    w.assign(1);
    w
}

fn open_on(w: &mut World, members: &[u64]) {
    let (p, quorum) = (w.partition(0), Quorum { write: members.len() as u8, ack: 2 });
    let next = NextSegment { n: 1, quorum, members: members.iter().copied().map(member).collect() };
    w.ok(Open { partition: p.id, epoch: p.epoch, prev: None, next });
}

fn close_with(w: &mut World, holders: &[u64]) {
    let mut roll = w.roll_of(10, None);
    roll.close.holders = holders.iter().copied().map(member).collect();
    w.ok(roll);
}

fn stop(w: &mut World, n: u64) {
    let session = w.state.bookie(BookieId(n)).and_then(|bookie| bookie.session).unwrap();
    w.ok(ExpireSession { session });
}

fn start(w: &mut World, n: u64) {
    w.ok(OpenSession { node: NodeRef::Bookie(BookieId(n)), boot: boot(1_000 + n) });
}

/// Carries out repair jobs until none is left. Returns the zones of the holders and the number of copies made.
fn repair(w: &mut World) -> (String, usize) {
    for made in 0..10 {
        let jobs = w.state.bookies().flat_map(|bookie| {
            let query = CopiesQuery { instance: bookie.instance, from: SegmentId::default() };
            w.state.copies_for::<AllRules>(&query).jobs.into_iter().map(move |job| (bookie.member(), job))
        });
        let Some((new, job)) = jobs.last() else {
            let holders = &w.state.chain(w.partition(0).id).next().unwrap().holders;
            let mut zones: Vec<&str> = holders.iter().map(|m| w.state.member(*m).unwrap().zone.as_str()).collect();
            zones.sort_unstable();
            return (zones.concat(), made);
        };
        let (segment, ver) = (job.segment.segment, job.segment.ver);
        w.ok(PutIntent { segment, ver, epoch: Epoch(0), member: new, ttl_ms: 1_000 });
        match job.replaces {
            Some(old) => w.ok(ReplaceMember { segment, ver, old, new }),
            None => w.ok(AddCopy { segment, ver, member: new }),
        };
    }
    panic!("repair does not end");
}

fn tally(w: &World) -> Tally {
    Survey::default().step(&w.state, usize::MAX).unwrap()
}

fn offline(w: &World) -> Vec<String> {
    let found = tally(w).findings(&w.state).into_iter().filter(|finding| finding.code == Code::PartitionOffline);
    found.map(|finding| finding.what).collect()
}

#[test]
fn a_replica_moves_to_a_zone_that_returns() {
    let mut w = cluster(&["a", "a", "b", "c"]);
    stop(&mut w, 3);
    open_on(&mut w, &[1, 4]);
    assert_eq!(tally(&w).under_replicated_partitions(), 1);
    close_with(&mut w, &[1, 4]);
    assert_eq!(repair(&mut w), ("aac".to_owned(), 1), "three replicas in two zones are better than two");
    start(&mut w, 3);
    assert_eq!((tally(&w).under_replicated_partitions(), w.state.wanting_copies()), (1, 1));
    assert_eq!(repair(&mut w), ("abc".to_owned(), 1));
    assert_eq!((tally(&w).under_replicated_partitions(), w.state.wanting_copies()), (0, 0));
}

#[test]
fn replicas_in_one_zone_do_not_wait_for_a_member_that_is_down() {
    let mut w = cluster(&["a", "a", "b", "c"]);
    open_on(&mut w, &[1, 2, 4]);
    assert_eq!(tally(&w).under_replicated_partitions(), 1, "the open segment is misplaced");
    close_with(&mut w, &[1, 2]);
    stop(&mut w, 4);
    assert_eq!(repair(&mut w), ("ab".to_owned(), 1));
    start(&mut w, 4);
    assert_eq!(repair(&mut w), ("abc".to_owned(), 1));
}

#[test]
fn with_two_zones_no_replica_moves() {
    let mut w = cluster(&["a", "a", "a", "b"]);
    open_on(&mut w, &[1, 2, 3]);
    close_with(&mut w, &[1, 2, 3]);
    assert_eq!((repair(&mut w), tally(&w).under_replicated_partitions()), (("aaa".to_owned(), 0), 0));
}

#[test]
fn each_cause_that_the_state_shows_names_the_partition() {
    let mut w = cluster(&["a", "a", "b", "c"]);
    stop(&mut w, 3);
    assert_eq!(offline(&w), [""; 0]);
    stop(&mut w, 4);
    assert_eq!(offline(&w), ["t/0: too few zones have a writable bookie"]);
    w.ok(DrainBookie { bookie: BookieId(3), draining: true });
    assert_eq!(offline(&w), [""; 0], "draining a lost zone lifts the limit");
    open_on(&mut w, &[1, 2]);
    close_with(&mut w, &[1, 2]);
    [1, 2].into_iter().for_each(|n| stop(&mut w, n));
    assert_eq!(offline(&w), ["t/0: fewer writable bookies than the ack quorum"]);
    w.ok(bookie(5));
    start(&mut w, 4);
    assert_eq!(offline(&w), ["t/0: no running bookie has some of the segments"]);
    w.ok(ExpireSession { session: w.session(1) });
    assert_eq!((offline(&w), tally(&w).offline_partitions()), (vec!["t/0: no leader".to_owned()], 1));
}

#[test]
fn an_open_segment_without_a_running_member_is_offline_although_nothing_is_written() {
    let mut w = cluster(&["", "", "", ""]);
    open_on(&mut w, &[1, 2]);
    stop(&mut w, 1);
    assert_eq!((offline(&w).len(), tally(&w).under_replicated_partitions()), (0, 1));
    stop(&mut w, 2);
    assert_eq!(offline(&w), ["t/0: no running bookie has some of the segments"]);
}

#[test]
fn the_findings_of_two_gateways_for_one_topic_are_both_kept() {
    let w = World::new(3, 2, 3);
    let id = |index| w.partition(index).id;
    let first = conditions::offline(&w.state, Some("g1"), &[(id(2), Cause::Unacked), (id(0), Cause::Recovering)]);
    let second = conditions::offline(&w.state, Some("g2"), &[(id(1), Cause::Stopped)]);
    let condition = |finding| conditions::Condition { finding, since: Time::ZERO }.told(Time::ZERO, "");
    let merged = conditions::merge(first.into_iter().chain(second).map(condition));
    assert_eq!(merged[0].what, "t/0 on g1: recovery does not finish; t/2 on g1: appends are not acknowledged");
    assert!(conditions::names_partition(&merged[1].what, "t", 1) && merged[1].severity() == Severity::Page);
}
