//! Warnings about deletions that may be intended. They are events and metrics, so that they do not fail `esker cluster check`.

use std::collections::BTreeSet;

use esker_gateway_data::gateway::Gateway;
use esker_metadata_core::deletion::Deletion;
use esker_metadata_core::{State, TopicRecord};
use esker_types::{AllRules, WallMs};

/// `history-deleted` ends after this time without an acknowledgement.
const WARNS_FOR_MS: i64 = 86_400_000;

/// The current warnings of each kind.
#[derive(Default)]
pub struct Warnings {
    history_deleted: BTreeSet<String>,
    compaction_waits: BTreeSet<String>,
    deletion_waits: BTreeSet<String>,
}

impl Warnings {
    /// `is_ours`: this gateway reports them for the cluster.
    pub fn update(&mut self, gateway: &Gateway, is_ours: bool) {
        let (now, has_bucket) = (gateway.cluster.ages.now().metadata, gateway.storage.bucket.is_some());
        let new =
            if is_ours { gateway.cluster.view.read(|state| Self::of(state, now, has_bucket)) } else { Self::default() };
        let metrics = &gateway.telemetry.metrics;
        for (gauge, old, new) in [
            (&metrics.history_deleted, &self.history_deleted, &new.history_deleted),
            (&metrics.compaction_waits, &self.compaction_waits, &new.compaction_waits),
            (&metrics.deletion_waits, &self.deletion_waits, &new.deletion_waits),
        ] {
            gauge.set(new.len() as i64);
            for what in new.difference(old) {
                tracing::warn!("{what}");
                gateway.telemetry.board.note(what.clone());
            }
        }
        *self = new;
    }

    fn of(state: &State, now: WallMs, has_bucket: bool) -> Self {
        let warns = |entry: &Deletion| {
            entry.unacknowledged && !entry.is_new_loss() && now.0.saturating_sub(entry.first.0) < WARNS_FOR_MS
        };
        let mut found = Self::default();
        for topic in state.topics() {
            let TopicRecord { name, partitions, .. } = &**topic;
            if partitions.iter().filter_map(|id| state.partition(*id)).any(|record| record.deletions.iter().any(warns))
            {
                found.history_deleted.insert(format!(
                    "history-deleted: a lower retention limit removed more than half of a partition of {name}; see \
                     `esker topic deletions {name}`"
                ));
            }
            if has_bucket && state.compaction_waits_until::<AllRules>(topic, now).is_some() {
                found.compaction_waits.insert(format!(
                    "compaction-waits: {name} became compacted, which will permanently remove its replaced records; see \
                     `esker topic deletions {name}`"
                ));
            }
        }
        if has_bucket && state.deletions_wait_until(now).is_some() {
            let what = "deletion-waits: after a restore, an outage or a clock jump, deleted records stay for another grace period";
            found.deletion_waits.insert(what.to_owned());
        }
        found
    }
}
