//! Mirror topics: read-only copies of a topic in another cluster, with the same offsets.

use super::{KeyValue, PartitionName};

/// Which writers a mirror topic accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
#[non_exhaustive]
pub enum MirrorState {
    /// An ordinary topic: accepts producers.
    None = 0,
    /// Accepts the mirror. Producers get `PolicyViolation`.
    Following = 1,
    /// Accepts the mirror. Producers get a retriable error.
    Promoting = 2,
    /// Accepts producers, in each partition after its leader has recorded where the mirrored records end.
    Promoted = 3,
    /// Was promoted, and accepts no writer while its clients move back to the source.
    ReadOnly = 4,
}

impl MirrorState {
    /// The name in command output.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Following => "following",
            Self::Promoting => "promoting",
            Self::Promoted => "promoted",
            Self::ReadOnly => "read-only",
        }
    }
}

/// The topic that a mirror copies.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MirrorSource {
    /// Kafka's cluster id, at most 255 bytes.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// 16 bytes; empty if the source has no topic ids.
    #[prost(bytes = "vec", tag = "2")]
    pub topic_id: Vec<u8>,
}

/// `CALL_CREATE_MIRROR`: creates a topic in state `Following`. The response is `CreatedTopic`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct CreateMirror {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint32, tag = "2")]
    pub partitions: u32,
    #[prost(message, repeated, tag = "3")]
    pub settings: Vec<KeyValue>,
    /// Random, so that a retry succeeds.
    #[prost(bytes = "vec", tag = "4")]
    pub topic_id: Vec<u8>,
    #[prost(message, optional, tag = "5")]
    pub source: Option<MirrorSource>,
    /// See [`MirrorTopic::archive`]. Ignored before `cluster.version` 11.
    #[prost(bool, tag = "6")]
    pub archive: bool,
}

/// `CALL_SET_MIRROR`: changes the state of all these topics, or of none. The response is `Done`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SetMirror {
    #[prost(message, repeated, tag = "1")]
    pub changes: Vec<MirrorChange>,
    /// Check everything, including authorization, and change nothing.
    #[prost(bool, tag = "2")]
    pub validate_only: bool,
}

/// A change of one topic's state. It succeeds without effect if the topic is in state `to` with the same source already.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MirrorChange {
    #[prost(string, tag = "1")]
    pub topic: String,
    /// Empty: the topic that has this name now.
    #[prost(bytes = "vec", tag = "2")]
    pub topic_id: Vec<u8>,
    /// The state that the topic must be in.
    #[prost(enumeration = "MirrorState", tag = "3")]
    pub from: i32,
    #[prost(enumeration = "MirrorState", tag = "4")]
    pub to: i32,
    /// Required from `None`. Otherwise only with `to = Following`; without it the source stays.
    #[prost(message, optional, tag = "5")]
    pub source: Option<MirrorSource>,
    /// Sets [`MirrorTopic::archive`]. Ignored before `cluster.version` 11. None: it stays.
    #[prost(bool, optional, tag = "6")]
    pub archive: Option<bool>,
    /// Not empty: the request stores only this, and must have no other change. Requires `cluster.version` 11.
    #[prost(message, repeated, tag = "7")]
    pub timers: Vec<MirroredTimers>,
}

/// Records of a timer topic's partition that the source has forwarded. The mirror does not forward them after its promotion.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MirroredTimers {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// All records below this offset.
    #[prost(int64, tag = "2")]
    pub start: i64,
    /// Below this offset, the records that are not prepared and have a fixed time before `due_before_ms`.
    #[prost(int64, tag = "3")]
    pub next: i64,
    #[prost(int64, tag = "4")]
    pub due_before_ms: i64,
}

/// `CALL_LIST_MIRRORS`: one page of the mirror topics that the client may describe, in order of names.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct ListMirrors {
    /// Empty: all topics.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// The last name of the previous page.
    #[prost(string, tag = "2")]
    pub after: String,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct ListedMirrors {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<MirrorTopic>,
    /// Request another page.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// A topic that is or was a mirror.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MirrorTopic {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub id: Vec<u8>,
    /// Read it with [`MirrorTopic::state()`].
    #[prost(enumeration = "MirrorState", tag = "3")]
    pub state: i32,
    #[prost(message, required, tag = "4")]
    pub source: MirrorSource,
    /// When the topic entered this state, in milliseconds since the Unix epoch.
    #[prost(int64, tag = "5")]
    pub since_ms: i64,
    /// For each partition, the offset after the last mirrored one. -1 until the topic is promoted and the leader has recorded it.
    #[prost(sint64, repeated, tag = "6")]
    pub mirrored_to: Vec<i64>,
    /// The topic keeps the records that its source deletes: its leaders ignore [`MirrorAppend::log_start`].
    #[prost(bool, tag = "7")]
    pub archive: bool,
    /// The names of the configs that are set on the topic. Only if the request names the topic, and with DescribeConfigs.
    #[prost(string, repeated, tag = "8")]
    pub overrides: Vec<String>,
}

/// `MIRROR_OPEN`, the first frame of a `Mirror` stream, and `CALL_DESCRIBE_MIRROR`. The response is [`MirrorPartition`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MirrorOpen {
    #[prost(message, optional, tag = "1")]
    pub partition: Option<PartitionName>,
}

/// A partition as its leader sees it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MirrorPartition {
    /// The state that the leader enforces. Read it with [`MirrorPartition::state()`].
    #[prost(enumeration = "MirrorState", tag = "1")]
    pub state: i32,
    #[prost(uint32, tag = "2")]
    pub epoch: u32,
    #[prost(int64, tag = "3")]
    pub log_start: i64,
    #[prost(int64, tag = "4")]
    pub last_stable: i64,
    /// The high watermark.
    #[prost(int64, tag = "5")]
    pub end: i64,
    /// Writes are in flight, so `end` is about to rise.
    #[prost(bool, tag = "6")]
    pub in_flight: bool,
    #[prost(int64, optional, tag = "7")]
    pub mirrored_to: Option<i64>,
    /// The source's end as last reported to this leader.
    #[prost(int64, optional, tag = "8")]
    pub source_end: Option<i64>,
    /// Milliseconds since that report.
    #[prost(uint64, optional, tag = "9")]
    pub reported_ms_ago: Option<u64>,
    /// Why the mirror stopped, as last reported; empty if it runs.
    #[prost(string, tag = "10")]
    pub stopped: String,
}

/// `MIRROR_APPEND`. The payload is zero or more whole record batches, with ascending offsets from `expected_end` on.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MirrorAppend {
    /// Where the log must end, including the requests in flight.
    #[prost(int64, tag = "1")]
    pub expected_end: i64,
    /// Where the log ends afterwards. Offsets below it without a batch are gaps.
    #[prost(int64, tag = "2")]
    pub end: i64,
    /// Base offsets of the batches that belong to aborted transactions, ascending. Markers are not listed.
    #[prost(int64, repeated, tag = "3")]
    pub aborted: Vec<i64>,
    /// The source's high watermark.
    #[prost(int64, optional, tag = "4")]
    pub source_end: Option<i64>,
    /// Raises the log start to this offset, at most to the high watermark. Not acknowledged: repeat it in every request.
    #[prost(int64, tag = "5")]
    pub log_start: i64,
    /// Not empty: the mirror has stopped copying this partition for this reason.
    #[prost(string, tag = "6")]
    pub stopped: String,
}

/// Response to `MIRROR_APPEND`: all offsets below `end` are fsynced on an ack quorum.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MirrorAppended {
    #[prost(int64, tag = "1")]
    pub end: i64,
    #[prost(int64, tag = "2")]
    pub log_start: i64,
}

/// `CALL_MIRROR_OFFSETS`, to the group's coordinator: copies offsets that the group committed at the source.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MirrorOffsets {
    #[prost(string, tag = "1")]
    pub group: String,
    #[prost(message, repeated, tag = "2")]
    pub offsets: Vec<MirrorOffset>,
    /// The `version` of a response that arrived before these offsets were read at the source, or 0 without one. None: store
    /// them even if another copy is newer.
    #[prost(uint64, optional, tag = "3")]
    pub version: Option<u64>,
    /// Instead of `offsets`: the start offsets of a share group, which replace those that it has here. An older gateway
    /// ignores them, and returns no `stored`.
    #[prost(message, repeated, tag = "4")]
    pub share_offsets: Vec<MirrorOffset>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MirrorOffset {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    #[prost(int64, tag = "3")]
    pub offset: i64,
    #[prost(string, tag = "4")]
    pub metadata: String,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct MirroredOffsets {
    /// For each offset of the request, the one that is stored: at most the end of the mirrored records. -1 if the group has
    /// committed an offset of its own in this cluster, which stays.
    #[prost(sint64, repeated, tag = "1")]
    pub stored: Vec<i64>,
    /// Changes with each copy into this group, and with its coordinator.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Nothing was stored, because the request has another version. Read the source again, and send this version.
    #[prost(bool, tag = "3")]
    pub outdated: bool,
}

impl MirrorSource {
    pub fn new(cluster_id: impl Into<String>, topic_id: &[u8]) -> Self {
        Self { cluster_id: cluster_id.into(), topic_id: topic_id.to_vec() }
    }
}

impl MirrorChange {
    pub fn new(topic: impl Into<String>, topic_id: &[u8], from: MirrorState, to: MirrorState) -> Self {
        Self {
            topic: topic.into(),
            topic_id: topic_id.to_vec(),
            from: from.into(),
            to: to.into(),
            source: None,
            archive: None,
            timers: Vec::new(),
        }
    }

    #[must_use]
    pub fn with_source(self, source: MirrorSource) -> Self {
        Self { source: Some(source), ..self }
    }

    #[must_use]
    pub fn with_archive(self, archive: bool) -> Self {
        Self { archive: Some(archive), ..self }
    }
}

impl MirrorAppend {
    /// A request for the offsets `expected_end..end`. If they are equal it only reports, and no end is expected.
    pub fn new(expected_end: i64, end: i64) -> Self {
        Self { expected_end, end, ..Self::default() }
    }
}

impl MirrorOffset {
    pub fn new(topic: impl Into<String>, partition: u32, offset: i64, metadata: impl Into<String>) -> Self {
        Self { topic: topic.into(), partition, offset, metadata: metadata.into() }
    }
}
