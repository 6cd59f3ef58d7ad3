//! Calls that change what a cluster is made of: disks, members of the metadata quorum, the version of its formats.

pub use esker_types::voter::QuorumMember;

/// `CALL_REPLACE_BOOKIE`: the disk of a bookie that is down is gone for good. It may start with an empty one then, once, and never
/// again with the old one. Answered by [`super::Done`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReplaceBookie {
    #[prost(string, tag = "1")]
    pub name: String,
    /// Also if it may have records that fewer others have than an ack quorum.
    #[prost(bool, tag = "2")]
    pub force: bool,
}

/// `CALL_LIST_VOTERS`, answered by [`ListedVoters`] like the next two.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ListVoters {}

/// `CALL_ADD_VOTER`: answered when the node has caught up and votes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AddVoter {
    /// Internal address of a metadata node that runs and has no data.
    #[prost(string, tag = "1")]
    pub address: String,
}

/// `CALL_REMOVE_VOTER`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RemoveVoter {
    /// Name, address, or id in hexadecimal.
    #[prost(string, tag = "1")]
    pub member: String,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListedVoters {
    #[prost(message, repeated, tag = "1")]
    pub members: Vec<QuorumMember>,
}

/// `CALL_FINALIZE`: the cluster writes the newest formats that the gateway knows, if all nodes know them.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Finalize {
    /// This one at least, so that a gateway that was not upgraded does not call it done.
    #[prost(uint32, tag = "1")]
    pub version_min: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Finalized {
    #[prost(uint32, tag = "1")]
    pub version: u32,
}
