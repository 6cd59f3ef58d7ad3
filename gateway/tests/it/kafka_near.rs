//! Consumers that read in their own zone (KIP-392).

use esker_kafka::{Request, Response, code, fetch, metadata};
use esker_types::{ByteCount, Quorum};
use esker_wire::batch::Compression;

use crate::consumers::leader;
use crate::kafka_client::{Kafka, address, batch, fetch_of, values};
use crate::world::{World, within};

/// Each gateway is in a zone of its own name.
async fn world() -> World {
    let mut world = World::new(3, Quorum { write: 3, ack: 2 }).await;
    for name in ["gateway-1", "gateway-2"] {
        let change = |config: &mut esker_gateway::Config| {
            config.kafka.listen = "127.0.0.1:0".to_owned();
            config.zone = name.to_owned();
            config.tail_cache = ByteCount::mib(4);
        };
        world.start_gateway_with(name, change).await;
    }
    world
}

/// Names of the owner of partition 0 and of the other gateway.
fn owner_and_other(world: &World, topic: &str) -> (String, String) {
    let owner = world.owner(topic, 0).expect("owned");
    let other = ["gateway-1", "gateway-2"].into_iter().find(|name| *name != owner).expect("two");
    (owner, other.to_owned())
}

/// Writes records that are numbered by their offset, many of them into closed segments.
async fn write(kafka: &mut Kafka, topic: &str, count: i64) {
    let filler = "x".repeat(5_000);
    for number in 0..count {
        let value = format!("{number} {filler}");
        let stored = kafka.produce(9, topic, 0, batch(Compression::None, 1, &[&value], None).into_bytes()).await;
        assert_eq!((stored.error_code, stored.base_offset), (code::NONE, number));
    }
}

async fn fetch(kafka: &mut Kafka, version: i16, topic: &str, offset: i64, rack: &str) -> fetch::Partition {
    let request = fetch::Request { rack_id: rack.to_owned(), ..fetch_of(topic, &[(0, offset)], 20_000) };
    kafka.fetch(version, request).await.responses.remove(0).partitions.remove(0)
}

/// The broker id of a gateway, as clients are told it.
async fn id_of(kafka: &mut Kafka, world: &World, name: &str) -> i32 {
    let Response::Metadata(answer) = kafka.ask(12, Request::Metadata(metadata::Request::default())).await else {
        panic!("another answer");
    };
    let port = i32::from(address(world, name).port());
    let broker = answer.brokers.iter().find(|broker| broker.port == port).expect("it lives");
    assert_eq!(broker.rack.as_deref(), Some(name));
    broker.node_id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_serves_closed_segments_and_the_live_tail() {
    let world = world().await;
    Kafka::connect(&world, "gateway-1").await.create("near", 1, &[("segment.bytes", "65536")]).await;
    let (owner, other) = owner_and_other(&world, "near");
    let (mut far, mut near) = (Kafka::connect(&world, &owner).await, Kafka::connect(&world, &other).await);
    write(&mut far, "near", 100).await;
    world.views_are_current().await;
    let mut offset = 0;
    while offset < 100 {
        let answer = fetch(&mut near, 11, "near", offset, &other).await;
        assert_eq!((answer.error_code, answer.high_watermark, answer.preferred_read_replica), (code::NONE, 100, -1));
        for (found, value) in values(&answer.records) {
            assert_eq!((found, value.split(' ').next()), (offset, Some(offset.to_string().as_str())));
            offset += 1;
        }
    }
    let waiting =
        fetch::Request { rack_id: other, min_bytes: 1, max_wait_ms: 30_000, ..fetch_of("near", &[(0, 100)], 100) };
    let newest = batch(Compression::None, 1, &["new"], None).into_bytes();
    let (answer, _) = tokio::join!(near.fetch(12, waiting), far.produce(9, "near", 0, newest));
    assert_eq!(values(&answer.responses[0].partitions[0].records), [(100, "new".to_owned())]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_consumers_of_another_zone_with_a_gateway_are_sent_away_and_only_once() {
    let world = world().await;
    let mut any = Kafka::connect(&world, "gateway-1").await;
    any.create("once", 1, &[("segment.bytes", "65536")]).await;
    let (owner, other) = owner_and_other(&world, "once");
    let mut far = Kafka::connect(&world, &owner).await;
    write(&mut far, "once", 40).await;
    for rack in ["", "nowhere", owner.as_str()] {
        let here = fetch(&mut leader(&world, "once").await, 12, "once", 0, rack).await;
        assert_eq!(here.preferred_read_replica, -1, "rack {rack:?}");
        assert_eq!(values(&here.records)[0].0, 0);
    }
    assert_eq!(values(&fetch(&mut far, 10, "once", 0, "").await.records)[0].0, 0);
    let other_id = id_of(&mut far, &world, &other).await;
    assert_eq!(fetch(&mut far, 12, "once", 0, &other).await.preferred_read_replica, other_id);
    // Back so soon: it could not read there.
    let here = fetch(&mut far, 12, "once", 0, &other).await;
    assert_eq!((here.preferred_read_replica, values(&here.records)[0].0), (-1, 0));
    let mut again = Kafka::connect(&world, &owner).await;
    assert_eq!(fetch(&mut again, 11, "once", 40, &other).await.preferred_read_replica, other_id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_reports_the_range_only_while_it_has_a_leader() {
    let mut world = world().await;
    Kafka::connect(&world, "gateway-1").await.create("range", 1, &[]).await;
    let (owner, other) = owner_and_other(&world, "range");
    let (mut far, mut near) = (Kafka::connect(&world, &owner).await, Kafka::connect(&world, &other).await);
    write(&mut far, "range", 1).await;
    world.views_are_current().await;
    for end in 2..50 {
        far.produce(9, "range", 0, batch(Compression::None, 1, &["new"], None).into_bytes()).await;
        let request = fetch::Request {
            rack_id: other.clone(),
            min_bytes: 1,
            max_wait_ms: 1,
            ..fetch_of("range", &[(0, end)], 100)
        };
        assert_eq!(near.fetch(12, request).await.responses[0].partitions[0].error_code, code::NONE, "offset {end}");
    }
    for offset in [-5, 50, i64::MAX] {
        assert_eq!(fetch(&mut near, 12, "range", offset, &other).await.error_code, code::OFFSET_OUT_OF_RANGE);
    }
    for rack in ["", owner.as_str()] {
        assert_eq!(fetch(&mut near, 12, "range", 0, rack).await.error_code, code::NOT_LEADER_OR_FOLLOWER);
    }
    let mut current = fetch::Request { rack_id: owner.clone(), ..fetch_of("range", &[(0, 0)], 100) };
    current.topics[0].partitions[0].current_leader_epoch = far.offset("range", 0, -1).await.leader_epoch;
    assert_eq!(near.fetch(12, current).await.responses[0].partitions[0].error_code, code::NONE, "it would not leave");
    // Its session lives on.
    world.gateways.remove(&owner).expect("it runs").cancel.cancel();
    within(async {
        while fetch(&mut near, 12, "range", 50, &other).await.error_code != code::NOT_LEADER_OR_FOLLOWER {}
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumers_spread_over_the_gateways_that_metadata_lists() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    for n in 1..=4 {
        world
            .start_gateway_with(&format!("gateway-{n}"), |config| config.kafka.listen = "127.0.0.1:0".to_owned())
            .await;
    }
    Kafka::connect(&world, "gateway-1").await.create("hot", 1, &[("esker.read.gateways", "3")]).await;
    world.views_are_current().await;
    let request = Request::Metadata(metadata::Request { topics: None, ..Default::default() });
    let Response::Metadata(answer) = leader(&world, "hot").await.ask(12, request).await else {
        panic!("another answer")
    };
    let listed = &answer.topics.iter().find(|topic| !topic.is_internal).expect("listed").partitions[0];
    let mut chosen = Vec::new();
    for _ in 0..30 {
        let follower = fetch(&mut leader(&world, "hot").await, 12, "hot", 0, "").await.preferred_read_replica;
        chosen.push(if follower < 0 { listed.leader_id } else { follower });
    }
    let counts: Vec<_> =
        listed.replica_nodes.iter().map(|id| chosen.iter().filter(|each| *each == id).count()).collect();
    assert_eq!(counts, [10; 3]);
}
