//! Calls that undo a mistake: a deleted topic, or a restore that took the bucket of a running cluster.

use std::ops::Range;

/// `CALL_LIST_DELETED_TOPICS`: one page of the deleted topics that are in their grace period, in order of ids.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct ListDeletedTopics {
    /// The last id of the previous page; empty for the first page.
    #[prost(bytes = "vec", tag = "1")]
    pub after: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct DeletedTopics {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<DeletedTopic>,
    /// Request another page.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// A deleted topic that can be undeleted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct DeletedTopic {
    /// Several deleted topics can have the same name.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub id: Vec<u8>,
    #[prost(uint32, tag = "3")]
    pub partitions: u32,
    /// Milliseconds since the Unix epoch.
    #[prost(int64, tag = "4")]
    pub deleted_ms: i64,
    /// End of the grace period, milliseconds since the Unix epoch.
    #[prost(int64, tag = "5")]
    pub purge_ms: i64,
}

/// `CALL_UNDELETE_TOPIC`. The response is `Done`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct UndeleteTopic {
    #[prost(string, tag = "1")]
    pub name: String,
    /// Empty: the most recently deleted topic of this name.
    #[prost(bytes = "vec", tag = "2")]
    pub topic_id: Vec<u8>,
    /// Empty: the topic keeps its name.
    #[prost(string, tag = "3")]
    pub new_name: String,
}

/// `CALL_PURGE_TOPIC`: ends the grace period of a deleted topic. The response is `Done`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct PurgeTopic {
    #[prost(string, tag = "1")]
    pub name: String,
    /// Can be empty if only one deleted topic has this name.
    #[prost(bytes = "vec", tag = "2")]
    pub topic_id: Vec<u8>,
}

/// `CALL_RECLAIM_BUCKET`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct ReclaimBucket {}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct ReclaimedBucket {
    /// The incarnation that held the bucket. None: the cluster already held it.
    #[prost(uint32, optional, tag = "1")]
    pub previous_holder: Option<u32>,
}

impl ListDeletedTopics {
    pub fn new(after: Vec<u8>) -> Self {
        Self { after }
    }
}

impl DeletedTopics {
    pub fn new(topics: Vec<DeletedTopic>, more: bool) -> Self {
        Self { topics, more }
    }
}

impl DeletedTopic {
    pub fn new(name: String, id: Vec<u8>, partitions: u32, grace_period_ms: Range<i64>) -> Self {
        Self { name, id, partitions, deleted_ms: grace_period_ms.start, purge_ms: grace_period_ms.end }
    }
}

impl UndeleteTopic {
    pub fn new(name: String, topic_id: Vec<u8>, new_name: String) -> Self {
        Self { name, topic_id, new_name }
    }
}

impl PurgeTopic {
    pub fn new(name: String, topic_id: Vec<u8>) -> Self {
        Self { name, topic_id }
    }
}

impl ReclaimedBucket {
    pub fn new(previous_holder: Option<u32>) -> Self {
        Self { previous_holder }
    }
}
