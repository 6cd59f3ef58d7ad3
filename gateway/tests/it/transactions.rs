//! The native transactional producer.

use std::time::Duration;

use esker_client::native::CommittedOffset;
use esker_client::{Client, ErrorCode, Record, SendError, TransactionConfig, TransactionError, TransactionalProducer};
use esker_types::Quorum;

use crate::world::{World, read_all, within};

const TOPIC: &str = "accounts";
const GROUP: &str = "tellers";

async fn start() -> (World, Client) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.start_gateway("gateway-1").await;
    let client = world.client(&["gateway-1"]).await;
    client.admin().create_topic(TOPIC, 2, &[]).await.expect("created");
    (world, client)
}

async fn teller(client: &Client) -> TransactionalProducer {
    within(client.transactional_producer("teller", TransactionConfig::default())).await.expect("the id is ours")
}

/// The same record for both partitions.
async fn write_both(producer: &mut TransactionalProducer, value: &str) -> Result<(), TransactionError> {
    let transaction = producer.begin().await?;
    for partition in 0..2 {
        drop(transaction.send(TOPIC, Some(partition), Record::value(value.to_owned())).await);
    }
    transaction.commit().await
}

/// What readers of committed records find. Whoever comes right behind a commit may still find it undecided.
async fn comes_to(client: &Client, partition: u32, expected: &[&str]) {
    let settled = async {
        while read_all(client, TOPIC, partition).await != expected {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    within(settled).await;
}

fn offset(offset: i64) -> Vec<CommittedOffset> {
    let (topic, metadata) = (TOPIC.to_owned(), String::new());
    vec![CommittedOffset { topic, partition: 0, offset, leader_epoch: -1, metadata }]
}

async fn committed(client: &Client) -> Option<i64> {
    match client.admin().describe_group(GROUP).await {
        Ok(group) => group.offsets.first().map(|at| at.offset),
        Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => None,
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_and_offsets_count_together_or_not_at_all() {
    let (_world, client) = start().await;
    let mut producer = teller(&client).await;
    within(write_both(&mut producer, "one")).await.expect("committed");

    let mut transaction = producer.begin().await.expect("open");
    transaction.send(TOPIC, Some(0), Record::value("taken back")).await.expect("sent").await.expect("stored");
    transaction.commit_offsets_of(GROUP, offset(7)).await.expect("pending");
    within(transaction.abort()).await.expect("taken back");
    assert_eq!(committed(&client).await, None);

    // One that is dropped.
    let transaction = producer.begin().await.expect("open");
    transaction.send(TOPIC, Some(1), Record::value("dropped")).await.expect("sent").await.expect("stored");
    drop(transaction);

    let mut transaction = producer.begin().await.expect("open");
    transaction.send(TOPIC, Some(0), Record::value("two")).await.expect("sent").await.expect("stored");
    transaction.commit_offsets_of(GROUP, offset(9)).await.expect("pending");
    within(transaction.commit()).await.expect("committed");
    comes_to(&client, 0, &["one", "two"]).await;
    comes_to(&client, 1, &["one"]).await;
    assert_eq!(committed(&client).await, Some(9));

    // Without anything in it.
    producer.begin().await.expect("open").commit().await.expect("nothing to do");
    within(write_both(&mut producer, "three")).await.expect("committed");
    comes_to(&client, 1, &["one", "three"]).await;
    producer.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_is_refused_takes_its_transaction_along_and_only_that() {
    let (_world, client) = start().await;
    client.admin().create_topic("keyed", 1, &[("cleanup.policy", "compact")]).await.expect("created");
    let mut producer = teller(&client).await;
    let transaction = producer.begin().await.expect("open");
    drop(transaction.send(TOPIC, Some(0), Record::value("good")).await.expect("sent"));
    drop(transaction.send("keyed", Some(0), Record::value("without a key")).await.expect("sent"));
    let error = within(transaction.commit()).await.expect_err("taken back");
    let TransactionError::TakenBack(SendError::Refused(reason)) = &error else { panic!("{error:?}") };
    assert!(reason.message.contains("no key"), "{error}");
    within(write_both(&mut producer, "next")).await.expect("committed");
    comes_to(&client, 0, &["next"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_takes_the_id_over_shuts_out_the_one_before() {
    let (_world, client) = start().await;
    let mut old = teller(&client).await;
    let transaction = old.begin().await.expect("open");
    transaction.send(TOPIC, Some(0), Record::value("old")).await.expect("sent").await.expect("stored");

    let mut new = teller(&client).await;
    within(write_both(&mut new, "new")).await.expect("committed");
    let refused = within(transaction.commit()).await;
    assert!(matches!(refused, Err(TransactionError::Fenced(_))), "{refused:?}");
    assert!(matches!(old.begin().await, Err(TransactionError::Fenced(_))));
    comes_to(&client, 0, &["new"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_returns_to_a_client_whose_connection_is_older() {
    let (world, older) = start().await;
    let newer = world.client(&["gateway-1"]).await;
    let mut fenced = teller(&newer).await;
    let transaction = fenced.begin().await.expect("open");
    transaction.send(TOPIC, Some(0), Record::value("fenced")).await.expect("sent").await.expect("stored");

    let mut current = teller(&older).await;
    let rejected = within(transaction.commit()).await;
    assert!(matches!(rejected, Err(TransactionError::Fenced(_))), "{rejected:?}");
    within(write_both(&mut current, "current")).await.expect("a rejected request fences nobody");
    comes_to(&older, 0, &["current"]).await;
}

/// Owners and coordinators die under way: what was committed is there once, in both partitions, and nothing else.
#[tokio::test(flavor = "multi_thread")]
async fn transactions_outlive_gateways() {
    let mut world = World::new(3, Quorum { write: 3, ack: 2 }).await;
    let gateways = ["gateway-1", "gateway-2", "gateway-3"];
    for name in gateways {
        world.start_gateway(name).await;
    }
    let client = world.client(&gateways).await;
    client.admin().create_topic(TOPIC, 2, &[]).await.expect("created");
    let mut producer = teller(&client).await;
    let writing = tokio::spawn(async move {
        let (mut sure, mut unsure) = (Vec::new(), Vec::new());
        for number in 0..300 {
            let value = number.to_string();
            match write_both(&mut producer, &value).await {
                Ok(()) => sure.push(value),
                Err(TransactionError::Unknown(_)) => unsure.push(value),
                Err(TransactionError::TakenBack(_)) => {}
                Err(error) => panic!("{error}"),
            }
        }
        (sure, unsure)
    });
    for name in &gateways[..2] {
        tokio::time::sleep(Duration::from_millis(300)).await;
        world.kill_gateway(name).await;
    }
    let (sure, unsure) = within(writing).await.expect("no panic");
    // A commit is acknowledged before its markers are written. A new producer of the same id waits for them.
    drop(teller(&client).await);
    let seen = within(read_all(&client, TOPIC, 0)).await;
    assert_eq!(seen, within(read_all(&client, TOPIC, 1)).await, "whole, and in the same order");
    let surely: Vec<_> = seen.iter().filter(|value| !unsure.contains(value)).cloned().collect();
    assert_eq!(surely, sure);
    assert!(sure.len() > 200, "{} of 300 committed", sure.len());
}
