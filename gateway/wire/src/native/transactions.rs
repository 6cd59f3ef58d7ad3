//! Requests of a transactional producer. The coordinator of a transactional id is the leader of one partition of
//! [`TRANSACTION_TOPIC`], by the same hash as for groups. Other gateways redirect the client to it.

use super::CommitOffsets;

/// The internal topic that holds the state of transactions. It is created when a client first looks up a coordinator.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";

/// `CALL_INIT_TRANSACTIONS`: fences the previous producer of a transactional id, and aborts its open transaction. The
/// response is [`super::InitializedProducer`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct InitTransactions {
    #[prost(string, tag = "1")]
    pub transactional_id: String,
    /// A transaction that is open for longer is aborted.
    #[prost(uint32, tag = "2")]
    pub timeout_ms: u32,
}

/// `CALL_END_TRANSACTION`, which is idempotent. The response is [`super::InitializedProducer`], with the id and epoch
/// for the next transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EndTransaction {
    #[prost(string, tag = "1")]
    pub transactional_id: String,
    #[prost(uint64, tag = "2")]
    pub producer_id: u64,
    #[prost(uint32, tag = "3")]
    pub epoch: u32,
    #[prost(bool, tag = "4")]
    pub commit: bool,
}

/// `CALL_COMMIT_IN_TRANSACTION`: offsets that are committed with the transaction. The group's coordinator responds with
/// [`super::Done`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CommitInTransaction {
    #[prost(string, tag = "1")]
    pub transactional_id: String,
    #[prost(uint64, tag = "2")]
    pub producer_id: u64,
    #[prost(uint32, tag = "3")]
    pub epoch: u32,
    /// Without a member: the id is empty and the epoch -1. The group may then have none.
    #[prost(message, optional, tag = "4")]
    pub commit: Option<CommitOffsets>,
}
