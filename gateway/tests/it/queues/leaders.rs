//! Subscriptions while their partition changes its leader, grows or is deleted.

use esker_client::{Start, UndeleteOptions};

use super::*;
use crate::consumers::roll;
use crate::world::{numbered, producer, send};

async fn start() -> (World, Client) {
    let mut world = World::new(1, SINGLE).await;
    let client = start_gateways(&mut world, "").await;
    client.admin().create_topic(TOPIC, 1, &[]).await.expect("created");
    (world, client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_move_with_their_partition_and_committed_acks_survive_a_crash() {
    let (mut world, client) = start().await;
    produce(&client, 0..5).await;
    create(&client, Start::Latest, &[]).await;
    produce(&client, 5..15).await;
    let mut subscriber = subscribe(&client).await;
    let held = next(&mut subscriber).await;
    assert_eq!(consume(&mut subscriber, 9).await, numbered(6..15));

    roll(&world, &client, TOPIC).await;
    produce(&client, 15..16).await;
    assert_eq!(consume(&mut subscriber, 1).await, numbered(15..16), "the held record is not delivered again");
    within(held.ack()).await.expect("its lease has moved");
    within(subscriber.close()).await.expect("closed");

    let leader = world.owner(TOPIC, 0).expect("a leader");
    world.kill_gateway(&leader).await;
    let client = world.client(&[GATEWAYS[usize::from(leader == GATEWAYS[0])]]).await;
    produce(&client, 16..18).await;
    assert_eq!(consume(&mut subscribe(&client).await, 2).await, numbered(16..18));
    all_acked(&client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_that_stops_hands_over_the_state_partitions_too() {
    let (mut world, client) = start().await;
    create(&client, Start::Latest, &[]).await;
    client.admin().alter_topic(TOPIC, 4, &[], &[]).await.expect("grown");
    for partition in 0..4 {
        within(send(&producer(&client), TOPIC, partition, partition..partition + 1)).await;
    }
    let stopping = world.gateways.remove(GATEWAYS[0]).expect("it runs");
    within(stopping.server.stop()).await;
    let client = world.client(&GATEWAYS[1..]).await;
    assert_eq!(consume(&mut subscribe(&client).await, 4).await, numbered(0..4), "new partitions start at 0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acks_survive_an_undelete_and_the_last_subscription_takes_the_state_topic_along() {
    let (world, client) = start().await;
    create(&client, Start::Earliest, &[]).await;
    produce(&client, 0..6).await;
    let mut subscriber = subscribe(&client).await;
    assert_eq!(consume(&mut subscriber, 4).await, numbered(0..4));
    within(subscriber.close()).await.expect("closed");
    client.admin().delete_topic(TOPIC).await.expect("deleted");
    client.admin().undelete_topic(TOPIC, UndeleteOptions::default()).await.expect("undeleted");
    assert_eq!(consume(&mut subscribe(&client).await, 2).await, numbered(4..6));

    client.admin().delete_subscription(TOPIC, NAME).await.expect("deleted");
    assert_eq!(world.store.inspect(|state| state.partitions().len()), 1);
    eventually(async || world.gateways.values().all(|running| running.metrics().contains("esker_queues_partitions 0")))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reset_reaches_a_connected_consumer_and_the_lag_of_the_topic() {
    let mut world = World::new(1, SINGLE).await;
    let client = start_gateways(&mut world, "").await;
    let admin = client.admin();
    admin.create_topic(TOPIC, 2, &[]).await.expect("created");
    for (partition, gateway) in (0..).zip(GATEWAYS) {
        within(admin.move_partition(TOPIC, partition, gateway)).await.expect("moved");
        within(crate::world::send(&crate::world::producer(&client), TOPIC, partition, 0..3)).await;
    }
    create(&client, Start::Earliest, &[]).await;
    let mut subscriber = subscribe(&client).await;
    consume(&mut subscriber, 6).await;
    let plan = admin.plan_subscription_reset(TOPIC, NAME, Start::Offset(1), &[]).await.expect("planned");
    admin.apply_subscription_reset(TOPIC, NAME, &plan.moves).await.expect("reset");
    let by_topic = esker_client::native::UsageBy::Topic;
    eventually(async || admin.usage(by_topic, false).await.expect("usage").rows[0].lag_records == Some(4)).await;
    assert_eq!(consume(&mut subscriber, 4).await, ["record 1", "record 1", "record 2", "record 2"]);
}
