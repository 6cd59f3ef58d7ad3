//! Aborted transactions of a segment on bookies whose successor is lost. The successor's first entry would have listed them.

use std::sync::Arc;

use esker_bookie_client::ReadRange;
use esker_bookie_core::recovery::{ReadOutcome, ReadRequest};
use esker_gateway_core::partition::LossReplay;
use esker_gateway_core::producers::Transactions;
use esker_metadata_core::ClosedSegment;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::ReadPath;
use super::{ReadError, ReadSource};

const READ_BYTES: u32 = 1 << 20;

/// The transactions at the end of `row`. The leader replays the segment once and caches the result.
pub(super) async fn transactions_after(
    path: &ReadPath,
    source: &ReadSource,
    row: &ClosedSegment,
) -> Result<Arc<Transactions>, ReadError> {
    // Compaction has already removed the aborted records.
    if row.rewritten.is_some() {
        return Ok(Arc::default());
    }
    // Only the leader caches the result. Elsewhere every fetch would repeat the replay.
    let ReadSource::Leader(handle) = source else {
        return Err(path.cluster.not_owner(source.partition(), ErrorCode::NotOwner));
    };
    if let Some(cached) = handle.before_loss.lock().get(&row.segment.n) {
        return Ok(cached.clone());
    }
    let mut replay = LossReplay::new(row);
    while let Some(ReadRequest { member, from, to }) = replay.request() {
        let range = ReadRange { segment: row.segment, from, to, bytes_max: READ_BYTES };
        let read = path.storage.bookies.read_from(member, range).await;
        replay.on_read(read.map_or(ReadOutcome::Failed, ReadOutcome::Data));
    }
    let transactions = Arc::new(replay.finish().ok_or_else(|| {
        let message =
            format!("cannot list the aborted transactions of segment {}: no replica is readable", row.segment);
        ErrorInfo::new(ErrorCode::OffsetNotAvailable, message)
    })?);
    handle.before_loss.lock().insert(row.segment.n, transactions.clone());
    Ok(transactions)
}
