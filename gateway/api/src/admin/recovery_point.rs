//! The bound on the recovery point, its status, and flushes.

use esker_gateway_data::security::auth::Resource;
use esker_gateway_services::tiering::points;
use esker_metadata_core::SetRecoveryPoint;
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::points::{PointRequest, PointStatus};

use super::Caller;

pub async fn call(caller: Caller<'_>, request: PointRequest) -> Result<PointStatus, ErrorInfo> {
    let changes = request.flush || request.max_age_ms.is_some();
    caller.demand(if changes { Operation::Alter } else { Operation::Describe }, Resource::Cluster)?;
    if let Some(max_age_ms) = request.max_age_ms.filter(|_| caller.gateway.storage.bucket.is_some()) {
        caller.propose(SetRecoveryPoint { max_age_ms }).await?;
    }
    let status = points::request(caller.gateway, request, true).await?;
    if request.flush && request.ticket.is_none() {
        caller.audit_operation("flush the cluster to the bucket".to_owned());
    }
    Ok(status)
}
