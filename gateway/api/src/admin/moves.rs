//! Moving a partition to a gateway that somebody names: through the owner, and again if that comes to nothing.

use std::time::Duration;

use esker_gateway_data::cluster::{Leader, LeaderApi};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::security::auth::Resource;
use esker_gateway_data::write::shard::{Control, Moved};
use esker_metadata_core::GatewayRecord;
use esker_metadata_core::rights::Operation;
use esker_types::error::{ErrorClass, ErrorInfo};
use esker_types::moves::{MoveAnswer, MoveRequest};
use esker_types::{Epoch, ErrorCode, PartitionId, SessionId, opcode};
use esker_wire::native;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Caller, changes};

/// Longest time that a move may take before its outcome is called unknown; it goes on by itself.
const MOVE_TIMEOUT: Duration = Duration::from_secs(10);
const MOVE: LeaderApi = LeaderApi {
    opcode: opcode::gateway::MOVE,
    timeout: MOVE_TIMEOUT.saturating_add(Duration::from_secs(2)),
    not_sent: ErrorCode::NotOwner,
    no_response: ErrorCode::TimedOutUnknown,
};
const READY_WAIT: Duration = Duration::from_secs(5);
/// Pause before another try.
const RETRY: Duration = Duration::from_millis(50);

pub async fn move_partition(
    caller: Caller<'_>,
    request: native::MovePartition,
) -> Result<native::MovedPartition, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let gateway = caller.gateway;
    let record = caller.gateway.cluster.resolve(request.partition.as_ref(), |_| true).await?;
    let target = gateway.cluster.view.read(|state| state.gateway_by_name(&request.to).cloned());
    let target = target
        .ok_or_else(|| ErrorInfo::new(ErrorCode::UnknownNode, format!("there is no gateway named {:?}", request.to)))?;
    let name = |id| gateway.cluster.view.read(|state| state.gateway(id).map(|gateway| gateway.name.clone()));
    let from = record.owner.as_ref().and_then(|owner| name(owner.gateway)).unwrap_or_default();
    let moved = move_to(caller, record.id, &target).await?;
    let pause_us = u64::try_from(moved.pause.as_micros()).unwrap_or(u64::MAX);
    Ok(native::MovedPartition { epoch: moved.epoch.0, pause_us, from, to: request.to })
}

/// Moves a partition for a caller that has Alter on the cluster.
pub async fn move_to(caller: Caller<'_>, partition: PartitionId, target: &GatewayRecord) -> Result<Moved, ErrorInfo> {
    let gateway = caller.gateway;
    let moved = relocate(gateway, partition, session_of(gateway, target)?).await;
    let name = gateway.cluster.view.read(|state| changes::partition(state, partition));
    caller.audit_outcome(format!("move {name} to gateway {}", target.name), &moved);
    moved
}

fn session_of(gateway: &Gateway, target: &GatewayRecord) -> Result<SessionId, ErrorInfo> {
    let live = target.session.filter(|session| gateway.cluster.view.read(|state| state.session(*session).is_some()));
    let refuse = |why: &str| ErrorInfo::new(ErrorCode::InvalidRequest, format!("gateway {:?} {why}", target.name));
    match live {
        None => Err(refuse("is not running")),
        Some(_) if target.draining => Err(refuse("is draining")),
        Some(session) => Ok(session),
    }
}

/// Has the partition at `to`, wherever it is now. The balance of the cluster, a gateway that stops or another user may
/// move it at the same time, so what the record says is looked at after each try that fails.
pub async fn relocate(gateway: &Gateway, partition: PartitionId, to: SessionId) -> Result<Moved, ErrorInfo> {
    let partition = gateway.cluster.view.read(|state| state.placed_with(partition));
    let until = Instant::now() + MOVE_TIMEOUT;
    loop {
        let tried = try_once(gateway, partition, to).await;
        match tried {
            Err(error) if error.class() != ErrorClass::Fatal && Instant::now() < until => {
                tracing::debug!(%partition, reason = error.message, "not moved yet");
                tokio::time::sleep(RETRY).await;
            }
            settled => return settled,
        }
    }
}

async fn try_once(gateway: &Gateway, partition: PartitionId, to: SessionId) -> Result<Moved, ErrorInfo> {
    let record = gateway.cluster.view.read(|state| state.partition(partition).cloned());
    let record = record.ok_or_else(|| ErrorInfo::new(ErrorCode::TopicDeleted, "the topic was deleted meanwhile"))?;
    let owner = record.owner.as_ref().ok_or_else(|| gateway.cluster.not_owner(partition, ErrorCode::NotOwner))?;
    if owner.session == to {
        return Ok(Moved { epoch: record.epoch, pause: Duration::ZERO });
    }
    let Leader::Remote(leader) = gateway.cluster.leader(partition)? else {
        return move_here(gateway, partition, None, to).await;
    };
    let request = MoveRequest { partition: partition.0, epoch: record.epoch.0, to_session: to.0 };
    let answer: MoveAnswer = gateway.cluster.ask_leader(leader, MOVE, &request).await?;
    Ok(Moved { epoch: Epoch(answer.epoch), pause: Duration::from_micros(answer.pause_us) })
}

/// Hands over a partition that this gateway owns. Returns when the new owner is ready.
pub async fn move_here(
    gateway: &Gateway,
    partition: PartitionId,
    epoch: Option<Epoch>,
    to: SessionId,
) -> Result<Moved, ErrorInfo> {
    let handle = gateway.cluster.owned(partition).await?;
    let news = gateway.cluster.recovered(&handle, READY_WAIT).await?;
    if epoch.is_some_and(|epoch| epoch != news.epoch) {
        return Err(gateway.cluster.not_owner(partition, ErrorCode::FencedEpoch));
    }
    handle.queue.prepare_move().await;
    let (reply, moved) = oneshot::channel();
    gateway.write.shards.tell(partition, Control::Move { partition, to, reply }).await;
    match tokio::time::timeout(MOVE_TIMEOUT, moved).await {
        Ok(Ok(moved)) => {
            gateway.telemetry.metrics.moves.inc();
            gateway.telemetry.metrics.move_seconds.observe(moved.pause.as_secs_f64());
            Ok(moved)
        }
        Ok(Err(_)) => {
            let message = format!(
                "partition {partition} did not move: another move is in progress, or its leader could not hand it over yet"
            );
            Err(ErrorInfo::new(ErrorCode::Moved, message))
        }
        Err(_) => {
            let message =
                format!("partition {partition} was not ready at its new leader in time; check `esker partition list`");
            Err(ErrorInfo::new(ErrorCode::TimedOutUnknown, message))
        }
    }
}
