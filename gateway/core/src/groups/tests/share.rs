use std::collections::BTreeMap;
use std::time::Duration;

use esker_types::ErrorCode;

use super::world::{World, topic_id};
use crate::groups::{
    Commit, Config, ConsumerDescribed, Identity, List, Partitions, Request, Response, ShareHeartbeat, ShareHeartbeated,
};

fn request(member: &str, epoch: i32, topics: Option<&[&str]>) -> ShareHeartbeat {
    let topics = topics.map(|topics| topics.iter().map(|topic| (*topic).to_owned()).collect());
    ShareHeartbeat { group: "g".into(), member: member.into(), epoch, topics, ..ShareHeartbeat::default() }
}

fn send(world: &mut World, request: ShareHeartbeat) -> Result<ShareHeartbeated, ErrorCode> {
    let Response::ShareHeartbeat(result) = world.ask(Request::ShareHeartbeat(request)) else { panic!("a heartbeat") };
    result.map_err(|refused| refused.code)
}

/// A heartbeat as the gateway handles it: it starts the topics that need it, and repeats the request.
fn beat(world: &mut World, member: &str, epoch: i32, topics: Option<&[&str]>) -> ShareHeartbeated {
    let first = send(world, request(member, epoch, topics)).expect("accepted");
    let started: Vec<_> = first.unstarted.iter().map(|name| topic_id(name)).collect();
    if started.is_empty() {
        return first;
    }
    world.topics.shared.extend(started);
    world.topics.revision += 1;
    send(world, request(member, epoch, topics)).expect("accepted again")
}

fn describe(world: &mut World) -> Result<ConsumerDescribed, ErrorCode> {
    let Response::ConsumerDescribe(result) = world.ask(Request::ShareDescribe { group: "g".into(), create: false })
    else {
        panic!("a description")
    };
    result
}

fn all_of(topic: &str, count: i32) -> Option<Partitions> {
    Some([(topic_id(topic), (0..count).collect())].into())
}

fn commit(world: &mut World) -> Option<ErrorCode> {
    let offset = crate::groups::CommitOffset {
        topic: "t".into(),
        partition: 0,
        offset: 1,
        leader_epoch: -1,
        metadata: String::new(),
    };
    let (group, who, offsets) = ("g".into(), Identity::default(), vec![offset]);
    world
        .ask(Request::Commit(Commit { group, who, generation: -1, knows_epochs: true, retention: None, offsets }))
        .refusal()
}

#[test]
fn a_topic_is_assigned_only_after_its_start_offsets_are_committed() {
    let mut world = World::eager();
    let waiting = send(&mut world, request("a", 0, Some(&["t", "missing"]))).expect("joins");
    assert_eq!((waiting.assignment, waiting.unstarted), (Some(Partitions::new()), vec!["t".into()]));
    let started = beat(&mut world, "a", waiting.epoch, None);
    assert_eq!((started.assignment, started.unstarted), (all_of("t", 6), vec![]));
    assert_eq!(beat(&mut world, "a", started.epoch, None).assignment, None);
    // An operator deletes the subscription.
    world.topics.shared.clear();
    world.topics.revision += 1;
    let again = send(&mut world, request("a", started.epoch, None)).expect("stays");
    assert_eq!((again.assignment, again.unstarted.len()), (Some(Partitions::new()), 1));
}

#[test]
fn every_partition_has_a_member_and_every_member_a_partition() {
    let mut world = World::eager();
    for count in 1..=14usize {
        beat(&mut world, &format!("m{count}"), 0, Some(&["t", "u"]));
        let members = describe(&mut world).expect("exists").members;
        let mut readers: BTreeMap<(String, i32), usize> = BTreeMap::new();
        let mut loads = Vec::new();
        for member in members {
            assert_eq!(member.assigned.iter().filter(|(_, _, partitions)| !partitions.is_empty()).count(), 2);
            loads.push(member.assigned.iter().map(|(_, _, partitions)| partitions.len()).sum::<usize>());
            for (_, topic, partitions) in member.assigned {
                partitions.into_iter().for_each(|index| *readers.entry((topic.clone(), index)).or_default() += 1);
            }
        }
        assert_eq!(readers.len(), 9, "{count} members");
        for ((topic, _), readers) in readers {
            let partitions = world.topics.counts[&topic] as usize;
            assert!((count / partitions..=count.div_ceil(partitions)).contains(&readers), "{count} members");
        }
        assert!(loads.iter().max().expect("members") - loads.iter().min().expect("members") <= 1, "{loads:?}");
    }
}

#[test]
fn assignments_follow_topics_and_members() {
    let mut world = World::eager();
    let a = beat(&mut world, "a", 0, Some(&["u"]));
    world.topics.counts.insert("u".into(), 4);
    world.topics.revision += 1;
    let a = beat(&mut world, "a", a.epoch, None);
    assert_eq!(a.assignment, all_of("u", 4));
    beat(&mut world, "b", 0, Some(&["u"]));
    world.pass(Duration::from_secs(30));
    let a = beat(&mut world, "a", a.epoch, None);
    assert_eq!(a.assignment.map(|assigned| assigned[&topic_id("u")].len()), Some(2));
    world.pass(Duration::from_secs(30));
    let a = beat(&mut world, "a", a.epoch, None);
    assert_eq!(a.assignment, all_of("u", 4), "the session of b has expired");
    world.topics.delete("u");
    assert_eq!(beat(&mut world, "a", a.epoch, None).assignment, Some(Partitions::new()));
}

#[test]
fn a_lost_response_is_repeated_and_other_epochs_are_fenced() {
    let mut world = World::eager();
    let first = beat(&mut world, "a", 0, Some(&["t"])).epoch;
    beat(&mut world, "b", 0, Some(&["t"]));
    let lost = beat(&mut world, "a", first, None);
    assert_eq!(beat(&mut world, "a", first, None), lost);
    assert_eq!(send(&mut world, request("a", lost.epoch + 1, None)), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(send(&mut world, request("a", first - 1, None)), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(send(&mut world, request("c", first, None)), Err(ErrorCode::UnknownMember));
}

#[test]
fn a_reload_keeps_members_and_assignments_with_and_without_snapshots() {
    for snapshot_bytes in [1, 1 << 20] {
        let mut world = World::new(Config { snapshot_bytes, ..Config::default() });
        for member in ["a", "b", "c", "d"] {
            beat(&mut world, member, 0, Some(&["t"]));
        }
        beat(&mut world, "b", -1, None);
        let epoch = beat(&mut world, "a", 0, Some(&["t", "u"])).epoch;
        let before = (describe(&mut world), world.coordinator.bytes());
        world.crash(0);
        assert_eq!((describe(&mut world), world.coordinator.bytes()), before);
        let after = beat(&mut world, "a", epoch, None);
        assert_eq!((after.epoch, after.assignment), (epoch, None));
    }
}

#[test]
fn a_group_id_has_one_type_until_the_group_is_deleted() {
    let mut world = World::eager();
    let delete = |world: &mut World| world.ask(Request::Delete { group: "g".into() }).refusal();
    beat(&mut world, "a", 0, Some(&["t"]));
    let Response::List(listed) = world.ask(Request::List(List { states: vec![], types: vec!["Share".into()] })) else {
        panic!("a list")
    };
    assert_eq!((listed[0].kind, listed[0].state, listed[0].protocol_type.as_str()), ("share", "Stable", "share"));
    assert_eq!(delete(&mut world), Some(ErrorCode::GroupNotEmpty));
    beat(&mut world, "a", -1, None);
    assert_eq!(commit(&mut world), Some(ErrorCode::UnknownGroup));
    assert_eq!(delete(&mut world), None);
    world.crash(0);
    assert_eq!(describe(&mut world), Err(ErrorCode::UnknownGroup));
    assert_eq!(commit(&mut world), None);
    assert_eq!(send(&mut world, request("a", 0, Some(&["t"]))), Err(ErrorCode::UnknownGroup));
}

#[test]
fn an_empty_group_expires_only_without_start_offsets() {
    let mut world = World::new(Config { offsets_retention: Duration::from_secs(100), ..Config::default() });
    beat(&mut world, "a", 0, Some(&["t"]));
    world.pass(Duration::from_secs(600));
    assert_eq!(describe(&mut world).map(|group| group.state), Ok("Empty"));
    world.topics.shared.clear();
    world.pass(Duration::from_secs(61));
    world.crash(0);
    assert_eq!((world.coordinator.groups(), world.coordinator.bytes()), (0, 0));
}

#[test]
fn invalid_and_oversized_heartbeats_leave_nothing_behind() {
    let mut world = World::new(Config { members_max: 1, member_bytes_max: 50, ..Config::default() });
    let long = "x".repeat(60);
    for invalid in
        [request("", 0, Some(&["t"])), request("a", 0, None), request("a", -2, None), request("a", 0, Some(&[&long]))]
    {
        assert_eq!(send(&mut world, invalid), Err(ErrorCode::InvalidRequest));
        assert_eq!((world.coordinator.groups(), world.coordinator.bytes(), world.log.len()), (0, 0, 0));
    }
    beat(&mut world, "a", 0, Some(&["t"]));
    assert_eq!(send(&mut world, request("b", 0, Some(&["t"]))), Err(ErrorCode::GroupFull));
}
