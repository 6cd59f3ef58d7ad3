//! Reads the entries of a run of segments, from bookies or from the bucket.

use std::collections::VecDeque;
use std::sync::Arc;

use esker_bookie_client::ReadRange;
use esker_cache::{For, Scan, Start};
use esker_cache_core::clean::Segment;
use esker_cache_core::object::Block;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::aborted_of;
use esker_metadata_core::ClosedSegment;
use esker_types::transactions::Aborted;
use esker_types::{Entry, EntryId, PartitionId, SegmentId};
use tokio_util::task::AbortOnDropHandle;

use super::driver::Error;

/// Read from a bookie at once. Its answer passes threads of live traffic on both sides.
const READ_BYTES: u32 = 1 << 20;

pub(super) struct Source {
    gateway: Arc<Gateway>,
    /// Reads ahead across the objects, which come before all rows.
    scan: Option<Scan>,
    rows: VecDeque<Arc<ClosedSegment>>,
    /// The next entry of the first row.
    next: EntryId,
    /// Aborted transactions of the first row, once its first entry has been read.
    aborted: Arc<[Aborted]>,
    /// If false, pieces of rows list no aborted transactions. Those of a released segment cannot be looked up.
    pub needs_aborted: bool,
}

/// Consecutive entries of one segment.
pub(super) struct Piece {
    stored: Stored,
    /// Aborted transactions that have records in the segment.
    pub aborted: Arc<[Aborted]>,
}

enum Stored {
    Block(Block),
    Entries(Vec<bytes::Bytes>),
}

impl Piece {
    /// Verifies checksums: call it on a blocking thread.
    pub fn entries(&self) -> Result<Vec<Entry>, String> {
        match &self.stored {
            Stored::Block(block) => block.entries().map(|entry| entry.map_err(|error| error.to_string())).collect(),
            Stored::Entries(all) => {
                all.iter().map(|bytes| Entry::parse(bytes.clone()).map_err(|error| error.to_string())).collect()
            }
        }
    }
}

impl Source {
    pub fn new(gateway: &Arc<Gateway>, partition: PartitionId, segments: &[Segment]) -> Result<Self, Error> {
        let mut scan = None;
        for entry in segments.iter().filter_map(Segment::object) {
            let bucket = gateway
                .storage
                .bucket
                .as_ref()
                .ok_or_else(|| Error::other("objects.url is not set on this gateway"))?;
            let scan = scan.get_or_insert_with(|| bucket.reader.scan(Start::Begin, For::Scan));
            scan.feed(SegmentId { partition, n: entry.n }, entry.place.clone());
        }
        let rows = segments.iter().filter_map(Segment::row).cloned().collect();
        Ok(Self { gateway: gateway.clone(), scan, rows, next: 0, aborted: Arc::new([]), needs_aborted: true })
    }

    /// None: everything has been read.
    pub async fn next(&mut self) -> Result<Option<Piece>, Error> {
        if let Some(scan) = &mut self.scan
            && let Some(block) = scan.next().await?
        {
            self.gateway.telemetry.metrics.compaction_read_bytes.inc_by(block.raw.len() as u64);
            let aborted = scan.footer().map_or(&[][..], |footer| &footer.aborted[..]).into();
            return Ok(Some(Piece { stored: Stored::Block(block), aborted }));
        }
        let Some(row) = self.rows.front().cloned() else { return Ok(None) };
        if self.next == 0 && self.needs_aborted {
            let (gateway, of) = (self.gateway.clone(), row.clone());
            let aborted = on_live_threads(&self.gateway, async move { aborted_of(&gateway.read, &of).await }).await?;
            let aborted = aborted.map_err(|error| Error::Other(error.message))?;
            let open = || Error::other(format_args!("segment {} has open transactions", row.segment));
            self.aborted = aborted.ok_or_else(open)?.into();
        }
        let range = ReadRange { segment: row.stored(), from: self.next, to: row.last + 1, bytes_max: READ_BYTES };
        let (gateway, holders) =
            (self.gateway.clone(), self.gateway.read.nearest_first(row.stored(), row.holders.clone()));
        let read =
            on_live_threads(&self.gateway, async move { gateway.storage.bookies.read(&holders, range).await }).await?;
        let entries = read.map_err(Error::other)?;
        if entries.is_empty() {
            return Err(Error::other(format_args!("bookies returned no entry of segment {}", row.stored())));
        }
        self.gateway
            .telemetry
            .metrics
            .compaction_read_bytes
            .inc_by(entries.iter().map(|entry| entry.len() as u64).sum());
        self.next += entries.len() as u64;
        if self.next > row.last {
            self.rows.pop_front();
            self.next = 0;
        }
        Ok(Some(Piece { stored: Stored::Entries(entries), aborted: self.aborted.clone() }))
    }
}

/// Runs work that uses the connections of live traffic on the threads that own them; see [`esker_threads::Bulk`].
pub(super) async fn on_live_threads<T: Send + 'static>(
    gateway: &Gateway,
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, Error> {
    AbortOnDropHandle::new(gateway.storage.replay_threads.usual().spawn(work)).await.map_err(Error::other)
}
