use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use esker_metadata_client::View;
use tokio_util::sync::CancellationToken;

use super::Bucket;

/// Between two looks for newer copies: a part of the grace, within these bounds.
const LOOK: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(60));
/// No metadata node makes copies.
const NONE: u64 = u64::MAX;

/// How new the copy of the metadata is from which the cluster could be rebuilt. Clones know the same.
#[derive(Clone, Debug, Default)]
pub(super) struct Copies {
    /// 0: nobody has looked yet.
    revision: Arc<AtomicU64>,
}

impl Copies {
    /// None: there are no copies, and nobody will need what they would name.
    pub fn revision(&self) -> Option<u64> {
        Some(self.revision.load(Ordering::Relaxed)).filter(|revision| *revision != NONE)
    }

    /// Looks until `cancel`. What can't be listed now stays as it was: an older copy holds more back.
    pub async fn follow(self, bucket: Bucket, view: View, grace: Duration, cancel: CancellationToken) {
        let look = async {
            loop {
                match oldest_needed(&bucket, &view).await {
                    Ok(newest) => self.revision.store(newest.unwrap_or(NONE), Ordering::Relaxed),
                    Err(error) => tracing::debug!(%error, "cannot list the metadata backups"),
                }
                tokio::time::sleep((grace / 4).clamp(LOOK.0, LOOK.1)).await;
            }
        };
        cancel.run_until_cancelled(look).await;
    }
}

/// The lowest revision that a restore would start from: that of the newest backup, or of the newest recovery point.
async fn oldest_needed(bucket: &Bucket, view: &View) -> Result<Option<u64>, esker_cache::Error> {
    let (incarnation, has_points) =
        view.read(|state| state.cluster().map_or((0, false), |row| (row.incarnation, row.recovery_point_ms > 0)));
    let backup = bucket.store.backed_up_revision(incarnation).await?;
    // Without a bound the newest point may never be replaced.
    let points = if has_points { bucket.store.points().await? } else { Vec::new() };
    let point = points.iter().find(|name| name.incarnation == incarnation).map(|name| name.revision);
    Ok(backup.into_iter().chain(point).min())
}
