//! The last batch of a partition, which a mirror compares with its source.

use esker_types::Offset;
use esker_wire::batch::Batch;

use super::{ReaderConfig, Start};
use crate::client::Client;
use crate::error::ReadError;

impl Client {
    /// The last batch with records that begins below `before`, which must not exceed the high watermark. Transaction markers and
    /// aborted batches count. None: the log has no such batch.
    pub async fn last_batch(&self, topic: &str, partition: u32, before: Offset) -> Result<Option<Batch>, ReadError> {
        // Gaps can be wide, so the window grows. No record lies in end..before.
        let (mut end, mut width, mut log_start) = (before, 1, 0);
        while end > log_start {
            let from = end.saturating_sub(width).max(log_start);
            match self.last_in(topic, partition, from, end).await {
                Ok(None) => (end, width) = (from, width.saturating_mul(2)),
                Err(ReadError::OutOfRange { log_start: start, .. }) if start > from => log_start = start,
                found => return found,
            }
        }
        Ok(None)
    }

    async fn last_in(&self, topic: &str, index: u32, from: Offset, end: Offset) -> Result<Option<Batch>, ReadError> {
        let config = ReaderConfig { end: Some(end), push_bytes: 64 << 10, ..ReaderConfig::new(Start::Offset(from)) };
        let mut reader = self.reader_with(topic, index, config);
        (reader.uncommitted, reader.every_batch) = (true, true);
        let mut last = None;
        while let Some(fetched) = reader.next().await {
            let batch = fetched?.batch;
            if batch.count() > 0 && batch.header().base_offset < end {
                last = Some(batch);
            }
        }
        Ok(last)
    }
}
