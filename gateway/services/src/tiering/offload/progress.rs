use std::sync::Arc;
use std::time::Duration;

use esker_cache_core::steps::{Tier, Waiting};
use esker_metadata_core::PartitionRecord;
use esker_types::AllRules;
use esker_types::backoff;
use tokio::time::Instant;

use super::RETRY_MIN;
use super::survey::CompactionInputs;

/// What is remembered of a partition with history.
pub(super) struct Progress {
    /// None while a step is under way.
    pub tier: Option<Tier<AllRules>>,
    pub failures: u32,
    pub not_before: Instant,
    /// The record with which there was nothing to do.
    pub idle_with: Option<Arc<PartitionRecord>>,
    /// The small segment that waits for company. Nothing else of the partition does.
    pub waits: Option<Waiting>,
    /// Its last step failed by itself: its segment must not keep others from the bucket.
    pub alone: bool,
    /// As of the last look. None: the topic is not compacted.
    pub compaction_inputs: Option<CompactionInputs>,
}

impl Progress {
    pub fn new(tier: Tier<AllRules>, now: Instant) -> Self {
        Self {
            tier: Some(tier),
            failures: 0,
            not_before: now,
            idle_with: None,
            waits: None,
            alone: false,
            compaction_inputs: None,
        }
    }

    /// Nothing is to be done until the record changes, or for so long.
    pub fn rest(&mut self, tier: Tier<AllRules>, record: Arc<PartitionRecord>, idle: Duration) {
        (self.tier, self.not_before, self.idle_with) = (Some(tier), Instant::now() + idle, Some(record));
    }

    /// Whether its closed segments wait only for offload's capacity: not for a retry, a transaction or a shared object.
    pub fn is_runnable(&self, record: &Arc<PartitionRecord>) -> bool {
        self.failures == 0 && !self.idle_with.as_ref().is_some_and(|seen| Arc::ptr_eq(seen, record))
    }

    pub fn went_well(&mut self, tier: Tier<AllRules>) {
        (self.tier, self.not_before) = (Some(tier), Instant::now());
        (self.failures, self.alone) = (0, false);
    }

    /// It is tried again after a wait that doubles up to `most`: between half of it, where `spread` is 0, and all, where it is 1.
    /// `own`: the fault is the partition's.
    pub fn failed(&mut self, own: bool, most: Duration, spread: f64) {
        self.failures = self.failures.saturating_add(1);
        self.alone |= own;
        let wait = backoff::delay(RETRY_MIN, most, self.failures);
        self.not_before = Instant::now() + wait / 2 + wait.mul_f64(spread / 2.0);
    }
}
