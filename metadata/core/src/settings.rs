//! Topic settings by Kafka's names: reading, checking, and showing them. The built-in defaults are here and nowhere else;
//! those that an operator chose for all topics come from [`crate::broker_settings`].

mod cleanup;
mod compaction;
pub mod forwarding;
pub(crate) mod kept;
mod shown;

use std::collections::BTreeSet;

use esker_types::{ErrorCode, Quorum};

use crate::command::Setting;
use crate::feature;
use crate::records::{CleanupPolicy, CompressionType, TimestampType, TopicDefaults, TopicSettings};
use crate::reply::Reject;
use crate::wire::Chosen;

pub use compaction::Compaction;
pub use shown::{SettingValue, Source, Synonym};

/// Records are kept for ever.
pub const RETENTION_MS_DEFAULT: i64 = -1;
pub const RETENTION_BYTES_DEFAULT: i64 = -1;
/// Kafka's default: 1 MiB of records and a batch's overhead.
pub const MAX_MESSAGE_BYTES_DEFAULT: u32 = 1_048_588;
/// As much as consumers of Kafka take in one answer (`fetch.max.bytes`). What is larger would keep a bookie's disk from all others
/// for so long that writers take the bookie for dead.
pub const MAX_MESSAGE_BYTES_MAX: u32 = 50 << 20;
/// Nodes of versions before [`feature::KAFKA_CONFIGS`] take no more.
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
/// Kafka's defaults of what is only kept.
const DELETE_RETENTION_MS_SHOWN: i64 = 86_400_000;
const FLUSH_MS_SHOWN: i64 = i64::MAX;
const TIMESTAMP_AFTER: &str = "message.timestamp.after.max.ms";
/// By Kafka's names.
const COMPRESSION_TYPES: [(&str, CompressionType); 6] = [
    ("producer", CompressionType::Producer),
    ("uncompressed", CompressionType::Uncompressed),
    ("gzip", CompressionType::Gzip),
    ("snappy", CompressionType::Snappy),
    ("lz4", CompressionType::Lz4),
    ("zstd", CompressionType::Zstd),
];
/// Upper ends of what the owner chooses by itself when the topic does not say.
const SEGMENT_BYTES_SHOWN: u64 = 1 << 30;
const SEGMENT_MS_SHOWN: u64 = 3_600_000;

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

    /// `message.timestamp.before.max.ms`. None: records of any age are accepted.
    pub fn timestamp_before_max_ms(&self) -> Option<i64> {
        kept::chosen(&self.kept, kept::TIMESTAMP_BEFORE)?.parse().ok().filter(|ms| *ms < i64::MAX)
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
        let mut new = self.clone();
        let mut asked = Asked::default();
        let mut seen = BTreeSet::new();
        for change in changes {
            if !seen.insert(change.name.as_str()) {
                return Err(invalid(format!("{} is set twice", change.name)));
            }
            set(&mut new, &mut asked, change, cluster)?;
        }
        new.quorum = asked.quorum(self.quorum, cluster)?;
        let ack = new.quorum.ack;
        if let Some(min) = new.min_insync_replicas.filter(|min| *min > ack) {
            let why = format!("min.insync.replicas {min} is over the ack quorum {ack}: set esker.ack.quorum to that");
            return Err(invalid(why));
        }
        if new.offload == Some(false) && kept::chosen(&new.kept, kept::REMOTE_STORAGE) == Some("true") {
            return Err(invalid("remote.storage.enable=true needs esker.offload=true".to_owned()));
        }
        Ok(new)
    }
}

/// Quorum settings are judged together, whatever their order.
#[derive(Default)]
struct Asked {
    write: Option<u8>,
    ack: Option<u8>,
}

impl Asked {
    fn quorum(&self, old: Quorum, cluster: Quorum) -> Result<Quorum, Reject> {
        let write = self.write.unwrap_or(old.write);
        let ack = match (self.ack, self.write) {
            (Some(ack), _) => ack,
            (None, Some(write)) if write != old.write => ack_for(write, cluster),
            (None, _) => old.ack,
        };
        let quorum = Quorum { write, ack };
        match quorum.is_valid() {
            true => Ok(quorum),
            false => Err(invalid(format!(
                "esker.ack.quorum {ack} of esker.write.quorum {write}: needs 1 <= ack <= write <= {}",
                Quorum::WRITE_MAX
            ))),
        }
    }
}

/// The ack quorum of a write quorum that was asked for alone: the cluster's choice, else a majority.
pub fn ack_for(write: u8, cluster: Quorum) -> u8 {
    if write == cluster.write { cluster.ack } else { write / 2 + 1 }
}

fn set(new: &mut TopicSettings, asked: &mut Asked, change: &Setting, cluster: Quorum) -> Result<(), Reject> {
    let name = change.name.as_str();
    let value = change.value.as_deref();
    match name {
        "retention.ms" => new.retention_ms = number(name, value, RETENTION)?,
        "retention.bytes" => new.retention_bytes = number(name, value, RETENTION)?,
        "segment.bytes" => new.segment_bytes = number(name, value, SEGMENT_BYTES)?,
        "segment.ms" => new.segment_ms = number(name, value, SEGMENT_MS)?,
        "max.message.bytes" => new.max_message_bytes = number(name, value, MESSAGE_BYTES)?,
        "local.retention.ms" => new.local_retention_ms = number(name, value, LOCAL_RETENTION)?,
        "message.timestamp.type" => new.timestamp_type = timestamp_type(name, value)?,
        "esker.offload" => new.offload = boolean(name, value)?,
        crate::trash::PROTECTION => new.deletion_protection = boolean(name, value)?,
        crate::deletion::RECORDS_UNDELETE_MS => new.records_undelete_ms = number(name, value, (0, i64::MAX))?,
        "cleanup.policy" => new.cleanup_policy = Chosen(value.map(cleanup::parse).transpose()?),
        "compression.type" => new.compression_type = compression_type(name, value)?,
        "delete.retention.ms" => new.delete_retention_ms = number(name, value, (0, i64::MAX))?,
        "flush.ms" => new.flush_ms = number(name, value, (0, i64::MAX))?,
        "esker.write.quorum" => asked.write = Some(quorum_part(name, value)?.unwrap_or(cluster.write)),
        "esker.ack.quorum" => asked.ack = Some(quorum_part(name, value)?.unwrap_or(cluster.ack)),
        "min.insync.replicas" => new.min_insync_replicas = quorum_part(name, value)?,
        TIMESTAMP_AFTER => new.timestamp_after_max_ms = number(name, value, (0, TIMESTAMP_AFTER_MAX_MS))?,
        _ if forwarding::is_setting(name) => kept::put(&mut new.kept, name, forwarding::parse(name, value)?),
        _ => match kept::find(name) {
            Some(kept) => kept::put(&mut new.kept, name, value.map(|value| kept.parse(value)).transpose()?),
            None => {
                let name: String = name.chars().take(64).collect();
                return Err(invalid(format!("unknown topic config {name:?}")));
            }
        },
    }
    Ok(())
}

/// True for settings that clusters of versions before [`feature::KAFKA_CONFIGS`] do not know.
pub(crate) fn is_since(name: &str) -> bool {
    name == TIMESTAMP_AFTER || kept::find(name).is_some()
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

fn quorum_part(name: &str, value: Option<&str>) -> Result<Option<u8>, Reject> {
    number(name, value, (1, i64::from(Quorum::WRITE_MAX)))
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
