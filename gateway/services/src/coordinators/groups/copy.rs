//! Committed offsets are copied to the bucket: when records of a coordinator's log are lost for good, with all storage nodes
//! say, its groups go on from there.

use bytes::Bytes;
use esker_cache::Error;
use esker_cache_core::groups::CopyName;
use esker_gateway_core::groups::{Coordinator, Fetch, Fetched, Request, Response};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::storage::bucket::Bucket;
use esker_net::BoxFuture;
use esker_types::{Epoch, ErrorCode, PartitionId, checksum};
use esker_wire::batch::{BatchBuilder, Compression, DecodeLimits, split};
use esker_wire::native::CommittedOffset;
use prost::Message;

use super::Groups;
use super::copied::CopiedGroup;
use super::topic::TOPIC;
use crate::coordinators::backups;

/// Offsets of so many bytes go into one batch of a copy.
const BATCH_BYTES: usize = 1 << 20;

impl Groups {
    /// Copies what has changed, every `groups.copy-interval`, until cancelled.
    pub fn copy_offsets(self, bucket: Bucket) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // An object that is not written to its end is none.
            self.shared.cancel.run_until_cancelled(self.keep_copying(&bucket)).await;
        })
    }

    async fn keep_copying(&self, bucket: &Bucket) {
        let interval = self.shared.gateway.config.groups.copy_interval.0;
        while !interval.is_zero() && !bucket.store.is_read_only() {
            tokio::time::sleep(interval).await;
            let mut told = false;
            for partition in TOPIC.partitions(&self.shared.gateway) {
                match self.back_up(bucket, partition).await {
                    // It is another gateway's, or moves: the next owner copies all.
                    Ok(()) | Err(None) => {}
                    Err(Some(reason)) => {
                        self.shared.metrics.copy_failures.inc();
                        // What is wrong with one is mostly wrong with all.
                        if !std::mem::replace(&mut told, true) {
                            tracing::warn!(%partition, reason, "cannot back up committed offsets to the bucket");
                        }
                    }
                }
            }
        }
    }

    /// Backs up one coordinator's offsets, unless they and its epoch are unchanged. None: the coordinator is not here.
    pub async fn back_up(&self, bucket: &Bucket, partition: PartitionId) -> Result<(), Option<String>> {
        // Held throughout, so that an older backup never replaces a newer one of the same name.
        let mut copied = self.shared.copied.lock().await;
        let copy = self.copy_one(bucket, partition, copied.get(&partition).copied()).await?;
        copied.insert(partition, copy);
        Ok(())
    }

    /// Gives the epoch and the checksum of what there is. None: there is no coordinator here that could tell.
    async fn copy_one(
        &self,
        bucket: &Bucket,
        partition: PartitionId,
        last: Option<(Epoch, u32)>,
    ) -> Result<(Epoch, u32), Option<String>> {
        let gateway = &self.shared.gateway;
        let news = gateway.storage.handles.get(partition).map(|handle| handle.news()).filter(|news| news.is_ready());
        let news = news.ok_or(None)?;
        let copy = self.gather(partition).await.map_err(|_| None)?;
        let found = (news.epoch, checksum::crc32c(&copy));
        // Nobody ever asked this coordinator for anything, or nothing has changed.
        if news.high_watermark == news.log_start || last == Some(found) {
            return Ok(found);
        }
        let name = CopyName {
            partition,
            incarnation: gateway.cluster.incarnation(),
            epoch: news.epoch,
            end: news.high_watermark,
        };
        backups::write(gateway, bucket, name, copy, backups::Keep { newest: 1, as_of: None }).await?;
        self.shared.metrics.copies.inc();
        Ok(found)
    }

    /// All offsets of one coordinator, as record batches: a record for each group.
    pub async fn gather(&self, partition: PartitionId) -> Result<Bytes, ErrorCode> {
        let ask = async |request| self.send(partition, request).await.map_err(|(_, code)| code);
        let Response::List(groups) = ask(Request::List(Default::default())).await? else {
            return Err(ErrorCode::Internal);
        };
        let (mut copy, mut batch) = (Vec::new(), BatchBuilder::new(Compression::Zstd, 4096));
        for group in groups.into_iter().map(|listed| listed.group) {
            let fetch = Request::Fetch(Fetch {
                group: group.clone(),
                member: None,
                partitions: None,
                stable: false,
                trashed: true,
            });
            let Response::Fetch(Ok(offsets)) = ask(fetch).await? else { return Err(ErrorCode::Internal) };
            if !offsets.is_empty() {
                batch.push(0, None, Some(&CopiedGroup::new(group, offsets).encode_to_vec()), &[]);
            }
            if batch.len() >= BATCH_BYTES {
                let full = std::mem::replace(&mut batch, BatchBuilder::new(Compression::Zstd, 4096));
                copy.extend_from_slice(full.build(None).bytes());
            }
        }
        if !batch.is_empty() {
            copy.extend_from_slice(batch.build(None).bytes());
        }
        Ok(copy.into())
    }
}

/// Records of the coordinator's log were lost: it takes over the newest copy of its offsets, if there is one.
///
/// # Errors
/// The bucket does not answer: who has committed what is not known until it does.
pub async fn take_over(gateway: &Gateway, partition: PartitionId, coordinator: &mut Coordinator) -> Result<(), Error> {
    let found = backups::newest(gateway, partition, parse).await?;
    if let Some((name, copied)) = &found {
        tracing::info!(%partition, %name, groups = copied.len(), "restored committed offsets from their backup");
    }
    coordinator.take_over(gateway.clock.wall_ms(), found.map(|(_, copied)| copied).unwrap_or_default());
    Ok(())
}

fn parse(bytes: Bytes) -> Result<Vec<(String, Vec<Fetched>)>, String> {
    let mut groups = Vec::new();
    for batch in split(bytes, true) {
        let records = batch.and_then(|batch| batch.records(DecodeLimits::default()));
        for record in records.map_err(|e| e.to_string())? {
            let value = record.map_err(|e| e.to_string())?.value.unwrap_or_default();
            groups.push(CopiedGroup::decode(value).map_err(|e| e.to_string())?.offsets());
        }
    }
    Ok(groups)
}

/// As it goes over the wire.
pub fn committed(found: Fetched) -> CommittedOffset {
    let Fetched { topic, partition, offset, leader_epoch, metadata, .. } = found;
    CommittedOffset { topic, partition, offset, leader_epoch, metadata }
}
