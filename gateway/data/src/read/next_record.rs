//! The next record that a consumer receives. Transaction markers and aborted records use offsets but are not delivered, so a
//! consumer that has processed everything can have a committed offset below the high watermark.

use std::sync::Arc;

use esker_types::Offset;
use esker_types::moves::NextRecord;

use super::time::batches;
use super::{PartitionReader, ReadError, aborted_in};
use super::{ReadPath, ReadSource};
use crate::storage::partition::{Handle, News};

/// Reads of one search. The next search continues where this one stopped.
const READS_MAX: usize = 4;
/// From the tail cache at once.
const READ_BYTES: usize = 64 << 10;

/// Searches from `from` up to the last stable offset.
pub async fn next_record(
    path: &Arc<ReadPath>,
    handle: &Arc<Handle>,
    news: News,
    from: Offset,
) -> Result<NextRecord, ReadError> {
    let (mut reader, mut at, end) = (PartitionReader::default(), from.max(news.log_start), news.last_stable);
    reader.set_committed(true);
    for _ in 0..READS_MAX {
        let Some(entries) = reader.next(path, &ReadSource::leader(handle), at..end, READ_BYTES).await? else {
            return Ok(NextRecord { offset: at.max(end), found: false });
        };
        let to = entries.last().map_or(end, |last| last.end_offset).min(end);
        let aborted = if news.has_aborted {
            aborted_in(path, &ReadSource::leader(handle), &entries, (at, to)).await?
        } else {
            Vec::new()
        };
        for entry in &entries {
            for batch in batches(&entry.batches) {
                let batch = batch?;
                let header = batch.header();
                let is_delivered = batch.count() > 0 && !header.is_control() && !batch.is_taken_back(&aborted);
                if is_delivered && header.end_offset() > at && header.base_offset < to {
                    return Ok(NextRecord { offset: header.base_offset.max(at), found: true });
                }
            }
        }
        at = to;
    }
    Ok(NextRecord { offset: at, found: false })
}
