//! Cluster membership: this gateway's session, its copy of the metadata, and the leaders of partitions.

mod find;
pub mod keeper;
mod leaders;
pub mod load;
mod propose;
pub mod reborn;
pub mod round;

use std::sync::Arc;

use esker_metadata_client::{MetadataStore, View};
use esker_metadata_core::State;
use esker_net::Pool;
use esker_types::{BootId, PartitionId, SessionId};
use tokio::sync::watch;

pub use self::find::{addresses, owner_hint, unknown_topic};
use self::keeper::Registration;
pub use self::leaders::{Leader, LeaderApi};
use self::load::Meter;
use self::round::Round;
use crate::clock::Ages;
use crate::storage::partition::Handles;

pub struct Cluster {
    pub boot: BootId,
    pub view: View,
    pub store: Arc<dyn MetadataStore>,
    pub registration: watch::Receiver<Registration>,
    pub ages: Ages,
    pub handles: Arc<Handles>,
    /// Connections to other gateways.
    pub peers: Pool,
    /// Collects the conditions of all nodes.
    pub round: Round,
    /// Measures load for the controller.
    pub meter: Meter,
    /// Why this process cannot continue; see `Server::failed`.
    pub fault: watch::Sender<Option<String>>,
}

impl Cluster {
    /// For `/readyz`: what is missing, if anything.
    pub fn ready(&self) -> Result<(), String> {
        let session = self.session();
        let known = |session| self.view.read(|state| state.session(session).is_some());
        match session {
            Some(session) if known(session) => Ok(()),
            Some(_) => Err("the local copy of the metadata does not show this gateway's session yet".to_owned()),
            None => Err("this gateway has no session in the metadata quorum".to_owned()),
        }
    }

    /// Ours in metadata. None: it has ended, and there is no new one yet.
    pub fn session(&self) -> Option<SessionId> {
        self.registration.borrow().session
    }

    /// Of the cluster: how often it was rebuilt from its bucket.
    pub fn incarnation(&self) -> u8 {
        self.view.read(|state| state.cluster().map_or(0, |cluster| cluster.incarnation))
    }

    /// True if the partition's record in our view names our session.
    pub fn is_ours(&self, partition: PartitionId) -> bool {
        let session = self.session();
        let owner = |state: &State| state.partition(partition)?.owner.as_ref().map(|owner| owner.session);
        session.is_some() && self.view.read(owner) == session
    }
}
