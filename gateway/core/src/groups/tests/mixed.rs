//! Groups that go over from one protocol to the other while they live.

use std::time::Duration;

use bytes::Bytes;
use esker_kafka::{member_assignment, write_member_assignment};
use esker_types::ErrorCode;

use super::world::{World, beat, commit, fetch, fetched, heartbeat, instance, join, member, sync, topic_id};
use crate::groups::{
    ConsumerHeartbeat, ConsumerHeartbeated, Identity, Join, Joined, LEAVE_EPOCH, Leave, Partitions, Request, Response,
};

const SECOND: Duration = Duration::from_secs(1);

/// What a consumer that gives nothing up before it joins says of itself.
fn owning(partitions: &[u8]) -> Bytes {
    let mut metadata = b"\0\x01\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\x01\0\x01t\0\0\0".to_vec();
    metadata.push(partitions.len() as u8);
    partitions.iter().for_each(|partition| metadata.extend([0, 0, 0, *partition]));
    metadata.into()
}

fn cooperative(who: Identity, owned: &[u8]) -> Join {
    Join { protocols: vec![("cooperative-sticky".to_owned(), owning(owned))], ..join("g", who) }
}

fn joined(response: Option<Response>) -> Joined {
    match response {
        Some(Response::Join(Ok(joined))) => joined,
        other => panic!("{other:?}"),
    }
}

/// A join that is answered at once.
fn joins(world: &mut World, join: Join) -> Joined {
    let ticket = world.send(Request::Join(join));
    joined(world.answer(ticket))
}

fn assigned(response: Response) -> Result<Vec<i32>, ErrorCode> {
    match response {
        Response::Sync(Ok(synced)) => {
            let topics = member_assignment(synced.assignment).expect("as consumers write it");
            Ok(topics.into_iter().flat_map(|(_, partitions)| partitions).collect())
        }
        Response::Sync(Err(code)) => Err(code),
        other => panic!("{other:?}"),
    }
}

fn syncs(world: &mut World, member: &Joined) -> Result<Vec<i32>, ErrorCode> {
    assigned(world.ask(sync("g", self::member(&member.member), member.generation, Vec::new())))
}

fn lives(world: &mut World, member: &Joined) -> Result<(), ErrorCode> {
    match world.ask(heartbeat("g", self::member(&member.member), member.generation)) {
        Response::Heartbeat(result) => result,
        other => panic!("{other:?}"),
    }
}

fn beats(world: &mut World, beat: ConsumerHeartbeat) -> Result<ConsumerHeartbeated, ErrorCode> {
    match world.ask(Request::ConsumerHeartbeat(beat)) {
        Response::ConsumerHeartbeat(result) => result.map_err(|refused| refused.code),
        other => panic!("{other:?}"),
    }
}

fn parts(partitions: &[i32]) -> Partitions {
    Partitions::from([(topic_id("t"), partitions.to_vec())])
}

fn kind(world: &mut World) -> (&'static str, &'static str) {
    match world.ask(Request::List(Default::default())) {
        Response::List(listed) => (listed[0].kind, listed[0].state),
        other => panic!("{other:?}"),
    }
}

/// A classic group with one member that reads all six partitions.
fn classic(world: &mut World, who: Identity) -> Joined {
    let a = joins(world, cooperative(who.clone(), &[]));
    let all = vec![(a.member.clone(), write_member_assignment(1, &[("t".to_owned(), (0..6).collect())]))];
    let who = Identity { member: a.member.clone(), ..who };
    assert_eq!(assigned(world.ask(sync("g", who, a.generation, all))), Ok((0..6).collect()));
    a
}

#[test]
fn a_classic_group_takes_up_a_consumer_and_is_classic_again_when_it_has_gone() {
    let mut world = World::eager();
    let a = classic(&mut world, member(""));
    let b = beats(&mut world, beat("g", member("b"), 0)).expect("joins");
    assert_eq!((b.epoch, b.assignment, kind(&mut world)), (2, Some(Partitions::new()), ("consumer", "Reconciling")));
    // The classic member reads on, and commits, until it hears that it is to join again.
    world.crash(0);
    assert_eq!(world.ask(commit("g", member(&a.member), a.generation, 5, 50)), Response::Commit(vec![Ok(())]));
    assert_eq!(lives(&mut world, &a), Err(ErrorCode::RebalanceInProgress));
    let told = joins(&mut world, cooperative(member(&a.member), &[0, 1, 2, 3, 4, 5]));
    assert_eq!((told.generation, told.leader.as_str(), told.protocol.as_str()), (1, "", "cooperative-sticky"));
    assert_eq!(syncs(&mut world, &told), Ok(vec![0, 1, 2]));
    assert_eq!(beats(&mut world, beat("g", member("b"), 2)).expect("waits").assignment, None);
    assert_eq!(lives(&mut world, &told), Err(ErrorCode::RebalanceInProgress), "it has something to give back");
    let a = joins(&mut world, cooperative(member(&a.member), &[0, 1, 2]));
    assert_eq!((a.generation, syncs(&mut world, &a), lives(&mut world, &a)), (2, Ok(vec![0, 1, 2]), Ok(())));
    assert_eq!(beats(&mut world, beat("g", member("b"), 2)).expect("takes").assignment, Some(parts(&[3, 4, 5])));
    assert_eq!((kind(&mut world), fetched(world.ask(fetch("g", 5)))), (("consumer", "Stable"), 50));
    // The last of the new protocol goes: the rest is a classic group, with its members, and rebalances.
    assert!(beats(&mut world, beat("g", member("b"), LEAVE_EPOCH)).is_ok());
    world.crash(0);
    assert_eq!(kind(&mut world), ("classic", "PreparingRebalance"));
    assert_eq!(world.ask(commit("g", member(&a.member), a.generation, 0, 7)), Response::Commit(vec![Ok(())]));
    assert_eq!(lives(&mut world, &a), Err(ErrorCode::RebalanceInProgress));
    let a = joins(&mut world, cooperative(member(&a.member), &[0, 1, 2]));
    assert_eq!((a.generation, &a.leader, a.members.len()), (3, &a.member, 1));
    assert_eq!([0, 5].map(|at| fetched(world.ask(fetch("g", at)))), [7, 50]);
}

#[test]
fn members_that_wait_in_the_old_protocol_are_sent_to_the_new_one() {
    let mut world = World::eager();
    let a = classic(&mut world, member(""));
    let waits = world.send(Request::Join(cooperative(member(""), &[])));
    assert!(world.answer(waits).is_none(), "for the other one");
    assert!(beats(&mut world, beat("g", member("c"), 0)).is_ok());
    let Some(Response::Join(Err(refused))) = world.answer(waits) else { panic!("answered") };
    assert_eq!(refused.code, ErrorCode::RebalanceInProgress);
    let b = joins(&mut world, cooperative(member(&refused.member), &[]));
    assert_eq!((b.member, b.generation), (refused.member, 3));
    // A new one is told its id first, if it can be.
    let new = Join { knows_member_ids: true, ..cooperative(member(""), &[]) };
    let Response::Join(Err(refused)) = world.ask(Request::Join(new)) else { panic!("refused") };
    assert_eq!(refused.code, ErrorCode::MemberIdRequired);
    assert_eq!(joins(&mut world, cooperative(member(&refused.member), &[])).member, refused.member);
    let other = Join { protocols: vec![("range".to_owned(), owning(&[]))], ..join("g", member("")) };
    let Response::Join(Err(refused)) = world.ask(Request::Join(other)) else { panic!("refused") };
    assert_eq!(refused.code, ErrorCode::InconsistentGroupProtocol, "the classic ones must agree on one");
    assert_eq!(lives(&mut world, &a), Err(ErrorCode::RebalanceInProgress));
}

#[test]
fn classic_members_of_a_mixed_group_must_not_dawdle() {
    let mut world = World::eager();
    let a = classic(&mut world, member(""));
    assert!(beats(&mut world, beat("g", member("b"), 0)).is_ok());
    for _ in 0..12 {
        world.pass(5 * SECOND);
        assert!(beats(&mut world, beat("g", member("b"), 2)).is_ok());
        assert_eq!(lives(&mut world, &a), Err(ErrorCode::RebalanceInProgress), "its rebalance timeout is a minute");
    }
    world.pass(5 * SECOND);
    assert_eq!(lives(&mut world, &a), Err(ErrorCode::UnknownMember), "it was asked to join again, and did not");
    let all = beats(&mut world, beat("g", member("b"), 2)).expect("takes all").assignment;
    assert_eq!((all, kind(&mut world)), (Some(parts(&[0, 1, 2, 3, 4, 5])), ("consumer", "Stable")));
    // Silence ends a classic member's own session, and leaving does what it says.
    let a = joins(&mut world, cooperative(member(""), &[]));
    world.pass(11 * SECOND);
    assert_eq!(syncs(&mut world, &a), Err(ErrorCode::UnknownMember));
    let a = joins(&mut world, cooperative(member(""), &[]));
    let members = vec![member(&a.member), member("b"), member("c")];
    let left = world.ask(Request::Leave(Leave { group: "g".into(), members }));
    assert_eq!(left, Response::Leave(Ok(vec![Ok(()), Ok(()), Err(ErrorCode::UnknownMember)])));
}

#[test]
fn a_static_member_changes_its_protocol_and_keeps_its_place() {
    let mut world = World::eager();
    let a = classic(&mut world, instance("", "i"));
    // Its process is replaced by one that speaks the other protocol. Classic ones leave without a word.
    let b = beats(&mut world, beat("g", instance("b", "i"), 0)).expect("takes its place");
    assert_eq!((b.assignment, kind(&mut world)), (Some(parts(&[0, 1, 2, 3, 4, 5])), ("consumer", "Stable")));
    let old = world.ask(heartbeat("g", instance(&a.member, "i"), a.generation));
    assert_eq!(old, Response::Heartbeat(Err(ErrorCode::FencedInstance)));
    // And back: the only member is a classic one again.
    let c = joins(&mut world, cooperative(instance("", "i"), &[]));
    assert_eq!(kind(&mut world), ("classic", "PreparingRebalance"));
    let again = joins(&mut world, cooperative(instance(&c.member, "i"), &[]));
    assert_eq!(again.leader, again.member);
}

#[test]
fn groups_whose_members_can_not_be_read_stay_what_they_are() {
    let strange = |protocol_type: &str, metadata: &'static [u8]| Join {
        protocol_type: protocol_type.to_owned(),
        protocols: vec![("range".to_owned(), Bytes::from_static(metadata))],
        ..join("g", member(""))
    };
    for alien in [strange("connect", b"\0\0\0\0\0\0\xff\xff\xff\xff"), strange("consumer", b"\0\0\0\0\0\x09")] {
        let mut world = World::eager();
        let a = joins(&mut world, alien);
        assert_eq!(beats(&mut world, beat("g", member("b"), 0)).map(|_| ()), Err(ErrorCode::UnknownGroup));
        let parts = vec![(a.member.clone(), Bytes::from("one"))];
        let synced = world.ask(sync("g", member(&a.member), a.generation, parts));
        assert!(matches!(synced, Response::Sync(Ok(synced)) if synced.assignment == "one"), "nobody was disturbed");
    }
}
