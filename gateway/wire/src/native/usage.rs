//! `CALL_USAGE`: throughput and topic sizes. Any gateway serves it, and queries the other gateways.

use esker_types::usage::Flow;

/// What the rows of a response stand for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum UsageBy {
    /// All that the caller may see, with their sizes.
    Topic = 0,
    /// Partitions with recent traffic, of the topics that the caller may describe.
    Partition = 1,
    Client = 2,
    Gateway = 3,
}

/// Requests current throughput, averaged over the last seconds.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GetUsage {
    #[prost(enumeration = "UsageBy", tag = "1")]
    pub by: i32,
    /// Include internal topics.
    #[prost(bool, tag = "2")]
    pub internal: bool,
    /// The last name of the previous page.
    #[prost(message, optional, tag = "3")]
    pub after: Option<UsageName>,
}

/// Identifies a row. Fields that do not apply are empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct UsageName {
    /// The topic, the user of an authenticated client, or the gateway.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The client id.
    #[prost(string, tag = "3")]
    pub client: String,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Usage {
    /// In the order of their names.
    #[prost(message, repeated, tag = "1")]
    pub rows: Vec<UsageRow>,
    /// Request another page.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// Gateways that do not respond or run an older version: their traffic is missing.
    #[prost(string, repeated, tag = "3")]
    pub silent: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UsageRow {
    #[prost(message, required, tag = "1")]
    pub name: UsageName,
    #[prost(message, required, tag = "2")]
    pub flow: Flow,
    /// The leader of a partition, if it has one.
    #[prost(string, tag = "3")]
    pub gateway: String,
    /// Of a topic, or led by a gateway.
    #[prost(uint32, tag = "4")]
    pub partitions: u32,
    /// Bytes of a topic on bookies, counting one replica.
    #[prost(uint64, tag = "5")]
    pub bookie_bytes: u64,
    /// Bytes of a topic in the bucket, as they were before compression there. Most are on bookies too for a while.
    #[prost(uint64, tag = "6")]
    pub object_bytes: u64,
    /// The lag of the topic's slowest group or subscription, in records. None: it has none, or the lag is unknown.
    #[prost(uint64, optional, tag = "7")]
    pub lag_records: Option<u64>,
}
