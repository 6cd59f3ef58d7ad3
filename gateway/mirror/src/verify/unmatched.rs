//! Records of a compacted topic that only one cluster has. Each compacts on its own, so that is correct exactly if a later record
//! of the same key replaces them.

use std::collections::HashMap;
use std::fmt;

use esker_types::Offset;
use esker_wire::batch::Record;
use xxhash_rust::xxh3::xxh3_128;

/// About 50 MiB.
const KEYS_MAX: usize = 900_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    Source,
    Target,
}

pub struct Unmatched {
    /// The newest one by the hash of its key.
    records: HashMap<u128, (Offset, Side)>,
    /// Only keys whose hash leaves the remainder `share` count.
    share: u64,
    shares: u64,
    overflowed: bool,
}

impl Unmatched {
    pub fn new(share: u64, shares: u64) -> Self {
        Self { records: HashMap::new(), share, shares, overflowed: false }
    }

    /// Only `side` has `record`.
    pub fn add(&mut self, side: Side, record: &Record) {
        // Compaction drops records without a key.
        let Some(key) = record.key.as_deref().map(xxh3_128).filter(|key| *key as u64 % self.shares == self.share)
        else {
            return;
        };
        if record.value.is_some() {
            self.records.insert(key, (record.offset, side));
            self.overflowed |= self.records.len() > KEYS_MAX;
        } else if self.records.get(&key).is_some_and(|(_, has)| *has == side) {
            // The other cluster may have dropped the tombstone, but only after the values that it deletes.
            self.records.remove(&key);
        }
    }

    /// `record` replaces the earlier ones of its key in both clusters.
    pub fn replace(&mut self, record: &Record) {
        if let Some(key) = record.key.as_deref().filter(|_| !self.records.is_empty()) {
            self.records.remove(&xxh3_128(key));
        }
    }

    pub fn is_waiting(&self) -> bool {
        !self.records.is_empty()
    }

    pub fn has_overflowed(&self) -> bool {
        self.overflowed
    }

    pub fn first(&self) -> Option<(Offset, Side)> {
        self.records.values().min().copied()
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Source { "source" } else { "target" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(offset: Offset, key: &'static str, value: Option<&'static str>) -> Record {
        Record { offset, timestamp_ms: 0, key: Some(key.into()), value: value.map(Into::into), headers: Vec::new() }
    }

    #[test]
    fn a_value_that_nothing_replaces_is_a_difference() {
        let mut unmatched = Unmatched::new(0, 1);
        unmatched.add(Side::Target, &record(0, "replaced", Some("old")));
        unmatched.add(Side::Target, &record(1, "deleted", Some("old")));
        unmatched.replace(&record(2, "replaced", Some("new")));
        unmatched.add(Side::Target, &record(3, "deleted", None));
        assert_eq!(unmatched.first(), None);
        unmatched.add(Side::Target, &record(4, "missed", Some("old")));
        unmatched.add(Side::Source, &record(5, "missed", None));
        assert_eq!(unmatched.first(), Some((4, Side::Target)));
    }
}
