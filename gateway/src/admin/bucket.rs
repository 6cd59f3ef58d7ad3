use esker_metadata_core::rights::Operation;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::native::{SweepBucket, SweptBucket};

use super::Caller;
use crate::security::auth::Resource;
use crate::tiering::offload::sweep_page;

/// One page of names; the client asks for the next.
pub async fn sweep(caller: Caller<'_>, request: SweepBucket) -> Result<SweptBucket, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let gateway = caller.gateway;
    let Some(bucket) = &gateway.storage.bucket else {
        let message = "this cluster has no bucket: set objects.url";
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, message));
    };
    let after = Some(request.after.as_str()).filter(|after| !after.is_empty());
    let swept = sweep_page(gateway, bucket, "", after, request.dry_run).await;
    let swept = swept.map_err(|reason| ErrorInfo::new(ErrorCode::Internal, reason))?;
    if !request.dry_run && swept.leaked > 0 {
        caller.audit_operation(format!("sweep {} unreferenced objects from the bucket", swept.leaked));
    }
    Ok(SweptBucket {
        listed: swept.listed,
        listed_bytes: swept.listed_bytes,
        leaked: swept.leaked,
        leaked_bytes: swept.leaked_bytes,
        names: swept.names,
        next: swept.next.unwrap_or_default(),
    })
}
