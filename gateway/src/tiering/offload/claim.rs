use std::time::Duration;

use esker_types::backoff::Backoff;

use super::{Bucket, RETRY_MIN};
use crate::gateway::Gateway;

/// Returns when the bucket is known to be this cluster's, at this incarnation. Until then nothing may be written.
/// A read-only cluster claims nothing.
pub(super) async fn claimed(gateway: &Gateway, bucket: &Bucket) {
    if bucket.store.is_read_only() {
        return tracing::info!(bucket = bucket.store.location().describe(), "read-only: new segments stay on bookies");
    }
    let mut pause = Backoff::new(RETRY_MIN, gateway.config.objects.retry_max.0.max(Duration::from_millis(1)));
    let mut told = None;
    loop {
        let reason = match bucket.ours(gateway.cluster.incarnation(), gateway.cluster.boot).await {
            Ok(()) => break,
            Err(reason) => reason,
        };
        // A reason is told once, however often it is met.
        if told.as_ref() != Some(&reason) {
            tracing::warn!(reason, "cannot use the bucket yet; segments stay on bookies");
            told = Some(reason);
        }
        gateway.telemetry.metrics.offload_failures.inc();
        tokio::time::sleep(pause.take()).await;
    }
    tracing::info!(bucket = bucket.store.location().describe(), "closed segments go to the bucket");
}
