//! A member of the metadata quorum, as its nodes and gateways tell of it.

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct QuorumMember {
    #[prost(fixed64, tag = "1")]
    pub node: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub address: String,
    /// False: it only follows, and does not count for a majority.
    #[prost(bool, tag = "4")]
    pub voter: bool,
    #[prost(bool, tag = "5")]
    pub leader: bool,
    /// Entries that it is behind the leader, if the leader was asked.
    #[prost(uint64, optional, tag = "6")]
    pub behind: Option<u64>,
}
