//! What this gateway holds in memory, counted when somebody looks: a gauge for each part of it.

use std::fmt;
use std::sync::{Arc, Weak};

use esker_gateway_data::gateway::Gateway;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Part {
    part: &'static str,
}

/// Holds the gateway weakly: the registry outlives it.
struct Memory {
    gateway: Weak<Gateway>,
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Memory")
    }
}

/// Shows `esker_gateway_accounted_bytes{part}` from now on.
pub fn register(gateway: &Arc<Gateway>, registry: &mut Registry) {
    let memory = Memory { gateway: Arc::downgrade(gateway) };
    registry.sub_registry_with_prefix("esker_gateway").register_collector(Box::new(memory));
}

/// Bytes by part. Metadata and partitions grow with what is live, never with the age of a log; the others have a budget.
fn parts(gateway: &Gateway) -> [(&'static str, usize); 7] {
    let metadata = gateway.cluster.view.read(esker_metadata_core::State::accounted_bytes);
    let partitions = gateway.storage.handles.all().iter().map(|handle| handle.state_bytes()).sum();
    let appends =
        gateway.config.append.total_inflight.as_usize().saturating_sub(gateway.admission.room.available_permits());
    let (blocks, index) = gateway.storage.bucket.as_ref().map_or((0, 0), |bucket| bucket.memory());
    [
        ("metadata", usize::try_from(metadata).unwrap_or(usize::MAX)),
        ("partitions", partitions),
        ("appends", appends),
        ("tail-cache", gateway.storage.tail.used()),
        ("read-ahead", gateway.storage.read_ahead.used()),
        ("block-cache", blocks),
        ("page-cache", index),
    ]
}

impl Collector for Memory {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(gateway) = self.gateway.upgrade() else { return Ok(()) };
        let family = Family::<Part, Gauge>::default();
        for (part, bytes) in parts(&gateway) {
            family.get_or_create(&Part { part }).set(i64::try_from(bytes).unwrap_or(i64::MAX));
        }
        let help = "Memory in use, by component: metadata, partitions, appends (batches in flight), tail-cache, \
             read-ahead, block-cache, page-cache (manifest pages and footers)";
        let metric = encoder.encode_descriptor("accounted_bytes", help, None, family.metric_type())?;
        family.encode(metric)
    }
}
