//! The Rust client's `Consumer`, and gateways with several addresses.

use std::collections::BTreeSet;

use esker_client::{
    Client, Consumer, ConsumerConfig, ConsumerError, ConsumerEvent, ErrorCode, Start, TopicPartition, TransactionConfig,
};
use esker_types::{Interval, Quorum};
use futures_util::StreamExt;

use crate::consumers::eventually;
use crate::world::{World, producer, read_all, send, within};

const TOPIC: &str = "orders";
const GROUP: &str = "billing";

/// Ten records in each partition.
async fn filled(partitions: u32) -> (World, Client) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world
        .start_gateway_with("gateway-1", |config| config.groups.consumer_heartbeat_interval = Interval::millis(50))
        .await;
    let client = world.client(&["gateway-1"]).await;
    client.admin().create_topic(TOPIC, partitions, &[]).await.expect("created");
    let producer = producer(&client);
    for partition in 0..partitions {
        within(send(&producer, TOPIC, partition, 0..10)).await;
    }
    (world, client)
}

fn join(client: &Client, change: impl FnOnce(&mut ConsumerConfig)) -> Consumer {
    let mut config = ConsumerConfig::new(GROUP, [TOPIC]);
    change(&mut config);
    client.consumer(config).expect("valid")
}

async fn next(consumer: &mut Consumer) -> (u32, i64) {
    let read = within(consumer.next_record()).await.expect("more").expect("readable");
    (read.partition.index, read.record.offset)
}

async fn event(consumer: &mut Consumer) -> ConsumerEvent {
    loop {
        match within(consumer.next()).await.expect("more").expect("no error") {
            ConsumerEvent::Retrying(_) => {}
            event => return event,
        }
    }
}

async fn committed(client: &Client) -> Vec<i64> {
    client.admin().describe_group(GROUP).await.expect("exists").offsets.iter().map(|at| at.offset).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_is_committed_only_after_the_next_one_is_requested() {
    let (_world, client) = filled(1).await;
    let mut consumer = join(&client, |_| {});
    for offset in 0..4 {
        assert_eq!(next(&mut consumer).await, (0, offset));
    }
    eventually(async || committed(&client).await == [3]).await;
    consumer.close().await.expect("left");
    assert_eq!(committed(&client).await, [4]);

    let admin = client.admin();
    let lag = admin.group_lag(&admin.describe_group(GROUP).await.expect("exists")).await.expect("measured");
    assert_eq!(lag.iter().map(|partition| partition.lag()).collect::<Vec<_>>(), [Some(6)]);
    let plan = admin.plan_offset_reset(GROUP, Start::Offset(8), &[]).await.expect("planned");
    admin.apply_offset_reset(GROUP, &plan.moves).await.expect("reset");
    let rest = join(&client, |config| config.stop_at_end = true).filter_map(async |event| match event {
        Ok(ConsumerEvent::Record(read)) => Some(read.record.offset),
        _ => None,
    });
    assert_eq!(within(rest.collect::<Vec<_>>()).await, [8, 9]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebalance_repeats_and_skips_no_record() {
    let (_world, client) = filled(4).await;
    let (mut first, mut seen) = (join(&client, |_| {}), BTreeSet::new());
    while seen.len() < 40 {
        assert!(seen.insert(next(&mut first).await));
    }
    let mut second = join(&client, |_| {});
    let ConsumerEvent::Revoking(revoked) = event(&mut first).await else { panic!("another event") };
    assert_eq!((revoked.len(), first.assignment().count()), (2, 4), "they stay until the next call");
    let producer = producer(&client);
    for partition in 0..4 {
        within(send(&producer, TOPIC, partition, 10..11)).await;
    }
    let kept = [next(&mut first).await, next(&mut first).await];
    assert_eq!(event(&mut second).await, ConsumerEvent::Assigned(revoked));
    let taken = [next(&mut second).await, next(&mut second).await];
    assert_eq!(kept.into_iter().chain(taken).collect::<BTreeSet<_>>(), (0..4).map(|index| (index, 10)).collect());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seek_discards_what_was_read_ahead_and_deleted_records_are_reported() {
    let (_world, client) = filled(1).await;
    let (mut consumer, partition) = (join(&client, |_| {}), TopicPartition::new(TOPIC, 0));
    assert_eq!(consumer.seek(&partition, Start::Latest), Err(ConsumerError::NotAssigned(partition.clone())));
    assert_eq!(next(&mut consumer).await, (0, 0));
    consumer.seek(&partition, Start::Offset(7)).expect("assigned");
    assert_eq!((next(&mut consumer).await, consumer.position(&partition)), ((0, 7), Some(8)));

    client.admin().delete_records(TOPIC, 0, Some(5)).await.expect("deleted");
    eventually(async || client.admin().list_offsets(TOPIC, 0, Start::Earliest).await.expect("listed").offset == 5)
        .await;
    consumer.seek(&partition, Start::Offset(2)).expect("assigned");
    assert_eq!(event(&mut consumer).await, ConsumerEvent::Skipped { partition: partition.clone(), offsets: 2..5 });
    assert_eq!(next(&mut consumer).await, (0, 5));

    consumer.seek(&partition, Start::Offset(99)).expect("assigned");
    assert!(matches!(within(consumer.next_record()).await, Some(Err(ConsumerError::Read { .. }))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_stops_polling_loses_its_partitions() {
    let (_world, client) = filled(1).await;
    let mut stuck =
        join(&client, |config| (config.max_poll_interval, config.auto_commit) = (Interval::secs(1).0, false));
    assert_eq!(next(&mut stuck).await, (0, 0));
    let mut other = join(&client, |_| {});
    assert_eq!(next(&mut other).await, (0, 0));
    assert_eq!(stuck.commit().await, Err(ConsumerError::NotMember));
    loop {
        match event(&mut stuck).await {
            ConsumerEvent::Lost(_) => break,
            ConsumerEvent::Revoking(_) => {}
            event => panic!("{event:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_member_waits_for_offsets_in_an_open_transaction() {
    let (_world, client) = filled(1).await;
    let mut producer = within(client.transactional_producer("app", TransactionConfig::default())).await.expect("ready");
    let mut first = join(&client, |config| config.auto_commit = false);
    assert_eq!([next(&mut first).await, next(&mut first).await], [(0, 0), (0, 1)]);
    let mut transaction = producer.begin().await.expect("open");
    first.commit_in(&mut transaction).await.expect("added");
    first.close().await.expect("left");

    let mut second = join(&client, |_| {});
    // It must still be waiting after the coordinator has assigned the partition.
    let has_partition = async || {
        let members = client.admin().describe_group(GROUP).await.expect("exists").members;
        members.iter().any(|member| member.assigned_count == 1)
    };
    eventually(has_partition).await;
    within(transaction.commit()).await.expect("committed");
    assert_eq!(next(&mut second).await, (0, 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_of_the_group_ends_the_stream() {
    let (mut world, _) = filled(1).await;
    world.kill_gateway("gateway-1").await;
    world.start_gateway_with("gateway-2", |config| config.quic.rights = esker_gateway::Rights::Rules).await;
    let mut consumer = join(&world.client(&["gateway-2"]).await, |_| {});
    let Some(Err(ConsumerError::Client(error))) = within(consumer.next_record()).await else { panic!("no error") };
    assert_eq!(error.code(), Some(ErrorCode::NotAuthorized));
    assert_eq!(within(consumer.next_record()).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_advertised_address_is_tried() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").expect("a port");
    let silent = silent.local_addr().expect("bound").to_string();
    // Below the range from which the system assigns ports, so that no other test can take it meanwhile.
    let free = (20_000..30_000).find_map(|port| std::net::UdpSocket::bind(("127.0.0.1", port)).ok()?.local_addr().ok());
    let address = free.expect("a free port").to_string();
    let change = |config: &mut esker_gateway::Config| {
        (config.quic.listen, config.quic.advertised) = (address.clone(), vec![silent.clone(), address.clone()]);
    };
    world.start_gateway_with("gateway-1", change).await;
    let client = world.client(&["gateway-1"]).await;
    client.admin().create_topic(TOPIC, 1, &[]).await.expect("created");
    within(send(&producer(&client), TOPIC, 0, 0..1)).await;
    assert_eq!(read_all(&client, TOPIC, 0).await, ["record 0"]);

    let mut config = world.client_config(&["gateway-1"]);
    (config.servers, config.connect_timeout) = (vec![silent], Interval::millis(100).0);
    let error = Client::connect(config).await.expect_err("nothing answers");
    assert!(error.to_string().contains("blocks UDP"), "{error}");
}
