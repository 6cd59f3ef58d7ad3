//! Calls that manage subscriptions.

use std::collections::BTreeMap;

use super::{KeyValue, Position};

/// The values of the header `esker.dead.cause` in the dead letters of a subscription.
pub const DEAD_LETTER_CAUSES: [&str; 3] = ["rejected", "delivery-limit", "lease-expired"];

/// The header of a dead letter that has the id of the original's topic.
pub const DEAD_LETTER_TOPIC_ID: &str = "__dlq.errors.esker.topic.id";

/// A redrive reads dead letters through the subscription `NAME.redrive.CAUSE`.
pub const REDRIVE_INFIX: &str = ".redrive.";

/// Whether a subscription only holds the position of a redrive. Its backlog includes the dead letters of other causes
/// and subscriptions.
pub fn is_redrive_position(name: &str) -> bool {
    let mut causes = name.split(REDRIVE_INFIX).skip(1).filter_map(|rest| rest.split('.').next());
    causes.any(|cause| DEAD_LETTER_CAUSES.contains(&cause))
}

/// `CALL_CREATE_SUBSCRIPTION`. If the subscription exists, it changes nothing.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct CreateSubscription {
    #[prost(string, tag = "1")]
    pub topic: String,
    /// Also the group id for ACLs and configs.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Group configs. They are set first.
    #[prost(message, repeated, tag = "3")]
    pub settings: Vec<KeyValue>,
    /// Required, and not an offset.
    #[prost(oneof = "Position", tags = "10, 11, 12, 13")]
    pub start: Option<Position>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct CreatedSubscription {
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    #[prost(bool, tag = "2")]
    pub existed: bool,
}

/// `CALL_ALTER_SUBSCRIPTION`: changes the configs of the group. The response is `Done`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct AlterSubscription {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(message, repeated, tag = "3")]
    pub set: Vec<KeyValue>,
    #[prost(string, repeated, tag = "4")]
    pub reset: Vec<String>,
    /// Reject a change that can make a subscription of this name on another topic discard records.
    #[prost(bool, tag = "5")]
    pub protect_others: bool,
}

/// `CALL_RESET_SUBSCRIPTION`: discards the acknowledgements and leases of a native subscription in some partitions.
/// The response is `Done`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct ResetSubscription {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(string, tag = "2")]
    pub name: String,
    /// The new start offsets, by partition. One outside the log is replaced by the nearest one inside.
    #[prost(btree_map = "uint32, int64", tag = "3")]
    pub starts: BTreeMap<u32, i64>,
}

/// Identifies a subscription. The request of `CALL_DESCRIBE_SUBSCRIPTION` and `CALL_DELETE_SUBSCRIPTION`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
#[non_exhaustive]
pub struct SubscriptionName {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(string, tag = "2")]
    pub name: String,
}

impl SubscriptionName {
    pub fn new(topic: &str, name: &str) -> Self {
        Self { topic: topic.to_owned(), name: name.to_owned() }
    }
}

/// `CALL_LIST_SUBSCRIPTIONS`: one page, in order of topics and names.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct ListSubscriptions {
    /// Empty: all topics.
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(message, optional, tag = "2")]
    pub after: Option<SubscriptionName>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct ListedSubscriptions {
    /// Without their configs.
    #[prost(message, repeated, tag = "1")]
    pub subscriptions: Vec<SubscriptionInfo>,
    #[prost(bool, tag = "2")]
    pub more: bool,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SubscriptionInfo {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(string, tag = "2")]
    pub name: String,
    /// `native`, `share` for a Kafka share group, or `timers` for the pending records of a timer topic.
    #[prost(string, tag = "3")]
    pub kind: String,
    /// `shared`, `key`, `failover` or `exclusive`.
    #[prost(string, tag = "4")]
    pub mode: String,
    #[prost(uint32, tag = "5")]
    pub partitions: u32,
    /// Empty: dead letters are dropped.
    #[prost(string, tag = "6")]
    pub dead_letter_topic: String,
    /// The effective configs. Requires DescribeConfigs on the group.
    #[prost(message, repeated, tag = "7")]
    pub settings: Vec<KeyValue>,
}

/// `CALL_SUBSCRIPTION_STATUS`: one page of partitions.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct GetSubscriptionStatus {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(string, tag = "2")]
    pub name: String,
    /// The first partition of the page.
    #[prost(uint32, tag = "3")]
    pub skip: u32,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SubscriptionStatus {
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<SubscriptionPartition>,
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// The state of a subscription in one partition. If the leader does not respond, the reason is `unavailable` and offsets are -1.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SubscriptionPartition {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// All records before this offset are acknowledged.
    #[prost(int64, tag = "2")]
    pub start_offset: i64,
    /// The high watermark.
    #[prost(int64, tag = "3")]
    pub end_offset: i64,
    /// Offsets that are not acknowledged, including those in flight.
    #[prost(uint64, tag = "4")]
    pub backlog: u64,
    /// Records that are leased to a consumer.
    #[prost(uint64, tag = "5")]
    pub in_flight: u64,
    /// Records that wait for redelivery.
    #[prost(uint64, tag = "6")]
    pub waiting: u64,
    /// Ordering keys with records that wait for an earlier one.
    #[prost(uint64, tag = "7")]
    pub blocked_keys: u64,
    #[prost(uint32, tag = "8")]
    pub consumers: u32,
    /// Age of the oldest unacknowledged record; 0 if there is none.
    #[prost(uint64, tag = "9")]
    pub oldest_age_ms: u64,
    /// Why no record is delivered now, for example `no-consumer`.
    #[prost(string, tag = "10")]
    pub reason: String,
    /// The reason with its values, and what to do.
    #[prost(string, tag = "11")]
    pub detail: String,
    /// This offset and all later ones were never delivered.
    #[prost(int64, tag = "12")]
    pub next_offset: i64,
}

impl SubscriptionPartition {
    pub fn is_available(&self) -> bool {
        self.end_offset >= 0
    }
}

/// The request of `CALL_SKIP_RECORDS` and `CALL_REDRIVE_RECORDS`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SubscriptionRecords {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(uint32, tag = "3")]
    pub partition: u32,
    /// A skip takes one offset, a redrive up to 10,000.
    #[prost(int64, repeated, tag = "4")]
    pub offsets: Vec<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SkippedRecords {
    /// 0: the record was already acknowledged.
    #[prost(uint64, tag = "1")]
    pub records: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct RedrivenRecords {
    /// Retention or compaction has removed these records.
    #[prost(int64, repeated, tag = "1")]
    pub gone: Vec<i64>,
    /// The subscription has too many records that wait for redelivery: send these again later.
    #[prost(int64, repeated, tag = "2")]
    pub deferred: Vec<i64>,
}
