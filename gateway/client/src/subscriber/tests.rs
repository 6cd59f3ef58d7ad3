use std::time::{Duration, Instant};

use bytes::Bytes;
use esker_types::Offset;
use esker_wire::batch::{BatchBuilder, Compression, DecodeLimits};
use esker_wire::message;
use esker_wire::native::{AckAction, AckedRange, LeasedRange, SubscribeDelivery};

use super::decode::{Decoded, decode};
use super::partition::{Credit, Partition, Scope};
use crate::error::Error;

const LIMIT: Credit = Credit { records: 100, bytes: 1 << 20 };

/// One record per character, which is its key.
fn batch(base: Offset, keys: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None, 64);
    keys.bytes().for_each(|key| builder.push(1, Some(&[key]), None, &[]));
    let mut batch = builder.build(None);
    batch.assign(base, 0);
    batch.into_bytes().to_vec()
}

fn delivery(id: u64, ranges: &[(Offset, Offset)], payload: Vec<u8>, now: Instant) -> Decoded {
    let ranges = ranges.iter().map(|range| message!(LeasedRange { first: range.0, last: range.1, delivery_count: 1 }));
    let head = message!(SubscribeDelivery { delivery: id, ranges: ranges.collect(), charged: 10, lease_ms: 30_000 });
    decode(&head, Bytes::from(payload), DecodeLimits::default(), now)
}

fn attached() -> Partition {
    let mut partition = Partition::default();
    partition.attach(Some(1));
    partition
}

fn taken(partition: &mut Partition) -> Vec<Offset> {
    std::iter::from_fn(|| partition.take()).map(|leased| leased.record.offset).collect()
}

fn sent(partition: &mut Partition, id: u64) -> Vec<(AckAction, Offset, Offset)> {
    let ranges = partition.poll_request(0, id).map(|request| request.ranges).unwrap_or_default();
    ranges.iter().map(|range| (range.action(), range.first, range.last)).collect()
}

#[test]
fn only_leased_records_are_returned_and_missing_ones_are_acked() {
    let payload = [batch(0, "abcd"), batch(7, "ef")].concat();
    let mut partition = attached();
    partition.receive(delivery(1, &[(1, 1), (3, 4), (6, 7), (9, 10)], payload, Instant::now()), true);
    assert_eq!(taken(&mut partition), [1, 3, 7]);
    assert_eq!(sent(&mut partition, 1), [(AckAction::Ack, 4, 4), (AckAction::Ack, 6, 6), (AckAction::Ack, 9, 10)]);
}

#[test]
fn the_records_of_a_damaged_batch_are_nacked_and_never_acked() {
    let mut payload = [batch(0, "ab"), batch(2, "cd")].concat();
    *payload.last_mut().expect("not empty") ^= 1;
    let mut partition = attached();
    partition.receive(delivery(1, &[(0, 3)], payload, Instant::now()), true);
    assert_eq!(sent(&mut partition, 1), [(AckAction::Nack, 2, 3)]);
    partition.on_response(1, Ok(Vec::new()));
    assert_eq!(taken(&mut partition), [0, 1]);
}

#[test]
fn after_a_nack_its_key_waits_until_the_revoked_records_are_known() {
    let mut partition = attached();
    partition.receive(delivery(1, &[(0, 3)], batch(0, "abab"), Instant::now()), true);
    let first = partition.take().expect("a record");
    let outcome = partition.acknowledge(1, (0, 0), AckAction::Nack, None, "");
    partition.bar(Scope::Key(first.record.key), outcome);
    assert_eq!((sent(&mut partition, 9).len(), taken(&mut partition)), (1, vec![1]));
    partition.revoke(vec![message!(AckedRange { delivery: 1, first: 2, last: 2 })]);
    partition.receive(delivery(2, &[(0, 0), (2, 2)], batch(0, "abab"), Instant::now()), true);
    partition.on_response(9, Ok(Vec::new()));
    assert_eq!(taken(&mut partition), [3, 0, 2]);
}

#[test]
fn a_new_leader_gets_the_unanswered_acks_and_the_prefetched_records() {
    let mut partition = attached();
    partition.receive(delivery(1, &[(0, 3)], batch(0, "abcd"), Instant::now()), true);
    partition.take();
    let outcome = partition.acknowledge(1, (0, 0), AckAction::Ack, None, "");
    assert_eq!(sent(&mut partition, 1), [(AckAction::Ack, 0, 0)]);
    partition.attach(Some(2));
    partition.on_response(1, Err(Error::Closed));
    assert_eq!(sent(&mut partition, 2), [(AckAction::Ack, 0, 0)]);
    assert_eq!((sent(&mut partition, 3), taken(&mut partition)), (vec![(AckAction::Release, 1, 3)], vec![]));
    partition.on_response(2, Ok(Vec::new()));
    assert_eq!(outcome.get(), Some(&Ok(Vec::new())));
}

#[test]
fn credit_follows_the_rate_of_the_application() {
    let (mut partition, mut next, mut grants) = (attached(), 0, Vec::new());
    let mut round = |partition: &mut Partition| {
        let credit = partition.credit_due(LIMIT).expect("none is unused");
        partition.granted(credit);
        assert_eq!(partition.credit_due(LIMIT), None);
        let keys = "k".repeat(credit.records as usize);
        partition.receive(delivery(1, &[(next, next + credit.records - 1)], batch(next, &keys), Instant::now()), true);
        next += taken(partition).len() as i64;
        grants.push(credit.records);
    };
    (0..9).for_each(|_| round(&mut partition));
    (0..2).for_each(|_| partition.next_second());
    round(&mut partition);
    assert_eq!(grants, [1, 2, 4, 8, 16, 32, 64, 100, 100, 1]);
}

#[test]
fn held_records_are_renewed_and_idle_prefetched_ones_are_released() {
    let (mut partition, now) = (attached(), Instant::now());
    partition.receive(delivery(1, &[(0, 1)], batch(0, "ab"), now), true);
    let held = partition.take();
    let mut at = |seconds: u64| {
        partition.tick(now + Duration::from_secs(seconds), true);
        let ranges = sent(&mut partition, seconds);
        partition.on_response(seconds, Ok(Vec::new()));
        ranges
    };
    assert_eq!([at(9), at(10)], [vec![], vec![(AckAction::Renew, 0, 1)]]);
    assert_eq!([at(15), at(20)], [vec![(AckAction::Release, 1, 1)], vec![(AckAction::Renew, 0, 1)]]);
    drop(held);
    assert_eq!(at(40), []);
}
