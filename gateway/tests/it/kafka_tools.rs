//! Requests of old clients, lag monitors and management tools.

use esker_kafka::{
    Request, Response, api_versions, code, describe_configs, metadata, offset_commit, offset_key, offset_value,
};
use esker_types::Quorum;
use esker_wire::batch::{DecodeLimits, Record, split};

use crate::kafka_client::Kafka;
use crate::kafka_group_wire::coordinator;
use crate::world::{World, within};

async fn start() -> (World, Kafka) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.start_gateway_with("gateway-1", |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    assert_eq!(kafka.create("orders", 1, &[("retention.ms", "86400000")]).await.error_code, code::NONE);
    (world, kafka)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_of_version_1_appears_in_the_offsets_topic_in_the_layout_of_kafka() {
    let (_world, mut kafka) = start().await;
    coordinator(&mut kafka, 3, "billing").await;
    let partitions = vec![offset_commit::RequestPartition { committed_offset: 60, ..Default::default() }];
    let topics = vec![offset_commit::RequestTopic { name: "orders".to_owned(), partitions }];
    let request = offset_commit::Request { group_id: "billing".to_owned(), topics, ..Default::default() };
    let committed = async {
        loop {
            let Response::OffsetCommit(answer) = kafka.ask(1, Request::OffsetCommit(request.clone())).await else {
                panic!("another answer");
            };
            match answer.topics[0].partitions[0].error_code {
                code::COORDINATOR_LOAD_IN_PROGRESS | code::NOT_COORDINATOR => tokio::task::yield_now().await,
                other => return other,
            }
        }
    };
    assert_eq!(within(committed).await, code::NONE);

    // Kafka's rule: the group's `String.hashCode`, modulo 50.
    let hash = "billing".bytes().fold(0i32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    let fetched = kafka.fetch_one("__consumer_offsets", (hash & i32::MAX) % 50, 0).await;
    let batches: Vec<_> = split(fetched.records.0.concat().into(), true).map(|batch| batch.expect("valid")).collect();
    assert_eq!(batches.last().expect("a batch").header().end_offset(), fetched.high_watermark);
    let records = batches.iter().flat_map(|batch| batch.records(DecodeLimits::default()).expect("decodes"));
    let records: Vec<Record> = records.map(|record| record.expect("decodes")).collect();
    let [Record { key, value: Some(value), .. }] = &records[..] else { panic!("not one commit: {records:?}") };
    assert_eq!(*key, offset_key("billing", "orders", 0));
    // The time of the commit is the last field.
    assert_eq!(value[..16], offset_value(60, -1, "", 0)[..16]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_goes_by_the_topic_id_whatever_the_name() {
    let (_world, mut kafka) = start().await;
    let topic_id = kafka.create("by-id", 1, &[]).await.topic_id;
    for name in [None, Some(""), Some("orders")] {
        let topics = Some(vec![metadata::RequestTopic { topic_id, name: name.map(str::to_owned) }]);
        let request = Request::Metadata(metadata::Request { topics, ..Default::default() });
        let Response::Metadata(answer) = kafka.ask(13, request).await else { panic!("another answer") };
        let found: Vec<_> = answer.topics.iter().map(|topic| (topic.name.as_deref(), topic.topic_id)).collect();
        assert_eq!(found, [(Some("by-id"), topic_id)], "{name:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn describe_configs_0_marks_defaults() {
    let (_world, mut kafka) = start().await;
    let resource_name = "orders".to_owned();
    let resources = vec![describe_configs::Resource { resource_type: 2, resource_name, configuration_keys: None }];
    let request = Request::DescribeConfigs(describe_configs::Request { resources, ..Default::default() });
    let Response::DescribeConfigs(answer) = kafka.ask(0, request).await else { panic!("another answer") };
    let is_default = |name| answer.results[0].configs.iter().find(|config| config.name == name).map(|c| c.is_default);
    assert_eq!((is_default("retention.ms"), is_default("retention.bytes")), (Some(false), Some(true)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_metadata_version_is_a_finalized_feature() {
    let (_world, mut kafka) = start().await;
    let (client_software_name, client_software_version) = ("test".to_owned(), "1".to_owned());
    let request = Request::ApiVersions(api_versions::Request { client_software_name, client_software_version });
    let Response::ApiVersions(answer) = kafka.ask(4, request).await else { panic!("another answer") };
    let features: Vec<_> = answer.finalized_features.iter().map(|f| (f.name.as_str(), f.max_version_level)).collect();
    assert_eq!(
        features,
        [("group.version", 1), ("metadata.version", 25), ("share.version", 2), ("transaction.version", 2)]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsupported_requests_are_counted_by_api_and_version() {
    let (world, _) = start().await;
    for (key, version) in [(0i16, 2i16), (0, 2), (88, 0), (-7, 999)] {
        let mut kafka = Kafka::connect(&world, "gateway-1").await;
        kafka.raw(&[&key.to_be_bytes()[..], &version.to_be_bytes(), b"\0\0\0\x01\0\x03old"].concat()).await;
        assert_eq!(kafka.frame().await, None);
    }
    let metrics = world.gateways["gateway-1"].metrics();
    for (api, version, count) in [("Produce", "2", 2), ("88", "0", 1), ("other", "other", 1)] {
        let line = format!("kafka_unsupported_requests_total{{api=\"{api}\",version=\"{version}\"}} {count}\n");
        assert!(metrics.contains(&line), "{line} is missing");
    }
}
