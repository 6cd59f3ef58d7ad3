//! Every topic config. Validation, version checks, DescribeConfigs, the mirror and the reference page follow this table.

use super::config::ConfigType::{Boolean, Double, Int, List, Long, Text};
use super::config::DefaultValue::{Computed, Literal, Number};
use super::config::Storage::{AsText, AsTextUnlessEmpty, Field};
use super::config::{Listed, Mirrored, TopicConfig, config};
use super::text::Accepts::{Only, Range, Switch};
use super::text::{KAFKA_VERSION, PATHS, RATIO, REPLICAS};
use super::{
    DELETE_RETENTION_MS_DEFAULT, INT_MAX, LOCAL_RETENTION, LOCAL_RETENTION_MS_DEFAULT, MAX_MESSAGE_BYTES_DEFAULT,
    MESSAGE_BYTES, REPLICATION_PATH, RETENTION, RETENTION_BYTES_DEFAULT, RETENTION_MS_DEFAULT, SEGMENT_BYTES,
    SEGMENT_BYTES_SHOWN, SEGMENT_MS, TIMESTAMP_AFTER_MAX_MS, boolean, cleanup, compression_name, compression_type,
    forwarding, number, quorum, timestamp_name, timestamp_type,
};
use crate::feature;

/// A field of `TopicSettings`: a boolean, a number within bounds, or an enum with its parser and its names.
macro_rules! field {
    ($field:ident) => {
        Field {
            get: |topic, _| topic.$field.map(|value| value.to_string()),
            set: |draft, name, value| boolean(name, value).map(|value| draft.topic.$field = value),
        }
    };
    ($field:ident in $bounds:expr) => {
        Field {
            get: |topic, _| topic.$field.map(|value| value.to_string()),
            set: |draft, name, value| number(name, value, $bounds).map(|value| draft.topic.$field = value),
        }
    };
    ($field:ident, $parse:path, $name:path) => {
        Field {
            get: |topic, _| topic.$field.0.map(|value| $name(value).to_owned()),
            set: |draft, name, value| $parse(name, value).map(|value| draft.topic.$field = value),
        }
    };
}

/// Sorted by name. Voters replay old commands: what a row accepts can change only with a new `cluster.version`.
pub static TOPIC_CONFIGS: &[TopicConfig] = &[
    config("cleanup.policy", List, Literal("delete"), field!(cleanup_policy, cleanup::choice, cleanup::name))
        .mirrored(Mirrored::Retention)
        .help(
            "delete removes old segments. compact keeps the newest record of each key. Both can be combined. An \
             empty list keeps all records.",
        ),
    config("compression.gzip.level", Int, Number(-1), AsText(Range(-1, 9)))
        .since(feature::KAFKA_CONFIGS)
        .ignored("Gateways use fixed compression levels."),
    config("compression.lz4.level", Int, Number(9), AsText(Range(1, 17)))
        .since(feature::KAFKA_CONFIGS)
        .ignored("Gateways use fixed compression levels."),
    config("compression.type", Text, Literal("producer"), field!(compression_type, compression_type, compression_name))
        .cluster_defaults(&["compression.type"])
        .mirrored(Mirrored::IfDifferent)
        .help("Codec of stored batches. producer keeps the producer's codec; any other value recompresses."),
    config("compression.zstd.level", Int, Number(3), AsText(Range(-131_072, 22)))
        .since(feature::KAFKA_CONFIGS)
        .ignored("Gateways use fixed compression levels."),
    config(
        "delete.retention.ms",
        Long,
        Number(DELETE_RETENTION_MS_DEFAULT),
        field!(delete_retention_ms in (0, i64::MAX)),
    )
    .mirrored(Mirrored::Compaction)
    .help("How long compaction keeps a tombstone after it has removed the records that the tombstone replaced."),
    config("errors.deadletterqueue.group.enable", Boolean, Literal("false"), AsTextUnlessEmpty(Switch))
        .since(feature::QUEUES)
        .help("If true, subscriptions can write dead letters to this topic."),
    config("esker.ack.quorum", Int, quorum::ACK_DEFAULT, quorum::ACK)
        .mirrored(Mirrored::Never)
        .help("Number of bookies that must fsync a record before it is acknowledged."),
    config("esker.check.topic", Text, Literal(""), AsTextUnlessEmpty(forwarding::TARGET))
        .since(feature::QUEUES)
        .mirrored(Mirrored::Timer)
        .help("Topic to which a timer topic copies prepared records that are still undecided."),
    config("esker.deletion.protection", Boolean, Literal("false"), field!(deletion_protection))
        .since(feature::TOPIC_UNDELETE)
        .mirrored(Mirrored::Never)
        .help("If true, requests to delete the topic are rejected."),
    config("esker.forward.delays.ms", List, Literal(""), AsTextUnlessEmpty(forwarding::DELAYS))
        .since(feature::QUEUES)
        .mirrored(Mirrored::Timer)
        .help("Delay before each retry through this timer topic. Then comes a dead letter."),
    config("esker.forward.principal", Text, Literal(""), AsTextUnlessEmpty(forwarding::PRINCIPAL))
        .since(feature::QUEUES)
        .mirrored(Mirrored::Never)
        .listed(Listed::Never)
        .help("The principal that forwards records. Only gateways set it."),
    config("esker.forward.to", Text, Literal(""), AsTextUnlessEmpty(forwarding::TARGET))
        .since(feature::QUEUES)
        .mirrored(Mirrored::Timer)
        .help("Makes this a timer topic: each record is forwarded to the named topic when it is due."),
    config("esker.offload", Boolean, Literal("true"), field!(offload))
        .mirrored(Mirrored::Never)
        .help("Whether closed segments are offloaded to the bucket, if the cluster has one."),
    config("esker.read.gateways", Int, Number(1), AsText(Range(1, 64)))
        .since(feature::ZONE_TRAFFIC)
        .mirrored(Mirrored::Never)
        .help("Number of gateways in each zone over which the Kafka consumers of one partition are spread."),
    config("esker.records.undelete.ms", Long, Number(0), field!(records_undelete_ms in (0, i64::MAX)))
        .since(feature::CHECKED_DELETION)
        .listed(Listed::ByState)
        .help(
            "How long deleted records of an offloaded topic can be undeleted, in milliseconds. 0 makes deletion \
             final.",
        ),
    config(REPLICATION_PATH, Text, Literal("direct"), AsText(PATHS))
        .since(feature::ZONE_TRAFFIC)
        .mirrored(Mirrored::Never)
        .help(
            "How records reach the bookies of other zones. direct uses the network. bucket uses the bucket, which \
             avoids the charge for traffic between zones and delays each ack by up to 1.3 s.",
        ),
    config("esker.write.quorum", Int, quorum::WRITE_DEFAULT, quorum::WRITE)
        .mirrored(Mirrored::Never)
        .help("The replication factor: the number of bookies that store each record."),
    config("file.delete.delay.ms", Long, Number(60_000), AsText(Range(0, i64::MAX)))
        .synonym("log.segment.delete.delay.ms")
        .since(feature::KAFKA_CONFIGS)
        .ignored("Bookies store all partitions in one journal."),
    config("flush.messages", Long, Number(i64::MAX), AsText(Range(1, i64::MAX)))
        .synonym("log.flush.interval.messages")
        .since(feature::KAFKA_CONFIGS)
        .ignored("Every record is fsynced before it is acknowledged."),
    config("flush.ms", Long, Number(i64::MAX), field!(flush_ms in (0, i64::MAX)))
        .ignored("Every record is fsynced before it is acknowledged."),
    config("follower.replication.throttled.replicas", List, Literal(""), AsText(REPLICAS))
        .since(feature::KAFKA_CONFIGS)
        .mirrored(Mirrored::Never)
        .ignored("Moving a partition copies no data."),
    config("index.interval.bytes", Int, Number(4096), AsText(Range(0, INT_MAX)))
        .synonym("log.index.interval.bytes")
        .since(feature::KAFKA_CONFIGS)
        .ignored("Bookies store all partitions in one journal."),
    config("leader.replication.throttled.replicas", List, Literal(""), AsText(REPLICAS))
        .since(feature::KAFKA_CONFIGS)
        .mirrored(Mirrored::Never)
        .ignored("Moving a partition copies no data."),
    config(
        "local.retention.bytes",
        Long,
        Number(-2),
        AsText(Only(&["-2", "-1"], "local.retention.ms limits what stays on bookies")),
    )
    .synonym("log.local.retention.bytes")
    .since(feature::KAFKA_CONFIGS)
    .mirrored(Mirrored::Never)
    .help("Only -2 and -1 are accepted. Use local.retention.ms."),
    config(
        "local.retention.ms",
        Long,
        Number(LOCAL_RETENTION_MS_DEFAULT),
        field!(local_retention_ms in LOCAL_RETENTION),
    )
    .cluster_defaults(&["log.local.retention.ms"])
    .mirrored(Mirrored::Never)
    .help(
        "How long a segment stays on bookies after its offload to the bucket. -1: forever; -2: the same as \
             retention.ms.",
    ),
    config("max.compaction.lag.ms", Long, Number(i64::MAX), AsText(Range(1, i64::MAX)))
        .synonym("log.cleaner.max.compaction.lag.ms")
        .since(feature::KAFKA_CONFIGS)
        .mirrored(Mirrored::Compaction)
        .help("Maximum age of a record before it is compacted. Also limits the age of the open segment."),
    config(
        "max.decompressed.message.bytes",
        Int,
        Number(2_147_483_639),
        AsText(Only(&["2147483639"], "max.message.bytes limits batches")),
    )
    .since(feature::KAFKA_4_4_CONFIGS)
    .help("Only the default is accepted. Use max.message.bytes."),
    config(
        "max.message.bytes",
        Int,
        Number(MAX_MESSAGE_BYTES_DEFAULT as i64),
        field!(max_message_bytes in MESSAGE_BYTES),
    )
    .cluster_defaults(&["message.max.bytes"])
    .mirrored(Mirrored::Always)
    .help("Maximum size of a record batch after compression, in bytes; at most 50 MiB."),
    config("message.downconversion.enable", Boolean, Literal("true"), AsText(Switch))
        .synonym("log.message.downconversion.enable")
        .since(feature::KAFKA_CONFIGS)
        .listed(Listed::IfSet)
        .ignored("Only record format 2 is supported."),
    config("message.format.version", Text, Literal("3.0-IV1"), AsText(KAFKA_VERSION))
        .synonym("log.message.format.version")
        .since(feature::KAFKA_CONFIGS)
        .mirrored(Mirrored::Never)
        .listed(Listed::IfSet)
        .ignored("Only record format 2 is supported."),
    config(
        "message.timestamp.after.max.ms",
        Long,
        Number(TIMESTAMP_AFTER_MAX_MS),
        field!(timestamp_after_max_ms in (0, TIMESTAMP_AFTER_MAX_MS)),
    )
    .since(feature::KAFKA_CONFIGS)
    .mirrored(Mirrored::IfDifferent)
    .help("A record whose timestamp is further ahead of the gateway's clock is rejected. At most 3600000."),
    config("message.timestamp.before.max.ms", Long, Number(i64::MAX), AsText(Range(0, i64::MAX)))
        .synonym("log.message.timestamp.before.max.ms")
        .since(feature::KAFKA_CONFIGS)
        .other_values_since(feature::KAFKA_4_4_CONFIGS)
        .help("A record whose timestamp is further behind the gateway's clock is rejected."),
    config(
        "message.timestamp.difference.max.ms",
        Long,
        Number(i64::MAX),
        AsText(Only(
            &["9223372036854775807"],
            "use message.timestamp.before.max.ms and message.timestamp.after.max.ms",
        )),
    )
    .synonym("log.message.timestamp.difference.max.ms")
    .since(feature::KAFKA_CONFIGS)
    .listed(Listed::IfSet)
    .help("Only the default is accepted. Use message.timestamp.before.max.ms."),
    config(
        "message.timestamp.type",
        Text,
        Literal("CreateTime"),
        field!(timestamp_type, timestamp_type, timestamp_name),
    )
    .cluster_defaults(&["log.message.timestamp.type"])
    .mirrored(Mirrored::Always)
    .help("CreateTime keeps the producer's timestamps. LogAppendTime uses the gateway's clock."),
    config("min.cleanable.dirty.ratio", Double, Literal("0.5"), AsText(RATIO))
        .synonym("log.cleaner.min.cleanable.ratio")
        .since(feature::KAFKA_CONFIGS)
        .mirrored(Mirrored::Compaction)
        .help("A partition is compacted when more than this fraction of it was written since the last compaction."),
    config("min.compaction.lag.ms", Long, Number(0), AsText(Range(0, i64::MAX)))
        .synonym("log.cleaner.min.compaction.lag.ms")
        .since(feature::KAFKA_CONFIGS)
        .mirrored(Mirrored::Compaction)
        .help("Minimum age of a record before it can be compacted."),
    config("min.insync.replicas", Int, quorum::ACK_DEFAULT, quorum::MIN_INSYNC)
        .mirrored(Mirrored::Never)
        .help("Cannot exceed esker.ack.quorum, which determines when a record is acknowledged."),
    config("preallocate", Boolean, Literal("false"), AsText(Switch))
        .synonym("log.preallocate")
        .since(feature::KAFKA_CONFIGS)
        .ignored("Bookies store all partitions in one journal."),
    config("remote.copy.lag.bytes", Long, Number(-1), AsText(Range(-1, i64::MAX)))
        .synonym("log.remote.copy.lag.bytes")
        .since(feature::KAFKA_4_4_CONFIGS)
        .mirrored(Mirrored::Never)
        .ignored("A segment is offloaded as soon as it is closed."),
    config("remote.copy.lag.ms", Long, Number(0), AsText(Range(-1, i64::MAX)))
        .synonym("log.remote.copy.lag.ms")
        .since(feature::KAFKA_4_4_CONFIGS)
        .mirrored(Mirrored::Never)
        .ignored("A segment is offloaded as soon as it is closed."),
    config(
        "remote.log.copy.disable",
        Boolean,
        Literal("false"),
        AsText(Only(&["false"], "esker.offload=false keeps a topic out of the bucket")),
    )
    .since(feature::KAFKA_CONFIGS)
    .mirrored(Mirrored::Never)
    .help("Only false is accepted. Use esker.offload=false."),
    config(
        "remote.log.delete.on.disable",
        Boolean,
        Literal("false"),
        AsText(Only(&["false"], "offloaded records stay until they expire")),
    )
    .since(feature::KAFKA_CONFIGS)
    .mirrored(Mirrored::Never)
    .help("Only false is accepted. Offloaded records stay until they expire."),
    config(
        "remote.storage.enable",
        Boolean,
        Computed(|topic, _| topic.offload.unwrap_or(true).to_string()),
        AsText(Switch),
    )
    .since(feature::KAFKA_CONFIGS)
    .mirrored(Mirrored::Never)
    .help("true is rejected unless the topic is offloaded. false has no effect: use esker.offload."),
    config("retention.bytes", Long, Number(RETENTION_BYTES_DEFAULT), field!(retention_bytes in RETENTION))
        .cluster_defaults(&["log.retention.bytes"])
        .mirrored(Mirrored::Retention)
        .help("A partition's oldest segments are deleted above this size, in bytes. -1: unlimited."),
    config("retention.ms", Long, Number(RETENTION_MS_DEFAULT), field!(retention_ms in RETENTION))
        .cluster_defaults(&["log.retention.ms", "log.retention.minutes", "log.retention.hours"])
        .mirrored(Mirrored::Retention)
        .help("Records are deleted at this age. -1: never."),
    config("segment.bytes", Long, Number(SEGMENT_BYTES_SHOWN as i64), field!(segment_bytes in SEGMENT_BYTES))
        .cluster_defaults(&["log.segment.bytes"])
        .help("A segment is closed at this size, in bytes. If unset: 512 MiB, or less for a small retention.bytes."),
    config("segment.index.bytes", Int, Number(10 << 20), AsText(Range(4, INT_MAX)))
        .synonym("log.index.size.max.bytes")
        .since(feature::KAFKA_CONFIGS)
        .ignored("Bookies store all partitions in one journal."),
    config("segment.jitter.ms", Long, Number(0), AsText(Range(0, i64::MAX)))
        .synonym("log.roll.jitter.ms")
        .since(feature::KAFKA_CONFIGS)
        .ignored("Segment ages are already randomized by up to 10%."),
    config("segment.ms", Long, Number(3_600_000), field!(segment_ms in SEGMENT_MS))
        .cluster_defaults(&["log.roll.ms", "log.roll.hours"])
        .help("A segment is closed at this age. If unset: 10 minutes, or 1 hour for a small segment."),
    config("unclean.leader.election.enable", Boolean, Literal("false"), AsText(Switch))
        .since(feature::KAFKA_CONFIGS)
        .mirrored(Mirrored::Never)
        .ignored("A new leader never discards acknowledged records."),
];

pub fn topic_config(name: &str) -> Option<&'static TopicConfig> {
    TOPIC_CONFIGS.binary_search_by_key(&name, |config| config.name).ok().map(|at| &TOPIC_CONFIGS[at])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_sorted_and_complete() {
        assert!(TOPIC_CONFIGS.windows(2).all(|pair| pair[0].name < pair[1].name));
        for config in TOPIC_CONFIGS {
            let (name, documentation) = (config.name, config.documentation());
            assert!(documentation.ends_with('.'), "{name} has no help");
            // The reference page sorts configs into its sections by this word.
            assert_eq!(documentation.starts_with("Only "), matches!(config.storage, AsText(Only(..))), "{name}");
            if let AsText(accepts) | AsTextUnlessEmpty(accepts) = &config.storage {
                assert!(config.version_for(None) >= feature::KAFKA_CONFIGS, "{name} needs `since`");
                if let Some(default) = config.default.fixed().filter(|default| !default.is_empty()) {
                    assert_eq!(accepts.parse(name, &default), Ok(default), "{name}");
                }
            }
        }
    }
}
