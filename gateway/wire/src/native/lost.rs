//! The call that declares offsets lost whose objects are missing or corrupt.

use std::ops::Range;

use super::PartitionName;

/// `CALL_DECLARE_LOST`, to the leader: reads the objects of offsets [from, to) and lists those that are missing or corrupt.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct DeclareLost {
    #[prost(message, optional, tag = "1")]
    pub partition: Option<PartitionName>,
    #[prost(int64, tag = "2")]
    pub from: i64,
    /// Exclusive.
    #[prost(int64, tag = "3")]
    pub to: i64,
    /// Also declare the listed offsets lost. This cannot be undone.
    #[prost(bool, tag = "4")]
    pub accept_data_loss: bool,
}

impl DeclareLost {
    pub fn new(partition: PartitionName, offsets: Range<i64>, accept_data_loss: bool) -> Self {
        Self { partition: Some(partition), from: offsets.start, to: offsets.end, accept_data_loss }
    }
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct DeclaredLost {
    /// In offset order.
    #[prost(message, repeated, tag = "1")]
    pub ranges: Vec<UnreadableRange>,
    /// Set if the check is not finished: send the request again from this offset.
    #[prost(int64, optional, tag = "2")]
    pub next: Option<i64>,
}

/// Offsets [from, to) that neither the bucket nor a bookie can serve.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct UnreadableRange {
    #[prost(int64, tag = "1")]
    pub from: i64,
    #[prost(int64, tag = "2")]
    pub to: i64,
    /// The key of the object or manifest page.
    #[prost(string, tag = "3")]
    pub object: String,
    /// False: it exists and is corrupt.
    #[prost(bool, tag = "4")]
    pub missing: bool,
}

impl UnreadableRange {
    pub fn new(offsets: Range<i64>, object: String, missing: bool) -> Self {
        Self { from: offsets.start, to: offsets.end, object, missing }
    }
}
