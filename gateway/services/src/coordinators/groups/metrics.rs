use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

use super::behind::Behind;
use crate::coordinators::host::HostMetrics;

/// What is counted about consumer groups. Clones count into the same series.
#[derive(Clone, Debug)]
pub struct GroupMetrics {
    pub host: HostMetrics,
    pub requests: Counter,
    pub refusals: Counter,
    pub copies: Counter,
    pub copy_failures: Counter,
    pub expired_offsets: Counter,
    pub behind: Behind,
}

impl GroupMetrics {
    pub fn register(registry: &mut Registry) -> Self {
        let behind = Behind::register(registry);
        let registry = registry.sub_registry_with_prefix("esker_gateway_groups");
        let metrics = Self {
            host: HostMetrics::register(registry, "groups"),
            requests: Counter::default(),
            refusals: Counter::default(),
            copies: Counter::default(),
            copy_failures: Counter::default(),
            expired_offsets: Counter::default(),
            behind,
        };
        registry.register("requests", "Requests about consumer groups", metrics.requests.clone());
        registry.register(
            "refusals",
            "Group requests that no coordinator on this gateway could serve",
            metrics.refusals.clone(),
        );
        registry.register("groups", "Consumer groups that this gateway coordinates", metrics.host.things.clone());
        registry.register("copies", "Backups of committed offsets written to the bucket", metrics.copies.clone());
        registry.register("copy_failures", "Failed backups of committed offsets", metrics.copy_failures.clone());
        registry.register(
            "expired_offsets",
            "Committed offsets deleted at the end of their retention",
            metrics.expired_offsets.clone(),
        );
        metrics
    }
}
