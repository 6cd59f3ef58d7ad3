//! Requests that change or inspect topics. Any gateway serves them, unless stated otherwise.

use super::{KeyValue, PartitionName};

/// The response to a request that returns no data.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Done {
    /// Metadata revision at which the change is visible: a later `CALL_METADATA` may wait for it.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
}

/// `CALL_CREATE_TOPIC`, and `CALL_VALIDATE_CREATE_TOPIC`, which runs the same checks and creates nothing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CreateTopic {
    #[prost(string, tag = "1")]
    pub name: String,
    /// 0 = the cluster's default.
    #[prost(uint32, tag = "2")]
    pub partitions: u32,
    #[prost(message, repeated, tag = "3")]
    pub settings: Vec<KeyValue>,
    /// The topic's id: 16 random bytes from the client, which make a retry idempotent. Empty: the gateway chooses.
    #[prost(bytes = "vec", tag = "4")]
    pub topic_id: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CreatedTopic {
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub partitions: u32,
    #[prost(uint64, tag = "3")]
    pub revision: u64,
}

/// `CALL_DELETE_TOPIC`. The response is [`Done`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteTopic {
    #[prost(string, tag = "1")]
    pub name: String,
    /// 16 bytes, or empty = whatever topic has that name now.
    #[prost(bytes = "vec", tag = "2")]
    pub topic_id: Vec<u8>,
}

/// `CALL_ALTER_TOPIC`, which is atomic. The response is [`Done`]. `CALL_VALIDATE_ALTER_TOPIC` runs the same checks and
/// changes nothing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AlterTopic {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The new number of partitions, at least the present one; 0 = as it is.
    #[prost(uint32, tag = "2")]
    pub partitions: u32,
    #[prost(message, repeated, tag = "3")]
    pub set: Vec<KeyValue>,
    /// The configs to reset to their defaults.
    #[prost(string, repeated, tag = "4")]
    pub reset: Vec<String>,
}

/// `CALL_DELETE_RECORDS`: raises the log start. Only the leader serves it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRecords {
    #[prost(message, optional, tag = "1")]
    pub partition: Option<PartitionName>,
    /// The new log start; -1 = the high watermark.
    #[prost(int64, tag = "2")]
    pub before_offset: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DeletedRecords {
    #[prost(int64, tag = "1")]
    pub log_start: i64,
}

/// `CALL_LIST_SEGMENTS`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListSegments {
    #[prost(string, tag = "1")]
    pub topic: String,
    /// One partition; absent = all.
    #[prost(uint32, optional, tag = "2")]
    pub partition: Option<u32>,
    /// The `next` of the previous page.
    #[prost(message, optional, tag = "3")]
    pub from: Option<SegmentCursor>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SegmentCursor {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    #[prost(uint64, tag = "2")]
    pub n: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ListedSegments {
    /// In the order of partitions, then offsets.
    #[prost(message, repeated, tag = "1")]
    pub segments: Vec<SegmentInfo>,
    /// Set if there is more.
    #[prost(message, optional, tag = "2")]
    pub next: Option<SegmentCursor>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum SegmentState {
    Open = 0,
    Closed = 1,
    /// Offsets that are permanently lost; it has no bytes and no replicas.
    Lost = 2,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SegmentInfo {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    #[prost(uint64, tag = "2")]
    pub n: u64,
    #[prost(enumeration = "SegmentState", tag = "3")]
    pub state: i32,
    #[prost(uint32, tag = "4")]
    pub epoch: u32,
    #[prost(int64, tag = "5")]
    pub base_offset: i64,
    /// Exclusive. Of an open segment: as far as the responding gateway knows, or -1.
    #[prost(int64, tag = "6")]
    pub end_offset: i64,
    /// The size of one replica; 0 if the segment is open and its size is unknown.
    #[prost(uint64, tag = "7")]
    pub bytes: u64,
    /// The bookies that hold a replica.
    #[prost(string, repeated, tag = "8")]
    pub bookies: Vec<String>,
    /// True if the segment is in the object store.
    #[prost(bool, tag = "9")]
    pub in_objects: bool,
    #[prost(uint32, tag = "10")]
    pub write_quorum: u32,
    #[prost(uint32, tag = "11")]
    pub ack_quorum: u32,
    /// Record timestamps in milliseconds, -1 = none.
    #[prost(int64, tag = "12")]
    pub first_ts_ms: i64,
    #[prost(int64, tag = "13")]
    pub max_ts_ms: i64,
    /// Wall clock of the metadata leader; 0 = not yet.
    #[prost(int64, tag = "14")]
    pub opened_ms: i64,
    #[prost(int64, tag = "15")]
    pub closed_ms: i64,
    /// Name of the object in the bucket; empty = none.
    #[prost(string, tag = "16")]
    pub object: String,
}

/// `CALL_SWEEP_BUCKET`: lists a few thousand objects, and deletes those that are unreferenced and old enough. It is
/// idempotent.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SweepBucket {
    /// The `next` of the previous response; empty for the first page.
    #[prost(string, tag = "1")]
    pub after: String,
    /// Delete nothing.
    #[prost(bool, tag = "2")]
    pub dry_run: bool,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SweptBucket {
    #[prost(uint64, tag = "1")]
    pub listed: u64,
    #[prost(uint64, tag = "2")]
    pub listed_bytes: u64,
    #[prost(uint64, tag = "3")]
    pub leaked: u64,
    #[prost(uint64, tag = "4")]
    pub leaked_bytes: u64,
    /// The first 1,000 unreferenced objects of this page.
    #[prost(string, repeated, tag = "5")]
    pub names: Vec<String>,
    /// The start of the next page; empty after the last.
    #[prost(string, tag = "6")]
    pub next: String,
}

/// `CALL_MOVE_PARTITION`: moves a partition to another gateway, and responds when that gateway serves it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MovePartition {
    #[prost(message, optional, tag = "1")]
    pub partition: Option<PartitionName>,
    /// Configured name of the gateway.
    #[prost(string, tag = "2")]
    pub to: String,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MovedPartition {
    /// The partition's epoch under the new leader.
    #[prost(uint32, tag = "1")]
    pub epoch: u32,
    /// How long writes paused, as measured by the old and the new leader.
    #[prost(uint64, tag = "2")]
    pub pause_us: u64,
    #[prost(string, tag = "3")]
    pub from: String,
    #[prost(string, tag = "4")]
    pub to: String,
}
