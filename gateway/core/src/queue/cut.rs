//! Cuts a batch to the records that one consumer has leased.

use std::ops::{Deref, Range};
use std::sync::OnceLock;

use bytes::Bytes;
use esker_types::{Offset, checksum};
use esker_wire::batch::{BATCH_HEADER_LEN, Batch, DecodeLimits, Left};

use super::api::Span;
use super::unacked::overlaps;

/// Fields of Kafka's batch header. The length and the CRC each cover what follows them.
const LENGTH: Range<usize> = 8..12;
const CRC: Range<usize> = 17..21;
const COUNT: Range<usize> = 57..61;

/// A stored batch that several deliveries can share.
#[derive(Debug)]
pub struct SharedBatch {
    batch: Batch,
    /// Built by the first cut of an uncompressed batch. None: the batch is damaged.
    places: OnceLock<Option<Vec<Place>>>,
}

/// Where a record starts.
#[derive(Debug)]
struct Place {
    offset_delta: u32,
    position: u32,
}

impl Deref for SharedBatch {
    type Target = Batch;

    fn deref(&self) -> &Batch {
        &self.batch
    }
}

impl SharedBatch {
    pub(super) fn new(batch: Batch) -> Self {
        Self { batch, places: OnceLock::new() }
    }

    /// Bytes that it holds after a cut.
    pub(super) fn memory(&self) -> usize {
        let places = if is_compressed(self) { 0 } else { self.count() as usize * size_of::<Place>() };
        self.bytes().len() + places.min(self.bytes().len())
    }

    /// Whether a consumer with these ascending leases gets only a part. Compressing again costs more than sending.
    pub(super) fn is_cut(&self, leased: &[Span]) -> bool {
        let (leased, count) = (self.own(leased).map(Span::count).sum::<u64>(), u64::from(self.count()));
        if is_compressed(self) { leased * 4 < count } else { leased * 8 <= count * 7 }
    }

    /// Appends a batch that has at least the leased records. A damaged batch stays whole, so that the consumer notices.
    pub(super) fn put(&self, leased: &[Span], out: &mut Vec<Bytes>) {
        let cut = self.is_cut(leased).then(|| match is_compressed(self) {
            true => self.recompressed(leased).map(|batch| out.push(batch)),
            false => self.put_records(leased, out),
        });
        if cut.flatten().is_none() {
            out.push(self.bytes().clone());
        }
    }

    /// The parts of the ascending `spans` that lie in this batch.
    fn own(&self, spans: &[Span]) -> impl Iterator<Item = Span> {
        let (base, end) = (self.header().base_offset, self.header().end_offset());
        let spans = spans[spans.partition_point(|span| span.last < base)..].iter();
        let spans = spans.take_while(move |span| span.first < end);
        spans.map(move |span| Span::new(span.first.max(base), span.last.min(end - 1)))
    }

    fn recompressed(&self, leased: &[Span]) -> Option<Bytes> {
        // The cut batch gets a new CRC, which must not cover up damage.
        let verified = Batch::verify(self.bytes().clone()).ok()?;
        let is_leased = |offset: Offset| overlaps(leased, Span::one(offset));
        match verified.retain(DecodeLimits::default(), |record| is_leased(record.offset)).ok()? {
            Left::Some(cut) => Some(cut.into_bytes()),
            Left::All | Left::Nothing => None,
        }
    }

    /// Costs time only for the leased records. None: nothing was appended.
    fn put_records(&self, leased: &[Span], out: &mut Vec<Bytes>) -> Option<()> {
        let places = self.places.get_or_init(|| places(&self.batch)).as_ref()?;
        let (bytes, base) = (self.bytes(), self.header().base_offset);
        let index = |offset: Offset| places.partition_point(|place| i64::from(place.offset_delta) < offset - base);
        let position = |index: usize| places.get(index).map_or(bytes.len(), |place| place.position as usize);
        let (mut runs, mut count) = (Vec::new(), 0);
        for span in self.own(leased) {
            let (from, to) = (index(span.first), index(span.last + 1));
            runs.push(position(from)..position(to));
            count += to - from;
        }
        let count = i32::try_from(count).ok().filter(|count| *count > 0)?;
        let len: usize = runs.iter().map(Range::len).sum();
        let records = match &runs[..] {
            // A slice keeps the whole batch in memory until it is sent, and many slices slow down the transport.
            [run] if len * 4 >= bytes.len() => bytes.slice(run.clone()),
            _ => {
                let mut copy = Vec::with_capacity(len);
                runs.into_iter().for_each(|run| copy.extend_from_slice(&bytes[run]));
                copy.into()
            }
        };
        let mut header = bytes[..BATCH_HEADER_LEN].to_vec();
        header[LENGTH].copy_from_slice(&i32::try_from(BATCH_HEADER_LEN + len - LENGTH.end).ok()?.to_be_bytes());
        header[COUNT].copy_from_slice(&count.to_be_bytes());
        let crc = checksum::crc32c_parts([&header[CRC.end..], &records[..]]);
        header[CRC].copy_from_slice(&crc.to_be_bytes());
        out.extend([header.into(), records]);
        Some(())
    }
}

pub(super) fn is_compressed(batch: &Batch) -> bool {
    !batch.header().compression().is_ok_and(|codec| codec.is_none())
}

/// Reads only the length and the offset of each record.
fn places(batch: &Batch) -> Option<Vec<Place>> {
    // A cut gets a new CRC, which must not cover up damage.
    Batch::verify(batch.bytes().clone()).ok()?;
    let (mut places, mut previous) = (Vec::new(), -1);
    let mut rest = &batch.bytes()[BATCH_HEADER_LEN..];
    while !rest.is_empty() && places.len() < batch.count() as usize {
        let position = u32::try_from(batch.bytes().len() - rest.len()).ok()?;
        let len = usize::try_from(varint(&mut rest)?).ok()?;
        // Attributes, timestamp delta, offset delta.
        let mut fields = rest.split_off(..len)?.get(1..)?;
        varint(&mut fields)?;
        let delta = varint(&mut fields)?;
        if delta <= previous || delta > i64::from(batch.header().last_offset_delta) {
            return None;
        }
        previous = delta;
        places.push(Place { offset_delta: u32::try_from(delta).ok()?, position });
    }
    (rest.is_empty() && places.len() == batch.count() as usize).then_some(places)
}

/// Zigzag and LEB128.
fn varint(from: &mut &[u8]) -> Option<i64> {
    let len = 1 + from.iter().take(10).position(|byte| byte & 0x80 == 0)?;
    let number = from.split_off(..len)?.iter().rev().fold(0, |number: u64, byte| number << 7 | u64::from(byte & 0x7f));
    Some((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}
