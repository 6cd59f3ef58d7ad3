use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Of the service as a whole. Clones count into the same metrics.
#[derive(Clone, Debug, Default)]
pub struct QueueMetrics {
    pub partitions: Gauge,
    pub read_ahead_bytes: Gauge,
    pub loads: Counter,
    pub appends: Counter,
    pub backups: Counter,
    pub backup_failures: Counter,
}

impl QueueMetrics {
    pub fn register(registry: &mut Registry) -> Self {
        let (metrics, registry) = (Self::default(), registry.sub_registry_with_prefix("esker_queues"));
        let Self { partitions, read_ahead_bytes, loads, appends, backups, backup_failures } = metrics.clone();
        registry.register("partitions", "Partitions whose subscriptions and timers this gateway serves", partitions);
        registry.register("read_ahead_bytes", "Records in memory ahead of subscriptions' consumers", read_ahead_bytes);
        registry.register("loads", "Completed loads of a partition's subscriptions", loads);
        registry.register("appends", "Batches appended to state topics", appends);
        registry.register("backups", "Backups of a partition's subscriptions written to the bucket", backups);
        registry.register("backup_failures", "Failed backups of a partition's subscriptions", backup_failures);
        metrics
    }
}
