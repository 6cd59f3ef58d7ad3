//! Where a leader epoch ends.

use std::sync::Arc;

use esker_types::{Epoch, Offset};

use super::index::{index_of, lookup};
use super::time::batches;
use super::{PartitionReader, ReadError};
use super::{ReadPath, ReadSource};
use crate::storage::partition::{Handle, News};

/// The highest epoch up to `epoch` that has records (`epoch` itself if none has), and the offset of the first batch with a
/// higher epoch, or else the high watermark. A consumer takes an offset below its position for a truncated log.
pub async fn end_of_epoch(
    path: &Arc<ReadPath>,
    handle: &Arc<Handle>,
    news: News,
    epoch: Epoch,
) -> Result<(Epoch, Offset), ReadError> {
    let index = index_of(path, handle, news)?;
    let boundary = lookup(path, |pages| index.epoch_boundary(epoch, pages)).await?;
    let mut previous = boundary.previous;
    if boundary.is_exact {
        return Ok((previous.unwrap_or(epoch), boundary.offset.min(news.high_watermark)));
    }
    // Bisection over the batches. Those below `low` have at most `epoch`; the first from `high` on is at `end` and has more.
    // Unless compaction merged segments, the first read finds it.
    let (mut low, mut high, mut end) = (boundary.offset, news.high_watermark, news.high_watermark);
    let mut probe = low;
    while low < high {
        match first_batch(path, handle, probe, news.high_watermark).await? {
            Some((found, _, batch_end)) if found <= epoch => (previous, low) = (Some(found), batch_end),
            Some((_, base_offset, _)) => (high, end) = (probe.min(base_offset), base_offset.max(boundary.offset)),
            None => high = probe,
        }
        probe = low + (high - low) / 2;
    }
    Ok((previous.unwrap_or(epoch), end))
}

/// Leader epoch, base offset and end offset of the first batch that ends above `from`.
async fn first_batch(
    path: &Arc<ReadPath>,
    handle: &Arc<Handle>,
    from: Offset,
    to: Offset,
) -> Result<Option<(Epoch, Offset, Offset)>, ReadError> {
    let (mut reader, mut at) = (PartitionReader::default(), from);
    while let Some(entries) = reader.next(path, &ReadSource::leader(handle), at..to, 1).await? {
        at = entries.last().map_or(to, |last| last.end_offset);
        for entry in &entries {
            for batch in batches(&entry.batches) {
                let header = *batch?.header();
                // The empty batches that stand for removed records have no epoch.
                if let Ok(epoch) = u32::try_from(header.leader_epoch)
                    && header.end_offset() > from
                {
                    return Ok(Some((Epoch(epoch), header.base_offset, header.end_offset())));
                }
            }
        }
    }
    Ok(None)
}
