//! The requests on a relay link. RELAY has only a payload: a Kafka request, or its response.

use esker_gateway_core::spool::Staged;

/// APPEND. The payload is a batch that the entry gateway has authorized and validated.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Append {
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    #[prost(uint64, tag = "2")]
    pub round: u64,
    #[prost(bool, tag = "3")]
    pub oldest: bool,
    #[prost(string, optional, tag = "4")]
    pub transactional_id: Option<String>,
    /// The batch adds its partition to the transaction.
    #[prost(bool, tag = "5")]
    pub joins: bool,
    #[prost(message, required, tag = "6")]
    pub staged: Staged,
    /// The payload is only the header, because the records are staged at the leader.
    #[prost(bool, tag = "7")]
    pub omits_records: bool,
}
