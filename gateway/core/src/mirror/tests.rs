use std::time::Duration;

use bytes::Bytes;
use esker_types::Offset;
use esker_types::rules::AllRules;
use esker_wire::batch::{Batch, BatchBuilder, Compression, DecodeLimits, Marker, ProducerStamp};
use proptest::prelude::*;

use super::*;

/// Two records, in a transaction if there is a producer.
fn data(base: Offset, producer: Option<i64>, value: &[u8]) -> Batch {
    let mut builder = BatchBuilder::new(Compression::None, 64);
    (0..2).for_each(|_| builder.push(1_000 + base, None, Some(value), &[]));
    let mut batch = builder.build(producer.map(|id| ProducerStamp { id, epoch: 0, base_sequence: 0 }));
    if producer.is_some() {
        batch.set_transactional();
    }
    batch.assign(base, 0);
    batch
}

fn marker(offset: Offset, producer: i64, commit: bool) -> Batch {
    let mut batch = Marker { commit, number: 0 }.batch(5, producer, 0);
    batch.assign(offset, 0);
    batch
}

fn log(batches: &[Batch], last_stable: Offset, aborted: &[(i64, Offset)]) -> SourceLog {
    let records = batches.iter().flat_map(|batch| batch.bytes().to_vec()).collect();
    SourceLog { log_start: 0, last_stable, high_watermark: 100, records, aborted: aborted.to_vec() }
}

fn interleaved() -> SourceLog {
    let batches = [
        data(0, Some(1), b"a"),
        data(2, Some(2), b"b"),
        marker(4, 1, false),
        data(5, Some(1), b"c"),
        marker(7, 2, true),
        marker(8, 1, true),
        // Its marker is beyond the response.
        data(9, Some(2), b"d"),
        data(11, Some(3), b"open"),
    ];
    log(&batches, 11, &[(2, 9), (1, 0)])
}

#[test]
fn outcomes_come_from_the_list_and_copying_ends_at_the_last_stable_offset() {
    let copied = decided::<AllRules>(0, &interleaved(), usize::MAX).expect("valid");
    assert_eq!((copied.end, copied.aborted, copied.records), (11, vec![0, 9], 8));
    let rest = decided::<AllRules>(5, &interleaved(), usize::MAX).expect("valid");
    assert_eq!((rest.end, rest.aborted, rest.records), (11, vec![9], 4));
    assert!(rest.batches.starts_with(data(5, Some(1), b"c").bytes()));
    let one = decided::<AllRules>(0, &interleaved(), 1).expect("valid");
    assert_eq!((one.end, &one.batches), (2, data(0, Some(1), b"a").bytes()));
}

#[test]
fn a_cut_off_batch_is_left_and_an_overlapping_one_is_an_error_unless_it_is_a_gap() {
    let mut cut = log(&[data(0, None, b"a"), data(2, None, b"b")], 4, &[]);
    cut.records.truncate(cut.records.len() - 1);
    assert_eq!(decided::<AllRules>(0, &cut, usize::MAX).expect("valid").end, 2);
    assert!(matches!(decided::<AllRules>(1, &cut, usize::MAX), Err(Uncopyable::Overlap { expected: 1, .. })));
    let gap = decided::<AllRules>(5, &log(&[Batch::hole(0, 50)], 50, &[]), usize::MAX).expect("valid");
    assert_eq!((gap.end, gap.batches.len()), (50, 0));
    let old = SourceLog { records: Bytes::from([&7i64.to_be_bytes()[..], &[0; 8], &[1; 10]].concat()), ..cut };
    assert_eq!(decided::<AllRules>(0, &old, usize::MAX), Err(Uncopyable::Format { offset: 7, format: 1 }));
}

#[test]
fn only_retention_and_compaction_explain_a_missing_record() {
    let copied = data(4, None, b"a");
    let last = copied.records(DecodeLimits::default()).expect("valid").last().expect("two").expect("valid");
    let compare = |log: SourceLog, compacted| continuity::<AllRules>(&last, &log, compacted).expect("valid");
    assert_eq!(compare(log(&[copied], 6, &[]), false), Continuity::Same);
    assert_eq!(compare(log(&[data(4, None, b"b")], 6, &[]), true), Continuity::Different);
    assert_eq!(compare(log(&[data(6, None, b"a")], 8, &[]), false), Continuity::Missing);
    assert_eq!(compare(log(&[data(6, None, b"a")], 8, &[]), true), Continuity::Removed);
    assert_eq!(compare(log(&[], 4, &[]), true), Continuity::Unknown);
    assert_eq!(compare(SourceLog { log_start: 6, ..SourceLog::default() }, false), Continuity::Removed);
}

#[test]
fn a_source_is_drained_after_the_fence_without_open_transactions_and_after_a_quiet_time() {
    let mut drain = Drain::default();
    let mut observe = |seconds, fenced, (last_stable, high_watermark, copied)| {
        drain.observe::<AllRules>(Duration::from_secs(seconds), fenced, &[Ends { last_stable, high_watermark, copied }])
    };
    assert!(!observe(0, false, (5, 5, 5)) && !observe(9, false, (5, 5, 5)) && !observe(10, true, (5, 5, 5)));
    assert!(!observe(20, true, (5, 6, 5)) && !observe(30, true, (5, 6, 5)));
    assert!(!observe(40, true, (7, 7, 7)) && !observe(41, true, (8, 8, 8)) && !observe(42, true, (8, 8, 8)));
    assert!(!observe(43, true, (8, 8, 7)));
    assert!(observe(43, true, (8, 8, 8)));
}

proptest! {
    #[test]
    fn hostile_responses_yield_ascending_whole_batches(
        changes in prop::collection::vec((any::<usize>(), any::<u8>()), 0..6),
        from in 0i64..14,
        last_stable in prop_oneof![Just(i64::MAX), -1i64..14],
    ) {
        let mut bytes = interleaved().records.to_vec();
        let len = bytes.len();
        changes.into_iter().for_each(|(at, byte)| bytes[at % len] = byte);
        let log = SourceLog { records: bytes.into(), last_stable, ..interleaved() };
        if let Ok(copied) = decided::<AllRules>(from, &log, 300) {
            let mut end = from;
            for batch in esker_wire::batch::split(copied.batches, false) {
                let header = *batch.expect("whole").header();
                prop_assert!(header.base_offset >= end && header.base_offset < last_stable);
                end = header.end_offset();
            }
            prop_assert!(copied.end >= end);
        }
    }
}
