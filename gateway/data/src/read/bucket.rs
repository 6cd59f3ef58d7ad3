//! Reads on through objects of the bucket, block by block, with the blocks ahead on their way.

use std::sync::Arc;

use esker_cache::{For, Reader, Scan, Start};
use esker_metadata_core::{ClosedSegment, ObjectPlace, RootPlace};
use esker_types::error::ErrorInfo;
use esker_types::transactions::Aborted;
use esker_types::{ErrorCode, Offset, PartitionId, SegmentId};

use super::ReadError;
use super::ReadPath;
use super::cold::readable;
use crate::storage::tail::CachedEntry;

/// Segments that are looked up at once, so that the scan can read ahead across many small ones.
const FEED_MAX: usize = 32;

/// A run of segments that are read one behind the other.
pub(super) struct BucketCursor {
    path: Arc<ReadPath>,
    scan: Scan,
    /// What the next call must ask for.
    pub offset: Offset,
    /// End of the last segment that was fed.
    fed_to: Offset,
    /// Something was read.
    begun: bool,
    /// The decoded size of the last block.
    pub block_bytes: usize,
}

impl BucketCursor {
    /// None: no bucket is configured here.
    fn new(path: &Arc<ReadPath>, offset: Offset) -> Result<Self, ReadError> {
        let bucket = path.storage.bucket.as_ref().ok_or_else(|| {
            let message = "this gateway has no bucket: set objects.url as on the other gateways";
            ErrorInfo::new(ErrorCode::OffsetNotAvailable, message)
        })?;
        let scan = bucket.reader.scan(Start::Offset(offset), For::Scan);
        Ok(Self { path: path.clone(), scan, offset, fed_to: offset, begun: false, block_bytes: 0 })
    }

    /// At a segment whose place metadata knows.
    pub fn at_object(
        path: &Arc<ReadPath>,
        offset: Offset,
        segment: SegmentId,
        place: ObjectPlace,
        end: Offset,
    ) -> Result<Self, ReadError> {
        let mut cursor = Self::new(path, offset)?;
        cursor.feed(segment, place, end);
        Ok(cursor)
    }

    /// At a segment that the manifest finds. None: it is in a gap, and the next segment begins at the offset given.
    pub async fn at_root(
        path: &Arc<ReadPath>,
        offset: Offset,
        partition: PartitionId,
        root: &RootPlace,
    ) -> Result<Option<Self>, ReadError> {
        let mut cursor = Self::new(path, offset)?;
        Ok(cursor.feed_from(partition, root, offset).await?.then_some(cursor))
    }

    pub fn feed(&mut self, segment: SegmentId, place: ObjectPlace, end: Offset) {
        self.scan.feed(segment, place);
        self.fed_to = end;
    }

    async fn feed_from(&mut self, partition: PartitionId, root: &RootPlace, offset: Offset) -> Result<bool, ReadError> {
        let reader = self.reader()?;
        match reader.segment_at(root, offset, For::Scan).await.map_err(|e| failed(&self.path, &e))? {
            Some(entry) => {
                self.feed(SegmentId { partition, n: entry.n }, entry.place, entry.end_offset);
                Ok(true)
            }
            None => Ok(false),
        }
    }

    fn reader(&self) -> Result<Reader, ReadError> {
        let bucket = self.path.storage.bucket.as_ref();
        bucket.map(|bucket| bucket.reader.clone()).ok_or_else(|| ErrorInfo::new(ErrorCode::Internal, "no bucket"))
    }

    pub fn has_begun(&self) -> bool {
        self.begun
    }

    /// The next entries from `self.offset` on. Empty: all that was fed has been read.
    pub async fn read(&mut self, partition: PartitionId) -> Result<Vec<CachedEntry>, ReadError> {
        loop {
            if self.scan.hungry() {
                self.feed_next(partition).await;
            }
            self.path.metrics.object_reads.inc();
            let Some(block) = self.scan.next().await.map_err(|e| failed(&self.path, &e))? else {
                return Ok(Vec::new());
            };
            let entries: Result<Vec<_>, _> = block.entries().map(|entry| entry.map(|entry| entry.bytes)).collect();
            let entries = entries.map_err(|e| ErrorInfo::new(ErrorCode::Internal, e.to_string()))?;
            self.block_bytes = entries.iter().map(|entry| entry.len()).sum();
            let mut found = readable(&entries, self.offset, Offset::MAX, false)?;
            if let Some(footer) = self.scan.footer() {
                let (aborted, compacted): (Arc<[Aborted]>, _) =
                    (footer.aborted.as_slice().into(), footer.is_compacted());
                for entry in &mut found {
                    (entry.aborted, entry.compacted) = (Some(aborted.clone()), compacted || entry.compacted);
                }
            }
            if let Some(last) = found.last() {
                (self.offset, self.begun) = (last.end_offset, true);
                return Ok(found);
            }
        }
    }

    /// Feeds the segments that follow without a gap. If the lookup fails, the read repeats it when it gets there.
    async fn feed_next(&mut self, partition: PartitionId) {
        let at = self.fed_to;
        let (record, rows) = self.path.cluster.view.read(|state| {
            let rows = state.chain(partition).filter(|row| row.end_offset > at).take(FEED_MAX);
            (state.partition(partition).cloned(), rows.cloned().collect::<Vec<_>>())
        });
        let Some(record) = record else { return };
        let rows_begin = rows.first().map_or(Offset::MAX, |row| row.base_offset);
        let mut following = Vec::new();
        if at >= rows_begin {
            let stored =
                |row: &Arc<ClosedSegment>| Some((row.segment, row.object.clone()?, row.base_offset..row.end_offset));
            following.extend(rows.iter().map_while(stored));
        } else if let Some((root, reader)) =
            record.root.as_ref().filter(|root| at < root.end_offset).zip(self.reader().ok())
        {
            match reader.segments(root, at, rows_begin.min(root.end_offset), FEED_MAX, For::Scan).await {
                Ok(entries) => following.extend(entries.into_iter().map(|entry| {
                    (SegmentId { partition, n: entry.n }, entry.place, entry.base_offset..entry.end_offset)
                })),
                Err(error) => tracing::debug!(%partition, %error, "not reading ahead"),
            }
        }
        for (segment, place, offsets) in following {
            let is_lost = record.lost.iter().any(|lost| lost.from < offsets.end && self.fed_to < lost.to);
            if is_lost || offsets.start > self.fed_to {
                return;
            }
            self.feed(segment, place, offsets.end);
        }
    }
}

fn failed(path: &ReadPath, error: &esker_cache::Error) -> ReadError {
    path.metrics.object_read_failures.inc();
    // Acked records are somewhere: a reason to wait, never "not there" (R15).
    ErrorInfo::new(ErrorCode::OffsetNotAvailable, error.to_string())
}
