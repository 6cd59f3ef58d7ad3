//! M2: only decided batches are copied, each with its outcome.

use std::collections::BTreeSet;

use bytes::Bytes;
use esker_types::Offset;
use esker_types::rules::{Rule, Rules};
use esker_wire::batch::{Batch, BatchError, DecodeLimits, MAGIC, split};

/// The position of the format version, in every message format.
const AT_MAGIC: usize = 16;

/// One partition of a `read_committed` fetch response. Untrusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceLog {
    pub log_start: Offset,
    pub last_stable: Offset,
    pub high_watermark: Offset,
    /// Consecutive batches. The last one may be cut off.
    pub records: Bytes,
    /// Producer id and first offset of each aborted transaction that overlaps `records`.
    pub aborted: Vec<(i64, Offset)>,
}

/// What one append copies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decided {
    /// Whole batches, as a slice of the response. Their CRCs are not checked.
    pub batches: Bytes,
    /// Where the copy ends afterwards. Exclusive.
    pub end: Offset,
    /// Base offsets of the batches of aborted transactions, without markers.
    pub aborted: Vec<Offset>,
    /// Without markers.
    pub records: u64,
    /// Of the last batch that has one, in milliseconds.
    pub timestamp_ms: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Uncopyable {
    #[error("the batch at offset {offset} has the unsupported message format {format}: exclude the topic")]
    Format { offset: Offset, format: i8 },
    #[error("the source returned a malformed batch at offset {offset}: {error}")]
    Malformed { offset: Offset, error: BatchError },
    #[error("the source returned a batch with offsets {base} to {last}, but the copy continues at {expected}")]
    Overlap { base: Offset, last: Offset, expected: Offset },
}

/// The batches of `log` that continue a copy which ends at `from`: at most `bytes_max` bytes, or else one batch.
///
/// # Errors
/// If the first batch to copy is unusable. A later one ends the result, and fails the next call.
pub fn decided<R: Rules>(from: Offset, log: &SourceLog, bytes_max: usize) -> Result<Decided, Uncopyable> {
    let limit = if R::holds(Rule::MirrorCopiesDecided) { log.last_stable } else { log.high_watermark };
    let mut outcomes = Outcomes::new(&log.aborted);
    let mut out = Decided { end: from, ..Decided::default() };
    let (mut first, mut at) = (0, 0);
    for batch in split(log.records.clone(), false) {
        let batch = match checked(batch, &log.records[at..], out.end) {
            Ok(Some(batch)) => batch,
            Err(error) if at == first => return Err(error),
            Ok(None) | Err(_) => break,
        };
        let header = *batch.header();
        if header.base_offset >= limit || (at > first && at - first + header.total_len > bytes_max) {
            break;
        }
        let is_aborted = match R::holds(Rule::MirrorOutcomeFromList) {
            true => outcomes.is_aborted(&batch),
            false => ends_with_abort(&batch, log.records.slice(at..)),
        };
        if header.base_offset < out.end {
            if at > first {
                break;
            }
            // It is copied already, or it only stands for a gap.
            if header.end_offset() > out.end && has_records_from(&batch, out.end) {
                let (base, last) = (header.base_offset, header.end_offset() - 1);
                return Err(Uncopyable::Overlap { base, last, expected: out.end });
            }
            at += header.total_len;
            (first, out.end) = (at, out.end.max(header.end_offset()));
            continue;
        }
        at += header.total_len;
        out.end = header.end_offset();
        out.aborted.extend(is_aborted.then_some(header.base_offset));
        out.records += if header.is_control() { 0 } else { u64::from(batch.count()) };
        out.timestamp_ms = Some(header.largest_ts()).filter(|ms| *ms >= 0).or(out.timestamp_ms);
    }
    // An empty slice would keep the whole response in memory.
    out.batches = if at > first { log.records.slice(first..at) } else { Bytes::new() };
    Ok(out)
}

/// None: the batch is cut off.
fn checked(batch: Result<Batch, BatchError>, bytes: &[u8], offset: Offset) -> Result<Option<Batch>, Uncopyable> {
    // Messages of the old formats can be shorter than a batch header.
    if let Some(format) = bytes.get(AT_MAGIC).map(|byte| byte.cast_signed()).filter(|format| *format != MAGIC) {
        let offset = bytes.first_chunk().map_or(offset, |base| i64::from_be_bytes(*base));
        return Err(Uncopyable::Format { offset, format });
    }
    let batch = match batch {
        Ok(batch) => batch,
        Err(BatchError::Truncated { .. }) => return Ok(None),
        Err(error) => return Err(Uncopyable::Malformed { offset, error }),
    };
    let header = batch.header();
    if header.base_offset < 0 || header.last_offset_delta < 0 || header.end_offset() == Offset::MAX {
        let error = BatchError::Count { count: header.count, last_offset_delta: header.last_offset_delta };
        return Err(Uncopyable::Malformed { offset, error });
    }
    Ok(Some(batch))
}

fn has_records_from(batch: &Batch, offset: Offset) -> bool {
    let Ok(mut records) = batch.records(DecodeLimits::default()) else { return true };
    records.any(|record| record.map_or(true, |record| record.offset >= offset))
}

/// Follows the list of aborted transactions through a response, as Kafka's consumers do.
struct Outcomes {
    /// By descending first offset.
    ahead: Vec<(i64, Offset)>,
    aborting: BTreeSet<i64>,
}

impl Outcomes {
    fn new(aborted: &[(i64, Offset)]) -> Self {
        let mut ahead = aborted.to_vec();
        ahead.sort_unstable_by_key(|(_, first)| std::cmp::Reverse(*first));
        Self { ahead, aborting: BTreeSet::new() }
    }

    fn is_aborted(&mut self, batch: &Batch) -> bool {
        let header = batch.header();
        while let Some((producer, _)) = self.ahead.pop_if(|(_, first)| *first < header.end_offset()) {
            self.aborting.insert(producer);
        }
        if !self.aborting.contains(&header.producer_id) {
            return false;
        }
        if batch.marker().is_some_and(|marker| !marker.commit) {
            self.aborting.remove(&header.producer_id);
        }
        header.is_transactional() && !header.is_control()
    }
}

/// The mutant's outcome: that of the producer's next marker in the response.
fn ends_with_abort(batch: &Batch, rest: Bytes) -> bool {
    let header = batch.header();
    let mut own =
        split(rest, false).map_while(Result::ok).filter(|next| next.header().producer_id == header.producer_id);
    header.is_transactional() && !header.is_control() && own.find_map(|next| next.marker()).is_some_and(|m| !m.commit)
}
