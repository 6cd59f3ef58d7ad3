//! Produce: batches go to their shards as they are read, in the order of requests; outcomes are waited for when it is the
//! request's turn to be answered.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use esker_gateway_data::security::auth::Resource;
use esker_gateway_data::storage::partition::Handle;
use esker_gateway_data::telemetry::usage::{Counters, Door};
use esker_gateway_data::write::append::{self, Refused, Submitted, Terms};
use esker_gateway_services::coordinators::transactions::Transactions;
use esker_kafka::{Uuid, code, produce};
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, PartitionId};
use tokio::time::timeout_at;

use super::appended::Appended;
use super::brokers::{self, Broker, broker_id};
use super::connection::deadline;
use super::lineup::Queued;
use super::relay::{Forwarding, Patience};
use super::session::{Call, Session};
use super::{errors, partitions};

/// How long all batches of a request together wait for owners that are just taking over. Its connection is not read
/// meanwhile, and clients ask again.
const OWNER_WAIT: Duration = Duration::from_secs(1);

/// From here on a batch makes its partition part of the transaction; before, the producer says so first.
const JOINS_BY_ITSELF: i16 = 12;

/// A request whose batches are on their way.
pub struct Pending {
    topics: Vec<PendingTopic>,
    acks: i16,
    until: tokio::time::Instant,
    arrived: Instant,
    /// Milliseconds for which the client is not heard: its quota is used up.
    throttled: i32,
    /// What passes for the client.
    counters: Arc<Counters>,
}

struct PendingTopic {
    /// As in the request: from version 13 on it has an id instead.
    name: String,
    id: Uuid,
    partitions: Vec<PendingPartition>,
}

struct PendingPartition {
    index: i32,
    state: State,
    /// None: it is not idempotent.
    queued: Option<Queued>,
}

enum State {
    Submitted {
        handle: Arc<Handle>,
        submitted: Submitted,
    },
    /// Through a shared address.
    Forwarded(Forwarding),
    /// `records`: see [`Refused::records`].
    Refused {
        error_code: i16,
        message: String,
        records: Vec<u32>,
        partition: Option<PartitionId>,
    },
}

/// What the connection does next.
pub enum Finished {
    Answer(produce::Response),
    /// The client wants no answer.
    Nothing,
    /// It wants none and something failed: the connection's end is how it is told.
    Failed,
}

/// After these errors a client may store the batch at another gateway.
const REDIRECTS: [i16; 4] =
    [code::NOT_LEADER_OR_FOLLOWER, code::UNKNOWN_TOPIC_OR_PARTITION, code::UNKNOWN_TOPIC_ID, code::REQUEST_TIMED_OUT];

/// Hands all batches of a request to their shards.
pub async fn begin(session: &Session, request: produce::Request, call: &Call) -> Pending {
    let arrived = Instant::now();
    let owner_wait = tokio::time::Instant::from_std(arrived) + OWNER_WAIT;
    // Who wants no answer has no time to lose.
    let timeout_ms = if request.acks == 0 { i32::MAX } else { request.timeout_ms };
    let until = deadline(arrived, timeout_ms, session.gateway().config.append.timeout.0);
    let patience = Patience { until, outlives_connection: request.acks == 0 };
    let refusal = refusal(session, &request);
    let transaction = request.transactional_id.map(|id| (Arc::<str>::from(id), call.version >= JOINS_BY_ITSELF));
    let mut topics = Vec::with_capacity(request.topic_data.len());
    for topic in request.topic_data {
        let named = partitions::named(session, &topic.name, topic.topic_id);
        let mut partitions = Vec::with_capacity(topic.partition_data.len());
        for data in topic.partition_data {
            let batch = data.records.0.into_iter().next().unwrap_or_default();
            let queued = session.lineup.enter(named.as_deref().unwrap_or_default(), data.index, &batch);
            let oldest = queued.as_ref().is_some_and(|queued| queued.oldest);
            let terms = Terms { oldest, transaction: transaction.clone(), ..Terms::default() };
            let state = match &refusal {
                Some((error_code, message)) => {
                    let (message, records) = ((*message).to_owned(), Vec::new());
                    State::Refused { error_code: *error_code, message, records, partition: None }
                }
                None => submit(session, named.as_deref(), data.index, (batch, terms), owner_wait, patience).await,
            };
            partitions.push(PendingPartition { index: data.index, state, queued });
        }
        topics.push(PendingTopic { name: topic.name, id: topic.topic_id, partitions });
    }
    let counters = session.counters(&call.client_id);
    Pending { topics, acks: request.acks, until, arrived, throttled: 0, counters }
}

/// What is wrong with the request as a whole.
fn refusal(session: &Session, request: &produce::Request) -> Option<(i16, &'static str)> {
    if !(-1..=1).contains(&request.acks) {
        return Some((code::INVALID_REQUIRED_ACKS, "acks must be -1, 0 or 1"));
    }
    let id = request.transactional_id.as_deref()?;
    if !Transactions::are_served(session.gateway()) {
        let message =
            "the cluster has no transactions yet: run `esker cluster finalize` when all its nodes are updated";
        return Some((code::INVALID_REQUEST, message));
    }
    let refused = (code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, "not allowed to use this transactional id");
    (!session.allows(Operation::Write, Resource::TransactionalId(id))).then_some(refused)
}

async fn submit(
    session: &Session,
    topic: Result<&str, &ErrorInfo>,
    index: i32,
    (batch, terms): (Bytes, Terms),
    owner_wait: tokio::time::Instant,
    patience: Patience,
) -> State {
    let mut partition = None;
    let submitted = async {
        let topic = topic.map_err(ErrorInfo::clone)?;
        session.demand(Operation::Write, Resource::Topic(topic))?;
        let record = partitions::record(session, topic, index)?;
        partition = Some(record.id);
        if let Some(relay) = &session.relay {
            return Ok(State::Forwarded(Box::pin(relay.forward(&record, non_empty(batch)?, terms, patience)).await?));
        }
        let handle = partitions::owned(session, &record, owner_wait).await?;
        let submitted = append::submit(&session.gateway().write, &handle, non_empty(batch)?, terms).await?;
        Ok::<_, Refused>(State::Submitted { handle, submitted })
    };
    match submitted.await {
        Ok(state) => state,
        Err(Refused { error, records }) => State::Refused {
            error_code: error.error_code().map_or(code::UNKNOWN_SERVER_ERROR, errors::produce),
            message: error.message,
            records,
            partition,
        },
    }
}

fn non_empty(batch: Bytes) -> Result<Bytes, ErrorInfo> {
    Some(batch)
        .filter(|batch| !batch.is_empty())
        .ok_or_else(|| ErrorInfo::new(ErrorCode::InvalidBatch, "a partition without a record batch"))
}

impl Pending {
    pub fn throttled(self, throttled: i32) -> Self {
        Self { throttled, ..self }
    }

    /// Whether a batch waits for the spool or for another gateway.
    pub fn is_delayed(&self) -> bool {
        self.topics.iter().flat_map(|topic| &topic.partitions).any(|partition| match &partition.state {
            State::Submitted { submitted, .. } => submitted.is_delayed,
            State::Forwarded(_) => true,
            State::Refused { .. } => false,
        })
    }

    /// Waits for all outcomes.
    pub async fn finish(self, session: &Session, version: i16) -> Finished {
        let metrics = &session.gateway().telemetry.metrics;
        let (mut responses, mut leaders, mut failed) = (Vec::with_capacity(self.topics.len()), BTreeSet::new(), false);
        for PendingTopic { name, id: topic_id, partitions } in self.topics {
            let mut partition_responses = Vec::with_capacity(partitions.len());
            for PendingPartition { index, state, queued } in partitions {
                let mut answer = settle(session, &self.counters, (index, state), queued.as_ref(), self.until).await;
                if let Some(queued) = queued.filter(|_| REDIRECTS.contains(&answer.error_code)) {
                    session.lineup.redirected(&queued);
                }
                if answer.error_code == code::INVALID_TXN_STATE {
                    answer.error_code = code::TRANSACTION_ABORTABLE;
                }
                if answer.error_code != code::NONE {
                    failed = true;
                    metrics.append_errors.inc();
                }
                metrics.answered_after(self.arrived.elapsed());
                leaders.extend(Some(answer.current_leader.leader_id).filter(|id| *id > 0));
                partition_responses.push(answer);
            }
            responses.push(produce::Topic { name, topic_id, partition_responses });
        }
        match (self.acks, failed) {
            (0, true) => Finished::Failed,
            (0, false) => Finished::Nothing,
            _ => {
                let named = if version >= 10 { brokers::named(session, &leaders) } else { Vec::new() };
                let endpoint =
                    |b: Broker| produce::NodeEndpoint { node_id: b.id, host: b.host, port: b.port, rack: b.rack };
                let node_endpoints = named.into_iter().map(endpoint).collect();
                Finished::Answer(produce::Response { responses, throttle_time_ms: self.throttled, node_endpoints })
            }
        }
    }
}

async fn settle(
    session: &Session,
    client: &Counters,
    (index, state): (i32, State),
    queued: Option<&Queued>,
    until: tokio::time::Instant,
) -> produce::Partition {
    let (partition, amount, appended) = match state {
        State::Submitted { handle, submitted } => (
            handle.id,
            submitted.amount,
            timeout_at(until, Appended::wait(session.gateway(), &handle, submitted)).await.ok(),
        ),
        State::Forwarded(Forwarding { partition, amount, result }) => {
            (partition, amount, timeout_at(until, result).await.ok().and_then(Result::ok))
        }
        State::Refused { error_code, message, records, partition } => {
            // A record without words of its own has the partition's.
            let record = |at: u32| produce::RecordError { batch_index: at as i32, batch_index_error_message: None };
            let record_errors = records.into_iter().map(record).collect();
            return produce::Partition { record_errors, ..refused(session, index, error_code, message, partition) };
        }
    };
    let Some(Appended { error, base_offset, append_time_ms, log_start }) = appended else {
        let message = "not acknowledged within the request's timeout; it may still be stored".to_owned();
        return refused(session, index, code::REQUEST_TIMED_OUT, message, None);
    };
    match error.map(|error| (error.error_code().unwrap_or(ErrorCode::Internal), error.message)) {
        None => {
            queued.into_iter().for_each(|queued| session.lineup.stored(queued));
            client.taken(Door::Kafka, amount);
            produce::Partition {
                index,
                base_offset,
                log_append_time_ms: append_time_ms,
                log_start_offset: log_start,
                ..Default::default()
            }
        }
        // UNKNOWN_PRODUCER_ID would be fatal to a client that has no earlier batch left.
        Some((ErrorCode::UnknownProducer, _)) if queued.is_some_and(|queued| queued.waits) => {
            let message = "an earlier batch of this producer was rejected on this connection: retry".to_owned();
            refused(session, index, code::NOT_LEADER_OR_FOLLOWER, message, None)
        }
        Some((error, reason)) => produce::Partition {
            // Java's producers go on after UNKNOWN_PRODUCER_ID only if they are told where the log starts.
            log_start_offset: log_start,
            ..refused(session, index, errors::produce(error), reason, Some(partition))
        },
    }
}

fn refused(
    session: &Session,
    index: i32,
    error_code: i16,
    message: String,
    partition: Option<PartitionId>,
) -> produce::Partition {
    let moved = partition.filter(|_| error_code == code::NOT_LEADER_OR_FOLLOWER);
    produce::Partition {
        index,
        error_code,
        base_offset: -1,
        error_message: Some(esker_kafka::bounded(message)),
        current_leader: moved.map(|partition| leader(session, partition)).unwrap_or_default(),
        ..Default::default()
    }
}

fn leader(session: &Session, partition: PartitionId) -> produce::Leader {
    let hint = session.gateway().cluster.view.read(|state| esker_gateway_data::cluster::owner_hint(state, partition));
    match hint.gateway {
        0 => produce::Leader::default(),
        gateway => produce::Leader {
            leader_id: broker_id(gateway.into()),
            leader_epoch: i32::try_from(hint.epoch).unwrap_or(i32::MAX),
        },
    }
}
