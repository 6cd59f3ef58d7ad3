//! Requests to the leaders of partitions, on this gateway or another.

use std::time::Duration;

use bytes::Bytes;
use esker_gateway_data::cluster::{Leader, LeaderApi};
use esker_gateway_data::gateway::Gateway;
use esker_types::error::{ErrorClass, ErrorInfo};
use esker_types::{ErrorCode, Frame, Offset, PartitionId, opcode};
use futures_util::stream::{self, StreamExt};
use prost::Message;
use tokio::time::Instant;

use super::{Queues, Status, forward};

/// How long retriable errors are retried.
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(25);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const QUEUE: LeaderApi = LeaderApi::new(opcode::gateway::QUEUE, CALL_TIMEOUT);
const FORWARD: LeaderApi = LeaderApi::new(opcode::gateway::FORWARD, CALL_TIMEOUT);
const ITEMS_MAX: usize = 512;
/// Requests in flight, and items that a leader works on at once.
const PARALLEL: usize = 32;

/// Gateways send these messages to each other: never renumber a field.
#[derive(Clone, PartialEq, prost::Message)]
struct QueueRequest {
    #[prost(string, tag = "1")]
    subscription: String,
    /// The leader first waits until its metadata has this revision.
    #[prost(uint64, tag = "2")]
    revision: u64,
    #[prost(message, repeated, tag = "3")]
    items: Vec<Item>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Item {
    /// A data partition.
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    #[prost(oneof = "Action", tags = "2, 3, 4, 5, 6")]
    pub action: Option<Action>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Action {
    /// The offset in the log that is nearest to this one.
    #[prost(int64, tag = "2")]
    Clamp(Offset),
    /// The first offset with this timestamp or a later one.
    #[prost(int64, tag = "3")]
    Locate(i64),
    #[prost(message, tag = "4")]
    Status(()),
    #[prost(int64, tag = "5")]
    Skip(Offset),
    #[prost(message, tag = "6")]
    Requeue(Offsets),
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Offsets {
    #[prost(int64, repeated, tag = "1")]
    pub offsets: Vec<Offset>,
}

/// Travels as the payload, which can be larger than a frame's control part.
#[derive(Clone, PartialEq, prost::Message)]
struct QueueResponse {
    /// In the order of the items.
    #[prost(message, repeated, tag = "1")]
    results: Vec<ItemResult>,
}

/// Each action sets its own fields.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ItemResult {
    #[prost(message, optional, tag = "1")]
    pub error: Option<ErrorInfo>,
    #[prost(int64, tag = "2")]
    pub offset: Offset,
    #[prost(message, optional, tag = "3")]
    pub status: Option<Status>,
    #[prost(bool, tag = "4")]
    pub skipped: bool,
    #[prost(int64, repeated, tag = "5")]
    pub missing: Vec<Offset>,
    #[prost(int64, repeated, tag = "6")]
    pub deferred: Vec<Offset>,
}

/// The payload is one batch.
#[derive(Clone, PartialEq, prost::Message)]
struct ForwardRequest {
    #[prost(uint64, tag = "1")]
    partition: u64,
}

impl Item {
    pub fn new(partition: PartitionId, action: Action) -> Self {
        Self { partition: partition.0, action: Some(action) }
    }
}

impl Queues {
    /// Sends each item to its partition's leader. The results are in the order of the items.
    pub(super) async fn ask_leaders(&self, subscription: &str, items: Vec<Item>) -> Vec<Result<ItemResult, ErrorInfo>> {
        let (gateway, until) = (&*self.shared.gateway, Instant::now() + PATIENCE);
        let no_leader = |item: &Item| Err(gateway.cluster.not_owner(PartitionId(item.partition), ErrorCode::NotOwner));
        let mut results: Vec<Result<ItemResult, ErrorInfo>> = items.iter().map(no_leader).collect();
        let mut pending: Vec<usize> = (0..items.len()).collect();
        loop {
            let (by_leader, _) =
                gateway.cluster.by_leader(pending.iter().map(|at| (PartitionId(items[*at].partition), *at)));
            let mut calls = Vec::new();
            for (leader, all) in by_leader {
                for chunk in all.chunks(ITEMS_MAX) {
                    let (subscription, revision) = (subscription.to_owned(), gateway.cluster.view.revision());
                    let items = chunk.iter().map(|at| items[*at].clone()).collect();
                    calls.push(self.ask_leader(leader, chunk.to_vec(), QueueRequest { subscription, revision, items }));
                }
            }
            for (at, result) in stream::iter(calls).buffer_unordered(PARALLEL).concat().await {
                results[at] = result;
            }
            pending.retain(|at| results[*at].as_ref().is_err_and(|error| error.class() != ErrorClass::Fatal));
            if pending.is_empty() || Instant::now() >= until {
                return results;
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    async fn ask_leader(
        &self,
        leader: Leader,
        places: Vec<usize>,
        request: QueueRequest,
    ) -> Vec<(usize, Result<ItemResult, ErrorInfo>)> {
        let gateway = &*self.shared.gateway;
        let response = match leader {
            Leader::Local => Ok(self.respond(request).await),
            Leader::Remote(leader) => {
                let frame = gateway.cluster.call_leader(leader, QUEUE, &request, Vec::new()).await;
                frame.and_then(|frame| QueueResponse::decode(frame.payload_bytes()).map_err(malformed))
            }
        };
        let checked = |mut result: ItemResult| result.error.take().map_or(Ok(result), Err);
        match response {
            Ok(response) => places.into_iter().zip(response.results.into_iter().map(checked)).collect(),
            Err(error) => places.into_iter().map(|at| (at, Err(error.clone()))).collect(),
        }
    }

    /// Serves the `QUEUE` and `FORWARD` requests of other gateways.
    pub async fn serve(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        if frame.opcode == opcode::gateway::FORWARD {
            let ForwardRequest { partition } = frame.decode_control().map_err(malformed)?;
            forward::append_here(&self.shared.gateway, PartitionId(partition), frame.payload_bytes()).await?;
            return Ok(frame.answer(&()));
        }
        let response = self.respond(frame.decode_control().map_err(malformed)?).await;
        Ok(frame.answer(&()).with_payload(response.encode_to_vec()))
    }

    async fn respond(&self, request: QueueRequest) -> QueueResponse {
        let QueueRequest { subscription, revision, items } = request;
        let failed = |error| ItemResult { error: Some(error), ..ItemResult::default() };
        if tokio::time::timeout(PATIENCE, self.shared.gateway.cluster.view.reached(revision)).await.is_err() {
            let error = ErrorInfo::new(ErrorCode::MetadataUnavailable, "the metadata of the partition's leader lags");
            return QueueResponse { results: vec![failed(error); items.len()] };
        }
        let until = Instant::now() + PATIENCE / 5;
        let work: Vec<_> = items.into_iter().map(|item| self.carry_out(&subscription, item, until)).collect();
        let results: Vec<Result<ItemResult, ErrorInfo>> = stream::iter(work).buffered(PARALLEL).collect().await;
        QueueResponse { results: results.into_iter().map(|result| result.unwrap_or_else(failed)).collect() }
    }
}

/// Has the leader of `partition` append a batch.
pub async fn forward(gateway: &Gateway, partition: PartitionId, batch: Bytes) -> Result<(), ErrorInfo> {
    match gateway.cluster.leader(partition)? {
        Leader::Local => forward::append_here(gateway, partition, batch).await,
        Leader::Remote(leader) => {
            let request = ForwardRequest { partition: partition.0 };
            gateway.cluster.call_leader(leader, FORWARD, &request, vec![batch]).await.map(drop)
        }
    }
}

fn malformed(error: impl std::fmt::Display) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::InvalidRequest, format!("a message about queues does not parse: {error}"))
}
