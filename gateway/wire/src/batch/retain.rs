//! Batches without some of their records, as compaction leaves them: what stays keeps its offset.

use bytes::{Bytes, BytesMut};
use esker_types::{Offset, checksum};

use super::body::Batch;
use super::builder::put_record;
use super::codec::DecodeLimits;
use super::error::BatchError;
use super::header::{
    AT_ATTRIBUTES, AT_BASE_TS, AT_COUNT, AT_CRC, AT_EPOCH, AT_LAST_DELTA, AT_LENGTH, AT_MAGIC, AT_MAX_TS, AT_PRODUCER,
    AT_PRODUCER_EPOCH, AT_SEQUENCE, BATCH_HEADER_LEN, BatchHeader, DELETE_HORIZON, LENGTH_BASE, MAGIC, NO_PRODUCER,
};
use super::records::Record;

/// What is left of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Left {
    All,
    Some(Batch),
    Nothing,
}

impl Batch {
    /// The batch with those records alone that `keep` wants. It still uses up all of its offsets, and its compression, its producer
    /// and the records themselves are as they were.
    ///
    /// # Errors
    /// If the records can't be read within `limits`.
    pub fn retain(&self, limits: DecodeLimits, mut keep: impl FnMut(&Record) -> bool) -> Result<Left, BatchError> {
        let mut kept = BytesMut::new();
        let (mut count, mut largest) = (0i32, -1);
        let mut records = self.records(limits)?;
        while let Some(read) = records.next_encoded() {
            let (record, encoded) = read?;
            if keep(&record) {
                kept.extend_from_slice(&encoded);
                (count, largest) = (count + 1, record.timestamp_ms.max(largest));
            }
        }
        match count {
            0 => return Ok(Left::Nothing),
            all if all == self.header().count => return Ok(Left::All),
            _ => {}
        }
        let compression = self.header().compression()?;
        let body = compression.compress(&kept).map_err(|_| BatchError::Compress(compression))?;
        let mut out = BytesMut::with_capacity(BATCH_HEADER_LEN + body.len());
        out.extend_from_slice(&self.bytes()[..BATCH_HEADER_LEN]);
        out.extend_from_slice(&body);
        put(&mut out, AT_COUNT, &count.to_be_bytes());
        put(&mut out, AT_MAX_TS, &largest.to_be_bytes());
        sealed(out).map(Left::Some)
    }

    /// The batch with each record's key and value replaced by those that `translate` returns; None leaves the record out. Offsets and
    /// timestamps stay, and the batch uses up all of its offsets even if no record is left.
    ///
    /// # Errors
    /// If the records can't be read within `limits`.
    pub fn translate(
        &self,
        limits: DecodeLimits,
        mut translate: impl FnMut(&Record) -> Option<(Bytes, Option<Bytes>)>,
    ) -> Result<Self, BatchError> {
        let header = self.header();
        let (mut body, mut count) = (BytesMut::new(), 0i32);
        for record in self.records(limits)? {
            let record = record?;
            if let Some((key, value)) = translate(&record) {
                let deltas = (record.timestamp_ms.saturating_sub(header.base_ts), record.offset - header.base_offset);
                put_record(&mut body, deltas, Some(&key), value.as_deref(), &record.headers);
                count += 1;
            }
        }
        let compression = header.compression()?;
        let mut out = BytesMut::from(&self.bytes()[..BATCH_HEADER_LEN]);
        out.extend_from_slice(&compression.compress(&body).map_err(|_| BatchError::Compress(compression))?);
        put(&mut out, AT_COUNT, &count.to_be_bytes());
        sealed(out)
    }

    /// The batch with a [delete horizon](BatchHeader::delete_horizon). Its records keep their timestamps.
    ///
    /// # Errors
    /// If the records cannot be read within `limits`.
    pub fn with_delete_horizon(&self, limits: DecodeLimits, horizon_ms: i64) -> Result<Self, BatchError> {
        let mut body = BytesMut::new();
        for record in self.records(limits)? {
            let record = record?;
            let deltas = (record.timestamp_ms.saturating_sub(horizon_ms), record.offset - self.header().base_offset);
            put_record(&mut body, deltas, record.key.as_deref(), record.value.as_deref(), &record.headers);
        }
        let compression = self.header().compression()?;
        let mut out = BytesMut::from(&self.bytes()[..BATCH_HEADER_LEN]);
        out.extend_from_slice(&compression.compress(&body).map_err(|_| BatchError::Compress(compression))?);
        put(&mut out, AT_ATTRIBUTES, &(self.header().attributes | DELETE_HORIZON).to_be_bytes());
        put(&mut out, AT_BASE_TS, &horizon_ms.to_be_bytes());
        put(&mut out, AT_MAX_TS, &self.header().largest_ts().to_be_bytes());
        sealed(out)
    }

    /// A batch without records, which uses up the offsets [from, to) and is nobody's. At most 2^31 of them.
    pub fn hole(from: Offset, to: Offset) -> Self {
        let mut out = BytesMut::zeroed(BATCH_HEADER_LEN);
        let last = i32::try_from(to - from - 1).expect("a batch has at most 2^31 offsets");
        put(&mut out, 0, &from.to_be_bytes());
        put(&mut out, AT_EPOCH, &(-1i32).to_be_bytes());
        put(&mut out, AT_MAGIC, &MAGIC.to_be_bytes());
        put(&mut out, AT_LAST_DELTA, &last.to_be_bytes());
        put(&mut out, AT_BASE_TS, &(-1i64).to_be_bytes());
        put(&mut out, AT_MAX_TS, &(-1i64).to_be_bytes());
        put(&mut out, AT_PRODUCER, &NO_PRODUCER.to_be_bytes());
        put(&mut out, AT_PRODUCER_EPOCH, &(-1i16).to_be_bytes());
        put(&mut out, AT_SEQUENCE, &(-1i32).to_be_bytes());
        sealed(out).expect("a header alone is a batch")
    }
}

impl BatchHeader {
    /// Whether each offset has its record: compaction took none.
    pub fn is_whole(&self) -> bool {
        i64::from(self.last_offset_delta) + 1 == i64::from(self.count)
    }
}

/// Length and checksum of what stands there now.
pub(super) fn sealed(mut out: BytesMut) -> Result<Batch, BatchError> {
    let length = i32::try_from(out.len() - LENGTH_BASE);
    let length = length.map_err(|_| BatchError::TooLarge { bytes: out.len(), max: i32::MAX as usize })?;
    put(&mut out, AT_LENGTH, &length.to_be_bytes());
    let crc = checksum::crc32c(&out[AT_ATTRIBUTES..]);
    put(&mut out, AT_CRC, &crc.to_be_bytes());
    let out = out.freeze();
    Ok(Batch::trusted(BatchHeader::parse(&out)?, out))
}

pub(super) fn put(out: &mut BytesMut, at: usize, value: &[u8]) {
    out[at..at + value.len()].copy_from_slice(value);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, Compression, Marker, ProducerStamp};

    /// Records 0..5 at offsets 100..105, dated 10 to 14.
    fn batch(compression: Compression) -> Batch {
        let mut builder = BatchBuilder::new(compression, 1_000);
        for n in 0..5u8 {
            builder.push(10 + i64::from(n), Some(&[n]), Some(&[b'v'; 200]), &[]);
        }
        let mut batch = builder.build(Some(ProducerStamp { id: 7, epoch: 1, base_sequence: 50 }));
        batch.assign(100, 3);
        batch
    }

    fn offsets(batch: &Batch) -> Vec<i64> {
        let records = batch.records(DecodeLimits::default()).expect("reads");
        records.map(|record| record.expect("a record").offset).collect()
    }

    #[test]
    fn what_stays_keeps_its_offset_and_its_company() {
        for compression in Compression::ALL {
            let whole = batch(compression);
            let keep = |wanted: &[i64]| {
                let left = whole.retain(DecodeLimits::default(), |record| wanted.contains(&record.offset));
                left.expect("reads")
            };
            assert_eq!(keep(&[100, 101, 102, 103, 104]), Left::All);
            assert_eq!(keep(&[]), Left::Nothing);
            let Left::Some(some) = keep(&[101, 103]) else { panic!("two of five") };
            assert_eq!(Batch::verify(some.bytes().clone()), Ok(some.clone()));
            assert_eq!(offsets(&some), [101, 103]);
            let (new, old) = (some.header(), whole.header());
            assert_eq!((new.base_offset, new.end_offset(), new.max_ts), (100, 105, 13));
            assert_eq!((new.producer_id, new.base_sequence), (old.producer_id, old.base_sequence));
            assert_eq!(new.compression(), Ok(compression));
            assert!(!new.is_whole() && old.is_whole());
            // Once more, from what is left.
            let Ok(Left::Some(last)) = some.retain(DecodeLimits::default(), |record| record.offset == 103) else {
                panic!("one of two")
            };
            assert_eq!(offsets(&last), [103]);
        }
    }

    #[test]
    fn a_delete_horizon_leaves_the_records_unchanged() {
        let limits = DecodeLimits::default();
        let records = |batch: &Batch| batch.records(limits).expect("reads").collect::<Vec<_>>();
        let marker = Marker { commit: true, number: 3 }.batch(1_700_000_000_000, 7, 1);
        for mut original in Compression::ALL.map(batch).into_iter().chain([marker]) {
            assert_eq!(original.header().delete_horizon(), None);
            for horizon in [i64::MAX, 1_700_086_400_000, 0] {
                let stamped = original.with_delete_horizon(limits, horizon).expect("reads");
                assert_eq!(Batch::verify(stamped.bytes().clone()), Ok(stamped.clone()));
                assert_eq!(stamped.header().delete_horizon(), Some(horizon));
                assert_eq!(stamped.header().largest_ts(), original.header().largest_ts());
                assert_eq!((records(&stamped), stamped.marker()), (records(&original), original.marker()));
                original = stamped;
            }
        }
    }

    #[test]
    fn a_hole_keeps_the_place_alone() {
        let hole = Batch::hole(100, 105);
        assert_eq!(Batch::verify(hole.bytes().clone()), Ok(hole.clone()));
        assert_eq!((hole.header().base_offset, hole.header().end_offset(), hole.bytes().len()), (100, 105, 61));
        assert_eq!((offsets(&hole), hole.producer(), hole.header().largest_ts()), (Vec::new(), None, -1));
        assert_eq!(Batch::hole(0, 1 << 31).header().end_offset(), 1 << 31);
    }
}
