//! Requests that replace disks, change the members of the metadata quorum, and raise the cluster version.

pub use esker_types::voter::QuorumMember;

/// `CALL_REPLACE_BOOKIE`: declares the disk of a stopped bookie permanently lost. The bookie can then start once with
/// an empty disk, and never again with the old one. The response is [`super::Done`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReplaceBookie {
    #[prost(string, tag = "1")]
    pub name: String,
    /// Also if that can leave records with fewer replicas than the ack quorum.
    #[prost(bool, tag = "2")]
    pub force: bool,
}

/// `CALL_LIST_VOTERS`. The response is [`ListedVoters`], as for adding and removing a voter.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ListVoters {}

/// `CALL_ADD_VOTER`: responds when the node has caught up and votes.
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

/// `CALL_FINALIZE`: raises the cluster version to the gateway's newest one, if all nodes support it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Finalize {
    /// The lowest acceptable version, so that a gateway that was not upgraded does not report success.
    #[prost(uint32, tag = "1")]
    pub version_min: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Finalized {
    #[prost(uint32, tag = "1")]
    pub version: u32,
}
