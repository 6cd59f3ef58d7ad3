use esker_cache_core::claim::Claim;
use esker_gateway_data::security::auth::Resource;
use esker_gateway_services::tiering::offload::{Delete, Swept, sweep_page};
use esker_metadata_core::feature;
use esker_metadata_core::rights::Operation;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::native::{
    FindUnexplained, ReclaimBucket, ReclaimedBucket, SweepBucket, SweptBucket, UnexplainedObjects,
};

use super::Caller;

async fn page(caller: &Caller<'_>, after: &str, delete: Delete<'_>) -> Result<Swept, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let Some(bucket) = &caller.gateway.storage.bucket else {
        let message = "this cluster has no bucket: set objects.url";
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, message));
    };
    let swept = sweep_page(caller.gateway, bucket, "", (!after.is_empty()).then_some(after), delete).await;
    swept.map_err(|reason| ErrorInfo::new(ErrorCode::Internal, reason))
}

/// One page of names; the client asks for the next.
pub async fn unexplained(caller: Caller<'_>, request: FindUnexplained) -> Result<UnexplainedObjects, ErrorInfo> {
    let delete = if request.delete.is_empty() { Delete::Nothing } else { Delete::Unexplained(&request.delete) };
    let Swept { unexplained, next, .. } = page(&caller, &request.after, delete).await?;
    for object in unexplained.iter().filter(|_| !request.delete.is_empty()) {
        let what = format!("delete unexplained object {} with {}", object.key, object.contents);
        caller.note_event(&what);
        caller.audit_operation(what);
    }
    Ok(UnexplainedObjects::new(unexplained, next.unwrap_or_default()))
}

/// One page of names; the client asks for the next.
pub async fn sweep(caller: Caller<'_>, request: SweepBucket) -> Result<SweptBucket, ErrorInfo> {
    let swept = page(&caller, &request.after, if request.dry_run { Delete::Nothing } else { Delete::Garbage }).await?;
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

/// Takes the bucket back from a cluster that was restored from it, or restores a missing claim.
pub async fn reclaim(caller: Caller<'_>, _: ReclaimBucket) -> Result<ReclaimedBucket, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let (cluster, invalid) = (&caller.gateway.cluster, |why: &str| ErrorInfo::new(ErrorCode::InvalidRequest, why));
    let bucket =
        caller.gateway.storage.bucket.as_ref().ok_or_else(|| invalid("this cluster has no bucket: set objects.url"))?;
    if bucket.store.is_read_only() {
        return Err(invalid("this cluster was restored with --read-only and cannot claim the bucket"));
    }
    if cluster.view.read(|state| !state.supports(feature::READ_ONLY)) {
        let message =
            "reclaiming the bucket needs a newer format: upgrade every node, then run `esker cluster finalize`";
        return Err(ErrorInfo::new(ErrorCode::NewerVersion, message));
    }
    let mine = Claim { cluster: bucket.cluster, incarnation: cluster.incarnation(), by: cluster.boot };
    let stored = || cluster.view.read(|state| state.cluster().map(|row| (row.claim, row.bucket_ahead.clone())));
    let before = stored();
    let previous = bucket.reclaim(&mine).await;
    let previous = previous.map_err(|error| ErrorInfo::new(ErrorCode::Precondition, error))?;
    if previous.is_some() || stored() != before {
        let from = previous.map(|holder| format!(" from incarnation {holder}")).unwrap_or_default();
        let what = format!("reclaim the bucket{from}");
        caller.note_event(&what);
        caller.audit_operation(what);
    }
    Ok(ReclaimedBucket::new(previous.map(u32::from)))
}
