//! The table of native calls and streams. Each needs the ACLs of the Kafka API that does the same.

use std::time::Duration;

use esker_metadata_core::rights::ResourceKind;
use esker_types::error::{ErrorClass, ErrorInfo};
use esker_types::points::PointRequest;
use esker_types::{ErrorCode, Frame, opcode::client as op};
use esker_wire::message;
use esker_wire::native::*;

use super::fixture::{Cluster, Fixture, GATEWAY, Setup};
use super::{Protocol, Reply, Row, check, row};
use crate::world::within;

struct NativeApi;

impl Protocol for NativeApi {
    type Request = Frame;

    fn name(request: &Frame) -> String {
        opcodes().find(|(_, opcode)| *opcode == request.opcode).expect("a client opcode").0.to_owned()
    }

    fn denial(_: ResourceKind) -> String {
        format!("{:?}", ErrorCode::NotAuthorized)
    }

    async fn send(cluster: &mut Cluster, request: &Frame) -> Reply {
        within(async {
            loop {
                let mut stream = cluster.native.stream().await;
                stream.write(request).await;
                let response = stream.read().await.expect("a response");
                if !response.is_error() {
                    return Reply { error: None, body: String::from_utf8_lossy(&response.control).into_owned() };
                }
                let error: ErrorInfo = response.decode_control().expect("an error");
                let code = error.error_code().expect("a known code");
                if error.class() == ErrorClass::Fatal || code == ErrorCode::MetadataUnavailable {
                    return Reply { error: Some(format!("{code:?}")), body: error.message };
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await
    }
}

/// Every opcode of clients, read from the file that assigns them.
fn opcodes() -> impl Iterator<Item = (&'static str, u16)> {
    let source = include_str!("../../../../metadata/types/src/opcode.rs");
    let module = source.split("pub mod client {").nth(1).and_then(|rest| rest.split("\n}").next()).expect("the module");
    module.lines().filter_map(|line| {
        let (name, number) = line.trim().strip_prefix("pub const ")?.split_once(": u16 = ")?;
        Some((name, number.trim_end_matches(';').parse().expect("a number")))
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_native_call_needs_exactly_the_acls_of_its_kafka_counterpart() {
    // These are frames within a stream that its first frame has authorized.
    let served = opcodes().filter(|(_, opcode)| ![op::PRODUCE, op::MIRROR_APPEND, op::READ_BATCHES].contains(opcode));
    let served = served.filter(|(name, opcode)| !name.starts_with("SUBSCRIBE_") || *opcode == op::SUBSCRIBE_OPEN);
    let rows = [topic_rows(), mirror_rows(), subscription_rows(), group_rows(), cluster_rows()]
        .into_iter()
        .flatten()
        .collect();
    check::<NativeApi>(&mut Cluster::start().await, rows, served.map(|(name, _)| name.to_owned()).collect()).await;
}

fn call(opcode: u16, request: impl prost::Message) -> Frame {
    Frame::new(opcode, 1, &request)
}

fn partition(f: &Fixture) -> Option<PartitionName> {
    Some(new!(PartitionName; topic: f.topic()))
}

fn metadata(f: &Fixture) -> Frame {
    call(op::CALL_METADATA, new!(GetMetadata; topics: vec![f.topic()]))
}

fn alter(f: &Fixture, partitions: u32, set: &[&str]) -> AlterTopic {
    let set = set.iter().map(|key| KeyValue::new(*key, "-1")).collect();
    new!(AlterTopic; name: f.topic(), partitions: partitions, set: set)
}

fn usage(by: UsageBy) -> Frame {
    call(op::CALL_USAGE, new!(GetUsage; by: by as i32))
}

fn topic_rows() -> Vec<Row<Frame>> {
    use Setup::{Deleted, Nothing, Topic, Transaction};
    vec![
        row("Write:Topic", Topic, |f| call(op::PRODUCE_OPEN, new!(ProduceOpen; partition: partition(f)))),
        row("Write:TransactionalId Write:Topic", Transaction, |f| {
            call(op::PRODUCE_OPEN, ProduceOpen { partition: partition(f), transactional_id: f.transaction() })
        }),
        row("Read:Topic", Topic, |f| {
            call(op::READ_OPEN, new!(ReadOpen; partition: partition(f), start: Some(Position::Earliest(true))))
        }),
        row("Read:Topic", Topic, |f| call(op::CALL_LOCATE, new!(Locate; partition: partition(f)))),
        row("IdempotentWrite:Cluster|Write:Topic", Nothing, |_| call(op::CALL_INIT_PRODUCER, InitProducer::default())),
        row("Describe:Topic", Topic, |_| call(op::CALL_METADATA, GetMetadata::default())).shows(Fixture::topic),
        row("Describe:Topic DescribeConfigs:Topic", Topic, metadata).shows(|_| "retention.ms".to_owned()),
        row("Describe:Topic DescribeConfigs:Topic|Write:Topic", Topic, metadata)
            .shows(|_| "max.message.bytes".to_owned()),
        row("Describe:Topic", Topic, |f| {
            call(op::CALL_LIST_OFFSETS, ListOffsets { partition: partition(f), at: Some(Position::Latest(true)) })
        }),
        row("Describe:Topic", Topic, |f| call(op::CALL_LIST_SEGMENTS, new!(ListSegments; topic: f.topic()))),
        row("Describe:Topic", Topic, |_| usage(UsageBy::Topic)).shows(Fixture::topic),
        row("Create:Topic|Create:Cluster", Nothing, |f| {
            call(op::CALL_CREATE_TOPIC, new!(CreateTopic; name: f.topic()))
        }),
        row("Create:Topic|Create:Cluster", Nothing, |f| {
            call(op::CALL_VALIDATE_CREATE_TOPIC, new!(CreateTopic; name: f.topic()))
        }),
        row("Delete:Topic|Delete:Cluster", Topic, |f| call(op::CALL_DELETE_TOPIC, new!(DeleteTopic; name: f.topic()))),
        row("Describe:Topic|Delete:Cluster", Deleted, |_| {
            call(op::CALL_LIST_DELETED_TOPICS, ListDeletedTopics::default())
        })
        .shows(Fixture::topic),
        row("Delete:Topic|Delete:Cluster Create:Topic|Create:Cluster", Deleted, |f| {
            call(op::CALL_UNDELETE_TOPIC, UndeleteTopic::new(f.topic(), Vec::new(), String::new()))
        }),
        row("Delete:Topic|Delete:Cluster Read:Topic Create:Cluster", Deleted, |f| {
            call(op::CALL_UNDELETE_TOPIC, UndeleteTopic::new(f.topic(), Vec::new(), format!("restored-{}", f.topic())))
        }),
        row("Delete:Topic|Delete:Cluster", Deleted, |f| {
            call(op::CALL_PURGE_TOPIC, PurgeTopic::new(f.topic(), Vec::new()))
        }),
        row("Alter:Topic", Topic, |f| call(op::CALL_ALTER_TOPIC, alter(f, 2, &[]))),
        row("AlterConfigs:Topic", Topic, |f| call(op::CALL_ALTER_TOPIC, alter(f, 0, &["retention.ms"]))),
        row("Alter:Topic AlterConfigs:Topic", Topic, |f| call(op::CALL_ALTER_TOPIC, alter(f, 2, &["retention.ms"]))),
        row("Alter:Topic AlterConfigs:Topic", Topic, |f| {
            call(op::CALL_VALIDATE_ALTER_TOPIC, alter(f, 2, &["retention.ms"]))
        }),
        row("Delete:Topic", Topic, |f| {
            call(op::CALL_DELETE_RECORDS, DeleteRecords { partition: partition(f), before_offset: 1 })
        }),
        row("Delete:Topic", Topic, |f| {
            call(op::CALL_PURGE_RECORDS, DeleteRecords { partition: partition(f), before_offset: 1 })
        }),
        row("Alter:Topic Delete:Topic", Topic, |f| call(op::CALL_UNDELETE_RECORDS, UndeleteRecords::new(&f.topic()))),
        row("DescribeConfigs:Topic", Topic, |f| {
            call(op::CALL_TOPIC_OVERRIDES, message!(GetTopicOverrides { topic: f.topic() }))
        }),
        row("Describe:Topic", Topic, |f| call(op::CALL_LIST_DELETIONS, ListDeletions::new(&f.topic(), 0))),
        row("Alter:Topic", Topic, |f| call(op::CALL_ACKNOWLEDGE_DELETIONS, AcknowledgeDeletions::new(&f.topic()))),
    ]
}

fn mirror_open(opcode: u16, f: &Fixture) -> Frame {
    let mut open = MirrorOpen::default();
    open.partition = partition(f);
    call(opcode, open)
}

fn mirror_rows() -> Vec<Row<Frame>> {
    use Setup::{Mirror, Nothing};
    vec![
        row("Write:Topic Alter:Topic", Mirror, |f| mirror_open(op::MIRROR_OPEN, f)),
        row("Describe:Topic", Mirror, |f| mirror_open(op::CALL_DESCRIBE_MIRROR, f)),
        row("Describe:Topic", Mirror, |_| call(op::CALL_LIST_MIRRORS, ListMirrors::default())).shows(Fixture::topic),
        row("Create:Topic|Create:Cluster Alter:Topic", Nothing, |f| {
            let mut create = CreateMirror::default();
            (create.name, create.partitions, create.source) = (f.topic(), 1, Some(MirrorSource::new("source", &[])));
            call(op::CALL_CREATE_MIRROR, create)
        }),
        row("Alter:Topic", Mirror, |f| {
            let mut set = SetMirror::default();
            set.changes.push(MirrorChange::new(f.topic(), &[], MirrorState::Following, MirrorState::Promoted));
            call(op::CALL_SET_MIRROR, set)
        }),
        row("Read:Group Read:Topic", Mirror, |f| {
            let mut copy = MirrorOffsets::default();
            (copy.group, copy.offsets) = (f.group(), vec![MirrorOffset::new(f.topic(), 0, 1, "")]);
            call(op::CALL_MIRROR_OFFSETS, copy)
        }),
    ]
}

fn create_subscription(f: &Fixture, settings: Vec<KeyValue>) -> Frame {
    let start = Some(Position::Earliest(true));
    call(
        op::CALL_CREATE_SUBSCRIPTION,
        message!(CreateSubscription { topic: f.topic(), name: f.group(), settings: settings, start: start }),
    )
}

fn subscription(opcode: u16, f: &Fixture) -> Frame {
    call(opcode, SubscriptionName::new(&f.topic(), &f.group()))
}

fn first_record(opcode: u16, f: &Fixture) -> Frame {
    call(opcode, message!(SubscriptionRecords { topic: f.topic(), name: f.group(), offsets: vec![0] }))
}

fn subscription_rows() -> Vec<Row<Frame>> {
    use Setup::{Subscription, Topic};
    vec![
        row("Read:Group Read:Topic", Subscription, |f| {
            let open = message!(SubscribeOpen { topic: f.topic(), subscription: f.group(), member: "m".to_owned() });
            call(op::SUBSCRIBE_OPEN, open)
        }),
        row("Alter:Topic Read:Group", Topic, |f| create_subscription(f, Vec::new())),
        row("Alter:Topic Read:Group AlterConfigs:Group", Topic, |f| {
            create_subscription(f, vec![KeyValue::new("esker.mode", "key")])
        }),
        row("Describe:Topic Describe:Group", Subscription, |_| {
            call(op::CALL_LIST_SUBSCRIPTIONS, ListSubscriptions::default())
        })
        .shows(Fixture::group),
        row("Describe:Topic Describe:Group", Subscription, |f| subscription(op::CALL_DESCRIBE_SUBSCRIPTION, f)),
        row("Describe:Topic Describe:Group DescribeConfigs:Group", Subscription, |f| {
            subscription(op::CALL_DESCRIBE_SUBSCRIPTION, f)
        })
        .shows(|_| "esker.mode".to_owned()),
        row("Describe:Topic Describe:Group", Subscription, |f| subscription(op::CALL_SUBSCRIPTION_STATUS, f)),
        row("Describe:Topic AlterConfigs:Group", Subscription, |f| subscription(op::CALL_ALTER_SUBSCRIPTION, f)),
        row("Read:Topic Delete:Group", Subscription, |f| subscription(op::CALL_DELETE_SUBSCRIPTION, f)),
        row("Read:Topic Read:Group", Subscription, |f| {
            let reset = message!(ResetSubscription { topic: f.topic(), name: f.group(), starts: [(0, 0)].into() });
            call(op::CALL_RESET_SUBSCRIPTION, reset)
        }),
        row("Read:Topic Read:Group", Subscription, |f| first_record(op::CALL_SKIP_RECORDS, f)),
        row("Read:Topic Read:Group", Subscription, |f| first_record(op::CALL_REDRIVE_RECORDS, f)),
    ]
}

fn commit(f: &Fixture) -> CommitOffsets {
    new!(CommitOffsets; group: f.group(), epoch: -1, offsets: vec![new!(CommittedOffset; topic: f.topic())])
}

fn describe(f: &Fixture) -> Frame {
    call(op::CALL_DESCRIBE_GROUP, new!(DescribeGroup; group: f.group()))
}

fn group_rows() -> Vec<Row<Frame>> {
    use Setup::{ConsumerMember, Nothing, Offsets, Topic, Transaction};
    vec![
        row("", Nothing, |_| call(op::CALL_COORDINATORS, new!(GetMetadata; topics: vec![GROUP_TOPIC.to_owned()]))),
        row("", Topic, |f| call(op::CALL_COORDINATORS, new!(GetMetadata; topics: vec![f.topic()])))
            .fails_with(ErrorCode::InvalidRequest),
        row("Describe:Group|Describe:Cluster", Offsets, |f| {
            call(op::CALL_LIST_GROUPS, new!(ListGroups; partition: coordinating_partition(&f.group(), 50)))
        })
        .shows(Fixture::group),
        row("Describe:Group", Offsets, describe),
        row("Describe:Group Describe:Topic", Offsets, describe).shows(Fixture::topic),
        row("Describe:Group Describe:Topic", ConsumerMember, describe).shows(Fixture::topic),
        row("Delete:Group", Offsets, |f| call(op::CALL_DELETE_GROUP, DeleteGroup::new(f.group()))),
        row("Read:Group Read:Topic", Topic, |f| {
            call(op::CALL_RESET_OFFSETS, ResetOffsets { group: f.group(), offsets: commit(f).offsets })
        }),
        row("Read:Group Describe:Topic", Topic, |f| {
            let beat = new!(GroupBeat; group: f.group(), member: "member".to_owned(), topics: vec![f.topic()]);
            call(op::CALL_GROUP_BEAT, beat)
        }),
        row("Read:Group Read:Topic", Topic, |f| call(op::CALL_COMMIT_OFFSETS, commit(f))),
        row("Write:TransactionalId", Nothing, |f| {
            call(op::CALL_INIT_TRANSACTIONS, InitTransactions { transactional_id: f.transaction(), timeout_ms: 60_000 })
        }),
        row("Write:TransactionalId", Transaction, |f| {
            let request = new!(EndTransaction; transactional_id: f.transaction(), producer_id: f.producer as u64,
                epoch: f.epoch as u32, commit: true);
            call(op::CALL_END_TRANSACTION, request)
        }),
        row("Write:TransactionalId Read:Group Read:Topic", Transaction, |f| {
            let request = new!(CommitInTransaction; transactional_id: f.transaction(), producer_id: f.producer as u64,
                epoch: f.epoch as u32, commit: Some(commit(f)));
            call(op::CALL_COMMIT_IN_TRANSACTION, request)
        }),
    ]
}

fn drain(opcode: u16, name: &str) -> Frame {
    call(opcode, DrainNode { name: name.to_owned(), cancel: true })
}

/// The metadata quorum of this cluster is in memory and has no members, its nodes are running, and it has no bucket.
fn cluster_rows() -> Vec<Row<Frame>> {
    use ErrorCode::{InvalidRequest, MetadataUnavailable, Precondition, UnknownNode};
    use Setup::{Nothing, Topic};
    vec![
        row("Describe:Cluster", Nothing, |_| call(op::CALL_CLUSTER_STATUS, GetClusterStatus {})),
        row("Describe:Cluster", Nothing, |_| call(op::CALL_CHECK, Check {})),
        row("Describe:Cluster", Nothing, |_| call(op::CALL_EVENTS, GetEvents {})),
        row("Describe:Cluster", Nothing, |_| call(op::CALL_PLAN, GetPlan {})).fails_with(MetadataUnavailable),
        row("Describe:Cluster", Nothing, |_| call(op::CALL_BILL, GetBill::default())),
        row("Describe:Cluster", Nothing, |_| usage(UsageBy::Client)),
        row("Describe:Cluster", Nothing, |_| usage(UsageBy::Gateway)),
        row("Describe:Cluster", Nothing, |_| call(op::CALL_LIST_VOTERS, ListVoters {})).fails_with(MetadataUnavailable),
        row("DescribeConfigs:Cluster", Nothing, |_| {
            call(op::CALL_ABOUT_NODE, new!(GetAboutNode; name: "none".to_owned()))
        })
        .fails_with(UnknownNode),
        row("Alter:Cluster", Topic, |f| {
            call(op::CALL_MOVE_PARTITION, MovePartition { partition: partition(f), to: GATEWAY.to_owned() })
        }),
        row("Alter:Cluster", Nothing, |_| drain(op::CALL_DRAIN_GATEWAY, GATEWAY)),
        row("Alter:Cluster", Nothing, |_| drain(op::CALL_DRAIN_BOOKIE, "bookie-1")),
        row("Alter:Cluster", Nothing, |_| drain(op::CALL_PLAN_DRAIN, "bookie-1")),
        row("Alter:Cluster", Nothing, |_| call(op::CALL_FORGET_NODE, ForgetNode { name: GATEWAY.to_owned() }))
            .fails_with(Precondition),
        row("Alter:Cluster", Nothing, |_| {
            call(op::CALL_REPLACE_BOOKIE, new!(ReplaceBookie; name: "bookie-1".to_owned()))
        })
        .fails_with(Precondition),
        row("Alter:Cluster", Nothing, |_| call(op::CALL_ADD_VOTER, AddVoter::default())).fails_with(Precondition),
        row("Alter:Cluster", Nothing, |_| call(op::CALL_REMOVE_VOTER, RemoveVoter::default())).fails_with(Precondition),
        row("Alter:Cluster", Nothing, |_| call(op::CALL_FINALIZE, Finalize::default())),
        row("Alter:Cluster", Topic, |f| call(op::CALL_PLAN_FORCE_CLOSE, PlanForceClose { partition: partition(f) })),
        row("Alter:Cluster", Topic, |f| {
            call(op::CALL_FORCE_CLOSE, ForceClose { partition: partition(f), accept_data_loss: true })
        })
        .fails_with(Precondition),
        row("Alter:Cluster", Nothing, |_| call(op::CALL_DECLARE_LOST, DeclareLost::default()))
            .fails_with(InvalidRequest),
        row("Alter:Cluster", Nothing, |_| call(op::CALL_RECLAIM_BUCKET, ReclaimBucket::default()))
            .fails_with(InvalidRequest),
        row("Describe:Cluster", Nothing, |_| call(op::CALL_RECOVERY_POINT, PointRequest::default()))
            .fails_with(InvalidRequest),
        row("Alter:Cluster", Nothing, |_| call(op::CALL_RECOVERY_POINT, new!(PointRequest; flush: true)))
            .fails_with(InvalidRequest),
        row("Alter:Cluster", Nothing, |_| call(op::CALL_RECOVERY_POINT, new!(PointRequest; max_age_ms: Some(0))))
            .fails_with(InvalidRequest),
        row("Alter:Cluster", Nothing, |_| call(op::CALL_SWEEP_BUCKET, SweepBucket::default()))
            .fails_with(InvalidRequest),
        row("Alter:Cluster", Nothing, |_| call(op::CALL_UNEXPLAINED_OBJECTS, FindUnexplained::default()))
            .fails_with(InvalidRequest),
        row("Describe:Cluster", Nothing, |_| call(op::CALL_LIST_USERS, ListUsers::default())),
        row("Alter:Cluster", Nothing, |_| {
            call(op::CALL_ALTER_USER, new!(AlterUser; name: "bob".to_owned(), disabled: Some(true)))
        }),
        row("Describe:Cluster", Nothing, |_| call(op::CALL_LIST_ACLS, FilterAcls::default())),
        row("Alter:Cluster", Nothing, |f| {
            let (principal, host) = ("User:bob".to_owned(), "*".to_owned());
            let acl =
                AclInfo { resource: 2, pattern: 3, name: f.topic(), principal, host, operation: 3, permission: 3 };
            call(op::CALL_CREATE_ACLS, CreateAcls { acls: vec![acl] })
        }),
        row("Alter:Cluster", Nothing, |_| call(op::CALL_DELETE_ACLS, FilterAcls::default())),
        row("DescribeConfigs:Cluster", Nothing, |_| call(op::CALL_LIST_QUOTAS, ListQuotas::default())),
        row("AlterConfigs:Cluster", Nothing, |_| {
            let rates = vec![QuotaRate { key: "producer_byte_rate".to_owned(), rate: Some(1e6) }];
            call(
                op::CALL_ALTER_QUOTA,
                AlterQuota { quota: Some(new!(QuotaInfo; user: Some("bob".to_owned()), rates: rates)) },
            )
        }),
    ]
}
