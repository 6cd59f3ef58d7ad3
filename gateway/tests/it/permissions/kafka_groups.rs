//! The rows of Kafka APIs about consumer groups and transactions.

use esker_kafka::*;

use super::fixture::{Fixture, Setup};
use super::kafka::{Versioned, describe_configs, replace_configs, set_config};
use super::{Row, row};
use crate::kafka_share_client as share;

const GROUP: i8 = 32;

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

fn find(key_type: i8, key: String) -> Versioned {
    (4, Request::FindCoordinator(new!(find_coordinator::Request; key_type: key_type, coordinator_keys: vec![key])))
}

fn named(f: &Fixture) -> Option<Vec<offset_fetch::RequestTopic>> {
    Some(vec![offset_fetch::RequestTopic { name: f.topic(), partition_indexes: vec![0] }])
}

fn describe_transaction(f: &Fixture) -> Versioned {
    (0, Request::DescribeTransactions(describe_transactions::Request { transactional_ids: vec![f.transaction()] }))
}

pub fn rows() -> Vec<Row<Versioned>> {
    use Setup::{ClassicMember, ConsumerMember, Nothing, Offsets, ShareMember, ShareOffsets, Topic, Transaction};
    vec![
        row("Describe:Group", Nothing, |f| find(0, f.group())),
        row("Read:Group", Nothing, |f| (3, join(f))),
        row("Read:Group", ClassicMember, |f| (3, sync(f))),
        row("Read:Group", ClassicMember, |f| {
            let request = new!(heartbeat::Request; group_id: f.group(), generation_id: f.generation,
                member_id: f.member.clone());
            (4, Request::Heartbeat(request))
        }),
        row("Read:Group", ClassicMember, |f| {
            let members = vec![new!(leave_group::RequestMember; member_id: f.member.clone())];
            (4, Request::LeaveGroup(new!(leave_group::Request; group_id: f.group(), members: members)))
        }),
        row("Read:Group Describe:Topic", Topic, |f| (1, subscribe(f, Some(vec![f.topic()]), None))),
        row("Read:Group Read:Topic", Topic, |f| (8, commit(f))),
        row("Describe:Group Describe:Topic", Offsets, |f| {
            (7, Request::OffsetFetch(new!(offset_fetch::Request; group_id: f.group(), topics: named(f))))
        }),
        row("Describe:Group Describe:Topic", Offsets, |f| {
            let group = new!(offset_fetch::RequestGroup; group_id: f.group(), topics: None);
            (9, Request::OffsetFetch(new!(offset_fetch::Request; groups: vec![group])))
        })
        .shows(Fixture::topic),
        row("Delete:Group Read:Topic", Offsets, |f| {
            let topics = vec![offset_delete::RequestTopic { name: f.topic(), partitions: vec![Default::default()] }];
            (0, Request::OffsetDelete(offset_delete::Request { group_id: f.group(), topics }))
        }),
        row("Describe:Group", ClassicMember, |f| {
            (5, Request::DescribeGroups(new!(describe_groups::Request; groups: vec![f.group()])))
        }),
        row("Describe:Group Describe:Topic", ConsumerMember, |f| {
            (1, Request::ConsumerGroupDescribe(new!(consumer_group_describe::Request; group_ids: vec![f.group()])))
        }),
        row("Describe:Group|Describe:Cluster", Offsets, |_| (4, Request::ListGroups(Default::default())))
            .shows(Fixture::group),
        row("Delete:Group", Offsets, |f| {
            (2, Request::DeleteGroups(delete_groups::Request { groups_names: vec![f.group()] }))
        }),
        row("Read:Group Describe:Topic", Topic, |f| (1, share::heartbeat(&f.group(), "member", 0, &f.topic()))),
        row("Describe:Group Describe:Topic", ShareMember, |f| {
            (1, Request::ShareGroupDescribe(new!(share_group_describe::Request; group_ids: vec![f.group()])))
        }),
        row("Read:Group Read:Topic", ShareOffsets, |f| {
            (2, Request::ShareFetch(share::fetch(&f.group(), "member", 0, share::listed(f.topic_id, 0, &[]))))
        }),
        row("Read:Group Read:Topic", ShareOffsets, |f| {
            let request = share::acknowledge(&f.group(), "member", 1, share::listed(f.topic_id, 0, &[]));
            (2, Request::ShareAcknowledge(request))
        }),
        row("Describe:Group Describe:Topic", ShareOffsets, |f| (1, share::offsets(&f.group(), Some(&f.topic())))),
        row("Describe:Group Describe:Topic", ShareOffsets, |f| (1, share::offsets(&f.group(), None)))
            .shows(Fixture::topic),
        row("Read:Group Read:Topic", Topic, |f| (0, share::reset(&f.group(), &f.topic(), 0, 0))),
        row("Delete:Group Read:Topic", ShareOffsets, |f| (0, share::delete_offsets(&f.group(), &f.topic()))),
        row("Delete:Group", ShareOffsets, |f| {
            (2, Request::DeleteGroups(delete_groups::Request { groups_names: vec![f.group()] }))
        }),
        row("DescribeConfigs:Group", Nothing, |f| describe_configs(GROUP, f.group())),
        row("AlterConfigs:Group", Nothing, |f| replace_configs(GROUP, f.group())),
        row("AlterConfigs:Group", Nothing, |f| set_config(GROUP, f.group(), "consumer.session.timeout.ms", "50000")),
        row("IdempotentWrite:Cluster|Write:Topic", Nothing, |_| {
            (4, Request::InitProducerId(new!(init_producer_id::Request; transactional_id: None)))
        }),
        row("Describe:TransactionalId", Nothing, |f| find(1, f.transaction())),
        row("Write:TransactionalId", Nothing, |f| (4, init(f))),
        row("Write:TransactionalId Write:Topic", Transaction, |f| (3, add_partitions(f))),
        row("Write:TransactionalId Read:Group", Transaction, |f| (3, add_offsets(f))),
        row("Write:TransactionalId Read:Group Read:Topic", Transaction, |f| {
            use txn_offset_commit as api;
            let topics = vec![api::RequestTopic { name: f.topic(), partitions: vec![Default::default()] }];
            let request = new!(api::Request; transactional_id: f.transaction(), group_id: f.group(),
                producer_id: f.producer, producer_epoch: f.epoch, generation_id: -1, topics: topics);
            (3, Request::TxnOffsetCommit(request))
        }),
        row("Write:TransactionalId", Transaction, |f| {
            let (transactional_id, producer_id, producer_epoch) = (f.transaction(), f.producer, f.epoch);
            (3, Request::EndTxn(end_txn::Request { transactional_id, producer_id, producer_epoch, committed: true }))
        }),
        row("Describe:TransactionalId", Transaction, describe_transaction),
        row("Describe:TransactionalId Describe:Topic", Transaction, describe_transaction).shows(Fixture::topic),
        row("Describe:TransactionalId", Transaction, |_| (0, Request::ListTransactions(Default::default())))
            .shows(Fixture::transaction),
        row("Alter:Cluster|ClusterAction:Cluster", Transaction, |f| {
            use write_txn_markers as api;
            let topics = vec![api::RequestTopic { name: f.topic(), partition_indexes: vec![0] }];
            let marker = new!(api::RequestMarker; producer_id: f.producer, producer_epoch: f.epoch, topics: topics);
            (1, Request::WriteTxnMarkers(api::Request { markers: vec![marker] }))
        }),
    ]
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
