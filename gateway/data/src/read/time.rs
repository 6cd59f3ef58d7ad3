//! Lookups by timestamp. Producers choose timestamps, so they are in no order: the index only narrows down what is read.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Offset};
use esker_wire::batch::{self, Batch, DecodeLimits};

use super::index::{index_of, lookup};
use super::position::Found;
use super::{PartitionReader, ReadError};
use super::{ReadPath, ReadSource};
use crate::storage::partition::{Handle, News};

/// Batches whose header may not know of their latest record that a lookup by time keeps in mind.
const BEFORE_MAX: usize = 8;
/// Nobody fills one batch for longer, ms.
const FILLED_MS_MAX: i64 = 600_000;

/// The first record from the log start on with a timestamp of at least `time`.
pub async fn first_at_time(
    path: &Arc<ReadPath>,
    handle: &Arc<Handle>,
    news: News,
    time: i64,
) -> Result<Option<Found>, ReadError> {
    let index = index_of(path, handle, news)?;
    let log_start = index.log_start();
    let (mut reader, mut before, mut at) = (PartitionReader::default(), VecDeque::new(), log_start);
    while let Some(segment) = lookup(path, |pages| index.segment_at_time(time, at, pages)).await? {
        at = at.max(segment.base_offset);
        let end = segment.end_offset.min(news.high_watermark);
        while let Some(entries) = reader.next(path, &ReadSource::leader(handle), at..end, usize::MAX).await? {
            for entry in &entries {
                if let Some(found) = in_batches(path, &entry.batches, time, log_start, &mut before).await? {
                    return Ok(Some(found));
                }
                at = entry.end_offset;
            }
        }
        at = at.max(segment.end_offset);
    }
    in_any(path, before, time, log_start).await
}

/// The first record from the log start on that has the largest timestamp.
pub async fn at_max_timestamp(
    path: &Arc<ReadPath>,
    handle: &Arc<Handle>,
    news: News,
) -> Result<Option<Found>, ReadError> {
    let index = index_of(path, handle, news)?;
    let max = lookup(path, |pages| index.max_timestamp(pages)).await?;
    let mut largest = max.known;
    for offsets in max.to_read {
        let offsets = offsets.start..offsets.end.min(news.high_watermark);
        largest = largest.max(largest_in(path, handle, offsets).await?);
    }
    match largest {
        Some(time) => first_at_time(path, handle, news, time).await,
        None => Ok(None),
    }
}

/// The largest timestamp of the records in `offsets`, which can begin inside a batch.
async fn largest_in(
    path: &Arc<ReadPath>,
    handle: &Arc<Handle>,
    offsets: Range<Offset>,
) -> Result<Option<i64>, ReadError> {
    let (mut reader, mut largest) = (PartitionReader::default(), None);
    let Range { start: from, end } = offsets;
    let mut at = from;
    while let Some(entries) = reader.next(path, &ReadSource::leader(handle), at..end, usize::MAX).await? {
        at = entries.last().map_or(end, |last| last.end_offset);
        for entry in entries.iter().filter(|entry| entry.base_offset < end) {
            if entry.base_offset >= from {
                largest = largest.max(Some(entry.max_ts));
                continue;
            }
            for batch in batches(&entry.batches) {
                let batch = batch?;
                if batch.header().end_offset() > from {
                    largest = largest.max(decoded(path, batch, move |batch| largest_from(batch, from)).await?);
                }
            }
        }
    }
    Ok(largest)
}

/// If the records cannot be decoded, the header's value stands, as in [`in_batch`].
fn largest_from(batch: &Batch, from: Offset) -> Option<i64> {
    let header = Some(batch.header().largest_ts());
    let Ok(records) = batch.records(DecodeLimits::default()) else { return header };
    let mut largest = None;
    for record in records {
        let Ok(record) = record else { return header };
        largest = largest.max((record.offset >= from).then_some(record.timestamp_ms));
    }
    largest
}

/// `before`: the last batches that seemed too early and may not be; they are opened only when one that is late enough, or the
/// end, says that they are near.
async fn in_batches(
    path: &ReadPath,
    stored: &Bytes,
    time: i64,
    log_start: Offset,
    before: &mut VecDeque<Batch>,
) -> Result<Option<Found>, ReadError> {
    for batch in batches(stored) {
        let batch = batch?;
        let header = batch.header();
        if header.end_offset() <= log_start {
            continue;
        }
        let largest = header.largest_ts();
        if largest < time {
            if header.may_be_later() && (largest <= 0 || time - largest <= FILLED_MS_MAX) {
                if before.len() == BEFORE_MAX {
                    before.pop_front();
                }
                before.push_back(batch);
            }
            continue;
        }
        before.push_back(batch);
        let found = in_any(path, std::mem::take(before), time, log_start).await?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

async fn in_any(
    path: &ReadPath,
    batches: VecDeque<Batch>,
    time: i64,
    log_start: Offset,
) -> Result<Option<Found>, ReadError> {
    for batch in batches {
        let found = decoded(path, batch, move |batch| in_batch(batch, time, log_start)).await?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// The first record at or after `time`. Where records can't be read, the batch is taken at its header's word and found as a
/// whole: nobody reads them before they are stored, and one producer's mistake must not end the lookups of all others.
fn in_batch(batch: &Batch, time: i64, log_start: Offset) -> Option<Found> {
    let header = batch.header();
    let found = |offset, timestamp_ms| Found { offset, timestamp_ms, leader_epoch: header.leader_epoch };
    let whole = Some(found(header.base_offset.max(log_start), header.largest_ts()));
    let whole = whole.filter(|whole| whole.timestamp_ms >= time);
    let Ok(records) = batch.records(DecodeLimits::default()) else { return whole };
    for record in records {
        let Ok(record) = record else { return whole };
        if record.timestamp_ms >= time && record.offset >= log_start {
            return Some(found(record.offset, record.timestamp_ms));
        }
    }
    None
}

/// Runs `read` on a thread for decompression if the batch is compressed.
async fn decoded<T: Send + 'static>(
    path: &ReadPath,
    batch: Batch,
    read: impl FnOnce(&Batch) -> T + Send + 'static,
) -> Result<T, ReadError> {
    match batch.header().compression() {
        Ok(compression) if !compression.is_none() => path.admission.unpacking.run(move || read(&batch)).await,
        _ => Ok(read(&batch)),
    }
}

/// The batches of a stored entry.
pub(super) fn batches(stored: &Bytes) -> impl Iterator<Item = Result<Batch, ReadError>> + use<> {
    batch::split(stored.clone(), false).map(|batch| {
        batch.map_err(|error| ErrorInfo::new(ErrorCode::Internal, format!("a stored batch does not parse: {error}")))
    })
}
