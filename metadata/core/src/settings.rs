//! Topic configs: their [table](TOPIC_CONFIGS), changes to them, and their effective values. Cluster-wide defaults come
//! from [`crate::broker_settings`].

mod cleanup;
mod compaction;
mod config;
mod describe;
pub mod forwarding;
mod quorum;
mod table;
pub(crate) mod text;

use std::collections::BTreeSet;
use std::str::FromStr;

use esker_types::{ErrorCode, Quorum};

use self::config::Storage;
use crate::command::Setting;
use crate::records::{CleanupPolicy, CompressionType, TimestampType, TopicDefaults, TopicSettings};
use crate::reply::Reject;
use crate::wire::Chosen;

pub use compaction::Compaction;
pub use config::{ConfigType, Mirrored, TopicConfig};
pub use describe::{SettingValue, Source, Synonym};
pub use quorum::ack_for;
pub use table::{TOPIC_CONFIGS, topic_config};

pub const REPLICATION_PATH: &str = "esker.replication.path";

/// Records are kept for ever.
pub const RETENTION_MS_DEFAULT: i64 = -1;
pub const RETENTION_BYTES_DEFAULT: i64 = -1;
/// Kafka's default: 1 MiB of records and a batch's overhead.
pub const MAX_MESSAGE_BYTES_DEFAULT: u32 = 1_048_588;
/// As much as consumers of Kafka take in one answer (`fetch.max.bytes`). What is larger would keep a bookie's disk from all others
/// for so long that writers take the bookie for dead.
pub const MAX_MESSAGE_BYTES_MAX: u32 = 50 << 20;
/// Nodes of versions before [`crate::feature::KAFKA_CONFIGS`] take no more.
pub(crate) const MAX_MESSAGE_BYTES_ONCE: u32 = (8 << 20) - 4096;
/// Clocks of clients may be ahead by this much, milliseconds; later records are refused, because log time follows them.
pub const TIMESTAMP_AFTER_MAX_MS: i64 = 3_600_000;
/// Bookies keep a segment ten minutes after it is safe in the bucket.
pub const LOCAL_RETENTION_MS_DEFAULT: i64 = 600_000;
/// Least and largest values, also of what brokers have for all topics. Milliseconds or bytes, -1 = no bound.
pub(crate) const RETENTION: (i64, i64) = (-1, i64::MAX);
pub(crate) const SEGMENT_BYTES: (i64, i64) = (1_024, 1 << 40);
pub(crate) const SEGMENT_MS: (i64, i64) = (1, i64::MAX);
pub(crate) const MESSAGE_BYTES: (i64, i64) = (1, MAX_MESSAGE_BYTES_MAX as i64);
/// -2 = as long as `retention.ms` says.
pub(crate) const LOCAL_RETENTION: (i64, i64) = (-2, i64::MAX);
/// The limit of configs that have 32 bits in Kafka.
pub(crate) const INT_MAX: i64 = i32::MAX as i64;
const DELETE_RETENTION_MS_DEFAULT: i64 = 86_400_000;
/// By Kafka's names.
const COMPRESSION_TYPES: [(&str, CompressionType); 6] = [
    ("producer", CompressionType::Producer),
    ("uncompressed", CompressionType::Uncompressed),
    ("gzip", CompressionType::Gzip),
    ("snappy", CompressionType::Snappy),
    ("lz4", CompressionType::Lz4),
    ("zstd", CompressionType::Zstd),
];
/// Upper end of what the owner chooses by itself when the topic does not say.
const SEGMENT_BYTES_SHOWN: u64 = 1 << 30;

/// Settings with all defaults filled in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EffectiveSettings {
    /// Milliseconds, -1 = for ever.
    pub retention_ms: i64,
    /// Bytes of a partition, -1 = no bound.
    pub retention_bytes: i64,
    /// None: 512 MiB, or half of what is kept if that is less, but no less than 32 MiB.
    pub segment_bytes: Option<u64>,
    /// None: 10 min once it holds 1 MiB, else 60 min; less where records are kept for less.
    pub segment_ms: Option<u64>,
    /// Largest record batch, bytes.
    pub max_message_bytes: u32,
    pub timestamp_type: TimestampType,
    pub compression_type: CompressionType,
    /// Milliseconds; -1 = for ever, -2 = as `retention_ms`.
    pub local_retention_ms: i64,
    pub offload: bool,
    pub quorum: Quorum,
    /// Records dated further ahead of the gateway's clock are refused.
    pub timestamp_after_max_ms: i64,
    pub cleanup_policy: CleanupPolicy,
}

impl TopicSettings {
    /// Nothing chosen but the quorums.
    pub fn new(quorum: Quorum) -> Self {
        Self {
            retention_ms: None,
            retention_bytes: None,
            segment_bytes: None,
            segment_ms: None,
            max_message_bytes: None,
            timestamp_type: Chosen(None),
            local_retention_ms: None,
            offload: None,
            quorum,
            compression_type: Chosen(None),
            delete_retention_ms: None,
            flush_ms: None,
            kept: Vec::new(),
            min_insync_replicas: None,
            timestamp_after_max_ms: None,
            cleanup_policy: Chosen(None),
            deletion_protection: None,
            records_undelete_ms: None,
            retention_lowered: None,
            compacted_since: None,
        }
    }

    /// With what the cluster has for topics that chose nothing, see [`State::effective`](crate::State::effective).
    pub fn effective(&self, cluster: &TopicDefaults) -> EffectiveSettings {
        let cleanup_policy = self.cleanup_policy.0.unwrap_or_default();
        let (retention_ms, retention_bytes) = match cleanup_policy {
            CleanupPolicy::Compact | CleanupPolicy::Keep => (-1, -1),
            CleanupPolicy::Delete | CleanupPolicy::CompactDelete => self.retention(cluster),
        };
        EffectiveSettings {
            retention_ms,
            retention_bytes,
            segment_bytes: self.segment_bytes.or(cluster.segment_bytes),
            segment_ms: self.segment_ms.or(cluster.roll()),
            max_message_bytes: self
                .max_message_bytes
                .or(cluster.message_max_bytes)
                .unwrap_or(MAX_MESSAGE_BYTES_DEFAULT),
            timestamp_type: self.timestamp_type.0.or(cluster.timestamp_type.0).unwrap_or_default(),
            compression_type: self.compression_type.0.or(cluster.compression_type.0).unwrap_or_default(),
            local_retention_ms: self
                .local_retention_ms
                .or(cluster.local_retention_ms)
                .unwrap_or(LOCAL_RETENTION_MS_DEFAULT),
            offload: self.offload.unwrap_or(true),
            quorum: self.quorum,
            timestamp_after_max_ms: self.timestamp_after_max_ms.unwrap_or(TIMESTAMP_AFTER_MAX_MS),
            cleanup_policy,
        }
    }

    /// The override or the default of a config that is stored as text. None if there is no such config of this type.
    pub fn value<T: FromStr>(&self, name: &str) -> Option<T> {
        match text::get(&self.kept, name) {
            Some(text) => text.parse().ok(),
            None => topic_config(name)
                .filter(|config| !matches!(config.storage, Storage::Field { .. }))?
                .default
                .fixed()?
                .parse()
                .ok(),
        }
    }

    /// `message.timestamp.before.max.ms`. None: records of any age are accepted.
    pub fn timestamp_before_max_ms(&self) -> Option<i64> {
        self.value("message.timestamp.before.max.ms").filter(|ms| *ms < i64::MAX)
    }

    /// `esker.read.gateways`.
    pub fn read_gateways(&self) -> u8 {
        text::get(&self.kept, "esker.read.gateways").and_then(|text| text.parse().ok()).unwrap_or(1)
    }

    pub fn replicates_through_bucket(&self) -> bool {
        text::get(&self.kept, REPLICATION_PATH) == Some("bucket")
    }

    /// Milliseconds and bytes that are kept, whether anything is deleted or not.
    fn retention(&self, cluster: &TopicDefaults) -> (i64, i64) {
        (
            self.retention_ms.or(cluster.retention()).unwrap_or(RETENTION_MS_DEFAULT),
            self.retention_bytes.or(cluster.retention_bytes).unwrap_or(RETENTION_BYTES_DEFAULT),
        )
    }

    /// These settings with `changes` made, or the first reason why not. All or nothing.
    pub fn with(&self, changes: &[Setting], cluster: Quorum) -> Result<Self, Reject> {
        let mut draft = Draft { topic: self.clone(), quorum: quorum::Requested::default(), cluster };
        let mut seen = BTreeSet::new();
        for change in changes {
            if !seen.insert(change.name.as_str()) {
                return Err(invalid(format!("{} is set twice", change.name)));
            }
            let config = topic_config(&change.name).ok_or_else(|| {
                invalid(format!("unknown topic config {:?}", change.name.chars().take(64).collect::<String>()))
            })?;
            config.set(&mut draft, change.value.as_deref())?;
        }
        let new = Self { quorum: draft.quorum.resolve(self.quorum, cluster)?, ..draft.topic };
        let ack = new.quorum.ack;
        if let Some(min) = new.min_insync_replicas.filter(|min| *min > ack) {
            let why = format!("min.insync.replicas {min} is over the ack quorum {ack}: set esker.ack.quorum to that");
            return Err(invalid(why));
        }
        if new.offload == Some(false) && text::get(&new.kept, "remote.storage.enable") == Some("true") {
            return Err(invalid("remote.storage.enable=true needs esker.offload=true".to_owned()));
        }
        if new.offload == Some(false) && new.replicates_through_bucket() {
            return Err(invalid(format!(
                "{REPLICATION_PATH}=bucket writes records to the bucket, and needs esker.offload=true"
            )));
        }
        Ok(new)
    }
}

/// A topic's configs while a change is applied.
struct Draft {
    topic: TopicSettings,
    quorum: quorum::Requested,
    cluster: Quorum,
}

/// The `cluster.version` that a change of a topic config requires.
pub(crate) fn version_for(change: &Setting) -> u32 {
    topic_config(&change.name).map_or(0, |config| config.version_for(change.value.as_deref()))
}

pub(crate) fn timestamp_name(kind: TimestampType) -> &'static str {
    match kind {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

pub(crate) fn timestamp_type(name: &str, value: Option<&str>) -> Result<Chosen<TimestampType>, Reject> {
    match value {
        None => Ok(Chosen(None)),
        Some("CreateTime") => Ok(Chosen(Some(TimestampType::CreateTime))),
        Some("LogAppendTime") => Ok(Chosen(Some(TimestampType::LogAppendTime))),
        Some(other) => Err(not_one_of(name, other, "CreateTime or LogAppendTime")),
    }
}

pub(crate) fn compression_name(kind: CompressionType) -> &'static str {
    COMPRESSION_TYPES.iter().find(|(_, found)| *found == kind).map_or("producer", |(name, _)| name)
}

pub(crate) fn compression_type(name: &str, value: Option<&str>) -> Result<Chosen<CompressionType>, Reject> {
    let Some(wanted) = value else { return Ok(Chosen(None)) };
    let found = COMPRESSION_TYPES.iter().find(|(name, _)| *name == wanted).map(|(_, kind)| *kind);
    let names = "producer, uncompressed, gzip, snappy, lz4 or zstd";
    found.map(|kind| Chosen(Some(kind))).ok_or_else(|| not_one_of(name, wanted, names))
}

/// A whole number within bounds, both inclusive, in a type that holds them all.
pub(crate) fn number<T: TryFrom<i64>>(
    name: &str,
    value: Option<&str>,
    (min, max): (i64, i64),
) -> Result<Option<T>, Reject> {
    let Some(text) = value else { return Ok(None) };
    let parsed = text.trim().parse::<i64>().ok().filter(|n| (min..=max).contains(n));
    match parsed.map(T::try_from) {
        Some(Ok(number)) => Ok(Some(number)),
        _ => Err(not_one_of(name, text, &format!("a whole number from {min} to {max}"))),
    }
}

fn boolean(name: &str, value: Option<&str>) -> Result<Option<bool>, Reject> {
    value.map(|text| text.parse().map_err(|_| not_one_of(name, text, "true or false"))).transpose()
}

fn not_one_of(name: &str, value: &str, wanted: &str) -> Reject {
    invalid(format!("{name} can't be {:?}; it must be {wanted}", value.chars().take(64).collect::<String>()))
}

pub(crate) fn invalid(reason: String) -> Reject {
    Reject::new(ErrorCode::InvalidConfig, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: Quorum = Quorum { write: 3, ack: 2 };

    fn with(list: &[(&str, Option<&str>)]) -> Result<TopicSettings, Reject> {
        let changes: Vec<Setting> =
            list.iter().map(|(n, v)| Setting { name: (*n).to_owned(), value: v.map(str::to_owned) }).collect();
        TopicSettings::new(CLUSTER).with(&changes, CLUSTER)
    }

    #[test]
    fn every_shown_setting_can_be_set_to_what_is_shown() {
        let settings = TopicSettings::new(CLUSTER);
        for shown in settings.describe(CLUSTER, &TopicDefaults::NONE) {
            assert!(shown.is_default() && shown.synonyms.len() == 1, "{}", shown.name);
            let again = with(&[(shown.name, Some(&shown.value))]).unwrap_or_else(|e| panic!("{}: {e}", shown.name));
            let value =
                again.describe(CLUSTER, &TopicDefaults::NONE).into_iter().find(|s| s.name == shown.name).unwrap();
            assert_eq!(value.value, shown.value);
            assert_eq!(with(&[(shown.name, None)]).unwrap(), settings);
        }
    }

    #[test]
    fn nonsense_is_refused_with_the_name() {
        for (name, value) in [
            ("retention.ms", "-2"),
            ("retention.ms", "soon"),
            ("segment.bytes", "0"),
            ("max.message.bytes", "99999999"),
            ("cleanup.policy", "compress"),
            ("cleanup.policy", ","),
            ("compression.type", "none"),
            ("delete.retention.ms", "-1"),
            ("flush.ms", "often"),
            ("message.timestamp.type", "Now"),
            ("esker.write.quorum", "8"),
            ("esker.ack.quorum", "4"),
            ("min.insync.replicas", "3"),
            ("unclean.leader.election.enable", "perhaps"),
            ("message.timestamp.after.max.ms", "3600001"),
            ("no.such.setting", "1"),
        ] {
            let reject = with(&[(name, Some(value))]).expect_err(name);
            assert_eq!(reject.code, ErrorCode::InvalidConfig);
            assert!(reject.reason.contains(name) || name.contains("quorum"), "{}", reject.reason);
        }
        assert!(with(&[("retention.ms", Some("1")), ("retention.ms", Some("2"))]).is_err());
    }

    #[test]
    fn any_compression_can_be_chosen_and_given_up() {
        for (name, kind) in COMPRESSION_TYPES {
            let chosen = with(&[("compression.type", Some(name))]).unwrap();
            assert_eq!(chosen.effective(&TopicDefaults::NONE).compression_type, kind);
            let all = chosen.describe(CLUSTER, &TopicDefaults::NONE);
            let shown = all.into_iter().find(|s| s.name == "compression.type").unwrap();
            assert_eq!((shown.value.as_str(), shown.source), (name, Source::Topic), "a default that was chosen too");
            let given_up = Setting { name: "compression.type".to_owned(), value: None };
            assert_eq!(chosen.with(&[given_up], CLUSTER).unwrap(), TopicSettings::new(CLUSTER));
        }
    }

    #[test]
    fn what_is_compacted_alone_never_expires() {
        for (policy, kept_ms) in [("delete", 5), ("compact", -1), ("", -1), ("compact,delete", 5)] {
            let chosen = with(&[("cleanup.policy", Some(policy)), ("retention.ms", Some("5"))]).unwrap();
            assert_eq!(chosen.effective(&TopicDefaults::NONE).retention_ms, kept_ms, "{policy}");
            let all = chosen.describe(CLUSTER, &TopicDefaults::NONE);
            let shown = |name: &str| all.iter().find(|s| s.name == name).unwrap().value.clone();
            assert_eq!((shown("cleanup.policy"), shown("retention.ms")), (policy.to_owned(), "5".to_owned()));
        }
    }

    #[test]
    fn quorums_are_judged_together() {
        let narrow = with(&[("esker.ack.quorum", Some("1")), ("esker.write.quorum", Some("1"))]).unwrap();
        assert_eq!(narrow.quorum, Quorum { write: 1, ack: 1 });
        assert_eq!(with(&[("esker.write.quorum", Some("5"))]).unwrap().quorum, Quorum { write: 5, ack: 3 });
        assert_eq!(with(&[("min.insync.replicas", Some("1"))]).unwrap().quorum, CLUSTER);
    }
}
