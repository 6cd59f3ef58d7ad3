//! Decides when many small reads of an extent are replaced by one large read into the page cache.
//!
//! Reads are counted over all readers, because the partitions of a catch-up read the same extents at about the same time.
//! A lone reader whose entries are far apart never reaches the threshold, and reads only its own blocks.

use std::collections::HashMap;
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use esker_bookie_core::journal::FileId;
use esker_bookie_core::journal::storage::EXTENT_BYTES;

/// Cloud volumes count a read of up to this size as one operation.
const OPERATION_BYTES: u64 = 256 << 10;
/// From this many small reads on, reading the whole extent takes no more operations.
const READS_MIN: usize = (EXTENT_BYTES / OPERATION_BYTES) as usize;
/// After this time the count starts again: the kernel may have evicted the extent.
const AGE_MAX: Duration = Duration::from_secs(5);
const EXTENTS_MAX: usize = 8_192;

#[derive(Default)]
pub(super) struct Demand {
    extents: HashMap<(FileId, u64), Extent>,
}

struct Extent {
    reads: usize,
    since: Instant,
    load: Arc<Once>,
}

impl Demand {
    /// Counts reads that are planned.
    pub fn count(&mut self, now: Instant, file: FileId, offset: u64, reads: usize) {
        if self.extents.len() >= EXTENTS_MAX {
            self.extents.clear();
        }
        let new = || Extent { reads: 0, since: now, load: Arc::new(Once::new()) };
        let extent = self.extents.entry((file, offset)).or_insert_with(new);
        if now.duration_since(extent.since) > AGE_MAX {
            *extent = new();
        }
        extent.reads = extent.reads.saturating_add(reads);
    }

    /// Whether the extent counts as loaded.
    pub fn is_loaded(&self, file: FileId, offset: u64) -> bool {
        self.extents.get(&(file, offset)).is_some_and(|extent| extent.load.is_completed())
    }

    /// The extent has left the page cache. A load that is in progress stays.
    pub fn on_evicted(&mut self, file: FileId, offset: u64) {
        if let Some(extent) = self.extents.get_mut(&(file, offset)).filter(|extent| extent.load.is_completed()) {
            extent.load = Arc::new(Once::new());
        }
    }

    /// The load that must precede a read of the extent, if it is worth one and nobody has made it.
    pub fn load(&self, file: FileId, offset: u64) -> Option<Arc<Once>> {
        let extent = self.extents.get(&(file, offset))?;
        (extent.reads >= READS_MIN && !extent.load.is_completed()).then(|| extent.load.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: FileId = FileId { seq: 1, uuid: [0; 16] };

    fn loads(demand: &mut Demand, now: Instant, offset: u64, reads: usize) -> bool {
        demand.count(now, FILE, offset, reads);
        demand.load(FILE, offset).inspect(|load| load.call_once(|| {})).is_some()
    }

    #[test]
    fn an_extent_is_loaded_once_when_its_readers_together_reach_the_threshold() {
        let (mut demand, now) = (Demand::default(), Instant::now());
        assert_eq!([3; 5].map(|reads| loads(&mut demand, now, 0, reads)), [false, false, true, false, false]);
        assert!(demand.is_loaded(FILE, 0));
        demand.on_evicted(FILE, 0);
        assert_eq!([1; 2].map(|reads| loads(&mut demand, now, 0, reads)), [true, false]);
        assert!(loads(&mut demand, now + 2 * AGE_MAX, 0, READS_MIN), "it may have been evicted");
    }

    #[test]
    fn a_sparse_reader_loads_nothing_and_memory_is_bounded() {
        let (mut demand, now) = (Demand::default(), Instant::now());
        assert!(!(0..20_000).any(|extent| loads(&mut demand, now, extent * EXTENT_BYTES, 2)));
        assert!(demand.extents.len() <= EXTENTS_MAX);
    }
}
