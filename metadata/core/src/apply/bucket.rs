//! The commands of [`crate::bucket`].

use std::sync::Arc;

use super::Tx;
use crate::bucket::{BeginTenure, LINEAGE_MAX, NoteBucketAhead, StoreClaim};
use crate::feature;
use crate::records::{ClusterRecord, Tenure};
use crate::reply::{CommandResult, Reply};

impl Tx<'_> {
    pub(super) fn begin_tenure(&mut self, c: &BeginTenure) -> CommandResult {
        let revision = self.state.revision();
        self.track_bucket(|cluster| {
            if cluster.leader() != Some(c.leader) {
                cluster.lineage.push(Tenure { revision, leader: c.leader });
                cluster.lineage.drain(..cluster.lineage.len().saturating_sub(LINEAGE_MAX));
            }
        })
    }

    pub(super) fn store_claim(&mut self, c: &StoreClaim) -> CommandResult {
        self.track_bucket(|cluster| match c.reclaim {
            true => (cluster.claim, cluster.bucket_ahead) = (Some(c.by), None),
            false => _ = cluster.claim.get_or_insert(c.by),
        })
    }

    pub(super) fn note_bucket_ahead(&mut self, c: &NoteBucketAhead) -> CommandResult {
        self.track_bucket(|cluster| cluster.bucket_ahead = Some(c.backup.clone()))
    }

    fn track_bucket(&mut self, change: impl FnOnce(&mut ClusterRecord)) -> CommandResult {
        self.since(feature::CHECKED_DELETION, "tracking the bucket needs")?;
        let mut cluster = ClusterRecord::clone(&self.cluster());
        change(&mut cluster);
        if cluster != *self.cluster() {
            self.put(Arc::new(cluster));
        }
        Ok(Reply::DONE)
    }
}
