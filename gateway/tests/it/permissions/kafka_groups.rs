//! Kafka requests about consumer groups and transactions.

use esker_kafka::*;

use super::fixture::{Fixture, Setup};
use super::kafka::Versioned;

pub fn commit(f: &Fixture) -> Request {
    let topics = vec![offset_commit::RequestTopic { name: f.topic(), partitions: vec![Default::default()] }];
    Request::OffsetCommit(
        new!(offset_commit::Request; group_id: f.group(), generation_id_or_member_epoch: -1, topics: topics),
    )
}

pub fn join(f: &Fixture) -> Request {
    let protocols = vec![new!(join_group::Protocol; name: "range".to_owned())];
    Request::JoinGroup(new!(join_group::Request; group_id: f.group(), session_timeout_ms: 300_000,
        rebalance_timeout_ms: 300_000, protocol_type: "consumer".to_owned(), protocols: protocols))
}

pub fn sync(f: &Fixture) -> Request {
    Request::SyncGroup(
        new!(sync_group::Request; group_id: f.group(), generation_id: f.generation, member_id: f.member.clone()),
    )
}

pub fn subscribe(f: &Fixture, names: Option<Vec<String>>, pattern: Option<&str>) -> Request {
    Request::ConsumerGroupHeartbeat(new!(consumer_group_heartbeat::Request; group_id: f.group(),
        member_id: "member".to_owned(), rebalance_timeout_ms: 300_000, subscribed_topic_names: names,
        subscribed_topic_regex: pattern.map(str::to_owned), topic_partitions: Some(Vec::new())))
}

pub fn init(f: &Fixture) -> Request {
    Request::InitProducerId(new!(init_producer_id::Request; transactional_id: Some(f.transaction()),
        transaction_timeout_ms: 600_000))
}

pub fn add_partitions(f: &Fixture) -> Request {
    Request::AddPartitionsToTxn(add_partitions_to_txn::Request {
        v3_and_below_transactional_id: f.transaction(),
        v3_and_below_producer_id: f.producer,
        v3_and_below_producer_epoch: f.epoch,
        v3_and_below_topics: vec![add_partitions_to_txn::RequestTopic { name: f.topic(), partitions: vec![0] }],
    })
}

pub fn add_offsets(f: &Fixture) -> Request {
    Request::AddOffsetsToTxn(add_offsets_to_txn::Request {
        transactional_id: f.transaction(),
        producer_id: f.producer,
        producer_epoch: f.epoch,
        group_id: f.group(),
    })
}

pub fn find(key_type: i8, key: String) -> Versioned {
    (4, Request::FindCoordinator(new!(find_coordinator::Request; key_type: key_type, coordinator_keys: vec![key])))
}

pub fn named(f: &Fixture) -> Option<Vec<offset_fetch::RequestTopic>> {
    Some(vec![offset_fetch::RequestTopic { name: f.topic(), partition_indexes: vec![0] }])
}

pub fn describe_transaction(f: &Fixture) -> Versioned {
    (0, Request::DescribeTransactions(describe_transactions::Request { transactional_ids: vec![f.transaction()] }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pattern_assigns_only_topics_that_the_member_may_describe() {
    use esker_metadata_core::rights::{Operation, ResourceKind};
    let mut cluster = super::fixture::Cluster::start().await;
    cluster.prepare(Setup::Topic).await;
    let f = cluster.prepare(Setup::Topic).await;
    cluster.grant(&f, &[(Operation::Read, ResourceKind::Group), (Operation::Describe, ResourceKind::Topic)]).await;
    let response = super::kafka::ask(&mut cluster.kafka, 1, &subscribe(&f, None, Some(".*"))).await;
    let Response::ConsumerGroupHeartbeat(response) = response else { panic!("ConsumerGroupHeartbeat") };
    let assigned = response.assignment.expect("an assignment").topic_partitions;
    assert_eq!(assigned.iter().map(|topic| topic.topic_id).collect::<Vec<_>>(), [f.topic_id]);
}
