use std::sync::Arc;
use std::time::Duration;

use esker_gateway_data::gateway::Gateway;
use esker_metadata_core::conditions::{Code, Failures};
use esker_types::backoff::Backoff;
use tokio_util::sync::CancellationToken;

use super::{Bucket, RETRY_MIN};

/// Between two checks of a bucket that is in use. Every deletion has a check of its own.
const RECHECK: Duration = Duration::from_secs(60);
/// The same while the bucket must not be used.
const RECHECK_REFUSED: Duration = Duration::from_secs(2);

/// Stops offload when the claim disappears, and resumes it when the claim is back (R79).
pub(super) async fn watch(gateway: Arc<Gateway>, bucket: Bucket, cancel: CancellationToken) {
    let checks = async {
        let mut since = Duration::ZERO;
        loop {
            tokio::time::sleep(RECHECK_REFUSED).await;
            since += RECHECK_REFUSED;
            if since >= RECHECK || !bucket.guard.may_write() {
                since = Duration::ZERO;
                if let Err(reason) = bucket.ours(gateway.cluster.incarnation(), gateway.cluster.boot).await {
                    tracing::debug!(reason, "cannot confirm the bucket's claim");
                }
            }
        }
    };
    cancel.run_until_cancelled(checks).await;
}

/// Returns when the bucket is known to be this cluster's, at this incarnation. Until then nothing may be written.
/// A read-only cluster claims nothing.
pub(super) async fn claimed(gateway: &Gateway, bucket: &Bucket) {
    if bucket.store.is_read_only() {
        return tracing::info!(bucket = bucket.store.location().describe(), "read-only: new segments stay on bookies");
    }
    let mut pause = Backoff::new(RETRY_MIN, gateway.config.objects.retry_max.0.max(Duration::from_millis(1)));
    let (mut told, mut failures) = (None, Failures::default());
    loop {
        let reason = match bucket.ours(gateway.cluster.incarnation(), gateway.cluster.boot).await {
            Ok(()) => break,
            Err(reason) => reason,
        };
        let (now, config) = (gateway.clock.now(), &gateway.config);
        failures.failed(now, "the bucket's claim", Code::OffloadStalled, &reason);
        let found = failures.findings(now, config.stall_timeout.0, &config.node_name, ToString::to_string);
        gateway.telemetry.board.look("claim", found);
        // A reason is told once, however often it is met.
        if told.as_ref() != Some(&reason) {
            tracing::warn!(reason, "cannot use the bucket yet; segments stay on bookies");
            told = Some(reason);
        }
        gateway.telemetry.metrics.offload_failures.inc();
        let longest = if bucket.guard.lacks_claim() { RECHECK_REFUSED } else { Duration::MAX };
        tokio::time::sleep(pause.take().min(longest)).await;
    }
    gateway.telemetry.board.look("claim", None);
    tracing::info!(bucket = bucket.store.location().describe(), "closed segments go to the bucket");
}
