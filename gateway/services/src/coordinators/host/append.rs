use std::sync::Arc;

use esker_gateway_core::partition::Refusal;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::storage::partition::Handle;
use esker_gateway_data::write::append::{Terms, hand_on};
use esker_gateway_data::write::shard::Control;
use esker_metadata_core::deletion::Cause;
use esker_types::{ErrorCode, Offset, PartitionId};
use esker_wire::batch::Batch;
use tokio::sync::oneshot;

/// Where a batch begins that is committed, or why it may not be.
pub type Outcome = Result<Offset, Refusal>;

/// One batch through the path that all batches take.
pub async fn append(gateway: Arc<Gateway>, handle: Arc<Handle>, batch: Batch) -> Outcome {
    let stopping = || Refusal { code: ErrorCode::ShuttingDown, reason: "the gateway is stopping".to_owned() };
    if batch.bytes().len() > handle.rules().bytes_max as usize {
        let reason = format!("a change of state takes {} bytes, too many for one batch", batch.bytes().len());
        return Err(Refusal { code: ErrorCode::BatchTooLarge, reason });
    }
    let outcome = hand_on(&gateway.write, &handle, batch, Terms::default()).await.ok_or_else(stopping)?;
    match outcome.await {
        Ok(done) => done.map(|completed| completed.base_offset),
        Err(_) => Err(stopping()),
    }
}

/// Deletes the records before a snapshot. If that fails, the next snapshot deletes them.
pub async fn trim(gateway: Arc<Gateway>, partition: PartitionId, before: Offset) {
    let (reply, outcome) = oneshot::channel();
    let reason = Cause::Snapshot.into();
    gateway.write.shards.tell(partition, Control::DeleteRecords { partition, before, reason, reply }).await;
    if let Ok(Err(refusal)) = outcome.await {
        tracing::debug!(%partition, before, %refusal, "a state log keeps its start for now");
    }
}
