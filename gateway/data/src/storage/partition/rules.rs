use esker_metadata_core::settings::EffectiveSettings;
use esker_metadata_core::{CompressionType, TimestampType, TopicRecord};
use esker_wire::batch::Compression;

/// What a topic's settings ask of record batches. Changes while streams are open.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchRules {
    /// `max.message.bytes`.
    pub bytes_max: u32,
    /// The gateway dates records (`message.timestamp.type=LogAppendTime`).
    pub append_time: bool,
    /// Records may be dated so far ahead of our clock (`message.timestamp.after.max.ms`).
    pub ahead_ms_max: i64,
    /// Older records are rejected (`message.timestamp.before.max.ms`).
    pub age_ms_max: Option<i64>,
    /// How batches are compressed (`compression.type`). None: as they are sent.
    pub compression: Option<Compression>,
    /// Each record needs a key (`cleanup.policy=compact`).
    pub keyed: bool,
    /// The timer headers of records must be valid (`esker.forward.to`).
    pub timers: bool,
    /// The topic is deleted and in its grace period.
    pub deleted: bool,
    /// `esker.read.gateways`.
    pub read_gateways: u8,
    /// `esker.replication.path=bucket`.
    pub through_bucket: bool,
}

impl BatchRules {
    pub fn of(topic: &TopicRecord, effective: &EffectiveSettings) -> Self {
        Self {
            bytes_max: effective.max_message_bytes,
            append_time: effective.timestamp_type == TimestampType::LogAppendTime,
            ahead_ms_max: effective.timestamp_after_max_ms,
            age_ms_max: topic.settings.timestamp_before_max_ms(),
            compression: compression_of(effective.compression_type),
            keyed: effective.cleanup_policy.compacts(),
            timers: topic.settings.forwarding().is_some(),
            read_gateways: topic.settings.read_gateways(),
            through_bucket: topic.settings.replicates_through_bucket(),
            deleted: topic.trashed.is_some(),
        }
    }
}

/// None: as producers send it.
fn compression_of(chosen: CompressionType) -> Option<Compression> {
    match chosen {
        CompressionType::Producer => None,
        CompressionType::Uncompressed => Some(Compression::None),
        CompressionType::Gzip => Some(Compression::Gzip),
        CompressionType::Snappy => Some(Compression::Snappy),
        CompressionType::Lz4 => Some(Compression::Lz4),
        CompressionType::Zstd => Some(Compression::Zstd),
    }
}
