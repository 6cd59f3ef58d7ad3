use esker_metadata_core::queues::*;
use esker_metadata_core::trash::{TrashTopic, UndeleteTopic};
use esker_metadata_core::*;
use esker_types::*;

use crate::world::{World, topic, topic_id};

fn world(gateways: u64, partitions: u32) -> World {
    World::new(3, gateways, partitions)
}

fn subscription(name: &str, starts: &[Offset]) -> CreateSubscription {
    let (name, kind) = (name.to_owned(), SubscriptionKind::Native);
    CreateSubscription { topic: topic_id(1), name, kind, owner: "- User:ann".to_owned(), starts: starts.to_vec() }
}

fn alter(topic: u64, name: &str, value: &str) -> AlterTopic {
    let settings = vec![Setting { name: name.to_owned(), value: Some(value.to_owned()) }];
    AlterTopic { topic: topic_id(topic), settings, validate_only: false }
}

fn assign_all(world: &mut World, dead: &[SessionId]) {
    let commands = plan::expire_and_assign(&world.state, dead);
    assert!(world.apply(&commands).results.iter().all(Result::is_ok));
    assert_paired(world);
}

fn assert_paired(world: &World) {
    for id in &world.state.topic(topic_id(1)).unwrap().partitions {
        let data = world.state.partition(*id).unwrap();
        assert!(world.state.has_live_owner(data));
        assert_eq!(world.state.state_partition(data).unwrap().owner, data.owner);
    }
}

#[test]
fn queues_need_their_cluster_version() {
    let mut world = World { state: State::default(), wall: 1 };
    let (id, quorum) = (ClusterId([1; 16]), crate::world::QUORUM);
    world.ok(InitCluster {
        id,
        quorum,
        auto_create_topics: false,
        default_partitions: 1,
        version: feature::QUEUES - 1,
    });
    (1..=3).for_each(|n| drop(world.ok(crate::world::bookie(n))));
    world.ok(topic(1, "t", 1));
    assert_eq!(world.refused(subscription("s", &[])), ErrorCode::NewerVersion);
    assert_eq!(world.refused(alter(1, "esker.forward.to", "u")), ErrorCode::NewerVersion);
    let settings = vec![Setting { name: "esker.mode".to_owned(), value: Some("key".to_owned()) }];
    let group = AlterGroup { name: "s".to_owned(), settings, validate_only: false };
    assert_eq!(world.refused(group), ErrorCode::NewerVersion);
}

#[test]
fn a_state_partition_always_has_the_leader_of_its_data_partition() {
    let mut world = world(3, 6);
    let commands = plan::expire_and_assign(&world.state, &[]);
    world.apply(&commands);
    world.ok(subscription("s", &[]));
    assign_all(&mut world, &[]);
    world.ok(AddPartitions { topic: topic_id(1), total: 9, validate_only: false });
    assign_all(&mut world, &[]);
    let dead = world.session(1);
    assign_all(&mut world, &[dead]);

    let data = world.partition(0);
    let state = PartitionRecord::clone(world.state.state_partition(&data).unwrap());
    let to_session = world.session(5 - data.owner.as_ref().unwrap().gateway.0);
    let handover =
        |p: &PartitionRecord| Handover { partition: p.id, epoch: p.epoch, close: None, to_session, next: None };
    assert_eq!(world.refused(handover(&state)), ErrorCode::Precondition);
    world.ok(handover(&data));
    assert_paired(&world);
    assert!(world.state.partition(state.id).unwrap().epoch > state.epoch);

    world.ok(DrainGateway { gateway: GatewayId(2), draining: true });
    let moves = plan::rebalance(&world.state);
    assert!(!moves.is_empty() && moves.iter().all(|step| world.state.placed_with(step.partition) == step.partition));
}

#[test]
fn subscriptions_survive_an_undelete_and_not_a_purge() {
    let mut world = world(1, 1);
    world.ok(subscription("s", &[7]));
    world.assign(1);
    world.open();
    let undelete_ms = Setting { name: trash::UNDELETE_MS.to_owned(), value: Some("1000".to_owned()) };
    world.ok(AlterBroker { gateway: CLUSTER_WIDE, settings: vec![undelete_ms], validate_only: false });
    world.ok(TrashTopic { topic: topic_id(1), principal: String::new() });
    world.ok(UndeleteTopic { topic: topic_id(1), name: "u".to_owned() });
    assert_eq!(world.state.subscription(topic_id(1), "s").unwrap().start(0).1, 7);
    world.ok(TrashTopic { topic: topic_id(1), principal: String::new() });
    let purge = world.state.topic(topic_id(1)).unwrap().purge().unwrap();
    world.ok(purge);
    assert_eq!((world.state.all_topics().count(), world.state.partitions().len()), (0, 0));
}

#[test]
fn the_state_topic_is_removed_with_the_last_subscription() {
    let mut world = world(1, 2);
    let delete = |name: &str| DeleteSubscription { topic: topic_id(1), name: name.to_owned() };
    world.ok(subscription("a", &[]));
    world.ok(subscription("b", &[]));
    let first = world.state.state_topic(topic_id(1)).unwrap().id;
    world.ok(delete("a"));
    assert_eq!(world.state.partitions().len(), 4);
    world.ok(delete("b"));
    assert_eq!((world.state.topics().count(), world.state.partitions().len()), (1, 2));
    world.ok(subscription("a", &[]));
    assert_ne!(world.state.state_topic(topic_id(1)).unwrap().id, first);
}

#[test]
fn a_reset_raises_the_generation_of_its_partitions_only() {
    let mut world = world(1, 3);
    world.ok(subscription("s", &[4, 5]));
    world.ok(subscription("s", &[9, 9, 9]));
    let share = CreateSubscription { kind: SubscriptionKind::Share, ..subscription("s", &[]) };
    assert_eq!(world.refused(share), ErrorCode::InconsistentGroupProtocol);
    let reset = |index| ResetSubscription {
        topic: topic_id(1),
        name: "s".to_owned(),
        starts: vec![PartitionStart { index, offset: 2 }],
    };
    assert_eq!(world.refused(reset(3)), ErrorCode::UnknownPartition);
    world.ok(reset(1));
    let record = world.state.subscription(topic_id(1), "s").unwrap();
    assert_eq!([0, 1, 2].map(|index| record.start(index)), [(1, 4), (2, 2), (1, 0)]);
}

#[test]
fn a_timer_topic_has_state_and_is_neither_compacted_nor_in_a_loop() {
    let mut world = world(1, 2);
    world.ok(topic(2, "u", 2));
    assert_eq!(world.refused(alter(1, "esker.forward.to", "t")), ErrorCode::InvalidConfig);
    world.ok(alter(1, "esker.forward.to", "u"));
    assert_eq!(world.refused(alter(2, "esker.forward.to", "t")), ErrorCode::InvalidConfig);
    assert_eq!(world.refused(alter(1, "cleanup.policy", "compact")), ErrorCode::InvalidConfig);
    assert_eq!(world.refused(alter(1, "esker.forward.delays.ms", "1,soon")), ErrorCode::InvalidConfig);
    world.ok(alter(1, "esker.forward.to", ""));
    assert!(world.state.subscription(topic_id(1), TIMERS).is_some(), "what was forwarded is remembered");
}
