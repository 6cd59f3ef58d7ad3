//! What the application and the driver share.

use std::collections::VecDeque;

use esker_wire::native::{AckAction, DeliveryOrder, SubscribeOpened};
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce};

use super::SubscriberConfig;
use super::message::Outcome;
use super::partition::{Credit, Leased, Partition, Scope};
use crate::error::Error;

#[derive(Debug)]
pub(super) struct Shared {
    pub config: SubscriberConfig,
    pub state: Mutex<State>,
    /// Wakes the application.
    pub arrived: Notify,
    /// Wakes the driver.
    pub work: Notify,
}

/// It only advances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    #[default]
    Running,
    /// The subscriber is gone; its messages can still be acknowledged.
    Dropped,
    Closing,
    Ended,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub phase: Phase,
    /// None until a gateway has accepted the consumer.
    pub terms: Option<SubscribeOpened>,
    /// The application has not seen it yet.
    pub error: Option<Error>,
    /// By index. It never shrinks.
    pub partitions: Vec<Partition>,
    /// The prefetch limit of each partition.
    pub limit: Credit,
    /// Partitions that may have a record to take, in turn.
    listed: VecDeque<u32>,
    /// Partitions that may have credit or requests to send.
    dirty: Vec<u32>,
}

impl Shared {
    pub(super) fn new(config: SubscriberConfig) -> Self {
        Self { config, state: Mutex::default(), arrived: Notify::new(), work: Notify::new() }
    }

    pub(super) fn stop(&self, phase: Phase) {
        let mut state = self.state.lock();
        state.phase = state.phase.max(phase);
        for index in 0..state.partitions.len() as u32 {
            state.change(index, Partition::release_prefetched);
        }
        self.work.notify_one();
    }

    pub(super) fn acknowledge(
        &self,
        leased: &Leased,
        action: AckAction,
        delay_ms: Option<u64>,
        reason: &str,
    ) -> Outcome {
        let (index, offset) = (leased.lease.partition, leased.record.offset);
        let mut state = self.state.lock();
        let (phase, order) = (state.phase, state.terms.unwrap_or_default().order());
        let Some(partition) = state.partitions.get_mut(index as usize).filter(|_| phase != Phase::Ended) else {
            return Outcome::new(SetOnce::new_with(Some(Err(Error::Closed))));
        };
        let outcome = partition.acknowledge(leased.lease.delivery, (offset, offset), action, delay_ms, reason);
        if matches!(action, AckAction::Nack | AckAction::Release) {
            match order {
                DeliveryOrder::Unordered => {}
                DeliveryOrder::Key => partition.bar(Scope::Key(leased.record.key.clone()), outcome.clone()),
                _ => partition.bar(Scope::All, outcome.clone()),
            }
        }
        if partition.can_send() && state.mark_dirty(index) {
            drop(state);
            self.work.notify_one();
        }
        outcome
    }
}

impl State {
    /// The next record, and whether the driver must be woken to grant credit.
    pub(super) fn take(&mut self) -> Option<(Leased, bool)> {
        loop {
            let index = self.listed.pop_front()?;
            let partition = &mut self.partitions[index as usize];
            let Some(leased) = partition.take() else {
                partition.is_listed = false;
                continue;
            };
            self.listed.push_back(index);
            let needs_credit = partition.credit_due(self.limit).is_some();
            return Some((leased, needs_credit && self.mark_dirty(index)));
        }
    }

    /// Applies a change after which the partition may have something to take or to send. Ignores an unknown index.
    pub(super) fn change(&mut self, index: u32, change: impl FnOnce(&mut Partition)) {
        let Some(partition) = self.partitions.get_mut(index as usize) else { return };
        change(partition);
        if !std::mem::replace(&mut partition.is_listed, true) {
            self.listed.push_back(index);
        }
        self.mark_dirty(index);
    }

    /// Returns false if it was dirty already.
    fn mark_dirty(&mut self, index: u32) -> bool {
        let is_new = !std::mem::replace(&mut self.partitions[index as usize].is_dirty, true);
        if is_new {
            self.dirty.push(index);
        }
        is_new
    }

    pub(super) fn take_dirty(&mut self) -> Vec<u32> {
        self.dirty.iter().for_each(|index| self.partitions[*index as usize].is_dirty = false);
        std::mem::take(&mut self.dirty)
    }

    pub(super) fn prefetched_bytes(&self) -> i64 {
        self.listed.iter().map(|index| self.partitions[*index as usize].prefetched_bytes()).sum()
    }

    /// Divides the prefetch limits among the partitions from which the application takes records.
    pub(super) fn share_limits(&mut self, config: &SubscriberConfig) {
        let active = self.partitions.iter().filter(|partition| partition.is_active()).count();
        let parts = if active == 0 { self.partitions.len() } else { active }.max(1) as i64;
        let share = |total: i64| (total / parts).max(1);
        self.limit =
            Credit { records: share(config.prefetch_records.into()), bytes: share(config.prefetch_bytes as i64) };
    }
}
