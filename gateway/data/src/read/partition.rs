use std::ops::Range;
use std::sync::Arc;

use esker_types::Offset;
use esker_wire::batch::split;

use super::check::explain;
use super::{Chunk, ColdReader, Origin, ReadError};
use super::{ReadPath, ReadSource};
use crate::storage::tail::CachedEntry;

/// Reads one partition forward: what the tail cache has from there, all else from bookies and the bucket. Making one costs
/// nothing. It must be given the same source each time.
#[derive(Default)]
pub struct PartitionReader {
    /// None while the tail cache has had everything.
    cold: Option<Box<ColdReader>>,
    origin: Origin,
    /// None: `read.ahead-bytes`.
    bookie_bytes_max: Option<usize>,
    committed: bool,
    is_charged: bool,
}

impl PartitionReader {
    /// With `read_committed`, aborted batches of a mirror read as gaps. For local transactions see [`super::aborted_in`].
    pub fn set_committed(&mut self, committed: bool) {
        self.committed = committed;
    }

    /// Makes reads wait for [`Memory`](crate::storage::memory::Memory), which their entries then hold. The caller must drop those
    /// if it stalls while memory is short.
    pub fn charge_memory(&mut self) {
        self.is_charged = true;
    }

    /// Where the last read looked.
    pub fn origin(&self) -> Origin {
        self.origin
    }

    /// Makes later reads from bookies smaller than `read.ahead-bytes`.
    pub fn limit_bookie_reads(&mut self, bytes_max: usize) {
        self.bookie_bytes_max = Some(bytes_max);
    }

    /// Frees what was read ahead. The next read looks up its position again.
    pub fn release(&mut self) {
        self.cold = None;
    }

    /// What lies at the beginning of `span`, which ends at the high watermark or before. The tail cache gives about `bytes_max`
    /// and one entry at least, others as much as comes at once.
    pub async fn read(
        &mut self,
        path: &Arc<ReadPath>,
        source: &ReadSource,
        span: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Chunk, ReadError> {
        if let Some(key) = source.cache_key()
            && let Some(entries) = path.storage.tail.read(key, span.start, span.end, bytes_max)
        {
            (self.origin, self.cold) = (Origin::Tail, None);
            return Ok(self.visible(entries));
        }
        let cold = self.cold.get_or_insert_with(|| Box::new(ColdReader::new(path.clone(), source.clone())));
        cold.bookie_bytes_max = self.bookie_bytes_max.unwrap_or(usize::MAX);
        cold.is_charged = self.is_charged;
        let chunk = cold.read(span.start).await;
        self.origin = cold.origin();
        match chunk {
            // Boxed, so that the futures of ordinary reads stay small.
            Err(error) => Err(Box::pin(explain(path, source, span.start, error)).await),
            Ok(Chunk::Entries(entries)) => Ok(self.visible(entries)),
            chunk => chunk,
        }
    }

    fn visible(&self, mut entries: Vec<CachedEntry>) -> Chunk {
        if self.committed {
            CachedEntry::hide_aborted(&mut entries);
        }
        Chunk::Entries(entries)
    }

    /// The next entries in `span`. What is lost for good is passed over, as consumers pass over the gaps of compaction. None:
    /// there are no more.
    pub async fn next(
        &mut self,
        path: &Arc<ReadPath>,
        source: &ReadSource,
        mut span: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Option<Vec<CachedEntry>>, ReadError> {
        self.next_after_gap(path, source, &mut span, bytes_max).await
    }

    /// Like [`PartitionReader::next`], and moves the start of `span` past the offsets that hold no record.
    pub async fn next_after_gap(
        &mut self,
        path: &Arc<ReadPath>,
        source: &ReadSource,
        span: &mut Range<Offset>,
        bytes_max: usize,
    ) -> Result<Option<Vec<CachedEntry>>, ReadError> {
        while !span.is_empty() {
            match self.read(path, source, span.clone(), bytes_max).await? {
                Chunk::Entries(entries) => {
                    if skip_gap(&entries, &mut span.start) {
                        return Ok(Some(entries));
                    }
                }
                Chunk::Lost { to, .. } => span.start = to,
                Chunk::End => break,
            }
        }
        Ok(None)
    }
}

/// Moves `offset` past what compaction emptied, to the first batch with records. False: the entries hold none, and `offset` is
/// at their end.
///
/// Some clients do not advance over a fetch response that holds only empty batches, so a response must not begin with one.
pub fn skip_gap<'a>(entries: impl IntoIterator<Item = &'a CachedEntry>, offset: &mut Offset) -> bool {
    for entry in entries {
        if !entry.compacted {
            return true;
        }
        for batch in split(entry.batches.clone(), false) {
            // The caller reports a batch that does not parse.
            let Ok(batch) = batch else { return true };
            if batch.count() > 0 && batch.header().end_offset() > *offset {
                *offset = batch.header().base_offset.max(*offset);
                return true;
            }
        }
        *offset = entry.end_offset.max(*offset);
    }
    false
}
