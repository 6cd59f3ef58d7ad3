//! What the machine asks of its dispatcher.

use std::sync::Arc;

use bytes::Bytes;
use esker_types::{Offset, PartitionId, ProducerId};
use esker_wire::batch::{Batch, DecodeLimits, Left};

use super::api::{DeliveryId, Member, Name, Span};
use super::scan::Read;

/// Identifies an event that needs a result. Each must get exactly one, unless the machine is replaced.
pub type JobId = u64;

#[derive(Clone, Debug)]
pub enum Event {
    /// For a push consumer. If it is gone, drop this: its `Leave` ends the leases.
    Deliver { subscription: Name, member: Member, session: u64, delivery: Delivery },
    /// For a push consumer: these leases expired or were revoked (S7). It should drop the records if it still buffers them.
    Revoked { subscription: Name, member: Member, session: u64, delivery: DeliveryId, span: Span },
    /// For a pull consumer whose last `Acquire` was empty.
    Ready { subscription: Name, member: Member },
    /// Read the data log: see [`Read::scan`]. It never waits for new records.
    Read(Read),
    /// Send `Request::Log` with bounds that are read now, even if they have not changed (S11).
    Probe { job: JobId },
    /// Find the partition of `topic` that takes this partition's records (index modulo count), and allocate a new producer id.
    /// `subscription` is None for timers.
    Route { job: JobId, subscription: Option<Name>, purpose: Purpose, topic: Arc<str> },
    /// Check authorization and quota, then append the batch as it is. It carries its producer id and sequence.
    Forward { job: JobId, subscription: Option<Name>, purpose: Purpose, partition: PartitionId, batch: Batch },
    /// Append this control batch, a block of the time index, to the data partition itself.
    Index { job: JobId, batch: Batch },
}

/// Why records are copied to another topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// The target must have `errors.deadletterqueue.group.enable=true`.
    DeadLetter,
    /// A timer is due.
    Timer,
    /// A prepared record is still undecided.
    Check,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    pub partition: PartitionId,
    /// Never used before. Its epoch is 0.
    pub producer: ProducerId,
    /// The target's `max.message.bytes`.
    pub batch_bytes_max: usize,
    /// The target is compacted.
    pub needs_key: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Forwarded {
    /// The batch is committed, now or as a duplicate.
    Committed,
    /// Not now, or the outcome is unknown: not authorized, no leader, a timeout. The same batch is sent again.
    Unavailable(String),
    /// The target never accepts these records: too large, invalid.
    Refused(String),
    /// The partition was deleted, or it rejects the producer id or sequence. The records get a new route and intent.
    Stale,
}

/// Records that are leased to one consumer.
#[derive(Clone, Debug, Default)]
pub struct Delivery {
    pub id: DeliveryId,
    /// Ascending, disjoint, not empty. Each offset has a record, unless its batch does not decode.
    pub ranges: Vec<Leased>,
    /// Ascending, whole, as stored. Never control batches; under `read_committed` never aborted ones.
    pub batches: Vec<Batch>,
    /// Byte credit that this delivery used: the leased share of its batches. The consumer returns this amount.
    pub charged: u64,
    /// Duration of the leases in milliseconds.
    pub lease_ms: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leased {
    pub span: Span,
    /// 1 for the first delivery.
    pub count: u16,
}

impl Delivery {
    /// Record credit that this delivery used: the number of leased offsets.
    pub fn records(&self) -> u64 {
        self.ranges.iter().map(|range| range.span.count()).sum()
    }

    /// The batches to send. A batch of which less than a quarter is leased is cut to its leased records. That decompresses it, so
    /// call this on the consumer's task.
    pub fn payload(&self) -> Vec<Bytes> {
        self.batches.iter().map(|batch| self.cut(batch).unwrap_or_else(|| batch.bytes().clone())).collect()
    }

    fn cut(&self, batch: &Batch) -> Option<Bytes> {
        let (base, end) = (batch.header().base_offset, batch.header().end_offset());
        let ranges = &self.ranges[self.ranges.partition_point(|range| range.span.last < base)..];
        let ranges = &ranges[..ranges.partition_point(|range| range.span.first < end)];
        let leased: i64 = ranges.iter().map(|range| (range.span.last + 1).min(end) - range.span.first.max(base)).sum();
        if leased * 4 >= i64::from(batch.count()) {
            return None;
        }
        let is_leased = |offset: Offset| {
            let at = ranges.partition_point(|range| range.span.last < offset);
            ranges.get(at).is_some_and(|range| range.span.first <= offset)
        };
        // The cut batch gets a new CRC, which must not cover up damage.
        let verified = Batch::verify(batch.bytes().clone()).ok()?;
        match verified.retain(DecodeLimits::default(), |record| is_leased(record.offset)).ok()? {
            Left::Some(cut) => Some(cut.into_bytes()),
            Left::All | Left::Nothing => None,
        }
    }
}
