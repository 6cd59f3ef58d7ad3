//! Cluster metadata: gateways, topics, partitions and their leaders. Any gateway serves it from its local copy.

use super::KeyValue;

/// `CALL_METADATA`. Also `CALL_COORDINATORS`, which accepts only [`super::GROUP_TOPIC`] and [`super::TRANSACTION_TOPIC`], returns
/// only their leaders, and requires no ACL.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GetMetadata {
    /// The topics to describe; empty = all.
    #[prost(string, repeated, tag = "1")]
    pub topics: Vec<String>,
    /// All topics: internal ones too.
    #[prost(bool, tag = "2")]
    pub internal: bool,
    /// The [`Metadata::next`] of the previous page.
    #[prost(message, optional, tag = "3")]
    pub from: Option<MetadataCursor>,
    /// Wait (at most 1 s) until the gateway's copy has reached this revision; 0 = respond at once.
    #[prost(uint64, tag = "4")]
    pub revision_min: u64,
}

/// The first partition of the next page. Topics are sorted by name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MetadataCursor {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Metadata {
    #[prost(bytes = "vec", tag = "1")]
    pub cluster_id: Vec<u8>,
    /// Of the gateway's copy of the metadata. Higher is newer.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    #[prost(message, repeated, tag = "3")]
    pub gateways: Vec<GatewayInfo>,
    #[prost(message, repeated, tag = "4")]
    pub topics: Vec<TopicInfo>,
    /// Set if there is another page. A page has about 512 KiB, and can end inside a topic.
    #[prost(message, optional, tag = "5")]
    pub next: Option<MetadataCursor>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GatewayInfo {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    /// `host:port` of its native listener, in order of preference.
    #[prost(string, repeated, tag = "3")]
    pub addresses: Vec<String>,
    #[prost(string, tag = "4")]
    pub zone: String,
    #[prost(bool, tag = "5")]
    pub live: bool,
    #[prost(bool, tag = "6")]
    pub draining: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct TopicInfo {
    #[prost(string, tag = "1")]
    pub name: String,
    /// 16 bytes; empty if there is no such topic.
    #[prost(bytes = "vec", tag = "2")]
    pub id: Vec<u8>,
    #[prost(bool, tag = "3")]
    pub internal: bool,
    /// The number of partitions, also when `partitions` holds only some of them.
    #[prost(uint32, tag = "4")]
    pub partition_count: u32,
    #[prost(message, repeated, tag = "5")]
    pub partitions: Vec<PartitionInfo>,
    /// Effective settings, in the order of their names. Only with [`GetMetadata::topics`] given, and with the
    /// DescribeConfigs permission on the topic. With the Write permission alone: only `max.message.bytes`.
    #[prost(message, repeated, tag = "6")]
    pub settings: Vec<KeyValue>,
    /// For a requested name: `UnknownTopic`, `InvalidTopicName` or `NotAuthorized`; 0 = none.
    #[prost(uint32, tag = "7")]
    pub error: u32,
}

/// `CALL_TOPIC_OVERRIDES`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct GetTopicOverrides {
    #[prost(string, tag = "1")]
    pub topic: String,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct TopicOverrides {
    /// The configs that are set on the topic itself.
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PartitionInfo {
    #[prost(uint32, tag = "1")]
    pub index: u32,
    /// The cluster-wide id, for logs and tools.
    #[prost(uint64, tag = "2")]
    pub id: u64,
    #[prost(uint32, tag = "3")]
    pub epoch: u32,
    /// The gateway id of the leader; 0 = none.
    #[prost(uint64, tag = "4")]
    pub owner: u64,
    #[prost(int64, tag = "5")]
    pub log_start: i64,
    /// Segments in the chain as metadata sees it.
    #[prost(uint32, tag = "6")]
    pub segments: u32,
}
