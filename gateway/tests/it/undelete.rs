//! Deleted topics in their grace period, as clients see them.

use std::time::Duration;

use esker_client::{Client, ErrorCode, Record, Start, TransactionConfig, UndeleteOptions};
use esker_kafka::{Uuid, fetch};
use esker_metadata_core::trash::UNDELETE_MS;
use esker_metadata_core::{AllocProducerIds, AlterBroker, CLUSTER_WIDE, Setting};
use esker_types::Quorum;

use crate::admin::{self, log_in, offset};
use crate::audit::audit_until;
use crate::kafka_client::{Kafka, fetch_of};
use crate::world::{World, numbered, producer, read_all, send, within};

async fn start() -> (World, Client) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.start_gateway_with("gateway-1", |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
    let client = world.client(&["gateway-1"]).await;
    client.admin().create_topic("orders", 1, &[]).await.expect("created");
    send(&producer(&client), "orders", 0, 0..3).await;
    (world, client)
}

async fn committed(client: &Client) -> Vec<i64> {
    client.admin().describe_group("billing").await.expect("described").offsets.iter().map(|at| at.offset).collect()
}

async fn until_reads(client: &Client, topic: &str, expected: &[String]) {
    within(async {
        while read_all(client, topic, 0).await != expected {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_topic_is_unreachable_and_leaks_nothing_into_its_successor() {
    let (world, client) = start().await;
    let admin = client.admin();
    admin.reset_offsets("billing", vec![offset("orders", 2)]).await.expect("committed");
    let id = admin.describe_topic("orders").await.expect("described").id;
    let mut consumer = client.reader("orders", 0, Start::Latest);
    consumer.open().await.expect("opens");

    admin.delete_topic("orders").await.expect("deleted");
    admin.create_topic("orders", 1, &[]).await.expect("the name is free");
    assert!(within(consumer.next()).await.is_some_and(|next| next.is_err()), "an open stream ends");
    assert!(read_all(&client, "orders", 0).await.is_empty() && committed(&client).await.is_empty());
    let mut request: fetch::Request = fetch_of("", &[(0, 0)], 1 << 20);
    request.topics[0].topic_id = Uuid(id.as_slice().try_into().expect("16 bytes"));
    let response = Kafka::connect(&world, "gateway-1").await.fetch(13, request).await;
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::UnknownTopicId.kafka());

    let taken = admin.undelete_topic("orders", UndeleteOptions::default()).await.expect_err("the name is taken");
    assert_eq!(taken.code(), Some(ErrorCode::TopicExists));
    admin.undelete_topic("orders", UndeleteOptions::default().id(&id).rename("old")).await.expect("undeleted");
    assert!(read_all(&client, "old", 0).await == numbered(0..3) && committed(&client).await.is_empty());

    admin.delete_topic("orders").await.expect("deleted");
    admin.delete_topic("old").await.expect("deleted");
    admin.undelete_topic("old", UndeleteOptions::default().rename("orders")).await.expect("undeleted");
    send(&producer(&client), "orders", 0, 3..4).await;
    assert_eq!((read_all(&client, "orders", 0).await, committed(&client).await), (numbered(0..4), vec![2]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_ends_while_its_topic_is_deleted_is_whole_afterwards() {
    let (_world, client) = start().await;
    let admin = client.admin();
    admin.create_topic("ledger", 1, &[]).await.expect("created");
    let mut producer =
        within(client.transactional_producer("teller", TransactionConfig::default())).await.expect("initialized");
    for (value, commit) in [("aborted", false), ("record 3", true)] {
        let transaction = producer.begin().await.expect("begun");
        for topic in ["orders", "ledger"] {
            transaction.send(topic, Some(0), Record::value(value)).await.expect("sent").await.expect("acked");
        }
        admin.delete_topic("orders").await.expect("deleted");
        within(async { if commit { transaction.commit().await } else { transaction.abort().await } })
            .await
            .expect("ended");
        if commit {
            until_reads(&client, "ledger", &numbered(3..4)).await;
        }
        admin.undelete_topic("orders", UndeleteOptions::default()).await.expect("undeleted");
    }
    until_reads(&client, "orders", &numbered(0..4)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_topic_is_purged_when_its_grace_period_ends() {
    let (world, client) = start().await;
    let settings = vec![Setting { name: UNDELETE_MS.to_owned(), value: Some("1".to_owned()) }];
    world.apply(vec![AlterBroker { gateway: CLUSTER_WIDE, settings, validate_only: false }.into()]).await;
    client.admin().delete_topic("orders").await.expect("deleted");
    within(async {
        while world.store.inspect(|state| state.deleted_partitions().len()) == 0 {
            // Advances the clock of the metadata.
            world.store.apply(vec![AllocProducerIds { count: 1 }.into()]);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    assert!(client.admin().deleted_topics().await.expect("listed").is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_admin_undeletes_only_the_topics_of_the_tenant_and_is_audited() {
    let world = admin::world(1, |_| {}).await;
    let root = log_in(&world, "root").await;
    for topic in ["red.orders", "blue.orders"] {
        root.admin().create_topic(topic, 1, &[]).await.expect("created");
        send(&producer(&root), topic, 0, 0..1).await;
        root.admin().delete_topic(topic).await.expect("deleted");
    }
    let admin = log_in(&world, "red.admin").await.admin();
    let deleted = admin.deleted_topics().await.expect("listed");
    assert!(deleted.iter().map(|topic| topic.name.as_str()).eq(["red.orders"]), "{deleted:?}");
    let rename = |name| UndeleteOptions::default().rename(name);
    let denied = [
        admin.undelete_topic("blue.orders", rename("red.stolen")).await,
        admin.undelete_topic("red.orders", rename("blue.planted")).await,
        admin.purge_topic("blue.orders", None).await,
    ];
    assert!(
        denied.iter().all(|result| result.as_ref().is_err_and(|e| e.code() == Some(ErrorCode::NotAuthorized))),
        "{denied:?}"
    );
    let all = root.admin().deleted_topics().await.expect("listed");
    let blue = &all.iter().find(|topic| topic.name == "blue.orders").expect("listed").id;
    admin.purge_topic("red.orders", Some(blue)).await.expect_err("the id is of another name");
    admin.undelete_topic("red.orders", UndeleteOptions::default()).await.expect("undeleted");
    let lines = audit_until(&world, &root, " as red.orders").await;
    assert!(
        lines.iter().any(|line| line.starts_with("operation User:red.admin 127.0.0.1 undelete topic red.orders")),
        "{lines:#?}"
    );
    assert_eq!(root.admin().deleted_topics().await.expect("listed").len(), 1);
}
