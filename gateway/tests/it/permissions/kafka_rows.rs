//! The permissions of each Kafka API.

use esker_kafka::*;

use super::fixture::Fixture;
use super::fixture::Setup::{
    ClassicMember, ConsumerMember, Nothing, Offsets, ShareMember, ShareOffsets, Topic, Transaction,
};
use super::kafka::{Versioned, describe_configs, replace_configs, set_config};
use super::kafka_groups::{
    add_offsets, add_partitions, commit, describe_transaction, find, init, join, named, subscribe, sync,
};
use super::kafka_topics::{by_name, create, delete_by_id, fetch, metadata, partitions, produce};
use super::{Row, row};
use crate::kafka_share_client as share;

/// Kafka's codes.
const BROKER: i8 = 4;
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const GROUP: i8 = 32;

#[deny(clippy::wildcard_enum_match_arm, reason = "every API needs a row")]
pub fn rows(api: Api) -> Vec<Row<Versioned>> {
    match api {
        Api::Produce => vec![
            row("Write:Topic", Topic, |f| (12, produce(f, false))),
            row("Write:Topic", Topic, |f| (13, produce(f, false))),
            row("Write:TransactionalId Write:Topic", Transaction, |f| (11, produce(f, true))),
        ],
        Api::Fetch => vec![row("Read:Topic", Topic, |f| (12, fetch(f))), row("Read:Topic", Topic, |f| (16, fetch(f)))],
        Api::ListOffsets => vec![row("Describe:Topic", Topic, |f| {
            let partitions = vec![new!(list_offsets::RequestPartition; timestamp: -1)];
            let topics = vec![list_offsets::RequestTopic { name: f.topic(), partitions }];
            (7, Request::ListOffsets(new!(list_offsets::Request; replica_id: -1, topics: topics)))
        })],
        Api::Metadata => vec![
            row("Describe:Topic", Topic, |f| metadata(by_name(f), false)),
            row("Describe:Topic", Topic, |f| {
                metadata(Some(new!(metadata::RequestTopic; topic_id: f.topic_id, name: None)), false)
            }),
            row("Describe:Topic", Topic, |_| metadata(None, false)).shows(Fixture::topic),
            row("Describe:Topic Create:Topic|Create:Cluster", Nothing, |f| metadata(by_name(f), true)),
        ],
        Api::OffsetCommit => vec![row("Read:Group Read:Topic", Topic, |f| (8, commit(f)))],
        Api::OffsetFetch => vec![
            row("Describe:Group Describe:Topic", Offsets, |f| {
                (7, Request::OffsetFetch(new!(offset_fetch::Request; group_id: f.group(), topics: named(f))))
            }),
            row("Describe:Group Describe:Topic", Offsets, |f| {
                let group = new!(offset_fetch::RequestGroup; group_id: f.group(), topics: None);
                (9, Request::OffsetFetch(new!(offset_fetch::Request; groups: vec![group])))
            })
            .shows(Fixture::topic),
        ],
        Api::FindCoordinator => vec![
            row("Describe:Group", Nothing, |f| find(0, f.group())),
            row("Describe:TransactionalId", Nothing, |f| find(1, f.transaction())),
        ],
        Api::JoinGroup => vec![row("Read:Group", Nothing, |f| (3, join(f)))],
        Api::Heartbeat => vec![row("Read:Group", ClassicMember, |f| {
            let request = new!(heartbeat::Request; group_id: f.group(), generation_id: f.generation,
                    member_id: f.member.clone());
            (4, Request::Heartbeat(request))
        })],
        Api::LeaveGroup => vec![row("Read:Group", ClassicMember, |f| {
            let members = vec![new!(leave_group::RequestMember; member_id: f.member.clone())];
            (4, Request::LeaveGroup(new!(leave_group::Request; group_id: f.group(), members: members)))
        })],
        Api::SyncGroup => vec![row("Read:Group", ClassicMember, |f| (3, sync(f)))],
        Api::DescribeGroups => vec![row("Describe:Group", ClassicMember, |f| {
            (5, Request::DescribeGroups(new!(describe_groups::Request; groups: vec![f.group()])))
        })],
        Api::ListGroups => vec![
            row("Describe:Group|Describe:Cluster", Offsets, |_| (4, Request::ListGroups(Default::default())))
                .shows(Fixture::group),
        ],
        Api::SaslHandshake => vec![
            // This listener has no SASL. Authentication has tests of its own.
            row("", Nothing, |_| (1, Request::SaslHandshake(Default::default()))).fails_with(code::ILLEGAL_SASL_STATE),
        ],
        Api::ApiVersions => vec![row("", Nothing, |_| (0, Request::ApiVersions(Default::default())))],
        Api::CreateTopics => vec![row("Create:Topic|Create:Cluster", Nothing, |f| (4, create(f)))],
        Api::DeleteTopics => vec![
            row("Delete:Topic|Delete:Cluster", Topic, |f| {
                (5, Request::DeleteTopics(new!(delete_topics::Request; topic_names: vec![f.topic()])))
            }),
            row("Delete:Topic|Delete:Cluster", Topic, delete_by_id),
        ],
        Api::DeleteRecords => vec![row("Delete:Topic", Topic, |f| {
            let partitions = vec![new!(delete_records::RequestPartition; offset: 1)];
            let topics = vec![delete_records::RequestTopic { name: f.topic(), partitions }];
            (2, Request::DeleteRecords(delete_records::Request { topics, timeout_ms: 30_000 }))
        })],
        Api::InitProducerId => vec![
            row("IdempotentWrite:Cluster|Write:Topic", Nothing, |_| {
                (4, Request::InitProducerId(new!(init_producer_id::Request; transactional_id: None)))
            }),
            row("Write:TransactionalId", Nothing, |f| (4, init(f))),
        ],
        Api::OffsetForLeaderEpoch => vec![row("Describe:Topic", Topic, |f| {
            use offset_for_leader_epoch as api;
            let topics = vec![api::RequestTopic { topic: f.topic(), partitions: vec![Default::default()] }];
            (4, Request::OffsetForLeaderEpoch(api::Request { replica_id: -2, topics }))
        })],
        Api::AddPartitionsToTxn => {
            vec![row("Write:TransactionalId Write:Topic", Transaction, |f| (3, add_partitions(f)))]
        }
        Api::AddOffsetsToTxn => vec![row("Write:TransactionalId Read:Group", Transaction, |f| (3, add_offsets(f)))],
        Api::EndTxn => vec![row("Write:TransactionalId", Transaction, |f| {
            let (transactional_id, producer_id, producer_epoch) = (f.transaction(), f.producer, f.epoch);
            (3, Request::EndTxn(end_txn::Request { transactional_id, producer_id, producer_epoch, committed: true }))
        })],
        Api::WriteTxnMarkers => vec![row("Alter:Cluster|ClusterAction:Cluster", Transaction, |f| {
            use write_txn_markers as api;
            let topics = vec![api::RequestTopic { name: f.topic(), partition_indexes: vec![0] }];
            let marker = new!(api::RequestMarker; producer_id: f.producer, producer_epoch: f.epoch, topics: topics);
            (1, Request::WriteTxnMarkers(api::Request { markers: vec![marker] }))
        })],
        Api::TxnOffsetCommit => vec![row("Write:TransactionalId Read:Group Read:Topic", Transaction, |f| {
            use txn_offset_commit as api;
            let topics = vec![api::RequestTopic { name: f.topic(), partitions: vec![Default::default()] }];
            let request = new!(api::Request; transactional_id: f.transaction(), group_id: f.group(),
                    producer_id: f.producer, producer_epoch: f.epoch, generation_id: -1, topics: topics);
            (3, Request::TxnOffsetCommit(request))
        })],
        Api::DescribeAcls => vec![row("Describe:Cluster", Nothing, |_| {
            let request = new!(describe_acls::Request; resource_type_filter: ANY, pattern_type_filter: ANY,
                    operation: ANY, permission_type: ANY);
            (3, Request::DescribeAcls(request))
        })],
        Api::CreateAcls => vec![row("Alter:Cluster", Nothing, |f| {
            let acl = new!(create_acls::Creation; resource_type: 2, resource_name: f.topic(), resource_pattern_type: 3,
                    principal: "User:bob".to_owned(), host: "*".to_owned(), operation: 3, permission_type: 3);
            (3, Request::CreateAcls(create_acls::Request { creations: vec![acl] }))
        })],
        Api::DeleteAcls => vec![row("Alter:Cluster", Nothing, |_| {
            let filter = new!(delete_acls::Filter; resource_type_filter: ANY, pattern_type_filter: ANY, operation: ANY,
                    permission_type: ANY);
            (3, Request::DeleteAcls(delete_acls::Request { filters: vec![filter] }))
        })],
        Api::DescribeConfigs => vec![
            row("DescribeConfigs:Cluster", Nothing, |_| describe_configs(BROKER, String::new())),
            row("DescribeConfigs:Topic", Topic, |f| describe_configs(TOPIC, f.topic())),
            row("DescribeConfigs:Group", Nothing, |f| describe_configs(GROUP, f.group())),
        ],
        Api::AlterConfigs => vec![
            row("AlterConfigs:Cluster", Nothing, |_| replace_configs(BROKER, String::new())),
            row("AlterConfigs:Topic", Topic, |f| replace_configs(TOPIC, f.topic())),
            row("AlterConfigs:Group", Nothing, |f| replace_configs(GROUP, f.group())),
        ],
        Api::AlterReplicaLogDirs => vec![row("Alter:Cluster", Topic, |f| {
            use alter_replica_log_dirs as api;
            let topics = vec![api::RequestTopic { name: f.topic(), partitions: vec![0] }];
            let dirs = vec![api::RequestDir { path: "bookies".to_owned(), topics }];
            (2, Request::AlterReplicaLogDirs(api::Request { dirs }))
        })],
        Api::DescribeLogDirs => {
            vec![row("Describe:Cluster", Nothing, |_| (4, Request::DescribeLogDirs(Default::default())))]
        }
        Api::SaslAuthenticate => vec![
            row("", Nothing, |_| (2, Request::SaslAuthenticate(Default::default())))
                .fails_with(code::ILLEGAL_SASL_STATE),
        ],
        Api::CreatePartitions => vec![row("Alter:Topic", Topic, |f| {
            let topic = create_partitions::RequestTopic { name: f.topic(), count: 2, assignments: None };
            (3, Request::CreatePartitions(new!(create_partitions::Request; topics: vec![topic])))
        })],
        Api::DeleteGroups => vec![
            row("Delete:Group", Offsets, |f| {
                (2, Request::DeleteGroups(delete_groups::Request { groups_names: vec![f.group()] }))
            }),
            row("Delete:Group", ShareOffsets, |f| {
                (2, Request::DeleteGroups(delete_groups::Request { groups_names: vec![f.group()] }))
            }),
        ],
        Api::ElectLeaders => vec![
            row("Alter:Cluster", Topic, |f| {
                let topics = vec![elect_leaders::RequestTopic { topic: f.topic(), partitions: vec![0] }];
                (0, Request::ElectLeaders(new!(elect_leaders::Request; topic_partitions: Some(topics))))
            })
            .fails_with(code::ELECTION_NOT_NEEDED),
        ],
        Api::IncrementalAlterConfigs => vec![
            row("AlterConfigs:Cluster", Nothing, |_| set_config(BROKER, String::new(), "log.retention.ms", "-1")),
            row("AlterConfigs:Topic", Topic, |f| set_config(TOPIC, f.topic(), "retention.ms", "-1")),
            row("AlterConfigs:Group", Nothing, |f| {
                set_config(GROUP, f.group(), "consumer.session.timeout.ms", "50000")
            }),
        ],
        Api::AlterPartitionReassignments => vec![
            row("Alter:Cluster", Topic, |f| {
                use alter_partition_reassignments as api;
                let partitions = vec![api::RequestPartition { partition_index: 0, replicas: None }];
                let topics = vec![api::RequestTopic { name: f.topic(), partitions }];
                (0, Request::AlterPartitionReassignments(new!(api::Request; timeout_ms: 30_000, topics: topics)))
            })
            .fails_with(code::NO_REASSIGNMENT_IN_PROGRESS),
        ],
        Api::ListPartitionReassignments => {
            vec![row("Describe:Cluster", Nothing, |_| (0, Request::ListPartitionReassignments(Default::default())))]
        }
        Api::OffsetDelete => vec![row("Delete:Group Read:Topic", Offsets, |f| {
            let topics = vec![offset_delete::RequestTopic { name: f.topic(), partitions: vec![Default::default()] }];
            (0, Request::OffsetDelete(offset_delete::Request { group_id: f.group(), topics }))
        })],
        Api::DescribeClientQuotas => {
            vec![row("DescribeConfigs:Cluster", Nothing, |_| (1, Request::DescribeClientQuotas(Default::default())))]
        }
        Api::AlterClientQuotas => vec![row("AlterConfigs:Cluster", Nothing, |_| {
            use alter_client_quotas as api;
            let entity = vec![api::Entity { entity_type: "user".to_owned(), entity_name: Some("bob".to_owned()) }];
            let ops = vec![new!(api::Op; key: "producer_byte_rate".to_owned(), value: 1e6)];
            (1, Request::AlterClientQuotas(new!(api::Request; entries: vec![api::RequestEntry { entity, ops }])))
        })],
        Api::DescribeUserScramCredentials => {
            vec![row("Describe:Cluster", Nothing, |_| (0, Request::DescribeUserScramCredentials(Default::default())))]
        }
        Api::AlterUserScramCredentials => vec![row("Alter:Cluster", Nothing, |_| {
            use alter_user_scram_credentials as api;
            let (name, salt, salted_password) = ("bob".to_owned(), vec![1; 16].into(), vec![2; 32].into());
            let upsertions = vec![api::Upsertion { name, mechanism: 1, iterations: 4_096, salt, salted_password }];
            (0, Request::AlterUserScramCredentials(new!(api::Request; upsertions: upsertions)))
        })],
        Api::DescribeQuorum => vec![
            row("Describe:Cluster", Nothing, |_| {
                let partitions = vec![Default::default()];
                let topic = describe_quorum::RequestTopic { topic_name: "__cluster_metadata".to_owned(), partitions };
                (2, Request::DescribeQuorum(describe_quorum::Request { topics: vec![topic] }))
            })
            // The metadata of this cluster is in memory, so it has no leader.
            .fails_with(code::REQUEST_TIMED_OUT),
        ],
        Api::DescribeCluster => vec![
            row("", Nothing, |_| (1, Request::DescribeCluster(new!(describe_cluster::Request; endpoint_type: 1)))),
            row("Describe:Cluster", Nothing, |_| {
                let request =
                    new!(describe_cluster::Request; endpoint_type: 1, include_cluster_authorized_operations: true);
                (1, Request::DescribeCluster(request))
            })
            .shows(|_| "cluster_authorized_operations: 256".to_owned()),
        ],
        Api::DescribeProducers => vec![row("Read:Topic", Topic, |f| {
            let topics = vec![describe_producers::RequestTopic { name: f.topic(), partition_indexes: vec![0] }];
            (0, Request::DescribeProducers(describe_producers::Request { topics }))
        })],
        Api::DescribeTransactions => vec![
            row("Describe:TransactionalId", Transaction, describe_transaction),
            row("Describe:TransactionalId Describe:Topic", Transaction, describe_transaction).shows(Fixture::topic),
        ],
        Api::ListTransactions => vec![
            row("Describe:TransactionalId", Transaction, |_| (0, Request::ListTransactions(Default::default())))
                .shows(Fixture::transaction),
        ],
        Api::ConsumerGroupHeartbeat => {
            vec![row("Read:Group Describe:Topic", Topic, |f| (1, subscribe(f, Some(vec![f.topic()]), None)))]
        }
        Api::ConsumerGroupDescribe => vec![row("Describe:Group Describe:Topic", ConsumerMember, |f| {
            (1, Request::ConsumerGroupDescribe(new!(consumer_group_describe::Request; group_ids: vec![f.group()])))
        })],
        Api::ListConfigResources => {
            vec![row("DescribeConfigs:Cluster", Nothing, |_| (1, Request::ListConfigResources(Default::default())))]
        }
        Api::DescribeTopicPartitions => vec![
            row("Describe:Topic", Topic, |f| partitions(vec![f.topic()])),
            row("Describe:Topic", Topic, |_| partitions(Vec::new())).shows(Fixture::topic),
        ],
        Api::ShareGroupHeartbeat => vec![row("Read:Group Describe:Topic", Topic, |f| {
            (1, share::heartbeat(&f.group(), "member", 0, &f.topic()))
        })],
        Api::ShareGroupDescribe => vec![row("Describe:Group Describe:Topic", ShareMember, |f| {
            (1, Request::ShareGroupDescribe(new!(share_group_describe::Request; group_ids: vec![f.group()])))
        })],
        Api::ShareFetch => vec![row("Read:Group Read:Topic", ShareOffsets, |f| {
            (2, Request::ShareFetch(share::fetch(&f.group(), "member", 0, share::listed(f.topic_id, 0, &[]))))
        })],
        Api::ShareAcknowledge => vec![row("Read:Group Read:Topic", ShareOffsets, |f| {
            let request = share::acknowledge(&f.group(), "member", 1, share::listed(f.topic_id, 0, &[]));
            (2, Request::ShareAcknowledge(request))
        })],
        Api::DescribeShareGroupOffsets => vec![
            row("Describe:Group Describe:Topic", ShareOffsets, |f| (1, share::offsets(&f.group(), Some(&f.topic())))),
            row("Describe:Group Describe:Topic", ShareOffsets, |f| (1, share::offsets(&f.group(), None)))
                .shows(Fixture::topic),
        ],
        Api::AlterShareGroupOffsets => {
            vec![row("Read:Group Read:Topic", Topic, |f| (0, share::reset(&f.group(), &f.topic(), 0, 0)))]
        }
        Api::DeleteShareGroupOffsets => {
            vec![row("Delete:Group Read:Topic", ShareOffsets, |f| (0, share::delete_offsets(&f.group(), &f.topic())))]
        }
    }
}
