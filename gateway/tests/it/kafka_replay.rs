//! The read scheduler: Kafka fetches of many partitions whose records are on bookies or in the bucket.

use std::ops::Range;

use esker_cache::testing::payload;
use esker_gateway::Config;
use esker_kafka::{code, fetch};
use esker_types::Quorum;
use esker_types::units::{ByteCount, Interval};
use esker_wire::batch::{BatchBuilder, Compression, split};

use crate::consumers::{eventually, kill_gateways};
use crate::kafka_client::{Kafka, fetch_of};
use crate::world::{World, within};

const GATEWAY: &str = "gateway-1";
const RECORD: usize = 12_000;
const PATIENT_MS: i32 = 29_000;

pub async fn start(world: &mut World, change: impl FnOnce(&mut Config)) -> Kafka {
    let change = |config: &mut Config| {
        config.kafka.listen = "127.0.0.1:0".to_owned();
        config.tail_cache = ByteCount::kib(64);
        // The tests hold reads for as long as they need.
        config.read.timeout = Interval::secs(600);
        change(config);
    };
    world.start_gateway_with(GATEWAY, change).await;
    Kafka::connect(world, GATEWAY).await
}

/// One bookie, and a gateway whose responses have a target size of 300 KiB.
async fn with_small_responses(tail_cache: ByteCount) -> (World, Kafka) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let change = |config: &mut Config| {
        (config.tail_cache, config.kafka.fetch_bytes_target) = (tail_cache, ByteCount::kib(300));
    };
    let kafka = start(&mut world, change).await;
    (world, kafka)
}

/// One batch of one incompressible record for each partition. Retries while a leader recovers.
pub async fn produce(kafka: &mut Kafka, topic: &str, partitions: Range<i32>, bytes: usize) {
    let mut builder = BatchBuilder::new(Compression::None, 1_024);
    builder.push(1, None, Some(&payload(bytes, bytes as u64, false)), &[]);
    let batch = builder.build(None).into_bytes();
    for index in partitions {
        within(async { while kafka.produce(9, topic, index, batch.clone()).await.error_code != code::NONE {} }).await;
    }
}

/// The topic `t`, with two records in each of the partitions 0..`cold` that only the bookie has, and one in the next partition that
/// the tail cache has.
async fn cold_and_live(cold: i32, change: impl FnOnce(&mut Config)) -> (World, Kafka) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let mut kafka = start(&mut world, change).await;
    kafka.create("t", cold + 1, &[]).await;
    kafka.create("filler", 1, &[]).await;
    produce(&mut kafka, "t", 0..cold, RECORD).await;
    produce(&mut kafka, "t", 0..cold, RECORD).await;
    produce(&mut kafka, "filler", 0..1, 128 << 10).await;
    produce(&mut kafka, "t", cold..cold + 1, RECORD).await;
    (world, kafka)
}

fn from_start(partitions: Range<i32>, max_wait_ms: i32) -> fetch::Request {
    let positions: Vec<_> = partitions.map(|index| (index, 0)).collect();
    fetch::Request { max_wait_ms, ..fetch_of("t", &positions, 1 << 20) }
}

/// The partitions that have records in the response.
fn served(response: &fetch::Response) -> Vec<i32> {
    let partitions = &response.responses[0].partitions;
    assert!(partitions.iter().all(|partition| partition.error_code == code::NONE), "{partitions:?}");
    partitions.iter().filter(|it| !it.records.is_empty()).map(|it| it.partition_index).collect()
}

/// Fetches once from `t` and moves the positions past the records. Returns the partitions that had some.
async fn advance(kafka: &mut Kafka, positions: &mut [(i32, i64)], partition_max_bytes: i32) -> Vec<i32> {
    let response = kafka.fetch(11, fetch_of("t", positions, partition_max_bytes)).await;
    for (partition, (_, position)) in response.responses[0].partitions.iter().zip(positions) {
        *position += split(partition.records.0.concat().into(), true).count() as i64;
    }
    served(&response)
}

/// Reads offsets [0, `end`) of each partition, and checks that each comes once and in order. Returns the bytes.
pub async fn replay(kafka: &mut Kafka, topic: &str, partitions: i32, end: i64, partition_max_bytes: i32) -> u64 {
    let (mut positions, mut bytes): (Vec<_>, _) = ((0..partitions).map(|index| (index, 0)).collect(), 0);
    while !positions.is_empty() {
        let request = fetch::Request { max_wait_ms: PATIENT_MS, ..fetch_of(topic, &positions, partition_max_bytes) };
        let response = kafka.fetch(11, request).await.responses.remove(0);
        for (partition, (_, position)) in response.partitions.iter().zip(&mut positions) {
            assert_eq!(partition.error_code, code::NONE);
            bytes += partition.records.len() as u64;
            for batch in split(partition.records.0.concat().into(), true) {
                assert_eq!(batch.expect("a valid batch").header().base_offset, *position);
                *position += 1;
            }
        }
        positions.retain(|(_, position)| *position < end);
    }
    bytes
}

/// The sum of the metric's lines that begin with `prefix`.
pub fn metric(world: &World, prefix: &str) -> u64 {
    let text = world.gateways[GATEWAY].metrics();
    let lines = text.lines().filter(|line| line.starts_with(prefix));
    lines.map(|line| line.rsplit(' ').next().and_then(|value| value.parse::<u64>().ok()).expect("a number")).sum()
}

fn read_ahead(world: &World) -> u64 {
    metric(world, "esker_gateway_accounted_bytes{part=\"read-ahead\"}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cold_partitions_are_read_concurrently_and_once_and_never_delay_a_live_one() {
    let (world, mut kafka) = cold_and_live(24, |_| {}).await;
    let bookie = &world.bookies[&1];
    bookie.hold_reads(true);
    assert_eq!(served(&kafka.fetch(11, from_start(0..25, PATIENT_MS)).await), [24]);
    assert_eq!(served(&kafka.fetch(11, from_start(0..25, 0)).await), [24]);
    eventually(async || bookie.reads_held() == 24).await;
    // With nothing to send, the response leaves at its deadline and the reads continue.
    assert!(served(&kafka.fetch(11, from_start(0..24, 1)).await).is_empty());
    bookie.hold_reads(false);
    replay(&mut kafka, "t", 24, 2, RECORD as i32).await;
    assert_eq!(world.gateways[GATEWAY].counted("esker_gateway_bookie_reads"), 24);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_does_not_crowd_a_live_partition_out_of_the_response() {
    let (_world, mut kafka) = cold_and_live(1, |_| {}).await;
    // The cold partition comes first, and its two records alone would fill the response.
    let request = fetch::Request { max_bytes: 5 * RECORD as i32 / 2, ..from_start(0..2, PATIENT_MS) };
    within(async {
        loop {
            let partitions = served(&kafka.fetch(11, request.clone()).await);
            if partitions.contains(&0) {
                break assert_eq!(partitions, [0, 1]);
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_partitions_of_a_lagging_consumer_share_a_response_and_each_gets_a_batch() {
    let (_world, mut kafka) = with_small_responses(ByteCount::mib(16)).await;
    kafka.create("t", 3, &[]).await;
    for _ in 0..4 {
        produce(&mut kafka, "t", 0..2, 40 << 10).await;
        produce(&mut kafka, "t", 2..3, 150 << 10).await;
    }
    let mut batches = async |partition_max_bytes| -> Vec<usize> {
        let response = kafka.fetch(11, fetch_of("t", &[(0, 0), (1, 0), (2, 0)], partition_max_bytes)).await;
        let count = |partition: &fetch::Partition| split(partition.records.0.concat().into(), true).count();
        response.responses[0].partitions.iter().map(count).collect()
    };
    assert_eq!(batches(1 << 20).await, [4, 3, 1], "the first response is limited too");
    assert_eq!(batches(130 << 10).await, [3, 3, 0], "the client's limits hold");
    assert_eq!(batches(1 << 20).await, [2, 2, 1], "100 KiB each, or one larger batch");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_lagging_partitions_take_turns_and_a_live_one_is_in_every_response() {
    let (world, mut kafka) = with_small_responses(ByteCount::mib(16)).await;
    kafka.create("t", 4, &[]).await;
    kafka.create("filler", 1, &[]).await;
    for _ in 0..8 {
        produce(&mut kafka, "t", 0..3, 400 << 10).await;
    }
    let (mut positions, mut responses) = (vec![(0, 0), (1, 0), (2, 0), (3, 0)], Vec::new());
    for _ in 0..5 {
        produce(&mut kafka, "t", 3..4, RECORD).await;
        responses.push(advance(&mut kafka, &mut positions, 1 << 20).await);
    }
    assert_eq!(responses, [vec![0, 1, 2, 3], vec![0, 3], vec![1, 3], vec![2, 3], vec![0, 3]]);
    assert_eq!(positions, [(0, 5), (1, 3), (2, 3), (3, 5)]);

    // The cache drops the oldest records, among them those of the partition whose turn is next. Another is served instead.
    for _ in 0..15 {
        produce(&mut kafka, "filler", 0..1, 768 << 10).await;
    }
    world.bookies[&1].hold_reads(true);
    let request = fetch::Request { max_wait_ms: PATIENT_MS, ..fetch_of("t", &positions, 1 << 20) };
    assert_eq!(served(&kafka.fetch(11, request).await), [0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_above_the_clients_limit_does_not_stop_the_turns_of_other_partitions() {
    let (_world, mut kafka) = with_small_responses(ByteCount::mib(16)).await;
    kafka.create("t", 3, &[]).await;
    produce(&mut kafka, "t", 1..3, 400 << 10).await;
    produce(&mut kafka, "t", 1..2, 600 << 10).await;
    produce(&mut kafka, "t", 2..3, 400 << 10).await;
    let (mut positions, mut responses) = ([(0, 0), (1, 0), (2, 0)], Vec::new());
    // Only the first batch of a response may exceed the limit, and the live partition 0 has that place.
    for _ in 0..3 {
        produce(&mut kafka, "t", 0..1, RECORD).await;
        responses.push(advance(&mut kafka, &mut positions, 500 << 10).await);
    }
    assert_eq!(responses, [vec![0, 1, 2], vec![0], vec![0, 2]]);
    assert_eq!(advance(&mut kafka, &mut positions, 500 << 10).await, [1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_that_are_loading_take_no_share_of_the_response() {
    let (world, mut kafka) = with_small_responses(ByteCount::kib(512)).await;
    kafka.create("t", 9, &[]).await;
    kafka.create("filler", 1, &[]).await;
    produce(&mut kafka, "t", 0..8, RECORD).await;
    produce(&mut kafka, "filler", 0..1, 600 << 10).await;
    for _ in 0..10 {
        produce(&mut kafka, "t", 8..9, 40 << 10).await;
    }
    world.bookies[&1].hold_reads(true);
    // The second response uses the shares that the first one found.
    for _ in 0..2 {
        let response = kafka.fetch(11, from_start(0..9, PATIENT_MS)).await;
        assert_eq!(served(&response), [8]);
        let records = response.responses[0].partitions[8].records.0.concat();
        assert_eq!(split(records.into(), true).count(), 7);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loads_stay_within_the_budget_and_a_stalled_consumer_blocks_no_other() {
    let (world, mut first) = cold_and_live(24, |config| {
        let scan = &mut config.objects.cache.scan;
        (scan.read_ahead, scan.read_ahead_total) = (ByteCount::mib(2), ByteCount::mib(4));
    })
    .await;
    let (bookie, mut second) = (&world.bookies[&1], Kafka::connect(&world, GATEWAY).await);
    bookie.hold_reads(true);
    for _ in 0..3 {
        first.fetch(11, from_start(0..24, 1)).await;
        assert_eq!(read_ahead(&world), 4 << 20);
    }
    for _ in 0..3 {
        second.fetch(11, from_start(0..24, 1)).await;
        assert_eq!(read_ahead(&world), 5 << 20, "one chunk above the budget");
    }
    bookie.hold_reads(false);
    replay(&mut second, "t", 24, 2, 1 << 20).await;
    drop((first, second));
    eventually(async || read_ahead(&world) == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seeks_duplicates_and_a_gateway_without_kept_readers_are_served() {
    let (_world, mut kafka) = cold_and_live(3, |config| config.kafka.replays = 0).await;
    for _ in 0..2 {
        replay(&mut kafka, "t", 3, 2, 1).await;
    }
    let twice = fetch::Request { max_wait_ms: PATIENT_MS, ..fetch_of("t", &[(0, 1), (0, 0)], 1) };
    let records = kafka.fetch(11, twice).await.responses.remove(0).partitions.remove(0).records;
    let first = split(records.0.concat().into(), true).next().expect("a batch").expect("valid");
    assert_eq!(first.header().base_offset, 1);
}

/// Each partition has one block, which takes three fetches. The memory cache is too small to hide a repeated GET.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_of_any_width_fetches_each_byte_from_the_bucket_once() {
    const TOPICS: [(&str, i32); 3] = [("narrow", 12), ("wide", 64), ("widest", 300)];
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let url = format!("file://{}", world.path("bucket").display());
    let restart = async |world: &mut World| {
        kill_gateways(world);
        let change = |config: &mut Config| {
            let objects = &mut config.objects;
            (objects.url, objects.share_wait, objects.scrub_interval) =
                (url.clone(), Interval::secs(1), Interval::secs(0));
            (objects.cache.scan.memory, objects.cache.scan.read_ahead_total) = (ByteCount::mib(1), ByteCount::mib(32));
            config.read.replays_yield = false;
        };
        start(world, change).await
    };
    let mut kafka = restart(&mut world).await;
    for (topic, partitions) in TOPICS {
        kafka.create(topic, partitions, &[("local.retention.ms", "0")]).await;
        // Different sizes have different bytes, so a block does not compress.
        for bytes in [RECORD, RECORD + 1, RECORD + 2] {
            produce(&mut kafka, topic, 0..partitions, bytes).await;
        }
    }
    // A new leader closes the segment. The newest closed one stays on bookies, so a tiny one follows.
    let mut kafka = restart(&mut world).await;
    for (topic, partitions) in TOPICS {
        produce(&mut kafka, topic, 0..partitions, 1).await;
    }
    restart(&mut world).await;
    let is_offloaded = |(topic, partitions): (&str, i32)| {
        world.store.inspect(|state| {
            (0..partitions as u32).all(|index| {
                let record = state.partition_of(topic, index).expect("exists");
                let last = record.last.as_ref().filter(|last| last.end_offset == 4);
                last.is_some_and(|last| record.copies_from == last.n)
                    && state.chain(record.id).all(|row| row.object.is_some())
            })
        })
    };
    eventually(async || TOPICS.into_iter().all(is_offloaded)).await;

    let mut kafka = restart(&mut world).await;
    for (topic, partitions) in TOPICS {
        for index in 0..partitions {
            within(async { while kafka.offset(topic, index, -1).await.error_code != code::NONE {} }).await;
        }
        let counts = || {
            ["esker_store_read_bytes_total", "esker_store_requests_total{operation=\"read\""]
                .map(|name| metric(&world, name))
        };
        let before = counts();
        let consumed = replay(&mut kafka, topic, partitions, 4, RECORD as i32 + 1_000).await;
        let [fetched, gets] = [0, 1].map(|at| counts()[at] - before[at]);
        println!("{partitions} partitions: {fetched} bytes in {gets} GETs for {consumed} bytes");
        assert!(fetched >= consumed * 99 / 100, "{topic}: only {fetched} of {consumed} bytes came from the bucket");
        assert!(fetched <= consumed * 115 / 100, "{topic}: {fetched} bytes fetched for {consumed}");
        assert!(gets <= 4 * partitions as u64, "{topic}: {gets} GETs for two segments a partition");
    }
}
