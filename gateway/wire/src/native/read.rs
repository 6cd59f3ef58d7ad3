//! The `Read` stream: one partition from an offset or a time on; the gateway pushes, QUIC flow control is the permit.

use esker_types::transactions::Aborted;

use super::PartitionName;

/// Where reading begins.
#[derive(Clone, Copy, PartialEq, Eq, prost::Oneof)]
pub enum Position {
    /// This offset, which must lie in [log start, high watermark].
    #[prost(int64, tag = "10")]
    Offset(i64),
    /// The first record whose timestamp is at or after this many milliseconds since the epoch; without one, the end.
    #[prost(int64, tag = "11")]
    TimeMs(i64),
    /// The log start.
    #[prost(bool, tag = "12")]
    Earliest(bool),
    /// The high watermark: only records that are produced later.
    #[prost(bool, tag = "13")]
    Latest(bool),
}

/// `READ_OPEN`, the client's only frame. The response is [`ReadOpened`] or an error. `READ_BATCHES` frames with the
/// same request id follow, until an error frame or the end of the stream.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadOpen {
    #[prost(message, optional, tag = "1")]
    pub partition: Option<PartitionName>,
    /// Required.
    #[prost(oneof = "Position", tags = "10, 11, 12, 13")]
    pub start: Option<Position>,
    /// Stop before this offset (exclusive): the gateway finishes the stream there. 0 = never.
    #[prost(int64, tag = "2")]
    pub end_offset: i64,
    /// Payload of one push at most, unless a single batch is larger. 0 = the gateway's choice (1 MiB).
    #[prost(uint32, tag = "3")]
    pub push_bytes_max: u32,
    /// Continue after a permanently lost range, and report it in [`ReadBatches::lost`].
    /// Otherwise such a range ends the stream with `DataLoss`.
    #[prost(bool, tag = "4")]
    pub skip_lost: bool,
    /// Serve the partition's closed segments even if another gateway leads it. After them the stream ends with
    /// `NotOwner`: only the leader has the rest, and knows the high watermark.
    #[prost(bool, tag = "5")]
    pub any_gateway: bool,
    /// The client supports transactions: it skips markers and the records in [`ReadBatches::aborted`]. Otherwise the
    /// stream ends with `UnsupportedVersion` at the first transaction.
    #[prost(bool, tag = "6")]
    pub transactions: bool,
    /// `read_committed`: the last stable offset replaces the high watermark. Requires `transactions`.
    #[prost(bool, tag = "7")]
    pub committed: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadOpened {
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub epoch: u32,
    /// The offset to which the start position was resolved.
    #[prost(int64, tag = "3")]
    pub start_offset: i64,
    #[prost(int64, tag = "4")]
    pub log_start: i64,
    /// The offset after the last readable record.
    #[prost(int64, tag = "5")]
    pub high_watermark: i64,
}

/// `READ_BATCHES`, pushed: the payload is zero or more whole record batches in offset order. The first batch of a
/// stream may begin before the start offset; the client trims. A push without payload only reports the watermarks.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReadBatches {
    #[prost(int64, tag = "1")]
    pub high_watermark: i64,
    #[prost(int64, tag = "2")]
    pub log_start: i64,
    /// The last stable offset: no record before it belongs to an open transaction.
    #[prost(int64, tag = "3")]
    pub last_stable: i64,
    /// The offset after this push, where the client continues after a reconnect.
    #[prost(int64, tag = "4")]
    pub next_offset: i64,
    /// A permanently lost range directly before the payload; only with `skip_lost`.
    #[prost(message, optional, tag = "5")]
    pub lost: Option<OffsetRange>,
    /// The aborted transactions in the payload, for `read_committed`.
    #[prost(message, repeated, tag = "6")]
    pub aborted: Vec<AbortedTransaction>,
    /// The payload is compacted, so offsets can be missing.
    #[prost(bool, tag = "7")]
    pub compacted: bool,
}

/// What a producer wrote in a transaction lies in [first, marker), among the records of others.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AbortedTransaction {
    #[prost(uint64, tag = "1")]
    pub producer: u64,
    #[prost(int64, tag = "2")]
    pub first: i64,
    #[prost(int64, tag = "3")]
    pub marker: i64,
}

impl From<Aborted> for AbortedTransaction {
    fn from(aborted: Aborted) -> Self {
        Self { producer: aborted.producer.0, first: aborted.first, marker: aborted.marker }
    }
}

/// [from, to).
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OffsetRange {
    #[prost(int64, tag = "1")]
    pub from: i64,
    #[prost(int64, tag = "2")]
    pub to: i64,
}

/// `CALL_LIST_OFFSETS`: resolves a position to an offset. Only the leader serves it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListOffsets {
    #[prost(message, optional, tag = "1")]
    pub partition: Option<PartitionName>,
    /// Required.
    #[prost(oneof = "Position", tags = "10, 11, 12, 13")]
    pub at: Option<Position>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ListedOffsets {
    #[prost(int64, tag = "1")]
    pub offset: i64,
    /// Timestamp of the record at `offset` for a `TimeMs` that found one, else -1.
    #[prost(int64, tag = "2")]
    pub timestamp_ms: i64,
    #[prost(int64, tag = "3")]
    pub log_start: i64,
    #[prost(int64, tag = "4")]
    pub high_watermark: i64,
    #[prost(uint32, tag = "5")]
    pub epoch: u32,
}

/// The response to `CALL_LIST_OFFSETS`: the fields of [`ListedOffsets`], and the ranges that hold no records.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct LogOffsets {
    #[prost(int64, tag = "1")]
    pub offset: i64,
    #[prost(int64, tag = "2")]
    pub timestamp_ms: i64,
    #[prost(int64, tag = "3")]
    pub log_start: i64,
    #[prost(int64, tag = "4")]
    pub high_watermark: i64,
    #[prost(uint32, tag = "5")]
    pub epoch: u32,
    /// Offsets that were declared lost or skipped by a restore, in order and disjoint. Older gateways report none.
    #[prost(message, repeated, tag = "6")]
    pub lost: Vec<OffsetRange>,
}

impl LogOffsets {
    pub fn new(listed: ListedOffsets, lost: Vec<OffsetRange>) -> Self {
        let ListedOffsets { offset, timestamp_ms, log_start, high_watermark, epoch } = listed;
        Self { offset, timestamp_ms, log_start, high_watermark, epoch, lost }
    }

    /// The lag of a consumer at `offset`: the offsets from there to the high watermark, without deleted and lost ones.
    pub fn lag(&self, offset: i64) -> i64 {
        let (from, end) = (offset.max(self.log_start), self.high_watermark);
        let lost = self.lost.iter().map(|lost| lost.to.min(end).saturating_sub(lost.from.max(from)).max(0));
        lost.fold(end.saturating_sub(from), i64::saturating_sub).max(0)
    }

    /// The offset at which [`LogOffsets::lag`] is `count`, or the log start if the log has fewer offsets.
    pub fn before_end(&self, count: i64) -> i64 {
        let skip = |at: i64, lost: &OffsetRange| match at < lost.to {
            true => at.saturating_sub(lost.to.saturating_sub(lost.from)),
            false => at,
        };
        self.lost.iter().rev().fold(self.high_watermark.saturating_sub(count), skip).max(self.log_start)
    }
}

/// `CALL_LOCATE`: the location of closed segments in the bucket, for a client that reads them directly. Any gateway
/// serves it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Locate {
    #[prost(message, optional, tag = "1")]
    pub partition: Option<PartitionName>,
    #[prost(int64, tag = "2")]
    pub offset: i64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Located {
    #[prost(bytes = "vec", tag = "1")]
    pub cluster_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub topic_id: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub partition_id: u64,
    /// Consecutive segments; the first holds the requested offset. Empty: read it from a gateway.
    #[prost(message, repeated, tag = "4")]
    pub segments: Vec<StoredSegment>,
    /// The permanently lost range that contains the requested offset.
    #[prost(message, optional, tag = "5")]
    pub lost: Option<OffsetRange>,
}

/// A closed segment's place in the bucket.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StoredSegment {
    #[prost(uint64, tag = "1")]
    pub n: u64,
    #[prost(int64, tag = "2")]
    pub base_offset: i64,
    /// Exclusive.
    #[prost(int64, tag = "3")]
    pub end_offset: i64,
    /// Name of the object, below the prefix of the cluster's bucket.
    #[prost(string, tag = "4")]
    pub object: String,
    /// Bytes of the whole object.
    #[prost(uint64, tag = "5")]
    pub size: u64,
    /// Of the segment's blocks in it.
    #[prost(uint64, tag = "6")]
    pub position: u64,
    #[prost(uint64, tag = "7")]
    pub len: u64,
    #[prost(uint64, tag = "8")]
    pub footer_position: u64,
    #[prost(uint32, tag = "9")]
    pub footer_len: u32,
    /// CRC-32C of the footer's bytes.
    #[prost(fixed32, tag = "10")]
    pub footer_crc: u32,
}
