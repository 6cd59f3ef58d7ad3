//! Forwarded batches at their leader, which can be the entry gateway itself.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use esker_bookie_core::wire::Omitted;
use esker_gateway_core::relay::Attempt;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::write::append::{self, Terms};
use esker_net::BoxFuture;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, PartitionId};
use esker_wire::batch::{BATCH_HEADER_LEN, Batch};
use futures_util::FutureExt;
use parking_lot::Mutex;

use super::wire::Append;
use crate::listeners::kafka::appended::Appended;

/// Of one client connection.
#[derive(Default)]
pub(super) struct Intake {
    /// By partition, the round of a misdirected batch. Later batches of that round would overtake its resend (Z7).
    rejected: Mutex<HashMap<u64, u64>>,
}

impl Intake {
    /// Submits the batch, and returns the wait for its result.
    pub async fn append(
        &self,
        gateway: &Arc<Gateway>,
        request: Append,
        payload: Bytes,
    ) -> BoxFuture<'static, Appended> {
        let Append { partition, round, .. } = request;
        if self.rejected.lock().get(&partition) == Some(&round) {
            return failed(ErrorCode::NotOwner, "an earlier batch was rejected");
        }
        submit(gateway, request, payload).await.unwrap_or_else(|error| {
            if attempt(Some(&error)) == Attempt::Misdirected {
                self.rejected.lock().insert(partition, round);
            }
            std::future::ready(Appended::failed(error)).boxed()
        })
    }
}

async fn submit(
    gateway: &Arc<Gateway>,
    request: Append,
    mut batch: Bytes,
) -> Result<BoxFuture<'static, Appended>, ErrorInfo> {
    let Append { partition, oldest, transactional_id, joins, staged, omits_records, .. } = request;
    if omits_records {
        let whole = gateway
            .write
            .spool
            .stage
            .lock()
            .complete(&batch, &[Omitted { at: BATCH_HEADER_LEN as u32, id: staged.id }]);
        let verified = whole.and_then(|whole| Batch::verify(whole).ok());
        batch =
            verified.ok_or_else(|| ErrorInfo::new(ErrorCode::NotOwner, "the staged records are missing"))?.into_bytes();
    }
    let id = PartitionId(partition);
    let handle = gateway.storage.handles.get(id).filter(|handle| handle.news().is_ready() && !handle.news().deleted);
    // Nothing is waited for: the link's other partitions would wait too, and the entry gateway resends.
    let handle = handle.ok_or_else(|| gateway.cluster.not_owner(id, ErrorCode::NotOwner))?;
    let terms = Terms {
        oldest,
        transaction: transactional_id.map(|id| (id.into(), joins)),
        forwarded: false,
        staged: Some(staged),
    };
    let submitted = append::submit(&gateway.write, &handle, batch, terms).await.map_err(|refused| refused.error)?;
    let gateway = gateway.clone();
    Ok(Box::pin(async move {
        let (amount, appended) = (submitted.amount, Appended::wait(&gateway, &handle, submitted).await);
        if appended.error.is_none() {
            // The entry gateway counts the crossing.
            handle.counters(&gateway.telemetry.usage).located(amount);
        }
        appended
    }))
}

pub(super) fn attempt(error: Option<&ErrorInfo>) -> Attempt {
    match error.map(ErrorInfo::error_code) {
        None => Attempt::Stored,
        Some(Some(ErrorCode::NotOwner | ErrorCode::Recovering)) => Attempt::Misdirected,
        Some(Some(ErrorCode::Moved | ErrorCode::ShuttingDown)) => Attempt::Interrupted,
        Some(_) => Attempt::Failed,
    }
}

pub(super) fn failed(code: ErrorCode, message: &str) -> BoxFuture<'static, Appended> {
    std::future::ready(Appended::failed(ErrorInfo::new(code, message))).boxed()
}
