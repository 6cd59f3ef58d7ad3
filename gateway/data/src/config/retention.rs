use esker_gateway_core::{partition, queue};
use esker_types::units::Interval;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Timing of retention. The limits are topic configs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct RetentionConfig {
    /// Interval between retention checks of each partition (Kafka's `log.retention.check.interval.ms`).
    pub interval: Interval,
    /// How long bookies keep the replicas of deleted records, so that reads in progress can finish.
    pub replica_grace: Interval,
    /// A subscription that has had no consumer for this long stops holding back retention. Set the same value on all
    /// gateways.
    pub abandoned_after: Interval,
    /// Interval between erasure passes, which rewrite the segments and shared objects that hold both deleted and live
    /// records. Set the same value on all gateways. 0: deleted records stay until the live ones are deleted too.
    pub erase_interval: Interval,
}

impl Default for RetentionConfig {
    fn default() -> Self {
        let core = partition::Config::default();
        Self {
            interval: Interval(core.retention_interval),
            erase_interval: Interval::secs(86_400),
            replica_grace: Interval(core.delete_grace),
            abandoned_after: Interval::millis(queue::Limits::default().abandoned_ms.unsigned_abs()),
        }
    }
}

impl RetentionConfig {
    pub fn queue_limits(&self) -> queue::Limits {
        let abandoned_ms = i64::try_from(self.abandoned_after.0.as_millis()).unwrap_or(i64::MAX);
        queue::Limits { abandoned_ms, ..queue::Limits::default() }
    }
}
