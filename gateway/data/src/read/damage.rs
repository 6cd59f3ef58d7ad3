//! Entries that are damaged or missing on every replica, and are not in the bucket: the error for consumers, the
//! condition, and the check that precedes a declaration of loss.

use esker_bookie_client::{ReadFailure, ReadRange};
use esker_bookie_core::wire::READ_BYTES_MAX;
use esker_metadata_core::conditions::{Finding, OnBookies};
use esker_metadata_core::{Answer, ClosedSegment, PartitionQuery, Query};
use esker_types::error::ErrorInfo;
use esker_types::{EntryId, ErrorCode, Member, SegmentId};

use super::{ReadError, ReadPath};

pub(super) fn one_entry(segment: SegmentId, entry: EntryId) -> ReadRange {
    ReadRange { segment, from: entry, to: entry + 1, bytes_max: 1 }
}

fn needed(path: &ReadPath, segment: SegmentId, entry: EntryId) -> Option<OnBookies> {
    OnBookies::find(&path.cluster.view.read(|state| state.partition_info(segment.partition))?, segment, entry)
}

/// Whether every replica has responded that it lacks the entry. Replaced disks are not asked.
async fn is_denied(path: &ReadPath, replicas: &[Member], segment: SegmentId, entry: EntryId) -> bool {
    for replica in replicas {
        if path.cluster.view.read(|state| state.member(*replica).is_some()) {
            let read = path.storage.bookies.read_from(*replica, one_entry(segment, entry)).await;
            if !read.is_err_and(|failure| failure.is_denial()) {
                return false;
            }
        }
    }
    true
}

/// Bookies also deny what they have dropped, so the metadata is read again afterwards, linearizably (R15).
async fn is_still_needed(path: &ReadPath, before: &OnBookies, entry: EntryId) -> bool {
    let query = Query::Partition(PartitionQuery { partition: before.stored.partition });
    let Ok(Answer::Partition(answer)) = path.cluster.store.read(query).await else { return false };
    let now = answer.info.and_then(|info| OnBookies::find(&info, before.stored, entry));
    now.is_some_and(|now| now.replicas == before.replicas)
}

/// The error of a failed read from bookies. It is retriable unless no replica has the entry.
pub(super) async fn read_error(
    path: &ReadPath,
    segment: SegmentId,
    entry: EntryId,
    failure: &ReadFailure,
) -> ReadError {
    path.metrics.bookie_read_failures.inc();
    if let Some(needed) = needed(path, segment, entry)
        && is_denied(path, &needed.replicas, segment, entry).await
        && is_still_needed(path, &needed, entry).await
    {
        path.storage.damaged.lock().insert(segment, entry);
        let Finding { what, next, .. } = path.cluster.view.read(|state| needed.unreadable(state, entry));
        return ErrorInfo::new(ErrorCode::CorruptBatch, format!("{what}. {next}"));
    }
    ErrorInfo::new(ErrorCode::OffsetNotAvailable, failure.to_string())
}

/// The entries at which consumers have failed, until they are readable or no longer needed.
pub async fn findings(path: &ReadPath) -> Vec<Finding> {
    let (damaged, mut found) = (path.storage.damaged.lock().clone(), Vec::new());
    for (segment, entry) in damaged {
        if let Some(needed) = needed(path, segment, entry)
            && path.storage.bookies.read(&needed.replicas, one_entry(segment, entry)).await.is_err()
        {
            found.push(path.cluster.view.read(|state| needed.unreadable(state, entry)));
        } else {
            path.storage.damaged.lock().remove(&segment);
        }
    }
    found
}

/// Whether the running bookies together lack an entry of the segment. It is read only if damage is known.
pub async fn is_damaged(path: &ReadPath, row: &ClosedSegment) -> bool {
    let (segment, to, bookies) = (row.stored(), row.last + 1, &path.storage.bookies);
    let Some(needed) = needed(path, segment, 0) else { return false };
    let mut live = needed.replicas.clone();
    path.cluster.view.read(|state| live.retain(|replica| state.live_member(*replica).is_some()));
    let known = path.storage.damaged.lock().get(&segment).copied();
    for replica in &live {
        if known.is_none() && row.holders.contains(replica) {
            // Only a replica without known damage reports that an entry does not exist (R10).
            let beyond = bookies.read_from(*replica, one_entry(segment, EntryId::MAX - 1)).await;
            if matches!(beyond, Err(ReadFailure::NoSuchEntry { .. })) {
                return false;
            }
        }
    }
    let mut from = known.unwrap_or(0);
    while from < to {
        match bookies.read(&live, ReadRange { segment, from, to, bytes_max: READ_BYTES_MAX }).await {
            Ok(entries) => from += entries.len() as u64,
            Err(_) => return is_denied(path, &live, segment, from).await && is_still_needed(path, &needed, from).await,
        }
    }
    false
}
