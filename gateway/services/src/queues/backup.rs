//! Backups of the subscriptions' state in the bucket. After a state log is lost, its machine starts from the newest backup, or
//! else from the start offsets in the metadata (S17).

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use esker_cache_core::groups::CopyName;
use esker_gateway_core::queue::{QueueMachine, Request, Response};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::storage::bucket::Bucket;
use esker_metadata_core::State;
use esker_net::BoxFuture;
use esker_types::{PartitionId, WallMs, checksum};
use futures_util::stream::{self, StreamExt};

use super::Queues;
use super::hosted::Hosted;
use crate::coordinators::backups::{self, CLASS, Keep};
use crate::tiering::offload::is_chosen;

/// The newest backups kept per partition: a recovery point that is still in progress needs one from before its cut.
const KEEP: usize = 4;
/// A restore uses a backup only if it is this much older than the point, since object stores date objects to the second.
const CLOCK_MARGIN_MS: i64 = 1_000;
const PARALLEL: usize = 8;

impl Queues {
    /// Backs up what has changed every `groups.copy-interval`, until cancelled.
    pub fn back_up(self, bucket: Bucket) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let gateway = &self.shared.gateway;
            let interval = gateway.config.groups.copy_interval.0;
            let backing_up = async {
                let mut swept_to = gateway.cluster.view.read(State::wall);
                while !interval.is_zero() && !bucket.store.is_read_only() {
                    tokio::time::sleep(interval).await;
                    let failures = self.back_up_all(&bucket).await;
                    self.shared.metrics.backup_failures.inc_by(failures.len() as u64);
                    if let Some(reason) = failures.first() {
                        tracing::warn!(
                            partitions = failures.len(),
                            reason,
                            "cannot back up subscriptions to the bucket"
                        );
                    }
                    match sweep(gateway, &bucket, swept_to).await {
                        Ok(to) => swept_to = to,
                        Err(reason) => {
                            tracing::debug!(reason, "cannot delete the backups of deleted subscriptions yet")
                        }
                    }
                }
            };
            self.shared.cancel.run_until_cancelled(backing_up).await;
        })
    }

    /// Returns one error for each partition that failed.
    async fn back_up_all(&self, bucket: &Bucket) -> Vec<String> {
        let hosted = self.all_hosted();
        if hosted.is_empty() {
            return Vec::new();
        }
        // Without a backup from before the newest recovery point, a restore would deliver and forward all retained records again.
        let point = match bucket.store.points().await {
            Ok(points) => points.into_iter().max(),
            Err(error) => return vec![error.to_string(); hosted.len()],
        };
        let as_of_ms = point.map(|point| point.taken.0.saturating_sub(CLOCK_MARGIN_MS).max(0).unsigned_abs());
        let keep =
            Keep { newest: KEEP, as_of: as_of_ms.and_then(|ms| UNIX_EPOCH.checked_add(Duration::from_millis(ms))) };
        let all: Vec<_> = hosted.into_iter().map(|one| self.back_up_one(bucket, one, keep)).collect();
        let results: Vec<Result<(), String>> = stream::iter(all).buffer_unordered(PARALLEL).collect().await;
        results.into_iter().filter_map(Result::err).collect()
    }

    async fn back_up_one(&self, bucket: &Bucket, hosted: Arc<Hosted>, keep: Keep) -> Result<(), String> {
        let gateway = &self.shared.gateway;
        // A partition that is loading or moving is backed up in the next round.
        let Ok(Response::Copy { bytes, .. }) = self.call(&hosted, Request::Copy).await else { return Ok(()) };
        let news = hosted.log.news();
        // Not a CRC-32C: a backup ends with its own, which gives all backups the same one.
        let version = Some((news.epoch, checksum::key(0, &bytes)));
        if !news.is_ready() || *hosted.backed_up.lock() == version {
            return Ok(());
        }
        let (partition, incarnation) = (hosted.log.id, gateway.cluster.incarnation());
        let name = CopyName { partition, incarnation, epoch: news.epoch, end: news.high_watermark };
        backups::write(gateway, bucket, name, bytes, keep).await?;
        *hosted.backed_up.lock() = version;
        self.shared.metrics.backups.inc();
        Ok(())
    }
}

/// Gives a machine whose log has a gap its newest usable backup.
pub async fn restore(gateway: &Gateway, partition: PartitionId, machine: &mut QueueMachine) -> Result<(), String> {
    // A restore writes an empty backup if all others are newer than its recovery point.
    let parse = |bytes: bytes::Bytes| match bytes.is_empty() {
        true => Ok(false),
        false => machine.restore(&bytes).map(|()| true).map_err(|error| error.to_string()),
    };
    match backups::newest(gateway, partition, parse).await.map_err(|error| error.to_string())? {
        Some((name, true)) => tracing::info!(%partition, %name, "restored subscriptions from their backup"),
        _ => tracing::warn!(%partition, "subscriptions have no backup and restart at their start offsets"),
    }
    Ok(())
}

/// Deletes the backups of state partitions that were deleted after `from` and a grace period ago. Returns how far it came.
async fn sweep(gateway: &Gateway, bucket: &Bucket, from: WallMs) -> Result<WallMs, String> {
    let grace = i64::try_from(gateway.config.objects.grave_grace.0.as_millis()).unwrap_or(i64::MAX);
    let to = WallMs(gateway.cluster.ages.now().metadata.0.saturating_sub(grace));
    let is_due = |state: &State| state.deleted_partitions().any(|row| row.deleted > from && row.deleted <= to);
    if is_chosen(gateway) && gateway.cluster.view.read(is_due) {
        bucket.ours(gateway.cluster.incarnation(), gateway.cluster.boot).await?;
        let listed = bucket.store.list_all(esker_cache_core::groups::GROUPS, CLASS).await;
        for object in listed.map_err(|error| error.to_string())? {
            let Ok(name) = object.key.parse::<CopyName>() else { continue };
            if gateway.cluster.view.read(|state| state.deleted(name.partition).is_some_and(|row| row.deleted <= to)) {
                bucket.store.delete(&object.key, CLASS).await.map_err(|error| error.to_string())?;
            }
        }
    }
    Ok(to.max(from))
}
