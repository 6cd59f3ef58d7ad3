//! A load: the task that reads one chunk of a partition.

use std::sync::Arc;

use esker_cache::Reservation;
use esker_types::error::ErrorInfo;
use esker_types::transactions::Aborted;
use esker_types::{ErrorCode, Offset};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::read::{Origin, PartitionReader, ReadError, ReadPath, ReadSource, aborted_in};
use crate::storage::partition::News;
use crate::storage::tail::CachedEntry;

/// Charged for a chunk beside its batches: its cursor and reader. Bounds the number of tiny chunks.
const CHUNK_OVERHEAD: usize = 4 << 10;
/// Charged for each entry: its header and its place in the list.
const ENTRY_OVERHEAD: usize = 192;

/// Entries of one segment that were read together.
pub(super) struct Chunk {
    /// No record lies between the offset at which the load began and this.
    pub start: Offset,
    /// Exclusive. With `read_committed` it can lie inside an entry, at the last stable offset.
    pub end: Offset,
    /// Empty if the load found only a gap.
    pub entries: Vec<CachedEntry>,
    /// The aborted transactions that touch [start, end). Empty without `read_committed`.
    pub aborted: Arc<[Aborted]>,
    pub origin: Origin,
}

/// What to read.
pub(super) struct Job {
    pub path: Arc<ReadPath>,
    pub source: ReadSource,
    pub news: News,
    pub committed: bool,
    pub offset: Offset,
    pub bytes_max: usize,
    pub reader: PartitionReader,
    pub keeps_reader: bool,
}

/// A running load. Dropping it cancels the read; GETs in flight still fill the cache.
pub(super) struct Load {
    result: oneshot::Receiver<Loaded>,
    /// The connection's count of the chunk. It stays here so that dropping the load lowers the count at once.
    pub held: Reservation,
    _task: AbortOnDropHandle<()>,
}

pub(super) struct Loaded {
    pub chunk: Result<(Chunk, Reservation), ReadError>,
    pub reader: PartitionReader,
    pub at: Instant,
}

impl Chunk {
    pub fn bytes(&self) -> usize {
        CHUNK_OVERHEAD + self.entries.iter().map(|entry| entry.batches.len() + ENTRY_OVERHEAD).sum::<usize>()
    }
}

impl Load {
    /// `reserved` is the estimate in the gateway's budget. `loaded` is notified when the result is available.
    pub fn start(mut job: Job, mut reserved: Reservation, held: Reservation, loaded: Arc<Notify>) -> Self {
        let (sender, result) = oneshot::channel();
        let task = tokio::spawn(async move {
            let chunk = job.read().await.map(|chunk| {
                reserved.resize(chunk.bytes());
                (chunk, reserved)
            });
            let reader = if job.keeps_reader { job.reader } else { PartitionReader::default() };
            // The cursor may have been dropped.
            let _ = sender.send(Loaded { chunk, reader, at: Instant::now() });
            loaded.notify_one();
        });
        Self { result, held, _task: AbortOnDropHandle::new(task) }
    }

    /// None: it is still running.
    pub fn finished(&mut self) -> Option<Loaded> {
        match self.result.try_recv() {
            Ok(loaded) => Some(loaded),
            Err(oneshot::error::TryRecvError::Empty) => None,
            Err(oneshot::error::TryRecvError::Closed) => {
                let error = ErrorInfo::new(ErrorCode::OffsetNotAvailable, "the read was cancelled; retry");
                Some(Loaded { chunk: Err(error), reader: PartitionReader::default(), at: Instant::now() })
            }
        }
    }
}

impl Job {
    async fn read(&mut self) -> Result<Chunk, ReadError> {
        let mut span = self.offset..self.news.high_watermark;
        self.reader.limit_bookie_reads(self.bytes_max);
        self.reader.charge_memory();
        self.reader.set_committed(self.committed);
        let found = self.reader.next_after_gap(&self.path, &self.source, &mut span, self.bytes_max).await?;
        let (start, origin, mut entries) = (span.start, self.reader.origin(), found.unwrap_or_default());
        let stable = if self.committed { self.news.last_stable } else { Offset::MAX };
        let end = entries.last().map_or(start, |last| last.end_offset.min(stable)).max(start);
        if start == end {
            entries.clear();
        }
        // Here and not in the fetch, because the lookup can go to bookies or the bucket.
        let aborted = match self.committed && self.news.has_aborted && start < end {
            true => aborted_in(&self.path, &self.source, &entries, (start, end)).await?,
            false => Vec::new(),
        };
        Ok(Chunk { start, end, entries, aborted: aborted.into(), origin })
    }
}
