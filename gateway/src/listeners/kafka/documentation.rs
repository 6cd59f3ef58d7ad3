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
    "A segment is closed at this size. Unset: after some seconds of traffic, between 256 MiB and 1 GiB.";
const ROLL: &str = "A segment is closed after this time. Unset: after ten minutes, a small one after an hour.";
const RETENTION: &str = "Records are deleted after this time. -1: never.";
const LOCAL: &str = "Bookies keep a segment for so long after it is safe in the bucket. -1: for ever; -2: as long as the topic keeps it.";
const LARGEST: &str = "The largest record batch, compressed as it comes; 50 MiB at most.";
const CODEC: &str = "How records are stored: in the producer's codec, or compressed anew in this one.";
const DATED: &str = "Whether records carry the time of their producer or that of the gateway.";
const SIZE: &str = "The oldest segments of a partition are deleted above this size. -1: never.";
const LEVEL: &str = "Kept for tools. Gateways compress at levels of their own.";
const DIRTY: &str =
    "Of a compacted topic: it is compacted when more than this part of it was written since the last time.";
const YOUNG: &str = "Of a compacted topic: younger records are left alone.";
const LATE: &str =
    "Of a compacted topic: the age at which a record is compacted at the latest. Also rolls the segment.";
const TOMBSTONES: &str =
    "Of a compacted topic: how long a tombstone stays after the records that it replaced are gone.";
const CLEANED: &str =
    "delete: old segments are deleted. compact: records need keys, and the newest of each key is kept.";
const DURABLE: &str = "Kept for tools. Every record is on disks before it is acknowledged.";
const NO_FILES: &str = "Kept for tools. Bookies lay out their files by themselves.";
const NO_COPYING: &str = "Kept for tools. Moving a partition copies no data.";
const NO_LOSS: &str = "Kept for tools. A new owner never gives up what was acknowledged, whatever this allows.";
const ANY_AGE: &str = "Kept for tools. Records of any age are taken.";
const ONE_FORMAT: &str = "Kept for tools. There is one format of records.";
const BUCKET: &str = "Kept for tools. Closed segments go to the cluster's bucket unless esker.offload is false.";
const THREADS: &str = "Kept for tools. Threads are shared by all work, as many as there are cores.";
const FILE: &str = "Stands in the gateway's configuration file.";
const BIRTH: &str = "Was chosen when the cluster was made.";

/// In the order of names.
const ALL: [(&str, Type, &str); 71] = [
    ("auto.create.topics.enable", Boolean, BIRTH),
    ("background.threads", Int, THREADS),
    ("cleanup.policy", List, CLEANED),
    ("compression.gzip.level", Int, LEVEL),
    ("compression.lz4.level", Int, LEVEL),
    ("compression.type", Text, CODEC),
    ("compression.zstd.level", Int, LEVEL),
    ("connections.max.idle.ms", Long, FILE),
    ("consumer.heartbeat.interval.ms", Int, "How often members of the group report."),
    ("consumer.session.timeout.ms", Int, "A member that was silent for so long is removed from the group."),
    ("default.replication.factor", Int, BIRTH),
    ("delete.retention.ms", Long, TOMBSTONES),
    ("esker.ack.quorum", Int, "Bookies on whose disks a record must be before it is acknowledged."),
    ("esker.deletion.protection", Boolean, "If true, requests to delete the topic are rejected."),
    ("esker.offload", Boolean, "Whether closed segments go to the cluster's bucket, if it has one."),
    (
        "esker.topic.undelete.ms",
        Long,
        "How long a deleted topic can be undeleted, in milliseconds. 0 purges it at once.",
    ),
    ("esker.write.quorum", Int, "Copies of each record."),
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
    (
        "local.retention.bytes",
        Long,
        "Kept for tools. How long bookies keep what is in the bucket is local.retention.ms.",
    ),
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
    ("max.message.bytes", Int, LARGEST),
    ("message.downconversion.enable", Boolean, ONE_FORMAT),
    ("message.format.version", Text, ONE_FORMAT),
    ("message.max.bytes", Int, LARGEST),
    ("message.timestamp.after.max.ms", Long, "Records dated further ahead of the gateway's clock are refused."),
    ("message.timestamp.before.max.ms", Long, ANY_AGE),
    ("message.timestamp.difference.max.ms", Long, ANY_AGE),
    ("message.timestamp.type", Text, DATED),
    ("min.cleanable.dirty.ratio", Double, DIRTY),
    ("min.compaction.lag.ms", Long, YOUNG),
    ("min.insync.replicas", Int, "Never above esker.ack.quorum, which is what holds."),
    ("num.io.threads", Int, THREADS),
    ("num.network.threads", Int, THREADS),
    ("num.partitions", Int, BIRTH),
    ("num.recovery.threads.per.data.dir", Int, THREADS),
    ("num.replica.fetchers", Int, NO_COPYING),
    ("preallocate", Boolean, NO_FILES),
    ("remote.log.copy.disable", Boolean, BUCKET),
    ("remote.log.delete.on.disable", Boolean, BUCKET),
    ("remote.storage.enable", Boolean, BUCKET),
    ("replica.alter.log.dirs.io.max.bytes.per.second", Long, NO_COPYING),
    ("retention.bytes", Long, SIZE),
    ("retention.ms", Long, RETENTION),
    ("sasl.kerberos.min.time.before.relogin", Long, "Kept for tools. There is no Kerberos."),
    ("segment.bytes", Long, SEGMENTS),
    ("segment.index.bytes", Int, NO_FILES),
    ("segment.jitter.ms", Long, "Kept for tools. Segments of different partitions end at different times anyway."),
    ("segment.ms", Long, ROLL),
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
        for (name, value) in all.chain(groups) {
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
