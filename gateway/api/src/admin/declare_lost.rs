//! Declares offsets lost whose object or manifest page is missing or corrupt, so that consumers read past them. The leader checks
//! the store itself first: an offset that is readable, or that bookies or another object still have, is never declared lost (R82).

use std::ops::Range;
use std::time::Duration;

use esker_cache_core::select::{Held, given_up, uncovered};
use esker_gateway_data::read::{Checker, Depth};
use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::DataLoss;
use esker_metadata_core::rights::Operation;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::native::{DeclareLost, DeclaredLost, UnreadableRange};
use tokio::time::Instant;

use super::Caller;

/// After this long the response says where the client continues. Well below the client's timeout.
const CHECK_FOR: Duration = Duration::from_secs(1);
const RANGES_MAX: usize = 256;

pub async fn declare_lost(caller: Caller<'_>, request: DeclareLost) -> Result<DeclaredLost, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let (gateway, DeclareLost { from, to, accept_data_loss, .. }) = (caller.gateway, &request);
    let Some(bucket) = &gateway.storage.bucket else {
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, "this cluster has no bucket: objects.url is not set"));
    };
    if *from < 0 || from >= to {
        let message = format!("invalid offset range [{from}, {to}): the start must be at least 0 and below the end");
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, message));
    }
    let record = gateway.cluster.resolve(request.partition.as_ref(), |_| true).await?;
    let (partition, epoch) = (gateway.cluster.owned(record.id).await?.id, record.epoch);
    if !bucket.store.is_read_only() {
        // In the wrong bucket every object is missing.
        let ours = bucket.ours(gateway.cluster.incarnation(), gateway.cluster.boot).await;
        ours.map_err(|reason| ErrorInfo::new(ErrorCode::Precondition, reason))?;
    }
    let mut checker = Checker::new(&gateway.read, bucket, partition, Depth::Blocks);
    let (mut response, mut offset, until) = (DeclaredLost::default(), *from, Instant::now() + CHECK_FOR);
    while offset < *to {
        if Instant::now() >= until || response.ranges.len() >= RANGES_MAX {
            response.next = Some(offset);
            break;
        }
        let at = offset;
        let failed = |why: String| ErrorInfo::new(ErrorCode::Precondition, format!("cannot check offset {at}: {why}"));
        let checked = checker.step(at).await.map_err(|error| failed(error.to_string()))?;
        let Some(checked) = checked else { break };
        offset = checked.next;
        let Some(found) = checked.unreadable.filter(|found| found.offsets.start < *to) else { continue };
        // The scrub removes a manifest page once no record depends on it, and ends the condition.
        bucket.findings.add(found.clone());
        if found.is_redundant {
            continue;
        }
        let Some(info) = gateway.cluster.view.read(|state| state.partition_info(partition)) else { break };
        let record = info.record.clone();
        let search = bucket.substitutes(info, &found, gateway.cluster.incarnation(), until);
        let Some(held) = search.await.map_err(failed)? else {
            response.next = Some(at);
            break;
        };
        // The manifest can have been rebuilt, or the object restored, during the search.
        let again = checker.step(at).await.map_err(|error| failed(error.to_string()))?;
        if again.and_then(|checked| checked.unreadable).as_ref() != Some(&found) {
            offset = at;
            continue;
        }
        let offsets = found.offsets.start.max(*from)..found.offsets.end.min(*to);
        let lost = uncovered(offsets, given_up(&record).chain(held.iter().map(Held::offsets)));
        if let Some(other) = held.first().filter(|_| lost.is_empty() && !found.is_page) {
            let (key, offsets) = (other.place.key, other.offsets());
            let message = format!(
                "{found}, but the intact object {key} holds offsets {offsets:?}: restore the unreadable object, or save the \
                 records with `esker object dump --records` and remove {key} from the bucket"
            );
            return Err(ErrorInfo::new(ErrorCode::Precondition, message));
        }
        for Range { start: from, end: to } in lost {
            if *accept_data_loss {
                let principal = caller.principal.name.to_string();
                caller.propose(DataLoss { partition, epoch, from, to, principal }).await?;
                let (user, object) = (&*caller.principal.name, found.object.as_str());
                tracing::warn!(partition = found.name, from, to, object, user, "an operator declared offsets lost");
                bucket.findings.recheck.notify_one();
            }
            response.ranges.push(UnreadableRange::new(from..to, found.object.clone(), found.is_missing));
        }
        if found.is_page {
            bucket.findings.unrepaired.lock().remove(&partition);
            bucket.findings.doubt(partition);
        }
    }
    Ok(response)
}
