//! Batches of another cluster, checked before they reach their partition.

use bytes::Bytes;
use esker_types::entry::ENTRY_HEADER_LEN;
use esker_types::{ErrorCode, Offset, Origin};
use esker_wire::batch::{BATCH_HEADER_LEN, Batch, BatchError, split};
use esker_wire::native::MirrorAppend;

use super::event::Refusal;

/// The largest mirrored batch. `max.message.bytes` does not apply, because the source may have had a higher one.
pub const MIRRORED_BYTES_MAX: usize = 50 << 20;
/// Offsets that one empty batch stands for at most: entries and clients count them in 32 bits.
pub(super) const HOLE_MAX: Offset = 1 << 30;
/// Offsets that one request covers at most.
const SPAN_MAX: Offset = 1 << 44;
/// Leaves room for producers and for the offset jumps of restores.
const END_MAX: Offset = 1 << 62;

/// The batches of `expected_end..end`, in order and without overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirrored {
    pub(super) expected_end: Offset,
    pub(super) end: Offset,
    pub(super) batches: Vec<(Batch, Origin)>,
    pub(super) log_start: Offset,
    pub(super) stream: u64,
    pub(super) is_first: bool,
}

impl Mirrored {
    /// Checks CRCs, sizes and offsets. The rules for producers' batches do not apply: the source has accepted these.
    ///
    /// `stream` is unique among this leader's streams. `is_first`: the stream has not sent an append before.
    pub fn check(request: &MirrorAppend, payload: Bytes, stream: u64, is_first: bool) -> Result<Self, Refusal> {
        let (expected_end, end) = (request.expected_end, request.end);
        if expected_end < 0 || !(expected_end..=END_MAX).contains(&end) || end - expected_end > SPAN_MAX {
            let reason = format!("offsets {expected_end} to {end}: they must ascend, by at most 2^44, up to 2^62");
            return Err(Refusal { code: ErrorCode::InvalidRequest, reason });
        }
        let damaged = |error: BatchError| Refusal { code: error.code(), reason: error.to_string() };
        let invalid = |reason| Err(Refusal { code: ErrorCode::InvalidBatch, reason });
        let (mut aborted, mut next, mut batches) = (request.aborted.iter().peekable(), expected_end, Vec::new());
        for batch in split(payload, true) {
            let batch = batch.map_err(damaged)?;
            let header = batch.header();
            let (base, delta, count) = (header.base_offset, header.last_offset_delta, header.count);
            if header.total_len > MIRRORED_BYTES_MAX {
                return Err(damaged(BatchError::TooLarge { bytes: header.total_len, max: MIRRORED_BYTES_MAX }));
            }
            if delta < 0 || count < 0 || count - 1 > delta {
                return Err(damaged(BatchError::Count { count, last_offset_delta: delta }));
            }
            if base < next || header.end_offset() > end {
                let to = header.end_offset();
                return invalid(format!("the batch with offsets {base} to {to} is not within {next} to {end}"));
            }
            let is_aborted = aborted.next_if_eq(&&base).is_some();
            if is_aborted && (!header.is_transactional() || header.is_control() || header.producer_id < 0) {
                return invalid(format!("the batch at offset {base} is listed as aborted, but is in no transaction"));
            }
            next = header.end_offset();
            batches.push((batch, if is_aborted { Origin::ForeignAborted } else { Origin::Foreign }));
        }
        match aborted.next() {
            Some(offset) => invalid(format!("offset {offset} is listed as aborted, but no batch begins there")),
            None => Ok(Self { expected_end, end, batches, log_start: request.log_start.min(end), stream, is_first }),
        }
    }

    /// What is stored of it, including the empty batches that stand for gaps.
    pub fn bytes(&self) -> usize {
        let ends_in_gap =
            self.batches.last().map_or(self.expected_end, |(last, _)| last.header().end_offset()) < self.end;
        let holes = ((self.end - self.expected_end) / HOLE_MAX) as usize + usize::from(ends_in_gap);
        self.batches.iter().map(|(batch, _)| batch.bytes().len()).sum::<usize>()
            + holes * (BATCH_HEADER_LEN + ENTRY_HEADER_LEN)
    }

    pub fn records(&self) -> u64 {
        self.batches.iter().map(|(batch, _)| u64::from(batch.count())).sum()
    }

    /// It appends nothing, and only reports on the source.
    pub fn is_report(&self) -> bool {
        self.end == self.expected_end
    }
}
