//! What owners know of their partitions, and metadata does not yet: of open segments.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use esker_metadata_core::State;
use esker_types::moves::{NextRecord, NextRecordsAnswer, NextRecordsRequest, OpenBytesAnswer, OpenBytesRequest};
use esker_types::{Offset, PartitionId, Role, SessionId, opcode};
use futures_util::stream::{self, StreamExt};
use tokio::time::Instant;

use super::ReadPath;
use crate::read::next_record;
use crate::storage::partition::News;
use crate::write::shard::transfers::internal_address;

/// A gateway that is silent for longer tells nothing.
const PATIENCE: Duration = Duration::from_secs(1);
/// Gateways asked at once.
const PARALLEL: usize = 32;
/// Partitions that one request for next records reads at once.
const SEARCHES: usize = 8;

/// Bytes of open segments, of these partitions, as far as their owners answer.
pub async fn open_bytes(path: &ReadPath, partitions: &[PartitionId]) -> BTreeMap<PartitionId, u64> {
    let answers = ask_owners(path, partitions).await;
    answers.into_iter().flat_map(|(partitions, answer)| partitions.into_iter().zip(answer.bytes)).collect()
}

/// Where the logs of these partitions end, exclusive: those that have an open segment, as far as their owners answer.
pub async fn open_ends(path: &ReadPath, partitions: &[PartitionId]) -> BTreeMap<PartitionId, Offset> {
    let answers = ask_owners(path, partitions).await;
    let ends = answers.into_iter().flat_map(|(partitions, answer)| partitions.into_iter().zip(answer.ends));
    ends.filter_map(|(id, end)| Some((id, Offset::try_from(end.checked_sub(1)?).ok()?))).collect()
}

/// Of all partitions together.
pub async fn all_open_bytes(path: &ReadPath) -> u64 {
    let open = |state: &State| state.partitions().filter(|p| p.open.is_some()).map(|p| p.id).collect::<Vec<_>>();
    open_bytes(path, &path.cluster.view.read(open)).await.into_values().sum()
}

/// What this gateway knows of its own partitions, in the order of the question; 0 for others.
pub fn own(path: &ReadPath, request: &OpenBytesRequest) -> OpenBytesAnswer {
    let bytes = |id: &u64| path.storage.handles.get(PartitionId(*id)).map_or(0, |handle| handle.open_bytes());
    let end = |id: &u64| {
        let news = path.storage.handles.get(PartitionId(*id)).map(|handle| handle.news()).filter(News::is_ready)?;
        Some(u64::try_from(news.high_watermark).ok()? + 1)
    };
    let partitions = request.partitions.iter();
    OpenBytesAnswer {
        bytes: partitions.clone().map(bytes).collect(),
        ends: partitions.map(|id| end(id).unwrap_or(0)).collect(),
    }
}

/// The next record that a consumer receives at each of these offsets, as far as the leaders respond.
pub async fn next_records(
    path: &Arc<ReadPath>,
    positions: &[(PartitionId, Offset)],
) -> Vec<((PartitionId, Offset), NextRecord)> {
    let mut by_leader: BTreeMap<SessionId, NextRecordsRequest> = BTreeMap::new();
    path.cluster.view.read(|state| {
        for (id, offset) in positions {
            let record = state.partition(*id).filter(|record| state.has_live_owner(record));
            let Some(leader) = record.and_then(|record| record.owner.as_ref()) else { continue };
            let request = by_leader.entry(leader.session).or_default();
            request.partitions.push(id.0);
            request.offsets.push(*offset);
        }
    });
    let requests = by_leader.into_iter().map(|(leader, request)| request_next_records(path, leader, request));
    stream::iter(requests).buffer_unordered(PARALLEL).concat().await
}

async fn request_next_records(
    path: &Arc<ReadPath>,
    leader: SessionId,
    request: NextRecordsRequest,
) -> Vec<((PartitionId, Offset), NextRecord)> {
    let answer = match internal_address(&path.cluster.view, leader) {
        _ if path.cluster.session() == Some(leader) => own_next_records(path, request.clone()).await,
        Some(address) => {
            let opcode = opcode::gateway::NEXT_RECORDS;
            path.cluster.peers.ask(&address, Role::Gateway, opcode, &request, PATIENCE).await.unwrap_or_else(|error| {
                tracing::debug!(%address, %error, "a leader did not report the next records of consumer groups");
                NextRecordsAnswer::default()
            })
        }
        None => NextRecordsAnswer::default(),
    };
    request.partitions.into_iter().map(PartitionId).zip(request.offsets).zip(answer.records).collect()
}

/// The leader's side of [`next_records`]. A search that fails or takes too long reports no progress.
pub async fn own_next_records(path: &Arc<ReadPath>, request: NextRecordsRequest) -> NextRecordsAnswer {
    let deadline = Instant::now() + PATIENCE / 2;
    let positions = request.partitions.into_iter().map(PartitionId).zip(request.offsets);
    let searches = positions.map(|(id, offset)| async move {
        search(path, id, offset, deadline).await.unwrap_or(NextRecord { offset, found: false })
    });
    NextRecordsAnswer { records: stream::iter(searches).buffered(SEARCHES).collect().await }
}

async fn search(path: &Arc<ReadPath>, id: PartitionId, offset: Offset, deadline: Instant) -> Option<NextRecord> {
    let handle = path.storage.handles.get(id).filter(|_| Instant::now() < deadline)?;
    let news = Some(handle.news()).filter(News::is_ready)?;
    tokio::time::timeout_at(deadline, next_record(path, &handle, news, offset)).await.ok()?.ok()
}

async fn ask_owners(path: &ReadPath, partitions: &[PartitionId]) -> Vec<(Vec<PartitionId>, OpenBytesAnswer)> {
    let mut by_owner: BTreeMap<SessionId, Vec<u64>> = BTreeMap::new();
    path.cluster.view.read(|state| {
        for record in partitions.iter().filter_map(|id| state.partition(*id)).filter(|record| record.open.is_some()) {
            if let Some(owner) = record.owner.as_ref().filter(|_| state.has_live_owner(record)) {
                by_owner.entry(owner.session).or_default().push(record.id.0);
            }
        }
    });
    let asked = by_owner.into_iter().map(|(owner, partitions)| ask(path, owner, partitions));
    stream::iter(asked).buffer_unordered(PARALLEL).collect().await
}

async fn ask(path: &ReadPath, owner: SessionId, partitions: Vec<u64>) -> (Vec<PartitionId>, OpenBytesAnswer) {
    let request = OpenBytesRequest { partitions };
    let answer = match path.cluster.session() == Some(owner) {
        true => Some(own(path, &request)),
        false => None,
    };
    let answer = match (answer, internal_address(&path.cluster.view, owner)) {
        (Some(answer), _) => answer,
        (None, Some(address)) => {
            let asked =
                path.cluster.peers.ask(&address, Role::Gateway, opcode::gateway::OPEN_BYTES, &request, PATIENCE).await;
            asked.unwrap_or_else(|error| {
                tracing::debug!(%address, %error, "a gateway did not report the sizes of its open segments");
                OpenBytesAnswer::default()
            })
        }
        (None, None) => OpenBytesAnswer::default(),
    };
    (request.partitions.into_iter().map(PartitionId).collect(), answer)
}
