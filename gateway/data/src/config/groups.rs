use std::collections::BTreeMap;

use esker_gateway_core::groups;
use esker_types::units::{ByteCount, Interval};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Consumer groups: times that Kafka's tools know, and bounds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct GroupsConfig {
    /// Smallest session timeout that a member can request. Short timeouts turn pauses into rebalances.
    pub session_timeout_min: Interval,
    /// Largest session timeout that a member can request. A failed member's partitions can stay unassigned for this
    /// long.
    pub session_timeout_max: Interval,
    /// How long an empty group waits for more members before its first rebalance (Kafka's
    /// `group.initial.rebalance.delay.ms`).
    pub initial_rebalance_delay: Interval,
    /// Maximum number of members per group (Kafka's `group.max.size`). Rebalances take longer in larger groups.
    pub members_max: u32,
    /// Maximum size of one member's subscription. A typical one has a few hundred bytes.
    pub member_bytes_max: ByteCount,
    /// Maximum encoded size of a group, without its offsets. It must fit in one record batch of `__consumer_offsets`.
    pub group_bytes_max: ByteCount,
    /// Maximum number of groups per coordinator. A cluster has 50 coordinators.
    pub groups_max: u32,
    /// Maximum encoded state per coordinator. Above it, new groups and offsets get a retriable error.
    pub state_bytes_max: ByteCount,
    /// Maximum size of a committed offset's metadata (Kafka's `offset.metadata.max.bytes`).
    pub offset_metadata_max: ByteCount,
    /// Offsets expire after their group has been empty for this long (Kafka's `offsets.retention.minutes`).
    #[schemars(extend("rank" = "operator"))]
    pub offsets_retention: Interval,
    /// Interval between checks for expired offsets (Kafka's `offsets.retention.check.interval.ms`).
    pub expiry_interval: Interval,
    /// Session timeout of the consumer protocol (Kafka's `group.consumer.session.timeout.ms`).
    pub consumer_session_timeout: Interval,
    /// Heartbeat interval of the consumer protocol (Kafka's `group.consumer.heartbeat.interval.ms`).
    pub consumer_heartbeat_interval: Interval,
    /// How long membership changes wait to be appended in one batch (Kafka's `group.coordinator.append.linger.ms`).
    /// Offset commits never wait. 0: no batching.
    pub append_linger: Interval,
    /// A coordinator writes a snapshot after appending this many bytes, or twice its state if that is more. Limits the
    /// load time after a failover.
    pub snapshot_bytes: ByteCount,
    /// Interval between backups of committed offsets to the bucket. After a restore, groups resume from the last
    /// backup. 0: no backups.
    pub copy_interval: Interval,
    /// Maximum bytes of requests queued for all coordinators. At the limit, the gateway stops reading from connections
    /// that send more.
    pub queue_bytes: ByteCount,
    /// Lag at which a group raises the condition `group-late`, for example `{ billing = "5m", "*" = "1h" }`. `*`
    /// matches all other groups, and `0s` means no limit. Set the same value on all gateways.
    pub lag_max: BTreeMap<String, Interval>,
}

impl Default for GroupsConfig {
    fn default() -> Self {
        let core = groups::Config::default();
        Self {
            session_timeout_min: Interval(core.session_timeout_min),
            session_timeout_max: Interval(core.session_timeout_max),
            initial_rebalance_delay: Interval(core.initial_rebalance_delay),
            members_max: 2000,
            member_bytes_max: ByteCount(core.member_bytes_max as u64),
            group_bytes_max: ByteCount(core.group_bytes_max as u64),
            groups_max: 10_000,
            state_bytes_max: ByteCount(core.state_bytes_max as u64),
            offset_metadata_max: ByteCount(core.offset_metadata_bytes_max as u64),
            offsets_retention: Interval(core.offsets_retention),
            expiry_interval: Interval(core.expiry_interval),
            consumer_session_timeout: Interval(core.consumer_session_timeout),
            consumer_heartbeat_interval: Interval(core.consumer_heartbeat_interval),
            append_linger: Interval::millis(5),
            snapshot_bytes: ByteCount(core.snapshot_bytes as u64),
            copy_interval: Interval::secs(300),
            queue_bytes: ByteCount::mib(64),
            lag_max: BTreeMap::new(),
        }
    }
}

impl GroupsConfig {
    /// The first thing that is wrong, with the key it is under.
    pub fn validate(&self) -> Result<(), String> {
        if self.session_timeout_min.0 > self.session_timeout_max.0 {
            return Err("groups.session-timeout-min must be at most groups.session-timeout-max".to_owned());
        }
        if self.members_max == 0 || self.groups_max == 0 {
            return Err("groups.members-max and groups.groups-max must be at least 1".to_owned());
        }
        if !(64 << 10..=6 << 20).contains(&self.group_bytes_max.0) {
            return Err("groups.group-bytes-max must be between 64KiB and 6MiB: it is one record batch".to_owned());
        }
        if self.consumer_heartbeat_interval.0 >= self.consumer_session_timeout.0 {
            return Err("groups.consumer-heartbeat-interval must be below groups.consumer-session-timeout".to_owned());
        }
        if self.append_linger > Interval::secs(1) {
            return Err("groups.append-linger must be at most 1s: every rebalance waits so long".to_owned());
        }
        if self.queue_bytes.0 < 1 << 20 {
            return Err("groups.queue-bytes must be at least 1MiB".to_owned());
        }
        Ok(())
    }

    pub fn core(&self) -> groups::Config {
        groups::Config {
            session_timeout_min: self.session_timeout_min.0,
            session_timeout_max: self.session_timeout_max.0,
            initial_rebalance_delay: self.initial_rebalance_delay.0,
            members_max: self.members_max as usize,
            pending_max: self.members_max as usize,
            member_bytes_max: self.member_bytes_max.as_usize(),
            group_bytes_max: self.group_bytes_max.as_usize(),
            groups_max: self.groups_max as usize,
            state_bytes_max: self.state_bytes_max.as_usize(),
            offset_metadata_bytes_max: self.offset_metadata_max.as_usize(),
            offsets_retention: self.offsets_retention.0,
            expiry_interval: self.expiry_interval.0,
            consumer_session_timeout: self.consumer_session_timeout.0,
            consumer_heartbeat_interval: self.consumer_heartbeat_interval.0,
            snapshot_bytes: self.snapshot_bytes.as_usize(),
            // As in Kafka 4.4.
            initial_epoch: 1,
            ..groups::Config::default()
        }
    }
}
