use esker_cache_core::claim::{Claim, Standing};
use esker_types::BootId;

use super::Bucket;

impl Bucket {
    /// Whether the cluster may write and delete there, now, at this incarnation of it.
    ///
    /// # Errors
    /// In words: it belongs to another, or does not answer.
    pub(crate) async fn ours(&self, incarnation: u8, by: BootId) -> Result<(), String> {
        let mine = Claim { cluster: self.cluster, incarnation, by };
        let place = || self.store.location().describe();
        if self.store.is_read_only() {
            return Err(format!("this cluster was restored with --read-only and cannot change {}", place()));
        }
        match self.store.claim(&mine).await {
            Ok(Standing::Ours) => Ok(()),
            Ok(Standing::Foreign(other)) => Err(format!(
                "{} belongs to cluster {other}: set objects.url to a prefix of this cluster's own",
                place()
            )),
            Ok(Standing::Superseded(newer)) => Err(format!(
                "incarnation {newer} of this cluster has claimed {}: stop this one, which is incarnation {incarnation}, or \
                 run `esker cluster reclaim-bucket`",
                place()
            )),
            Ok(Standing::Unclaimed) => Err(format!("{} could not be claimed", place())),
            Err(error) => Err(error.to_string()),
        }
    }
}
