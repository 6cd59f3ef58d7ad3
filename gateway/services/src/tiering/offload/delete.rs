//! Letting go: what the manifest no longer needs, and records that are too old or too much.

use esker_cache::{Class, For, Kind};
use esker_cache_core::manifest::{Buried, BuriedObject, Grave, Page, PageRef, root_ref};
use esker_cache_core::steps::{EMPTY_MAX, Event};
use esker_gateway_core::partition::Partition;
use esker_gateway_data::write::shard::Control;
use esker_metadata_core::deletion::{Limits, Reason};
use esker_metadata_core::index::Retention;
use esker_metadata_core::{PartitionInfo, RootPlace};
use esker_types::{AllRules, ObjectKey};
use tokio::sync::oneshot;

use super::work::{Failure, Work};

impl Work {
    /// Deletes what versions up to `upto_ver` let go. Again is harmless.
    pub(super) async fn empty(&self, root: &RootPlace, upto_ver: u64) -> Result<Vec<Grave>, Failure> {
        let page = self.bucket.reader.page(&root_ref(root), For::Scan).await?;
        let Page::Root(page) = &*page else { return Err(Failure::Other(format!("{} is not a root page", root.key))) };
        let due: Vec<Grave> = page.graveyard.iter().filter(|g| g.ver <= upto_ver).take(EMPTY_MAX).cloned().collect();
        for grave in &due {
            // Whoever recovers the cluster from the bucket stands on what is there when its claim is: before each step,
            // however long the one before it took.
            self.ours().await?;
            match &grave.what {
                Buried::Page(page) => self.delete(page.key.to_string()).await?,
                Buried::Object(object) => self.delete_object(&object.key).await?,
                Buried::Tree(tree) => self.delete_tree(tree.page.clone()).await?,
            }
        }
        Ok(due)
    }

    /// Objects before the pages that name them, so that a second try finds what the first left.
    async fn delete_tree(&self, top: PageRef) -> Result<(), Failure> {
        let mut todo = vec![(top, false)];
        while let Some((of, emptied)) = todo.pop() {
            if emptied {
                self.delete(of.key.to_string()).await?;
                continue;
            }
            let page = match self.bucket.reader.page(&of, For::Scan).await {
                Ok(page) => page,
                Err(error) if error.kind == Kind::NotFound => continue,
                Err(error) if error.kind == Kind::Damaged => {
                    let key = of.key;
                    tracing::error!(%key, %error, "a page is damaged: what it lists stays until the sweep finds it");
                    self.gateway.telemetry.metrics.alarms.inc();
                    self.delete(key.to_string()).await?;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            todo.push((of, true));
            self.ours().await?;
            match &*page {
                Page::Leaf(leaf) => {
                    for entry in &leaf.entries {
                        self.delete_object(&entry.place.key).await?;
                    }
                }
                Page::Inner(inner) => todo.extend(inner.children.iter().map(|child| (child.clone(), false))),
                Page::Root(_) => {}
            }
        }
        Ok(())
    }

    async fn ours(&self) -> Result<(), Failure> {
        self.bucket.ours(self.gateway.cluster.incarnation(), self.gateway.cluster.boot).await.map_err(Failure::Other)
    }

    async fn delete_object(&self, key: &ObjectKey) -> Result<(), Failure> {
        match BuriedObject::deletes::<AllRules>(key) {
            true => self.delete(key.to_string()).await,
            false => Ok(()),
        }
    }

    async fn delete(&self, key: String) -> Result<(), Failure> {
        self.bucket.store.delete(&key, Class::Background).await?;
        self.gateway.telemetry.metrics.objects_deleted.inc();
        Ok(())
    }

    /// Asks the leader to delete the segments that exceed the topic's current retention.
    pub(super) async fn retain(&self, info: &PartitionInfo) -> Result<Option<Event>, Failure> {
        let (partition, cluster, shards) = (info.record.id, &self.gateway.cluster, &self.gateway.write.shards);
        let limits = cluster.view.read(|state| Some(Limits::of(&state.effective(state.topic(info.record.topic)?))));
        let (Some(limits), Some(index)) = (limits, shards.look(partition, Partition::index).await.flatten()) else {
            return Ok(None);
        };
        let retention = Retention::under(cluster.ages.now().records, limits);
        let start = self.bucket.reader.lookup(For::Scan, |pages| index.retained_from::<AllRules, _>(retention, pages));
        let Some(before) = start.await? else { return Ok(None) };
        let (reply, outcome) = oneshot::channel();
        shards
            .tell(partition, Control::DeleteRecords { partition, before, reason: Reason::retention(limits), reply })
            .await;
        if let Ok(Err(refusal)) = outcome.await {
            tracing::debug!(%partition, before, %refusal, "retention is postponed until its next check");
        }
        Ok(None)
    }
}
