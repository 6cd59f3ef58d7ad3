//! Fetches at the gaps that compaction leaves.

use esker_client::Record;
use esker_types::Quorum;
use esker_types::units::Interval;

use crate::consumers::{eventually, kafka_values, leader, roll};
use crate::kafka_client::{fetch_of, values};
use crate::world::{World, producer, within};

/// Each segment ends with a record that the next one replaces, and is too large to be merged with its neighbour.
async fn every_fetch_returns_a_record(has_bucket: bool) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let url = if has_bucket { format!("file://{}", world.path("bucket").display()) } else { String::new() };
    for name in ["gateway-1", "gateway-2"] {
        let change = |config: &mut esker_gateway::Config| {
            config.objects.url = url.clone();
            config.objects.share_wait = Interval::secs(0);
            config.kafka.listen = "127.0.0.1:0".to_owned();
        };
        world.start_gateway_with(name, change).await;
    }
    let client = world.client(&["gateway-1", "gateway-2"]).await;
    let configs = [("cleanup.policy", "compact"), ("segment.bytes", "20000"), ("min.cleanable.dirty.ratio", "0.01")];
    client.admin().create_topic("table", 1, &configs).await.expect("created");
    let producer = producer(&client);
    for round in 0..5 {
        for (key, value) in [(format!("stays {round}"), "x".repeat(11_000)), ("hot".to_owned(), "hot".to_owned())] {
            let delivery = producer.send("table", Some(0), Record::key_value(key, value)).await.expect("queued");
            within(delivery).await.expect("stored");
        }
        roll(&world, &client, "table").await;
    }
    let remaining = async || kafka_values(&mut leader(&world, "table").await, "table", false).await.len();
    eventually(async || remaining().await <= 8).await;

    // As KafkaJS does: from the last record plus one, on one connection. The first batch is sent whatever the limit.
    for bytes_max in [1 << 20, 1] {
        let (mut kafka, mut offsets) = (leader(&world, "table").await, Vec::new());
        while offsets.len() < 3 {
            let next = offsets.last().map_or(0, |last| last + 1);
            let mut response = kafka.fetch(11, fetch_of("table", &[(0, next)], bytes_max)).await;
            let records = values(&response.responses.remove(0).partitions.remove(0).records);
            assert!(!records.is_empty(), "the fetch at offset {next} returns no record");
            offsets.extend(records.into_iter().map(|(offset, _)| offset));
        }
        assert_eq!(offsets[..3], [0, 2, 4]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_skips_the_empty_end_of_an_object() {
    every_fetch_returns_a_record(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_skips_the_empty_end_of_a_segment_on_bookies() {
    every_fetch_returns_a_record(false).await;
}
