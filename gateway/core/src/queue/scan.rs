//! Turns stored batches into what the machine needs to know of them. It runs on the dispatcher's task, since it may decompress.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use esker_types::transactions::Aborted;
use esker_types::{Offset, checksum};
use esker_wire::batch::{Batch, DecodeLimits, Header, Record, split};

use super::api::Span;
use super::cut::{SharedBatch, is_compressed};
use super::event::JobId;
use super::filter::Filter;
use super::timer::{BLOCK_TYPE, Instruction, instruction};
use super::unacked::overlaps;

/// The ordering key of a whole partition. No record key has this hash.
pub(super) const PARTITION_KEY: u64 = 0;

/// Dropped when the machine has dropped the last batch of a chunk: a share of the gateway's read-ahead memory.
pub type Permit = Arc<dyn Debug + Send + Sync>;

/// A read of the data log.
#[derive(Clone, Debug)]
pub struct Read {
    pub job: JobId,
    /// Ascending, disjoint, not empty, below the bounds that the machine was given.
    pub wanted: Vec<Span>,
    /// The scan ends with the batch that reaches this size.
    pub bytes: usize,
    /// [`Scan::batches`] needs the aborted transactions.
    pub committed: bool,
    pub(super) detail: Detail,
}

/// What is needed of each record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    Nothing,
    Keys(Option<Arc<Filter>>),
    Timers,
    /// Only the wanted records, decoded, to forward them.
    Records,
}

/// Offsets from `base` to `end`, exclusive, and what the log has there.
#[derive(Clone, Debug)]
pub(super) struct Piece {
    pub base: Offset,
    pub end: Offset,
    pub content: Content,
    /// Memory that it holds.
    pub bytes: usize,
    pub _permit: Option<Permit>,
}

#[derive(Clone, Debug)]
pub(super) enum Content {
    /// No record to deliver (S16).
    Gap,
    Batch(Arc<SharedBatch>),
    /// With the records that pass the filter, and the hashes of their keys.
    Keyed(Arc<SharedBatch>, Vec<(Offset, Option<u64>)>),
    Timers(Vec<(Offset, Instruction)>),
    Block(Bytes),
    Records(Vec<Record>),
}

/// The result of a [`Read`].
#[derive(Clone, Debug)]
pub struct Chunk {
    pub(super) job: JobId,
    pub(super) pieces: Vec<Piece>,
    pub(super) error: Option<String>,
}

/// A read in progress.
#[derive(Debug)]
pub struct Scan {
    read: Read,
    /// Index of the first wanted span that is not complete.
    span: usize,
    /// All that is wanted below this offset was seen.
    at: Offset,
    bytes: usize,
    pieces: Vec<Piece>,
}

impl Read {
    /// Whether [`Scan::batches`] decompresses this batch.
    pub fn decompresses(&self, batch: &Batch) -> bool {
        is_compressed(batch) && (self.detail != Detail::Nothing || !batch.header().is_whole())
    }

    /// While [`Scan::next_offset`] returns an offset, read the log there and pass the result to [`Scan::batches`] or
    /// [`Scan::gap`]. Then send [`Scan::finish`] or [`Scan::fail`] to the machine. Finishing early is allowed.
    pub fn scan(self) -> Scan {
        Scan { at: self.wanted.first().map_or(0, |span| span.first), read: self, span: 0, bytes: 0, pieces: Vec::new() }
    }
}

impl Scan {
    /// Where to read next. None: the scan is complete.
    pub fn next_offset(&self) -> Option<Offset> {
        (self.span < self.read.wanted.len() && self.bytes < self.read.bytes).then_some(self.at)
    }

    /// Takes the batches of the next entry, which ends before `end`. No record may lie between [`Scan::next_offset`] and these
    /// batches. `aborted` lists the aborted transactions that overlap them, and is ignored unless [`Read::committed`].
    ///
    /// # Errors
    /// The bytes are not a sequence of batches.
    pub fn batches(&mut self, batches: Bytes, end: Offset, aborted: &[Aborted]) -> Result<(), String> {
        for batch in split(batches, false) {
            let batch = batch.map_err(|error| error.to_string())?;
            let (base, end) = (batch.header().base_offset, batch.header().end_offset());
            self.gap(base);
            let Some(at) = self.next_offset() else { return Ok(()) };
            if at < end {
                let is_aborted = self.read.committed && batch.is_taken_back(aborted);
                let (content, bytes) = if is_aborted { (Content::Gap, 0) } else { self.content(batch) };
                self.push(base, end, content, bytes);
            }
        }
        self.gap(end);
        Ok(())
    }

    /// The log has no record from [`Scan::next_offset`] up to `end`, exclusive: below the log start, or permanently lost.
    pub fn gap(&mut self, end: Offset) {
        if let Some(at) = self.next_offset().filter(|at| *at < end) {
            self.push(at, end, Content::Gap, 0);
        }
    }

    /// Bytes of memory that the chunk holds so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn finish(mut self, permit: Option<Permit>) -> Chunk {
        for piece in &mut self.pieces {
            piece._permit.clone_from(&permit);
        }
        Chunk { job: self.read.job, pieces: self.pieces, error: None }
    }

    /// The machine uses what was read so far, and reads the rest again after a pause.
    pub fn fail(self, error: String) -> Chunk {
        Chunk { error: Some(error), ..self.finish(None) }
    }

    fn push(&mut self, base: Offset, end: Offset, content: Content, bytes: usize) {
        let bytes = bytes + size_of::<Piece>();
        self.bytes += bytes;
        self.pieces.push(Piece { base, end, content, bytes, _permit: None });
        self.span += self.read.wanted[self.span..].partition_point(|span| span.last < end);
        self.at = self.read.wanted.get(self.span).map_or(end, |span| span.first.max(end));
    }

    fn content(&self, batch: Batch) -> (Content, usize) {
        if batch.header().is_control() || batch.count() == 0 {
            let block = (self.read.detail == Detail::Timers).then(|| batch.control_value(BLOCK_TYPE)).flatten();
            return block.map_or((Content::Gap, 0), |value| (Content::Block(value), batch.bytes().len()));
        }
        // Producers are not trusted to send records that decode. Such a batch has no keys and no headers.
        let batch = Arc::new(SharedBatch::new(batch));
        let size = batch.memory();
        match &self.read.detail {
            // A batch that compaction has thinned out is decoded, so that only the offsets it still has are leased.
            Detail::Nothing if batch.header().is_whole() => (Content::Batch(batch), size),
            detail @ (Detail::Nothing | Detail::Keys(_)) => {
                let filter = if let Detail::Keys(filter) = detail { filter.as_ref() } else { None };
                let keyed = |record: Record| {
                    let passes = filter.is_none_or(|filter| filter.matches(&record.headers));
                    passes.then(|| (record.offset, record.key.as_deref().map(key_hash)))
                };
                // The filter must not skip a record because of damage. The CRC also brings the batch into the CPU's cache,
                // which costs less than a cache miss for each record.
                match Batch::verify(batch.bytes().clone()).ok().and_then(|verified| decode(&verified, keyed)) {
                    Some(keys) => {
                        let bytes = size + size_of_val(&keys[..]);
                        (Content::Keyed(batch, keys), bytes)
                    }
                    None => (Content::Batch(batch), size),
                }
            }
            Detail::Timers => match decode(&batch, |record| Some((record.offset, instruction(&record)))) {
                Some(timers) => {
                    let bytes = size_of_val(&timers[..]);
                    (Content::Timers(timers), bytes)
                }
                None => (Content::Batch(batch), size),
            },
            Detail::Records => match select(&batch, &self.read.wanted[self.span..]) {
                Some(records) => {
                    let bytes = records.iter().map(|record| super::copies::size(record) + size_of::<Record>()).sum();
                    (Content::Records(records), bytes)
                }
                None => (Content::Batch(batch), size),
            },
        }
    }
}

/// The wanted records of a batch. Timers often want one of thousands, so the others are not decoded.
fn select(batch: &Batch, wanted: &[Span]) -> Option<Vec<Record>> {
    // The copies get a new CRC, which must not cover up damage.
    let mut records = Batch::verify(batch.bytes().clone()).ok()?.records(DecodeLimits::default()).ok()?;
    let (mut found, mut wanted) = (Vec::new(), wanted);
    while let Some(span) = wanted.first() {
        records.skip_before(span.first);
        let Some(record) = records.next().transpose().ok()? else { break };
        if overlaps(wanted, Span::one(record.offset)) {
            found.push(detach(&record));
        }
        wanted = &wanted[wanted.partition_point(|span| span.last <= record.offset)..];
    }
    Some(found)
}

fn decode<T>(batch: &Batch, mut map: impl FnMut(Record) -> Option<T>) -> Option<Vec<T>> {
    let mut found = Vec::new();
    for record in batch.records(DecodeLimits::default()).ok()? {
        found.extend(map(record.ok()?));
    }
    Some(found)
}

/// A copy that does not keep the whole decompressed batch in memory.
fn detach(record: &Record) -> Record {
    let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
    let header = |header: &Header| Header { key: copy(&header.key), value: header.value.as_ref().map(copy) };
    Record {
        offset: record.offset,
        timestamp_ms: record.timestamp_ms,
        key: record.key.as_ref().map(copy),
        value: record.value.as_ref().map(copy),
        headers: record.headers.iter().map(header).collect(),
    }
}

/// Stored in the state, so it must never change.
fn key_hash(key: &[u8]) -> u64 {
    checksum::key(0, key)[1].max(PARTITION_KEY + 1)
}
