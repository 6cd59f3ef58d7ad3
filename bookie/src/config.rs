//! Settings of a bookie. Each default carries its reason; `validate` names the key that is wrong.

use std::path::PathBuf;
use std::time::Duration;

use esker_types::units::{ByteCount, Interval};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The bookie (storage node): identity, listener, disk and memory.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Unique name of this node in the cluster. A second process with the same name is rejected.
    #[schemars(extend("rank" = "operator"))]
    pub node_name: String,
    /// Availability zone or rack. Replicas are spread over zones. With three zones or more, every ack spans two. Empty: none.
    #[schemars(extend("rank" = "operator"))]
    pub zone: String,
    /// Listen address for gateways and other bookies (TCP). Port 0 selects a free port.
    #[schemars(extend("rank" = "operator"))]
    pub listen: String,
    /// Address that other nodes connect to. Empty: the listen address.
    #[schemars(extend("rank" = "operator"))]
    pub advertised: String,
    /// Directory of the journal. Its `cookie` file binds it to one bookie of one cluster.
    #[schemars(extend("rank" = "operator"))]
    pub data_dir: PathBuf,
    /// Register an empty data directory under a name that the cluster already knows. The old disk's data is declared
    /// lost and re-replicated. Use it once after replacing a disk; it is off by default because a failed mount looks
    /// the same.
    #[schemars(extend("rank" = "operator"))]
    pub new_instance: bool,
    /// The journal.
    pub journal: JournalConfig,
    /// Disk usage limits.
    pub disk: DiskConfig,
    /// Reads.
    pub read: ReadConfig,
    /// Background garbage collection, repair and scrubbing.
    pub upkeep: UpkeepConfig,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct JournalConfig {
    /// Size of a journal file. Only the current file is scanned after a crash; 256 MiB takes well under a second. Files
    /// are freed whole, so larger ones cause more garbage collection copying.
    pub file_bytes: ByteCount,
    /// Maximum bytes per group commit (fsync). Larger groups raise throughput, and add latency only when the disk is
    /// saturated.
    pub group_bytes: ByteCount,
    /// Maximum time that a group commit below 20 KiB waits for more entries. It applies only above 2,000 entries per second
    /// for 32 partitions or more, and not if the producers wait for each ack. It saves disk operations. 0: never wait.
    pub group_wait: Interval,
    /// Maximum bytes queued for the journal. At the limit, the bookie stops reading from gateways. It must hold several
    /// group commits.
    pub queue_bytes: ByteCount,
    /// How far ahead of the writer a new file is filled with zeros. Writes to such space need no file system metadata
    /// update, and are nearly twice as fast.
    pub prepare_bytes: ByteCount,
    /// Use O_DIRECT if the file system supports it. It needs a third of the CPU time and has steadier latency.
    pub direct_io: bool,
    /// Idle time after which a closing block is written, which proves after a restart that the tail was durable.
    pub idle_epilogue: Interval,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct DiskConfig {
    /// Maximum total size of the journal files. Set it if the disk is shared. 0: the whole disk.
    #[schemars(extend("rank" = "operator"))]
    pub budget: ByteCount,
    /// Free space at which writes are rejected and segments roll over to other bookies; at least four journal files.
    /// Recovery can use a quarter of it, garbage collection half, and fencing all, so that failover still works.
    #[schemars(extend("rank" = "operator"))]
    pub reserve: ByteCount,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ReadConfig {
    /// Maximum concurrent reads. Each can hold `max-bytes` of memory.
    pub concurrency: u32,
    /// Maximum bytes in one read response, unless a single entry is larger.
    pub max_bytes: ByteCount,
    /// Memory for the indexes of closed journal files.
    pub index_cache: ByteCount,
    /// Memory for the newest journal writes, which bypass the page cache. It is used only while reads are that close to the end
    /// of the journal. While gateways follow partitions, as much again holds the newest entries for them. 0 disables both.
    pub tail_cache: ByteCount,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct UpkeepConfig {
    /// Interval between checks for segments that can be dropped.
    pub gc_interval: Interval,
    /// Maximum rate of each of garbage collection, sorting, erasure, repair and scrubbing, in bytes per second. Higher rates
    /// compete with producers. Sorting pauses while the journal grows faster than this.
    #[schemars(extend("rank" = "operator"))]
    pub gc_bytes_per_second: ByteCount,
    /// A journal file is compacted and freed when at most this percentage of it is still live.
    pub gc_live_percent: u8,
    /// Memory for sorting a closed journal file by segment, which makes reads of many small batches sequential. A partition
    /// is read in runs of this size divided by the number of active partitions. 0: files are not sorted.
    pub sort_bytes: ByteCount,
    /// Interval between erasure passes, which rewrite or delete every journal file that may hold deleted records. 0: such
    /// records stay on the disk until their space is reused.
    pub erase_interval: Interval,
    /// Time in which the scrub reads and verifies all stored data once.
    pub scrub_interval: Interval,
    /// Interval between reports of the journal's durable position to the metadata. They reveal a disk that was rolled
    /// back.
    pub report_interval: Interval,
    /// Interval between attempts to repair damaged or incomplete replicas from other bookies.
    pub repair_interval: Interval,
    /// Time for which the re-replication of a segment must fail before it raises a condition.
    pub stall_timeout: Interval,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            node_name: "bookie-1".to_owned(),
            zone: String::new(),
            listen: "127.0.0.1:4451".to_owned(),
            advertised: String::new(),
            data_dir: PathBuf::from("esker-data/bookie"),
            new_instance: false,
            journal: JournalConfig::default(),
            disk: DiskConfig::default(),
            read: ReadConfig::default(),
            upkeep: UpkeepConfig::default(),
        }
    }
}

impl Default for JournalConfig {
    fn default() -> Self {
        Self {
            file_bytes: ByteCount::mib(256),
            group_bytes: ByteCount::mib(4),
            group_wait: Interval(Duration::from_millis(4)),
            queue_bytes: ByteCount::mib(32),
            prepare_bytes: ByteCount::mib(32),
            direct_io: true,
            idle_epilogue: Interval(Duration::from_millis(20)),
        }
    }
}

impl Default for DiskConfig {
    fn default() -> Self {
        Self { budget: ByteCount(0), reserve: ByteCount::gib(1) }
    }
}

impl Default for ReadConfig {
    fn default() -> Self {
        Self {
            concurrency: 16,
            max_bytes: ByteCount::mib(4),
            index_cache: ByteCount::mib(64),
            tail_cache: ByteCount::mib(64),
        }
    }
}

impl Default for UpkeepConfig {
    fn default() -> Self {
        Self {
            gc_interval: Interval(Duration::from_secs(10)),
            gc_bytes_per_second: ByteCount::mib(32),
            gc_live_percent: 50,
            sort_bytes: ByteCount::mib(64),
            erase_interval: Interval::secs(86_400),
            scrub_interval: Interval(Duration::from_secs(7 * 24 * 3600)),
            report_interval: Interval(Duration::from_secs(5)),
            repair_interval: Interval(Duration::from_secs(5)),
            stall_timeout: Interval(Duration::from_secs(120)),
        }
    }
}

/// Smallest journal file: room for its head, one full group and its footer.
const FILE_BYTES_MIN: u64 = 1 << 20;
/// Positions in a file are 32-bit counts of 4 KiB pages, and a file is freed as a whole: larger ones are a mistake.
const FILE_BYTES_MAX: u64 = 16 << 30;
/// Room for one entry of the largest size and its block header.
const GROUP_BYTES_MIN: u64 = 64 << 10;

impl Config {
    /// Checks every value against the others.
    ///
    /// # Errors
    /// One line that names the key and what it should be.
    pub fn validate(&self) -> Result<(), String> {
        if self.node_name.is_empty() || self.node_name.len() > 255 {
            return Err("node-name must have 1 to 255 bytes".to_owned());
        }
        if self.data_dir.as_os_str().is_empty() {
            return Err("data-dir is empty: name the directory of this bookie's journal".to_owned());
        }
        if !self.advertised.is_empty() {
            esker_net::check_advertised("advertised", &self.advertised)?;
        }
        self.journal.validate()?;
        self.disk.validate(&self.journal)?;
        if self.read.concurrency == 0 || self.read.concurrency > 1024 {
            return Err(format!("read.concurrency is {}: must be 1 to 1024", self.read.concurrency));
        }
        if self.read.max_bytes > ByteCount::mib(16) {
            return Err(format!("read.max-bytes is {}: a frame holds at most 16MiB", self.read.max_bytes));
        }
        if self.upkeep.gc_live_percent > 90 {
            return Err(
                "upkeep.gc-live-percent must be 0 to 90: above it, files are copied for almost no gain".to_owned()
            );
        }
        if self.upkeep.sort_bytes.0 != 0 && self.upkeep.sort_bytes < ByteCount::mib(1) {
            return Err(format!("upkeep.sort-bytes is {}: must be 0 or at least 1MiB", self.upkeep.sort_bytes));
        }
        let intervals = [
            ("gc-interval", self.upkeep.gc_interval),
            ("scrub-interval", self.upkeep.scrub_interval),
            ("report-interval", self.upkeep.report_interval),
            ("repair-interval", self.upkeep.repair_interval),
        ];
        for (key, value) in intervals {
            if value.0 < Duration::from_millis(1) {
                return Err(format!("upkeep.{key} must be at least 1ms"));
            }
        }
        Ok(())
    }
}

impl JournalConfig {
    fn validate(&self) -> Result<(), String> {
        let Self { file_bytes, group_bytes, queue_bytes, .. } = *self;
        if !(FILE_BYTES_MIN..=FILE_BYTES_MAX).contains(&file_bytes.0) {
            return Err(format!("journal.file-bytes is {file_bytes}: must be 1MiB to 16GiB"));
        }
        if group_bytes.0 < GROUP_BYTES_MIN || group_bytes.0 > file_bytes.0 / 4 {
            return Err(format!(
                "journal.group-bytes is {group_bytes}: must be 64KiB to a quarter of journal.file-bytes ({file_bytes})"
            ));
        }
        if self.group_wait.0 > Duration::from_millis(100) {
            return Err(format!("journal.group-wait is {}: must be at most 100ms", self.group_wait));
        }
        if queue_bytes < group_bytes || queue_bytes > ByteCount::gib(4) {
            return Err(format!(
                "journal.queue-bytes is {queue_bytes}: must be at least journal.group-bytes ({group_bytes}), at most 4GiB"
            ));
        }
        Ok(())
    }
}

impl DiskConfig {
    fn validate(&self, journal: &JournalConfig) -> Result<(), String> {
        let least = journal.file_bytes.0.saturating_mul(6);
        if self.budget.0 != 0 && self.budget.0 < least {
            return Err(format!(
                "disk.budget is {}: must hold at least six journal files ({})",
                self.budget,
                ByteCount(least)
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_mistakes_are_named() {
        assert_eq!(Config::default().validate(), Ok(()));
        let mut config = Config::default();
        config.journal.group_bytes = ByteCount::mib(128);
        assert!(config.validate().is_err_and(|e| e.contains("journal.group-bytes")));
        config = Config::default();
        config.disk.budget = ByteCount::mib(1);
        assert!(config.validate().is_err_and(|e| e.contains("disk.budget")));
    }
}
