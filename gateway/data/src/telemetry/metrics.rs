//! What a gateway counts. One function or field per observation; names end in their unit.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use crate::telemetry::stages::Stages;
use crate::telemetry::unsupported::Unsupported;

/// A batch that takes longer is late.
const LATE: Duration = Duration::from_secs(1);

/// A label's value, escaped as the format has it: the encoder writes what it is given.
pub fn label(text: &str) -> String {
    text.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n")
}

/// Clones count into the same series.
#[derive(Clone, Debug)]
pub struct Metrics {
    pub partitions: Gauge,
    pub offline_partitions: Gauge,
    pub connections: Gauge,
    pub connections_refused: Counter,
    pub memory_rejected_batches: Counter,
    pub streams: Gauge,
    pub bad_frames: Counter,
    pub kafka_connections: Gauge,
    pub kafka_connections_refused: Counter,
    pub kafka_requests: Counter,
    pub logins_refused: Counter,
    pub rights_observed: Counter,
    pub audit_forgotten: Counter,
    pub kafka_bad_requests: Counter,
    pub kafka_unsupported: Unsupported,
    pub kafka_inflight_bytes: Gauge,
    pub kafka_decoded_bytes: Gauge,
    pub kafka_fetch_bytes: Gauge,
    pub kafka_fetch_session_bytes: Gauge,
    pub kafka_sent_near: Counter,
    pub kafka_near_bytes: Counter,
    pub follower_misses: Counter,
    pub spooled_bytes: Counter,
    pub spool_failures: Counter,
    pub staged_bytes: Counter,
    pub kafka_relay_failures: Counter,
    pub kafka_relayed: Counter,
    pub appended_bytes: Counter,
    pub appended_entries: Counter,
    pub appends: Counter,
    pub recompressed_bytes: Counter,
    pub append_errors: Counter,
    pub append_timeouts: Counter,
    pub append_seconds: Histogram,
    pub stages: Stages,
    /// Of them, for whoever looks at their times: all, and those over a second. Not shown, the histogram has them.
    answered: Counter,
    answered_late: Counter,
    pub read_bytes: Counter,
    tail_hits: Counter,
    tail_misses: Counter,
    pub tail_bytes: Gauge,
    pub bookie_reads: Counter,
    pub bookie_read_failures: Counter,
    pub moves: Counter,
    pub move_seconds: Histogram,
    pub sessions_lost: Counter,
    pub alarms: Counter,
    pub offloaded_bytes: Counter,
    pub offload_failures: Counter,
    pub offload_backlog_segments: Gauge,
    pub offload_backlog_bytes: Gauge,
    pub offload_capacity: Gauge,
    pub offload_produce_limit: Gauge,
    pub offload_backlog_age_seconds: Gauge,
    pub offload_waiting_segments: Gauge,
    pub compactions: Counter,
    pub compaction_read_bytes: Counter,
    pub compaction_written_bytes: Counter,
    pub shared_objects: Counter,
    pub shared_segments: Counter,
    pub history_deleted: Gauge,
    pub compaction_waits: Gauge,
    pub deletion_waits: Gauge,
    pub throttled_ms: Counter,
    pub objects_deleted: Counter,
    pub objects_swept: Counter,
    pub scrubbed_bytes: Counter,
    pub unreadable_objects: Gauge,
    pub object_reads: Counter,
    pub object_read_failures: Counter,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let registry = registry.sub_registry_with_prefix("esker_gateway");
        let metrics = Self::unregistered();
        macro_rules! add {
            ($($field:ident $name:literal $help:literal;)*) => { $(registry.register($name, $help, metrics.$field.clone());)* };
        }
        add! {
            partitions "partitions" "Partitions that this gateway leads";
            connections "quic_connections" "Open connections of native clients";
            connections_refused "quic_connections_refused" "Native connections rejected at the connection limit, or for a late handshake";
            memory_rejected_batches "memory_rejected_batches" "Native batches that their producers must send again because the gateway was short of memory";
            streams "quic_streams" "Open streams of native clients";
            bad_frames "bad_frames" "Native streams closed for a protocol violation";
            kafka_connections "kafka_connections" "Open connections of Kafka clients";
            kafka_connections_refused "kafka_connections_refused" "Kafka connections rejected at the total or per-address limit";
            logins_refused "logins_refused" "Failed authentications by password, token or client certificate";
            rights_observed "rights_observed" "Requests that ACLs would deny, allowed because the listener has rights = observe";
            audit_forgotten "audit_forgotten" "Audit events dropped because the queue was full or the log was unwritable";
            kafka_requests "kafka_requests" "Requests of Kafka clients";
            kafka_bad_requests "kafka_bad_requests" "Kafka connections closed for a protocol violation or a request timeout";
            kafka_inflight_bytes "kafka_inflight_bytes" "Bytes of Kafka requests above 64 KiB in flight (limit: kafka.total-inflight)";
            kafka_decoded_bytes "kafka_decoded_bytes" "Memory of decoded Kafka requests in flight (limit: kafka.total-decoded)";
            kafka_fetch_bytes "kafka_fetch_bytes" "Record bytes in unsent fetch responses (limit: kafka.fetch-total)";
            kafka_fetch_session_bytes "kafka_fetch_session_bytes" "Memory of incremental fetch sessions (limit: kafka.fetch-sessions-total)";
            kafka_sent_near "kafka_sent_near" "Partition fetches redirected to a follower";
            kafka_near_bytes "kafka_near_bytes" "Record bytes served to Kafka clients as a follower";
            follower_misses "follower_misses" "Reads of new entries by a follower that did not find them in the bookie's memory";
            spooled_bytes "spooled_bytes" "Record bytes that reached other zones through the bucket";
            spool_failures "spool_failures" "Spool objects that failed or were late, and whose records were replicated directly";
            staged_bytes "staged_bytes" "Record bytes that the leader did not send to a bookie, because they were staged there";
            kafka_relay_failures "kafka_relay_failures" "Links to other gateways that could not be opened for a client of a shared address";
            kafka_relayed "kafka_relayed" "Requests and batches from clients of a shared address that were sent on to another gateway";
            appended_bytes "appended_bytes" "Bytes of record batches acknowledged by an ack quorum";
            appended_entries "appended_entries" "Entries acknowledged by an ack quorum";
            appends "appends" "Batches received from producers";
            recompressed_bytes "recompressed_bytes" "Bytes of batches recompressed for their topic's compression.type";
            append_errors "append_errors" "Batches that were rejected or failed";
            append_timeouts "append_timeouts" "Batches that reached append.timeout, with an unknown outcome";
            append_seconds "append_seconds" "Produce latency: from a batch's arrival to its response";
            read_bytes "read_bytes" "Bytes of record batches sent to consumers";
            tail_hits "tail_cache_hits" "Reads served from the tail cache";
            tail_misses "tail_cache_misses" "Reads that missed the tail cache";
            tail_bytes "tail_cache_bytes" "Bytes held by the tail cache";
            bookie_reads "bookie_reads" "Reads from bookies for clients";
            bookie_read_failures "bookie_read_failures" "Reads that no bookie could serve";
            moves "moves" "Partitions handed over to another gateway";
            move_seconds "move_seconds" "Write pause of a partition move";
            sessions_lost "sessions_lost" "Metadata sessions that expired while this process was running";
            alarms "alarms" "Partition failures that need operator action";
            offloaded_bytes "offloaded_bytes" "Bytes of objects written to the bucket";
            offload_failures "offload_failures" "Offload steps that failed and are retried";
            offload_backlog_segments "offload_backlog_segments" "Closed segments that are not in the bucket yet";
            offload_backlog_bytes "offload_backlog_bytes" "Bytes of closed segments that are not in the bucket yet";
            offload_capacity "offload_capacity_bytes_per_second" "Estimated rate at which large segments can be offloaded, before compression";
            offload_produce_limit "offload_produce_limit_bytes_per_second" "Limit on producers because offload is behind (objects.throttle-lag); 0: none";
            offload_backlog_age_seconds "offload_backlog_age_seconds" "Age of the oldest closed segment that is not in the bucket yet";
            offload_waiting_segments "offload_waiting_segments" "Small closed segments that wait for others to share an object with";
            compactions "compactions" "Completed compaction passes";
            compaction_read_bytes "compaction_read_bytes" "Bytes of entries that compaction read from the bucket";
            compaction_written_bytes "compaction_written_bytes" "Bytes of objects that compaction wrote to the bucket";
            shared_objects "shared_objects" "Objects written with the segments of several partitions";
            shared_segments "shared_segments" "Segments written to shared objects";
            history_deleted "history_deleted_topics" "Topics that lost over half of a partition to a lower retention limit in the last day, unless acknowledged. One gateway reports it";
            compaction_waits "compaction_waiting_topics" "Topics that became compacted and whose first compaction waits. One gateway reports it";
            deletion_waits "deletion_waiting" "1 while permanent deletion waits after a restore, an outage or a clock jump. One gateway reports it";
            throttled_ms "throttled_milliseconds" "Time that producers were throttled because offload is behind, in milliseconds";
            objects_deleted "objects_deleted" "Objects and pages deleted from the bucket";
            objects_swept "objects_swept" "Unreferenced objects and manifest pages that the sweep deleted";
            scrubbed_bytes "scrubbed_bytes" "Bytes that the scrub read from the bucket and verified";
            offline_partitions "offline_partitions" "Partitions led by this gateway that have been in recovery, stopped or without acks for 3 s or more";
            unreadable_objects "unreadable_objects" "Objects, blocks and manifest pages of this gateway's partitions that are known to be missing or corrupt";
            object_reads "object_reads" "Blocks of objects read for clients";
            object_read_failures "object_read_failures" "Blocks of objects that could not be read";
        }
        metrics.stages.register(registry);
        metrics.kafka_unsupported.register(registry);
        metrics
    }

    /// Records were looked for, for a client: they are in the tail cache or not.
    pub fn looked_for(&self, in_tail: bool) {
        if in_tail { &self.tail_hits } else { &self.tail_misses }.inc();
    }

    /// A batch was answered, well or not.
    pub fn answered_after(&self, took: Duration) {
        self.append_seconds.observe(took.as_secs_f64());
        self.answered.inc();
        if took > LATE {
            self.answered_late.inc();
        }
    }

    /// Batches answered so far, and those of them that took over a second.
    pub fn answered(&self) -> (u64, u64) {
        (self.answered.get(), self.answered_late.get())
    }

    /// For tests and tools that show nothing.
    pub fn unregistered() -> Self {
        Self {
            partitions: Gauge::default(),
            offline_partitions: Gauge::default(),
            connections: Gauge::default(),
            connections_refused: Counter::default(),
            memory_rejected_batches: Counter::default(),
            streams: Gauge::default(),
            bad_frames: Counter::default(),
            kafka_connections: Gauge::default(),
            kafka_connections_refused: Counter::default(),
            logins_refused: Counter::default(),
            rights_observed: Counter::default(),
            audit_forgotten: Counter::default(),
            kafka_requests: Counter::default(),
            kafka_bad_requests: Counter::default(),
            kafka_unsupported: Unsupported::default(),
            kafka_inflight_bytes: Gauge::default(),
            kafka_decoded_bytes: Gauge::default(),
            kafka_fetch_bytes: Gauge::default(),
            kafka_fetch_session_bytes: Gauge::default(),
            kafka_sent_near: Counter::default(),
            kafka_near_bytes: Counter::default(),
            follower_misses: Counter::default(),
            spooled_bytes: Counter::default(),
            spool_failures: Counter::default(),
            staged_bytes: Counter::default(),
            kafka_relay_failures: Counter::default(),
            kafka_relayed: Counter::default(),
            appended_bytes: Counter::default(),
            appended_entries: Counter::default(),
            appends: Counter::default(),
            recompressed_bytes: Counter::default(),
            append_errors: Counter::default(),
            append_timeouts: Counter::default(),
            append_seconds: Histogram::new(exponential_buckets(100e-6, 2.0, 18)),
            stages: Stages::default(),
            answered: Counter::default(),
            answered_late: Counter::default(),
            read_bytes: Counter::default(),
            tail_hits: Counter::default(),
            tail_misses: Counter::default(),
            tail_bytes: Gauge::default(),
            bookie_reads: Counter::default(),
            bookie_read_failures: Counter::default(),
            moves: Counter::default(),
            move_seconds: Histogram::new(exponential_buckets(500e-6, 2.0, 16)),
            sessions_lost: Counter::default(),
            alarms: Counter::default(),
            offloaded_bytes: Counter::default(),
            offload_failures: Counter::default(),
            offload_backlog_segments: Gauge::default(),
            offload_backlog_bytes: Gauge::default(),
            offload_capacity: Gauge::default(),
            offload_produce_limit: Gauge::default(),
            offload_backlog_age_seconds: Gauge::default(),
            offload_waiting_segments: Gauge::default(),
            compactions: Counter::default(),
            compaction_read_bytes: Counter::default(),
            compaction_written_bytes: Counter::default(),
            shared_objects: Counter::default(),
            shared_segments: Counter::default(),
            history_deleted: Gauge::default(),
            compaction_waits: Gauge::default(),
            deletion_waits: Gauge::default(),
            throttled_ms: Counter::default(),
            objects_deleted: Counter::default(),
            objects_swept: Counter::default(),
            scrubbed_bytes: Counter::default(),
            unreadable_objects: Gauge::default(),
            object_reads: Counter::default(),
            object_read_failures: Counter::default(),
        }
    }
}
