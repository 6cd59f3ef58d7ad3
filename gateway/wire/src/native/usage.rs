//! `CALL_USAGE`: who makes the traffic, and how much topics take up. Any gateway answers, and asks the others.

use esker_types::usage::Flow;

/// What the rows of an answer are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum UsageBy {
    /// All that the caller may see, with their sizes.
    Topic = 0,
    /// Those of which something passed lately, of topics that the caller may see.
    Partition = 1,
    Client = 2,
    Gateway = 3,
}

/// What passes now: an average over the last seconds.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GetUsage {
    #[prost(enumeration = "UsageBy", tag = "1")]
    pub by: i32,
    /// Topics that the cluster keeps for itself too.
    #[prost(bool, tag = "2")]
    pub internal: bool,
    /// Continues an answer that did not fit.
    #[prost(message, optional, tag = "3")]
    pub after: Option<UsageName>,
}

/// Whose it is. What does not belong to its kind is empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct UsageName {
    /// The topic, the user of a client that logged in, or the gateway.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// What a client calls itself.
    #[prost(string, tag = "3")]
    pub client: String,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Usage {
    /// In the order of their names.
    #[prost(message, repeated, tag = "1")]
    pub rows: Vec<UsageRow>,
    /// There is more behind the last one.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// Gateways that tell nothing, because they do not answer or are of an older version: what passes through them is missing.
    #[prost(string, repeated, tag = "3")]
    pub silent: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UsageRow {
    #[prost(message, required, tag = "1")]
    pub name: UsageName,
    #[prost(message, required, tag = "2")]
    pub flow: Flow,
    /// The owner of a partition, if it has one.
    #[prost(string, tag = "3")]
    pub gateway: String,
    /// Of a topic, or owned by a gateway.
    #[prost(uint32, tag = "4")]
    pub partitions: u32,
    /// Bytes of a topic on bookies, each counted once however many copies there are.
    #[prost(uint64, tag = "5")]
    pub bookie_bytes: u64,
    /// Bytes of a topic in the bucket, as they were before compression there. Most are on bookies too for a while.
    #[prost(uint64, tag = "6")]
    pub object_bytes: u64,
    /// Records of a topic that its slowest group has still to read. None: no group reads it, or that is not known.
    #[prost(uint64, optional, tag = "7")]
    pub lag_records: Option<u64>,
}
