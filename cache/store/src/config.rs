//! How a store is used. Each default carries its reason; `validate` names the key that is wrong.

use esker_types::units::{ByteCount, Interval};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The smallest part that S3 takes, but for the last one.
const PART_MIN: ByteCount = ByteCount::mib(5);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct StoreConfig {
    /// Timeout of one request, excluding transfer time. Keep it short enough for a retry within `deadline`.
    pub attempt_timeout: Interval,
    /// Minimum transfer rate, in bytes per second. A request times out after `attempt-timeout` plus its size at this
    /// rate.
    pub bytes_per_second_min: ByteCount,
    /// Timeout of an operation with all its retries, excluding transfer time. A consumer then gets an error; offload
    /// retries later.
    pub deadline: Interval,
    /// Connection timeout.
    pub connect_timeout: Interval,
    /// Maximum burst of retries. Each retry uses one token; ten successes or one second return one. This keeps retries
    /// from overloading a failing store.
    pub retry_budget: u32,
    /// Part size of multipart uploads, at least 5 MiB. Each upload holds `parts-in-flight` + 1 parts in memory. An
    /// object can have at most 10,000 parts.
    pub part_bytes: ByteCount,
    /// Parts in flight per upload, and reads in flight to verify it. If not set: 4 to 16, depending on memory.
    pub parts_in_flight: u32,
    /// Maximum concurrent requests for waiting clients.
    pub foreground_requests: u32,
    /// Concurrent requests of replays. At 30 ms a request, 64 requests of one block each carry about 1.5 GB/s. If not set:
    /// 16 per core, from 64 to 1024.
    pub replay_requests: u32,
    /// Maximum concurrent offload requests. If not set: `parts-in-flight` times `objects.concurrency`, at least 16.
    pub offload_requests: u32,
    /// Maximum concurrent background requests, such as those of sweeps and manifest merges.
    pub background_requests: u32,
    /// Most reads for consumers that are hedged, in percent. If a GET takes four times as long as usual, and at least 100 ms, a
    /// second one is sent and the first response is used. 0 disables hedging.
    pub hedge_percent: u32,
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self {
            attempt_timeout: Interval::secs(10),
            bytes_per_second_min: ByteCount::mib(1),
            deadline: Interval::secs(60),
            connect_timeout: Interval::secs(3),
            retry_budget: 64,
            part_bytes: ByteCount::mib(8),
            parts_in_flight: 4,
            foreground_requests: 32,
            replay_requests: 64,
            offload_requests: 16,
            background_requests: 4,
            hedge_percent: 5,
        }
    }
}

impl StoreConfig {
    /// # Errors
    /// One line that names the key and what it should be.
    pub fn validate(&self) -> Result<(), String> {
        if self.part_bytes < PART_MIN || self.part_bytes > ByteCount::mib(512) {
            return Err(format!("store.part-bytes is {}: must be {PART_MIN} to 512MiB", self.part_bytes));
        }
        if self.bytes_per_second_min.0 == 0 {
            return Err("store.bytes-per-second-min is 0: a stalled transfer would never end".to_owned());
        }
        if self.attempt_timeout.0.is_zero() || self.attempt_timeout > self.deadline {
            return Err(format!(
                "store.attempt-timeout is {}: must be above 0 and at most store.deadline ({})",
                self.attempt_timeout, self.deadline
            ));
        }
        if self.hedge_percent > 100 {
            return Err(format!("store.hedge-percent is {}: must be 0 to 100", self.hedge_percent));
        }
        let counts = [
            ("parts-in-flight", self.parts_in_flight),
            ("foreground-requests", self.foreground_requests),
            ("replay-requests", self.replay_requests),
            ("offload-requests", self.offload_requests),
            ("background-requests", self.background_requests),
        ];
        for (key, value) in counts {
            if value == 0 || value > 1024 {
                return Err(format!("store.{key} is {value}: must be 1 to 1024"));
            }
        }
        Ok(())
    }
}
