use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// What the hosts of one guest count. Clones count into the same series.
#[derive(Clone, Debug)]
pub struct HostMetrics {
    pub coordinators: Gauge,
    /// What the machines keep. The guest registers it, under the name that such things have.
    pub things: Gauge,
    pub state_bytes: Gauge,
    pub loads: Counter,
    pub load_seconds: Histogram,
    pub appends: Counter,
    pub changes: Counter,
    pub append_failures: Counter,
    pub snapshots: Counter,
}

impl HostMetrics {
    /// `things` are what the guest's machines keep, for people.
    pub fn register(registry: &mut Registry, things: &str) -> Self {
        let metrics = Self {
            coordinators: Gauge::default(),
            things: Gauge::default(),
            state_bytes: Gauge::default(),
            loads: Counter::default(),
            load_seconds: Histogram::new(exponential_buckets(500e-6, 2.0, 16)),
            appends: Counter::default(),
            changes: Counter::default(),
            append_failures: Counter::default(),
            snapshots: Counter::default(),
        };
        registry.register("coordinators", "Active coordinators on this gateway", metrics.coordinators.clone());
        registry.register("state_bytes", "Encoded state of this gateway's coordinators", metrics.state_bytes.clone());
        registry.register("loads", "Completed coordinator loads", metrics.loads.clone());
        registry.register("load_seconds", "Time to load a coordinator", metrics.load_seconds.clone());
        registry.register("appends", "Batches that coordinators appended to their logs", metrics.appends.clone());
        registry.register("changes", format!("Changes of {things} in these batches"), metrics.changes.clone());
        registry.register(
            "append_failures",
            "Failed appends; each makes the coordinator reload its state",
            metrics.append_failures.clone(),
        );
        registry.register("snapshots", "Snapshots completed", metrics.snapshots.clone());
        metrics
    }
}
