//! Converts the message formats 0 and 1, which old Kafka logs still hold, to record batches with the same offsets.
//!
//! ```text
//! offset i64, length i32, CRC-32 of the rest u32, magic i8, attributes i8, timestamp i64 (format 1), key, value
//! ```
//! The value of a compressed message is a sequence of messages. In format 1 their offsets are relative.

use bytes::{Buf, Bytes, BytesMut};
use esker_types::Offset;
use xxhash_rust::xxh32::xxh32;

use super::builder::put_record;
use super::header::{AT_ATTRIBUTES, AT_BASE_TS, AT_COUNT, AT_MAGIC, AT_MAX_TS, CODEC_MASK, LOG_APPEND_TIME};
use super::retain::{put, sealed};
use super::{Batch, BatchError, Compression, DecodeLimits};

/// One call stops after it has decompressed this much.
const WORK_BYTES_MAX: usize = 16 << 20;

#[derive(Clone)]
struct Message {
    offset: Offset,
    magic: u8,
    attributes: i16,
    timestamp_ms: i64,
    key: Option<Bytes>,
    value: Option<Bytes>,
}

pub fn is_legacy(bytes: &[u8]) -> bool {
    matches!(bytes.get(AT_MAGIC), Some(0 | 1))
}

/// Converts a prefix of `bytes`. Each message becomes one batch, so the result does not depend on where a fetch starts. The
/// result exceeds the input by at most one batch, and is empty if the first message is cut off.
///
/// # Errors
/// If the first message is damaged. A later one ends the result.
pub fn convert(mut bytes: Bytes, limits: DecodeLimits) -> Result<Vec<u8>, BatchError> {
    let (size, mut out, mut work) = (bytes.len(), Vec::new(), 0);
    while is_legacy(&bytes) && out.len() < size && work < WORK_BYTES_MAX {
        match take_message(&mut bytes).and_then(|message| to_batch(&message, limits, &mut work)) {
            Ok(batch) => out.extend_from_slice(batch.bytes()),
            Err(error) if out.is_empty() && !matches!(error, BatchError::Truncated { .. }) => return Err(error),
            Err(_) => break,
        }
    }
    Ok(out)
}

fn malformed(what: &'static str) -> BatchError {
    BatchError::Record { index: 0, what }
}

fn take_message(bytes: &mut Bytes) -> Result<Message, BatchError> {
    if !is_legacy(bytes) {
        return Err(malformed("not a message of format 0 or 1"));
    }
    let (offset, length, expected) = (bytes.get_i64(), bytes.get_i32(), bytes.get_u32());
    let need = usize::try_from(i64::from(length) - 4).map_err(|_| malformed("invalid length"))?;
    if need > bytes.len() {
        return Err(BatchError::Truncated { have: bytes.len(), need });
    }
    let (body, mut crc) = (bytes.split_to(need), flate2::Crc::new());
    crc.update(&body);
    if crc.sum() != expected {
        return Err(BatchError::Crc { expected, found: crc.sum() });
    }
    parse(offset, body).ok_or(malformed("invalid offset, key or value"))
}

fn parse(offset: Offset, mut body: Bytes) -> Option<Message> {
    let (magic, attributes) = (body.try_get_u8().ok()?, body.try_get_u8().ok()?.into());
    let timestamp_ms = if magic == 0 { -1 } else { body.try_get_i64().ok()? };
    let mut field = || match usize::try_from(body.try_get_i32().ok()?) {
        Ok(length) => (length <= body.len()).then(|| Some(body.split_to(length))),
        Err(_) => Some(None),
    };
    let (key, value) = (field()?, field()?);
    (0..Offset::MAX).contains(&offset).then_some(Message { offset, magic, attributes, timestamp_ms, key, value })
}

fn to_batch(outer: &Message, limits: DecodeLimits, work: &mut usize) -> Result<Batch, BatchError> {
    let compression = Compression::from_bits((outer.attributes & CODEC_MASK) as u8)?;
    let mut inner = match compression {
        Compression::None => Bytes::new(),
        Compression::Lz4 if outer.magic == 0 => compression.decompress(repaired_lz4(outer), limits)?,
        _ => compression.decompress(outer.value.clone().unwrap_or_default(), limits)?,
    };
    *work += inner.len();
    let take = |inner: &mut Bytes| take_message(inner).map_err(|_| malformed("damaged message in a compressed one"));
    let append_time = if outer.magic == 0 { 0 } else { outer.attributes & LOG_APPEND_TIME };
    let time = |message: &Message| if append_time == 0 { message.timestamp_ms } else { outer.timestamp_ms };

    let mut message = if compression.is_none() { outer.clone() } else { take(&mut inner)? };
    let (first, base_ts) = (message.offset, time(&message));
    let (mut body, mut count, mut delta, mut max_ts) = (BytesMut::new(), 0i32, -1, -1);
    loop {
        if !(delta + 1..i32::MAX.into()).contains(&(message.offset - first)) || message.attributes & CODEC_MASK != 0 {
            return Err(malformed("offsets are out of order, or compression is nested"));
        }
        (count, delta, max_ts) = (count + 1, message.offset - first, time(&message).max(max_ts));
        let deltas = (time(&message).saturating_sub(base_ts), delta);
        put_record(&mut body, deltas, message.key.as_deref(), message.value.as_deref(), &[]);
        if inner.is_empty() {
            break;
        }
        message = take(&mut inner)?;
    }
    let base = if outer.magic == 0 { first } else { outer.offset - delta };
    if base < 0 {
        return Err(malformed("negative offset"));
    }
    let mut out = BytesMut::from(&Batch::hole(base, base + delta + 1).bytes()[..]);
    out.extend_from_slice(&compression.compress(&body).map_err(|_| BatchError::Compress(compression))?);
    put(&mut out, AT_ATTRIBUTES, &(compression.bits() | append_time).to_be_bytes());
    put(&mut out, AT_BASE_TS, &base_ts.to_be_bytes());
    put(&mut out, AT_MAX_TS, &max_ts.to_be_bytes());
    put(&mut out, AT_COUNT, &count.to_be_bytes());
    sealed(out)
}

/// In format 0, Kafka computes the checksum of the LZ4 frame descriptor over the wrong bytes (KIP-57).
fn repaired_lz4(message: &Message) -> Bytes {
    const HAS_CONTENT_SIZE: u8 = 8;
    let mut frame = message.value.as_deref().unwrap_or_default().to_vec();
    let at = if frame.get(4).is_some_and(|flags| flags & HAS_CONTENT_SIZE != 0) { 14 } else { 6 };
    if at < frame.len() {
        frame[at] = (xxh32(&frame[4..at], 0) >> 8) as u8;
    }
    frame.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::split;

    fn framed(offset: i64, body: &[u8]) -> Vec<u8> {
        let mut crc = flate2::Crc::new();
        crc.update(body);
        [&offset.to_be_bytes()[..], &(body.len() as i32 + 4).to_be_bytes(), &crc.sum().to_be_bytes(), body].concat()
    }

    /// Its timestamp is 1,000 above its offset.
    fn message(offset: i64, magic: u8, attributes: i16, value: &[u8]) -> Vec<u8> {
        let (time, length) = ((offset + 1_000).to_be_bytes(), (value.len() as i32).to_be_bytes());
        framed(
            offset,
            &[&[magic, attributes as u8], &time[..8 * usize::from(magic)], &[255; 4], &length, value].concat(),
        )
    }

    fn compressed(magic: u8, codec: Compression, flags: i16, inner: &[u8]) -> Vec<u8> {
        message(50, magic, codec.bits() | flags, &codec.compress(inner).expect("compressed"))
    }

    fn offsets_and_times(bytes: &[u8]) -> Result<Vec<(Offset, i64)>, BatchError> {
        let (limits, mut found) = (DecodeLimits::default(), Vec::new());
        for batch in split(convert(Bytes::copy_from_slice(bytes), limits)?.into(), true) {
            for record in batch?.records(limits)? {
                found.push(record.map(|record| (record.offset, record.timestamp_ms))?);
            }
        }
        Ok(found)
    }

    #[test]
    fn offsets_gaps_and_timestamps_are_kept() {
        assert_eq!(offsets_and_times(&message(7, 1, 0, b"v")), Ok(vec![(7, 1_007)]));
        for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4] {
            let read = |magic, flags, offsets: [i64; 2]| {
                let inner = offsets.map(|offset| message(offset, magic, 0, b"v")).concat();
                offsets_and_times(&compressed(magic, codec, flags, &inner))
            };
            assert_eq!(read(0, 0, [47, 50]), Ok(vec![(47, -1), (50, -1)]));
            assert_eq!(read(1, 0, [1, 4]), Ok(vec![(47, 1_001), (50, 1_004)]));
            assert_eq!(read(1, LOG_APPEND_TIME, [0, 3]), Ok(vec![(47, 1_050), (50, 1_050)]));
            assert!(read(1, 0, [3, 3]).is_err() && read(1, 0, [0, 51]).is_err() && read(0, 0, [0, 1 << 40]).is_err());
        }
    }

    #[test]
    fn damage_is_an_error_and_a_cut_is_not() {
        let whole = message(7, 1, 0, b"value");
        for at in 0..whole.len() {
            assert_eq!(offsets_and_times(&whole[..at]), Ok(Vec::new()));
            assert!(offsets_and_times(&compressed(1, Compression::Gzip, 0, &whole[..at])).is_err());
            for mask in [1, 3, 0x7f, 0x80, 0xff] {
                let mut damaged = whole.clone();
                damaged[at] ^= mask;
                assert!(offsets_and_times(&damaged).is_err() || at <= AT_MAGIC);
                // A valid checksum lets the damage reach the parser.
                assert!(offsets_and_times(&framed(7, &damaged[AT_MAGIC..])).unwrap_or_default().len() <= 1);
            }
        }
    }
}
