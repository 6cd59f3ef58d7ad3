//! The operator's way out when bookies are gone for good that alone had records of a partition: what is left is kept, the
//! rest declared lost, and the partition serves again.

use std::sync::Arc;
use std::time::Duration;

use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::damage::is_damaged;
use esker_gateway_data::security::auth::Resource;
use esker_gateway_data::storage::partition::Handle;
use esker_gateway_data::write::shard::Control;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{ClosedSegment, DataLoss, PartitionRecord, State};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Member, Offset};
use esker_wire::native::{ForceClose, ForceClosePlan, ForceClosed, GivenUp, PartitionName, PlanForceClose};
use tokio::sync::oneshot;

use super::{Caller, changes};

/// The segment is read from its first entry and copied where copies are missing; it goes on after this too.
const CLOSE_WAIT: Duration = Duration::from_secs(20);

/// What nobody who lives has, as far as metadata knows.
struct Loss {
    record: Arc<PartitionRecord>,
    /// Of the open segment that this owner can't recover: members that are silent or gone.
    open: Option<Vec<Member>>,
    closed: Vec<Arc<ClosedSegment>>,
}

pub async fn plan(caller: Caller<'_>, request: PlanForceClose) -> Result<ForceClosePlan, ErrorInfo> {
    let handle = owned(caller, request.partition.as_ref()).await?;
    let loss = Loss::of(caller.gateway, &handle).await?;
    Ok(caller.gateway.cluster.view.read(|state| ForceClosePlan {
        open_from: loss.open.as_ref().map(|_| loss.record.next_offset),
        open_missing: names(state, loss.open.as_deref().unwrap_or_default()),
        closed: loss.closed.iter().map(|s| loss.given_up(state, s)).collect(),
    }))
}

pub async fn force_close(caller: Caller<'_>, request: ForceClose) -> Result<ForceClosed, ErrorInfo> {
    let handle = owned(caller, request.partition.as_ref()).await?;
    if !request.accept_data_loss {
        let message = "a force-close loses records: set accept_data_loss when the operator has agreed";
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, message));
    }
    let gateway = caller.gateway;
    let Loss { record, open, closed } = Loss::of(gateway, &handle).await?;
    let (partition, epoch) = (record.id, record.epoch);
    if open.is_none() && closed.is_empty() {
        let message = "there is nothing to declare lost: live bookies have every record of the partition";
        return Err(ErrorInfo::new(ErrorCode::Precondition, message));
    }
    tracing::warn!(%partition, segments = closed.len(), ?open, "an operator is declaring records lost that no live bookie has");
    // Recorded first: the shard completes the close even if this request fails or times out.
    caller.audit_operation(format!(
        "force-close {}",
        gateway.cluster.view.read(|state| changes::partition(state, partition))
    ));
    let mut lost = None;
    for segment in closed {
        let (from, to) = (segment.base_offset.max(record.kept_from()), segment.end_offset);
        caller.propose(DataLoss { partition, epoch, from, to, principal: caller.principal.name.to_string() }).await?;
        lost = Some((from, to));
    }
    if let Some(gone) = open {
        let (reply, accepted) = oneshot::channel();
        gateway.write.shards.tell(partition, Control::ForceClose { partition, gone, reply }).await;
        match accepted.await {
            Ok(Ok(_)) => lost = Some(hole(gateway, &record).await?),
            Ok(Err(refusal)) => return Err(ErrorInfo::new(refusal.code, refusal.reason)),
            Err(_) => return Err(gateway.cluster.not_owner(partition, ErrorCode::Moved)),
        }
    }
    let (lost_from, lost_to) = lost.unwrap_or_default();
    Ok(ForceClosed { epoch: epoch.0, lost_from, lost_to })
}

async fn owned(caller: Caller<'_>, name: Option<&PartitionName>) -> Result<Arc<Handle>, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let record = caller.gateway.cluster.resolve(name, |_| true).await?;
    caller.gateway.cluster.owned(record.id).await
}

/// Waits for the end of the segment that was open in `before`; the range that was declared lost behind it.
async fn hole(gateway: &Gateway, before: &PartitionRecord) -> Result<(Offset, Offset), ErrorInfo> {
    let id = before.id;
    let closed = async {
        loop {
            let revision = gateway.cluster.view.revision();
            let now = gateway.cluster.view.read(|state| state.partition(id).cloned());
            match now {
                None => return Err(ErrorInfo::new(ErrorCode::TopicDeleted, "the topic was deleted meanwhile")),
                Some(now) if now.open_id() != before.open_id() => return Ok(now),
                Some(_) => drop(gateway.cluster.view.changed(revision).await),
            }
        }
    };
    let now = tokio::time::timeout(CLOSE_WAIT, closed).await.map_err(|_| {
        let message =
            "what is left of the open segment is still being copied; `esker segment list` shows when it is closed";
        ErrorInfo::new(ErrorCode::TimedOutUnknown, message)
    })??;
    let hole = now.lost.iter().rev().find(|lost| lost.to > before.next_offset);
    hole.map(|lost| (lost.from.max(before.next_offset), lost.to)).ok_or_else(|| {
        let message = "a bookie returned and the whole segment was recovered: nothing was declared lost";
        ErrorInfo::new(ErrorCode::Precondition, message)
    })
}

impl Loss {
    /// Includes closed segments whose running replicas are all damaged.
    async fn of(gateway: &Gateway, handle: &Handle) -> Result<Self, ErrorInfo> {
        let mut loss = Self::in_metadata(gateway, handle)?;
        let chain: Vec<_> = gateway.cluster.view.read(|state| state.chain(handle.id).cloned().collect());
        for row in chain {
            if !loss.closed.iter().any(|lost| lost.segment == row.segment) && is_damaged(&gateway.read, &row).await {
                loss.closed.push(row);
            }
        }
        loss.closed.sort_by_key(|row| row.base_offset);
        Ok(loss)
    }

    fn in_metadata(gateway: &Gateway, handle: &Handle) -> Result<Self, ErrorInfo> {
        let recovered = handle.news().is_ready();
        gateway.cluster.view.read(|state| {
            let record = state.partition(handle.id).cloned();
            let record = record.ok_or_else(|| ErrorInfo::new(ErrorCode::TopicDeleted, "the topic was deleted"))?;
            let open = record.open.as_ref().filter(|_| !recovered).map(|open| {
                open.members.iter().copied().filter(|member| state.live_member(*member).is_none()).collect()
            });
            let closed = state.unreadable(&record);
            Ok(Self { record, open, closed })
        })
    }

    fn given_up(&self, state: &State, segment: &ClosedSegment) -> GivenUp {
        GivenUp {
            from: segment.base_offset.max(self.record.kept_from()),
            to: segment.end_offset,
            bookies: names(state, &segment.holders),
        }
    }
}

fn names(state: &State, members: &[Member]) -> Vec<String> {
    let name = |member: &Member| match state.bookie(member.bookie) {
        Some(bookie) if bookie.instance == member.instance => bookie.name.clone(),
        Some(bookie) => format!("{} with its former disk", bookie.name),
        None => format!("bookie {}", member.bookie),
    };
    members.iter().map(name).collect()
}
