//! What a transactional producer asks for.

use esker_gateway_core::ask::Enrol;
use esker_gateway_core::groups::{self, Identity as Member};
use esker_gateway_core::transactions::{End, Identity, Init, Join, Request, Response};
use esker_gateway_data::security::auth::Resource;
use esker_kafka::{
    add_offsets_to_txn, add_partitions_to_txn, code, end_txn, init_producer_id, offset_commit, txn_offset_commit,
};
use esker_metadata_core::rights::Operation;
use esker_types::{ErrorCode, PartitionId, ProducerId};

use super::identity;
use crate::admin::producers;
use crate::listeners::kafka::groups::offsets::commit_each;
use crate::listeners::kafka::session::{Call, Session};
use crate::listeners::kafka::{errors, partitions};

/// From here on batches and offsets join the transaction by themselves, and each end gives the producer a new epoch.
const JOINS_BY_ITSELF: i16 = 5;

async fn fresh(session: &Session) -> Result<ProducerId, i16> {
    let id = session.gateway().write.producer_ids.next(&*session.gateway().cluster.store).await;
    id.map(ProducerId).map_err(|error| errors::general(&error))
}

fn may_use(session: &Session, id: &str) -> Result<(), i16> {
    producers::authorize_transactional(session.caller(), id).map_err(errors::denied)
}

/// Asks the coordinator. What comes late ends the connection that it came on.
async fn ask(session: &Session, request: Request) -> Response {
    let response = session.door.transactions.call(request).await;
    if response == Response::Late {
        session.end();
    }
    response
}

async fn ask_identity(session: &Session, request: Request) -> Result<Identity, ErrorCode> {
    match ask(session, request).await {
        Response::Identity(identity) => identity,
        _ => Err(ErrorCode::Internal),
    }
}

pub async fn init(session: &Session, id: String, request: &init_producer_id::Request) -> init_producer_id::Response {
    let begun = async {
        may_use(session, &id)?;
        if id.is_empty() {
            return Err(code::INVALID_REQUEST);
        }
        let init = Init {
            id,
            timeout_ms: request.transaction_timeout_ms,
            had: identity(request.producer_id, request.producer_epoch),
            fresh: fresh(session).await?,
            connection: session.number,
        };
        let identity = ask_identity(session, Request::Init(init)).await;
        identity.map_err(ErrorCode::kafka)
    };
    match begun.await {
        Ok(identity) => init_producer_id::Response {
            producer_id: wire_id(identity.producer),
            producer_epoch: identity.epoch,
            ..Default::default()
        },
        Err(error_code) => init_producer_id::Response { error_code, producer_epoch: -1, ..Default::default() },
    }
}

/// Ids are below 2^63.
fn wire_id(id: ProducerId) -> i64 {
    i64::try_from(id.0).unwrap_or(-1)
}

/// For a caller that may use the transactional id.
async fn add(
    session: &Session,
    id: String,
    identity: Option<Identity>,
    partitions: Vec<PartitionId>,
) -> Result<(), i16> {
    let identity = identity.ok_or(code::INVALID_PRODUCER_ID_MAPPING)?;
    let join = Join { id, identity, partitions, connection: session.number };
    match ask(session, Request::Join(join)).await {
        Response::Enrolled(Ok(_)) => Ok(()),
        Response::Enrolled(Err(error)) => Err(error.kafka()),
        _ => Err(code::UNKNOWN_SERVER_ERROR),
    }
}

pub async fn join(session: &Session, request: add_partitions_to_txn::Request) -> add_partitions_to_txn::Response {
    let authorized = may_use(session, &request.v3_and_below_transactional_id);
    let find = |topic: &str, index| {
        authorized?;
        session.caller().authorize(Operation::Write, Resource::Topic(topic)).map_err(errors::denied)?;
        partitions::record(session, topic, index).map_or(Err(code::UNKNOWN_TOPIC_OR_PARTITION), |r| Ok(r.id))
    };
    let mut found = Vec::new();
    for topic in &request.v3_and_below_topics {
        found.extend(topic.partitions.iter().map(|index| find(&topic.name, *index)));
    }
    // All join, or none.
    let refused = authorized.is_err() || found.iter().any(Result::is_err);
    let outcome = match refused {
        true => Err(code::OPERATION_NOT_ATTEMPTED),
        false => {
            let producer = identity(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch);
            let partitions = found.iter().filter_map(|found| found.ok()).collect();
            add(session, request.v3_and_below_transactional_id, producer, partitions).await
        }
    };
    let mut found = found.into_iter();
    let topic = |topic: add_partitions_to_txn::RequestTopic| add_partitions_to_txn::Topic {
        name: topic.name,
        results_by_partition: topic
            .partitions
            .into_iter()
            .zip(&mut found)
            .map(|(partition_index, found)| add_partitions_to_txn::Partition {
                partition_index,
                partition_error_code: found.err().or(outcome.err()).unwrap_or(code::NONE),
            })
            .collect(),
    };
    let results = request.v3_and_below_topics.into_iter().map(topic).collect();
    add_partitions_to_txn::Response { throttle_time_ms: 0, results_by_topic_v3_and_below: results }
}

/// The group's offsets are in the log of its coordinator: that is the partition which joins.
pub async fn join_group(session: &Session, request: add_offsets_to_txn::Request) -> add_offsets_to_txn::Response {
    let joined = async {
        may_use(session, &request.transactional_id)?;
        session.caller().authorize(Operation::Read, Resource::Group(&request.group_id)).map_err(errors::denied)?;
        let partition = log_of(session, &request.group_id).await?;
        let producer = identity(request.producer_id, request.producer_epoch);
        add(session, request.transactional_id, producer, vec![partition]).await
    };
    let error_code = joined.await.err().unwrap_or(code::NONE);
    add_offsets_to_txn::Response { throttle_time_ms: 0, error_code }
}

/// Makes the internal topic if there is none yet.
async fn log_of(session: &Session, group: &str) -> Result<PartitionId, i16> {
    let groups = &session.door.groups;
    if groups.partition(group).is_err() {
        groups.coordinator_of(group).await.map_err(ErrorCode::kafka)?;
    }
    groups.partition(group).map_err(ErrorCode::kafka)
}

pub async fn end(session: &Session, call: &Call, request: end_txn::Request) -> end_txn::Response {
    let raises = call.version >= JOINS_BY_ITSELF;
    let ended = async {
        may_use(session, &request.transactional_id)?;
        let end = End {
            identity: identity(request.producer_id, request.producer_epoch).ok_or(code::INVALID_PRODUCER_ID_MAPPING)?,
            id: request.transactional_id,
            commit: request.committed,
            raises,
            fresh: if raises { fresh(session).await? } else { ProducerId(0) },
            connection: session.number,
        };
        ask_identity(session, Request::End(end)).await.map_err(ErrorCode::kafka)
    };
    match ended.await {
        Ok(identity) => end_txn::Response {
            producer_id: wire_id(identity.producer),
            producer_epoch: identity.epoch,
            ..Default::default()
        },
        Err(error_code) => end_txn::Response { error_code, ..Default::default() },
    }
}

pub async fn commit(
    session: &Session,
    call: &Call,
    request: txn_offset_commit::Request,
) -> txn_offset_commit::Response {
    let topics = request.topics.into_iter().map(|topic| offset_commit::RequestTopic {
        name: topic.name,
        partitions: topic
            .partitions
            .into_iter()
            .map(|p| offset_commit::RequestPartition {
                partition_index: p.partition_index,
                committed_offset: p.committed_offset,
                committed_leader_epoch: p.committed_leader_epoch,
                committed_metadata: p.committed_metadata,
                ..Default::default()
            })
            .collect(),
    });
    let producer = identity(request.producer_id, request.producer_epoch).ok_or(code::INVALID_PRODUCER_ID_MAPPING);
    let pend = producer.map(|Identity { producer, epoch }| {
        let commit = groups::Commit {
            group: request.group_id,
            who: Member { member: request.member_id, instance: request.group_instance_id },
            generation: request.generation_id,
            knows_epochs: true,
            retention: None,
            offsets: Vec::new(),
        };
        // The admin layer fills in the partition.
        let (partition, joins) = (PartitionId(0), call.version >= JOINS_BY_ITSELF);
        let enrol = Enrol { id: request.transactional_id.into(), producer, epoch, partition, joins };
        groups::Request::Pend(groups::Pend { commit, enrol })
    });
    let answered = commit_each(session, pend, topics.collect()).await;
    let topics = answered.into_iter().map(|topic| txn_offset_commit::Topic {
        name: topic.name,
        partitions: topic
            .partitions
            .into_iter()
            .map(|p| txn_offset_commit::Partition { partition_index: p.partition_index, error_code: p.error_code })
            .collect(),
    });
    txn_offset_commit::Response { throttle_time_ms: 0, topics: topics.collect() }
}
