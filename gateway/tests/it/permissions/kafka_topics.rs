//! Kafka requests about topics and records.

use esker_kafka::*;
use esker_wire::batch::{Compression, ProducerStamp};

use super::fixture::{Fixture, Setup};
use super::kafka::Versioned;
use crate::kafka_client::{batch, fetch_of, produce_of};

pub fn produce(f: &Fixture, transactional: bool) -> Request {
    let stamp = ProducerStamp { id: f.producer, epoch: f.epoch, base_sequence: 0 };
    let mut batch = batch(Compression::None, 1, &["value"], transactional.then_some(stamp));
    if transactional {
        batch.set_transactional();
    }
    let mut request = produce_of(&f.topic(), 0, batch.into_bytes(), -1);
    if let Request::Produce(request) = &mut request {
        request.topic_data[0].topic_id = f.topic_id;
        request.transactional_id = transactional.then(|| f.transaction());
    }
    request
}

pub fn fetch(f: &Fixture) -> Request {
    let mut request = fetch_of(&f.topic(), &[(0, 0)], 1 << 20);
    request.topics[0].topic_id = f.topic_id;
    Request::Fetch(request)
}

pub fn metadata(topic: Option<metadata::RequestTopic>, create: bool) -> Versioned {
    let request = new!(metadata::Request; topics: topic.map(|topic| vec![topic]), allow_auto_topic_creation: create);
    (12, Request::Metadata(request))
}

pub fn by_name(f: &Fixture) -> Option<metadata::RequestTopic> {
    Some(new!(metadata::RequestTopic; name: Some(f.topic())))
}

pub fn partitions(names: Vec<String>) -> Versioned {
    use describe_topic_partitions as api;
    let topics = names.into_iter().map(|name| api::RequestTopic { name }).collect();
    (0, Request::DescribeTopicPartitions(new!(api::Request; topics: topics, response_partition_limit: 100)))
}

pub fn create(f: &Fixture) -> Request {
    let topic = new!(create_topics::RequestTopic; name: f.topic(), num_partitions: 1, replication_factor: 1);
    Request::CreateTopics(new!(create_topics::Request; topics: vec![topic]))
}

pub fn delete_by_id(f: &Fixture) -> Versioned {
    let topic = delete_topics::RequestTopic { name: None, topic_id: f.topic_id };
    (6, Request::DeleteTopics(new!(delete_topics::Request; topics: vec![topic])))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_reveal_no_configs_and_no_names_without_the_permission() {
    use esker_metadata_core::rights::{Operation, ResourceKind};
    let mut cluster = super::fixture::Cluster::start().await;
    let f = cluster.prepare(Setup::Nothing).await;
    cluster.grant(&f, &[(Operation::Create, ResourceKind::Topic)]).await;
    let Response::CreateTopics(mut response) = cluster.kafka.ask(7, create(&f)).await else { panic!("CreateTopics") };
    let created = response.topics.remove(0);
    assert_eq!((created.error_code, created.topic_config_error_code), (code::NONE, code::TOPIC_AUTHORIZATION_FAILED));
    assert_eq!(created.configs, Some(Vec::new()));

    let f = cluster.prepare(Setup::Topic).await;
    cluster.grant(&f, &[]).await;
    let by_id = metadata(Some(new!(metadata::RequestTopic; topic_id: f.topic_id, name: None)), false);
    for (version, request) in [(13, produce(&f, false)), (16, fetch(&f)), delete_by_id(&f), by_id] {
        let response = format!("{:?}", cluster.kafka.ask(version, request).await);
        assert!(response.contains("error_code: 29") && !response.contains(&f.topic()), "{response}");
    }
}
