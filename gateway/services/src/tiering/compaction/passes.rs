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
    _memory: OwnedSemaphorePermit,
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

    /// None: others have the memory that it needs.
    pub fn begin(&self, partition: PartitionId, epoch: Epoch, due: Due, wants: &Compaction) -> Option<Shared> {
        // Each offset may have a key of its own.
        let most = usize::try_from(due.to - due.from).unwrap_or(usize::MAX).max(1);
        let (keys, permit) = match most <= self.small / 4 {
            true => {
                let pieces = u32::try_from((most * KEY_BYTES).div_ceil(PIECE)).unwrap_or(u32::MAX);
                (most, self.pieces.clone().try_acquire_many_owned(pieces))
            }
            false => (most.min(self.large), self.one_large.clone().try_acquire_owned()),
        };
        let _memory = permit.ok()?;
        let cleaner = Arc::new(Mutex::new(Cleaner::new(due, wants, Keys::with_room(keys, seed()))));
        self.under_way.lock().insert(partition, UnderWay { epoch, cleaner: cleaner.clone(), _memory });
        Some(cleaner)
    }

    pub fn of(&self, partition: PartitionId, epoch: Epoch) -> Option<Shared> {
        self.under_way.lock().get(&partition).filter(|pass| pass.epoch == epoch).map(|pass| pass.cleaner.clone())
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
