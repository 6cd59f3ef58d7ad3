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
fn parts(gateway: &Gateway) -> [(&'static str, usize); 15] {
    let metadata = gateway.cluster.view.read(esker_metadata_core::State::accounted_bytes);
    let partitions = gateway.storage.handles.all().iter().map(|handle| handle.state_bytes()).sum();
    let appends =
        gateway.config.append.total_inflight.as_usize().saturating_sub(gateway.admission.room.available_permits());
    let (blocks, index) = gateway.storage.bucket.as_ref().map_or((0, 0), |bucket| bucket.memory());
    let (memory, metrics) = (&gateway.storage.memory, &gateway.telemetry.metrics);
    let bytes = |gauge: &Gauge| usize::try_from(gauge.get()).unwrap_or(0);
    // Loads that wait for memory have a reservation, but hold nothing.
    let (ahead, reading) = (&gateway.storage.read_ahead, memory.bookie_reads.used() + memory.bucket_reads.used());
    [
        ("metadata", usize::try_from(metadata).unwrap_or(usize::MAX)),
        ("partitions", partitions),
        ("appends", appends),
        ("spool", gateway.write.spool.memory_bytes()),
        ("tail-cache", gateway.storage.tail.used()),
        ("read-ahead", ahead.used().min(ahead.limit().saturating_add(reading))),
        ("bookie-reads", memory.bookie_reads.used()),
        ("bucket-reads", memory.bucket_reads.used()),
        ("first-batches", memory.first_batches.used()),
        ("kafka-requests", bytes(&metrics.kafka_inflight_bytes)),
        ("kafka-decoded", bytes(&metrics.kafka_decoded_bytes)),
        ("kafka-responses", bytes(&metrics.kafka_fetch_bytes)),
        ("fetch-sessions", bytes(&metrics.kafka_fetch_session_bytes)),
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
        let help = "Memory in use, by component: metadata, partitions, appends (batches in flight), spool, tail-cache, \
             read-ahead, bookie-reads, bucket-reads, first-batches, kafka-requests, kafka-decoded, kafka-responses, \
             fetch-sessions, block-cache, page-cache (manifest pages and footers). A record can count in several";
        let metric = encoder.encode_descriptor("accounted_bytes", help, None, family.metric_type())?;
        family.encode(metric)
    }
}
