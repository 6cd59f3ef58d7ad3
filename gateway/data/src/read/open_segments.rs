//! What owners know of their partitions, and metadata does not yet: of open segments.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use esker_metadata_core::State;
use esker_types::error::ErrorInfo;
use esker_types::moves::{NextRecord, NextRecordsAnswer, NextRecordsRequest, OpenBytesAnswer, OpenBytesRequest};
use esker_types::{Offset, PartitionId, opcode};
use futures_util::stream::{self, StreamExt};
use tokio::time::Instant;

use super::ReadPath;
use crate::cluster::{Leader, LeaderApi};
use crate::read::next_record;
use crate::storage::partition::News;

/// A gateway that is silent for longer tells nothing.
const PATIENCE: Duration = Duration::from_secs(1);
const OPEN_BYTES: LeaderApi = LeaderApi::new(opcode::gateway::OPEN_BYTES, PATIENCE);
const NEXT_RECORDS: LeaderApi = LeaderApi::new(opcode::gateway::NEXT_RECORDS, PATIENCE);
/// Gateways asked at once.
const PARALLEL: usize = 32;
/// Partitions that one request for next records reads at once.
const SEARCHES: usize = 8;

/// Bytes of open segments, of these partitions, as far as their owners answer.
pub async fn open_bytes(path: &ReadPath, partitions: &[PartitionId]) -> BTreeMap<PartitionId, u64> {
    let answers = ask_leaders(path, partitions).await;
    answers.into_iter().flat_map(|(partitions, answer)| partitions.into_iter().zip(answer.bytes)).collect()
}

/// Where the logs of these partitions end, exclusive: those that have an open segment, as far as their owners answer.
pub async fn open_ends(path: &ReadPath, partitions: &[PartitionId]) -> BTreeMap<PartitionId, Offset> {
    let answers = ask_leaders(path, partitions).await;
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
    let (by_leader, _) = path.cluster.by_leader(positions.iter().map(|position| (position.0, *position)));
    let requests = by_leader.into_iter().map(|(leader, positions)| request_next_records(path, leader, positions));
    stream::iter(requests).buffer_unordered(PARALLEL).concat().await
}

async fn request_next_records(
    path: &Arc<ReadPath>,
    leader: Leader,
    positions: Vec<(PartitionId, Offset)>,
) -> Vec<((PartitionId, Offset), NextRecord)> {
    let (partitions, offsets) = positions.iter().map(|(id, offset)| (id.0, *offset)).unzip();
    let request = NextRecordsRequest { partitions, offsets };
    let answer = match leader {
        Leader::Local => own_next_records(path, request).await,
        Leader::Remote(leader) => path.cluster.ask_leader(leader, NEXT_RECORDS, &request).await.unwrap_or_else(nothing),
    };
    positions.into_iter().zip(answer.records).collect()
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

async fn ask_leaders(path: &ReadPath, partitions: &[PartitionId]) -> Vec<(Vec<PartitionId>, OpenBytesAnswer)> {
    let mut open = partitions.to_vec();
    path.cluster.view.read(|state| open.retain(|id| state.partition(*id).is_some_and(|record| record.open.is_some())));
    let (by_leader, _) = path.cluster.by_leader(open.into_iter().map(|id| (id, id)));
    let asked = by_leader.into_iter().map(|(leader, partitions)| ask(path, leader, partitions));
    stream::iter(asked).buffer_unordered(PARALLEL).collect().await
}

async fn ask(path: &ReadPath, leader: Leader, partitions: Vec<PartitionId>) -> (Vec<PartitionId>, OpenBytesAnswer) {
    let request = OpenBytesRequest { partitions: partitions.iter().map(|id| id.0).collect() };
    let answer = match leader {
        Leader::Local => own(path, &request),
        Leader::Remote(leader) => path.cluster.ask_leader(leader, OPEN_BYTES, &request).await.unwrap_or_else(nothing),
    };
    (partitions, answer)
}

fn nothing<R: Default>(error: ErrorInfo) -> R {
    tracing::debug!(reason = error.message, "a leader did not report on its open segments");
    R::default()
}
