//! The data partition: real batches, and what the oracle knows of their records.

use std::collections::BTreeMap;

use esker_gateway_core::queue::{Chunk, LogBounds, Read};
use esker_types::random::Rng;
use esker_types::transactions::Aborted;
use esker_types::{Offset, ProducerId};
use esker_wire::batch::{Batch, BatchBuilder, Compression, DecodeLimits, Header, Left, Marker, ProducerStamp};

use super::timers::Timer;

const PRODUCER: ProducerId = ProducerId(7);

#[derive(Clone, Debug, Default)]
pub struct Record {
    pub key: Option<u64>,
    pub tag: &'static str,
    pub timer: Option<Timer>,
    pub appended_ms: i64,
    pub outcome: Outcome,
    pub is_compacted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    #[default]
    Committed,
    Open,
    Aborted,
}

#[derive(Default)]
pub struct DataLog {
    pub start: Offset,
    pub end: Offset,
    batches: BTreeMap<Offset, Batch>,
    pub records: BTreeMap<Offset, Record>,
    /// The first offset of the open transaction.
    open: Option<Offset>,
    aborted: Vec<Aborted>,
}

pub fn header(name: &'static str, value: impl ToString) -> Header {
    Header { key: name.into(), value: Some(value.to_string().into()) }
}

impl DataLog {
    pub fn bounds(&self) -> LogBounds {
        LogBounds { start: self.start, stable: self.open.unwrap_or(self.end), high_watermark: self.end }
    }

    /// The value of each record is its offset.
    pub fn append(&mut self, records: Vec<Record>, is_transactional: bool, wall: i64) {
        let mut builder = BatchBuilder::new(Compression::None, 64);
        for (offset, record) in (self.end..).zip(records) {
            let mut headers = vec![header("tag", record.tag)];
            headers.extend(record.timer.iter().flat_map(|timer| timer.headers()));
            let key = record.key.map(u64::to_be_bytes);
            builder.push(wall, key.as_ref().map(|key| &key[..]), Some(offset.to_string().as_bytes()), &headers);
            let outcome = if is_transactional { Outcome::Open } else { Outcome::Committed };
            self.records.insert(offset, Record { appended_ms: wall, outcome, ..record });
        }
        let stamp = ProducerStamp { id: PRODUCER.0.cast_signed(), epoch: 0, base_sequence: 0 };
        let mut batch = builder.build(is_transactional.then_some(stamp));
        if is_transactional {
            batch.set_transactional();
            self.open.get_or_insert(self.end);
        }
        self.push(batch);
    }

    pub fn push(&mut self, mut batch: Batch) -> Offset {
        let base = self.end;
        batch.assign(base, 0);
        self.end = batch.header().end_offset();
        self.batches.insert(base, batch);
        base
    }

    pub fn end_transaction(&mut self, commit: bool, wall: i64) {
        let Some(first) = self.open.take() else { return };
        let marker = self.push(Marker { commit, number: 1 }.batch(wall, PRODUCER.0.cast_signed(), 0));
        self.aborted.extend((!commit).then_some(Aborted { producer: PRODUCER, first, marker }));
        for record in self.records.values_mut().filter(|record| record.outcome == Outcome::Open) {
            record.outcome = if commit { Outcome::Committed } else { Outcome::Aborted };
        }
    }

    /// Removes one record.
    pub fn compact(&mut self, rng: &mut Rng) {
        let offset = rng.below(self.bounds().stable.unsigned_abs()).cast_signed();
        let Some(record) =
            self.records.get_mut(&offset).filter(|record| !record.is_compacted && record.outcome != Outcome::Open)
        else {
            return;
        };
        record.is_compacted = true;
        let (&base, batch) = self.batches.range(..=offset).next_back().expect("a record has a batch");
        match batch.retain(DecodeLimits::default(), |record| record.offset != offset).expect("our own batch") {
            Left::Some(rest) => self.batches.insert(base, rest),
            Left::Nothing => self.batches.remove(&base),
            Left::All => None,
        };
    }

    /// Loses some blocks of the time index.
    pub fn lose_blocks(&mut self, rng: &mut Rng) {
        self.batches.retain(|_, batch| !batch.header().is_control() || batch.marker().is_some() || rng.chance(500));
    }

    /// Reads at most `entries` batches.
    pub fn read(&self, read: Read, entries: u64, fails: bool) -> Chunk {
        let mut scan = read.scan();
        scan.gap(self.start);
        for _ in 0..entries {
            let Some(offset) = scan.next_offset().filter(|offset| *offset < self.end) else { break };
            let holding =
                self.batches.range(..=offset).next_back().filter(|(_, batch)| offset < batch.header().end_offset());
            match holding.or_else(|| self.batches.range(offset..).next()) {
                Some((_, batch)) => {
                    scan.batches(batch.bytes().clone(), batch.header().end_offset(), &self.aborted)
                        .expect("our own batch");
                }
                None => scan.gap(self.end),
            }
        }
        if fails { scan.fail("injected".to_owned()) } else { scan.finish(None) }
    }
}
