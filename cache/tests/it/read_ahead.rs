//! What scans cost in GETs, bytes and memory.

use bytes::Bytes;
use esker_cache::pools::PoolMetrics;
use esker_cache::store::{AwsCredentials, StoreMetrics};
use esker_cache::testing::{MadeSegment, offload, segment};
use esker_cache::{Class, Config, For, Kind, Location, Pools, Reader, Scan, Start, Store, StoreConfig};
use esker_cache_core::manifest::LeafEntry;
use esker_s3stub::{Fault, Rule, Stub};
use esker_types::ClusterId;
use esker_types::units::{ByteCount, Interval};
use futures_util::future::join_all;

const CLUSTER: ClusterId = ClusterId([7; 16]);

/// No timeout and no hedge adds a request, however slow the machine is.
fn patient(stub: &Stub) -> Store {
    let long = Interval::secs(600);
    let config = StoreConfig { attempt_timeout: long, deadline: long, hedge_percent: 0, ..StoreConfig::default() };
    open(stub, config)
}

fn open(stub: &Stub, config: StoreConfig) -> Store {
    let credentials = AwsCredentials { key_id: "k".to_owned(), secret_key: "s".to_owned(), session_token: None };
    let location = Location::parse(&stub.url("p")).expect("a valid URL");
    Store::open_as(location, Some(credentials), config, StoreMetrics::default()).expect("a valid location")
}

/// Writes the segments, `per_object` to an object.
async fn stored(segments: &[MadeSegment], per_object: usize) -> (Stub, Vec<LeafEntry>) {
    let stub = Stub::start("b").await.expect("a port");
    let (store, mut entries) = (patient(&stub), Vec::new());
    for object in segments.chunks(per_object) {
        entries.extend(offload(&store, CLUSTER, object).await.expect("written"));
    }
    stub.take_reads();
    (stub, entries)
}

async fn reader(stub: &Stub, config: &Config) -> (Reader, Pools) {
    let pools = Pools::open(config, &PoolMetrics::default()).await.expect("opened");
    (Reader::new(patient(stub), pools.clone(), CLUSTER, ByteCount::mib(8)), pools)
}

fn scan(reader: &Reader, segments: &[MadeSegment], entries: &[LeafEntry]) -> Scan {
    let mut scan = reader.scan(Start::Begin, For::Scan);
    segments.iter().zip(entries).for_each(|(made, entry)| scan.feed(made.facts.segment, entry.place.clone()));
    scan
}

/// One scan for each segment.
fn scans(reader: &Reader, segments: &[MadeSegment], entries: &[LeafEntry]) -> Vec<Scan> {
    segments.chunks(1).zip(entries.chunks(1)).map(|(made, entry)| scan(reader, made, entry)).collect()
}

async fn rest(scan: &mut Scan) -> Vec<Bytes> {
    let mut entries = Vec::new();
    while let Some(block) = scan.next().await.expect("read") {
        entries.extend(block.entries().map(|entry| entry.expect("whole").bytes));
    }
    entries
}

fn all(segments: &[MadeSegment]) -> Vec<Bytes> {
    segments.iter().flat_map(|segment| segment.entries.clone()).collect()
}

fn history(segments: u64) -> Vec<MadeSegment> {
    (0..segments).map(|n| segment(1, n, n as i64 * 20, 2, 5_000, false)).collect()
}

#[tokio::test]
async fn a_small_segment_costs_one_get_and_many_are_in_flight() {
    let segments = history(40);
    let (stub, entries) = stored(&segments, 1).await;
    let (cold, _) = reader(&stub, &Config::default()).await;
    assert_eq!(rest(&mut scan(&cold, &segments, &entries)).await, all(&segments));
    assert_eq!(stub.take_reads().0, 40);

    // From segment 12 on no GET is answered. The scan has sent several by the time it waits for the first.
    for entry in &entries[12..] {
        stub.fail(Rule::new("GET", entry.place.key.to_string(), 1, Fault::Silence));
    }
    let (cold, _) = reader(&stub, &Config::default()).await;
    let mut scan = scan(&cold, &segments, &entries);
    tokio::select! {
        _ = rest(&mut scan) => panic!("the scan ended without segment 12"),
        met = tokio::time::timeout(std::time::Duration::from_secs(60), stub.met(4)) => met.expect("4 GETs in flight"),
    }
}

#[tokio::test]
async fn a_scan_widens_its_window_before_it_waits() {
    let segments = [segment(1, 0, 0, 12, 500_000, false)];
    let (stub, entries) = stored(&segments, 1).await;
    // Only the footer is answered. The first window holds two blocks.
    stub.fail(Rule::new("GET", "p/", usize::MAX, Fault::Silence).after(1));
    let (cold, _) = reader(&stub, &Config::default()).await;
    let mut scan = scan(&cold, &segments, &entries);
    tokio::select! {
        _ = scan.next() => panic!("a block arrived without a response"),
        met = tokio::time::timeout(std::time::Duration::from_secs(60), stub.met(3)) => met.expect("3 GETs in flight"),
    }
}

/// One thread, so that all scans have made their requests before the first is sent.
#[tokio::test]
async fn the_segments_of_a_shared_object_are_fetched_together() {
    let segments: Vec<_> = (1..=64).map(|partition| segment(partition, 0, 0, 2, 5_000, false)).collect();
    let (stub, entries) = stored(&segments, 64).await;
    let (cold, _) = reader(&stub, &Config::default()).await;
    assert_eq!(join_all(scans(&cold, &segments, &entries).iter_mut().map(rest)).await.concat(), all(&segments));
    let (gets, bytes) = stub.take_reads();
    assert_eq!(gets, 1, "the blocks and the footers are neighbours");
    assert!(bytes <= entries[0].place.size);

    // The footers of the first partitions survive the truncation.
    let key = format!("p/{}", entries[0].place.key);
    stub.set(&key, stub.object(&key).expect("exists").slice(..entries[32].place.footer_position as usize));
    let (cold, _) = reader(&stub, &Config::default()).await;
    let results = join_all(scans(&cold, &segments, &entries).iter_mut().map(Scan::next)).await;
    assert!(results[..32].iter().all(|result| matches!(result, Ok(Some(_)))));
    assert!(results[32..].iter().all(|result| result.as_ref().is_err_and(|error| !error.retryable())));
}

#[tokio::test]
async fn a_small_segment_that_is_corrupted_in_transit_is_fetched_again() {
    let segments = history(1);
    let (stub, entries) = stored(&segments, 1).await;
    stub.fail(Rule::new("GET", "p/", 1, Fault::FlipBit(1_000)));
    let (cold, _) = reader(&stub, &Config::default()).await;
    assert_eq!(rest(&mut scan(&cold, &segments, &entries)).await, all(&segments));

    stub.fail(Rule::new("GET", "p/", usize::MAX, Fault::FlipBit(1_000)));
    let (cold, _) = reader(&stub, &Config::default()).await;
    assert_eq!(scan(&cold, &segments, &entries).next().await.expect_err("corrupt").kind, Kind::Damaged);
}

#[tokio::test(flavor = "multi_thread")]
async fn scans_that_start_one_after_another_stay_within_the_budget() {
    let segments: Vec<_> = (1..=6).map(|partition| segment(partition, 0, 0, 10, 500_000, false)).collect();
    let (stub, entries) = stored(&segments, 1).await;
    let mut config = Config::default();
    config.scan.memory = ByteCount::mib(1);
    (config.scan.read_ahead, config.scan.read_ahead_total) = (ByteCount::mib(4), ByteCount::mib(4));
    let (reader, pools) = reader(&stub, &config).await;
    let (budget, mut started) = (pools.scan.read_ahead(), Vec::new());
    for at in 0..segments.len() {
        let mut scan = scan(&reader, &segments[at..=at], &entries[at..=at]);
        scan.next().await.expect("read").expect("a block");
        assert!((1..=3 << 20).contains(&budget.used()), "{} bytes with {at} stalled scans", budget.used());
        started.push(scan);
    }
    for (scan, made) in started.iter_mut().zip(&segments) {
        assert!(rest(scan).await == made.entries[2..]);
    }
    let stored: u64 = entries.iter().map(|entry| entry.place.len + u64::from(entry.place.footer_len)).sum();
    assert_eq!((stub.take_reads().1, budget.used()), (stored, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_replay_after_a_restart_makes_no_get() {
    let mut segments = history(20);
    segments.push(segment(1, 20, 400, 10, 500_000, false));
    let (stub, entries) = stored(&segments, 3).await;
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut config = Config { ssd_dir: dir.path().to_owned(), ..Config::default() };
    (config.tail.ssd, config.scan.ssd) = (ByteCount::mib(64), ByteCount::gib(14));
    for is_cold in [true, false] {
        let (reader, pools) = reader(&stub, &config).await;
        assert!(pools.scan.has_ssd());
        assert!(rest(&mut scan(&reader, &segments, &entries)).await == all(&segments));
        assert_eq!(stub.take_reads().0 > 0, is_cold);
        pools.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_get_that_is_never_answered_is_hedged() {
    let (stub, entries) = stored(&history(1), 1).await;
    let long = Interval::secs(600);
    // Every read earns a hedge, so one that a slow machine triggers does not use up the credit.
    let store = open(
        &stub,
        StoreConfig { attempt_timeout: long, deadline: long, hedge_percent: 100, ..StoreConfig::default() },
    );
    let key = entries[0].place.key.to_string();
    let mut expected = Bytes::new();
    for _ in 0..10 {
        expected = store.read(&key, 0..100, Class::Replay).await.expect("read");
    }
    stub.fail(Rule::new("GET", "p/", 1, Fault::Silence));
    while stub.faults() == 0 {
        let read = tokio::time::timeout(std::time::Duration::from_secs(60), store.read(&key, 0..100, Class::Replay));
        assert_eq!(read.await.expect("the hedge is answered"), Ok(expected.clone()));
    }
}
