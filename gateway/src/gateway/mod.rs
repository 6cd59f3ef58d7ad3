//! What doors and services of one gateway share.

mod allowance;
mod find;
mod forwarding;
mod propose;
mod standing;

use std::net::SocketAddr;
use std::sync::Arc;

use esker_bookie_client::BookieClient;
use esker_metadata_client::{Board, MetadataStore, View};
use esker_metadata_core::State;
use esker_metadata_core::rights::{ANY_NAME, CLUSTER_NAME, Caller, Operation, ResourceKind};
use esker_net::Pool;
use esker_threads::Bulk;
use esker_types::{BootId, PartitionId, SessionId};
use tokio::sync::{Semaphore, watch};

pub use self::allowance::Allowance;
pub use self::find::{addresses, owner_hint, unknown_topic};
pub use self::standing::Standing;
use crate::asks::Asks;
use crate::audit::{Attempt, Audit};
use crate::auth::{Principal, Resource};
use crate::bucket::Bucket;
use crate::clock::{Ages, Clock};
use crate::config::{Config, Rights};
use crate::keeper::Registration;
use crate::load::Meter;
use crate::login::Passwords;
use crate::metrics::Metrics;
use crate::pace::Pace;
use crate::partition::Handles;
use crate::producer_ids::ProducerIds;
use crate::quotas::Quotas;
use crate::rate::Rate;
use crate::round::Round;
use crate::shard::Shards;
use crate::strangers::Strangers;
use crate::tail::TailCache;
use crate::throttle::Throttle;
use crate::unpacking::Unpacking;
use crate::usage::{Everywhere, Usage};

pub struct Gateway {
    pub config: Config,
    pub boot: BootId,
    pub clock: Clock,
    pub ages: Ages,
    pub view: View,
    pub store: Arc<dyn MetadataStore>,
    pub shards: Shards,
    pub handles: Arc<Handles>,
    pub tail: Arc<TailCache>,
    pub bookies: BookieClient,
    /// None: no bucket is configured.
    pub bucket: Option<Bucket>,
    /// Where replays run.
    pub replay_threads: Arc<Bulk>,
    /// Where the offload runs. Here, and not with it, so that uploads which it gives up at the stop are still taken back.
    pub offload_threads: Arc<Bulk>,
    /// Links to other gateways.
    pub peers: Pool,
    pub passwords: Passwords,
    pub quotas: Quotas,
    pub strangers: Strangers,
    pub audit: Audit,
    /// Moves when users or rules change.
    pub rights: watch::Sender<u64>,
    pub metrics: Metrics,
    pub registration: watch::Receiver<Registration>,
    /// Bytes of batches under way in the whole gateway (`append.total-inflight`).
    pub room: Arc<Semaphore>,
    pub unpacking: Unpacking,
    /// How fast compaction goes.
    pub pace: Pace,
    /// What needs a person, as far as this process knows; and what the others said when they were asked last.
    pub board: Board,
    pub round: Round,
    /// Slows producers down while the bucket does not take what it should and disks fill up.
    pub throttle: Throttle,
    /// Keeps producers to what this gateway was set (`append.rate-max`).
    pub rate: Rate,
    /// For the controller.
    pub meter: Meter,
    /// For people: who makes the traffic, here and at all gateways.
    pub usage: Arc<Usage>,
    pub everywhere: Everywhere,
    pub producer_ids: ProducerIds,
    pub asks: Asks,
    /// Why this process can't go on; see [`crate::Server::failed`].
    pub fault: watch::Sender<Option<String>>,
}

impl Gateway {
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

    /// May this client do that?
    pub fn allows(&self, principal: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        let (kind, name) = (resource.kind(), resource.name());
        !resource.is_kept(operation == Operation::Write)
            && self.judge(principal, operation, name, |state, caller| state.allows(caller, operation, kind, name))
    }

    /// The same for who wants to do it now: the audit notes a refusal.
    pub fn admits(&self, principal: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        let may = self.allows(principal, operation, resource);
        if !may {
            let what = format!("{operation:?} {:?} {}", resource.kind(), resource.name());
            self.audit.refused(&principal.name, principal.host(), &what);
        }
        may
    }

    /// Whether it may change users and rules: with a name those of its tenant that begin like this, else all.
    pub fn may_alter_rights(&self, principal: &Principal, name: Option<&str>) -> bool {
        let about = name.unwrap_or(CLUSTER_NAME);
        self.judge(principal, Operation::Alter, about, |state, caller| state.may_alter_rights(caller, name))
    }

    /// The tenant that it looks after, if that is all.
    pub fn tenant_ruled_by(&self, principal: &Principal) -> Option<String> {
        let caller = (&*principal.name, principal.host());
        let is_asked = principal.rights == Rights::Rules;
        is_asked.then(|| {
            self.view.read(|state| Some(state.tenant_ruled_by(Caller::new(&[caller.0], caller.1))?.to_owned()))
        })?
    }

    /// Whether there may be any resource of a kind with which it may.
    pub fn allows_some(&self, principal: &Principal, operation: Operation, kind: ResourceKind) -> bool {
        self.judge(principal, operation, ANY_NAME, |state, caller| state.allows_some(caller, operation, kind))
    }

    fn judge(
        &self,
        principal: &Principal,
        operation: Operation,
        name: &str,
        decide: impl FnOnce(&State, Caller<'_>) -> bool,
    ) -> bool {
        let decide = || self.view.read_within(|state| decide(state, Caller::new(&[&principal.name], principal.host())));
        match principal.rights {
            Rights::Rules => decide(),
            Rights::Observe => {
                if !decide() {
                    self.metrics.rights_observed.inc();
                    tracing::debug!(who = %principal.name, from = %principal.from, ?operation, name, "no rule allows it");
                }
                true
            }
            Rights::All | Rights::Auto => true,
        }
    }

    /// Counts, audits and logs a client certificate that did not authenticate.
    pub fn certificate_rejected(&self, listener: &str, from: SocketAddr, reason: &str) {
        self.metrics.logins_refused.inc();
        self.audit.login_refused(Attempt { door: listener, mechanism: "certificate", from: from.ip() }, None, reason);
    }

    /// Ends when the client's login does.
    pub async fn logged_out(&self, principal: &Principal) {
        let mut rights = self.rights.subscribe();
        while self.view.read(|state| principal.is_in(state)) {
            if rights.changed().await.is_err() {
                return;
            }
        }
    }

    /// True if the partition's record in our view names our session.
    pub fn is_ours(&self, partition: PartitionId) -> bool {
        let session = self.session();
        let owner = |state: &State| state.partition(partition)?.owner.as_ref().map(|owner| owner.session);
        session.is_some() && self.view.read(owner) == session
    }
}
