use std::path::PathBuf;
use std::time::Duration;

use esker_cache::store::CredentialsKey;
use esker_cache_core::steps::{EvictMarks, SHARE_SEGMENTS_MAX, Sharing};
use esker_types::units::{ByteCount, Interval};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Shares of a bookie's disk, in percent.
#[derive(Clone, Copy, Debug)]
pub struct Marks {
    /// In use, and producers are slowed down.
    pub from: u64,
    /// In use, and they get the least.
    pub to: u64,
}

/// Tiered storage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ObjectsConfig {
    /// Bucket URL: `s3://bucket/prefix`, `gs://`, `az://` or `file:///dir`. All gateways must use the same one. Empty:
    /// tiered storage is off.
    #[schemars(extend("rank" = "operator"))]
    pub url: String,
    /// File with a secret of at least 32 bytes, the same on all gateways. Recovery points then include the SCRAM credentials,
    /// encrypted with it. Keep a copy outside the cluster for `esker recover`. Empty (default): a restore has no passwords.
    pub credentials_key_file: PathBuf,
    /// Number of segments that are offloaded concurrently. Each uses one core for compression, and about 70 MiB of
    /// memory. If not set: one per core and at least 4, but at most one per 768MiB of `memory-limit` and at least 2.
    #[schemars(extend("rank" = "operator"))]
    pub concurrency: u32,
    /// Segments smaller than this share an object with other small segments of the gateway, to save requests. 0: one
    /// object per segment.
    pub share_below: ByteCount,
    /// How long a small closed segment waits for others to share an object. It is only on bookies during that time.
    pub share_wait: Interval,
    /// Size at which a shared object is written without further waiting. If one of its segments is deleted, the next erasure
    /// pass moves the others.
    pub share_bytes: ByteCount,
    /// Number of a partition's offloaded segments that triggers writing a manifest page.
    pub fold_segments: u32,
    /// Age at which offloaded segments move from the metadata to a manifest page, even if there are fewer than
    /// `fold-segments`.
    pub fold_age: Interval,
    /// The same for a partition with fewer than 8 such segments. A higher value saves bucket requests, needs more metadata and
    /// delays erasure. 0 (default): 8h, or `fold-age` if that or `sweep-age` is below its default.
    pub quiet_fold_age: Interval,
    /// How long replaced manifest pages and expired objects are kept before deletion. Must exceed the longest read.
    pub grave_grace: Interval,
    /// Interval between retention checks of the bucket.
    pub retention_interval: Interval,
    /// Minimum age at which the sweep deletes an unreferenced object. An upload that is not committed within half this
    /// time is abandoned.
    pub sweep_age: Interval,
    /// Smallest accepted `sweep-age`. It must be well above the time that an upload and its commit take: lower it only in
    /// tests.
    pub sweep_age_min: Interval,
    /// Interval between sweeps of the bucket for unreferenced objects. 0: only by `esker bucket sweep`.
    pub sweep_interval: Interval,
    /// Pause between scrub passes, which check that the objects and manifest pages of this gateway's partitions exist. A second
    /// pass verifies every checksum and pauses seven times as long. 0 disables the scrub.
    pub scrub_interval: Interval,
    /// Bytes per second that each scrub pass reads from the bucket. A request counts as at least 128 KiB. With the default,
    /// the rate grows with the stored bytes, so that verifying them takes about 30 days at most.
    pub scrub_rate: ByteCount,
    /// Memory for record keys during compaction; 128 MiB holds 3.9 million. More keys take several passes. If not set:
    /// 1/32 of `memory-limit`, at most 4GiB.
    pub clean_memory: ByteCount,
    /// Maximum backoff after offload failures of a partition. The backoff starts at 100 ms and doubles.
    pub retry_max: Interval,
    /// Bookie disk usage, in percent, at which offloaded segments are evicted, oldest first, regardless of
    /// `local.retention.ms`. Keep it below `throttle-from`. 100: evict only when the disk is full.
    pub evict_from: u32,
    /// Disk usage, in percent, at which eviction stops. Leave a margin below `evict-from`: bookies free whole journal
    /// files, which takes time.
    pub evict_to: u32,
    /// Bookie disk usage, in percent, at which producers are throttled if offload is behind.
    pub throttle_from: u32,
    /// Disk usage, in percent, at which throttling reaches its lowest rate, 256 KiB/s per gateway.
    pub throttle_to: u32,
    /// Target for the time that offload needs to clear its backlog. If offload has been behind for longer and the bucket is healthy,
    /// producers are limited to about the rate of offload. 0: only `throttle-from` applies.
    pub throttle_lag: Interval,
    /// The cache for reads from the bucket.
    pub cache: esker_cache::Config,
}

const FOLD_AGE: Interval = Interval::secs(3_600);
const QUIET_FOLD_AGE: Interval = Interval::secs(8 * 3_600);
const SWEEP_AGE: Interval = Interval::secs(86_400);
const SCRUB_RATE_MIN: ByteCount = ByteCount::kib(64);

/// Less would make many passes of each.
const CLEAN_MEMORY_MIN: ByteCount = ByteCount::mib(1);
const CLEAN_MEMORY_MAX: ByteCount = ByteCount::gib(64);

/// Of a quiet partition this is how much may be on bookies alone.
const SHARE_WAIT_MAX: Duration = Duration::from_secs(3_600);
/// As much as a large segment.
const SHARE_BYTES_MAX: ByteCount = ByteCount::gib(1);

impl Default for ObjectsConfig {
    fn default() -> Self {
        Self {
            url: String::new(),
            credentials_key_file: PathBuf::new(),
            concurrency: 4,
            share_below: ByteCount::mib(8),
            share_wait: Interval::secs(30),
            share_bytes: ByteCount::mib(64),
            fold_segments: 64,
            fold_age: FOLD_AGE,
            quiet_fold_age: Interval::secs(0),
            grave_grace: Interval::secs(3_600),
            retention_interval: Interval::secs(60),
            sweep_age: SWEEP_AGE,
            sweep_age_min: Interval::secs(3_600),
            sweep_interval: Interval::secs(6 * 3_600),
            scrub_interval: Interval::secs(86_400),
            scrub_rate: ByteCount::mib(1),
            clean_memory: ByteCount::mib(128),
            retry_max: Interval::secs(60),
            evict_from: 75,
            evict_to: 65,
            throttle_from: 80,
            throttle_to: 95,
            throttle_lag: Interval::secs(10),
            cache: esker_cache::Config::default(),
        }
    }
}

impl ObjectsConfig {
    pub fn marks(&self) -> Marks {
        Marks { from: self.throttle_from.into(), to: self.throttle_to.into() }
    }

    pub fn credentials_key(&self) -> Result<Option<CredentialsKey>, String> {
        let path = Some(self.credentials_key_file.as_path()).filter(|path| !path.as_os_str().is_empty());
        path.map(CredentialsKey::read).transpose().map_err(|reason| format!("objects.credentials-key-file: {reason}"))
    }

    /// The default does not extend an erasure deadline that the operator has shortened.
    pub fn effective_quiet_fold_age(&self) -> Interval {
        let is_default = self.quiet_fold_age.0.is_zero() && self.fold_age >= FOLD_AGE && self.sweep_age >= SWEEP_AGE;
        self.fold_age.max(if is_default { QUIET_FOLD_AGE } else { self.quiet_fold_age })
    }

    pub fn evict_marks(&self) -> EvictMarks {
        EvictMarks { from: self.evict_from.into(), to: self.evict_to.into() }
    }

    pub fn sharing(&self) -> Sharing {
        Sharing {
            below: self.share_below.0,
            wait_ms: i64::try_from(self.share_wait.0.as_millis()).unwrap_or(i64::MAX),
            bytes_max: self.share_bytes.0,
            segments_max: SHARE_SEGMENTS_MAX,
        }
    }

    pub fn validate(&self) -> Result<(), String> {
        if !(1..=64).contains(&self.concurrency) {
            return Err(format!("objects.concurrency must be between 1 and 64, it is {}", self.concurrency));
        }
        if self.share_below > self.share_bytes || self.share_bytes > SHARE_BYTES_MAX {
            return Err(format!(
                "objects.share-bytes is {}: must not be less than objects.share-below, {}, nor more than {SHARE_BYTES_MAX}",
                self.share_bytes, self.share_below
            ));
        }
        if self.share_wait.0 > SHARE_WAIT_MAX {
            return Err(format!("objects.share-wait is {}: must be at most 1h", self.share_wait));
        }
        if !(1..=10_000).contains(&self.fold_segments) {
            return Err(format!("objects.fold-segments must be between 1 and 10000, it is {}", self.fold_segments));
        }
        if !(CLEAN_MEMORY_MIN..=CLEAN_MEMORY_MAX).contains(&self.clean_memory) {
            return Err(format!(
                "objects.clean-memory is {}: must be between {CLEAN_MEMORY_MIN} and {CLEAN_MEMORY_MAX}",
                self.clean_memory
            ));
        }
        if self.scrub_rate < SCRUB_RATE_MIN {
            return Err(format!(
                "objects.scrub-rate is {}: must be at least {SCRUB_RATE_MIN}; objects.scrub-interval = 0s disables the scrub",
                self.scrub_rate
            ));
        }
        if self.sweep_age < self.sweep_age_min {
            return Err(format!("objects.sweep-age is {}: must be at least {}", self.sweep_age, self.sweep_age_min));
        }
        if !(1..=100).contains(&self.throttle_from) || !(self.throttle_from..=100).contains(&self.throttle_to) {
            let (from, to) = (self.throttle_from, self.throttle_to);
            return Err(format!(
                "objects.throttle-from and -to are {from} and {to}: must be percents, the second not less"
            ));
        }
        if !(1..=100).contains(&self.evict_from) || self.evict_to > self.evict_from {
            let (from, to) = (self.evict_from, self.evict_to);
            return Err(format!(
                "objects.evict-from and -to are {from} and {to}: must be percents, the second not more"
            ));
        }
        self.cache.validate().map_err(|reason| format!("objects.cache.{reason}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quiet_partitions_wait_only_if_no_deadline_was_shortened() {
        for (minutes, expected) in
            [([60, 0, 1_440], 480), ([5, 0, 1_440], 5), ([60, 0, 60], 60), ([5, 20, 60], 20), ([600, 0, 1_440], 600)]
        {
            let [fold_age, quiet_fold_age, sweep_age] = minutes.map(|minutes| Interval::secs(60 * minutes));
            let config = ObjectsConfig { fold_age, quiet_fold_age, sweep_age, ..ObjectsConfig::default() };
            assert_eq!(config.effective_quiet_fold_age(), Interval::secs(60 * expected), "{minutes:?}");
        }
    }
}
