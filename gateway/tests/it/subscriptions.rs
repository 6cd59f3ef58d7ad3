//! Native subscriptions, through the Rust client.

use std::time::Duration;

use esker_client::native::{AclInfo, FilterAcls, QuotaInfo, QuotaRate, SubscriptionPartition};
use esker_client::{
    AckError, Admin, Client, ErrorCode, Header, Message, Record, RedriveOptions, Start, Subscriber, SubscriberConfig,
    TransactionConfig,
};
use esker_types::Quorum;

use crate::admin::log_in;
use crate::audit::audit_until;
use crate::consumers::eventually;
use crate::world::{World, producer, send, within};

const TOPIC: &str = "orders";
const NAME: &str = "billing";
const NO_BACKOFF: (&str, &str) = ("esker.retry.backoff.ms", "0");

async fn start(configs: &[(&str, &str)]) -> (World, Client, Admin) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.start_gateway("gateway-1").await;
    let client = world.client(&["gateway-1"]).await;
    let admin = client.admin();
    admin.create_topic(TOPIC, 1, &[]).await.expect("created");
    assert!(admin.create_subscription(TOPIC, NAME, Start::Earliest, configs).await.expect("created"));
    (world, client, admin)
}

/// Each record is written `key:value`.
async fn produce(client: &Client, topic: &str, records: &[&'static str]) {
    let (producer, mut deliveries) = (producer(client), Vec::new());
    for record in records {
        let (key, value) = record.split_once(':').expect("a key");
        deliveries.push(producer.send(topic, Some(0), Record::key_value(key, value)).await.expect("buffered"));
    }
    for delivery in deliveries {
        within(delivery).await.expect("stored");
    }
}

async fn subscribe(client: &Client) -> Subscriber {
    within(client.subscribe(TOPIC, NAME)).await.expect("subscribed")
}

/// The next message, which must have this value and delivery count.
async fn receive(subscriber: &mut Subscriber, value: &str, count: u32) -> Message {
    let message = within(subscriber.next()).await.expect("running").expect("a message");
    let found = String::from_utf8_lossy(message.record().value.as_deref().unwrap_or_default()).into_owned();
    assert_eq!((found.as_str(), message.delivery_count()), (value, count));
    message
}

async fn failure(subscriber: &mut Subscriber) -> Option<ErrorCode> {
    within(subscriber.next()).await.expect("an error").expect_err("no message").code()
}

async fn until(admin: &Admin, is_so: impl Fn(&SubscriptionPartition) -> bool) {
    eventually(async || admin.subscription_status(TOPIC, NAME).await.is_ok_and(|all| is_so(&all[0]))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_records_become_dead_letters_and_are_redriven_by_cause() {
    let (_world, client, admin) = start(&[NO_BACKOFF, ("share.delivery.count.limit", "2")]).await;
    assert!(!admin.create_subscription(TOPIC, NAME, Start::Latest, &[("esker.mode", "key")]).await.expect("it exists"));
    assert_eq!(admin.describe_subscription(TOPIC, NAME).await.expect("described").mode, "shared");
    produce(&client, TOPIC, &["k:good", "k:invalid", "k:failing"]).await;
    until(&admin, |p| (p.backlog, p.reason.as_str()) == (3, "no-consumer") && p.oldest_age_ms > 0).await;

    let mut subscriber = subscribe(&client).await;
    within(receive(&mut subscriber, "good", 1).await.ack()).await.expect("committed");
    receive(&mut subscriber, "invalid", 1).await.reject("no amount");
    drop(receive(&mut subscriber, "failing", 1).await);
    receive(&mut subscriber, "failing", 2).await.nack();
    within(admin.wait_until_acked(TOPIC, NAME)).await.expect("dead-lettered");

    let mut options = RedriveOptions::default();
    options.cause = Some("delivery-limit".to_owned());
    assert_eq!(within(admin.redrive(TOPIC, NAME, options)).await.expect("redriven").redriven, 1);
    within(receive(&mut subscriber, "failing", 1).await.ack()).await.expect("committed");

    admin.delete_records(TOPIC, 0, None).await.expect("deleted");
    let mut options = RedriveOptions::default();
    let done = within(admin.redrive(TOPIC, NAME, options.clone())).await.expect("redriven");
    assert_eq!((done.redriven, done.republished, done.gone), (0, 0, 1));
    options.republish = true;
    let done = within(admin.redrive(TOPIC, NAME, options)).await.expect("redriven");
    assert_eq!((done.redriven, done.republished, done.gone), (0, 1, 0));
    let republished = receive(&mut subscriber, "invalid", 1).await;
    assert_eq!((republished.record().offset, republished.record().headers.len()), (3, 0));

    admin.delete_subscription(TOPIC, NAME).await.expect("deleted");
    assert_eq!(failure(&mut subscriber).await, Some(ErrorCode::UnknownGroup));
    assert!(subscriber.next().await.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_nack_keeps_the_order_of_its_key_and_a_waiting_key_blocks_no_other() {
    let (_world, client, admin) = start(&[NO_BACKOFF, ("esker.mode", "key")]).await;
    produce(&client, TOPIC, &["x:0", "x:0", "x:0", "a:a1", "a:a2", "a:a3"]).await;
    let mut subscriber = subscribe(&client).await;
    for _ in 0..3 {
        receive(&mut subscriber, "0", 1).await.ack();
    }
    let first = receive(&mut subscriber, "a1", 1).await;
    until(&admin, |p| p.in_flight == 3 && p.start_offset == 3).await;
    first.nack();
    receive(&mut subscriber, "a1", 2).await.ack();
    let second = receive(&mut subscriber, "a2", 1).await;
    let third = receive(&mut subscriber, "a3", 1).await;
    within(second.nack_after(Duration::from_secs(3_000))).await.expect("committed");
    assert_eq!(within(third.ack()).await, Err(AckError::LeaseLost));

    produce(&client, TOPIC, &["a:a4", "b:b1"]).await;
    receive(&mut subscriber, "b1", 1).await.ack();
    assert!(admin.skip_record(TOPIC, NAME, 0, 4).await.expect("skipped"));
    assert!(!admin.skip_record(TOPIC, NAME, 0, 4).await.expect("already acked"));
    receive(&mut subscriber, "a3", 1).await.ack();
    receive(&mut subscriber, "a4", 1).await.ack();
    within(subscriber.close()).await.expect("closed");
    until(&admin, |p| (p.backlog, p.consumers) == (0, 0)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_expires_without_renewal_and_a_close_counts_no_delivery() {
    let (_world, client, admin) = start(&[NO_BACKOFF]).await;
    produce(&client, TOPIC, &["k:job"]).await;
    let mut leaving = subscribe(&client).await;
    let held = receive(&mut leaving, "job", 1).await;
    within(held.renew()).await.expect("renewed");
    within(leaving.close()).await.expect("closed");
    assert_eq!(held.ack().await, Err(esker_client::Error::Closed.into()));

    let mut subscriber = subscribe(&client).await;
    receive(&mut subscriber, "job", 1).await.ack();

    let configs = [("share.record.lock.duration.ms", "1000"), ("esker.retry.backoff.ms", "3000000")];
    let expired = async |name: &str| {
        eventually(async || admin.subscription_status(TOPIC, name).await.is_ok_and(|all| all[0].waiting == 1)).await;
    };
    let mut attempt = 0;
    let (name, _slow, late) = loop {
        attempt += 1;
        let name = format!("slow-{attempt}");
        admin.create_subscription(TOPIC, &name, Start::Earliest, &configs).await.expect("created");
        let mut config = SubscriberConfig::new(TOPIC, &name);
        config.auto_renew = false;
        let mut slow = within(client.subscribe_with(config)).await.expect("subscribed");
        // On a stalled machine the lease can expire before the record is taken.
        let taken = tokio::select! {
            late = receive(&mut slow, "job", 1) => Some(late),
            () = expired(&name) => None,
        };
        match taken {
            Some(late) => break (name, slow, late),
            None => assert!(attempt < 10, "the record is never delivered"),
        }
    };
    expired(&name).await;
    assert_eq!(within(late.ack()).await, Err(AckError::LeaseLost));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exclusive_subscription_rejects_a_second_consumer_and_failover_makes_it_wait() {
    let (_world, client, admin) = start(&[("esker.mode", "exclusive")]).await;
    produce(&client, TOPIC, &["a:1", "b:2"]).await;
    let mut active = subscribe(&client).await;
    receive(&mut active, "1", 1).await.ack();
    let refused = match within(client.subscribe(TOPIC, NAME)).await {
        Ok(mut second) => failure(&mut second).await,
        Err(error) => error.code(),
    };
    assert_eq!(refused, Some(ErrorCode::GroupFull));
    within(active.close()).await.expect("closed");

    admin.create_subscription(TOPIC, "standby", Start::Earliest, &[("esker.mode", "failover")]).await.expect("created");
    let mut active = within(client.subscribe(TOPIC, "standby")).await.expect("subscribed");
    let first = receive(&mut active, "1", 1).await;
    let mut standby = within(client.subscribe(TOPIC, "standby")).await.expect("subscribed");
    first.ack();
    drop(active);
    receive(&mut standby, "2", 1).await.ack();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aborted_and_filtered_records_are_not_delivered_and_new_partitions_are() {
    let (_world, client, admin) = start(&[("esker.filter", "tag in (eu, us)")]).await;
    let error = admin.alter_subscription(TOPIC, NAME, &[("esker.filter", "tag in (")], &[]).await.expect_err("invalid");
    assert_eq!(error.code(), Some(ErrorCode::InvalidConfig), "{error}");
    let tagged = |tag: &'static str, value: &'static str| Record {
        headers: vec![Header { key: "tag".into(), value: Some(tag.into()) }],
        ..Record::value(value)
    };
    let mut teller = within(client.transactional_producer("teller", TransactionConfig::default())).await.expect("ours");
    for (value, commit) in [("aborted", false), ("committed", true)] {
        let transaction = teller.begin().await.expect("begun");
        for record in [tagged("asia", "filtered"), tagged("eu", value)] {
            within(transaction.send(TOPIC, Some(0), record).await.expect("buffered")).await.expect("stored");
        }
        if commit { transaction.commit().await } else { transaction.abort().await }.expect("ended");
    }
    let mut subscriber = subscribe(&client).await;
    receive(&mut subscriber, "committed", 1).await.ack();
    within(admin.wait_until_acked(TOPIC, NAME)).await.expect("markers count as acked");

    admin.alter_topic(TOPIC, 2, &[], &[]).await.expect("grown");
    within(producer(&client).send(TOPIC, Some(1), tagged("us", "new")).await.expect("buffered")).await.expect("stored");
    // Dropping it would nack it, and its redelivery could come before the error.
    let held = receive(&mut subscriber, "new", 1).await;
    assert_eq!(held.partition(), 1);
    admin.delete_topic(TOPIC).await.expect("deleted");
    assert_eq!(failure(&mut subscriber).await, Some(ErrorCode::TopicDeleted));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_record_is_acked_at_the_next_leader() {
    let (mut world, client, admin) = start(&[]).await;
    world.start_gateway("gateway-2").await;
    produce(&client, TOPIC, &["k:held", "k:prefetched"]).await;
    let mut subscriber = subscribe(&client).await;
    let held = receive(&mut subscriber, "held", 1).await;
    until(&admin, |p| p.in_flight == 2).await;
    within(admin.move_partition(TOPIC, 0, "gateway-2")).await.expect("moved");
    within(held.ack()).await.expect("the lease has moved too");
    receive(&mut subscriber, "prefetched", 1).await.ack();
    within(admin.wait_until_acked(TOPIC, NAME)).await.expect("acked");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deliveries_count_in_the_consumer_quota() {
    let (_world, client, admin) = start(&[]).await;
    let rates = vec![QuotaRate { key: "consumer_byte_rate".to_owned(), rate: Some(1.0) }];
    admin.alter_quota(QuotaInfo { user: Some(String::new()), rates, ..QuotaInfo::default() }).await.expect("set");
    send(&producer(&client), TOPIC, 0, 0..100).await;
    let mut subscriber = subscribe(&client).await;
    within(subscriber.next()).await.expect("running").expect("a message").ack();
    until(&admin, |p| p.reason == "quota" && p.backlog > 90).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_consumes_with_two_acls_until_one_is_revoked() {
    let world = crate::admin::world(1, |_| {}).await;
    let (root, tenant, app) =
        (log_in(&world, "root").await, log_in(&world, "red.admin").await, log_in(&world, "red.app").await);
    let (admin, topic, name) = (tenant.admin(), "red.orders", "red.billing");
    admin.create_topic(topic, 1, &[]).await.expect("created");
    admin.create_subscription(topic, name, Start::Earliest, &[]).await.expect("created");
    root.admin().create_topic("blue.orders", 1, &[]).await.expect("created");
    root.admin().create_subscription("blue.orders", name, Start::Earliest, &[]).await.expect("created");
    assert_eq!(admin.list_subscriptions(None).await.expect("listed").len(), 1);
    produce(&tenant, topic, &["k:bad", "k:held"]).await;
    assert_eq!(app.subscribe(topic, name).await.expect_err("no ACL").code(), Some(ErrorCode::NotAuthorized));

    let read = |resource, name: &str| {
        let (name, principal, host) = (name.to_owned(), "User:red.app".to_owned(), "*".to_owned());
        AclInfo { resource, pattern: 3, name, principal, host, operation: 3, permission: 3 }
    };
    admin.create_acls(vec![read(2, topic), read(3, name)]).await.expect("granted");
    let mut subscriber = within(app.subscribe(topic, name)).await.expect("subscribed");
    within(receive(&mut subscriber, "bad", 1).await.reject("invalid")).await.expect("committed");
    let _held = receive(&mut subscriber, "held", 1).await;
    let filter = FilterAcls { name: Some(name.to_owned()), ..FilterAcls::default() };
    assert_eq!(root.admin().delete_acls(&filter).await.expect("revoked").len(), 1);
    assert_eq!(failure(&mut subscriber).await, Some(ErrorCode::NotAuthorized));

    let mut other = within(tenant.subscribe(topic, name)).await.expect("subscribed");
    receive(&mut other, "held", 1).await.ack();
    within(other.close()).await.expect("closed");
    within(admin.wait_until_acked(topic, name)).await.expect("the dead letter is written");
    assert_eq!(within(admin.redrive(topic, name, RedriveOptions::default())).await.expect("redriven").redriven, 1);
    assert!(admin.skip_record(topic, name, 0, 0).await.expect("skipped"));
    admin.delete_subscription(topic, name).await.expect("deleted");
    let lines = audit_until(&world, &root, "delete subscription red.orders/red.billing").await;
    for what in [
        "create subscription red.orders/red.billing from Earliest",
        "redrive 1 records from offset 0 to 0 of red.orders/0 in subscription red.billing",
        "skip offset 0 of red.orders/0 in subscription red.billing",
    ] {
        assert!(lines.contains(&format!("operation User:red.admin 127.0.0.1 {what}")), "{what}: {lines:#?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_are_refused_until_the_upgrade_is_finalized() {
    let mut world = World::new_with(1, Quorum { write: 1, ack: 1 }, |init| init.version = 9).await;
    world.start_gateway("gateway-1").await;
    let admin = world.client(&["gateway-1"]).await.admin();
    admin.create_topic(TOPIC, 1, &[]).await.expect("created");
    for configs in [&[][..], &[("esker.mode", "key")]] {
        let error = admin.create_subscription(TOPIC, NAME, Start::Latest, configs).await.expect_err("too early");
        assert!(error.code() == Some(ErrorCode::NewerVersion) && error.to_string().contains("finalize"), "{error}");
    }
    admin.finalize(0).await.expect("finalized");
    assert!(admin.create_subscription(TOPIC, NAME, Start::Latest, &[]).await.expect("created"));
}
