//! Byte quotas hold whatever the fetch size and the number of partitions. The rates are so low that no debt is paid off while a
//! test runs.

use std::time::Duration;

use esker_client::native::{QuotaInfo, QuotaRate};
use esker_client::{Admin, Record, Start};
use esker_kafka::fetch;
use esker_types::Quorum;
use esker_wire::batch::Compression;
use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::kafka_client::{Kafka, batch, fetch_of, values};
use crate::world::{World, producer, within};

const PARTITIONS: i32 = 4;

/// Each partition holds one batch of about 10 kB.
async fn filled() -> (World, Admin) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.start_gateway_with("gateway-1", |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("t", PARTITIONS, &[]).await;
    for partition in 0..PARTITIONS {
        let records = batch(Compression::None, 1, &[&"x".repeat(10_000)], None).bytes().clone();
        assert_eq!(kafka.produce(9, "t", partition, records).await.error_code, 0);
    }
    let admin = world.client(&["gateway-1"]).await.admin();
    (world, admin)
}

/// For every client id.
async fn set_quota(admin: &Admin, key: &str, rate: Option<f64>) {
    let rates = vec![QuotaRate { key: key.to_owned(), rate }];
    admin.alter_quota(QuotaInfo { client: Some(String::new()), rates, ..QuotaInfo::default() }).await.expect("set");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_shrinks_to_the_quota_and_is_empty_while_the_client_is_in_debt() {
    let (world, admin) = filled().await;
    let all: Vec<(i32, i64)> = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
    // A new connection each time, because a throttled one is not read.
    let fetch = async |client: &str, partition_max_bytes| {
        let mut kafka = Kafka::connect(&world, "gateway-1").await;
        kafka.client = client.to_owned();
        let response = kafka.fetch(11, fetch_of("t", &all, partition_max_bytes)).await;
        let partitions: &[fetch::Partition] = &response.responses[0].partitions;
        assert!(partitions.len() == all.len() && partitions.iter().all(|partition| partition.error_code == 0));
        (partitions.iter().map(|partition| values(&partition.records).len()).sum::<usize>(), response.throttle_time_ms)
    };
    set_quota(&admin, "consumer_byte_rate", Some(25_000.0)).await;
    assert_eq!(fetch("fast", 1 << 20).await.0, 2, "one second of the quota");
    set_quota(&admin, "consumer_byte_rate", Some(10.0)).await;
    for (client, partition_max_bytes) in [("large", 1 << 20), ("small", 1)] {
        assert_eq!(fetch(client, partition_max_bytes).await, (1, 10_000), "{client}: the whole first batch counts");
        assert_eq!(fetch(client, partition_max_bytes).await, (0, 10_000), "{client}");
    }
    set_quota(&admin, "consumer_byte_rate", Some(1e12)).await;
    assert_eq!(fetch("large", 1 << 20).await.0, 4, "a raised quota applies to the debt");
}

/// One completes, and the others only after the quota is removed.
async fn only_one_passes(admin: &Admin, key: &str, mut work: FuturesUnordered<impl Future<Output = ()>>) {
    within(work.next()).await;
    assert!(tokio::time::timeout(Duration::from_millis(500), work.next()).await.is_err(), "{key} is exceeded");
    set_quota(admin, key, None).await;
    within(work.count()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn native_streams_share_the_consumer_quota() {
    let (world, admin) = filled().await;
    set_quota(&admin, "consumer_byte_rate", Some(10.0)).await;
    let client = world.client(&["gateway-1"]).await;
    let read = async |partition: i32| {
        client.reader("t", partition as u32, Start::Earliest).next().await.expect("a batch").expect("readable");
    };
    only_one_passes(&admin, "consumer_byte_rate", (0..PARTITIONS).map(read).collect()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn native_streams_share_the_producer_quota() {
    let (world, admin) = filled().await;
    set_quota(&admin, "producer_byte_rate", Some(0.1)).await;
    let producer = producer(&world.client(&["gateway-1"]).await);
    let send = async |partition: i32| {
        let delivery = producer.send("t", Some(partition as u32), Record::value("x")).await.expect("buffered");
        delivery.await.expect("stored");
    };
    only_one_passes(&admin, "producer_byte_rate", (0..PARTITIONS).map(send).collect()).await;
}
