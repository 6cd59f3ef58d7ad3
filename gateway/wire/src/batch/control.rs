//! The end of a transaction in a partition: a control batch, as Kafka's brokers write it. Its one record says to readers whether
//! what the producer wrote counts.

use bytes::Bytes;
use esker_types::transactions::Aborted;

use super::body::Batch;
use super::builder::{BatchBuilder, ProducerStamp};
use super::codec::{Compression, DecodeLimits};
use super::header::{CONTROL, TRANSACTIONAL};
use super::patch;

/// Format of key and value.
const VERSION: [u8; 2] = [0, 0];
const ABORT: [u8; 2] = [0, 0];
const COMMIT: [u8; 2] = [0, 1];

/// What a control batch says of the transaction that it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub commit: bool,
    /// Which transaction of the producer's epoch it was, from 1; 0 = one of an earlier epoch. Kafka keeps its coordinator's epoch in this place; clients look
    /// at neither.
    pub number: i32,
}

impl Marker {
    /// The batch that stands in the log, dated `wall_ms`. `epoch` is the producer's from here on.
    pub fn batch(self, wall_ms: i64, producer_id: i64, epoch: i16) -> Batch {
        let key = [VERSION, if self.commit { COMMIT } else { ABORT }].concat();
        let value = [&VERSION[..], &self.number.to_be_bytes()].concat();
        let mut builder = BatchBuilder::new(Compression::None, 32);
        builder.push(wall_ms, Some(&key), Some(&value), &[]);
        let mut batch = builder.build(Some(ProducerStamp { id: producer_id, epoch, base_sequence: -1 }));
        batch.edit(|bytes| patch::add_attributes(bytes, TRANSACTIONAL | CONTROL));
        batch
    }
}

impl Batch {
    /// A control batch outside any transaction. Clients skip a `kind` that they do not know.
    pub fn control(kind: i16, wall_ms: i64, value: &[u8]) -> Self {
        let mut builder = BatchBuilder::new(Compression::None, value.len() + 32);
        builder.push(wall_ms, Some(&[VERSION, kind.to_be_bytes()].concat()), Some(value), &[]);
        let mut batch = builder.build(None);
        batch.edit(|bytes| patch::add_attributes(bytes, CONTROL));
        batch
    }

    /// The value of a batch that [`Batch::control`] built with this `kind`.
    pub fn control_value(&self, kind: i16) -> Option<Bytes> {
        let records = self.header().is_control().then(|| self.records(DecodeLimits::default()));
        let record = records?.ok()?.next()?.ok()?;
        record.value.filter(|_| record.key.is_some_and(|key| key[..] == [VERSION, kind.to_be_bytes()].concat()))
    }

    /// None: it holds records of a producer, or something that this build knows nothing of.
    pub fn marker(&self) -> Option<Marker> {
        if !self.header().is_control() {
            return None;
        }
        let record = self.records(DecodeLimits::default()).ok()?.next()?.ok()?;
        let field = |from: &Option<Bytes>| from.as_ref().and_then(|bytes| bytes.get(2..).map(<[u8]>::to_vec));
        let commit = match field(&record.key)?[..] {
            [a, b, ..] if [a, b] == COMMIT => true,
            [a, b, ..] if [a, b] == ABORT => false,
            _ => return None,
        };
        let number = field(&record.value)?.first_chunk::<4>().map(|bytes| i32::from_be_bytes(*bytes))?;
        Some(Marker { commit, number })
    }

    /// Whether it is of one of these transactions, which were taken back.
    pub fn is_taken_back(&self, aborted: &[Aborted]) -> bool {
        let header = self.header();
        let is_it = |a: &Aborted| {
            a.producer.0.cast_signed() == header.producer_id && (a.first..a.marker).contains(&header.base_offset)
        };
        header.is_transactional() && aborted.iter().any(is_it)
    }

    /// Makes the batch part of a transaction, as clients do before they send it.
    pub fn set_transactional(&mut self) {
        self.edit(|bytes| patch::add_attributes(bytes, TRANSACTIONAL));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchLimits, NO_PRODUCER};

    #[test]
    fn a_marker_has_the_bytes_that_clients_know() {
        for (commit, kind) in [(true, 1), (false, 0)] {
            let batch = Marker { commit, number: 7 }.batch(1_000, 9, 3);
            assert_eq!(Batch::verify(batch.bytes().clone()), Ok(batch.clone()));
            let header = batch.header();
            assert_eq!((header.attributes, header.producer_id, header.producer_epoch), (0x30, 9, 3));
            assert_eq!((header.base_sequence, header.count), (-1, 1));
            // Length 16, attributes, two deltas, 4 bytes of key, 6 of value, no headers.
            assert_eq!(&batch.bytes()[61..], [32, 0, 0, 0, 8, 0, 0, 0, kind, 12, 0, 0, 0, 0, 0, 7, 0]);
            assert_eq!(batch.marker(), Some(Marker { commit, number: 7 }));
        }
    }

    #[test]
    fn clients_write_transactions_only_where_there_are_some_and_never_markers() {
        let mut builder = BatchBuilder::new(Compression::None, 32);
        builder.push(1, None, Some(b"x"), &[]);
        let mut batch = builder.build(Some(ProducerStamp { id: 1, epoch: 0, base_sequence: 0 }));
        batch.set_transactional();
        let check = |batch: &Batch, transactional| {
            Batch::check(batch.bytes().clone(), BatchLimits { transactional, ..BatchLimits::default() }).is_ok()
        };
        assert_eq!((check(&batch, false), check(&batch, true), batch.marker()), (false, true, None));
        assert!(!check(&Marker { commit: true, number: 1 }.batch(1, 1, 0), true));
        batch.set_producer(ProducerStamp { id: NO_PRODUCER, epoch: -1, base_sequence: -1 });
        assert!(!check(&batch, true), "a transaction is somebody's");
    }
}
