//! Status and flush requests. Any gateway accepts them, and forwards them to the one that takes the points.

use std::time::Duration;

use esker_cache_core::point::PointName;
use esker_gateway_data::cluster::LeaderApi;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::storage::bucket::Bucket;
use esker_metadata_core::feature;
use esker_types::error::ErrorInfo;
use esker_types::points::{FlushTicket, PointRequest, PointStatus};
use esker_types::{ErrorCode, SessionId, opcode};
use tokio::time::Instant;

use super::{max_age_ms, taker};

/// A flush request returns after this time at the latest, and the client repeats it with its ticket.
const POLL: Duration = Duration::from_secs(1);
const FORWARD_TIMEOUT: Duration = Duration::from_secs(5);

/// Ignores `request.max_age_ms`. `may_forward` is false for a request that was forwarded.
pub async fn request(gateway: &Gateway, request: PointRequest, may_forward: bool) -> Result<PointStatus, ErrorInfo> {
    let (cluster, refuse) = (&gateway.cluster, |code, message: &str| Err(ErrorInfo::new(code, message)));
    let Some(bucket) = &gateway.storage.bucket else {
        return refuse(ErrorCode::InvalidRequest, "this cluster has no bucket: set objects.url");
    };
    let (version, is_read_only, taker, max_age_ms) = cluster.view.read(|state| {
        (state.cluster().map_or(0, |cluster| cluster.version), state.is_read_only(), taker(state), max_age_ms(state))
    });
    if version < feature::RECOVERY_POINTS {
        let message = "recovery points need a newer format: upgrade every node, then run `esker cluster finalize`";
        return refuse(ErrorCode::NewerVersion, message);
    }
    if is_read_only {
        return refuse(ErrorCode::Precondition, "this cluster is a read-only restore: it writes no recovery points");
    }
    if let Some(session) = taker.filter(|taker| cluster.session() == Some(*taker)) {
        return Ok(PointStatus { max_age_ms, ..serve(gateway, bucket, session, request).await });
    }
    let forwarded = match taker.filter(|_| may_forward) {
        Some(taker) => {
            let api = LeaderApi::new(opcode::gateway::RECOVERY_POINT, FORWARD_TIMEOUT);
            cluster.ask_leader::<PointStatus>(taker, api, &request).await.map_err(|error| error.message)
        }
        None => Err("another gateway is taking over the recovery points".to_owned()),
    };
    let status = forwarded.unwrap_or_else(|reason| PointStatus {
        // No session has the id of the default ticket, so the next request starts the flush.
        ticket: request.flush.then(|| request.ticket.unwrap_or_default()),
        waits_for: format!("waiting: {reason}"),
        ..PointStatus::default()
    });
    Ok(PointStatus { max_age_ms, ..status })
}

async fn serve(gateway: &Gateway, bucket: &Bucket, session: SessionId, request: PointRequest) -> PointStatus {
    let mut ticket = None;
    if request.flush {
        let mut cut = 0;
        bucket.points.progress.send_modify(|progress| {
            let (next, known) = (progress.started + 1, request.ticket.filter(|ticket| ticket.session == session.0));
            cut = known.map_or(next, |ticket| ticket.cut.min(next));
            progress.wanted = Some((progress.wanted.map_or(cut, |(other, _)| other.max(cut)), Instant::now()));
        });
        let mut progress = bucket.points.progress.subscribe();
        let completed = async { progress.wait_for(|progress| progress.completed >= cut).await.is_ok() };
        if tokio::time::timeout(POLL, completed).await != Ok(true) {
            ticket = Some(FlushTicket { session: session.0, cut });
        }
    }
    let progress = bucket.points.progress.borrow().clone();
    let mut newest = progress.newest;
    if !request.flush {
        // Without a bound, this gateway may not have listed the points yet.
        let listed = tokio::time::timeout(POLL * 3, newest_point(gateway, bucket)).await;
        newest = newest.max(listed.ok().and_then(|listed| listed.ok()?));
    }
    let age = age_of(gateway, newest);
    PointStatus {
        max_age_ms: 0,
        taken_ms: age.and(newest).map(|name| name.taken.0),
        age_ms: age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        ticket,
        waits_for: progress.waits_for,
    }
}

/// Ignores later incarnations, from which this cluster has reclaimed the bucket.
pub(super) async fn newest_point(gateway: &Gateway, bucket: &Bucket) -> Result<Option<PointName>, esker_cache::Error> {
    let incarnation = gateway.cluster.incarnation();
    Ok(bucket.store.points().await?.into_iter().find(|name| name.incarnation <= incarnation))
}

/// None: there is no point of this incarnation. A point from the future, after a clock correction, is as old as it is early.
pub(super) fn age_of(gateway: &Gateway, newest: Option<PointName>) -> Option<Duration> {
    let name = newest.filter(|name| name.incarnation == gateway.cluster.incarnation())?;
    Some(Duration::from_millis(gateway.clock.wall_ms().abs_diff(name.taken.0)))
}
