//! What a delivery costs: the bytes that are sent, and how records are spread over consumers.

use esker_types::{Offset, checksum};
use esker_wire::batch::{Batch, BatchBuilder, Compression, DecodeLimits, Left, Record, split};

use super::desk::{Desk, NAME, headers};
use crate::queue::*;

fn batch(compression: Compression) -> Batch {
    let mut builder = BatchBuilder::new(compression, 64);
    for number in 0..200_usize {
        builder.push(1_000 * number as i64, Some(b"key"), Some(&vec![b'v'; number]), &headers(&[("tag", "a")]));
    }
    let mut batch = builder.build(None);
    batch.assign(1_000, 0);
    batch
}

fn delivery(batch: &Batch, spans: &[(Offset, Offset)]) -> Delivery {
    let ranges = spans.iter().map(|&(first, last)| Leased { span: Span::new(first, last), count: 1 }).collect();
    Delivery { ranges, batches: vec![SharedBatch::new(batch.clone()).into()], ..Delivery::default() }
}

fn records(batch: &Batch) -> Vec<Record> {
    batch.records(DecodeLimits::default()).unwrap().map(Result::unwrap).collect()
}

#[test]
fn a_cut_batch_has_exactly_the_leased_records() {
    let whole = batch(Compression::None);
    let Ok(Left::Some(compacted)) = whole.retain(DecodeLimits::default(), |record| record.offset % 7 != 0) else {
        panic!("some records are left")
    };
    let few: &[_] = &[(990, 1_000), (1_063, 1_065), (1_199, 1_300)];
    let cases: [(&Batch, &[_]); 6] = [
        (&whole, few),
        (&whole, &[(1_030, 1_199)]),
        (&whole, &[(1_000, 1_049), (1_050, 1_149)]),
        (&compacted, few),
        (&compacted, &[(1_100, 1_198)]),
        (&batch(Compression::Lz4), few),
    ];
    for (batch, spans) in cases {
        let mut expected = records(batch);
        expected.retain(|record| spans.iter().any(|span| (span.0..=span.1).contains(&record.offset)));
        let delivery = delivery(batch, spans);
        let cut = Batch::verify(delivery.payload().concat().into()).unwrap();
        assert_eq!((records(&cut), cut.header().end_offset()), (expected, 1_200), "{spans:?}");
        assert_eq!(delivery.decompresses(), batch.header().compression() == Ok(Compression::Lz4));
    }
    let half = delivery(&batch(Compression::Lz4), &[(1_000, 1_099)]);
    assert_eq!((half.decompresses(), half.payload()), (false, vec![half.batches[0].bytes().clone()]));
}

#[test]
fn a_cut_never_hides_damage() {
    let whole = batch(Compression::None).into_bytes();
    for (at, has_valid_crc) in (61..400).flat_map(|at| [(at, false), (at, true)]) {
        let mut bytes = whole.to_vec();
        bytes[at] ^= 0x85;
        if has_valid_crc {
            let crc = checksum::crc32c(&bytes[21..]);
            bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        }
        let damaged = split(bytes.clone().into(), false).next().unwrap().unwrap();
        let payload = delivery(&damaged, &[(1_100, 1_101)]).payload().concat();
        if payload != bytes {
            assert!(has_valid_crc, "byte {at}");
            assert_eq!(records(&Batch::verify(payload.into()).unwrap()), records(&batch(Compression::None))[100..102]);
        }
    }
}

fn keyed() -> Desk {
    Desk::subscription(Settings { mode: Mode::Key, ..Settings::native("orders") })
}

fn produce_keys(desk: &mut Desk, keys: std::ops::Range<u32>) {
    let keys: Vec<String> = keys.map(|key| key.to_string()).collect();
    desk.produce(keys.iter().map(|key| (Some(key.as_str()), "value", Vec::new())));
}

#[test]
fn free_keys_are_leased_in_runs_that_grow_with_the_credit() {
    for (credit, keys, ranges) in [(8, 8, 8), (8_000, 2_000, 2)] {
        let mut desk = keyed();
        desk.join("a", 1, credit);
        desk.join("b", 1, credit);
        produce_keys(&mut desk, 0..keys);
        let pushed = desk.pushed();
        let of_a = pushed.iter().filter(|(member, ..)| member == "a").map(|(_, first, last, _)| last - first + 1);
        assert_eq!((pushed.len(), of_a.sum::<i64>()), (ranges, i64::from(keys / 2)), "{pushed:?}");
    }
}

/// Consumer "a" holds keys 0..300 and has no credit, "b" is busy, and the next records are key 0 and a free key.
fn waiting_for_credit() -> Desk {
    let mut desk = keyed();
    desk.join("a", 1, 300);
    produce_keys(&mut desk, 0..300);
    desk.join("b", 1, 600);
    produce_keys(&mut desk, 300..600);
    desk.pushed();
    produce_keys(&mut desk, 0..1);
    produce_keys(&mut desk, 600..601);
    assert_eq!((desk.pushed(), desk.status().blocked_keys), (vec![], 0));
    desk
}

#[test]
fn the_reader_waits_for_a_fast_consumer_only_briefly_and_while_the_others_are_busy() {
    let to = |member: &str, offset: Offset| (member.to_owned(), offset, offset, 1);
    let mut desk = waiting_for_credit();
    desk.send(Request::Credit { subscription: NAME.into(), member: "a".into(), session: 1, records: 1, bytes: 0 });
    assert_eq!((desk.pushed(), desk.status().blocked_keys), (vec![to("a", 600), to("b", 601)], 0));

    let mut desk = waiting_for_credit();
    desk.sleep(250);
    assert_eq!((desk.pushed(), desk.status().blocked_keys), (vec![to("b", 601)], 1));

    let mut desk = waiting_for_credit();
    desk.ack("b", false, &[(300, 590, Verdict::Accept)]).unwrap();
    assert_eq!((desk.pushed(), desk.status().blocked_keys), (vec![to("b", 601)], 1));
}

#[test]
fn an_ack_that_repeats_wide_ranges_is_refused() {
    let mut desk = keyed();
    desk.join("a", 1, 100);
    produce_keys(&mut desk, 0..100);
    assert!(matches!(desk.ack("b", false, &vec![(0, 99, Verdict::Accept); 11_000]), Err(Refusal::Invalid(_))));
    assert_eq!(desk.ack("a", false, &[(0, 1 << 40, Verdict::Accept)]), Ok(vec![Span::new(100, 1 << 40)]));
}

#[test]
fn a_filter_does_not_skip_the_records_of_a_damaged_batch() {
    let filter = Some(Filter::parse("tag = a").unwrap().into());
    let mut desk = Desk::subscription(Settings { filter, ..Settings::native("orders") });
    desk.produce([(None, "value", headers(&[("tag", "a")]))]);
    let mut bytes = desk.log[0].bytes().to_vec();
    *bytes.last_mut().unwrap() = b'b';
    desk.log[0] = split(bytes.into(), false).next().unwrap().unwrap();
    assert_eq!(desk.acquire("a", 1, true).unwrap().records(), 1);
}
