//! The leader's balancer, between the gateways that tell their load, the controller that moves partitions, and who asks for the plan.
//! Nothing of it is replicated.

use std::sync::Arc;
use std::time::Duration;

use esker_metadata_core::balance::Balancer;
use esker_metadata_core::plan::{self, Move};
use esker_metadata_core::{Command, NodeRef, State};
use esker_net::{Address, Pool, RpcError};
use esker_types::load::{AskLoad, GatewayLoad, Plan};
use esker_types::{ErrorCode, GatewayId, PartitionId, Role, SessionId, Time, opcode};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::nodes::address_of;
use crate::raft::machine::Applied;

/// For a gateway to tell. One that is slower says nothing this time.
const ANSWER: Duration = Duration::from_secs(1);

/// Clones are the same balancer.
#[derive(Clone)]
pub struct Balance {
    inner: Arc<Mutex<Memory>>,
    origin: Instant,
}

#[derive(Default)]
struct Memory {
    balancer: Balancer,
    /// Gateways were asked once since this node leads. Before that nobody knows whether numbers or loads should decide.
    heard: bool,
}

impl Default for Balance {
    fn default() -> Self {
        Self { inner: Arc::default(), origin: Instant::now() }
    }
}

impl Balance {
    fn now(&self) -> Time {
        Time(u64::try_from(self.origin.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// This node leads no more, or from now on.
    pub fn forget(&self) {
        *self.inner.lock() = Memory::default();
    }

    /// Asks all gateways that live for their load.
    pub async fn listen(&self, applied: &Applied, pool: &Pool) {
        let gateways: Vec<(GatewayId, Address)> = applied.read(|state| {
            let live = state.gateways().filter(|g| g.session.is_some_and(|id| state.session(id).is_some()));
            live.filter_map(|g| Some((g.id, address_of(state, NodeRef::Gateway(g.id))?))).collect()
        });
        let asked = gateways.iter().map(|(id, address)| async move { (*id, ask(pool, address).await) });
        let told = join_all(asked).await;
        let (now, mut memory) = (self.now(), self.inner.lock());
        for (gateway, load) in told {
            if let Some(load) = load {
                memory.balancer.tell(now, gateway, load);
            }
        }
        memory.heard = true;
    }

    /// See [`plan::expire_and_assign_by`].
    pub fn expire_and_assign(&self, state: &State, dead: &[SessionId]) -> Vec<Command> {
        let memory = self.inner.lock();
        plan::expire_and_assign_by(state, dead, |partition| memory.balancer.weight(partition))
    }

    /// The moves that should begin now, at most `room`, none of partitions that are `busy`.
    pub fn next(&self, state: &State, room: usize, busy: impl Fn(PartitionId) -> bool) -> Vec<Move> {
        let (now, mut memory) = (self.now(), self.inner.lock());
        if !memory.heard {
            return Vec::new();
        }
        let balancer = &mut memory.balancer;
        balancer.look(now, state);
        let mut moves = Vec::new();
        // Those that are under way may be thought out again: they come first, and are passed over.
        for (step, why) in balancer.decide(now, state, 4 * room.max(8)).moves {
            if moves.len() < room && !busy(step.partition) && balancer.allows(now, &step, &why) {
                balancer.began(now, &step, &why);
                moves.push(step);
            }
        }
        moves
    }

    /// For people.
    pub fn explain(&self, state: &State) -> Plan {
        self.inner.lock().balancer.explain(self.now(), state)
    }
}

/// None: it did not answer. An inner none: its version does not know the question.
async fn ask(pool: &Pool, gateway: &Address) -> Option<Option<GatewayLoad>> {
    match pool.ask::<GatewayLoad>(gateway, Role::Gateway, opcode::gateway::LOAD, &AskLoad {}, ANSWER).await {
        Ok(load) => Some(Some(load)),
        Err(RpcError::Remote(info)) if info.error_code() == Some(ErrorCode::UnknownOpcode) => Some(None),
        Err(error) => {
            tracing::debug!(%gateway, %error, "a gateway did not report its load");
            None
        }
    }
}
