//! Who may do what at the Kafka door: a table over its requests, rules that come and go, and what waits meanwhile.

use std::time::Duration;

use bytes::Bytes;
use esker_kafka::*;
use esker_metadata_core::AlterUser;
use esker_wire::batch::Compression;

use crate::kafka_client::{Kafka, batch, fetch_of, produce_of, values};
use crate::kafka_login::{is_closed, log_in, user, world};
use crate::world::{World, within};

/// Kafka's numbers.
pub const TOPIC: i8 = 2;
const GROUP: i8 = 3;
pub const READ: i8 = 3;
const WRITE: i8 = 4;
const ALLOW: i8 = 3;
const ANY: i8 = 1;

pub fn rule(resource_type: i8, name: &str, operation: i8) -> create_acls::Creation {
    create_acls::Creation {
        resource_type,
        resource_name: name.to_owned(),
        resource_pattern_type: 3,
        principal: "User:ann".to_owned(),
        host: "*".to_owned(),
        operation,
        permission_type: ALLOW,
    }
}

pub async fn allow(admin: &mut Kafka, rules: Vec<create_acls::Creation>) -> Vec<i16> {
    match admin.ask(3, Request::CreateAcls(create_acls::Request { creations: rules })).await {
        Response::CreateAcls(answer) => answer.results.iter().map(|result| result.error_code).collect(),
        _ => panic!("another answer"),
    }
}

/// Takes back all rules on resources of this name. Gives how many there were.
pub async fn take_back(admin: &mut Kafka, name: &str) -> usize {
    let filter = delete_acls::Filter {
        resource_type_filter: ANY,
        resource_name_filter: Some(name.to_owned()),
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    match admin.ask(3, Request::DeleteAcls(delete_acls::Request { filters: vec![filter] })).await {
        Response::DeleteAcls(answer) => answer.filter_results[0].matching_acls.len(),
        _ => panic!("another answer"),
    }
}

/// With an admin, who is in, and a user who may nothing.
pub async fn two_users() -> (World, Kafka, Kafka) {
    let world = world().await;
    let admin = AlterUser { admin: Some(true), ..user("root", "a secret") };
    world.apply(vec![admin.into(), user("ann", "hers").into()]).await.results.into_iter().for_each(|result| {
        result.expect("a user");
    });
    let admin = log_in(&world, "root", "a secret").await;
    let ann = log_in(&world, "ann", "hers").await;
    (world, admin, ann)
}

fn records() -> Bytes {
    batch(Compression::None, 1_000, &["one"], None).bytes().clone()
}

/// Requests about a topic, a group or a transaction of this name, each in a version that has its newest form.
fn requests(name: &str) -> Vec<(i16, Request)> {
    let text = || name.to_owned();
    let offset_commit =
        offset_commit::RequestTopic { name: text(), partitions: vec![offset_commit::RequestPartition::default()] };
    vec![
        (12, produce_of(name, 0, records(), -1)),
        (12, Request::Fetch(fetch_of(name, &[(0, 0)], 1 << 20))),
        (
            10,
            Request::ListOffsets(list_offsets::Request {
                replica_id: -1,
                topics: vec![list_offsets::RequestTopic {
                    name: text(),
                    partitions: vec![list_offsets::RequestPartition { timestamp: -1, ..Default::default() }],
                }],
                ..Default::default()
            }),
        ),
        (
            12,
            Request::Metadata(metadata::Request {
                topics: Some(vec![metadata::RequestTopic { name: Some(text()), ..Default::default() }]),
                allow_auto_topic_creation: true,
                ..Default::default()
            }),
        ),
        (
            0,
            Request::DescribeTopicPartitions(describe_topic_partitions::Request {
                topics: vec![describe_topic_partitions::RequestTopic { name: text() }],
                response_partition_limit: 10,
                ..Default::default()
            }),
        ),
        (
            4,
            Request::OffsetForLeaderEpoch(offset_for_leader_epoch::Request {
                replica_id: -2,
                topics: vec![offset_for_leader_epoch::RequestTopic {
                    topic: text(),
                    partitions: vec![offset_for_leader_epoch::RequestPartition::default()],
                }],
            }),
        ),
        (
            2,
            Request::DeleteRecords(delete_records::Request {
                topics: vec![delete_records::RequestTopic {
                    name: text(),
                    partitions: vec![delete_records::RequestPartition::default()],
                }],
                timeout_ms: 1_000,
            }),
        ),
        (
            5,
            Request::DeleteTopics(delete_topics::Request {
                topic_names: vec![text()],
                timeout_ms: 1_000,
                ..Default::default()
            }),
        ),
        (
            3,
            Request::CreatePartitions(create_partitions::Request {
                topics: vec![create_partitions::RequestTopic { name: text(), count: 9, assignments: None }],
                timeout_ms: 1_000,
                validate_only: false,
            }),
        ),
        (
            7,
            Request::CreateTopics(create_topics::Request {
                topics: vec![create_topics::RequestTopic {
                    name: text(),
                    num_partitions: 1,
                    replication_factor: 1,
                    ..Default::default()
                }],
                timeout_ms: 1_000,
                validate_only: false,
            }),
        ),
        (
            4,
            Request::DescribeConfigs(describe_configs::Request {
                resources: vec![describe_configs::Resource {
                    resource_type: TOPIC,
                    resource_name: text(),
                    configuration_keys: None,
                }],
                ..Default::default()
            }),
        ),
        (
            1,
            Request::IncrementalAlterConfigs(incremental_alter_configs::Request {
                resources: vec![incremental_alter_configs::Resource {
                    resource_type: TOPIC,
                    resource_name: text(),
                    configs: vec![incremental_alter_configs::Config {
                        name: "retention.ms".to_owned(),
                        config_operation: 0,
                        value: Some("1".to_owned()),
                    }],
                }],
                validate_only: false,
            }),
        ),
        (
            0,
            Request::DescribeProducers(describe_producers::Request {
                topics: vec![describe_producers::RequestTopic { name: text(), partition_indexes: vec![0] }],
            }),
        ),
        // Of a group that may be read: the topic decides.
        (
            8,
            Request::OffsetCommit(offset_commit::Request {
                group_id: "hers".to_owned(),
                generation_id_or_member_epoch: -1,
                topics: vec![offset_commit],
                ..Default::default()
            }),
        ),
        (5, Request::DescribeGroups(describe_groups::Request { groups: vec![text()], ..Default::default() })),
        (2, Request::DeleteGroups(delete_groups::Request { groups_names: vec![text()] })),
        (
            1,
            Request::ConsumerGroupDescribe(consumer_group_describe::Request {
                group_ids: vec![text()],
                ..Default::default()
            }),
        ),
        (
            9,
            Request::JoinGroup(join_group::Request {
                group_id: text(),
                session_timeout_ms: 10_000,
                rebalance_timeout_ms: 10_000,
                protocol_type: "consumer".to_owned(),
                ..Default::default()
            }),
        ),
        (4, Request::Heartbeat(heartbeat::Request { group_id: text(), ..Default::default() })),
        (
            4,
            Request::FindCoordinator(find_coordinator::Request {
                coordinator_keys: vec![text()],
                ..Default::default()
            }),
        ),
        (
            5,
            Request::InitProducerId(init_producer_id::Request {
                transactional_id: Some(text()),
                transaction_timeout_ms: 1_000,
                producer_id: -1,
                producer_epoch: -1,
            }),
        ),
        (0, Request::DescribeTransactions(describe_transactions::Request { transactional_ids: vec![text()] })),
    ]
}

/// The answer's bytes behind its number, with another name in place of `name`.
async fn bytes_of(kafka: &mut Kafka, version: i16, request: &Request, name: &str) -> String {
    kafka.send(version, request).await;
    let body = kafka.frame().await.unwrap_or_else(|| panic!("no answer to {request:?}"));
    body[4..].escape_ascii().to_string().replace(name, "NAME")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_the_right_nobody_learns_what_is_there() {
    let (_world, mut admin, mut ann) = two_users().await;
    assert_eq!(admin.create("there", 1, &[]).await.error_code, code::NONE);
    assert_eq!(admin.produce(12, "there", 0, records()).await.error_code, code::NONE);
    assert_eq!(allow(&mut admin, vec![rule(GROUP, "hers", READ)]).await, [code::NONE]);
    for ((version, there), (_, other)) in requests("there").into_iter().zip(requests("other")) {
        let seen = bytes_of(&mut ann, version, &there, "there").await;
        let unseen = bytes_of(&mut ann, version, &other, "other").await;
        assert_eq!(seen, unseen, "{there:?}");
        // One of the four refusals that there are.
        let refused = [29u8, 30, 53].iter().any(|code| seen.contains(&[0, *code].escape_ascii().to_string()));
        assert!(refused, "{there:?}: {seen}");
    }
    let everything = metadata::Request { topics: None, ..Default::default() };
    let Response::Metadata(answer) = ann.ask(12, Request::Metadata(everything)).await else { panic!("another") };
    assert_eq!(answer.topics.len(), 0, "lists leave out what one may not see");
    assert_eq!(admin.fetch_one("there", 0, 0).await.high_watermark, 1, "and nothing was done");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_for_operators_is_refused_to_others() {
    let (_world, mut admin, mut ann) = two_users().await;
    assert_eq!(allow(&mut ann, vec![rule(TOPIC, "t", READ)]).await, [code::CLUSTER_AUTHORIZATION_FAILED]);
    let all = describe_acls::Request {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    for (kafka, expected) in [(&mut ann, code::CLUSTER_AUTHORIZATION_FAILED), (&mut admin, code::NONE)] {
        let Response::DescribeAcls(rules) = kafka.ask(3, Request::DescribeAcls(all.clone())).await else { panic!() };
        let users = describe_user_scram_credentials::Request { users: None };
        let users = kafka.ask(0, Request::DescribeUserScramCredentials(users)).await;
        let Response::DescribeUserScramCredentials(users) = users else { panic!("another answer") };
        let Response::DescribeLogDirs(dirs) = kafka.ask(4, Request::DescribeLogDirs(Default::default())).await else {
            panic!("another answer")
        };
        let deletion = alter_user_scram_credentials::Deletion { name: "nobody".to_owned(), mechanism: 1 };
        let alter = alter_user_scram_credentials::Request { deletions: vec![deletion], upsertions: Vec::new() };
        let Response::AlterUserScramCredentials(altered) =
            kafka.ask(0, Request::AlterUserScramCredentials(alter)).await
        else {
            panic!("another answer")
        };
        assert_eq!([rules.error_code, users.error_code, dirs.error_code], [expected; 3]);
        let nobody = if expected == code::NONE { code::RESOURCE_NOT_FOUND } else { expected };
        assert_eq!(altered.results[0].error_code, nobody);
        let names: Vec<&str> = users.results.iter().map(|user| user.user.as_str()).collect();
        assert!(expected != code::NONE || names == ["ann", "root"], "{names:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_right_that_is_taken_back_ends_what_waits() {
    let (world, mut admin, mut ann) = two_users().await;
    assert_eq!(admin.create("orders", 1, &[]).await.error_code, code::NONE);
    let denied = code::TOPIC_AUTHORIZATION_FAILED;
    assert_eq!(ann.produce(12, "orders", 0, records()).await.error_code, denied);
    let rules = vec![rule(TOPIC, "orders", READ), rule(TOPIC, "orders", WRITE), rule(9, "x", READ)];
    assert_eq!(allow(&mut admin, rules).await, [code::NONE, code::NONE, code::INVALID_REQUEST]);
    assert_eq!(ann.produce(12, "orders", 0, records()).await.error_code, code::NONE);
    let read = ann.fetch_one("orders", 0, 0).await;
    assert_eq!(values(&read.records), [(0, "one".to_owned())]);
    // Waits for a record that never comes.
    let patient = fetch::Request { max_wait_ms: 29_000, ..fetch_of("orders", &[(0, 1)], 1 << 20) };
    let id = ann.send(11, &Request::Fetch(patient)).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(take_back(&mut admin, "orders").await, 2);
    let (answered, Response::Fetch(answer)) = within(ann.receive(Api::Fetch, 11)).await else { panic!("another") };
    assert_eq!((answered, answer.responses[0].partitions[0].error_code), (id, denied));
    assert_eq!(ann.produce(12, "orders", 0, records()).await.error_code, denied);
    let gone = AlterUser { delete: true, credentials: Vec::new(), ..user("ann", "") };
    world.store.apply(vec![gone.into()]).single().expect("deleted");
    assert!(is_closed(&mut ann).await);
}
