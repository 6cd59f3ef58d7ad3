//! The leader of a read-only cluster writes no backups. It reads those of the source cluster: see
//! [`esker_metadata_core::read_only`].

use std::time::Duration;

use esker_cache_core::backup::BackupName;
use esker_metadata_core::{COMMANDS_MAX, ReadOnly, State};

use super::Backups;

/// Below the 8 s for which gateways let consumers retry the read of a missing object.
const FOLLOW_EVERY: Duration = Duration::from_secs(3);

impl Backups {
    /// Never returns.
    pub(super) async fn follow_source(&self, read_only: &ReadOnly) {
        let Some(incarnation) = read_only.follows else { return std::future::pending().await };
        let (mut followed, mut failures) = (None, 0u32);
        loop {
            match self.follow_newest(incarnation, followed).await {
                Ok(name) => (followed, failures) = (name, 0),
                Err(reason) => {
                    failures = failures.saturating_add(1);
                    if failures > 1 && failures.is_power_of_two() {
                        tracing::warn!(
                            reason,
                            failures,
                            "cannot follow the source cluster's backups; check the bucket"
                        );
                    }
                }
            }
            tokio::time::sleep(FOLLOW_EVERY.min(self.config.snapshot_interval.0)).await;
        }
    }

    /// Returns the backup that the state is in line with.
    async fn follow_newest(&self, incarnation: u8, followed: Option<BackupName>) -> Result<Option<BackupName>, String> {
        let names = self.store.backups().await.map_err(|error| error.to_string())?;
        let newest = names.into_iter().find(|name| name.incarnation == incarnation);
        let Some(name) = newest.filter(|name| Some(*name) != followed) else { return Ok(followed) };
        let source = self.store.backup(&name).await.map_err(|error| error.to_string())?;
        let own = self.applied.read(State::clone);
        if source.cluster().map(|cluster| cluster.id) != own.cluster().map(|cluster| cluster.id) {
            return Err(format!("backup {name} belongs to another cluster"));
        }
        for piece in own.follow(&source).chunks(COMMANDS_MAX) {
            self.proposer.propose(piece.to_vec()).await.map_err(|fault| fault.to_string())?;
        }
        Ok(Some(name))
    }
}
