use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::{Semaphore, broadcast, watch};

use esker_gateway_core::follow::Mark;
use esker_gateway_core::partition::Phase;
use esker_gateway_core::producers::Transactions;
use esker_types::{Epoch, Offset, PartitionId, Time, TopicId};

use super::mirror_report::MirrorReport;
use super::passed::Passed;
use super::queue_link::QueueSlot;
use super::rules::BatchRules;
use crate::telemetry::usage::{Counters, Usage};

/// One partition at this gateway, from the moment it is assigned until it is let go. A partition that comes back
/// gets a new handle: streams that hold an old one end.
pub struct Handle {
    pub id: PartitionId,
    pub topic: TopicId,
    /// Bytes that may still be appended before something is answered. Producers wait here, and so does their stream.
    pub room: Arc<Semaphore>,
    pub queue: QueueSlot,
    /// Appends wait for the spool.
    pub is_delayed: AtomicBool,
    rules: RwLock<BatchRules>,
    news: watch::Sender<News>,
    /// Of the partition's core, as of its last step.
    state_bytes: AtomicUsize,
    open_bytes: AtomicU64,
    /// When the oldest append came that the core still has, in nanoseconds of the gateway's clock; `u64::MAX` = there is none.
    oldest: AtomicU64,
    /// It is in [`Handles::busy`].
    is_listed: AtomicBool,
    /// What went through it here.
    pub passed: Passed,
    /// The same for people, whichever handle it had. Not there before anything passes.
    counters: OnceLock<Arc<Counters>>,
    /// Transactions at the end of segments that precede a lost range, by segment number. At most one entry per range.
    pub before_loss: Mutex<HashMap<u64, Arc<Transactions>>>,
    /// None: no mirror has sent a request to this leader.
    pub mirror_report: Mutex<Option<Box<MirrorReport>>>,
    /// Mirror streams that were opened so far.
    pub mirror_streams: AtomicU64,
    /// Consumers that were assigned to a gateway so far, by the lowest broker id among their candidates.
    pub assigned_consumers: Mutex<BTreeMap<i32, usize>>,
}

/// What readers and producers wait for. Within an epoch it moves forward only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct News {
    pub phase: Phase,
    pub epoch: Epoch,
    /// Offsets below this may be read. Exclusive. Means nothing before the partition was ready once.
    pub high_watermark: Offset,
    /// Of all below it is decided whether they count: no transaction that is open can take them back. Exclusive.
    pub last_stable: Offset,
    /// The same for offload and compaction, which also handle deleted records in their grace period.
    pub decided: Offset,
    /// The log can hold records of an aborted transaction.
    pub has_aborted: bool,
    /// For followers: see the fields of [`Mark`].
    pub segment: u64,
    pub lac: u64,
    pub aborted_to: Offset,
    pub trimmed: Offset,
    /// Inclusive.
    pub log_start: Offset,
    /// The partition is no longer ours; the handle will never change again.
    pub gone: bool,
    /// The topic is deleted and in its grace period: the streams of clients end. An undelete clears it.
    pub deleted: bool,
}

impl Handle {
    pub fn new(id: PartitionId, topic: TopicId, room: usize) -> Self {
        Self {
            id,
            topic,
            is_delayed: AtomicBool::default(),
            queue: QueueSlot::default(),
            rules: RwLock::default(),
            room: Arc::new(Semaphore::new(room)),
            news: watch::Sender::new(News::IDLE),
            state_bytes: AtomicUsize::new(0),
            open_bytes: AtomicU64::new(0),
            oldest: AtomicU64::new(u64::MAX),
            is_listed: AtomicBool::new(false),
            passed: Passed::default(),
            counters: OnceLock::new(),
            before_loss: Mutex::default(),
            mirror_report: Mutex::default(),
            assigned_consumers: Mutex::default(),
            mirror_streams: AtomicU64::new(0),
        }
    }

    pub fn counters(&self, usage: &Usage) -> &Arc<Counters> {
        self.counters.get_or_init(|| usage.of_partition(self.topic, self.id))
    }

    /// As the topic's settings are now.
    pub fn rules(&self) -> BatchRules {
        *self.rules.read()
    }

    /// Called by the owning shard only.
    pub fn set_rules(&self, rules: BatchRules) {
        *self.rules.write() = rules;
        self.publish(|news| news.deleted = rules.deleted);
    }

    pub fn news(&self) -> News {
        *self.news.borrow()
    }

    /// Follows the news. The first `changed` resolves for what comes after this call.
    pub fn follow(&self) -> watch::Receiver<News> {
        self.news.subscribe()
    }

    /// Memory that the partition takes here, without what is on its way.
    pub fn state_bytes(&self) -> usize {
        size_of::<Self>() + self.state_bytes.load(Ordering::Relaxed)
    }

    /// Of the segment that is written: metadata hears of its size only when it is closed.
    pub fn open_bytes(&self) -> u64 {
        self.open_bytes.load(Ordering::Relaxed)
    }

    /// Called by the owning shard only.
    pub fn account(&self, state_bytes: usize, open_bytes: u64) {
        self.state_bytes.store(state_bytes, Ordering::Relaxed);
        self.open_bytes.store(open_bytes, Ordering::Relaxed);
    }

    /// How long the oldest append has waited for its quorum, answered by a time-out or not. None: there is none.
    pub fn waits(&self, now: Time) -> Option<Duration> {
        let oldest = self.oldest.load(Ordering::Relaxed);
        (oldest != u64::MAX).then(|| now.since(Time(oldest)))
    }

    /// Called by the owning shard only, with the time at which the oldest append came that the core still has.
    pub fn waits_since(&self, oldest: Option<Time>) {
        self.oldest.store(oldest.map_or(u64::MAX, |at| at.0), Ordering::Relaxed);
    }

    /// Only the owning shard changes fields other than `trimmed`.
    pub fn publish(&self, change: impl FnOnce(&mut News)) {
        self.news.send_if_modified(|news| {
            let before = *news;
            change(news);
            assert!(news.high_watermark >= before.high_watermark, "the high watermark of an owner never moves back");
            *news != before
        });
    }
}

impl From<Mark> for News {
    fn from(mark: Mark) -> Self {
        let (Mark { high_watermark, last_stable, log_start, .. }, epoch) = (mark, Epoch(mark.epoch));
        let (phase, has_aborted) = (Phase::Ready { epoch }, mark.aborted_to > 0);
        Self { phase, epoch, high_watermark, last_stable, has_aborted, log_start, ..Self::IDLE }
    }
}

impl News {
    pub const IDLE: Self = Self {
        phase: Phase::Idle,
        epoch: Epoch(0),
        high_watermark: 0,
        last_stable: 0,
        decided: 0,
        has_aborted: false,
        segment: 0,
        lac: 0,
        aborted_to: 0,
        trimmed: 0,
        log_start: 0,
        gone: false,
        deleted: false,
    };

    pub fn mark(&self, PartitionId(partition): PartitionId) -> Mark {
        let Self { segment, lac, high_watermark, last_stable, log_start, aborted_to, trimmed, .. } = *self;
        let epoch = if self.is_ready() && !self.deleted { self.epoch.0 } else { 0 };
        Mark { partition, epoch, segment, lac, high_watermark, last_stable, log_start, aborted_to, trimmed }
    }

    pub fn is_ready(&self) -> bool {
        !self.gone && matches!(self.phase, Phase::Ready { .. })
    }
}

/// All partitions that this gateway has, for doors. Looked up when a stream opens, not per batch.
pub struct Handles {
    by_id: RwLock<HashMap<PartitionId, Arc<Handle>>>,
    busy: Mutex<Vec<Arc<Handle>>>,
    changes: broadcast::Sender<PartitionId>,
}

impl Default for Handles {
    fn default() -> Self {
        Self { by_id: RwLock::default(), busy: Mutex::default(), changes: broadcast::Sender::new(4_096) }
    }
}

impl Handles {
    /// The partitions whose handle is added or removed from now on.
    pub fn changes(&self) -> broadcast::Receiver<PartitionId> {
        self.changes.subscribe()
    }

    /// The shard calls this after it has updated a handle.
    pub fn updated(&self, handle: &Arc<Handle>) {
        if !handle.is_listed.swap(true, Ordering::AcqRel) {
            self.busy.lock().push(handle.clone());
        }
    }

    /// The partitions that are not ready, or have unacknowledged appends. For one periodic caller.
    pub fn busy(&self) -> Vec<Arc<Handle>> {
        let mut busy = std::mem::take(&mut *self.busy.lock());
        busy.retain(|handle| {
            // Before its state is read: a later update lists it again.
            handle.is_listed.swap(false, Ordering::AcqRel);
            let news = handle.news();
            !news.gone && (!news.is_ready() || handle.oldest.load(Ordering::Relaxed) != u64::MAX)
        });
        busy.iter().for_each(|handle| self.updated(handle));
        busy
    }

    pub fn get(&self, id: PartitionId) -> Option<Arc<Handle>> {
        self.by_id.read().get(&id).cloned()
    }

    pub fn put(&self, handle: Arc<Handle>) {
        let id = handle.id;
        self.updated(&handle);
        self.by_id.write().insert(id, handle);
        _ = self.changes.send(id);
    }

    /// Removes exactly this handle: a newer one under the same id stays.
    pub fn remove(&self, handle: &Arc<Handle>) {
        let mut handles = self.by_id.write();
        if handles.get(&handle.id).is_some_and(|held| Arc::ptr_eq(held, handle)) {
            handles.remove(&handle.id);
            _ = self.changes.send(handle.id);
        }
    }

    pub fn all(&self) -> Vec<Arc<Handle>> {
        self.by_id.read().values().cloned().collect()
    }

    pub fn count(&self) -> usize {
        self.by_id.read().len()
    }
}
