//! Rebuilds a manifest with missing or corrupt pages from the footers of the objects (R82).

use std::collections::BTreeSet;

use esker_cache_core::manifest::{Buried, Edit, LeafEntry, Remove};
use esker_cache_core::select::Held;
use esker_cache_core::steps::Event;
use esker_metadata_core::PartitionInfo;
use esker_types::{Offset, PartitionId};
use tokio::time::Instant;

use super::work::{Failure, Work};

/// After a search that found too little, the next one waits this many times as long as it took.
const PAUSE_FACTOR: u32 = 20;
/// Offload can change the manifest during an attempt.
const ATTEMPTS: usize = 3;

impl Work {
    pub(super) async fn check_doubted(&self) {
        let doubted = std::mem::take(&mut *self.bucket.findings.doubted.lock());
        for partition in doubted {
            if let Err(error) = self.check_manifest(partition).await {
                tracing::debug!(%partition, %error, "cannot check a manifest");
            }
        }
    }

    /// Returns whether the manifest is complete now.
    pub(super) async fn rebuild_manifest(&self, info: &PartitionInfo) -> bool {
        let (partition, began, unrepaired) = (info.record.id, Instant::now(), &self.bucket.findings.unrepaired);
        if self.bucket.store.is_read_only() || unrepaired.lock().get(&partition).is_some_and(|retry| began < *retry) {
            return false;
        }
        match self.search_and_relist(info).await {
            Ok(true) => {
                tracing::warn!(%partition, "rebuilt an unreadable manifest from the objects; no record is lost");
                unrepaired.lock().remove(&partition);
                return true;
            }
            Ok(false) => _ = unrepaired.lock().insert(partition, Instant::now() + began.elapsed() * PAUSE_FACTOR),
            Err(failure) => tracing::debug!(%partition, ?failure, "cannot rebuild a manifest yet"),
        }
        false
    }

    /// False: some offsets are in no object.
    async fn search_and_relist(&self, info: &PartitionInfo) -> Result<bool, Failure> {
        self.bucket.ours(self.incarnation, self.gateway.cluster.boot).await.map_err(Failure::Other)?;
        let remains = self.bucket.remains(info).await?;
        let found = self.bucket.unlisted(info, &remains, self.incarnation).await?;
        drop(remains);
        for _ in 1..ATTEMPTS {
            if let Ok(is_complete) = self.relist(info.record.id, &found).await {
                return Ok(is_complete);
            }
        }
        self.relist(info.record.id, &found).await
    }

    async fn relist(&self, partition: PartitionId, found: &[Held]) -> Result<bool, Failure> {
        let cluster = &self.gateway.cluster;
        let info = cluster.view.read(|state| state.partition_info(partition));
        let info = info
            .filter(|info| info.record.owner.as_ref().is_some_and(|owner| Some(owner.session) == cluster.session()));
        let info = info.ok_or_else(|| Failure::other("this gateway is not the leader"))?;
        let (mut remains, root) = (self.bucket.remains(&info).await?, info.record.root.clone());
        let Some(first) = remains.unreadable.first() else { return Ok(true) };
        let is_root = root.as_ref().is_some_and(|root| root.key == first.key);
        let mut keys = BTreeSet::new();
        for page in remains.relist(&info, found) {
            if !page.holes.is_empty() {
                return Ok(false);
            }
            keys.extend(page.segments.iter().map(|one| one.place.key));
            remains.entries.extend(page.segments.into_iter().map(|one| LeafEntry::new(&one.facts, one.place)));
        }
        remains.entries.sort_unstable_by_key(|entry| entry.n);
        // A replaced object is listed again if its successor is missing, and must then be compacted again, not deleted.
        remains.graves.retain(|grave| matches!(&grave.what, Buried::Object(object) if keys.contains(&object.key)));
        let edit = Edit {
            remove: Some(if is_root { Remove::Root } else { Remove::Pages(0..Offset::MAX) }),
            append: remains.entries,
            cleaned: (!remains.graves.is_empty()).then(Vec::new),
            emptied: remains.graves,
            folded_to: info.record.folded_to(),
            now: cluster.ages.now().metadata,
            ..Edit::default()
        };
        let Event::PagesWritten(command) = self.fold(&info, root, &edit).await? else {
            return Err(Failure::other("no page was written"));
        };
        self.propose(command.into()).await?.map_or(Ok(true), |_| Err(Failure::other("the manifest changed meanwhile")))
    }
}
