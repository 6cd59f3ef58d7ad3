//! The `cluster.version` that enables each feature.
//!
//! Nodes of an older release cannot read what a feature stores, or would apply its commands differently. The feature is
//! therefore off until `esker cluster finalize` has raised the version. The rows of a released version never change.

/// Newest `cluster.version` that this build can write.
pub const VERSION_MAX: u32 = 13;

/// Dynamic broker configs. A topic remembers an override that equals the default.
pub const BROKER_CONFIGS: u32 = 2;

/// Nodes can be forgotten, the time of their failure is stored, and a segment can get more replicas than it had.
pub const FORGET_NODES: u32 = 3;
/// A segment whose records were all declared lost leaves the chain.
pub const DROP_LOST_SEGMENTS: u32 = 3;
/// Groups with members of both protocols.
pub const MIXED_GROUPS: u32 = 3;
/// Kafka's remaining topic and broker configs, batches above 8 MiB, and topic names that start with `__`.
pub const KAFKA_CONFIGS: u32 = 3;

/// Transactions.
pub const TRANSACTIONS: u32 = 4;
/// Compaction in the bucket, and manifests that describe it.
pub const BUCKET_COMPACTION: u32 = 4;

/// Users and ACLs.
pub const ACLS: u32 = 5;

/// Compaction of segments on bookies.
pub const BOOKIE_COMPACTION: u32 = 6;
/// `request_percentage` quotas.
pub const REQUEST_QUOTAS: u32 = 6;
/// Multiple listeners.
pub const LISTENERS: u32 = 6;

/// Tenants, user groups and `controller_mutation_rate` quotas.
pub const TENANTS: u32 = 7;
/// The audit topic.
pub const AUDIT_LOG: u32 = 7;

/// The state machine confines tenant admins to their tenant, and a deleted user leaves a tombstone.
pub const TENANT_ISOLATION: u32 = 8;
/// Certificate principals have Kafka's format.
pub const KAFKA_PRINCIPALS: u32 = 8;
/// A quota change requires AlterConfigs on the cluster instead of Alter.
pub const QUOTA_ALTER_CONFIGS: u32 = 8;
/// Compaction can rewrite the newest closed segment, and sets delete horizons on transaction markers.
pub const COMPACT_NEWEST: u32 = 8;

/// Topics can be undeleted and protected from deletion.
pub const TOPIC_UNDELETE: u32 = 9;
/// A cluster can be read-only, and can reclaim its bucket.
pub const READ_ONLY: u32 = 9;
/// Gateways write recovery points and offload the audit log.
pub const RECOVERY_POINTS: u32 = 9;

/// Sorted journal files.
pub const SORTED_FILES: u32 = 10;
/// Mirror topics, entries with flags, and mirrored group offsets.
pub const MIRRORS: u32 = 10;
/// Subscriptions, timer topics and their configs.
pub const QUEUES: u32 = 10;

/// Deletions are checked, recorded and reversible. Also erasure, archives, mirrored timers and bucket lineage.
pub const CHECKED_DELETION: u32 = 11;

/// The topic and group configs of Kafka 4.4.
pub const KAFKA_4_4_CONFIGS: u32 = 12;
/// Offset commits that overlap a rebalance of the consumer protocol.
pub const ASSIGNMENT_EPOCHS: u32 = 12;
/// A partial restore can be discarded.
pub const DISCARD_RESTORE: u32 = 12;

/// Followers, replication through the bucket, shared addresses, and their topic configs.
pub const ZONE_TRAFFIC: u32 = 13;
