use std::collections::{BTreeMap, VecDeque};
use std::marker::PhantomData;

use bytes::Bytes;
use esker_types::{AllRules, ErrorCode, Offset, ProducerId, Rule, Rules};
use esker_wire::batch::{Batch, BatchError, split};

use super::committed::Committed;
use super::producer::{BatchSpan, Ending, ProducerState, Step};
use super::sequence::Sequence;
use super::transactions::{OPEN_MAX, Transactions};

/// Memory that one remembered producer takes, map overhead included.
const PRODUCER_BYTES: usize = 320;

/// Bounds of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableLimits {
    /// Producers remembered at once. The default stands for 64 MiB.
    pub producers_max: usize,
    /// Milliseconds of log time after which a producer may be forgotten when room is needed.
    pub idle_ms: i64,
}

impl Default for TableLimits {
    fn default() -> Self {
        Self { producers_max: (64 << 20) / PRODUCER_BYTES, idle_ms: 15 * 60 * 1000 }
    }
}

/// What to do with a batch that may be in the log or on its way there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// New: give it the next offset, then tell the table with [`ProducerTable::pend`].
    Append,
    /// The same batch is under way at `base_offset`: wait for its outcome and answer with the same.
    DuplicatePending { base_offset: Offset },
    /// The same batch is in the log: answer success with the offset that it got then.
    DuplicateCommitted { base_offset: Offset },
    /// The first of its producer's next transaction, while the end of the one before is on its way here.
    AfterEnd,
}

/// Why a batch is not taken. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdmitError {
    #[error("producer {id} is fenced: its epoch {epoch} is older than {current}")]
    Fenced { id: ProducerId, epoch: i16, current: i16 },
    #[error("producer {id} sent sequence {sequence}, but {expected} is next: a batch before it is missing")]
    OutOfOrder { id: ProducerId, sequence: i32, expected: i32 },
    #[error("producer {id} has expired in this partition: its first batch must carry sequence 0, not {sequence}")]
    UnknownProducer { id: ProducerId, sequence: i32 },
    #[error("the partition already knows {producers} producers, none of them idle for 15 minutes: try again later")]
    TooManyProducers { producers: usize },
    #[error("producer {id} has a transaction open in this partition, and a batch without one must wait for its end")]
    InTransaction { id: ProducerId },
    #[error("{open} transactions are open in this partition: try again later")]
    TooManyTransactions { open: usize },
}

impl AdmitError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Fenced { .. } => ErrorCode::ProducerFenced,
            Self::OutOfOrder { .. } => ErrorCode::OutOfOrderSequence,
            Self::UnknownProducer { .. } => ErrorCode::UnknownProducer,
            Self::TooManyProducers { .. } | Self::TooManyTransactions { .. } => ErrorCode::TooManyProducers,
            Self::InTransaction { .. } => ErrorCode::InvalidTransactionState,
        }
    }
}

/// A producer as tools show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownProducer {
    pub id: ProducerId,
    pub epoch: i16,
    /// -1 = none under this epoch.
    pub last_sequence: i32,
    /// Milliseconds since the Unix epoch.
    pub last_ts: i64,
    /// First offset of its open transaction.
    pub open: Option<Offset>,
}

/// A batch that was assigned an offset and is not committed yet.
#[derive(Clone, Copy, Debug)]
struct Pending {
    /// Exclusive.
    end_offset: Offset,
    max_ts: i64,
    /// None: not idempotent.
    producer: Option<ProducerId>,
}

/// What a pending batch says of its producer, and how that stands behind it.
#[derive(Clone, Copy, Debug)]
struct Pended {
    step: Step,
    after: ProducerState,
}

/// The producers of one partition. See the module's documentation.
#[derive(Clone, Debug)]
pub struct ProducerTable<R: Rules = AllRules> {
    limits: TableLimits,
    pub(super) committed: Committed,
    /// By producer, each queue in offset order. No empty queues.
    pending: BTreeMap<ProducerId, VecDeque<Pended>>,
    /// Everything pending in offset order, not idempotent batches too: their timestamps move log time.
    order: VecDeque<Pending>,
    rules: PhantomData<R>,
}

impl<R: Rules> Default for ProducerTable<R> {
    fn default() -> Self {
        Self::new(TableLimits::default())
    }
}

/// Two tables are equal if the log below their end made them so; what is pending does not count.
impl<R: Rules> PartialEq for ProducerTable<R> {
    fn eq(&self, other: &Self) -> bool {
        self.committed == other.committed
    }
}

impl<R: Rules> ProducerTable<R> {
    pub fn new(limits: TableLimits) -> Self {
        Self::starting_at(limits, 0)
    }

    /// For a log of which nothing below `end_offset` is left.
    pub fn starting_at(limits: TableLimits, end_offset: Offset) -> Self {
        Self::with_committed(limits, Committed::empty(end_offset, -1))
    }

    pub(super) fn with_committed(limits: TableLimits, committed: Committed) -> Self {
        Self { limits, committed, pending: BTreeMap::new(), order: VecDeque::new(), rules: PhantomData }
    }

    /// Producers in the committed view.
    pub fn len(&self) -> usize {
        self.committed.len()
    }

    /// Memory of the producers remembered, in bytes.
    pub fn state_bytes(&self) -> usize {
        self.len() * PRODUCER_BYTES
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// As of the committed log alone (R24).
    pub fn transactions(&self) -> &Transactions {
        &self.committed.transactions
    }

    /// A segment begins. Its snapshot tells how transactions ended in the one before, which begins at `before`; what is older
    /// stands in their own successors.
    pub fn forget_aborted(&mut self, before: Offset) {
        self.committed.transactions.forget_aborted(before);
    }

    /// The log after the committed end is lost, and with it the markers of open transactions. Ends them without a marker, and
    /// fences their producers: a later batch must not continue such a transaction, nor a later marker commit it (R32).
    pub fn close_transactions(&mut self) {
        self.committed.close_transactions();
    }

    /// How a producer stands behind all that it has here, pending batches included. None: it is not known.
    pub fn standing(&self, id: ProducerId) -> Option<ProducerState> {
        let pending = self.pending.get(&id).and_then(VecDeque::back).map(|last| last.after);
        pending.or_else(|| self.committed.get(id).map(|known| known.standing))
    }

    /// As if all that is pending were in the log.
    pub fn pending_undecided_from(&self) -> Option<Offset> {
        self.folded(self.pending_end()).transactions.undecided_from()
    }

    /// Where the first transaction begins whose marker is not committed.
    pub fn first_open(&self) -> Option<Offset> {
        let pending = || self.pending.values().filter_map(|queue| queue.back()?.after.open).min();
        self.committed.transactions.undecided_from().or_else(pending)
    }

    /// Those that the log knows, with their last batches.
    pub fn known(&self) -> Vec<KnownProducer> {
        let known = |(id, producer): (ProducerId, &super::producer::Producer)| KnownProducer {
            id,
            epoch: producer.standing.epoch,
            last_sequence: producer.batches.back().map_or(-1, |last| last.last_sequence),
            last_ts: producer.batches.back().map_or(producer.seen_at, |last| last.max_ts),
            open: producer.standing.open,
        };
        self.committed.producers().map(known).collect()
    }

    /// Offset of the last batch of a producer that is pending, if there is one.
    pub fn last_pending(&self, id: ProducerId) -> Option<Offset> {
        self.pending.get(&id).and_then(VecDeque::back).map(|last| match &last.step {
            Step::Batch(batch) => batch.base_offset,
            Step::End(end) => end.offset,
        })
    }

    /// Offset behind the last committed batch, exclusive.
    pub fn committed_end(&self) -> Offset {
        self.committed.end_offset
    }

    /// Offset behind the last pending batch, exclusive.
    pub fn pending_end(&self) -> Offset {
        self.order.back().map_or(self.committed.end_offset, |last| last.end_offset)
    }

    /// Decides what to do with a batch from a client; `None` stands for one that is not idempotent.
    pub fn admit(&self, batch: Option<&Sequence>) -> Result<Admission, AdmitError> {
        self.decide(batch, false)
    }

    /// The same for the oldest batch that its producer has under way. Where nobody knows the producer, as in a topic that was
    /// made anew under its name, it may begin with any number: none is missing before it.
    pub fn admit_oldest(&self, batch: Option<&Sequence>) -> Result<Admission, AdmitError> {
        self.decide(batch, true)
    }

    fn decide(&self, batch: Option<&Sequence>, oldest: bool) -> Result<Admission, AdmitError> {
        let Some(batch) = batch else { return Ok(Admission::Append) };
        let id = batch.producer;
        let known = self.committed.get(id);
        let pending = self.pending.get(&id);
        let Some(newest) = self.standing(id) else { return self.admit_unknown(batch, oldest) };

        if batch.epoch < newest.epoch {
            return Err(AdmitError::Fenced { id, epoch: batch.epoch, current: newest.epoch });
        }
        let mut under_way = pending.into_iter().flatten().filter_map(Pended::batch);
        if let Some(same) = under_way.find(|p| p.is_same_batch(batch))
            && R::holds(Rule::DedupePending)
        {
            return Ok(Admission::DuplicatePending { base_offset: same.base_offset });
        }
        if let Some(same) = known.and_then(|k| k.batches.iter().find(|k| k.is_same_batch(batch))) {
            let base_offset = if R::holds(Rule::DuplicateKeepsOffset) { same.base_offset } else { self.pending_end() };
            return Ok(Admission::DuplicateCommitted { base_offset });
        }
        // A raised epoch starts its sequences anew.
        let expected = if batch.epoch > newest.epoch { 0 } else { newest.next_sequence };
        let after_committed = known.map_or(0, |known| known.standing.next_sequence);
        let broken_rule_admits = !R::holds(Rule::DedupePending) && batch.first == after_committed;
        if batch.first != expected && !broken_rule_admits {
            return Err(AdmitError::OutOfOrder { id, sequence: batch.first, expected });
        }
        // Readers who leave out an aborted transaction leave out all of its producer up to the marker.
        match newest.open {
            Some(_) if !batch.transactional => return Err(AdmitError::InTransaction { id }),
            Some(_) if batch.epoch > newest.epoch => return Ok(Admission::AfterEnd),
            _ => {}
        }
        self.admit_transaction(batch, newest.open)
    }

    fn admit_transaction(&self, batch: &Sequence, open: Option<Offset>) -> Result<Admission, AdmitError> {
        if batch.transactional && open.is_none() {
            let fresh =
                self.pending.values().filter(|queue| queue.back().is_some_and(|last| last.after.open.is_some()));
            let open = self.committed.transactions.open.len() + fresh.count();
            if open >= OPEN_MAX {
                return Err(AdmitError::TooManyTransactions { open });
            }
        }
        Ok(Admission::Append)
    }

    fn admit_unknown(&self, batch: &Sequence, oldest: bool) -> Result<Admission, AdmitError> {
        if batch.first != 0 && !oldest {
            return Err(AdmitError::UnknownProducer { id: batch.producer, sequence: batch.first });
        }
        let fresh = self.pending.keys().filter(|id| self.committed.get(**id).is_none()).count();
        let producers = self.committed.len() + fresh;
        if producers >= self.limits.producers_max && self.committed.idle(self.limits, fresh + 1) <= fresh {
            return Err(AdmitError::TooManyProducers { producers });
        }
        self.admit_transaction(batch, None)
    }

    /// Notes a batch that was admitted and now has its offsets. Batches come in offset order without holes.
    /// `max_ts` is its largest record timestamp in milliseconds, -1 = none.
    ///
    /// # Panics
    /// If the batch lies before one that is already pending or committed: two batches at one offset is a bug.
    pub fn pend(&mut self, batch: Option<&Sequence>, base_offset: Offset, count: u32, max_ts: i64) {
        assert!(base_offset >= self.pending_end(), "batches are assigned in offset order");
        let end_offset = base_offset + Offset::from(count);
        self.order.push_back(Pending { end_offset, max_ts, producer: batch.map(|b| b.producer) });
        if let Some(batch) = batch {
            self.pend_step(batch.producer, Step::Batch(BatchSpan::new(batch, base_offset, max_ts)));
        }
    }

    /// The same for the marker of a transaction's end, which takes one offset.
    pub fn pend_end(&mut self, producer: ProducerId, end: Ending, wall_ms: i64) {
        assert!(end.offset >= self.pending_end(), "markers are assigned in offset order");
        self.order.push_back(Pending { end_offset: end.offset + 1, max_ts: wall_ms, producer: Some(producer) });
        self.pend_step(producer, Step::End(end));
    }

    fn pend_step(&mut self, id: ProducerId, step: Step) {
        let epoch = match &step {
            Step::Batch(batch) => batch.epoch,
            Step::End(end) => end.epoch,
        };
        let after = self.standing(id).unwrap_or_else(|| ProducerState::new(epoch)).after(&step);
        self.pending.entry(id).or_default().push_back(Pended { step, after });
    }

    /// The log is committed up to `end`, exclusive: what was pending below it is committed.
    pub fn commit_up_to(&mut self, end: Offset) {
        while self.order.front().is_some_and(|first| first.end_offset <= end) {
            let Some(first) = self.order.pop_front() else { break };
            let batch = first.producer.and_then(|id| Some((id, self.take_oldest_pending(id)?.step)));
            self.committed.fold(first.max_ts, first.end_offset, batch, self.limits);
        }
    }

    /// Batches at `from` and behind it will not be in this owner's log: they are forgotten. If batch n fails, n+1
    /// in flight fails too, so there is no way to take out one alone. Returns how many there were.
    pub fn fail_from(&mut self, from: Offset) -> usize {
        let before = self.order.len();
        while let Some(last) = self.order.back()
            && last.end_offset > from
        {
            if let Some(id) = last.producer
                && let Some(queue) = self.pending.get_mut(&id)
            {
                queue.pop_back();
                if queue.is_empty() {
                    self.pending.remove(&id);
                }
            }
            self.order.pop_back();
        }
        before - self.order.len()
    }

    /// Replays one committed batch, as a new owner does. The log is the truth: nothing is refused.
    pub fn replay(&mut self, batch: &Batch) {
        debug_assert!(self.order.is_empty(), "replay comes before the first append");
        let header = batch.header();
        let max_ts = header.largest_ts();
        let step = match batch.marker() {
            Some(marker) => {
                let offset = header.base_offset;
                let end = Ending { epoch: header.producer_epoch, number: marker.number, commit: marker.commit, offset };
                u64::try_from(header.producer_id).ok().map(|id| (ProducerId(id), Step::End(end)))
            }
            None => {
                let sequence = Sequence::of(batch);
                sequence.map(|s| (s.producer, Step::Batch(BatchSpan::new(&s, header.base_offset, max_ts))))
            }
        };
        self.committed.fold(max_ts, header.end_offset(), step, self.limits);
    }

    /// Replays a mirrored entry. Its producer ids belong to another cluster (M3).
    pub fn skip_to(&mut self, end_offset: Offset) {
        self.committed.fold(-1, end_offset, None, self.limits);
    }

    /// Replays the payload of a data entry whose checksum was verified.
    pub fn replay_entry(&mut self, payload: Bytes) -> Result<(), BatchError> {
        for batch in split(payload, false) {
            self.replay(&batch?);
        }
        Ok(())
    }

    /// The committed view as it will be when exactly the batches below `upto` are committed.
    pub(super) fn folded(&self, upto: Offset) -> Committed {
        let mut folded = self.committed.clone();
        let mut taken: BTreeMap<ProducerId, usize> = BTreeMap::new();
        // The live table holds batches that may still fail: a snapshot that remembers one of them would answer its
        // retry with an offset at which nothing, or something else, was written.
        for pending in self.order.iter().take_while(|p| p.end_offset <= upto || !R::holds(Rule::SnapshotFoldsPrefix)) {
            let batch = pending.producer.and_then(|id| {
                let nth = taken.entry(id).or_default();
                let pended = self.pending.get(&id)?.get(*nth)?;
                *nth += 1;
                Some((id, pended.step))
            });
            folded.fold(pending.max_ts, pending.end_offset, batch, self.limits);
        }
        folded
    }

    fn take_oldest_pending(&mut self, id: ProducerId) -> Option<Pended> {
        let queue = self.pending.get_mut(&id)?;
        let oldest = queue.pop_front();
        if queue.is_empty() {
            self.pending.remove(&id);
        }
        oldest
    }
}

impl Pended {
    fn batch(&self) -> Option<&BatchSpan> {
        match &self.step {
            Step::Batch(batch) => Some(batch),
            Step::End(_) => None,
        }
    }
}
