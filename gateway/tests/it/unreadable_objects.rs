//! Objects and manifest pages that are missing or corrupt: consumers get an error, the operator a condition and a way out.

use std::ops::Range;
use std::path::PathBuf;

use esker_client::{Client, ErrorCode, ReadError, Record};
use esker_kafka::code;
use esker_metadata_core::PartitionRecord;
use esker_types::Quorum;
use esker_types::units::{ByteCount, Interval};

use crate::consumers::{eventually, kafka_values, kill_gateways, leader, native_values, roll};
use crate::world::{World, numbered, producer, send, within};

const TOPIC: &str = "old";
const GATEWAYS: [&str; 2] = ["gateway-1", "gateway-2"];

/// With empty caches.
async fn restart(world: &mut World, scrubs: bool) -> Client {
    kill_gateways(world);
    let url = format!("file://{}", world.path("bucket").display());
    for name in GATEWAYS {
        let change = |config: &mut esker_gateway::Config| {
            config.objects.url = url.clone();
            config.objects.share_wait = Interval::secs(0);
            config.objects.fold_segments = 1;
            config.objects.scrub_interval = Interval::millis(if scrubs { 20 } else { 0 });
            config.objects.scrub_rate = ByteCount::mib(100);
            config.kafka.listen = "127.0.0.1:0".to_owned();
        };
        world.start_gateway_with(name, change).await;
    }
    world.client(&GATEWAYS).await
}

fn record(world: &World) -> PartitionRecord {
    world
        .store
        .inspect(|state| state.partition_of(TOPIC, 0).map(|record| PartitionRecord::clone(record)))
        .expect("exists")
}

/// Waits until every segment is in the manifest and only the last is on bookies.
async fn settled(world: &World) {
    let is_settled = |record: PartitionRecord| {
        let rows = world.store.inspect(|state| state.chain(record.id).count());
        rows == 1 && record.last.as_ref().is_some_and(|last| record.folded_to() == last.n)
    };
    eventually(async || is_settled(record(world))).await;
}

/// Four segments of ten records.
async fn history() -> (World, Client) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let client = restart(&mut world, false).await;
    client.admin().create_topic(TOPIC, 1, &[("local.retention.ms", "0")]).await.expect("created");
    for from in [0, 10, 20, 30] {
        within(send(&producer(&client), TOPIC, 0, from..from + 10)).await;
        roll(&world, &client, TOPIC).await;
    }
    settled(&world).await;
    // If a partition moves during an upload, both leaders write an object. The tests need one object for each segment.
    let client = restart(&mut world, false).await;
    for segment in 0..4 {
        let object = file(&world, &object_of(&client, segment).await);
        let uploads = std::fs::read_dir(object.parent().expect("the segment's directory")).expect("exists");
        for other in uploads.map(|entry| entry.expect("listed").path()).filter(|path| *path != object) {
            std::fs::remove_file(other).expect("exists");
        }
    }
    (world, client)
}

async fn object_of(client: &Client, segment: usize) -> String {
    client.admin().list_segments(TOPIC, Some(0)).await.expect("listed").remove(segment).object
}

fn file(world: &World, key: &str) -> PathBuf {
    world.path("bucket").join(key)
}

fn corrupt(world: &World, key: &str, at: usize) {
    let mut bytes = std::fs::read(file(world, key)).expect("exists");
    bytes[at] ^= 1;
    std::fs::write(file(world, key), bytes).expect("written");
}

async fn conditions(client: &Client) -> Vec<String> {
    let all = client.admin().check().await.expect("checked").conditions.into_iter();
    all.filter(|condition| condition.code == "object-unreadable").map(|condition| condition.to_string()).collect()
}

fn store_requests(world: &World) -> u64 {
    let metrics: String = world.gateways.values().map(|gateway| gateway.metrics()).collect();
    let requests = metrics.lines().filter(|line| line.starts_with("esker_store_requests_total"));
    requests.map(|line| line.rsplit(' ').next().and_then(|count| count.parse::<u64>().ok()).expect("a count")).sum()
}

/// Both APIs report the object; after the declaration both read everything else.
async fn reported_then_declared_lost(world: &mut World, object: &str, lost: Range<u32>) {
    let client = restart(world, false).await;
    let (from, to) = (i64::from(lost.start), i64::from(lost.end));
    let mut kafka = leader(world, TOPIC).await;
    let Err(ReadError::Refused(error)) = native_values(&client, TOPIC).await else { panic!("no error") };
    assert_eq!((error.code, error.range), (Some(ErrorCode::CorruptBatch), (from, to)), "{error}");
    let command = format!("esker bucket declare-lost old/0 --from {from} --to {to}");
    assert!(error.message.contains(object) && error.message.contains(&command), "{error}");
    let before = store_requests(world);
    for _ in 0..200 {
        assert_eq!(kafka.fetch_one(TOPIC, 0, from).await.error_code, code::CORRUPT_MESSAGE);
    }
    let requests = store_requests(world) - before;
    assert!(before > 0 && requests < 50, "200 fetches caused {requests} requests");
    eventually(async || conditions(&client).await.iter().any(|condition| condition.contains(object))).await;

    let found = client.admin().find_unreadable(TOPIC, 0, 0..i64::MAX).await.expect("checked");
    assert_eq!(found.iter().map(|it| (it.from, it.to, it.object.as_str())).collect::<Vec<_>>(), [(from, to, object)]);
    assert!(record(world).lost.is_empty(), "a check changes nothing");
    assert_eq!(client.admin().declare_lost(TOPIC, 0, 0..i64::MAX).await.expect("declared"), found);
    let rest = [numbered(0..lost.start), numbered(lost.end..40)].concat();
    assert_eq!(kafka_values(&mut kafka, TOPIC, true).await, rest);
    assert_eq!(native_values(&client, TOPIC).await.expect("readable"), rest);
    eventually(async || conditions(&client).await.is_empty()).await;

    // Lookups by time and the offload continue.
    let client = restart(world, false).await;
    let found = leader(world, TOPIC).await.offset(TOPIC, 0, 1).await;
    assert_eq!((found.error_code, found.offset), (code::NONE, if from == 0 { to } else { 0 }));
    within(send(&producer(&client), TOPIC, 0, 40..50)).await;
    roll(world, &client, TOPIC).await;
    settled(world).await;
    let client = restart(world, false).await;
    assert_eq!(native_values(&client, TOPIC).await.expect("readable"), [rest, numbered(40..50)].concat());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_object() {
    let (mut world, client) = history().await;
    let object = object_of(&client, 1).await;
    std::fs::remove_file(file(&world, &object)).expect("exists");
    reported_then_declared_lost(&mut world, &object, 10..20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_object() {
    let (mut world, client) = history().await;
    let object = object_of(&client, 2).await;
    corrupt(&world, &object, 100);
    reported_then_declared_lost(&mut world, &object, 20..30).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_root_page() {
    let (mut world, _) = history().await;
    let page = record(&world).root.expect("folded").key.to_string();
    corrupt(&world, &page, 20);
    rebuilt(&mut world, numbered(0..40)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_leaf_page() {
    let (mut world, _) = history().await;
    // The only leaf is written right before the root.
    let root = record(&world).root.expect("folded").key;
    let page = esker_types::PageKey { seq: root.seq - 1, ..root }.to_string();
    std::fs::remove_file(file(&world, &page)).expect("exists");
    let client = restart(&mut world, false).await;
    assert_eq!(client.admin().declare_lost(TOPIC, 0, 0..i64::MAX).await.expect("checked"), []);
    rebuilt(&mut world, numbered(0..40)).await;
}

/// Consumers get no error, and the offload continues.
async fn rebuilt(world: &mut World, values: Vec<String>) {
    let client = restart(world, false).await;
    assert_eq!(native_values(&client, TOPIC).await.expect("readable"), values);
    eventually(async || conditions(&client).await.is_empty()).await;
    within(send(&producer(&client), TOPIC, 0, 40..50)).await;
    roll(world, &client, TOPIC).await;
    settled(world).await;
    let client = restart(world, false).await;
    assert_eq!(native_values(&client, TOPIC).await.expect("readable"), [values, numbered(40..50)].concat());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_page_and_a_missing_object_lose_only_that_object() {
    let (mut world, client) = history().await;
    for key in [object_of(&client, 1).await, record(&world).root.expect("folded").key.to_string()] {
        std::fs::remove_file(file(&world, &key)).expect("exists");
    }
    let client = restart(&mut world, false).await;
    let Err(ReadError::Refused(error)) = native_values(&client, TOPIC).await else { panic!("no error") };
    assert!(error.message.contains("declare-lost"), "{error}");
    let declared = client.admin().declare_lost(TOPIC, 0, 0..i64::MAX).await.expect("declared");
    assert_eq!(declared.iter().map(|range| (range.from, range.to)).collect::<Vec<_>>(), [(10, 20)]);
    rebuilt(&mut world, [numbered(0..10), numbered(20..40)].concat()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_that_another_object_holds_are_not_declared_lost() {
    let (mut world, client) = history().await;
    client
        .admin()
        .alter_topic(TOPIC, 0, &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "1")], &[])
        .await
        .expect("altered");
    eventually(async || native_values(&client, TOPIC).await.expect("readable").is_empty()).await;
    // The originals are in their grace period.
    std::fs::remove_file(file(&world, &object_of(&client, 0).await)).expect("exists");
    let client = restart(&mut world, false).await;
    let error = client.admin().declare_lost(TOPIC, 0, 0..i64::MAX).await.expect_err("rejected");
    assert!(error.to_string().contains("the intact object") && record(&world).lost.is_empty(), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scrub_finds_damage_behind_the_cache_and_notices_the_repair() {
    let (mut world, _) = history().await;
    let client = restart(&mut world, true).await;
    assert_eq!(native_values(&client, TOPIC).await.expect("readable"), numbered(0..40));
    // Bookies still have the last segment.
    for segment in [0, 3] {
        let object = object_of(&client, segment).await;
        let intact = std::fs::read(file(&world, &object)).expect("exists");
        corrupt(&world, &object, 100);
        eventually(async || conditions(&client).await.iter().any(|condition| condition.contains(&object))).await;
        assert_eq!(client.admin().declare_lost(TOPIC, 0, 10..40).await.expect("checked"), []);
        std::fs::write(file(&world, &object), intact).expect("written");
        eventually(async || conditions(&client).await.is_empty()).await;
    }
    assert!(record(&world).lost.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_block_loses_only_its_own_records() {
    let (mut world, client) = history().await;
    let (producer, large) = (producer(&client), "x".repeat(600_000));
    for _ in 0..3 {
        let delivery = producer.send(TOPIC, Some(0), Record::value(large.clone())).await.expect("queued");
        within(delivery).await.expect("stored");
    }
    roll(&world, &client, TOPIC).await;
    within(send(&producer, TOPIC, 0, 43..44)).await;
    roll(&world, &client, TOPIC).await;
    settled(&world).await;
    corrupt(&world, &object_of(&client, 4).await, 100);
    let client = restart(&mut world, false).await;
    let declared = within(client.admin().declare_lost(TOPIC, 0, 0..i64::MAX)).await.expect("declared");
    assert_eq!(declared.iter().map(|range| (range.from, range.to)).collect::<Vec<_>>(), [(40, 41)]);
    let rest = [numbered(0..40), vec![large; 2], numbered(43..44)].concat();
    assert!(kafka_values(&mut leader(&world, TOPIC).await, TOPIC, false).await == rest);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compaction_continues_after_an_object_is_declared_lost() {
    let (mut world, client) = history().await;
    std::fs::remove_file(file(&world, &object_of(&client, 1).await)).expect("exists");
    let client = restart(&mut world, false).await;
    assert_eq!(within(client.admin().declare_lost(TOPIC, 0, 10..20)).await.expect("declared").len(), 1);
    let compact = [("cleanup.policy", "compact"), ("esker.records.undelete.ms", "0")];
    client.admin().alter_topic(TOPIC, 0, &compact, &[]).await.expect("altered");
    // Compaction removes records without a key, but not from the last segment.
    eventually(async || native_values(&client, TOPIC).await.expect("readable") == numbered(30..40)).await;
}
