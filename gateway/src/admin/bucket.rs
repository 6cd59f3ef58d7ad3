use esker_cache_core::claim::Claim;
use esker_metadata_core::read_only::READ_ONLY_VERSION;
use esker_metadata_core::rights::Operation;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::native::{ReclaimBucket, ReclaimedBucket, SweepBucket, SweptBucket};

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

/// Takes the bucket back from a cluster that was restored from it.
pub async fn reclaim(caller: Caller<'_>, _: ReclaimBucket) -> Result<ReclaimedBucket, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let (cluster, invalid) = (&caller.gateway.cluster, |why: &str| ErrorInfo::new(ErrorCode::InvalidRequest, why));
    let bucket =
        caller.gateway.storage.bucket.as_ref().ok_or_else(|| invalid("this cluster has no bucket: set objects.url"))?;
    if bucket.store.is_read_only() {
        return Err(invalid("this cluster was restored with --read-only and cannot claim the bucket"));
    }
    if cluster.view.read(|state| state.cluster().is_none_or(|record| record.version < READ_ONLY_VERSION)) {
        let message =
            "reclaiming the bucket needs a newer format: upgrade every node, then run `esker cluster finalize`";
        return Err(ErrorInfo::new(ErrorCode::NewerVersion, message));
    }
    let mine = Claim { cluster: bucket.cluster, incarnation: cluster.incarnation(), by: cluster.boot };
    let previous = bucket.store.reclaim(&mine).await;
    let previous = previous.map_err(|error| ErrorInfo::new(ErrorCode::Precondition, error.to_string()))?;
    if let Some(holder) = previous {
        let what = format!("reclaim the bucket from incarnation {holder}");
        caller.note_event(&what);
        caller.audit_operation(what);
    }
    Ok(ReclaimedBucket::new(previous.map(u32::from)))
}
