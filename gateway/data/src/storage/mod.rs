//! Where records are: the tail cache, bookies and the bucket. The write path, the read path and tiering share these.

pub mod bucket;
pub mod memory;
pub mod pace;
pub mod partition;
pub mod sizes;
pub mod tail;

use std::collections::BTreeMap;
use std::sync::Arc;

use esker_bookie_client::BookieClient;
use esker_cache::Budget;
use esker_threads::Bulk;
use esker_types::{EntryId, Offset, PartitionId, SegmentId};
use parking_lot::Mutex;

use self::bucket::Bucket;
use self::memory::Memory;
use self::pace::Pace;
use self::partition::Handles;
use self::tail::TailCache;

pub struct Storage {
    /// The partitions that this gateway leads.
    pub handles: Arc<Handles>,
    pub tail: Arc<TailCache>,
    pub bookies: BookieClient,
    /// Entries that a consumer asked for and that no replica has.
    pub damaged: Mutex<BTreeMap<SegmentId, EntryId>>,
    /// None: no bucket is configured.
    pub bucket: Option<Bucket>,
    /// `objects.cache.scan.read-ahead-total`: for all reads from bookies and the bucket that are ahead of their consumer.
    pub read_ahead: Budget,
    pub memory: Memory,
    pub replay_threads: Arc<Bulk>,
    /// These outlive the offload task, so that uploads which it abandons at shutdown are still aborted.
    pub offload_threads: Arc<Bulk>,
    /// Slows compaction while consumers replay.
    pub pace: Pace,
}

impl Storage {
    /// Removes the records below `offset` from the tail caches of this leader and its followers.
    pub fn trim_tail(&self, partition: PartitionId, offset: Offset) {
        self.tail.trim(partition, offset);
        if let Some(handle) = self.handles.get(partition) {
            handle.publish(|news| news.trimmed = news.trimmed.max(offset));
        }
    }
}
