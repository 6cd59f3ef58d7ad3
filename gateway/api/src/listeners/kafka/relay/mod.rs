//! A shared address: the gateway that a connection reaches, its entry gateway, acts as whichever broker the client meant.
//!
//! It serves fetches as a leader or follower, [forwards](forward) produced batches, and [relays](route) the other requests for a
//! leader or coordinator. Each connection has its own link to each gateway that it needs, and [a session there](relayed).

mod forward;
mod intake;
mod relayed;
mod route;
mod share;
mod wire;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::relay::{RelayedClient, TransactionGate};
use esker_gateway_data::config::Rights;
use esker_gateway_data::security::auth::Principal;
use esker_gateway_data::write::shard::transfers::internal_address;
use esker_net::Rpc;
use esker_types::{Role, SessionId, opcode};
use parking_lot::Mutex;
use tokio::time::Instant;

pub use self::forward::{Forwarding, Patience};
pub use self::relayed::Relayed;
pub use self::route::Routed;
use super::listener::KafkaDoor;

const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// After a link failed to open, requests for that gateway fail at once for this long.
const RETRY: Duration = Duration::from_millis(250);

/// One client connection at its entry gateway.
pub struct Relay {
    door: Arc<KafkaDoor>,
    client: RelayedClient,
    links: Mutex<HashMap<SessionId, Arc<tokio::sync::Mutex<Slot>>>>,
    queues: Mutex<forward::Queues>,
    /// For the partitions that this gateway leads.
    intake: intake::Intake,
    share: Mutex<share::ShareRoute>,
}

#[derive(Default)]
struct Slot {
    link: Option<Arc<Link>>,
    failed_at: Option<Instant>,
}

struct Link {
    rpc: Rpc,
    transactions: Mutex<TransactionGate>,
}

impl Relay {
    pub fn new(door: Arc<KafkaDoor>, principal: &Principal) -> Arc<Self> {
        let client = RelayedClient {
            principal: principal.name.to_string(),
            generation: principal.generation,
            address: principal.from.to_string(),
            listener: door.listener.name.clone(),
            enforces_acls: principal.rights == Rights::Rules,
        };
        let (links, queues, intake, share) = Default::default();
        Arc::new(Self { door, client, links, queues, intake, share })
    }

    /// None: the gateway cannot be reached.
    async fn link(&self, gateway: SessionId) -> Option<Arc<Link>> {
        let slot = self.links.lock().entry(gateway).or_default().clone();
        let mut slot = slot.lock().await;
        slot.link.take_if(|link| link.rpc.is_closed());
        if slot.link.is_none() && slot.failed_at.is_none_or(|at| at.elapsed() >= RETRY) {
            let opened = self
                .open(gateway)
                .await
                .inspect_err(|reason| tracing::debug!(%gateway, reason, "cannot open a relay link"));
            self.door.gateway.telemetry.metrics.kafka_relay_failures.inc_by(opened.is_err().into());
            *slot = Slot { failed_at: opened.is_err().then(Instant::now), link: opened.ok().map(Arc::new) };
            self.door.gateway.cluster.view.read(|state| self.links.lock().retain(|id, _| state.session(*id).is_some()));
        }
        slot.link.clone()
    }

    async fn open(&self, gateway: SessionId) -> Result<Link, String> {
        let cluster = &self.door.gateway.cluster;
        let address = internal_address(&cluster.view, gateway).ok_or("it has left the cluster")?;
        let rpc = Rpc::without_pushes(
            cluster.peers.network().connect(&address, Role::Gateway).await.map_err(|error| error.to_string())?,
        );
        rpc.ask::<()>(opcode::gateway::RELAY_OPEN, &self.client, OPEN_TIMEOUT)
            .await
            .map_err(|error| error.to_string())?;
        Ok(Link { rpc, transactions: Mutex::default() })
    }
}
