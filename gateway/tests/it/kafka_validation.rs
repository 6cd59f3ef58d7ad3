//! Requests that Kafka rejects.

use std::time::UNIX_EPOCH;

use esker_kafka::{Request, Response, alter_client_quotas as quotas, code, create_partitions};
use esker_types::Quorum;
use esker_wire::batch::{BatchBuilder, Compression};

use crate::kafka_client::Kafka;
use crate::world::World;

async fn start() -> (World, Kafka) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.start_gateway_with("gateway-1", |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
    let kafka = Kafka::connect(&world, "gateway-1").await;
    (world, kafka)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timestamps_outside_the_limits_are_rejected_with_their_records_and_the_config() {
    let (_world, mut kafka) = start().await;
    let limit = ("message.timestamp.before.max.ms", "86400000");
    kafka.create("limited", 1, &[limit]).await;
    kafka.create("stamped", 1, &[limit, ("message.timestamp.type", "LogAppendTime")]).await;
    kafka.create("default", 1, &[]).await;
    let now = UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as i64;
    for compression in Compression::ALL {
        for (topic, hours, rejection) in [
            ("limited", -25, Some("86400000 ms (message.timestamp.before.max.ms)")),
            ("limited", -23, None),
            ("default", 2, Some("3600000 ms (message.timestamp.after.max.ms)")),
            ("default", -25, None),
            ("stamped", -25, None),
            ("stamped", 2, None),
        ] {
            let mut builder = BatchBuilder::new(compression, 1024);
            for timestamp in [now, now + hours * 3_600_000, now] {
                builder.push(timestamp, None, Some(b"value"), &[]);
            }
            let result = kafka.produce(9, topic, 0, builder.build(None).into_bytes()).await;
            let records: Vec<i32> = result.record_errors.iter().map(|record| record.batch_index).collect();
            let expected = if rejection.is_some() { (code::INVALID_TIMESTAMP, vec![1]) } else { (code::NONE, vec![]) };
            assert_eq!((result.error_code, records), expected, "{topic}, {hours} h, {compression:?}");
            assert!(result.error_message.unwrap_or_default().contains(rejection.unwrap_or_default()));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_request_adds_no_partitions() {
    let (_world, mut kafka) = start().await;
    kafka.create("t", 1, &[]).await;
    for (brokers, times, expected) in [
        (vec![vec![1]], 1, code::INVALID_REPLICA_ASSIGNMENT),
        (vec![vec![1], vec![1, 2]], 1, code::INVALID_REPLICA_ASSIGNMENT),
        (vec![vec![1, 1], vec![1, 1]], 1, code::INVALID_REPLICA_ASSIGNMENT),
        (vec![vec![1], vec![1]], 2, code::INVALID_REQUEST),
        (vec![vec![1], vec![1]], 1, code::NONE),
    ] {
        let assignments = brokers.into_iter().map(|broker_ids| create_partitions::Assignment { broker_ids }).collect();
        let topic = create_partitions::RequestTopic { name: "t".to_owned(), count: 3, assignments: Some(assignments) };
        let request = create_partitions::Request { topics: vec![topic; times], ..Default::default() };
        let Response::CreatePartitions(response) = kafka.ask(3, Request::CreatePartitions(request)).await else {
            panic!("another response");
        };
        assert_eq!(response.results[0].error_code, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_quotas_are_rejected() {
    let (_world, mut kafka) = start().await;
    for (name, value, times, expected) in [
        ("not an address", 5.0, 1, code::INVALID_REQUEST),
        ("127.0.0.9", 5.5, 1, code::INVALID_REQUEST),
        ("127.0.0.9", 5.0, 2, code::INVALID_REQUEST),
        ("127.0.0.9", 5.0, 1, code::NONE),
    ] {
        let entity = vec![quotas::Entity { entity_type: "ip".to_owned(), entity_name: Some(name.to_owned()) }];
        let ops = vec![quotas::Op { key: "connection_creation_rate".to_owned(), value, remove: false }; times];
        let request = quotas::Request { entries: vec![quotas::RequestEntry { entity, ops }], validate_only: false };
        let Response::AlterClientQuotas(response) = kafka.ask(1, Request::AlterClientQuotas(request)).await else {
            panic!("another response");
        };
        assert_eq!(response.entries[0].error_code, expected, "{name}, {value}, {times}");
    }
}
