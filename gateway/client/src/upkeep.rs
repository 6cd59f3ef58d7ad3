//! Disks, members of the metadata quorum, and the version of formats. A gateway of an older version answers `UnknownOpcode`.

use esker_types::opcode::client as op;
use esker_wire::native::{AddVoter, Done, Finalize, Finalized, ListVoters, ListedVoters, RemoveVoter, ReplaceBookie};

use crate::admin::Admin;
use crate::call::Call;
use crate::error::Error;

impl Admin {
    /// Declares the disk of a stopped bookie lost; see [`ReplaceBookie`].
    pub async fn replace_bookie(&self, name: &str, force: bool) -> Result<Done, Error> {
        let request = ReplaceBookie { name: name.to_owned(), force };
        self.change(Call::new("replace a bookie's disk", op::CALL_REPLACE_BOOKIE, &request).once()).await
    }

    pub async fn list_voters(&self) -> Result<ListedVoters, Error> {
        self.any(Call::new("list voters", op::CALL_LIST_VOTERS, &ListVoters {})).await
    }

    /// Adds the metadata node at `address` to the quorum. Returns when it has caught up, which can take longer than
    /// `call_timeout`.
    pub async fn add_voter(&self, address: &str) -> Result<ListedVoters, Error> {
        self.any(Call::new("add a voter", op::CALL_ADD_VOTER, &AddVoter { address: address.to_owned() }).once()).await
    }

    pub async fn remove_voter(&self, member: &str) -> Result<ListedVoters, Error> {
        let request = RemoveVoter { member: member.to_owned() };
        self.any(Call::new("remove a voter", op::CALL_REMOVE_VOTER, &request).once()).await
    }

    /// Finalizes an upgrade. Older releases cannot start afterwards.
    pub async fn finalize(&self, version_min: u32) -> Result<Finalized, Error> {
        self.any(Call::new("finalize", op::CALL_FINALIZE, &Finalize { version_min })).await
    }
}
