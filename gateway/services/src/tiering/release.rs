//! Ends the grace period of deleted records. The live gateway with the lowest id proposes it, and the state machine checks it.

use std::sync::Arc;
use std::time::Duration;

use esker_cache::Location;
use esker_gateway_data::gateway::Gateway;
use esker_metadata_core::deletion::{AdvanceClock, ForgetPurged, GAP_MS, ReleaseRecords};
use esker_metadata_core::{COMMANDS_MAX, Command, State};
use esker_net::BoxFuture;
use esker_types::{AllRules, WallMs};
use tokio_util::sync::CancellationToken;

use super::offload::is_chosen;
use super::warnings::Warnings;

const INTERVAL_MAX: Duration = Duration::from_secs(30);
/// An unreachable bucket must not delay the next release.
const BUCKET_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until `cancel`.
pub fn run(gateway: Arc<Gateway>, cancel: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let releasing = async {
            let mut warnings = Warnings::default();
            loop {
                tokio::time::sleep(gateway.config.retention.interval.0.min(INTERVAL_MAX)).await;
                let is_ours = is_chosen(&gateway) && gateway.cluster.view.read(State::records_deletions);
                warnings.update(&gateway, is_ours);
                if is_ours {
                    release(&gateway).await;
                    forget_purged(&gateway).await;
                }
            }
        };
        cancel.run_until_cancelled(releasing).await;
    })
}

async fn release(gateway: &Gateway) {
    let (view, now) = (&gateway.cluster.view, gateway.cluster.ages.now().metadata);
    if now.0.saturating_sub(view.read(State::wall).0) > GAP_MS / 4 {
        propose(gateway, vec![AdvanceClock {}]).await;
    }
    propose(gateway, view.read(|state| state.due_releases::<AllRules>(now))).await;

    let mut early = view.read(|state| for_bookies(gateway, state, now));
    if let Some(free) = free_bytes_if_bucket_fills(gateway).await {
        early.extend(view.read(|state| state.releases_for_bucket(free)));
    }
    early.sort_by_key(|release| release.partition);
    early.dedup();
    let partitions = propose(gateway, early).await;
    if partitions > 0 {
        let what = "a disk has reached objects.evict-from: the grace period of deleted records ended early";
        tracing::warn!(partitions, "{what}");
        gateway.telemetry.board.note(what.to_owned());
    }
}

fn for_bookies(gateway: &Gateway, state: &State, now: WallMs) -> Vec<ReleaseRecords> {
    let (objects, marks) = (&gateway.config.objects, gateway.config.objects.evict_marks());
    let patience = objects.share_wait.0 + 2 * gateway.config.retention.interval.0;
    let stalled_before = WallMs(now.0.saturating_sub(i64::try_from(patience.as_millis()).unwrap_or(i64::MAX)));
    let full = marks.excess(state).into_iter().filter_map(|(id, excess)| Some((state.bookie(id)?, excess)));
    full.flat_map(|(bookie, excess)| state.releases_for_bookie::<AllRules>(bookie, excess, stalled_before)).collect()
}

/// The free space of a `file://` bucket whose disk has reached `objects.evict-from`.
async fn free_bytes_if_bucket_fills(gateway: &Gateway) -> Option<u64> {
    let Location::File { dir } = gateway.storage.bucket.as_ref()?.store.location().clone() else { return None };
    let disk = tokio::task::spawn_blocking(move || rustix::fs::statvfs(dir)).await.ok()?.ok()?;
    let (used, free) = (u128::from(disk.f_blocks.saturating_sub(disk.f_bfree)), u128::from(disk.f_bavail));
    let is_full = used > 0 && used * 100 >= (used + free) * u128::from(gateway.config.objects.evict_from);
    is_full.then(|| disk.f_bavail.saturating_mul(disk.f_frsize))
}

async fn forget_purged(gateway: &Gateway) {
    let any = |backed_up| gateway.cluster.view.read(|state| !state.forgettable_partitions(backed_up).is_empty());
    let mut backed_up = u64::MAX;
    if let Some(bucket) = gateway.storage.bucket.as_ref().filter(|_| any(backed_up)) {
        let listed = bucket.store.backed_up_revision(gateway.cluster.incarnation());
        let Ok(Ok(revision)) = tokio::time::timeout(BUCKET_TIMEOUT, listed).await else { return };
        backed_up = revision.unwrap_or(backed_up);
    }
    if any(backed_up) {
        propose(gateway, vec![ForgetPurged { backed_up }]).await;
    }
}

/// Returns the number of commands that were applied. The next check finds the others again.
async fn propose(gateway: &Gateway, commands: Vec<impl Into<Command>>) -> usize {
    let (commands, mut applied) = (commands.into_iter().map(Into::into).collect::<Vec<Command>>(), 0);
    for chunk in commands.chunks(COMMANDS_MAX) {
        match gateway.cluster.propose(chunk.to_vec()).await {
            Ok((_, results)) => applied += results.iter().flatten().count(),
            Err(error) => {
                tracing::debug!(reason = error.message, "cannot release deleted records yet");
                break;
            }
        }
    }
    applied
}
