//! What the machine asks of its dispatcher.

use std::sync::Arc;

use bytes::Bytes;
use esker_types::{PartitionId, ProducerId};
use esker_wire::batch::Batch;

use super::api::{DeliveryId, Member, Name, Span};
use super::cut::{SharedBatch, is_compressed};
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
    pub batches: Vec<Arc<SharedBatch>>,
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

    /// The batches to send, cut to the leased records where that pays. The parts must be concatenated: a batch can span several.
    /// Call this on the consumer's task, or on a blocking thread if it [`decompresses`](Self::decompresses).
    pub fn payload(&self) -> Vec<Bytes> {
        let (leased, mut parts) = (self.spans(), Vec::with_capacity(self.batches.len()));
        self.batches.iter().for_each(|batch| batch.put(&leased, &mut parts));
        parts
    }

    pub fn decompresses(&self) -> bool {
        let mut compressed = self.batches.iter().filter(|batch| is_compressed(batch)).peekable();
        compressed.peek().is_some() && {
            let leased = self.spans();
            compressed.any(|batch| batch.is_cut(&leased))
        }
    }

    fn spans(&self) -> Vec<Span> {
        self.ranges.iter().map(|range| range.span).collect()
    }
}
