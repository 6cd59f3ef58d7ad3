//! Dead letters and timer topics: where they go, and as whom.

use std::time::{SystemTime, UNIX_EPOCH};

use esker_client::native::{AclInfo, FilterAcls};
use esker_client::{ErrorCode, Header, Record, Start, StoredRecord, UndeleteOptions};
use esker_gateway_core::queue::timer::{CANCELS, DELAY, DELIVER_AT};

use super::*;
use crate::admin::{self, log_in};
use crate::consumers::native_values;
use crate::world::producer;

const TIMERS: &str = "orders.later";
/// Kafka's codes of ACL operations.
const READ: u32 = 3;
const WRITE: u32 = 4;
const ALTER_CONFIGS: u32 = 11;

fn with_header(value: &'static str, name: &'static str, text: impl ToString) -> Record {
    Record { headers: vec![Header { key: name.into(), value: Some(text.to_string().into()) }], ..Record::value(value) }
}

async fn write(client: &Client, topic: &str, records: Vec<Record>) {
    let (producer, mut deliveries) = (producer(client), Vec::new());
    for record in records {
        deliveries.push(producer.send(topic, Some(0), record).await.expect("queued"));
    }
    for delivery in deliveries {
        within(delivery).await.expect("stored");
    }
}

async fn first_records(client: &Client, topic: &str, count: usize) -> Vec<StoredRecord> {
    let (mut reader, mut records) = (client.reader(topic, 0, Start::Earliest), Vec::new());
    while records.len() < count {
        let fetched = within(reader.next()).await.expect("the reader has no end").expect("readable");
        records.extend(fetched.records().expect("decodes").map(|record| record.expect("decodes")));
    }
    records
}

fn header<'a>(record: &'a StoredRecord, name: &str) -> Option<&'a [u8]> {
    record.headers.iter().find(|header| header.key == name.as_bytes())?.value.as_deref()
}

fn allow_ann(operation: u32, topic: &str) -> AclInfo {
    let (name, principal, host) = (topic.to_owned(), "User:ann".to_owned(), "*".to_owned());
    AclInfo { resource: 2, pattern: 3, name, principal, host, operation, permission: 3 }
}

/// Two gateways, each leading one of the topics.
async fn start_apart(source: &str, configs: &[(&str, &str)], target: &str) -> (World, Client) {
    let mut world = World::new(1, SINGLE).await;
    start_gateways(&mut world, "").await;
    let client = world.client(&GATEWAYS[..1]).await;
    for ((topic, configs), gateway) in [(target, &[][..]), (source, configs)].into_iter().zip(GATEWAYS) {
        client.admin().create_topic(topic, 1, configs).await.expect("created");
        within(client.admin().move_partition(topic, 0, gateway)).await.expect("moved");
        world.views_are_current().await;
    }
    (world, client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_waits_until_its_topic_accepts_it() {
    let (_world, client) = start_apart(TOPIC, &[], "dead").await;
    create(&client, Start::Earliest, &[("errors.deadletterqueue.topic.name", "dead")]).await;
    produce(&client, 0..2).await;
    let mut subscriber = subscribe(&client).await;
    within(next(&mut subscriber).await.reject("no such customer")).await.expect("committed");
    assert_eq!(consume(&mut subscriber, 1).await, ["record 1"]);
    until_stuck(&client, TOPIC, NAME, "errors.deadletterqueue.group.enable=true").await;

    client
        .admin()
        .alter_topic("dead", 0, &[("errors.deadletterqueue.group.enable", "true")], &[])
        .await
        .expect("altered");
    all_acked(&client).await;
    assert_eq!(native_values(&client, "dead").await.expect("readable"), ["record 0"]);
    let dead = first_records(&client, "dead", 1).await.remove(0);
    assert_eq!(header(&dead, "__dlq.errors.message"), Some(&b"no such customer"[..]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timers_survive_their_leader_and_none_is_early_or_doubled() {
    let (mut world, client) = start_apart(TIMERS, &[("esker.forward.to", TOPIC)], TOPIC).await;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_millis() as i64;
    let records = vec![
        with_header("replaced", DELAY, 3_600_000),
        with_header("later", DELIVER_AT, now + 1_000),
        with_header("first", DELIVER_AT, 1),
        with_header("next year", DELAY, 365 * 86_400_000_i64),
    ];
    write(&client, TIMERS, records).await;
    first_records(&client, TOPIC, 1).await;
    world.kill_gateway(GATEWAYS[1]).await;
    first_records(&client, TOPIC, 2).await;
    let mut replacement = with_header("replacement", CANCELS, 0);
    replacement.headers.extend(with_header("", DELAY, 0).headers);
    write(&world.client(&GATEWAYS[..1]).await, TIMERS, vec![replacement]).await;

    let mut forwarded = first_records(&client, TOPIC, 3).await;
    forwarded.sort_by_key(|record| record.value.clone());
    let values: Vec<_> = forwarded.iter().filter_map(|record| record.value.clone()).collect();
    assert_eq!(values, ["first", "later", "replacement"]);
    assert!(forwarded[1].timestamp_ms >= now + 1_000);

    let producer = producer(&client);
    let rejected = producer.send(TIMERS, Some(0), with_header("", DELAY, "soon")).await.expect("queued");
    assert!(within(rejected).await.expect_err("a bad header").to_string().contains(DELAY));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_record_is_retried_and_then_goes_to_a_new_dead_letter_topic() {
    let configs = [("esker.forward.to", "retry"), ("esker.forward.delays.ms", "1,2")];
    let (world, client) = start_apart("failed", &configs, "retry").await;
    let mut record = Record::value("poison");
    for attempt in 1..=2 {
        write(&client, "failed", vec![record.clone()]).await;
        let retried = first_records(&client, "retry", attempt).await.remove(attempt - 1);
        assert_eq!(header(&retried, "esker.attempts"), Some(attempt.to_string().as_bytes()));
        record.headers = retried.headers;
    }
    write(&client, "failed", vec![record]).await;
    let is_created = |name: &str| world.gateways[name].view.read(|state| state.topic_by_name("failed.dlq").is_some());
    eventually(async || GATEWAYS.into_iter().all(is_created)).await;
    assert_eq!(first_records(&client, "failed.dlq", 1).await[0].value.as_deref(), Some(&b"poison"[..]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timers_are_forwarded_only_while_their_principal_may_write_the_target() {
    let world = admin::world(1, |_| {}).await;
    let (root, ann) = (log_in(&world, "root").await, log_in(&world, "ann").await.admin());
    for (topic, partitions) in [(TOPIC, 1), (TIMERS, 1), ("wide", 2)] {
        root.admin().create_topic(topic, partitions, &[]).await.expect("created");
    }
    let acls = vec![allow_ann(ALTER_CONFIGS, TIMERS), allow_ann(READ, TIMERS), allow_ann(WRITE, "wide")];
    root.admin().create_acls(acls).await.expect("created");
    let alter =
        async |name, value| ann.alter_topic(TIMERS, 0, &[(name, value)], &[]).await.map(drop).map_err(|e| e.code());
    assert_eq!(alter("esker.forward.to", TOPIC).await, Err(Some(ErrorCode::NotAuthorized)));
    assert_eq!(alter("esker.forward.to", "wide").await, Err(Some(ErrorCode::InvalidConfig)));
    assert_eq!(alter("esker.forward.principal", "- User:root").await, Err(Some(ErrorCode::InvalidConfig)));
    root.admin().create_acls(vec![allow_ann(WRITE, TOPIC)]).await.expect("created");
    assert_eq!(alter("esker.forward.to", TOPIC).await, Ok(()));
    write(&root, TIMERS, vec![Record::value("allowed")]).await;
    first_records(&root, TOPIC, 1).await;

    let filter = FilterAcls { name: Some(TOPIC.to_owned()), ..FilterAcls::default() };
    assert_eq!(root.admin().delete_acls(&filter).await.expect("deleted").len(), 1);
    write(&root, TIMERS, vec![Record::value("waits")]).await;
    until_stuck(&root, TIMERS, esker_metadata_core::queues::TIMERS, "User:ann, who configured it, lacks the Write")
        .await;
    assert_eq!(native_values(&root, TOPIC).await.expect("readable"), ["allowed"]);
    root.admin().create_acls(vec![allow_ann(WRITE, TOPIC)]).await.expect("created");
    assert_eq!(first_records(&root, TOPIC, 2).await[1].value.as_deref(), Some(&b"waits"[..]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_partition_of_a_timer_topic_waits_for_the_same_partition_of_its_target() {
    let (_world, client) = start_apart(TIMERS, &[("esker.forward.to", TOPIC)], TOPIC).await;
    let admin = client.admin();
    admin.alter_topic(TIMERS, 2, &[], &[]).await.expect("grown");
    within(crate::world::send(&producer(&client), TIMERS, 1, 0..1)).await;
    eventually(async || {
        let status = admin.subscription_status(TIMERS, esker_metadata_core::queues::TIMERS).await;
        status.is_ok_and(|partitions| partitions.iter().any(|p| p.detail.contains("it has no partition 1")))
    })
    .await;
    admin.alter_topic(TOPIC, 2, &[], &[]).await.expect("grown");
    eventually(async || admin.list_offsets(TOPIC, 1, Start::Latest).await.is_ok_and(|end| end.high_watermark == 1))
        .await;
    assert_eq!(admin.list_offsets(TOPIC, 0, Start::Latest).await.expect("listed").high_watermark, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_target_of_a_timer_topic_cannot_be_its_check_topic() {
    let (_world, client) = start_apart(TIMERS, &[("esker.forward.to", TOPIC)], TOPIC).await;
    let (admin, configs) = (client.admin(), [("esker.check.topic", TOPIC), ("esker.forward.to", TOPIC)]);
    let altered = admin.alter_topic(TIMERS, 0, &configs[..1], &[]).await.map(drop);
    let created = admin.create_topic("outbox", 1, &configs).await.map(drop);
    for outcome in [altered, created] {
        assert!(outcome.expect_err("the same topic").to_string().contains("would receive undecided records"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loop_that_an_undelete_closes_forwards_nothing() {
    let (_world, client) = start_apart(TIMERS, &[("esker.forward.to", TOPIC)], TOPIC).await;
    write(&client, TIMERS, vec![with_header("next year", DELAY, 365 * 86_400_000_i64)]).await;
    let admin = client.admin();
    admin.delete_topic(TIMERS).await.expect("deleted");
    admin.delete_topic(TOPIC).await.expect("deleted");
    admin.undelete_topic(TIMERS, UndeleteOptions::default().rename(TOPIC)).await.expect("undeleted");
    write(&client, TOPIC, vec![Record::value("due")]).await;
    until_stuck(&client, TOPIC, esker_metadata_core::queues::TIMERS, "forwards back to this topic").await;
    assert_eq!(native_values(&client, TOPIC).await.expect("readable"), ["next year", "due"]);
}
