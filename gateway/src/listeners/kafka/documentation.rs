//! What each setting is: its type, as Kafka's clients expect it, and a sentence that says what it does here.

use Type::{Boolean, Double, Int, List, Long, Text};

/// Kafka's numbers of types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Type {
    Boolean = 1,
    Text = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

const SEGMENTS: &str =
    "A segment is closed at this size, in bytes. If unset: 512 MiB, or less for a small retention.bytes.";
const ROLL: &str = "A segment is closed at this age. If unset: 10 minutes, or 1 hour for a small segment.";
const RETENTION: &str = "Records are deleted at this age. -1: never.";
const LOCAL: &str =
    "How long a segment stays on bookies after its offload to the bucket. -1: forever; -2: the same as retention.ms.";
const LARGEST: &str = "Maximum size of a record batch after compression, in bytes; at most 50 MiB.";
const CODEC: &str = "Codec of stored batches. producer keeps the producer's codec; any other value recompresses.";
const DATED: &str = "CreateTime keeps the producer's timestamps. LogAppendTime uses the gateway's clock.";
const SIZE: &str = "A partition's oldest segments are deleted above this size, in bytes. -1: unlimited.";
const LEVEL: &str = "Ignored. Gateways use fixed compression levels.";
const DIRTY: &str =
    "A partition is compacted when more than this fraction of it was written since the last compaction.";
const YOUNG: &str = "Minimum age of a record before it can be compacted.";
const LATE: &str = "Maximum age of a record before it is compacted. Also limits the age of the open segment.";
const TOMBSTONES: &str =
    "How long compaction keeps a tombstone after it has removed the records that the tombstone replaced.";
const CLEANED: &str = "delete removes old segments. compact keeps the newest record of each key. Both can be combined. \
                       An empty list keeps all records.";
const DURABLE: &str = "Ignored. Every record is fsynced before it is acknowledged.";
const NO_FILES: &str = "Ignored. Bookies store all partitions in one journal.";
const NO_COPYING: &str = "Ignored. Moving a partition copies no data.";
const NO_LOSS: &str = "Ignored. A new leader never discards acknowledged records.";
const TOO_OLD: &str = "A record whose timestamp is further behind the gateway's clock is rejected.";
const NO_LAG: &str = "Ignored. A segment is offloaded as soon as it is closed.";
const ONE_FORMAT: &str = "Ignored. Only record format 2 is supported.";
const BUCKET: &str = "true is rejected unless the topic is offloaded. false has no effect: use esker.offload.";
const NO_INTERVAL: &str = "Ignored. A change is assigned at each member's next heartbeat.";
const INLINE: &str = "Ignored. The coordinator computes assignments itself.";
const THREADS: &str = "Ignored. All work shares one thread per core.";
const FILE: &str = "Set in the gateway's configuration file.";
const BIRTH: &str = "Set when the cluster was bootstrapped.";

/// In the order of names.
const ALL: &[(&str, Type, &str)] = &[
    ("advertised.listeners", List, "The address of the gateway on the listener that the client uses."),
    ("auto.create.topics.enable", Boolean, BIRTH),
    ("background.threads", Int, THREADS),
    ("cleanup.policy", List, CLEANED),
    ("compression.gzip.level", Int, LEVEL),
    ("compression.lz4.level", Int, LEVEL),
    ("compression.type", Text, CODEC),
    ("compression.zstd.level", Int, LEVEL),
    ("connections.max.idle.ms", Long, FILE),
    ("consumer.assignment.interval.ms", Int, NO_INTERVAL),
    ("consumer.assignor.offload.enable", Boolean, INLINE),
    ("consumer.heartbeat.interval.ms", Int, "Heartbeat interval of the group's members."),
    ("consumer.session.timeout.ms", Int, "A member that sends no heartbeat for this long is removed from the group."),
    ("default.replication.factor", Int, BIRTH),
    ("delete.retention.ms", Long, TOMBSTONES),
    ("errors.deadletterqueue.copy.record.enable", Boolean, "If true, a dead letter holds the record's key and value."),
    ("errors.deadletterqueue.group.enable", Boolean, "If true, subscriptions can write dead letters to this topic."),
    ("errors.deadletterqueue.topic.name", Text, "Topic for records that were rejected or reached the delivery limit."),
    ("esker.ack.quorum", Int, "Number of bookies that must fsync a record before it is acknowledged."),
    ("esker.check.topic", Text, "Topic to which a timer topic copies prepared records that are still undecided."),
    ("esker.deletion.protection", Boolean, "If true, requests to delete the topic are rejected."),
    ("esker.filter", Text, "Condition on headers. Records that do not match are acknowledged without a delivery."),
    ("esker.forward.delays.ms", List, "Delay before each retry through this timer topic. Then comes a dead letter."),
    ("esker.forward.to", Text, "Makes this a timer topic: each record is forwarded to the named topic when it is due."),
    ("esker.mode", Text, "Ordering of deliveries: shared (none), key, failover or exclusive."),
    ("esker.offload", Boolean, "Whether closed segments are offloaded to the bucket, if the cluster has one."),
    (
        "esker.records.undelete.ms",
        Long,
        "How long deleted records of an offloaded topic can be undeleted, in milliseconds. 0 makes deletion final.",
    ),
    ("esker.retry.backoff.max.ms", Int, "Longest delay before a redelivery."),
    ("esker.retry.backoff.ms", Int, "Delay before the first redelivery. It doubles with each one, up to the maximum."),
    (
        "esker.topic.undelete.ms",
        Long,
        "How long a deleted topic can be undeleted, in milliseconds. 0 purges it at once.",
    ),
    ("esker.write.quorum", Int, "The replication factor: the number of bookies that store each record."),
    ("fetch.max.bytes", Int, FILE),
    ("file.delete.delay.ms", Long, NO_FILES),
    ("flush.messages", Long, DURABLE),
    ("flush.ms", Long, DURABLE),
    ("follower.replication.throttled.rate", Long, NO_COPYING),
    ("follower.replication.throttled.replicas", List, NO_COPYING),
    ("index.interval.bytes", Int, NO_FILES),
    ("inter.broker.protocol.version", Text, "The Kafka release that management tools should assume."),
    ("leader.replication.throttled.rate", Long, NO_COPYING),
    ("leader.replication.throttled.replicas", List, NO_COPYING),
    ("local.retention.bytes", Long, "Only -2 and -1 are accepted. Use local.retention.ms."),
    ("local.retention.ms", Long, LOCAL),
    ("log.cleaner.threads", Int, THREADS),
    ("log.local.retention.ms", Long, LOCAL),
    ("log.message.timestamp.type", Text, DATED),
    ("log.retention.bytes", Long, SIZE),
    ("log.retention.hours", Int, RETENTION),
    ("log.retention.minutes", Int, RETENTION),
    ("log.retention.ms", Long, RETENTION),
    ("log.roll.hours", Int, ROLL),
    ("log.roll.ms", Long, ROLL),
    ("log.segment.bytes", Long, SEGMENTS),
    ("max.compaction.lag.ms", Long, LATE),
    ("max.decompressed.message.bytes", Int, "Only the default is accepted. Use max.message.bytes."),
    ("max.message.bytes", Int, LARGEST),
    ("message.downconversion.enable", Boolean, ONE_FORMAT),
    ("message.format.version", Text, ONE_FORMAT),
    ("message.max.bytes", Int, LARGEST),
    (
        "message.timestamp.after.max.ms",
        Long,
        "A record whose timestamp is further ahead of the gateway's clock is rejected. At most 3600000.",
    ),
    ("message.timestamp.before.max.ms", Long, TOO_OLD),
    ("message.timestamp.difference.max.ms", Long, "Only the default is accepted. Use message.timestamp.before.max.ms."),
    ("message.timestamp.type", Text, DATED),
    ("min.cleanable.dirty.ratio", Double, DIRTY),
    ("min.compaction.lag.ms", Long, YOUNG),
    ("min.insync.replicas", Int, "Cannot exceed esker.ack.quorum, which determines when a record is acknowledged."),
    ("num.io.threads", Int, THREADS),
    ("num.network.threads", Int, THREADS),
    ("num.partitions", Int, BIRTH),
    ("num.recovery.threads.per.data.dir", Int, THREADS),
    ("num.replica.fetchers", Int, NO_COPYING),
    ("preallocate", Boolean, NO_FILES),
    ("remote.copy.lag.bytes", Long, NO_LAG),
    ("remote.copy.lag.ms", Long, NO_LAG),
    ("remote.log.copy.disable", Boolean, "Only false is accepted. Use esker.offload=false."),
    ("remote.log.delete.on.disable", Boolean, "Only false is accepted. Offloaded records stay until they expire."),
    ("remote.storage.enable", Boolean, BUCKET),
    ("replica.alter.log.dirs.io.max.bytes.per.second", Long, NO_COPYING),
    ("retention.bytes", Long, SIZE),
    ("retention.ms", Long, RETENTION),
    ("sasl.kerberos.min.time.before.relogin", Long, "Ignored. Kerberos is not supported."),
    ("segment.bytes", Long, SEGMENTS),
    ("segment.index.bytes", Int, NO_FILES),
    ("segment.jitter.ms", Long, "Ignored. Segment ages are already randomized by up to 10%."),
    ("segment.ms", Long, ROLL),
    ("share.assignment.interval.ms", Int, NO_INTERVAL),
    ("share.assignor.offload.enable", Boolean, INLINE),
    ("share.auto.offset.reset", Text, "Where a share group starts in a topic: latest, earliest or by_duration:PT1H."),
    ("share.delivery.count.limit", Int, "Maximum number of deliveries of one record."),
    ("share.heartbeat.interval.ms", Int, "How often the members of a share group send a heartbeat."),
    ("share.isolation.level", Text, "read_committed delivers only records of committed transactions."),
    ("share.partition.max.record.locks", Int, "Maximum number of records in flight in one partition."),
    ("share.record.lock.duration.ms", Int, "A record that is not acknowledged in this time is delivered again."),
    ("share.renew.acknowledge.enable", Boolean, "If true, a consumer can renew the lock of a record."),
    ("share.session.timeout.ms", Int, "A member that sends no heartbeat for this long leaves the share group."),
    ("socket.request.max.bytes", Int, FILE),
    ("transaction.max.timeout.ms", Int, FILE),
    ("unclean.leader.election.enable", Boolean, NO_LOSS),
];

/// Type and description of a setting that is shown.
pub fn of(name: &str) -> (Type, &'static str) {
    let found = ALL.binary_search_by_key(&name, |(name, _, _)| *name);
    found.map_or((Text, ""), |at| (ALL[at].1, ALL[at].2))
}

#[cfg(test)]
mod tests {
    use esker_metadata_core::group_settings::{HEARTBEAT_INTERVAL, SESSION_TIMEOUT};
    use esker_metadata_core::{Setting, TopicDefaults, TopicSettings, broker_settings};
    use esker_types::Quorum;

    use super::*;

    #[test]
    fn every_setting_that_is_shown_is_described_in_its_type() {
        assert!(ALL.is_sorted_by_key(|(name, _, _)| *name));
        let quorum = Quorum { write: 1, ack: 1 };
        // Shown where they were chosen alone.
        let old = [
            ("message.downconversion.enable", "true"),
            ("message.format.version", "2.8"),
            ("message.timestamp.difference.max.ms", "9223372036854775807"),
        ];
        let old = old.map(|(name, value)| Setting { name: name.to_owned(), value: Some(value.to_owned()) });
        let topic = TopicSettings::new(quorum).with(&old, quorum).expect("good");
        let topics = topic.describe(quorum, &TopicDefaults::NONE).into_iter();
        let all = topics.chain(broker_settings::describe(None, None, quorum)).map(|shown| (shown.name, shown.value));
        let fixed = super::super::broker_configs::STATIC.iter().map(|(name, _)| (*name, String::new()));
        let groups = [HEARTBEAT_INTERVAL, SESSION_TIMEOUT].map(|name| (name, "1".to_owned()));
        let none = esker_metadata_core::GroupSettings::NONE;
        let queues = none.queue_settings(Default::default()).map(|setting| (setting.name, setting.default.to_owned()));
        for (name, value) in all.chain(groups).chain(queues) {
            let (kind, text) = of(name);
            assert!(!text.is_empty(), "{name} has no description");
            let fits = match kind {
                Boolean => value.parse::<bool>().is_ok(),
                Int => value.parse::<i32>().is_ok(),
                Long => value.parse::<i64>().is_ok(),
                Double => value.parse::<f64>().is_ok(),
                Text => value.parse::<f64>().is_err() || name == "message.format.version",
                List => true,
            };
            assert!(fits, "{name} = {value:?} is no {kind:?}");
        }
        fixed.for_each(|(name, _)| assert!(!of(name).1.is_empty(), "{name} has no description"));
    }
}
