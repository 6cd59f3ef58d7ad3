use esker_types::{PartitionId, ProducerId};
use proptest::prelude::*;

use super::desk::{Desk, NAME, WALL};
use crate::machine::{KeyedRecord, Machine, ReplayError};
use crate::queue::record;
use crate::queue::state::{Block, Decision, Intent, State};
use crate::queue::unacked::{Entry, Lease, Stage};
use crate::queue::*;

/// Every field of the format.
fn sample() -> State {
    let mut state = State::new(5, 300, 1_000);
    let lease = Stage::Leased(Lease { holder: "a".into(), delivery: 77, since: 1_000, until: 1_030 });
    for (first, last, count, key, stage) in [
        (1, 3, 1, None, lease.clone()),
        (4, 4, 2, Some(0x0102), lease),
        (5, 5, 1, Some(0x0102), Stage::Due(2_000)),
        (6, 6, 0, None, Stage::Prepared { check: 3_000, due: 0 }),
        (8, 9, 3, None, Stage::Rejected { cause: Cause::LeaseExpired, message: Some("no".into()) }),
    ] {
        state.unacked.put(Entry { span: Span::new(first, last), count, key, stage });
    }
    state.blocked.set(0x0102, Some(200));
    let target = Target { partition: PartitionId(9), producer: ProducerId(3), batch_bytes_max: 1_000, needs_key: true };
    state.intents.set(
        Purpose::DeadLetter,
        Some(Intent { topic: "d".into(), target, sequence: 4, spans: vec![Span::new(8, 9)] }),
    );
    state.blocks.set(250, Some(Block { first_due: 5_000, last_due: 6_000, offsets: Span::new(20, 90), records: 7 }));
    state.decisions.set(21, Some(Decision::Cancel));
    state
}

/// The sample's full record, and a delta that removes something of each kind.
fn records() -> [KeyedRecord; 2] {
    let mut state = sample();
    let full = record::update(NAME, &mut state, true);
    state.unacked.take(Span::one(2));
    state.blocked.set(0x0102, None);
    state.intents.set(Purpose::DeadLetter, None);
    state.blocks.set(250, None);
    state.decisions.set(21, None);
    [full, record::update(NAME, &mut state, true)]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

#[test]
fn version_1_has_these_bytes() {
    let [full, delta] = records();
    assert_eq!((&full.key[..], &delta.key[..]), (&b"\x01billing"[..], &b"\x02billing"[..]));
    let expected = [
        "010501d804d00f0005",
        "020201000001619a01d00f3c",
        "06000204020100000000000000003b3c",
        "020001050201000000000000940f",
        "02000002d00fef2e",
        "0401030302026e6f",
        "01020100000000000065",
        "01000110010164090304e80701",
        "01f40307904ed00f2846",
        "012a02",
    ];
    assert_eq!(hex(full.value.as_ref().unwrap()), expected.concat());
    let expected = ["010502d804d00f01040000", "01020100000000000000", "010000", "01f40300", "012a00"];
    assert_eq!(hex(delta.value.as_ref().unwrap()), expected.concat());

    let mut read = record::full(full.value.as_ref().unwrap()).unwrap();
    assert!(read.unacked.iter().eq(sample().unacked.iter()));
    assert_eq!((&read.intents.map, &read.blocks.map), (&sample().intents.map, &sample().blocks.map));
    assert_eq!((read.blocked.from(0x0102), &read.decisions.map), (Some(200), &sample().decisions.map));
    record::apply(&mut read, delta.value.as_ref().unwrap()).unwrap();
    assert_eq!(
        (read.unacked.in_flight, read.blocked.len(), read.intents.map.len(), read.blocks.map.len()),
        (3, 0, 0, 0)
    );
}

#[test]
fn the_hash_of_a_key_never_changes() {
    let mut desk = Desk::subscription(Settings { mode: Mode::Key, ..Settings::share() });
    desk.produce([(Some(""), "value", Vec::new())]);
    desk.acquire("a", 1, true).unwrap();
    desk.send(Request::Drain);
    // The low half of XXH3-128 of no bytes, little-endian.
    assert!(hex(desk.state_log.last().unwrap().value.as_ref().unwrap()).contains("7f498d4624c30160"));
}

#[test]
fn a_newer_or_damaged_format_is_not_guessed_at() {
    let mut machine = QueueMachine::new(Limits::default());
    assert_eq!(machine.replay(b"\x01billing", Some(&[2, 0])), Err(ReplayError::NewerVersion(2)));
    assert_eq!(machine.replay(b"\x09billing", Some(&[1])), Err(ReplayError::NewerVersion(9)));
    let mut backup = record::backup(&[(&NAME.into(), &sample())]).to_vec();
    backup[12] ^= 1;
    assert!(machine.restore(&backup).is_err() && machine.size().0 == 0);
    backup[12] ^= 1;
    assert!(machine.restore(&backup).is_ok() && machine.size().0 == 1);
}

#[test]
fn a_full_record_at_every_limit_fits_the_state_topic() {
    let limits = Limits::default();
    let mut state = State::new(u64::MAX, 1 << 50, WALL);
    let holders: Vec<Member> = (0..limits.consumers).map(|at| format!("{at:0512}").into()).collect();
    for at in 0..limits.redriven + 20_000 {
        // Far apart in offset and time, so that no number is short.
        let time = WALL + (at as i64 % 2) * 86_400_000;
        let holder = holders[at as usize % holders.len()].clone();
        let (key, stage) = match at {
            ..20_000 => (
                Some(at + 1),
                Stage::Leased(Lease { holder, delivery: (time as u64) << 12, since: time, until: time + 30_000 }),
            ),
            20_000..50_000 => (Some(at + 1), Stage::Due(time)),
            50_000..52_000 => (None, Stage::Rejected { cause: Cause::Rejected, message: Some("x".repeat(256).into()) }),
            _ => (None, Stage::Due(time)),
        };
        state.unacked.put(Entry { span: Span::one(at as i64 * 100_000), count: 200, key, stage });
    }
    (0..limits.blocked_keys as u64).for_each(|key| state.blocked.set(key, Some((1 << 50) - (1 << 34))));
    let bytes = record::update(NAME, &mut state, true).len();
    assert!(bytes < 4 << 20, "{bytes}");
}

proptest! {
    #[test]
    fn a_changed_record_is_refused_or_served_without_a_panic(changes in prop::collection::vec((0..200usize, any::<u8>()), 1..4)) {
        let [full, delta] = records();
        let mut bytes = [full.value.unwrap().to_vec(), delta.value.unwrap().to_vec()];
        for (at, byte) in changes {
            let value = &mut bytes[usize::from(at >= 160)];
            let len = value.len();
            value[at % len] = byte;
        }
        let mut machine = QueueMachine::new(Limits::default());
        if machine.replay(&full.key, Some(&bytes[0])).and_then(|()| machine.replay(&delta.key, Some(&bytes[1]))).is_ok() {
            let mut desk = Desk::subscription(Settings::share());
            desk.produce_plain(1);
            desk.bounds = LogBounds { start: 1 << 60, stable: 1 << 60, high_watermark: 1 << 60 };
            desk.target.as_mut().unwrap().batch_bytes_max = usize::MAX;
            desk.start(machine);
            desk.sleep(60_000);
        }
    }
}
