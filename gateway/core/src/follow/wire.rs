//! The messages between a follower and a leader.

/// Partitions in one list of a message.
pub const PARTITIONS_MAX: usize = 8_192;

/// FOLLOW. The leader responds with marks for the added partitions and for all that have changed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Follow {
    /// Counts the requests of the connection, from 1.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    #[prost(uint64, repeated, tag = "2")]
    pub remove: Vec<u64>,
    /// Applied after `remove`.
    #[prost(uint64, repeated, tag = "3")]
    pub add: Vec<u64>,
}

/// MARKS.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Marks {
    /// With this message, the follower has all changes from before the request with this number.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    #[prost(message, repeated, tag = "2")]
    pub marks: Vec<Mark>,
}

/// A partition's state at its leader at one moment.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Mark {
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    /// 0: the gateway does not lead the partition, and sends no more marks for it.
    #[prost(uint32, tag = "2")]
    pub epoch: u32,
    /// The segment of the newest acked record.
    #[prost(uint64, tag = "3")]
    pub segment: u64,
    /// Its entries `0..lac` end at the high watermark. 0: all acked records are in closed segments.
    #[prost(uint64, tag = "4")]
    pub lac: u64,
    #[prost(int64, tag = "5")]
    pub high_watermark: i64,
    #[prost(int64, tag = "6")]
    pub last_stable: i64,
    #[prost(int64, tag = "7")]
    pub log_start: i64,
    /// No record in `aborted_to..last_stable` is aborted.
    #[prost(int64, tag = "8")]
    pub aborted_to: i64,
    /// Compaction may have replaced the records below this offset.
    #[prost(int64, tag = "9")]
    pub trimmed: i64,
}

/// ABORTED. The payload of the response is an [`AbortedList`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListAborted {
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    #[prost(uint32, tag = "2")]
    pub epoch: u32,
    #[prost(int64, tag = "3")]
    pub from: i64,
    /// Exclusive.
    #[prost(int64, tag = "4")]
    pub to: i64,
}

/// Three lists of equal length.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AbortedList {
    #[prost(uint64, repeated, tag = "1")]
    pub producers: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    pub firsts: Vec<i64>,
    #[prost(int64, repeated, tag = "3")]
    pub markers: Vec<i64>,
}
