//! `voter-addresses`: lets voters that have all moved find each other, although the membership has their old addresses.
//!
//! A wrong address is harmless: every raft message names the id of the node that it is for.

use std::collections::BTreeMap;
use std::sync::Arc;

use esker_net::Address;

use crate::raft::Voter;

/// Addresses by node name.
#[derive(Clone, Debug, Default)]
pub struct VoterAddresses(Arc<BTreeMap<String, String>>);

impl VoterAddresses {
    pub fn parse(entries: &[String]) -> Result<Self, String> {
        let mut addresses = BTreeMap::new();
        for entry in entries {
            let invalid = |reason: String| format!("voter-addresses: {entry:?}: {reason}");
            let (name, address) = entry.split_once('=').ok_or_else(|| invalid("expected NAME=HOST:PORT".to_owned()))?;
            address.parse::<Address>().map_err(|error| invalid(error.to_string()))?;
            if addresses.insert(name.to_owned(), address.to_owned()).is_some() {
                return Err(invalid(format!("{name} is listed twice")));
            }
        }
        Ok(Self(Arc::new(addresses)))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The voter at its configured address, if it has one.
    pub fn resolve(&self, voter: &Voter) -> Voter {
        Voter { name: voter.name.clone(), address: self.0.get(&voter.name).unwrap_or(&voter.address).clone() }
    }
}
