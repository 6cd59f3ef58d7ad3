//! The queue service in combination with storage tiers, failures and ACLs.

mod forwarding;
mod leaders;
mod tiers;

use std::ops::Range;

use esker_client::{Client, Message, Start, Subscriber};
use esker_types::Quorum;
use esker_types::units::Interval;

use crate::consumers::eventually;
use crate::world::{World, within};

const TOPIC: &str = "orders";
const NAME: &str = "billing";
const GATEWAYS: [&str; 2] = ["gateway-1", "gateway-2"];
const SINGLE: Quorum = Quorum { write: 1, ack: 1 };

/// `url`: of the bucket, empty for none.
async fn start_gateways(world: &mut World, url: &str) -> Client {
    for name in GATEWAYS {
        let change = |config: &mut esker_gateway::Config| {
            config.objects.url = url.to_owned();
            config.objects.share_wait = Interval::secs(0);
            config.objects.fold_segments = 1;
            config.objects.retention_interval = Interval::secs(1);
            config.groups.copy_interval = Interval::secs(1);
        };
        world.start_gateway_with(name, change).await;
    }
    world.client(&GATEWAYS).await
}

async fn create(client: &Client, from: Start, configs: &[(&str, &str)]) {
    within(client.admin().create_subscription(TOPIC, NAME, from, configs)).await.expect("created");
}

async fn subscribe(client: &Client) -> Subscriber {
    within(client.subscribe(TOPIC, NAME)).await.expect("subscribed")
}

async fn next(subscriber: &mut Subscriber) -> Message {
    loop {
        match within(subscriber.next()).await.expect("the subscriber has no end") {
            Err(error) if error.retryable() => println!("{error}"),
            message => return message.expect("a message"),
        }
    }
}

fn value(message: &Message) -> String {
    String::from_utf8_lossy(message.record().value.as_deref().expect("a value")).into_owned()
}

/// Acks the next records, and returns their values in order of offsets once the acks are committed.
async fn consume(subscriber: &mut Subscriber, count: usize) -> Vec<String> {
    let (mut values, mut receipts) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let message = next(subscriber).await;
        values.push((message.record().offset, value(&message)));
        receipts.push(message.ack());
    }
    for receipt in receipts {
        within(receipt).await.expect("committed");
    }
    values.sort();
    values.into_iter().map(|(_, value)| value).collect()
}

async fn all_acked(client: &Client) {
    within(client.admin().wait_until_acked(TOPIC, NAME)).await.expect("no backlog");
}

/// Waits until `why-stuck` has this text for the first partition.
async fn until_stuck(client: &Client, topic: &str, name: &str, text: &str) {
    eventually(async || {
        let status = client.admin().subscription_status(topic, name).await;
        status.is_ok_and(|partitions| partitions[0].detail.contains(text))
    })
    .await;
}

async fn produce(client: &Client, numbers: Range<u32>) {
    within(crate::world::send(&crate::world::producer(client), TOPIC, 0, numbers)).await;
}
