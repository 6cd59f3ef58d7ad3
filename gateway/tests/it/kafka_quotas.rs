//! Quotas by Kafka's APIs: what is set is shown, and who uses up too much is told to wait, and made to.

use esker_kafka::{
    Request, Response, alter_client_quotas as alter_api, code, create_topics, describe_client_quotas as describe_api,
};
use esker_types::Quorum;
use esker_wire::batch::Compression;

use crate::kafka_client::{Kafka, batch, produce_of};
use crate::world::World;

/// Kinds and names; none is the default.
type Entity<'a> = &'a [(&'a str, Option<&'a str>)];

pub async fn alter(kafka: &mut Kafka, entity: Entity<'_>, key: &str, value: Option<f64>) -> i16 {
    let part = |(kind, name): &(&str, Option<&str>)| alter_api::Entity {
        entity_type: (*kind).to_owned(),
        entity_name: name.map(str::to_owned),
    };
    let op = alter_api::Op { key: key.to_owned(), value: value.unwrap_or_default(), remove: value.is_none() };
    let entry = alter_api::RequestEntry { entity: entity.iter().map(part).collect(), ops: vec![op] };
    let request = alter_api::Request { entries: vec![entry], validate_only: false };
    match kafka.ask(1, Request::AlterClientQuotas(request)).await {
        Response::AlterClientQuotas(answer) => answer.entries[0].error_code,
        _ => panic!("another answer"),
    }
}

/// Entities with their values, as text.
async fn described(kafka: &mut Kafka, components: Vec<describe_api::Component>, strict: bool) -> Vec<String> {
    let request = Request::DescribeClientQuotas(describe_api::Request { components, strict });
    let Response::DescribeClientQuotas(answer) = kafka.ask(1, request).await else { panic!("another answer") };
    assert_eq!(answer.error_code, code::NONE, "{:?}", answer.error_message);
    let entry = |entry: describe_api::Entry| {
        let part = |part: &describe_api::Entity| {
            format!("{}={}", part.entity_type, part.entity_name.as_deref().unwrap_or("*"))
        };
        let value = |value: &describe_api::Value| format!("{}={}", value.key, value.value);
        let all = entry.entity.iter().map(part).chain(entry.values.iter().map(value));
        all.collect::<Vec<_>>().join(" ")
    };
    answer.entries.expect("a list").into_iter().map(entry).collect()
}

/// How long the client is told to wait after a batch of some thousand bytes.
async fn throttled(kafka: &mut Kafka) -> i32 {
    let value = "x".repeat(5_000);
    let records = batch(Compression::None, 1, &[&value], None).bytes().clone();
    match kafka.ask(9, produce_of("t", 0, records, -1)).await {
        Response::Produce(answer) => {
            assert_eq!(answer.responses[0].partition_responses[0].error_code, code::NONE);
            answer.throttle_time_ms
        }
        _ => panic!("another answer"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_uses_up_too_much_waits() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.start_gateway_with("gateway-1", |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("t", 1, &[]).await;
    assert_eq!(throttled(&mut kafka).await, 0);
    let anybody = [("client-id", None)];
    assert_eq!(alter(&mut kafka, &anybody, "producer_byte_rate", Some(10_000.0)).await, code::NONE);
    // Half a second's worth each, and little was saved up.
    let first = throttled(&mut kafka).await;
    let second = throttled(&mut kafka).await;
    assert!(first > 0 || second > 0, "{first} {second}");
    // A quota of its own goes before the default.
    assert_eq!(alter(&mut kafka, &[("client-id", Some("test"))], "producer_byte_rate", Some(1e12)).await, code::NONE);
    assert_eq!(throttled(&mut kafka).await, 0);

    // A thousandth of a thousandth of a core: after a request nothing is heard for as long as may be.
    assert_eq!(alter(&mut kafka, &[("client-id", Some("slow"))], "request_percentage", Some(0.0001)).await, code::NONE);
    let mut slow = Kafka::connect(&world, "gateway-1").await;
    slow.client = "slow".to_owned();
    slow.ask(12, Request::Metadata(Default::default())).await;
    slow.send(12, &Request::Metadata(Default::default())).await;
    let soon = tokio::time::timeout(std::time::Duration::from_millis(300), slow.frame()).await;
    assert!(soon.is_err(), "it should wait");

    assert_eq!(alter(&mut kafka, &[("ip", None)], "connection_creation_rate", Some(1e6)).await, code::NONE);
    let wrong: [(Entity<'_>, &str, Option<f64>); 6] = [
        (&[("user", Some("ann"))], "producer_byte_rate", Some(0.0)),
        (&[("user", Some("ann"))], "producer_byte_rate", Some(f64::NAN)),
        (&[("user", Some("ann"))], "connection_creation_rate", Some(5.0)),
        (&[("user", Some("ann")), ("ip", Some("::1"))], "producer_byte_rate", Some(5.0)),
        (&[("planet", None)], "producer_byte_rate", Some(5.0)),
        (&[], "producer_byte_rate", Some(5.0)),
    ];
    for (entity, key, value) in wrong {
        assert_eq!(alter(&mut kafka, entity, key, value).await, code::INVALID_REQUEST, "{entity:?} {key} {value:?}");
    }
    let component = |kind: &str, match_type, name: Option<&str>| describe_api::Component {
        entity_type: kind.to_owned(),
        match_type,
        _match: name.map(str::to_owned),
    };
    let all = described(&mut kafka, Vec::new(), false).await;
    assert_eq!(all.len(), 4, "{all:?}");
    let own = described(&mut kafka, vec![component("client-id", 0, Some("test"))], true).await;
    assert_eq!(own, ["client-id=test producer_byte_rate=1000000000000"]);
    let default = described(&mut kafka, vec![component("client-id", 1, None)], false).await;
    assert_eq!(default, ["client-id=* producer_byte_rate=10000"]);
    assert_eq!(alter(&mut kafka, &anybody, "producer_byte_rate", None).await, code::NONE);
    assert_eq!(described(&mut kafka, vec![component("client-id", 2, None)], false).await.len(), 2);
}

async fn make(kafka: &mut Kafka, version: i16, name: &str, partitions: i32) -> (i16, i32) {
    let topic = create_topics::RequestTopic {
        name: name.to_owned(),
        num_partitions: partitions,
        replication_factor: -1,
        ..Default::default()
    };
    let request = create_topics::Request { topics: vec![topic], timeout_ms: 10_000, validate_only: false };
    match kafka.ask(version, Request::CreateTopics(request)).await {
        Response::CreateTopics(answer) => (answer.topics[0].error_code, answer.throttle_time_ms),
        _ => panic!("another answer"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_to_topics_have_a_quota() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.start_gateway_with("gateway-1", |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    // One partition in 20 minutes.
    let (key, rate) = ("controller_mutation_rate", Some(1.0 / 1_200.0));
    assert_eq!(alter(&mut kafka, &[("client-id", Some("busy"))], key, rate).await, code::NONE);
    let busy = async || {
        let mut kafka = Kafka::connect(&world, "gateway-1").await;
        kafka.client = "busy".to_owned();
        kafka
    };
    let made = make(&mut busy().await, 7, "first", 3).await;
    assert_eq!(made, (code::NONE, 0), "who owes nothing may");
    let (refused, wait) = make(&mut busy().await, 7, "second", 1).await;
    assert_eq!(refused, code::THROTTLING_QUOTA_EXCEEDED);
    assert!(wait > 0);
    let (made, wait) = make(&mut busy().await, 5, "third", 1).await;
    assert_eq!(made, code::NONE, "clients of old don't know that refusal: they wait behind it");
    assert!(wait > 0);
    assert_eq!(make(&mut kafka, 7, "fourth", 9).await, (code::NONE, 0), "others are free");
}
