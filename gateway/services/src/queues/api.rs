//! What listeners pass to the queue service, and what they get back.

use esker_gateway_core::queue::{Delivery, DeliveryId, Span};
use esker_types::Offset;

/// Where a subscription starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Earliest,
    Latest,
    /// The first record at or after this time, in milliseconds since the epoch.
    Time(i64),
    /// An offset beyond the end of the log counts as the end.
    Offset(Offset),
}

/// What a consumer that has joined receives, in order.
#[derive(Clone, Debug)]
pub enum Pushed {
    Delivery(Delivery),
    /// These leases expired, or a nack revoked them.
    Revoked {
        delivery: DeliveryId,
        span: Span,
    },
}

/// One subscription in one partition. Gateways send it to each other: never renumber a field.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Status {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// The oldest unacked offset: everything below it is acked. Kafka calls it the start offset.
    #[prost(int64, tag = "2")]
    pub start: Offset,
    /// This offset and all above it were never delivered.
    #[prost(int64, tag = "3")]
    pub next: Offset,
    /// The high watermark.
    #[prost(int64, tag = "4")]
    pub end: Offset,
    /// Offsets in `start..end` that are not acked.
    #[prost(uint64, tag = "5")]
    pub lag: u64,
    #[prost(uint64, tag = "6")]
    pub in_flight: u64,
    /// Records that wait for redelivery or for their time.
    #[prost(uint64, tag = "7")]
    pub waiting: u64,
    #[prost(uint64, tag = "8")]
    pub blocked_keys: u64,
    /// Timestamp of the oldest unacked record, in milliseconds. None: there is none, or it is not known yet.
    #[prost(int64, optional, tag = "9")]
    pub oldest_ms: Option<i64>,
    /// Member ids of the attached consumers.
    #[prost(string, repeated, tag = "10")]
    pub consumers: Vec<String>,
    /// Why nothing more is delivered, as a word for metric labels, such as `end-of-log` or `key-busy`.
    #[prost(string, tag = "11")]
    pub reason: String,
    /// The same as a sentence, with offsets, consumers and times.
    #[prost(string, tag = "12")]
    pub explanation: String,
    /// This counter and the following ones restart at 0 when the partition gets a new leader.
    #[prost(uint64, tag = "13")]
    pub delivered: u64,
    #[prost(uint64, tag = "14")]
    pub redelivered: u64,
    #[prost(uint64, tag = "15")]
    pub acked: u64,
    /// Dead letters, indexed by `Cause as usize`. Includes `dropped`.
    #[prost(uint64, repeated, tag = "16")]
    pub dead: Vec<u64>,
    /// Timers that were forwarded.
    #[prost(uint64, tag = "17")]
    pub forwarded: u64,
    /// The sum of their lateness, in milliseconds.
    #[prost(uint64, tag = "19")]
    pub late_ms: u64,
    /// Records that were rejected or reached the delivery limit without a dead-letter topic.
    #[prost(uint64, tag = "18")]
    pub dropped: u64,
    /// Records that the filter acknowledged without a delivery.
    #[prost(uint64, tag = "105")]
    pub filtered: u64,
    /// Timers whose record was deleted before it was forwarded.
    #[prost(uint64, tag = "106")]
    pub missing: u64,
    /// For timers: `next` and `due_before` of [`TimersDone`](esker_metadata_core::mirror::TimersDone).
    #[prost(int64, tag = "107")]
    pub done_next: Offset,
    #[prost(int64, tag = "108")]
    pub done_due_before: i64,
    /// Timers whose delivery time looks like seconds.
    #[prost(uint64, tag = "109")]
    pub in_seconds: u64,
    #[prost(message, repeated, tag = "110")]
    pub pending: Vec<Pending>,
}

/// See [`esker_gateway_core::queue::Pending`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Pending {
    #[prost(string, tag = "1")]
    pub work: String,
    #[prost(int64, tag = "2")]
    pub progress: i64,
    #[prost(string, tag = "3")]
    pub cause: String,
}

/// The result of [`Queues::requeue`](super::Queues::requeue).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requeued {
    /// Retention or compaction has removed these records.
    pub missing: Vec<Offset>,
    /// The subscription's limit of waiting records was reached: retry these later.
    pub deferred: Vec<Offset>,
}
