//! Who may do what at the native door: a table over its calls and streams, for somebody who may nothing.

use esker_gateway::Rights;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame, Quorum, opcode::client as op};
use esker_wire::native::*;

use crate::hostile::Raw;
use crate::world::{World, numbered, read_all, send};

/// Calls about a topic, a group or a transaction of this name.
fn about(name: &str) -> Vec<Frame> {
    let text = || name.to_owned();
    let partition = || Some(PartitionName { topic: text(), topic_id: Vec::new(), partition: 0 });
    let commit = |group: &str, topic: &str| CommitOffsets {
        group: group.to_owned(),
        epoch: -1,
        offsets: vec![CommittedOffset { topic: topic.to_owned(), ..CommittedOffset::default() }],
        ..CommitOffsets::default()
    };
    let ended = EndTransaction { transactional_id: text(), producer_id: 1, ..EndTransaction::default() };
    let committed = CommitInTransaction {
        transactional_id: text(),
        producer_id: 1,
        commit: Some(commit(name, name)),
        ..CommitInTransaction::default()
    };
    let beat = GroupBeat { group: text(), topics: vec![text()], ..GroupBeat::default() };
    let reset = ResetOffsets { group: text(), offsets: commit(name, name).offsets };
    let init = InitTransactions { transactional_id: text(), timeout_ms: 1_000 };
    vec![
        Frame::new(op::PRODUCE_OPEN, 1, &ProduceOpen { partition: partition(), ..ProduceOpen::default() }),
        Frame::new(
            op::READ_OPEN,
            1,
            &ReadOpen { partition: partition(), start: Some(Position::Earliest(true)), ..ReadOpen::default() },
        ),
        Frame::new(op::CALL_CREATE_TOPIC, 1, &CreateTopic { name: text(), ..CreateTopic::default() }),
        Frame::new(op::CALL_DELETE_TOPIC, 1, &DeleteTopic { name: text(), ..DeleteTopic::default() }),
        Frame::new(op::CALL_ALTER_TOPIC, 1, &AlterTopic { name: text(), partitions: 9, ..AlterTopic::default() }),
        Frame::new(op::CALL_DELETE_RECORDS, 1, &DeleteRecords { partition: partition(), before_offset: -1 }),
        Frame::new(op::CALL_LIST_OFFSETS, 1, &ListOffsets { partition: partition(), ..ListOffsets::default() }),
        Frame::new(op::CALL_LIST_SEGMENTS, 1, &ListSegments { topic: text(), ..ListSegments::default() }),
        Frame::new(op::CALL_LOCATE, 1, &Locate { partition: partition(), offset: 0 }),
        Frame::new(op::CALL_MOVE_PARTITION, 1, &MovePartition { partition: partition(), to: "gateway-1".to_owned() }),
        Frame::new(op::CALL_PLAN_FORCE_CLOSE, 1, &PlanForceClose { partition: partition() }),
        Frame::new(op::CALL_FORCE_CLOSE, 1, &ForceClose { partition: partition(), accept_data_loss: true }),
        Frame::new(op::CALL_DESCRIBE_GROUP, 1, &DescribeGroup { group: text(), ..DescribeGroup::default() }),
        Frame::new(op::CALL_RESET_OFFSETS, 1, &reset),
        Frame::new(op::CALL_GROUP_BEAT, 1, &beat),
        Frame::new(op::CALL_COMMIT_OFFSETS, 1, &commit(name, name)),
        Frame::new(op::CALL_INIT_TRANSACTIONS, 1, &init),
        Frame::new(op::CALL_END_TRANSACTION, 1, &ended),
        Frame::new(op::CALL_COMMIT_IN_TRANSACTION, 1, &committed),
    ]
}

/// Calls of operators.
fn of_operators() -> Vec<Frame> {
    let node = || "gateway-1".to_owned();
    vec![
        Frame::new(op::CALL_CLUSTER_STATUS, 1, &GetClusterStatus {}),
        Frame::new(op::CALL_CHECK, 1, &Check {}),
        Frame::new(op::CALL_BILL, 1, &GetBill::default()),
        Frame::new(op::CALL_EVENTS, 1, &GetEvents {}),
        Frame::new(op::CALL_PLAN, 1, &GetPlan {}),
        Frame::new(op::CALL_USAGE, 1, &GetUsage { by: UsageBy::Client as i32, ..GetUsage::default() }),
        Frame::new(op::CALL_USAGE, 1, &GetUsage { by: UsageBy::Gateway as i32, ..GetUsage::default() }),
        Frame::new(op::CALL_ABOUT_NODE, 1, &GetAboutNode { name: node(), ..GetAboutNode::default() }),
        Frame::new(op::CALL_DRAIN_GATEWAY, 1, &DrainNode { name: node(), cancel: false }),
        Frame::new(op::CALL_DRAIN_BOOKIE, 1, &DrainNode { name: "bookie-1".to_owned(), cancel: false }),
        Frame::new(op::CALL_FORGET_NODE, 1, &ForgetNode { name: node() }),
        Frame::new(op::CALL_REPLACE_BOOKIE, 1, &ReplaceBookie { name: "bookie-1".to_owned(), force: true }),
        Frame::new(op::CALL_LIST_VOTERS, 1, &ListVoters {}),
        Frame::new(op::CALL_ADD_VOTER, 1, &AddVoter::default()),
        Frame::new(op::CALL_REMOVE_VOTER, 1, &RemoveVoter::default()),
        Frame::new(op::CALL_FINALIZE, 1, &Finalize::default()),
        Frame::new(op::CALL_SWEEP_BUCKET, 1, &SweepBucket { after: String::new(), dry_run: true }),
        Frame::new(
            op::CALL_ALTER_USER,
            1,
            &AlterUser { name: "eve".to_owned(), admin: Some(true), ..AlterUser::default() },
        ),
        Frame::new(op::CALL_LIST_USERS, 1, &ListUsers::default()),
        Frame::new(op::CALL_CREATE_ACLS, 1, &CreateAcls { acls: vec![AclInfo::default()] }),
        Frame::new(op::CALL_LIST_ACLS, 1, &FilterAcls::default()),
        Frame::new(op::CALL_DELETE_ACLS, 1, &FilterAcls::default()),
        Frame::new(op::CALL_ALTER_QUOTA, 1, &AlterQuota { quota: Some(QuotaInfo::default()) }),
        Frame::new(op::CALL_LIST_QUOTAS, 1, &ListQuotas::default()),
        Frame::new(op::CALL_INIT_PRODUCER, 1, &InitProducer::default()),
    ]
}

/// The refusal, with another name in place of `name`. Err: it was none.
async fn refusal(raw: &Raw, frame: &Frame, name: &str) -> Result<String, String> {
    let mut stream = raw.stream().await;
    stream.write(frame).await;
    let opcode = frame.opcode;
    let answer = stream.read().await.ok_or_else(|| format!("{opcode}: no answer"))?;
    if !answer.is_error() {
        return Err(format!("{opcode}: done for somebody who may nothing"));
    }
    let error: ErrorInfo = answer.decode_control().expect("an error");
    match error.error_code() {
        Some(ErrorCode::NotAuthorized) => Ok(format!("{error:?}").replace(name, "NAME")),
        other => Err(format!("{opcode}: {other:?}, {}", error.message)),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_the_right_nobody_learns_what_is_there() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.start_gateway("gateway-1").await;
    let client = world.client(&["gateway-1"]).await;
    client.admin().create_topic("there", 1, &[]).await.expect("created");
    send(&crate::world::producer(&client), "there", 0, 0..3).await;
    // The same cluster by a door that goes by rules, of which there are none.
    world.start_gateway_with("gateway-2", |config| config.quic.rights = Rights::Rules).await;
    let raw = Raw::welcomed_at(&world, "gateway-2").await;
    let mut wrong = Vec::new();
    for (there, other) in about("there").into_iter().zip(about("other")) {
        let (seen, unseen) = (refusal(&raw, &there, "there").await, refusal(&raw, &other, "other").await);
        if seen.is_err() || seen != unseen {
            wrong.push(format!("{seen:?}, and for what does not exist {unseen:?}"));
        }
    }
    for frame in of_operators() {
        wrong.extend(refusal(&raw, &frame, "NAME").await.err());
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    let mut stream = raw.stream().await;
    stream.write(&Frame::new(op::CALL_METADATA, 1, &GetMetadata::default())).await;
    let answer = stream.read().await.expect("answered");
    let seen: Metadata = answer.decode_control().expect("metadata");
    assert_eq!(seen.topics.len(), 0, "lists leave out what one may not see");
    for (by, number) in [(UsageBy::Topic, 3), (UsageBy::Partition, 4)] {
        send(&crate::world::producer(&client), "there", 0, number..number + 1).await;
        let seen = client.admin().usage(by, false).await.expect("told");
        assert_eq!(seen.rows.len(), 1, "{by:?}: something passed");
        let mut stream = raw.stream().await;
        stream.write(&Frame::new(op::CALL_USAGE, 1, &GetUsage { by: by as i32, ..GetUsage::default() })).await;
        let seen: Usage = stream.read().await.expect("answered").decode_control().expect("usage");
        assert!(seen.rows.is_empty(), "{by:?}: {seen:?}");
    }
    assert_eq!(read_all(&client, "there", 0).await, numbered(0..5), "and nothing was done");
}
