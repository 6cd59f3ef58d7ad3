//! Record batches as producers send them, changed: in the header, in the compressed data, and in the records before they are
//! compressed, with lengths and checksum made right again or not. What is taken must be read to its end or to an error, within the
//! memory that it may take, and stay whole when the gateway gives it its place.
//!
//! An input depends on its number alone. By environment:
//! - `ESKER_FUZZ_INPUTS=6500000`: so many inputs (10 minutes on one core), or
//! - `ESKER_FUZZ_SEED=77`: the number of the first one.

use super::*;
use crate::batch::header::*;
use esker_types::checksum;
use esker_types::random::Rng;

/// Largest output of a batch here: small, so that bombs pass it.
const OUTPUT_MAX: usize = 64 << 10;

fn field(random: &mut Rng) -> Option<Vec<u8>> {
    let len = random.pick(&[0, 1, 10, 63, 64, 200]);
    let byte = random.u64() as u8;
    match random.index(5) {
        0 => None,
        1 => Some((0..len).map(|_| random.u64() as u8).collect()),
        _ => Some(vec![byte; len]),
    }
}

/// Says how to run an input again if it panics.
struct Rerun(u64);

impl Drop for Rerun {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let seed = self.0;
            eprintln!("again: ESKER_FUZZ_SEED={seed} ESKER_FUZZ_INPUTS=1 cargo test --release -p esker-wire fuzz");
        }
    }
}

fn change(bytes: &mut Vec<u8>, from: usize, random: &mut Rng) {
    for _ in 0..random.index(5) {
        let at = from + random.index(bytes.len().saturating_sub(from));
        if at >= bytes.len() {
            return;
        }
        match random.index(7) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, random.u64() as u8),
            2 => bytes[at] ^= 1 << random.index(8),
            // A varint of the most bytes, or of one too many.
            3 => drop(bytes.splice(at..at, vec![0xff; random.pick(&[4, 5, 9, 10])])),
            4 => {
                let until = (at + random.index(40)).min(bytes.len());
                let again = bytes[at..until].to_vec();
                bytes.splice(at..at, again);
            }
            5 => {
                let number = random.pick(&[0, 1, -1, i32::MAX, i32::MIN]).to_be_bytes();
                let end = (at + 4).min(bytes.len());
                bytes.splice(at..end, number);
            }
            _ => bytes[at] = random.pick(&[0, 1, 2, 0x7f, 0x80, 0xff]),
        }
    }
}

fn records(random: &mut Rng) -> BatchBuilder {
    let mut builder = BatchBuilder::new(random.pick(&Compression::ALL), 0);
    for _ in 0..random.pick(&[1, 2, 5, 40]) {
        let headers: Vec<Header> = (0..random.pick(&[0, 0, 1, 4]))
            .map(|_| Header { key: field(random).unwrap_or_default().into(), value: field(random).map(Bytes::from) })
            .collect();
        let time = random.pick(&[-1, 0, 1_700_000_000_000, i64::MAX, 5]);
        let (key, value) = (field(random), field(random));
        builder.push(time, key.as_deref(), value.as_deref(), &headers);
    }
    builder
}

fn put(bytes: &mut [u8], at: usize, value: &[u8]) {
    if let Some(place) = bytes.get_mut(at..at + value.len()) {
        place.copy_from_slice(value);
    }
}

/// A batch of some client, changed in one of its layers.
fn input(random: &mut Rng) -> Vec<u8> {
    if random.index(30) == 0 {
        return (0..random.index(300)).map(|_| random.u64() as u8).collect();
    }
    let foreign = random.index(4) == 0;
    let mut bytes = match foreign {
        true => hex(random.pick(&FOREIGN).1).to_vec(),
        false => records(random).build((random.index(2) == 0).then_some(STAMP)).into_bytes().to_vec(),
    };
    match random.index(3) {
        // The records, before they are compressed again.
        0 => {
            let header = BatchHeader::parse(&bytes).expect("whole");
            let codec = random.pick(&Compression::ALL);
            let plain = header
                .compression()
                .and_then(|from| from.decompress(bytes[BATCH_HEADER_LEN..].to_vec().into(), DecodeLimits::default()));
            let mut plain = plain.expect("whole").to_vec();
            change(&mut plain, 0, random);
            if random.index(20) == 0 {
                plain.resize(random.pick(&[OUTPUT_MAX - 1, OUTPUT_MAX, OUTPUT_MAX + 1, 1 << 20]), 0);
            }
            bytes.truncate(BATCH_HEADER_LEN);
            bytes.extend_from_slice(&codec.compress(&plain).expect("memory"));
            put(&mut bytes, AT_ATTRIBUTES, &codec.bits().to_be_bytes());
        }
        1 => change(&mut bytes, BATCH_HEADER_LEN, random),
        _ => change(&mut bytes, 0, random),
    }
    // As an attacker makes them right.
    if random.index(8) > 0 && bytes.len() >= BATCH_HEADER_LEN {
        let length = (bytes.len() - LENGTH_BASE) as i32;
        put(&mut bytes, AT_LENGTH, &length.to_be_bytes());
        put(&mut bytes, AT_MAGIC, &[MAGIC as u8]);
        let crc = checksum::crc32c(&bytes[AT_ATTRIBUTES..]);
        put(&mut bytes, AT_CRC, &crc.to_be_bytes());
    }
    bytes
}

/// Reads what there is; every record lies in the output that was allowed.
fn read(batch: &Batch) {
    let limits = DecodeLimits { bytes_max: OUTPUT_MAX };
    let Ok(records) = batch.records(limits) else { return };
    let (mut count, mut size) = (0, 0);
    let (header, mut next) = (batch.header(), batch.header().base_offset);
    for record in records {
        let Ok(record) = record else { break };
        assert!((next..=header.end_offset()).contains(&record.offset), "{} after {next}", record.offset);
        assert!(!header.is_whole() || record.offset == next, "a hole at {next}");
        next = record.offset.saturating_add(1);
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        size += len(&record.key) + len(&record.value);
        size += record.headers.iter().map(|header| header.key.len() + len(&header.value)).sum::<usize>();
        count += 1;
    }
    assert!(count <= batch.count(), "{count} records of {}", batch.count());
    let most = if batch.header().compression() == Ok(Compression::None) { batch.bytes().len() } else { OUTPUT_MAX };
    assert!(size <= most, "{size} bytes of records, {most} are allowed");
}

/// What a gateway does with a batch that it takes.
fn handle(mut batch: Batch, random: &mut Rng) {
    let header = *batch.header();
    assert!(header.count >= 1 && header.last_offset_delta == header.count - 1 && header.producer_id >= NO_PRODUCER);
    read(&batch);
    let limits = DecodeLimits { bytes_max: OUTPUT_MAX };
    if let Ok(again) = batch.recompressed(random.pick(&Compression::ALL), limits) {
        let again = Batch::check(again.into_bytes(), BatchLimits { bytes_max: usize::MAX, ..BatchLimits::default() });
        let again = again.expect("what is made of one that was taken is taken too");
        let records =
            |batch: &Batch| batch.records(DecodeLimits::default()).expect("read before").collect::<Result<Vec<_>, _>>();
        assert_eq!(records(&again).expect("read before"), records(&batch).expect("read before"));
    }
    let base = random.pick(&[0, 1, 1 << 40, i64::MAX - (1 << 32)]);
    batch.assign(base, 7);
    assert_eq!(batch.crc32c(), checksum::crc32c(batch.bytes()), "of all bytes, from the batch's own");
    let mut copy = bytes::BytesMut::new();
    let summed = batch.copy_assigned(&mut copy, base + 1, 8);
    assert_eq!(summed, checksum::crc32c(&copy));
    batch.stamp_append_time(1_800_000_000_000);
    let stored = Batch::verify(batch.bytes().clone()).expect("what is stored is whole");
    assert_eq!(stored.header().end_offset(), base + i64::from(header.count));
    read(&stored);
    copy.extend_from_slice(stored.bytes());
    assert_eq!(split(copy.freeze(), true).filter(Result::is_ok).count(), 2, "two behind one another are two");
}

/// A few seconds on one core. CI adds a range that depends on the commit.
#[test]
fn batches() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let (first, count) = (number("ESKER_FUZZ_SEED").unwrap_or(0), number("ESKER_FUZZ_INPUTS").unwrap_or(100_000));
    let mut taken = 0u64;
    for seed in first..first + count {
        let _rerun = Rerun(seed);
        let mut random = Rng::new(seed);
        let bytes: Bytes = input(&mut random).into();
        for found in split(bytes.clone(), false).flatten() {
            read(&found);
        }
        if let Ok(batch) = Batch::check(bytes, BatchLimits::default()) {
            taken += 1;
            handle(batch, &mut random);
        }
    }
    println!("batches: {count} inputs, {taken} of them taken");
    assert!(count < 1_000 || (taken > count / 50 && taken < count), "{taken} of {count} inputs were taken");
}
