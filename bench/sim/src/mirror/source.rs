//! The other cluster: one Kafka partition that is written, compacted, trimmed and truncated.

use std::collections::BTreeMap;

use bytes::Bytes;
use esker_gateway_core::mirror::SourceLog;
use esker_types::Offset;
use esker_types::random::Rng;
use esker_wire::batch::{Batch, BatchBuilder, Compression, Marker, ProducerStamp};

use crate::oracle::{self, PLAIN_FROM, Value};

/// The same ids as the target's producers have.
const IDEMPOTENT: [i64; 3] = [1, 2, 502];
const TRANSACTIONAL: [i64; 2] = [3, 4];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Open,
    Committed,
    Aborted,
}

/// A record that the source had at some time.
#[derive(Clone, Copy, Debug)]
pub struct Written {
    pub offset: Offset,
    pub outcome: Outcome,
    /// Compaction or retention removed it.
    pub removed: bool,
    /// An unclean leader election removed it.
    pub truncated: bool,
    /// It was written after that election.
    pub is_rewritten: bool,
}

#[derive(Debug)]
struct Stored {
    batch: Batch,
    /// Empty for a marker.
    values: Vec<Value>,
}

#[derive(Debug, Default)]
pub struct Source {
    log: Vec<Stored>,
    pub log_start: Offset,
    pub end: Offset,
    /// Of its leader.
    pub epoch: u32,
    /// It may be truncated once, and is never compacted or trimmed: the comparison of M6 needs the last record.
    pub is_unclean: bool,
    has_truncated: bool,
    pub written: BTreeMap<Value, Written>,
    /// First offsets of open transactions, by producer.
    open: BTreeMap<i64, Offset>,
    /// Producer, first offset, and offset of the marker.
    aborted: Vec<(i64, Offset, Offset)>,
    sequences: BTreeMap<i64, i32>,
    /// Makes every batch different.
    clock: i64,
}

impl Source {
    pub fn new(rng: &mut Rng) -> Self {
        let is_unclean = rng.chance(300);
        let start = if is_unclean { 0 } else { rng.pick(&[0, 0, 7, 5_000_000_000]) };
        Self { log_start: start, end: start, is_unclean, ..Self::default() }
    }

    /// One event at the source.
    pub fn step(&mut self, rng: &mut Rng) {
        match rng.below(16) {
            0..=4 => self.write(rng.pick(&IDEMPOTENT), rng),
            5..=8 => self.write(rng.pick(&TRANSACTIONAL), rng),
            9..=11 => self.end_transaction(rng),
            12 => self.epoch += 1,
            _ if self.is_unclean => self.truncate(rng),
            13 => self.compact(rng),
            14 if rng.chance(300) => {
                self.end += 1 << rng.range(2, 33);
                self.write(IDEMPOTENT[0], rng);
            }
            _ => self.trim(rng),
        }
    }

    fn write(&mut self, producer: i64, rng: &mut Rng) {
        let (count, is_transactional) = (rng.range(1, 3), TRANSACTIONAL.contains(&producer));
        let outcome = if is_transactional { Outcome::Open } else { Outcome::Committed };
        let (mut builder, mut values) = (BatchBuilder::new(Compression::None, 100), Vec::new());
        self.clock += 1;
        for offset in self.end..self.end + count as Offset {
            let value = oracle::value(2 * PLAIN_FROM, self.written.len() as u32);
            builder.push(self.clock, Some(&value.to_le_bytes()), Some(b"mirrored"), &[]);
            let is_rewritten = self.has_truncated;
            self.written.insert(value, Written { offset, outcome, removed: false, truncated: false, is_rewritten });
            values.push(value);
        }
        let sequence = self.sequences.entry(producer).or_default();
        let mut batch = builder.build(Some(ProducerStamp { id: producer, epoch: 0, base_sequence: *sequence }));
        *sequence += count as i32;
        if is_transactional {
            batch.set_transactional();
            self.open.entry(producer).or_insert(self.end);
        }
        self.push(batch, values);
    }

    /// Ends one of the open transactions. Kafka allows that after the fence too.
    pub fn end_transaction(&mut self, rng: &mut Rng) {
        let Some((&producer, &first)) = self.open.iter().nth(rng.index(self.open.len())) else { return };
        self.open.remove(&producer);
        let commit = rng.chance(500);
        let own = self.log.iter().filter(|stored| stored.batch.header().producer_id == producer);
        for value in own.filter(|stored| stored.batch.header().base_offset >= first).flat_map(|stored| &stored.values) {
            self.written.entry(*value).and_modify(|written| {
                written.outcome = if commit { Outcome::Committed } else { Outcome::Aborted };
            });
        }
        self.aborted.extend((!commit).then_some((producer, first, self.end)));
        self.clock += 1;
        self.push(Marker { commit, number: 0 }.batch(self.clock, producer, 0), Vec::new());
    }

    fn push(&mut self, mut batch: Batch, values: Vec<Value>) {
        batch.assign(self.end, self.epoch.cast_signed());
        self.end = batch.header().end_offset();
        self.log.push(Stored { batch, values });
    }

    pub fn last_stable(&self) -> Offset {
        self.open.values().copied().min().unwrap_or(self.end)
    }

    /// Removes decided batches and commit markers, but not the last batch.
    fn compact(&mut self, rng: &mut Rng) {
        let upto = self.last_stable().min(self.log.last().map_or(0, |last| last.batch.header().base_offset));
        let may_go = |stored: &Stored| stored.batch.marker().is_none_or(|marker| marker.commit);
        let goes = |stored: &Stored| stored.batch.header().base_offset < upto && may_go(stored) && rng.chance(400);
        self.remove(goes, |written| written.removed = true);
    }

    fn trim(&mut self, rng: &mut Rng) {
        let Some(first) = self.log.get(rng.index(self.log.len().div_ceil(2))) else { return };
        let start = first.batch.header().base_offset.min(self.last_stable());
        self.log_start = self.log_start.max(start);
        self.remove(|stored| stored.batch.header().base_offset < start, |written| written.removed = true);
    }

    /// A replica that lacks the last batches becomes the leader, and other records take their offsets.
    fn truncate(&mut self, rng: &mut Rng) {
        let Some(first) = self.log.get(self.log.len().saturating_sub(rng.range(1, 4) as usize)) else { return };
        let end = first.batch.header().base_offset;
        // The markers of earlier transactions must stay.
        let mut lost = self.log.iter().filter(|stored| stored.batch.header().base_offset >= end);
        if self.has_truncated || lost.any(|stored| stored.values.is_empty()) {
            return;
        }
        self.remove(|stored| stored.batch.header().base_offset >= end, |written| written.truncated = true);
        self.open.retain(|_, first| *first < end);
        (self.end, self.epoch, self.has_truncated) = (end, self.epoch + 1, true);
        for _ in 0..rng.below(8) {
            self.write(IDEMPOTENT[0], rng);
        }
    }

    fn remove(&mut self, mut goes: impl FnMut(&Stored) -> bool, note: impl Fn(&mut Written)) {
        for stored in self.log.extract_if(.., |stored| goes(stored)) {
            for value in stored.values {
                self.written.entry(value).and_modify(&note);
            }
        }
    }

    /// A response with at most `count` batches. It can reach past the last stable offset: the mirror must not rely on the source.
    pub fn fetch(&self, offset: Offset, count: usize) -> SourceLog {
        let batches = self.log.iter().map(|stored| &stored.batch).filter(|batch| batch.header().end_offset() > offset);
        let records: Bytes = batches.take(count).flat_map(|batch| batch.bytes().iter().copied()).collect();
        let aborted = self.aborted.iter().filter(|(.., marker)| *marker >= offset);
        SourceLog {
            log_start: self.log_start,
            last_stable: self.last_stable(),
            high_watermark: self.end,
            records,
            aborted: aborted.map(|(producer, first, _)| (*producer, *first)).collect(),
        }
    }
}
