use std::sync::Arc;
use std::time::Duration;

use esker_gateway_data::read::{ReadSource, find_position, outside};
use esker_gateway_data::security::auth::Resource;
use esker_gateway_data::storage::partition::Handle;
use esker_gateway_data::write::shard::Control;
use esker_metadata_core::CleanupPolicy;
use esker_metadata_core::deletion::{Cause, Reason};
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Offset};
use esker_wire::native;
use tokio::sync::oneshot;

use super::{Caller, changes, producers};

const READY_WAIT: Duration = Duration::from_secs(5);

pub async fn init_producer(
    caller: Caller<'_>,
    request: native::InitProducer,
) -> Result<native::InitializedProducer, ErrorInfo> {
    producers::authorize_idempotent(caller)?;
    // Partitions learn of a higher epoch from the batches that carry it: raising it needs no one else.
    let raised =
        i16::try_from(request.epoch).ok().and_then(|epoch| epoch.checked_add(1)).filter(|_| request.producer_id != 0);
    if let Some(epoch) = raised {
        return Ok(native::InitializedProducer {
            producer_id: request.producer_id,
            epoch: epoch.unsigned_abs().into(),
        });
    }
    let producer_id = caller.gateway.write.producer_ids.next(&*caller.gateway.cluster.store).await?;
    Ok(native::InitializedProducer { producer_id, epoch: 0 })
}

pub async fn list_offsets(caller: Caller<'_>, request: native::ListOffsets) -> Result<native::LogOffsets, ErrorInfo> {
    let gateway = caller.gateway;
    let record = caller.resolve(request.partition.as_ref(), Operation::Describe).await?;
    let at = request.at.ok_or_else(|| ErrorInfo::new(ErrorCode::InvalidRequest, "the request names no position"))?;
    let handle = gateway.cluster.owned(record.id).await?;
    let news = gateway.cluster.recovered(&handle, READY_WAIT).await?;
    let found = find_position(&gateway.read, &handle, news, at).await?;
    let listed = native::ListedOffsets {
        offset: found.offset,
        timestamp_ms: found.timestamp_ms,
        log_start: news.log_start,
        high_watermark: news.high_watermark,
        epoch: news.epoch.0,
    };
    // The record above can be older than the recovery that declared a range lost.
    let record = gateway.cluster.view.read(|state| state.partition(record.id).cloned()).unwrap_or(record);
    let lost = record.lost.iter().map(|lost| native::OffsetRange { from: lost.from, to: lost.to });
    Ok(native::LogOffsets::new(listed, lost.collect()))
}

pub async fn delete_records(
    caller: Caller<'_>,
    request: native::DeleteRecords,
    cause: Cause,
) -> Result<native::DeletedRecords, ErrorInfo> {
    let gateway = caller.gateway;
    let record = gateway
        .cluster
        .resolve(request.partition.as_ref(), |topic| caller.allows(Operation::Delete, Resource::Records(topic)))
        .await?;
    let handle = gateway.cluster.owned(record.id).await?;
    gateway.cluster.recovered(&handle, READY_WAIT).await?;
    let log_start = delete_before(caller, &handle, request.before_offset, cause).await?;
    Ok(native::DeletedRecords { log_start })
}

/// Deletes the records before an offset; -1 = all that there are. Gives where the log starts now.
pub async fn delete_before(
    caller: Caller<'_>,
    handle: &Arc<Handle>,
    offset: Offset,
    cause: Cause,
) -> Result<Offset, ErrorInfo> {
    let gateway = caller.gateway;
    let news = handle.news();
    let before = if offset == -1 { news.high_watermark } else { offset };
    let policy =
        gateway.cluster.view.read(|state| state.topic(handle.topic).map(|topic| state.effective(topic).cleanup_policy));
    let is_deleted = cause == Cause::Purge && before <= news.log_start;
    if policy == Some(CleanupPolicy::Compact) && !is_deleted {
        let reason = "a compacted topic keeps the newest record of each key: delete by tombstones, or set cleanup.policy=compact,delete";
        return Err(ErrorInfo::new(ErrorCode::PolicyViolation, reason));
    }
    if before < 0 || before > news.high_watermark {
        return Err(outside(&gateway.read, &ReadSource::leader(handle), before, news).await);
    }
    let reason = Reason::by(cause, &caller.principal.name);
    let (reply, outcome) = oneshot::channel();
    gateway.write.shards.tell(handle.id, Control::DeleteRecords { partition: handle.id, before, reason, reply }).await;
    match outcome.await {
        Ok(Ok(completed)) => {
            if before > news.log_start || cause == Cause::Purge {
                let verb = if cause == Cause::Purge { "purge" } else { "delete" };
                let name = gateway.cluster.view.read(|state| changes::partition(state, handle.id));
                caller.audit_operation(format!("{verb} records of {name} before offset {before}"));
            }
            Ok(completed.base_offset)
        }
        Ok(Err(refusal)) => Err(ErrorInfo::new(refusal.code, refusal.reason)),
        Err(_) => Err(gateway.cluster.not_owner(handle.id, ErrorCode::Moved)),
    }
}
