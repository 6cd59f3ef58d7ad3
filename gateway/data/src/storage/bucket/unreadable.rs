//! Objects and manifest pages of this gateway's partitions that were found missing or corrupt.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use esker_types::{Offset, PartitionId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Bounds the memory, the log lines and the repeated checks after the loss of a whole bucket.
const FINDINGS_MAX: usize = 256;
/// Bytes can be corrupted in transit. Reads must fail for this long, five rounds of the caches' backoff, before consumers are told.
const CONFIRMED_AFTER: Duration = Duration::from_secs(8);
const SUSPECTED_FOR: Duration = Duration::from_secs(120);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    pub partition: PartitionId,
    /// `topic/index`.
    pub name: String,
    /// The key in the bucket. Empty: neither the metadata nor the manifest lists an object for these offsets.
    pub object: String,
    pub is_page: bool,
    /// False: it exists and is corrupt.
    pub is_missing: bool,
    /// The records that it affects.
    pub offsets: Range<Offset>,
    /// Consumers are not affected: bookies still have the segment, or no remaining record depends on the page.
    pub is_redundant: bool,
}

impl Unreadable {
    /// What the operator can do.
    pub fn advice(&self) -> String {
        let Self { name, offsets: Range { start, end }, .. } = self;
        match self.is_redundant {
            true => "Restore the object in the bucket".to_owned(),
            false if self.is_page => format!(
                "The leader rebuilds the manifest. If objects are missing too, restore them, or run `esker bucket \
                 declare-lost {name} --from {start} --to {end}`"
            ),
            false => format!(
                "Restore the object in the bucket, or run `esker bucket declare-lost {name} --from {start} --to {end}`"
            ),
        }
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, object, offsets: Range { start, end }, .. } = self;
        if object.is_empty() {
            return write!(f, "offsets [{start}, {end}) of {name} are in no segment, and no deletion explains that");
        }
        let kind = if self.is_page { "manifest page" } else { "object" };
        let state = if self.is_missing { "missing" } else { "corrupt" };
        let effect = if self.is_redundant { "do not depend on it yet" } else { "cannot be read" };
        write!(f, "{kind} {object} is {state}: offsets [{start}, {end}) of {name} {effect}")
    }
}

/// Consumers' reads and the scrub add findings; the scrub checks them again and removes them. Clones share the list.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    found: Arc<Mutex<BTreeMap<(PartitionId, Offset), Unreadable>>>,
    /// When a consumer's read first found an object corrupt, by key.
    suspects: Arc<Mutex<BTreeMap<String, Instant>>>,
    /// Partitions whose manifest cannot be rebuilt because objects are missing too, and when to try again.
    pub unrepaired: Arc<Mutex<BTreeMap<PartitionId, Instant>>>,
    /// Partitions whose manifest the scrub checks next.
    pub doubted: Arc<Mutex<BTreeSet<PartitionId>>>,
    /// Tells the scrub to check the findings now.
    pub recheck: Arc<Notify>,
}

impl Findings {
    /// Whether a consumer's failed read is final. Otherwise the consumer retries.
    /// `is_read_only`: the source cluster can have replaced a missing object, which this one learns within seconds.
    pub fn confirms(&self, finding: &Unreadable, is_read_only: bool) -> bool {
        if finding.is_page && !is_read_only && !self.unrepaired.lock().contains_key(&finding.partition) {
            // The consumer waits for the rebuild.
            self.add(finding.clone());
            self.doubt(finding.partition);
            return false;
        }
        if (finding.is_missing && !is_read_only) || self.found.lock().values().any(|known| known == finding) {
            return true;
        }
        let mut suspects = self.suspects.lock();
        suspects.retain(|_, since| since.elapsed() < SUSPECTED_FOR);
        suspects.len() >= FINDINGS_MAX
            || suspects.entry(finding.object.clone()).or_insert_with(Instant::now).elapsed() >= CONFIRMED_AFTER
    }

    /// Asks the scrub to check the manifest now, and to rebuild it if necessary.
    pub fn doubt(&self, partition: PartitionId) {
        if self.doubted.lock().insert(partition) {
            self.recheck.notify_one();
        }
    }

    /// Logs a finding once, however often it is added.
    pub fn add(&self, finding: Unreadable) {
        let (mut found, key) = (self.found.lock(), (finding.partition, finding.offsets.start));
        if found.get(&key) == Some(&finding) || (found.len() >= FINDINGS_MAX && !found.contains_key(&key)) {
            return;
        }
        let Unreadable { name, object, offsets, .. } = &finding;
        let (from, to) = (offsets.start, offsets.end);
        tracing::error!(partition = name, object, from, to, "{finding}. {}", finding.advice());
        found.insert(key, finding);
    }

    /// Does nothing if a different finding has replaced it.
    pub fn remove(&self, finding: &Unreadable) {
        self.found.lock().retain(|_, known| known != finding);
    }

    /// Ordered by partition and offset.
    pub fn all(&self) -> Vec<Unreadable> {
        self.found.lock().values().cloned().collect()
    }
}
