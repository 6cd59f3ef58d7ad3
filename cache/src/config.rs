//! Settings of the object tier. Each default carries its reason; `validate` names the key that is wrong.

use std::path::PathBuf;

pub use esker_store::StoreConfig;
use esker_types::units::{ByteCount, Interval};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How the object store is used, and what may be kept of it in memory and on a local disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Requests to object storage.
    pub store: StoreConfig,
    /// The cache pool for live consumers of closed segments.
    pub tail: PoolConfig,
    /// The cache pool for replays. It is separate so that a replay never evicts the blocks of live consumers.
    pub scan: PoolConfig,
    /// Directory of the SSD cache, which stays warm over restarts and may be deleted at any time. Empty: memory only. If not set,
    /// `standalone` uses `cache` in its data directory, unless the bucket is a local directory.
    #[schemars(extend("rank" = "operator"))]
    pub ssd_dir: PathBuf,
    /// Memory for manifest pages and object footers. A page takes about 200 KiB and lists 1,000 segments; a footer
    /// takes 60 bytes per MiB of log. If not set: 1/128 of `gateway.memory-limit`, at least 8MiB.
    pub index_memory: ByteCount,
    /// Interval at which the SSD cache is emptied, so that it keeps no deleted records. 0: never.
    pub erase_interval: Interval,
    /// I/O engine of the SSD cache.
    pub io_engine: IoEngine,
}

/// Ways to reach the SSD.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum IoEngine {
    /// Ordinary reads and writes on blocking threads. The default: it costs nothing while idle.
    #[default]
    Psync,
    /// io_uring where the system allows it, else as `psync`. Its threads poll without ever sleeping, so each pool
    /// takes a core of its own: for machines with cores to spare only.
    IoUring,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct PoolConfig {
    /// Memory for blocks. If not set: 1/32 (`tail`) or 1/64 (`scan`) of `gateway.memory-limit`, at least 8MiB.
    #[schemars(extend("rank" = "operator"))]
    pub memory: ByteCount,
    /// Disk space for blocks in `ssd-dir`: 0, or at least 64MiB. It is not preallocated. If not set, both pools together take a tenth
    /// of the file system, but at most 16GiB and a quarter of its free space.
    #[schemars(extend("rank" = "operator"))]
    pub ssd: ByteCount,
    /// Maximum bytes held for the SSD. If the queue is full, further blocks are written later if `memory` still holds them. Two write
    /// buffers of this size, but at most 32MiB each, are extra. If not set for `scan`: 1/128 of the memory, from 16MiB to 128MiB.
    pub write_queue: ByteCount,
    /// Maximum bytes in flight from the bucket, for all consumers of this pool. If not set for `scan`: 1/64 of the memory, from 64MiB
    /// to 4GiB.
    pub fetch_bytes: ByteCount,
    /// Maximum read-ahead per sequential consumer. If not set for `scan`: 1/128 of the memory, from 32MiB to 256MiB.
    pub read_ahead: ByteCount,
    /// Memory for reading ahead from bookies and the bucket, over all consumers. If it is exhausted, consumers read one block (about
    /// 1 MiB) at a time, and wait once the unsent records of a tier take 5/4 of it. If not set: 1/16 of `gateway.memory-limit`, at
    /// least 32MiB.
    pub read_ahead_total: ByteCount,
    /// Maximum read rate of this pool from SSD and the bucket together, in bytes per second. Replays of offloaded
    /// segments that are still on bookies count too. 0: unlimited.
    pub bytes_per_second: ByteCount,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            store: StoreConfig::default(),
            tail: PoolConfig::default(),
            scan: PoolConfig::scan(),
            ssd_dir: PathBuf::new(),
            index_memory: ByteCount::mib(32),
            erase_interval: Interval::secs(86_400),
            io_engine: IoEngine::default(),
        }
    }
}

impl Default for PoolConfig {
    fn default() -> Self {
        Self {
            memory: ByteCount::mib(128),
            ssd: ByteCount(0),
            write_queue: ByteCount::mib(32),
            fetch_bytes: ByteCount::mib(64),
            read_ahead: ByteCount::mib(8),
            read_ahead_total: ByteCount::mib(64),
            bytes_per_second: ByteCount(0),
        }
    }
}

impl PoolConfig {
    /// Scans read much and come back to little: less memory, deeper read-ahead.
    pub fn scan() -> Self {
        Self {
            memory: ByteCount::mib(64),
            read_ahead: ByteCount::mib(32),
            read_ahead_total: ByteCount::mib(256),
            ..Self::default()
        }
    }

    fn validate(&self, name: &str, with_dir: bool) -> Result<(), String> {
        if self.memory < ByteCount::mib(1) {
            return Err(format!("{name}.memory is {}: must be at least 1MiB", self.memory));
        }
        if self.ssd.0 != 0 && self.ssd < SSD_MIN {
            return Err(format!("{name}.ssd is {}: must be 0 or at least {SSD_MIN}", self.ssd));
        }
        if self.ssd.0 != 0 && !with_dir {
            return Err(format!("{name}.ssd is {}, but ssd-dir is empty: set it to a directory", self.ssd));
        }
        if self.write_queue < ByteCount::mib(4) || self.write_queue > ByteCount::gib(4) {
            return Err(format!("{name}.write-queue is {}: must be 4MiB to 4GiB", self.write_queue));
        }
        let fetch = ByteCount::mib(2)..=ByteCount::gib(4);
        if !fetch.contains(&self.fetch_bytes) {
            return Err(format!("{name}.fetch-bytes is {}: must be 2MiB to 4GiB", self.fetch_bytes));
        }
        Ok(())
    }

    /// Only readers of scans read ahead.
    fn validate_read_ahead(&self, name: &str) -> Result<(), String> {
        if self.read_ahead > self.fetch_bytes {
            return Err(format!("{name}.read-ahead is {}: must be at most {name}.fetch-bytes", self.read_ahead));
        }
        if self.read_ahead > self.read_ahead_total {
            return Err(format!("{name}.read-ahead is {}: must be at most {name}.read-ahead-total", self.read_ahead));
        }
        Ok(())
    }
}

/// Space is freed in blocks of 16 MiB; with fewer than four of them, nothing would stay.
const SSD_MIN: ByteCount = ByteCount::mib(64);

impl Config {
    /// Checks every value against the others.
    ///
    /// # Errors
    /// One line that names the key and what it should be.
    pub fn validate(&self) -> Result<(), String> {
        self.store.validate()?;
        if self.index_memory < ByteCount::mib(1) {
            return Err(format!("index-memory is {}: must be at least 1MiB", self.index_memory));
        }
        let with_dir = !self.ssd_dir.as_os_str().is_empty();
        self.tail.validate("tail", with_dir)?;
        self.scan.validate("scan", with_dir)?;
        self.scan.validate_read_ahead("scan")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_mistakes_are_named() {
        let good = Config::default();
        assert_eq!(good.validate(), Ok(()));
        let mut bad = good.clone();
        bad.store.part_bytes = ByteCount::mib(4);
        assert!(bad.validate().is_err_and(|e| e.contains("store.part-bytes")));
        bad = good.clone();
        bad.tail.ssd = ByteCount::gib(1);
        assert!(bad.validate().is_err_and(|e| e.contains("ssd-dir")));
        bad = good;
        bad.scan.read_ahead = ByteCount::gib(1);
        assert!(bad.validate().is_err_and(|e| e.contains("scan.read-ahead")));
    }
}
