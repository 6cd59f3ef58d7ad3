//! Purges deleted topics at the end of their grace period. The live gateway with the lowest id does it; two at once are harmless.

use std::sync::Arc;
use std::time::Duration;

use esker_gateway_data::gateway::Gateway;
use esker_metadata_core::trash::{PurgeReason, PurgeTopic};
use esker_metadata_core::{BookieRecord, COMMANDS_MAX, State, TopicRecord};
use esker_net::BoxFuture;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::offload::is_chosen;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Bookies need this long to free the space of a purged topic and report it.
const SPACE_RETURNS: Duration = Duration::from_secs(30);

/// Runs until `cancel`.
pub fn run(gateway: Arc<Gateway>, cancel: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let purging = async {
            let mut frees_disks_from = Instant::now();
            loop {
                tokio::time::sleep(CHECK_EVERY).await;
                if is_chosen(&gateway) && purge_due(&gateway, Instant::now() >= frees_disks_from).await {
                    frees_disks_from = Instant::now() + SPACE_RETURNS;
                }
            }
        };
        cancel.run_until_cancelled(purging).await;
    })
}

/// Returns true if a topic was purged to free disk space.
async fn purge_due(gateway: &Gateway, may_free_disks: bool) -> bool {
    // This clock ignores a jump forward, as retention does.
    let now = gateway.cluster.ages.now().metadata;
    let frees_disks = |state: &State, topic: &TopicRecord| may_free_disks && fills_a_disk(gateway, state, topic);
    let mut due = gateway.cluster.view.read(|state| state.due_purges(now, |topic| frees_disks(state, topic)));
    if due.is_empty() {
        return false;
    }
    due.truncate(COMMANDS_MAX);
    let commands = due
        .iter()
        .filter_map(|(topic, reason)| Some(PurgeTopic { reason: *reason, ..topic.purge()? }))
        .map(Into::into)
        .collect();
    let results = match gateway.cluster.propose(commands).await {
        Ok((_, results)) => results,
        Err(error) => {
            tracing::debug!(reason = error.message, "cannot purge deleted topics yet");
            return false;
        }
    };
    let mut freed = false;
    for ((topic, reason), _) in due.iter().zip(results).filter(|(_, result)| result.is_ok()) {
        freed |= *reason == PurgeReason::DiskSpace;
        let what = format!("purge topic {} ({}): {}", topic.name, topic.id, reason.text());
        tracing::info!("{what}");
        if gateway.config.has_access_control() {
            gateway.security.audit.operation(&format!("Gateway:{}", gateway.config.node_name), "", &what);
        }
        gateway.telemetry.board.note(what);
    }
    freed
}

/// Whether the topic is on bookies alone, with a replica on a disk that is nearly full.
fn fills_a_disk(gateway: &Gateway, state: &State, topic: &TopicRecord) -> bool {
    if gateway.storage.bucket.is_some() && state.effective(topic).offload {
        return false;
    }
    let percent = u128::from(gateway.config.objects.evict_marks().from);
    let is_full = |bookie: &&Arc<BookieRecord>| {
        let reports = bookie.session.is_some() && bookie.disk_total > 0;
        reports && u128::from(bookie.disk_used) * 100 >= u128::from(bookie.disk_total) * percent
    };
    state.bookies().filter(is_full).any(|bookie| state.has_replica_on(topic, bookie.instance))
}
