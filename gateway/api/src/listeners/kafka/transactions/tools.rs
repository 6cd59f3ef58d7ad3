//! What operators ask about transactions and their producers.

use std::collections::BTreeMap;

use esker_gateway_core::partition::KnownProducer;
use esker_gateway_core::pattern;
use esker_gateway_core::transactions::{Described, Identity, List, Request, Response};
use esker_gateway_data::security::auth::Resource;
use esker_kafka::{code, describe_producers, describe_transactions, list_transactions, write_txn_markers};
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, PartitionId, ProducerId};
use tokio::time::Instant;

use super::identity;
use crate::listeners::kafka::session::{Session, message};
use crate::listeners::kafka::{errors, partitions};

const STATES: [&str; 6] = ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"];

pub async fn producers(session: &Session, request: describe_producers::Request) -> describe_producers::Response {
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for partition_index in topic.partition_indexes {
            partitions.push(match producers_of(session, &topic.name, partition_index).await {
                Ok(known) => describe_producers::Partition {
                    partition_index,
                    active_producers: known.into_iter().map(shown).collect(),
                    ..Default::default()
                },
                Err(error) => describe_producers::Partition {
                    partition_index,
                    error_code: errors::read(&error),
                    error_message: message(&error),
                    ..Default::default()
                },
            });
        }
        topics.push(describe_producers::Topic { name: topic.name, partitions });
    }
    describe_producers::Response { throttle_time_ms: 0, topics }
}

async fn producers_of(session: &Session, topic: &str, index: i32) -> Result<Vec<KnownProducer>, ErrorInfo> {
    session.demand(Operation::Read, Resource::Topic(topic))?;
    known_producers(session, topic, index).await
}

async fn known_producers(session: &Session, topic: &str, index: i32) -> Result<Vec<KnownProducer>, ErrorInfo> {
    let record = partitions::record(session, topic, index)?;
    let handle = partitions::owned(session, &record, Instant::now()).await?;
    let known = session.gateway().write.shards.look(handle.id, |core| core.producers()).await;
    known.ok_or_else(|| session.gateway().cluster.not_owner(handle.id, ErrorCode::NotOwner))
}

/// Only takes back: what was committed is for coordinators to say.
pub async fn take_back(session: &Session, request: write_txn_markers::Request) -> write_txn_markers::Response {
    let allowed =
        session.may(Operation::ClusterAction, Resource::Cluster) || session.allows(Operation::Alter, Resource::Cluster);
    let mut markers = Vec::with_capacity(request.markers.len());
    for marker in request.markers {
        let producer = identity(marker.producer_id, marker.producer_epoch).filter(|_| !marker.transaction_result);
        let mut topics = Vec::with_capacity(marker.topics.len());
        for topic in marker.topics {
            let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
            for partition_index in topic.partition_indexes {
                if !allowed {
                    let error_code = code::CLUSTER_AUTHORIZATION_FAILED;
                    partitions.push(write_txn_markers::Partition { partition_index, error_code });
                    continue;
                }
                let taken = match producer {
                    Some(producer) => take_back_one(session, &topic.name, partition_index, producer).await,
                    None => {
                        Err(ErrorInfo::new(ErrorCode::InvalidRequest, "a transaction cannot be committed manually"))
                    }
                };
                let error_code = taken
                    .map_or_else(|error| error.error_code().unwrap_or(ErrorCode::Internal).kafka(), |()| code::NONE);
                partitions.push(write_txn_markers::Partition { partition_index, error_code });
            }
            topics.push(write_txn_markers::Topic { name: topic.name, partitions });
        }
        markers.push(write_txn_markers::Marker { producer_id: marker.producer_id, topics });
    }
    write_txn_markers::Response { markers }
}

async fn take_back_one(session: &Session, topic: &str, index: i32, producer: Identity) -> Result<(), ErrorInfo> {
    let known = known_producers(session, topic, index).await?;
    let open = known.into_iter().find(|known| known.id == producer.producer && known.open.is_some());
    match open {
        None => Ok(()),
        Some(open) if open.epoch != producer.epoch => {
            Err(ErrorInfo::new(ErrorCode::InvalidProducerEpoch, "the open transaction has another epoch"))
        }
        Some(_) => {
            let partition = partitions::record(session, topic, index)?.id;
            let aborted = session.door.transactions.take_back(partition, producer).await;
            let what = format!("abort the transaction of producer {} in {topic}/{index}", producer.producer.0);
            session.caller().audit_outcome(what, &aborted);
            aborted
        }
    }
}

fn shown(producer: KnownProducer) -> describe_producers::Producer {
    describe_producers::Producer {
        producer_id: i64::try_from(producer.id.0).unwrap_or(-1),
        producer_epoch: producer.epoch.into(),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_ts,
        coordinator_epoch: -1,
        current_txn_start_offset: producer.open.unwrap_or(-1),
    }
}

pub async fn describe(session: &Session, request: describe_transactions::Request) -> describe_transactions::Response {
    let mut transaction_states = Vec::with_capacity(request.transactional_ids.len());
    for transactional_id in request.transactional_ids {
        let refused = |error_code| describe_transactions::Transaction {
            error_code,
            transactional_id: transactional_id.clone(),
            ..Default::default()
        };
        let ask = Request::Describe { id: transactional_id.clone() };
        transaction_states.push(
            match session.allows(Operation::Describe, Resource::TransactionalId(&transactional_id)) {
                false => refused(code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
                true => match session.door.transactions.ask(ask).await {
                    Ok(Response::Described(Some(found))) => in_full(session, transactional_id, &found),
                    Ok(_) => refused(code::TRANSACTIONAL_ID_NOT_FOUND),
                    Err(error) => refused(error.kafka()),
                },
            },
        );
    }
    describe_transactions::Response { throttle_time_ms: 0, transaction_states }
}

fn in_full(session: &Session, transactional_id: String, found: &Described) -> describe_transactions::Transaction {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    let places = found.partitions.iter().filter_map(|partition| place(session, *partition));
    for (topic, index) in places.filter(|(topic, _)| session.may(Operation::Describe, Resource::Topic(topic))) {
        topics.entry(topic).or_default().push(index);
    }
    describe_transactions::Transaction {
        error_code: code::NONE,
        transactional_id,
        transaction_state: found.state.to_owned(),
        transaction_timeout_ms: found.timeout_ms,
        transaction_start_time_ms: found.started_ms,
        producer_id: i64::try_from(found.identity.producer.0).unwrap_or(-1),
        producer_epoch: found.identity.epoch,
        topics: topics
            .into_iter()
            .map(|(topic, partitions)| describe_transactions::Topic { topic, partitions })
            .collect(),
    }
}

/// None: the topic was deleted.
fn place(session: &Session, partition: PartitionId) -> Option<(String, i32)> {
    session.gateway().cluster.view.read(|state| {
        let topic = state.topic(state.partition(partition)?.topic)?;
        let index = topic.partitions.iter().position(|id| *id == partition)?;
        Some((topic.name.clone(), i32::try_from(index).ok()?))
    })
}

pub async fn list(session: &Session, request: list_transactions::Request) -> list_transactions::Response {
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.map(pattern::whole_name).transpose() else {
        return list_transactions::Response { error_code: code::INVALID_REGULAR_EXPRESSION, ..Default::default() };
    };
    let (states, unknown): (Vec<String>, Vec<String>) =
        request.state_filters.into_iter().partition(|state| STATES.contains(&state.as_str()));
    // A filter that holds only unknown states matches no transaction.
    let none = states.is_empty() && !unknown.is_empty();
    let producers = request.producer_id_filters.into_iter().filter_map(|id| u64::try_from(id).ok().map(ProducerId));
    let filter = List { states, producers: producers.collect(), running_ms: request.duration_filter };
    let listed = if none { Ok(Vec::new()) } else { session.door.transactions.list(filter).await };
    let (listed, error_code) = match listed {
        Ok(listed) => (listed, code::NONE),
        Err(error) => (Vec::new(), error.kafka()),
    };
    let matching = listed.into_iter().filter(|found| pattern.as_ref().is_none_or(|regex| regex.is_match(&found.id)));
    let seen = matching.filter(|found| session.may(Operation::Describe, Resource::TransactionalId(&found.id)));
    let transaction_states = seen.map(|found| list_transactions::Transaction {
        transactional_id: found.id.to_string(),
        producer_id: i64::try_from(found.producer.0).unwrap_or(-1),
        transaction_state: found.state.to_owned(),
    });
    list_transactions::Response {
        throttle_time_ms: 0,
        error_code,
        unknown_state_filters: unknown,
        transaction_states: transaction_states.collect(),
    }
}
