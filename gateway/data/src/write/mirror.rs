//! The way of mirrored batches from a listener to their shard.

use std::sync::Arc;

use esker_gateway_core::partition::Mirrored;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use tokio::sync::oneshot;

use super::WritePath;
use super::append::{Submitted, admit, room};
use super::shard::Control;
use crate::storage::partition::Handle;
use crate::telemetry::usage::Amount;

/// Applies the same limits as to produced batches. Requests of one caller arrive in the order of its calls.
pub async fn submit(path: &WritePath, handle: &Arc<Handle>, mirrored: Mirrored) -> Result<Submitted, ErrorInfo> {
    let stopping = || ErrorInfo::new(ErrorCode::ShuttingDown, "the gateway is stopping");
    let (bytes, records) = (mirrored.bytes(), mirrored.records());
    if !mirrored.is_report() {
        admit(path, handle, bytes).await?;
        handle.passed.taken(bytes);
        path.metrics.appends.inc();
    }
    let room = room(path, handle, bytes).await.ok_or_else(stopping)?;
    let (reply, outcome) = oneshot::channel();
    let control = Control::MirrorAppend { handle: handle.clone(), mirrored, reply, room };
    match path.shards.tell(handle.id, control).await {
        true => Ok(Submitted { outcome, append_time_ms: -1, is_delayed: false, amount: Amount::new(bytes, records) }),
        false => Err(stopping()),
    }
}
