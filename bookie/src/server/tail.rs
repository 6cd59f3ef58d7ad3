//! The newest entries, for followers. They are kept as they arrive, before their fsync: a follower requests only entries that an ack
//! quorum has stored, and a segment has one writer.

use std::time::Duration;

use bytes::Bytes;
use esker_bookie_core::recent::Recent;
use esker_bookie_core::wire::{Add, READ_BYTES_MAX, TailRequest};
use esker_types::{EntryId, SegmentId, Time};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A follower requests an entry within milliseconds of its ack.
const AGE_MAX: Duration = Duration::from_secs(2);
/// Entries are kept for this long after the last request.
const DEMAND: Duration = Duration::from_secs(60);
/// For a bookie that is behind the ack quorum.
const WAIT: Duration = Duration::from_millis(50);

pub(super) struct Tail {
    kept: Mutex<Kept>,
    arrived: Notify,
}

struct Kept {
    entries: Recent<(SegmentId, EntryId)>,
    wanted_until: Time,
}

impl Tail {
    pub fn new(bytes_max: usize) -> Self {
        let kept = Kept { entries: Recent::new(bytes_max, AGE_MAX), wanted_until: Time::ZERO };
        Self { kept: Mutex::new(kept), arrived: Notify::new() }
    }

    pub fn on_add(&self, now: Time, add: &Add) {
        let mut kept = self.kept.lock();
        if now >= kept.wanted_until || add.recovery {
            return kept.entries.expire(now);
        }
        kept.entries.insert(now, (add.segment, add.entry), add.bytes.clone());
        drop(kept);
        self.arrived.notify_waiters();
    }

    /// A prefix of each range. Waits only if all are empty.
    pub async fn read(&self, now: Time, request: &TailRequest) -> Vec<Bytes> {
        let was_wanted = now < std::mem::replace(&mut self.kept.lock().wanted_until, now + DEMAND);
        let waiting = async {
            loop {
                let (arrived, found) = (self.arrived.notified(), self.find(request));
                if !found.is_empty() || !was_wanted || request.ranges.is_empty() {
                    return found;
                }
                arrived.await;
            }
        };
        tokio::time::timeout(WAIT, waiting).await.unwrap_or_default()
    }

    fn find(&self, request: &TailRequest) -> Vec<Bytes> {
        let (kept, mut bytes) = (self.kept.lock(), 0);
        let found = request
            .ranges
            .iter()
            .flat_map(|range| range.entries().map_while(|entry| kept.entries.get((range.segment(), entry))));
        let fits = |entry: &&Bytes| {
            bytes += entry.len();
            bytes == entry.len() || bytes <= READ_BYTES_MAX as usize
        };
        found.take_while(fits).cloned().collect()
    }
}
