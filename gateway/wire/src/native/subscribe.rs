//! The `Subscribe` stream: one consumer of a subscription, for all partitions that the gateway leads.

use std::time::Duration;

/// Each side sends a frame at least this often. An empty `SUBSCRIBE_PARTITIONS` or `SUBSCRIBE_CREDIT` will do.
pub const SUBSCRIBE_HEARTBEAT: Duration = Duration::from_secs(1);
/// The gateway ignores credit that would raise a partition's unused credit above these.
pub const CREDIT_RECORDS_MAX: u32 = 100_000;
pub const CREDIT_BYTES_MAX: u64 = 64 << 20;

/// `SUBSCRIBE_OPEN`, the first frame from the client.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SubscribeOpen {
    #[prost(string, tag = "1")]
    pub topic: String,
    /// 16 bytes, or empty for the topic that has the name now.
    #[prost(bytes = "vec", tag = "2")]
    pub topic_id: Vec<u8>,
    #[prost(string, tag = "3")]
    pub subscription: String,
    /// 1 to 128 bytes, unique per consumer. Leases belong to the member and its principal, on any gateway.
    #[prost(string, tag = "4")]
    pub member: String,
}

/// The response to `SUBSCRIBE_OPEN`. It is sent again when these configs change.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SubscribeOpened {
    #[prost(enumeration = "DeliveryOrder", tag = "1")]
    pub order: i32,
    /// Leases can be renewed.
    #[prost(bool, tag = "2")]
    pub renew: bool,
}

/// Which records must be processed in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
#[non_exhaustive]
pub enum DeliveryOrder {
    Unordered = 0,
    Key = 1,
    Partition = 2,
}

/// `SUBSCRIBE_PARTITIONS`, pushed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SubscribePartitions {
    /// The stream now serves these partitions. Their credit is 0.
    #[prost(uint32, repeated, tag = "1")]
    pub gained: Vec<u32>,
    #[prost(uint32, repeated, tag = "2")]
    pub lost: Vec<u32>,
}

/// `SUBSCRIBE_CREDIT`, from the client. It has no response.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SubscribeCredit {
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<PartitionCredit>,
}

/// Is added to the unused credit of the partition.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct PartitionCredit {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    #[prost(uint32, tag = "2")]
    pub records: u32,
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
}

/// `SUBSCRIBE_DELIVER`, pushed. The payload is record batches, which can also hold records that are not leased.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SubscribeDelivery {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// Acknowledgements repeat it.
    #[prost(uint64, tag = "2")]
    pub delivery: u64,
    /// Ascending and disjoint. Each offset uses one record of credit.
    #[prost(message, repeated, tag = "3")]
    pub ranges: Vec<LeasedRange>,
    /// The byte credit that it used.
    #[prost(uint64, tag = "4")]
    pub charged: u64,
    #[prost(uint32, tag = "5")]
    pub lease_ms: u32,
}

/// Both offsets are inclusive.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct LeasedRange {
    #[prost(int64, tag = "1")]
    pub first: i64,
    #[prost(int64, tag = "2")]
    pub last: i64,
    /// 1 for the first delivery.
    #[prost(uint32, tag = "3")]
    pub delivery_count: u32,
}

/// `SUBSCRIBE_ACK`, from the client. The response is [`SubscribeAcked`], when the change is committed. `SUBSCRIBE_REVOKE`, pushed,
/// has the same fields: those leases have ended.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SubscribeAck {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// Applied in this order.
    #[prost(message, repeated, tag = "2")]
    pub ranges: Vec<AckedRange>,
}

/// Both offsets are inclusive.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct AckedRange {
    #[prost(uint64, tag = "1")]
    pub delivery: u64,
    #[prost(int64, tag = "2")]
    pub first: i64,
    #[prost(int64, tag = "3")]
    pub last: i64,
    #[prost(enumeration = "AckAction", tag = "4")]
    pub action: i32,
    /// For a nack: replaces the subscription's backoff.
    #[prost(uint64, optional, tag = "5")]
    pub delay_ms: Option<u64>,
    /// For a reject. The dead letter keeps the first 256 bytes.
    #[prost(string, tag = "6")]
    pub reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
#[non_exhaustive]
pub enum AckAction {
    Ack = 0,
    Nack = 1,
    Reject = 2,
    /// The application has not seen the record: the delivery is not counted.
    Release = 3,
    Renew = 4,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SubscribeAcked {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// Offsets that were not leased to the consumer. The others were applied.
    #[prost(message, repeated, tag = "2")]
    pub refused: Vec<super::OffsetRange>,
}
