//! Batches from their arrival to their ack, and the offsets that they get.
//!
//! ```text
//! log_start ........ high_watermark ........ owner's next offset ........ next_offset
//!   readable            packed, in flight          waiting for an entry
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use esker_bookie_core::owner::Draft;
use esker_types::{Entry, EntryKind, Epoch, ErrorCode, Offset, Origin, ProducerId, Rule, Rules, Time};
use esker_wire::batch::{Batch, Marker};

use crate::ask::End;
use crate::partition::common::Common;
use crate::partition::event::{Effect, Ticket};
use crate::partition::mirrored::{HOLE_MAX, Mirrored};
use crate::producers::{Admission, Ending, ProducerTable, Sequence};

/// What is in flight and what waits follow each other from the high watermark to `next_offset` without a gap, and the
/// producer table has just these as pending.
pub(super) struct Pipeline<R: Rules> {
    producers: ProducerTable<R>,
    /// Of the next batch taken.
    next_offset: Offset,
    high_watermark: Offset,
    waiting: VecDeque<Waiting>,
    waiting_bytes: u64,
    in_flight: VecDeque<InFlight>,
    /// Repetitions of batches under way, by the offset of the original.
    repeated: BTreeMap<Offset, Vec<Ticket>>,
    /// Entries that the closed segment left out: the next one begins with them. Their batches are in flight.
    carried: Vec<Draft>,
    last_taken: Time,
}

/// A batch that has just come.
pub(super) struct Incoming {
    pub ticket: Ticket,
    pub batch: Batch,
    /// See [`Event::Append`](crate::partition::Event::Append), as for the next one.
    pub oldest: bool,
    pub transaction: Option<(Arc<str>, bool)>,
}

impl Incoming {
    /// None: it is not idempotent.
    pub fn producer(&self) -> Option<ProducerId> {
        Sequence::of(&self.batch).map(|sequence| sequence.producer)
    }
}

/// What became of a batch.
pub(super) enum Taken {
    /// It has its offsets: there is more to write.
    ToWrite,
    /// It was answered, or will be with the one that it repeats.
    Settled,
    /// The first of its producer's transaction here: whether there is one is for its coordinator to say.
    Unenrolled(Incoming, Sequence),
}

/// A batch with its offset that is in no entry yet.
struct Waiting {
    /// None: a later batch of the same mirror request has it.
    ticket: Option<Ticket>,
    batch: Batch,
    origin: Origin,
    /// The first offset that it uses up. A mirrored batch also uses up the gap before it.
    base_offset: Offset,
    /// Exclusive.
    end_offset: Offset,
}

/// A batch in an entry that is not acked.
struct InFlight {
    ticket: Ticket,
    base_offset: Offset,
    /// Exclusive.
    end_offset: Offset,
}

impl<R: Rules> Pipeline<R> {
    /// `end`: where the log ends; nothing is on its way.
    pub fn new(producers: ProducerTable<R>, end: Offset) -> Self {
        Self {
            producers,
            next_offset: end,
            high_watermark: end,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            in_flight: VecDeque::new(),
            repeated: BTreeMap::new(),
            carried: Vec::new(),
            last_taken: Time::ZERO,
        }
    }

    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// As of all batches with an offset; see [`ProducerTable::snapshot_at`].
    pub fn producers(&self) -> &ProducerTable<R> {
        &self.producers
    }

    /// Everything taken is acked.
    pub fn is_empty(&self) -> bool {
        self.in_flight.is_empty() && self.waiting.is_empty()
    }

    /// There is something to write that no open segment has.
    pub fn has_unsent(&self) -> bool {
        !(self.waiting.is_empty() && self.carried.is_empty())
    }

    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes
    }

    /// Of everything that no open segment has.
    pub fn unsent_bytes(&self) -> u64 {
        self.waiting_bytes + self.carried.iter().map(|draft| draft.payload_len() as u64).sum::<u64>()
    }

    /// Where the next segment has to begin.
    pub fn unsent_from(&self) -> Offset {
        let carried = self.carried.first().map(|draft| draft.base_offset);
        carried.or(self.waiting.front().map(|waiting| waiting.base_offset)).unwrap_or(self.next_offset)
    }

    /// Time since a batch was last taken.
    pub fn idle_for(&self, now: Time) -> Duration {
        now.since(self.last_taken)
    }

    /// Of all below it is decided whether they count.
    pub fn last_stable(&self) -> Offset {
        match R::holds(Rule::StableFromAcked) {
            true => self.producers.transactions().undecided_from().unwrap_or(self.high_watermark),
            // The mutant lets markers count that are on their way.
            false => self.producers.pending_undecided_from().unwrap_or(self.high_watermark).min(self.high_watermark),
        }
    }

    /// See [`ProducerTable::forget_aborted`].
    pub fn forget_aborted(&mut self, before: Offset) {
        self.producers.forget_aborted(before);
    }

    /// Answers when the pending batch at this offset is acked.
    pub fn wait_for(&mut self, base_offset: Offset, ticket: Ticket) {
        self.repeated.entry(base_offset).or_default().push(ticket);
    }

    /// Appends the marker of a transaction's end.
    pub fn end(&mut self, now: Time, ticket: Ticket, end: End, wall: i64) {
        let End { producer, next_epoch: epoch, commit, .. } = end;
        // Numbers count within an epoch: of the next one none has ended.
        let number = if epoch == end.epoch { end.number } else { 0 };
        let offset = self.next_offset;
        self.producers.pend_end(producer, Ending { epoch, number, commit, offset }, wall);
        // Ids are below 2^63.
        self.enqueue(now, ticket, Marker { commit, number }.batch(wall, producer.0 as i64, epoch));
    }

    fn enqueue(&mut self, now: Time, ticket: Ticket, batch: Batch) {
        let end_offset = self.next_offset + Offset::from(batch.count());
        self.push(Some(ticket), batch, Origin::Local, end_offset);
        self.last_taken = now;
    }

    fn push(&mut self, ticket: Option<Ticket>, batch: Batch, origin: Origin, end_offset: Offset) {
        let base_offset = std::mem::replace(&mut self.next_offset, end_offset);
        self.waiting_bytes += batch.bytes().len() as u64;
        self.waiting.push_back(Waiting { ticket, batch, origin, base_offset, end_offset });
    }

    /// Appends batches of another cluster, which cover at least one offset. Every entry ends with a batch, if necessary an empty one.
    pub fn take_mirrored(&mut self, now: Time, ticket: Ticket, mirrored: Mirrored) {
        for (batch, origin) in mirrored.batches {
            self.fill(batch.header().base_offset - HOLE_MAX);
            self.push_mirrored(batch, origin);
        }
        self.fill(mirrored.end);
        self.waiting.back_mut().expect("the request covers an offset").ticket = Some(ticket);
        self.last_taken = now;
    }

    fn fill(&mut self, offset: Offset) {
        while self.next_offset < offset {
            let hole = Batch::hole(self.next_offset, offset.min(self.next_offset + HOLE_MAX));
            self.push_mirrored(hole, Origin::Foreign);
        }
    }

    fn push_mirrored(&mut self, batch: Batch, origin: Origin) {
        let end_offset = batch.header().end_offset();
        let count = u32::try_from(end_offset - self.next_offset).expect("wider gaps are filled");
        self.producers.pend(None, self.next_offset, count, -1);
        self.push(None, batch, origin, end_offset);
    }

    /// Gives a new batch its offsets; one that is repeated gets those of the first. `enrolled`: it may begin a transaction.
    pub fn take(&mut self, now: Time, common: &mut Common, incoming: Incoming, enrolled: bool) -> Taken {
        let sequence = Sequence::of(&incoming.batch);
        let Incoming { ticket, ref batch, oldest, .. } = incoming;
        let admitted = match oldest {
            true => self.producers.admit_oldest(sequence.as_ref()),
            false => self.producers.admit(sequence.as_ref()),
        };
        match admitted {
            Err(refusal) => common.refuse(ticket, refusal.code(), refusal.to_string()),
            Ok(Admission::DuplicateCommitted { base_offset }) => common.complete(ticket, base_offset, true),
            Ok(Admission::DuplicatePending { base_offset }) => {
                self.wait_for(base_offset, ticket);
            }
            // The coordinator says what there is when all ends of the one before are where they belong.
            Ok(Admission::AfterEnd) => match sequence.filter(|_| !enrolled) {
                Some(sequence) => return Taken::Unenrolled(incoming, sequence),
                None => {
                    let reason = "the producer's last transaction has not ended here yet: send it again".to_owned();
                    common.refuse(ticket, ErrorCode::CoordinatorUnavailable, reason);
                }
            },
            Ok(Admission::Append) => {
                let first = sequence.filter(|sequence| sequence.transactional && !self.is_open(sequence));
                if let Some(sequence) = first.filter(|_| !enrolled) {
                    return Taken::Unenrolled(incoming, sequence);
                }
                let (count, largest_ts) = (batch.count(), batch.header().largest_ts());
                self.producers.pend(sequence.as_ref(), self.next_offset, count, largest_ts);
                self.enqueue(now, ticket, incoming.batch);
                return Taken::ToWrite;
            }
        }
        Taken::Settled
    }

    /// Whether the batch's transaction has begun here.
    fn is_open(&self, sequence: &Sequence) -> bool {
        self.producers.standing(sequence.producer).is_some_and(|standing| standing.open.is_some())
    }

    /// Makes the next entry of what is waiting: each batch's bytes are copied once, into their place. `epoch`: the
    /// partition's, which is Kafka's leader epoch.
    pub fn pack(&mut self, bytes_max: usize, epoch: Epoch) -> Option<Draft> {
        let Waiting { batch: first, origin, base_offset, .. } = self.waiting.front()?;
        let (origin, base_offset, first_ts) = (*origin, *base_offset, first.header().first_ts());
        let mut bytes = 0;
        let fits = |waiting: &&Waiting| {
            bytes += waiting.batch.bytes().len();
            bytes <= bytes_max && waiting.origin == origin && waiting.end_offset - base_offset <= 2 * HOLE_MAX
        };
        let take = self.waiting.iter().take_while(fits).count().max(1);
        let payload = self.waiting.iter().take(take).map(|waiting| waiting.batch.bytes().len()).sum();
        let mut draft = Draft::new(EntryKind::Data, base_offset, payload);
        (draft.origin, draft.first_ts) = (origin, first_ts);
        for Waiting { ticket, batch, base_offset, end_offset, .. } in self.waiting.drain(..take) {
            let at = if origin.is_foreign() { batch.header().base_offset } else { base_offset };
            // Epochs are below 2^31.
            draft.put_with(|out| batch.copy_assigned(out, at, epoch.0 as i32));
            draft.count += (end_offset - base_offset) as u32;
            // Kafka's cleaner leaves empty batches with the timestamp of their removed records.
            if batch.count() > 0 {
                draft.max_ts = draft.max_ts.max(batch.header().largest_ts());
            }
            self.in_flight.extend(ticket.map(|ticket| InFlight { ticket, base_offset, end_offset }));
        }
        self.waiting_bytes -= payload as u64;
        Some(draft)
    }

    /// Entries that were sent and are not in their segment, now that it is closed.
    pub fn carry(&mut self, left_out: Vec<Draft>) {
        self.carried = left_out;
    }

    /// For the next segment, to begin with.
    pub fn take_carried(&mut self) -> Vec<Draft> {
        std::mem::take(&mut self.carried)
    }

    /// The next entry with records is acked: so are its batches and their repetitions.
    pub fn on_acked(&mut self, common: &mut Common, entry: Entry) {
        let end = entry.header.end_offset();
        self.producers.commit_up_to(end);
        self.high_watermark = self.high_watermark.max(end);
        common.emit(Effect::Committed(entry));
        while let Some(acked) = self.in_flight.pop_front_if(|first| first.end_offset <= end) {
            common.complete(acked.ticket, acked.base_offset, false);
            for ticket in self.repeated.remove(&acked.base_offset).unwrap_or_default() {
                common.complete(ticket, acked.base_offset, true);
            }
        }
    }

    /// Ends the reign: everything unanswered is answered. What was sent may survive under the next owner, whose
    /// dedupe decides; what was not sent is certainly not done.
    pub fn fail(&mut self, common: &mut Common) {
        self.producers.fail_from(self.high_watermark);
        let id = common.id;
        for InFlight { ticket, base_offset, .. } in std::mem::take(&mut self.in_flight) {
            for ticket in std::iter::once(ticket).chain(self.repeated.remove(&base_offset).unwrap_or_default()) {
                let reason = format!("the leader of partition {id} changed while the batch was in flight");
                common.refuse(ticket, ErrorCode::Moved, reason);
            }
        }
        let waiting = std::mem::take(&mut self.waiting).into_iter().filter_map(|waiting| waiting.ticket);
        for ticket in waiting.chain(std::mem::take(&mut self.repeated).into_values().flatten()) {
            common.refuse(ticket, ErrorCode::NotOwner, format!("partition {id} is no longer led by this gateway"));
        }
        self.waiting_bytes = 0;
    }
}
