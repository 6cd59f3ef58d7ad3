use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use esker_types::entry::{CHAIN_START, NO_SNAPSHOT};
use esker_types::{Entry, EntryHeader, EntryId, EntryKind, Epoch, Offset, SegmentId, checksum};
use esker_wire::batch::Batch;

/// Bytes of batches at which an entry ends.
const ENTRY_BYTES: usize = 256 << 10;
/// Offsets that one batch without records stands for at most: clients count them in 32 bits.
const HOLE_MAX: Offset = 1 << 30;

/// Makes the entries of a segment that stands for others, from what is left of their batches. Its entries use up all offsets of
/// those that it replaces: whoever looks for one that is gone finds the next that is left. After each call take what
/// [`Rewriter::take`] gives.
#[derive(Debug)]
pub struct Rewriter {
    segment: SegmentId,
    seg_epoch: Epoch,
    chain: u64,
    entry: EntryId,
    /// Where the entry under way begins.
    begins: Offset,
    /// Behind the last batch in it.
    ends: Offset,
    batches: BytesMut,
    max_ts: i64,
    out: VecDeque<Entry>,
}

impl Rewriter {
    pub fn new(segment: SegmentId, seg_epoch: Epoch, base_offset: Offset) -> Self {
        let (batches, max_ts, out) = (BytesMut::new(), -1, VecDeque::new());
        Self {
            segment,
            seg_epoch,
            chain: CHAIN_START,
            entry: 0,
            begins: base_offset,
            ends: base_offset,
            batches,
            max_ts,
            out,
        }
    }

    /// The next entry that is full.
    pub fn take(&mut self) -> Option<Entry> {
        self.out.pop_front()
    }

    /// Puts the state of producers before all else, as the first of the segments that are replaced has it: it tells how transactions
    /// before it ended.
    pub fn begin(&mut self, snapshot: &[u8]) {
        self.seal(EntryKind::Snapshot, snapshot, NO_SNAPSHOT);
    }

    /// Appends a batch that lies behind those before.
    pub fn push(&mut self, batch: &Batch) {
        let header = batch.header();
        self.fill(header.base_offset.saturating_sub(HOLE_MAX));
        self.max_ts = self.max_ts.max(if header.is_whole() { header.largest_ts() } else { header.max_ts });
        self.append(batch);
        if self.batches.len() >= ENTRY_BYTES {
            self.end();
        }
    }

    /// The last entry ends where the segments end that were replaced.
    pub fn finish(&mut self, end_offset: Offset) {
        self.fill(end_offset);
        if !self.batches.is_empty() {
            self.end();
        }
    }

    /// Appends the chunks of a snapshot of producer state, after [`Rewriter::finish`]. The last entry points to the first chunk.
    pub fn append_snapshot(&mut self, chunks: &[Bytes]) {
        let first = self.entry;
        for (at, chunk) in chunks.iter().enumerate() {
            self.seal(EntryKind::Snapshot, chunk, if at + 1 == chunks.len() { first } else { NO_SNAPSHOT });
        }
    }

    /// Batches without records, until no hole before `offset` is left.
    fn fill(&mut self, offset: Offset) {
        while self.ends < offset {
            let hole = Batch::hole(self.ends, offset.min(self.ends + HOLE_MAX));
            self.append(&hole);
        }
    }

    fn append(&mut self, batch: &Batch) {
        self.batches.extend_from_slice(batch.bytes());
        self.ends = batch.header().end_offset();
        // An entry counts them in 32 bits.
        if self.ends - self.begins >= HOLE_MAX {
            self.end();
        }
    }

    fn end(&mut self) {
        let payload = std::mem::take(&mut self.batches);
        self.seal(EntryKind::Data, &payload, NO_SNAPSHOT);
    }

    fn seal(&mut self, kind: EntryKind, payload: &[u8], snap: EntryId) {
        let header = EntryHeader {
            origin: esker_types::Origin::Local,
            kind,
            segment: self.segment,
            seg_epoch: self.seg_epoch,
            entry: self.entry,
            base_offset: self.begins,
            count: u32::try_from(self.ends - self.begins).expect("it is ended long before"),
            max_ts: self.max_ts,
            snap,
            len: payload.len() as u32,
            payload_crc: checksum::crc32c(payload),
            chain: 0,
        }
        .sealed(self.chain);
        (self.chain, self.entry, self.begins, self.max_ts) = (header.chain, self.entry + 1, self.ends, -1);
        self.out.push_back(Entry::assemble(header, payload));
    }
}
