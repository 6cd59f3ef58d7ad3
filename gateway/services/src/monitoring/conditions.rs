//! What this gateway knows of that needs a person. What the other nodes know is asked by [`esker_gateway_data::cluster::round`].

use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::partition::Phase;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::storage::partition::Handle;
use esker_metadata_client::LOOK_EVERY;
use esker_metadata_core::PartitionRecord;
use esker_metadata_core::bucket::ahead_message;
use esker_metadata_core::conditions::{self, Cause, Code, Finding, Late, Stalls};
use esker_net::BoxFuture;
use esker_types::Severity;
use esker_types::condition::Spoken;
use tokio_util::sync::CancellationToken;

/// A batch that waits longer is not written.
const BATCH_WAITS: Duration = Duration::from_secs(10);
/// The oldest closed segment that the bucket should have and has not may be so old.
const BEHIND: Duration = Duration::from_secs(900);
/// A bucket that takes longer to respond does not delay the start: it is checked while the gateway runs.
const BUCKET_WAIT: Duration = Duration::from_secs(2);

/// Before the gateway accepts its first batch (R78).
pub async fn check_bucket(gateway: &Gateway) {
    if let Some(bucket) = &gateway.storage.bucket {
        // Offload repeats the check and logs its errors.
        let _ =
            tokio::time::timeout(BUCKET_WAIT, bucket.ours(gateway.cluster.incarnation(), gateway.cluster.boot)).await;
    }
    halt_if_ahead(gateway);
}

fn halt_if_ahead(gateway: &Gateway) -> Option<Finding> {
    let backup = match &gateway.storage.bucket {
        Some(bucket) => bucket.guard.ahead(),
        None => gateway.cluster.view.read(|state| state.bucket_ahead().map(str::to_owned)),
    };
    gateway.admission.halt.set(backup.as_deref().map(ahead_message));
    backup.as_deref().map(conditions::bucket_ahead)
}

/// Looks each second, until `cancel`.
pub fn watch(gateway: Arc<Gateway>, cancel: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (mut late, mut stalls) = (Late::default(), Stalls::default());
        loop {
            let busy = gateway.storage.handles.busy();
            let mut found = look(&gateway, &busy, &mut late);
            found.extend(offline(&gateway, &busy, &mut stalls));
            found.extend(super::mirrors::findings(&gateway));
            gateway.telemetry.board.look("gateway", found);
            if cancel.run_until_cancelled(tokio::time::sleep(LOOK_EVERY)).await.is_none() {
                return;
            }
        }
    })
}

/// A task of its own, because it waits for bookies.
pub fn watch_damage(gateway: Arc<Gateway>, cancel: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let look = async {
            loop {
                gateway.telemetry.board.look("damage", esker_gateway_data::read::damage::findings(&gateway.read).await);
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        cancel.run_until_cancelled(look).await;
    })
}

/// Also finds a partition that metadata assigns to this gateway and that no shard has loaded.
fn offline(gateway: &Gateway, busy: &[Arc<Handle>], stalls: &mut Stalls) -> Vec<Finding> {
    let (now, session, view) = (gateway.clock.now(), gateway.cluster.session(), &gateway.cluster.view);
    let is_ours = |p: &&Arc<PartitionRecord>| p.owner.as_ref().is_some_and(|owner| Some(owner.session) == session);
    let assigned: Vec<_> = view.read(|state| {
        let mut ids: Vec<_> =
            busy.iter().filter_map(|handle| state.partition(handle.id)).filter(is_ours).map(|p| p.id).collect();
        ids.sort_unstable();
        let led = session.map_or(0, |session| state.led_by(session));
        let are_all_loaded = ids.len() == busy.len() && led == gateway.storage.handles.count();
        if are_all_loaded { ids } else { state.partitions().filter(is_ours).map(|p| p.id).collect() }
    });
    let waiting = assigned.into_iter().filter_map(|id| {
        let Some(handle) = gateway.storage.handles.get(id) else { return Some((id, Cause::NotLoaded, 0)) };
        let news = handle.news();
        let cause = match news.phase {
            Phase::Idle => Cause::NotLoaded,
            Phase::Recovering { .. } => Cause::Recovering,
            Phase::Stopped { .. } => Cause::Stopped,
            Phase::Ready { .. } => handle.waits(now).map(|_| Cause::Unacked)?,
        };
        Some((id, cause, news.high_watermark))
    });
    let stalled = stalls.look(now, waiting);
    gateway.telemetry.metrics.offline_partitions.set(stalled.len() as i64);
    view.read(|state| conditions::offline(state, Some(&gateway.config.node_name), &stalled))
}

fn look(gateway: &Gateway, busy: &[Arc<Handle>], late: &mut Late) -> Vec<Finding> {
    let (name, metrics) = (gateway.config.node_name.as_str(), &gateway.telemetry.metrics);
    let mut found = Vec::new();
    let waits = busy.iter().filter_map(|handle| handle.waits(gateway.clock.now()));
    let stuck: Vec<Duration> = waits.filter(|wait| *wait >= BATCH_WAITS).collect();
    if let Some(longest) = stuck.iter().max() {
        let (count, longest) = (stuck.len(), Spoken(*longest));
        let what = format!("batches of {count} partitions of {name} are not written, the oldest for {longest}");
        found.push(
            Finding::new(Code::WritesBlocked, name, what).next("Start the bookies that are down, or check their disks"),
        );
    }
    if gateway.admission.throttle.slows() {
        found.push(Finding::new(Code::Throttling, name, format!("{name} is throttling producers")));
    }
    let behind = Duration::from_secs(metrics.offload_backlog_age_seconds.get().unsigned_abs());
    if behind >= BEHIND {
        let what = format!("{name} has a segment that has waited for {}", Spoken(behind));
        found.push(Finding::new(Code::BucketBehind, name, what));
    }
    found.extend(halt_if_ahead(gateway));
    let bypassed = gateway.write.spool.bypassed().map(|cause| format!("{name} replicates directly: {cause}"));
    found.extend(bypassed.map(|what| Finding::new(Code::SpoolBypassed, name, what)));
    if let Some(bucket) = &gateway.storage.bucket {
        if bucket.guard.lacks_claim() {
            let what = format!("{name} does not find the claim in {}", bucket.store.location().describe());
            found.push(Finding::new(Code::BucketUnclaimed, name, what));
        }
        found.extend(bucket.store.refresh_failure().map(|cause| conditions::credentials_stale(name, &cause)));
        let stalled = bucket.reader.ssd_failure().map(|cause| format!("{name} cannot cache in {cause}"));
        found.extend(stalled.map(|what| Finding::new(Code::CacheStalled, name, what)));
        let keys = bucket.unexplained.lock();
        let what =
            keys.first().map(|first| format!("the metadata does not account for {first} ({} found)", keys.len()));
        found.extend(what.map(|what| Finding::new(Code::UnexplainedObjects, "cluster", what)));
    }
    let unreadable = gateway.storage.bucket.as_ref().map(|bucket| bucket.findings.all()).unwrap_or_default();
    metrics.unreadable_objects.set(unreadable.len() as i64);
    for all in unreadable.chunk_by(|a, b| a.partition == b.partition) {
        let worst = all.iter().find(|one| !one.is_redundant).unwrap_or(&all[0]);
        let more = if all.len() > 1 { format!(" (and {} more)", all.len() - 1) } else { String::new() };
        let finding = Finding::new(Code::ObjectUnreadable, &worst.name, format!("{worst}{more}")).next(worst.advice());
        found.push(if worst.is_redundant { finding.severity(Severity::Warn) } else { finding });
    }
    found.extend(gateway.cluster.view.read(|state| super::restored::no_passwords(&gateway.config, state)));
    let (answered, slow) = metrics.answered();
    if late.look(answered, slow) {
        let what = format!("the p99 produce latency at {name} is above 1 s");
        found.push(Finding::new(Code::AppendsSlow, name, what));
    }
    found
}
