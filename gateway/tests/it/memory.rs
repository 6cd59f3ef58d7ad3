//! Consumers that stall, and producers that wait, when the gateway's memory is short.

use esker_cache::testing::payload;
use esker_client::{Client, Reader, Record, Start};
use esker_gateway::Config;
use esker_kafka::{Request, fetch};
use esker_types::{ByteCount, Quorum};

use crate::consumers::eventually;
use crate::kafka_client::{Kafka, fetch_of};
use crate::kafka_replay::{metric, produce, replay, start};
use crate::world::{World, producer, read_all, within};

const GATEWAY: &str = "gateway-1";
/// The smallest budget for reads from bookies.
const BUDGET: u64 = 64 << 20;

/// The topic `t` with one record of each size, which only the bookie has.
async fn backlog(sizes: &[usize]) -> (World, Kafka) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let change = |config: &mut Config| {
        (config.objects.cache.scan.read_ahead_total, config.append.bookie_connections) = (ByteCount::mib(32), 3);
        config.kafka.write_timeout = esker_types::Interval::secs(600);
    };
    let mut kafka = start(&mut world, change).await;
    let largest = (sizes.iter().max().expect("not empty") + 1_000).to_string();
    kafka.create("t", 1, &[("max.message.bytes", &largest)]).await;
    for bytes in sizes {
        produce(&mut kafka, "t", 0..1, *bytes).await;
    }
    (world, kafka)
}

fn held(world: &World) -> u64 {
    let held = metric(world, "esker_gateway_accounted_bytes{part=\"bookie-reads\"}");
    assert!(held <= BUDGET, "{held} bytes");
    held
}

async fn verify(mut reader: Reader, sizes: &[usize]) {
    for bytes in sizes {
        let fetched = within(reader.next()).await.expect("a batch").expect("readable");
        let record = fetched.records().expect("decodes").next().expect("a record").expect("decodes");
        assert!(record.value.expect("a value")[..] == payload(*bytes, *bytes as u64, false)[..], "{}", record.offset);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_native_consumers_release_their_records_and_continue_within_the_frame() {
    let sizes = [5_000_000, 5_000_001];
    let (world, _kafka) = backlog(&sizes).await;
    let client: Client = world.client(&[GATEWAY]).await;
    let mut stalled = Vec::new();
    for _ in 0..24 {
        let mut reader = client.reader("t", 0, Start::Earliest);
        reader.open().await.expect("opens");
        stalled.push(reader);
    }
    let sent = || world.gateways[GATEWAY].counted("esker_gateway_read_bytes") / 5_000_000;
    eventually(async || (held(&world), sent()).1 == 24).await;
    verify(client.reader("t", 0, Start::Earliest), &sizes).await;
    for reader in stalled {
        verify(reader, &sizes).await;
    }
    assert_eq!(sent(), 2 * 25, "no stream was reopened");
    eventually(async || held(&world) == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kafka_consumers_that_stall_on_large_batches_give_way() {
    let (world, mut kafka) = backlog(&[30 << 20]).await;
    let mut stalled = Vec::new();
    for _ in 0..3 {
        let mut consumer = Kafka::connect(&world, GATEWAY).await;
        let request = fetch::Request { max_wait_ms: 29_000, ..fetch_of("t", &[(0, 0)], 1 << 20) };
        consumer.send(11, &Request::Fetch(request)).await;
        stalled.push(consumer);
    }
    let sent = || world.gateways[GATEWAY].counted("esker_gateway_read_bytes") >> 20;
    eventually(async || (held(&world), sent()).1 == 90).await;
    within(replay(&mut kafka, "t", 1, 1, 1 << 20)).await;
    drop(stalled);
    eventually(async || held(&world) == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_in_flight_and_seeks_find_every_entry_however_sizes_vary() {
    let mut rng = esker_types::random::Rng::new(1);
    let sizes: Vec<usize> =
        (0..160).map(|at| 1 + rng.below(if at / 20 % 2 == 0 { 100_000 } else { 900_000 }) as usize).collect();
    let (world, mut kafka) = backlog(&sizes).await;
    replay(&mut kafka, "t", 1, 160, 8 << 20).await;
    let client = world.client(&[GATEWAY]).await;
    for from in [0, 1, 79, 158] {
        verify(client.reader("t", 0, Start::Offset(from as i64)), &sizes[from..]).await;
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_memory_pressure_waiting_batches_return_to_the_producer_and_are_stored_once() {
    let _ballast = std::hint::black_box(vec![1u8; 128 << 20]);
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let change = |config: &mut Config| {
        config.memory_limit = ByteCount::mib(128);
        (config.append.partition_inflight, config.append.total_inflight) = (ByteCount::mib(8), ByteCount::mib(8));
    };
    start(&mut world, change).await.create("t", 12, &[]).await;
    let client = world.client(&[GATEWAY]).await;
    let values: Vec<String> = (0..3).map(|number| number.to_string().repeat(900_000)).collect();
    let send = async |partition| {
        let (producer, mut deliveries) = (producer(&client), Vec::new());
        for value in &values {
            deliveries.push(producer.send("t", Some(partition), Record::value(value.clone())).await.expect("buffered"));
        }
        for delivery in deliveries {
            delivery.await.expect("stored");
        }
    };
    world.bookies[&1].hold(true);
    let release = async {
        eventually(async || world.gateways[GATEWAY].counted("esker_gateway_memory_rejected_batches") > 0).await;
        world.bookies[&1].hold(false);
    };
    tokio::join!(release, within(futures_util::future::join_all((0..12).map(send))));
    for partition in 0..12 {
        assert!(read_all(&client, "t", partition).await == values, "partition {partition}");
    }
}
