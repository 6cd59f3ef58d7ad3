use std::collections::VecDeque;

use bytes::Bytes;
use esker_types::transactions::Aborted;
use esker_types::{Offset, ProducerId, Rules};
use prost::Message;

use super::committed::Committed;
use super::producer::{BatchSpan, Producer, ProducerState, REMEMBERED};
use super::table::{ProducerTable, TableLimits};
use super::transactions::Transactions;

/// Largest encoded chunk: small enough to go between data entries without holding them up.
pub const SNAPSHOT_CHUNK_MAX: usize = 1 << 20;
/// Room in a chunk for what is not producers: the numbers in front, and what its entry carries beside it.
const CHUNK_OVERHEAD: usize = 4 << 10;
/// What is written where there was never a transaction. Programs from before transactions read no other.
const PLAIN: u32 = 1;
/// With transactions.
const VERSION: u32 = 2;

/// One part of the producer table as of `end_offset`; a snapshot entry carries one.
#[derive(Clone, PartialEq, prost::Message)]
struct SnapshotChunk {
    #[prost(uint32, tag = "1")]
    version: u32,
    /// From 0.
    #[prost(uint32, tag = "2")]
    index: u32,
    /// Chunks of this snapshot, at least 1.
    #[prost(uint32, tag = "3")]
    total: u32,
    /// Exactly the batches below this offset are folded into it. The same in all chunks of a snapshot.
    #[prost(int64, tag = "4")]
    end_offset: i64,
    #[prost(int64, tag = "5")]
    log_time: i64,
    /// In the order of their ids, across chunks.
    #[prost(message, repeated, tag = "6")]
    producers: Vec<ProducerRecord>,
    /// In chunk 0 alone, as is all that follows: transactions without an end.
    #[prost(message, repeated, tag = "7")]
    open: Vec<OpenRecord>,
    /// Transactions taken back, in the order of their markers.
    #[prost(message, repeated, tag = "8")]
    aborted: Vec<AbortedRecord>,
    /// All with a marker from here on are in the list.
    #[prost(int64, tag = "9")]
    aborted_from: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct OpenRecord {
    #[prost(uint64, tag = "1")]
    producer: u64,
    #[prost(int64, tag = "2")]
    first: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct AbortedRecord {
    #[prost(uint64, tag = "1")]
    producer: u64,
    #[prost(int64, tag = "2")]
    first: i64,
    #[prost(int64, tag = "3")]
    marker: i64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct ProducerRecord {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(int32, tag = "2")]
    epoch: i32,
    #[prost(int64, tag = "3")]
    seen_at: i64,
    /// Oldest first, at most five.
    #[prost(message, repeated, tag = "4")]
    batches: Vec<BatchRecord>,
    /// Number of the last transaction that ended under this epoch.
    #[prost(int32, tag = "5")]
    ended: i32,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct BatchRecord {
    #[prost(int32, tag = "1")]
    first_sequence: i32,
    #[prost(int32, tag = "2")]
    last_sequence: i32,
    #[prost(int64, tag = "3")]
    base_offset: i64,
    #[prost(int64, tag = "4")]
    max_ts: i64,
}

/// A snapshot can't be read: the segment is damaged or was written by a newer program.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    #[error("producer snapshot does not parse")]
    Malformed,
    #[error("producer snapshot has version {0}, which is newer than this release supports")]
    Version(u32),
    #[error("producer snapshot chunk {found} of {total} came where chunk {expected} was due")]
    Order { found: u32, total: u32, expected: u32 },
    #[error("producer snapshot ends before its last chunk: {have} of {total}")]
    Incomplete { have: u32, total: u32 },
}

impl<R: Rules> ProducerTable<R> {
    /// The state that folds exactly the batches below `upto`, in chunks of at most 1 MiB when encoded.
    ///
    /// For a snapshot entry in the open segment `upto` is the end of the data entries before it, acknowledged or not;
    /// for entry 0 of the next segment it is where the closed one ended, and what is re-sent behind it stays out.
    pub fn snapshot_at(&self, upto: Offset) -> Vec<Bytes> {
        self.snapshot_chunks(upto).iter().map(|chunk| chunk.encode_to_vec().into()).collect()
    }

    fn snapshot_chunks(&self, upto: Offset) -> Vec<SnapshotChunk> {
        let state = self.folded(upto);
        let is_plain = state.transactions.is_plain() && state.producers().all(|(_, producer)| producer.is_plain());
        let new_chunk = || SnapshotChunk {
            version: if is_plain { PLAIN } else { VERSION },
            end_offset: state.end_offset,
            log_time: state.log_time,
            ..SnapshotChunk::default()
        };
        let (mut chunks, mut open, mut bytes) = (Vec::new(), new_chunk(), 0);
        open.put_transactions(&state.transactions);
        bytes += open.encoded_len();
        for (id, producer) in state.producers() {
            let record = to_record(id, producer);
            // Tag and length of the nested message take at most 6 bytes.
            let len = record.encoded_len() + 6;
            if bytes + len > SNAPSHOT_CHUNK_MAX - CHUNK_OVERHEAD {
                chunks.push(std::mem::replace(&mut open, new_chunk()));
                bytes = 0;
            }
            bytes += len;
            open.producers.push(record);
        }
        chunks.push(open);
        let total = chunks.len() as u32;
        for (chunk, index) in chunks.iter_mut().zip(0..) {
            (chunk.index, chunk.total) = (index, total);
        }
        chunks
    }
}

impl SnapshotChunk {
    fn put_transactions(&mut self, of: &Transactions) {
        self.open = of.open.iter().map(|(first, id)| OpenRecord { producer: id.0, first: *first }).collect();
        let record = |a: &Aborted| AbortedRecord { producer: a.producer.0, first: a.first, marker: a.marker };
        self.aborted = of.aborted.iter().map(record).collect();
        self.aborted_from = of.aborted_from;
    }

    /// None: no table of ours wrote this.
    fn transactions(&self) -> Option<Transactions> {
        let open = self.open.iter().map(|open| (open.first, ProducerId(open.producer))).collect();
        let aborted =
            self.aborted.iter().map(|a| Aborted { producer: ProducerId(a.producer), first: a.first, marker: a.marker });
        let aborted: VecDeque<Aborted> = aborted.collect();
        let ordered = aborted.iter().zip(aborted.iter().skip(1)).all(|(a, b)| a.marker < b.marker);
        ordered.then_some(Transactions { open, aborted, aborted_from: self.aborted_from })
    }

    fn parse(bytes: Bytes) -> Result<Self, SnapshotError> {
        let chunk = Self::decode(bytes).map_err(|_| SnapshotError::Malformed)?;
        if chunk.version > VERSION {
            return Err(SnapshotError::Version(chunk.version));
        }
        if chunk.version == 0 || chunk.index >= chunk.total {
            return Err(SnapshotError::Malformed);
        }
        Ok(chunk)
    }
}

/// How transactions stood where a snapshot was taken, from its first chunk alone.
pub fn transactions_of(first: Bytes) -> Result<Transactions, SnapshotError> {
    SnapshotChunk::parse(first)?.transactions().ok_or(SnapshotError::Malformed)
}

/// Puts a table together from the chunks of one snapshot, in order.
#[derive(Debug)]
pub struct SnapshotReader {
    state: Committed,
    /// To be opened when their producers are there.
    open: Vec<OpenRecord>,
    next: u32,
    total: u32,
}

impl SnapshotReader {
    /// Begins with chunk 0.
    pub fn new(first: Bytes) -> Result<Self, SnapshotError> {
        let first = SnapshotChunk::parse(first)?;
        let mut state = Committed::empty(first.end_offset, first.log_time);
        state.transactions = first.transactions().ok_or(SnapshotError::Malformed)?;
        state.transactions.open.clear();
        let mut reader = Self { state, open: first.open.clone(), next: 0, total: first.total };
        reader.add(first)?;
        Ok(reader)
    }

    pub fn push(&mut self, chunk: Bytes) -> Result<(), SnapshotError> {
        self.add(SnapshotChunk::parse(chunk)?)
    }

    fn add(&mut self, chunk: SnapshotChunk) -> Result<(), SnapshotError> {
        let in_order = chunk.index == self.next && chunk.total == self.total;
        if !in_order || chunk.end_offset != self.state.end_offset {
            return Err(SnapshotError::Order { found: chunk.index, total: chunk.total, expected: self.next });
        }
        for record in chunk.producers {
            let (id, producer) = from_record(record).ok_or(SnapshotError::Malformed)?;
            let ascending = self.state.producers().next_back().is_none_or(|(last, _)| last < id);
            if !ascending {
                return Err(SnapshotError::Malformed);
            }
            self.state.insert(id, producer);
        }
        self.next += 1;
        Ok(())
    }

    pub fn is_complete(&self) -> bool {
        self.next == self.total
    }

    /// The table as of the snapshot. Data entries from the snapshot's first entry on are replayed on top of it, also
    /// those between its chunks.
    pub fn finish<R: Rules>(mut self, limits: TableLimits) -> Result<ProducerTable<R>, SnapshotError> {
        if !self.is_complete() {
            return Err(SnapshotError::Incomplete { have: self.next, total: self.total });
        }
        for open in self.open {
            self.state.open(ProducerId(open.producer), open.first).ok_or(SnapshotError::Malformed)?;
        }
        Ok(ProducerTable::with_committed(limits, self.state))
    }
}

fn to_record(id: ProducerId, producer: &Producer) -> ProducerRecord {
    let batches = producer.batches.iter().map(|b| BatchRecord {
        first_sequence: b.first_sequence,
        last_sequence: b.last_sequence,
        base_offset: b.base_offset,
        max_ts: b.max_ts,
    });
    let ProducerState { epoch, ended, .. } = producer.standing;
    ProducerRecord { id: id.0, epoch: epoch.into(), seen_at: producer.seen_at, batches: batches.collect(), ended }
}

/// None: no table of ours wrote this.
fn from_record(record: ProducerRecord) -> Option<(ProducerId, Producer)> {
    let epoch = i16::try_from(record.epoch).ok().filter(|epoch| *epoch >= 0)?;
    if record.batches.len() > REMEMBERED {
        return None;
    }
    let batches: VecDeque<BatchSpan> = record
        .batches
        .iter()
        .map(|b| BatchSpan {
            epoch,
            first_sequence: b.first_sequence,
            last_sequence: b.last_sequence,
            base_offset: b.base_offset,
            max_ts: b.max_ts,
            transactional: false,
        })
        .collect();
    let sane = batches.iter().all(|b| b.first_sequence >= 0 && b.last_sequence >= 0 && b.base_offset >= 0);
    let next_sequence = batches.back().map_or(0, BatchSpan::next_sequence);
    let standing = ProducerState { epoch, next_sequence, open: None, ended: record.ended };
    sane.then_some((ProducerId(record.id), Producer { standing, batches, seen_at: record.seen_at }))
}
