use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use esker_cache_core::clean::{Cleaner, Due, KEY_BYTES, Keys};
use esker_metadata_core::settings::Compaction;
use esker_types::{AllRules, Epoch, PartitionId};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A pass in progress. Blocks are processed on threads of their own, one at a time.
pub type Shared = Arc<Mutex<Cleaner<AllRules>>>;

/// Memory is given out in pieces of so many bytes.
const PIECE: usize = 64 << 10;
/// One part in so many of the memory is for small passes: a large one takes long, and they need not wait for it.
const SMALL_PART: usize = 8;

/// Passes under way, and memory for the keys of all of them.
pub struct Passes {
    under_way: Mutex<HashMap<PartitionId, UnderWay>>,
    /// Keys that one pass may learn.
    large: usize,
    small: usize,
    one_large: Arc<Semaphore>,
    pieces: Arc<Semaphore>,
}

struct UnderWay {
    epoch: Epoch,
    cleaner: Shared,
    memory: OwnedSemaphorePermit,
    /// Its last step failed. It keeps its progress only until another pass needs the memory.
    has_failed: bool,
}

impl Passes {
    pub fn new(memory: usize) -> Self {
        let small = memory / SMALL_PART;
        Self {
            under_way: Mutex::default(),
            large: (memory - small) / KEY_BYTES,
            small: small / KEY_BYTES,
            one_large: Arc::new(Semaphore::new(1)),
            pieces: Arc::new(Semaphore::new(small / PIECE)),
        }
    }

    /// `offsets` counts those of `due` that can hold a record. None: other passes have the memory that it needs.
    pub fn begin(
        &self,
        partition: PartitionId,
        epoch: Epoch,
        due: Due,
        offsets: i64,
        wants: &Compaction,
    ) -> Option<Shared> {
        // A pass of an earlier epoch would hold the memory forever.
        self.over(partition);
        // Each offset may have a key of its own.
        let most = usize::try_from(offsets).unwrap_or(usize::MAX).max(1);
        let (keys, pool, permits) = match most <= self.small / 4 {
            true => (most, &self.pieces, u32::try_from((most * KEY_BYTES).div_ceil(PIECE)).unwrap_or(u32::MAX)),
            false => (most.min(self.large), &self.one_large, 1),
        };
        if pool.available_permits() < permits as usize {
            self.under_way.lock().retain(|_, pass| !(pass.has_failed && Arc::ptr_eq(pass.memory.semaphore(), pool)));
        }
        let memory = pool.clone().try_acquire_many_owned(permits).ok()?;
        let cleaner = Arc::new(Mutex::new(Cleaner::new(due, wants, Keys::with_room(keys, seed()))));
        self.under_way
            .lock()
            .insert(partition, UnderWay { epoch, cleaner: cleaner.clone(), memory, has_failed: false });
        Some(cleaner)
    }

    pub fn resume(&self, partition: PartitionId, epoch: Epoch) -> Option<Shared> {
        let mut under_way = self.under_way.lock();
        let pass = under_way.get_mut(&partition).filter(|pass| pass.epoch == epoch)?;
        pass.has_failed = false;
        Some(pass.cleaner.clone())
    }

    pub fn failed(&self, partition: PartitionId) {
        self.under_way.lock().entry(partition).and_modify(|pass| pass.has_failed = true);
    }

    pub fn over(&self, partition: PartitionId) {
        self.under_way.lock().remove(&partition);
    }

    /// Those of partitions that are not `ours` any more give their memory back.
    pub fn keep(&self, ours: impl Fn(&PartitionId) -> bool) {
        self.under_way.lock().retain(|partition, _| ours(partition));
    }
}

/// So that nobody can choose keys that are taken for each other.
fn seed() -> u64 {
    RandomState::new().hash_one(0)
}

#[cfg(test)]
mod tests {
    use esker_cache_core::clean::Expiry;
    use esker_types::WallMs;

    use super::*;

    #[test]
    fn only_a_pass_that_can_continue_blocks_other_large_ones() {
        let passes = Passes::new(1 << 20);
        let wants = Compaction { dirty_ppm: 0, min_lag_ms: 0, max_lag_ms: 1, tombstones_ms: 1, segment_bytes: 1 };
        let expiry = Expiry { tombstones_upto: 0, keep_from: 0, retention_ms: 1, now: WallMs(0), sets_horizons: true };
        let begins = |partition, epoch, offsets| {
            let due = Due { from: 0, to: 1 << 40, expiry };
            passes.begin(PartitionId(partition), Epoch(epoch), due, offsets, &wants).is_some()
        };
        let large = 1_000_000;
        assert!(begins(1, 1, large) && !begins(2, 1, large));
        assert!(begins(1, 2, large), "the pass of the earlier epoch gives way");
        passes.failed(PartitionId(1));
        assert!(begins(3, 1, 10), "a pass across the gap of a restore is small");
        assert!(passes.resume(PartitionId(1), Epoch(2)).is_some() && !begins(2, 1, large));
        passes.failed(PartitionId(1));
        assert!(begins(2, 1, large) && passes.resume(PartitionId(1), Epoch(2)).is_none());
    }
}
