use std::collections::{BTreeMap, BTreeSet};

use esker_types::{Offset, ProducerId};

use super::producer::{Producer, ProducerState, Step};
use super::table::TableLimits;
use super::transactions::Transactions;

/// The part of the table that is a pure function of the log below `end_offset`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Committed {
    producers: BTreeMap<ProducerId, Producer>,
    /// The same producers by `seen_at`, the longest silent first, but for those with an open transaction.
    by_age: BTreeSet<(i64, ProducerId)>,
    pub(super) transactions: Transactions,
    /// Largest timestamp of any batch in the log, -1 = none yet.
    pub(super) log_time: i64,
    /// Exclusive.
    pub(super) end_offset: Offset,
}

impl Committed {
    pub(super) fn empty(end_offset: Offset, log_time: i64) -> Self {
        Self { end_offset, log_time, ..Self::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.producers.len()
    }

    pub(super) fn get(&self, id: ProducerId) -> Option<&Producer> {
        self.producers.get(&id)
    }

    pub(super) fn fold(
        &mut self,
        max_ts: i64,
        end_offset: Offset,
        batch: Option<(ProducerId, Step)>,
        limits: TableLimits,
    ) {
        self.log_time = self.log_time.max(max_ts);
        self.end_offset = end_offset;
        let Some((id, step)) = batch else { return };
        if !self.producers.contains_key(&id) && self.producers.len() >= limits.producers_max {
            self.evict_idlest(limits);
        }
        let epoch = match &step {
            Step::Batch(batch) => batch.epoch,
            Step::End(end) => end.epoch,
        };
        let mut producer = self.producers.remove(&id).unwrap_or_else(|| Producer::new(epoch));
        self.by_age.remove(&(producer.seen_at, id));
        let before = producer.standing.open;
        producer.fold(&step, self.log_time);
        match (before, producer.standing.open, &step) {
            (None, Some(first), _) => self.transactions.begin(id, first),
            (Some(first), None, Step::End(end)) => self.transactions.end(id, first, end.offset, end.commit),
            _ => {}
        }
        self.insert(id, producer);
    }

    /// Adds a producer that is not there.
    pub(super) fn insert(&mut self, id: ProducerId, producer: Producer) {
        if producer.standing.open.is_none() {
            self.by_age.insert((producer.seen_at, id));
        }
        self.producers.insert(id, producer);
    }

    /// A transaction of a producer that is there is open.
    pub(super) fn open(&mut self, id: ProducerId, first: Offset) -> Option<()> {
        let producer = self.producers.get_mut(&id)?;
        producer.standing.open = Some(first);
        self.by_age.remove(&(producer.seen_at, id));
        self.transactions.begin(id, first);
        Some(())
    }

    /// Ends all open transactions and raises the epochs of their producers.
    pub(super) fn close_transactions(&mut self) {
        for (_, id) in std::mem::take(&mut self.transactions.open) {
            if let Some(producer) = self.producers.get_mut(&id) {
                producer.standing = ProducerState::new(producer.standing.epoch.saturating_add(1));
                producer.batches.clear();
                self.by_age.insert((producer.seen_at, id));
            }
        }
    }

    /// In the order of their ids.
    pub(super) fn producers(&self) -> impl DoubleEndedIterator<Item = (ProducerId, &Producer)> {
        self.producers.iter().map(|(id, producer)| (*id, producer))
    }

    /// Forgets the producer that was silent longest, if it was silent long enough. Ties go to the lowest id, so
    /// that every owner forgets the same one.
    fn evict_idlest(&mut self, limits: TableLimits) {
        if let Some((seen_at, id)) = self.by_age.first().copied()
            && self.is_idle(seen_at, limits)
        {
            self.by_age.pop_first();
            self.producers.remove(&id);
        }
    }

    /// Counts idle producers, up to `enough`.
    pub(super) fn idle(&self, limits: TableLimits, enough: usize) -> usize {
        self.by_age.iter().take(enough).take_while(|(seen_at, _)| self.is_idle(*seen_at, limits)).count()
    }

    fn is_idle(&self, seen_at: i64, limits: TableLimits) -> bool {
        self.log_time.saturating_sub(seen_at) > limits.idle_ms
    }
}
