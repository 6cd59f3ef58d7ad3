//! Replication through the bucket.

use esker_kafka::{Api, code};
use esker_types::Quorum;
use esker_wire::batch::Compression;

use crate::bookie::STAGE_BYTES;
use crate::consumers::{kafka_values, leader, roll};
use crate::kafka_client::{Kafka, batch, produce_of};
use crate::world::{World, within};

const BUCKET: (&str, &str) = ("esker.replication.path", "bucket");

/// A bookie and a gateway in each of two zones.
async fn world(has_bucket: bool) -> World {
    let mut world = World::new(2, Quorum { write: 2, ack: 2 }).await;
    let url = if has_bucket { format!("file://{}", world.path("bucket").display()) } else { String::new() };
    for n in 1..=2 {
        let change = |config: &mut esker_gateway::Config| {
            (config.zone, config.objects.url) = (format!("zone-{n}"), url.clone());
            config.kafka.listen = "127.0.0.1:0".to_owned();
        };
        world.start_gateway_with(&format!("gateway-{n}"), change).await;
    }
    world
}

/// Writes a large batch and, without waiting, one that is too small for the spool, until the counter rises.
async fn write_until(world: &World, counter: &str, bytes: usize, written: &mut Vec<String>) {
    let count =
        || world.gateways.values().map(|gateway| gateway.counted(&format!("esker_gateway_{counter}"))).sum::<u64>();
    let (before, mut kafka) = (count(), leader(world, "t").await);
    while count() == before {
        for padding in [bytes, 0] {
            let value = format!("{}{}", written.len(), " ".repeat(padding));
            kafka.send(9, &produce_of("t", 0, batch(Compression::None, 1, &[&value], None).into_bytes(), -1)).await;
            written.push(value);
        }
        kafka.receive(Api::Produce, 9).await;
        kafka.receive(Api::Produce, 9).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_stay_in_order_on_every_path() {
    let (world, mut written) = (world(true).await, Vec::new());
    assert_eq!(Kafka::connect(&world, "gateway-1").await.create("t", 1, &[BUCKET]).await.error_code, code::NONE);
    // A file in place of its directory makes every PUT fail.
    let spool = world.path("bucket").join("spool");
    std::fs::write(&spool, "").expect("written");
    within(write_until(&world, "spool_failures", 200_000, &mut written)).await;
    std::fs::remove_file(&spool).expect("exists");
    within(write_until(&world, "staged_bytes", 200_000, &mut written)).await;
    within(write_until(&world, "staged_bytes", STAGE_BYTES, &mut written)).await;
    // The new leader reads from the bookie that received the staged records.
    roll(&world, &world.client(&["gateway-1", "gateway-2"]).await, "t").await;
    assert!(kafka_values(&mut leader(&world, "t").await, "t", false).await == written);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_path_needs_a_bucket_and_offload() {
    for (has_bucket, offload, hint) in [(false, "true", "objects.url"), (true, "false", "esker.offload=true")] {
        let world = world(has_bucket).await;
        let created =
            Kafka::connect(&world, "gateway-1").await.create("t", 1, &[BUCKET, ("esker.offload", offload)]).await;
        assert_eq!(created.error_code, code::INVALID_CONFIG);
        assert!(created.error_message.is_some_and(|message| message.contains(hint)), "{hint}");
    }
}
