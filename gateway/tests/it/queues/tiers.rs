//! Backlogs in the bucket, compaction, transactions, retention and restores.

use esker_cache::recover::Options;
use esker_cache::store::StoreMetrics;
use esker_cache::{Store, StoreConfig};
use esker_cache_core::backup::BackupName;
use esker_cache_core::groups::CopyName;
use esker_client::{Record, Start, TransactionConfig};
use esker_metadata_core::{PartitionInfo, State, encode_snapshot, restore_commands};
use esker_types::{BookieId, InstanceId, Member};

use super::*;
use crate::bookie::Disk;
use crate::consumers::{kill_gateways, native_values, roll};
use crate::world::{numbered, producer};

async fn start(configs: &[(&str, &str)]) -> (World, Client, String, tempfile::TempDir) {
    let bucket = tempfile::tempdir().expect("a temporary directory");
    let url = format!("file://{}", bucket.path().display());
    let mut world = World::new(1, SINGLE).await;
    let client = start_gateways(&mut world, &url).await;
    client.admin().create_topic(TOPIC, 1, configs).await.expect("created");
    (world, client, url, bucket)
}

fn partition(world: &World) -> PartitionInfo {
    world.store.inspect(|state| state.partition_info(state.partition_of(TOPIC, 0)?.id)).expect("the topic exists")
}

/// Loses every node, and restores the cluster from the bucket.
async fn restore(mut world: World, url: &str) -> (World, Client) {
    eventually(async || partition(&world).chain.iter().all(|row| row.object.is_some())).await;
    kill_gateways(&mut world);
    let store = Store::open(url, StoreConfig::default(), StoreMetrics::default()).expect("opens");
    let (revision, bytes) = world.store.inspect(|state: &State| (state.revision(), encode_snapshot(state)));
    store.put_backup(&BackupName { incarnation: 0, revision, node: 1 }, bytes.into()).await.expect("written");
    let plan = store.plan_recovery(&Options { backup: None, incarnation: 1, quorum: None }).await.expect("planned");
    let mut world = World::without_nodes(restore_commands(&plan.state));
    world.disks.push(Disk::new(Member { bookie: BookieId(1), instance: InstanceId([101; 16]) }));
    world.start_bookie(1).await;
    let client = start_gateways(&mut world, url).await;
    (world, client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_backup_a_restored_subscription_reads_the_bucket_from_its_start() {
    let (world, client, url, bucket) = start(&[]).await;
    produce(&client, 0..3).await;
    create(&client, Start::Latest, &[]).await;
    let mut transactional =
        within(client.transactional_producer("a", TransactionConfig::default())).await.expect("initialized");
    for round in 0..3 {
        let transaction = transactional.begin().await.expect("open");
        let delivery = transaction.send(TOPIC, Some(0), Record::value("aborted")).await.expect("queued");
        within(delivery).await.expect("stored");
        produce(&client, 3 + round * 10..13 + round * 10).await;
        within(transaction.abort()).await.expect("aborted");
        roll(&world, &client, TOPIC).await;
    }
    eventually(async || partition(&world).chain.iter().all(|row| row.object.is_some())).await;
    let state = world.store.inspect(|state| state.state_topics().next().expect("a state topic").partitions[0]);
    let mut world = world;
    kill_gateways(&mut world);
    let _ = std::fs::remove_dir_all(bucket.path().join(format!("groups/{state}")));

    let (_world, client) = restore(world, &url).await;
    produce(&client, 33..35).await;
    assert_eq!(consume(&mut subscribe(&client).await, 32).await, numbered(3..35));
    all_acked(&client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_subscription_continues_from_its_backup() {
    let (world, client, url, bucket) = start(&[]).await;
    create(&client, Start::Earliest, &[]).await;
    produce(&client, 0..10).await;
    roll(&world, &client, TOPIC).await;
    let state = world.store.inspect(|state| state.state_topics().next().expect("a state topic").partitions[0]);
    let directory = bucket.path().join(format!("groups/{state}"));
    // A backup that has a new subscription also has all earlier acks.
    let back_up = async |marker: &str| {
        within(client.admin().create_subscription(TOPIC, marker, Start::Latest, &[])).await.expect("created");
        let has_marker = |file: std::fs::DirEntry| {
            let is_complete = format!("groups/{state}/{}", file.file_name().display()).parse::<CopyName>().is_ok();
            is_complete && String::from_utf8_lossy(&std::fs::read(file.path()).unwrap_or_default()).contains(marker)
        };
        eventually(async || std::fs::read_dir(&directory).into_iter().flatten().flatten().any(has_marker)).await;
    };
    back_up("before the acks").await;
    let mut subscriber = subscribe(&client).await;
    let unacked = next(&mut subscriber).await;
    assert_eq!(consume(&mut subscriber, 6).await, numbered(1..7));
    within(unacked.release()).await.expect("released");
    within(subscriber.close()).await.expect("closed");
    back_up("after the acks").await;

    let (_world, client) = restore(world, &url).await;
    eventually(async || {
        let status = client.admin().subscription_status(TOPIC, NAME).await;
        status.is_ok_and(|partitions| partitions[0].backlog == 4)
    })
    .await;
    assert_eq!(consume(&mut subscribe(&client).await, 4).await, [numbered(0..1), numbered(7..10)].concat());
    all_acked(&client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_in_the_bucket_stops_at_the_oldest_unacked_record() {
    let (world, client, _, _bucket) = start(&[]).await;
    create(&client, Start::Earliest, &[]).await;
    for round in 0..3 {
        produce(&client, round * 10..round * 10 + 10).await;
        roll(&world, &client, TOPIC).await;
    }
    eventually(async || partition(&world).record.folded_to() >= 2).await;
    let mut subscriber = subscribe(&client).await;
    assert_eq!(consume(&mut subscriber, 13).await, numbered(0..13));
    within(subscriber.close()).await.expect("closed");
    client.admin().alter_topic(TOPIC, 0, &[("retention.ms", "1")], &[]).await.expect("altered");
    eventually(async || partition(&world).record.log_start >= 13).await;
    assert_eq!(partition(&world).record.log_start, 13);

    roll(&world, &client, TOPIC).await;
    assert_eq!(consume(&mut subscribe(&client).await, 17).await, numbered(13..30));
    eventually(async || partition(&world).record.log_start >= 20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_that_compaction_removes_count_as_acked() {
    let (world, client, _, _bucket) = start(&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]).await;
    create(&client, Start::Earliest, &[("esker.mode", "key")]).await;
    let producer = producer(&client);
    for number in 0..12 {
        let record = Record::key_value(format!("key {}", number % 3), format!("record {number}"));
        within(producer.send(TOPIC, Some(0), record).await.expect("queued")).await.expect("stored");
        if number % 6 == 5 {
            roll(&world, &client, TOPIC).await;
        }
    }
    eventually(async || native_values(&client, TOPIC).await.is_ok_and(|values| values.len() < 12)).await;
    let (mut subscriber, mut values) = (subscribe(&client).await, Vec::new());
    while !numbered(9..12).iter().all(|last| values.contains(last)) {
        values.extend(consume(&mut subscriber, 1).await);
    }
    assert!(values.len() < 12, "{values:?}");
    all_acked(&client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_on_bookies_is_read_once() {
    let mut world = World::new(1, SINGLE).await;
    let client = start_gateways(&mut world, "").await;
    client.admin().create_topic(TOPIC, 1, &[]).await.expect("created");
    create(&client, Start::Earliest, &[]).await;
    // Several batches share an entry, so that the machine's reads end inside entries.
    let producers: Vec<_> = (0..8).map(|_| producer(&client)).collect();
    for _ in 0..40 {
        let mut deliveries = Vec::new();
        for producer in &producers {
            deliveries.push(producer.send(TOPIC, Some(0), Record::value(vec![b'x'; 30_000])).await.expect("queued"));
        }
        for delivery in deliveries {
            within(delivery).await.expect("stored");
        }
    }
    roll(&world, &client, TOPIC).await;
    // Bytes, because the number of requests depends on how deep the read-ahead becomes.
    let reads = || world.disks[0].bytes_read();
    let before = reads();
    native_values(&client, TOPIC).await.expect("readable");
    let (of_a_reader, before) = (reads() - before, reads());
    consume(&mut subscribe(&client).await, 320).await;
    assert!((9_600_000..9_700_000).contains(&of_a_reader), "{of_a_reader} bytes");
    assert!(reads() - before <= of_a_reader, "{} bytes, and {of_a_reader} by a plain reader", reads() - before);
}
