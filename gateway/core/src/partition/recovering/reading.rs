//! The tail is closed: what producers did last is read from its last snapshot on, if nobody tells it or it is gone.

use std::sync::Arc;

use esker_bookie_core::recovery::ChainReader;
use esker_metadata_core::{ClosedSegment, PartitionRecord};
use esker_types::{Member, Offset, Rules, SegmentId, Time};

use super::Step;
use crate::partition::common::Common;
use crate::partition::event::{Alarm, Effect, Event, Tag, Transfer};
use crate::partition::snapshot::{Rebuild, table_of};
use crate::producers::ProducerTable;

pub(super) struct Reading<R: Rules> {
    segment: SegmentId,
    /// Of the closed segment: says which log this is about.
    digest: u64,
    end_offset: Offset,
    /// The segment's row and the first kept offset, as they were when the reader got its sources.
    planned: (Arc<ClosedSegment>, Offset),
    reader: ChainReader,
    rebuild: Rebuild<R>,
    asked: Option<Tag>,
    retry_at: Option<Time>,
    alarm_at: Time,
}

/// The chain ends in a closed segment, or nothing was ever written.
pub(super) fn read_tail<R: Rules>(now: Time, common: &mut Common, transfer: Option<&Transfer>) -> Step<R> {
    let limits = common.config.table;
    let Some((record, last)) = common.record().and_then(|record| Some((record.clone(), record.last.clone()?))) else {
        return Step::ready(ProducerTable::new(limits));
    };
    let sent = transfer.filter(|sent| sent.digest == last.digest && sent.end_offset == last.end_offset);
    if let Some(producers) = sent.and_then(|sent| table_of(&sent.snapshot, limits)) {
        return Step::ready(producers);
    }
    let closed = common.closed_tail().cloned();
    // It was in the bucket alone and retention or a user let it go: its object is deleted, or may be any time, and what
    // its producers did goes with it, as it does on Kafka.
    let is_deleted =
        last.end_offset <= record.kept_from() && closed.as_ref().is_none_or(|closed| closed.holders.is_empty());
    // Only a read-only cluster removes the row of its tail, when it adopts a newer manifest. It needs no producer of its source.
    let is_followed = closed.is_none() && last.n <= record.folded_to();
    if is_lost(&record, last.end_offset) || is_deleted || is_followed {
        return Step::ready(ProducerTable::starting_at(limits, last.end_offset));
    }
    let segment = SegmentId { partition: common.id, n: last.n };
    let Some(closed) = closed else {
        return Step::stop(common, Alarm::BadChain { segment, what: "the tail segment has no record" });
    };
    // Bookies store a compacted segment under another name and digest than the bucket does, and a reader follows one chain.
    let (segment, digest, on_bookies) = match (&closed.rewritten, &closed.object) {
        (Some(_), Some(_)) => (segment, last.digest, false),
        (Some(rewritten), None) => (closed.stored(), rewritten.digest, true),
        (None, _) => (segment, last.digest, true),
    };
    let mut reader = ChainReader::from_snapshot(segment, closed.seg_epoch, last.last + 1, Some(digest));
    let others = closed.members.iter().filter(|member| !closed.holders.contains(member));
    // After a restore, or when all copies are gone, the object alone can tell what its producers did.
    let bucket = closed.object.is_some().then_some(Member::BUCKET);
    reader.set_sources(closed.holders.iter().chain(others).filter(|_| on_bookies).copied().chain(bucket).collect());
    let mut reading = Reading {
        segment,
        digest: last.digest,
        end_offset: last.end_offset,
        planned: (closed, record.kept_from()),
        reader,
        rebuild: Rebuild::new(limits),
        asked: None,
        retry_at: None,
        alarm_at: now + common.config.recovery.alarm_after,
    };
    reading.ask(now, common).unwrap_or_else(|| Step::Reading(Box::new(reading)))
}

impl<R: Rules> Reading<R> {
    pub fn deadline(&self) -> Option<Time> {
        self.retry_at
    }

    pub fn handle(&mut self, now: Time, common: &mut Common, event: Event) -> Option<Step<R>> {
        match event {
            Event::Entries { tag, result } if self.asked == Some(tag) => {
                self.asked = None;
                for entry in self.reader.on_read(result.into()) {
                    self.rebuild.push(&entry);
                }
                self.ask(now, common)
            }
            Event::Tick if self.retry_at.is_some_and(|at| now >= at) => {
                // Every source has failed. The segment may since have been re-replicated, offloaded, compacted or deleted.
                let current = common.closed_tail().cloned().zip(common.record().map(|record| record.kept_from()));
                if current.as_ref() != Some(&self.planned) {
                    return Some(read_tail(now, common, None));
                }
                self.retry_at = None;
                if now >= self.alarm_at {
                    self.alarm_at = now + common.config.recovery.alarm_after;
                    let (segment, entry) = (self.segment, self.reader.next());
                    common.emit(Effect::Alarm(Alarm::Unreadable { segment, entry }));
                }
                self.reader.retry();
                self.ask(now, common)
            }
            _ => None,
        }
    }

    /// The log still ends in this segment, and its end counts.
    pub fn is_tail_of(&self, record: &PartitionRecord) -> bool {
        record.last.as_ref().is_some_and(|last| last.digest == self.digest && !is_lost(record, last.end_offset))
    }

    /// What the previous owner sent may spare us the rest.
    pub fn on_transfer(&self, common: &Common, transfer: &Transfer) -> Option<Step<R>> {
        let is_ours = self.digest == transfer.digest;
        is_ours.then(|| table_of(&transfer.snapshot, common.config.table)).flatten().map(Step::ready)
    }

    /// The next READ, or the end of it.
    fn ask(&mut self, now: Time, common: &mut Common) -> Option<Step<R>> {
        if self.reader.is_done() {
            let producers = self.rebuild.finish().map(|(producers, _)| producers);
            return Some(match producers.filter(|producers| producers.committed_end() == self.end_offset) {
                Some(producers) => Step::ready(producers),
                None => Step::stop(common, Alarm::BadChain { segment: self.segment, what: "producer state" }),
            });
        }
        if let Some(request) = self.reader.request() {
            self.asked = Some(common.read_entries(self.segment, request));
        } else if self.asked.is_none() {
            self.retry_at = Some(now + common.config.recovery.retry);
        }
        None
    }
}

/// Offsets up to `end_offset` were declared lost, and what producers did there went with them.
fn is_lost(record: &PartitionRecord, end_offset: Offset) -> bool {
    record.lost.iter().any(|lost| lost.from < end_offset && end_offset <= lost.to)
}
