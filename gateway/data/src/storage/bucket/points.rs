//! The state of recovery points in this process. `tiering::points` does the work.

use std::collections::HashSet;
use std::time::Duration;

use esker_cache_core::point::PointName;
use esker_types::PartitionId;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long an urgent offload request lasts. It is repeated while a recovery point waits.
const URGENT_FOR: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub struct PointState {
    pub progress: watch::Sender<PointProgress>,
    /// Partitions whose offload a recovery point waits for, and when that request expires.
    urgent: Mutex<Option<(HashSet<PartitionId>, Instant)>>,
    pub age_seconds: Gauge,
    pub max_age_seconds: Gauge,
    pub written: Counter,
}

/// Cuts are numbered from 1 within a process.
#[derive(Clone, Debug, Default)]
pub struct PointProgress {
    /// The last cut that was started.
    pub started: u64,
    /// The last cut that is in the bucket.
    pub completed: u64,
    /// The cut that a flush needs, and when its client last asked.
    pub wanted: Option<(u64, Instant)>,
    /// The newest point in the bucket, of any incarnation.
    pub newest: Option<PointName>,
    /// Empty: no point is in progress.
    pub waits_for: String,
}

impl PointState {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let state = Self::default();
        let registry = registry.sub_registry_with_prefix("esker_gateway");
        registry.register(
            "recovery_point_age_seconds",
            "Age of the newest recovery point: everything acked before it is restorable from the bucket. \
             Nonzero only on the gateway that takes the points",
            state.age_seconds.clone(),
        );
        registry.register(
            "recovery_point_max_age_seconds",
            "The configured limit of that age; 0 if there is none",
            state.max_age_seconds.clone(),
        );
        registry.register("recovery_points", "Recovery points written to the bucket", state.written.clone());
        state
    }

    pub fn set_urgent(&self, partitions: impl IntoIterator<Item = PartitionId>) {
        *self.urgent.lock() = Some((partitions.into_iter().collect(), Instant::now() + URGENT_FOR));
    }

    pub fn urgent(&self) -> Vec<PartitionId> {
        let urgent = self.urgent.lock();
        urgent
            .iter()
            .filter(|(_, until)| Instant::now() < *until)
            .flat_map(|(partitions, _)| partitions)
            .copied()
            .collect()
    }

    pub fn is_urgent(&self, partition: PartitionId) -> bool {
        let urgent = self.urgent.lock();
        urgent.as_ref().is_some_and(|(partitions, until)| partitions.contains(&partition) && Instant::now() < *until)
    }
}
