use esker_types::{PartitionId, Quorum, TopicId, WallMs};

use crate::queues::Follows;
use crate::wire::Chosen;

crate::codes! {
    /// Kafka's `message.timestamp.type`.
    pub enum TimestampType {
        #[default]
        CreateTime = 0,
        LogAppendTime = 1,
    }

    /// Kafka's `compression.type`.
    pub enum CompressionType {
        /// As the producer sent it.
        #[default]
        Producer = 0,
        Uncompressed = 1,
        Gzip = 2,
        Snappy = 3,
        Lz4 = 4,
        Zstd = 5,
    }

    /// Kafka's `cleanup.policy`: what may go from a topic.
    pub enum CleanupPolicy {
        /// Old segments.
        #[default]
        Delete = 0,
        /// Records whose key came again.
        Compact = 1,
        CompactDelete = 2,
        /// The empty list: neither retention nor compaction applies.
        Keep = 3,
    }
}

impl CleanupPolicy {
    pub fn compacts(self) -> bool {
        matches!(self, Self::Compact | Self::CompactDelete)
    }
}

crate::messages! {
    /// What a topic's owner chose. None = what the cluster has for all topics, else the default, which [`crate::settings`] names.
    pub struct TopicSettings {
        /// Milliseconds, -1 = for ever.
        1 retention_ms: Option<i64> = [int64, optional],
        /// Bytes per partition, -1 = no bound.
        2 retention_bytes: Option<i64> = [int64, optional],
        3 segment_bytes: Option<u64> = [uint64, optional],
        4 segment_ms: Option<u64> = [uint64, optional],
        5 max_message_bytes: Option<u32> = [uint32, optional],
        6 timestamp_type: Chosen<TimestampType> = [uint32, optional],
        /// How long bookies keep a segment after it is safe in the bucket.
        7 local_retention_ms: Option<i64> = [int64, optional],
        8 offload: Option<bool> = [bool, optional],
        /// Always explicit: the cluster's default at creation, or what was asked for.
        9 quorum: Quorum = [message, required],
        10 compression_type: Chosen<CompressionType> = [uint32, optional],
        /// How long compaction leaves tombstones, milliseconds.
        11 delete_retention_ms: Option<i64> = [int64, optional],
        /// Kept for Kafka's tools; every record is on disks before it is acknowledged.
        12 flush_ms: Option<i64> = [int64, optional],
        /// By name, each once; the names are those of [`crate::settings`].
        13 kept: Vec<KeptText> = [message, repeated],
        /// Never above the ack quorum, which is what holds.
        14 min_insync_replicas: Option<u8> = [uint32, optional],
        /// Records may be dated so far ahead of the gateway's clock, milliseconds.
        15 timestamp_after_max_ms: Option<i64> = [int64, optional],
        16 cleanup_policy: Chosen<CleanupPolicy> = [uint32, optional],
        /// True: requests to delete the topic are rejected.
        50 deletion_protection: Option<bool> = [bool, optional],
        /// Grace period of deleted records, milliseconds.
        90 records_undelete_ms: Option<i64> = [int64, optional],
        /// When a retention limit was last lowered, and when compaction was turned on, while the topic had records.
        91 retention_lowered: Option<WallMs> = [int64, optional],
        92 compacted_since: Option<WallMs> = [int64, optional],
    }

    /// A config that is stored by name.
    pub struct KeptText {
        1 name: String = [string],
        2 value: String = [string],
    }

    pub struct TopicRecord {
        1 id: TopicId = [bytes = "vec"],
        2 name: String = [string],
        /// By index.
        3 partitions: Vec<PartitionId> = [uint64, repeated],
        4 settings: TopicSettings = [message, required],
        /// Made by Esker for itself.
        5 internal: bool = [bool],
        /// Set if the topic is or was a mirror.
        80 mirror: Option<crate::mirror::TopicMirror> = [message, optional],
        /// Set while the topic is deleted and can be undeleted. Its name is free meanwhile.
        50 trashed: Option<Trashed> = [message, optional],
        /// Set on a state topic.
        70 follows: Option<Follows> = [message, optional],
    }

    /// One deletion of a topic.
    pub struct Trashed {
        1 at: WallMs = [int64],
        /// End of the grace period.
        2 until: WallMs = [int64],
        /// Metadata revision of the deletion. It distinguishes this deletion from earlier ones of the same topic (R56).
        3 revision: u64 = [uint64],
        90 principal: String = [string],
    }
}
