//! Consumers that read partition 0 of a topic to its end, for tests of gaps and lost data.

use std::collections::BTreeSet;
use std::time::Duration;

use esker_client::{Client, ReadError, ReaderConfig, Start};
use esker_kafka::{code, fetch};
use esker_wire::batch::{DecodeLimits, Record, split};

use crate::kafka_client::{Kafka, fetch_of};
use crate::world::{World, within};

fn text(record: Record) -> String {
    String::from_utf8(record.value.expect("a value").to_vec()).expect("text")
}

/// Follows the Java consumer: continues after each batch's last offset, and filters by each response's aborted transactions.
pub async fn kafka_values(kafka: &mut Kafka, topic: &str, committed: bool) -> Vec<String> {
    let (mut position, mut values) = (0, Vec::new());
    loop {
        let request = fetch_of(topic, &[(0, position)], 1 << 20);
        let request = fetch::Request { isolation_level: committed.into(), ..request };
        let response = kafka.fetch(11, request).await.responses.remove(0).partitions.remove(0);
        assert_eq!(response.error_code, code::NONE, "at offset {position}");
        if position == if committed { response.last_stable_offset } else { response.high_watermark } {
            return values;
        }
        let before = position;
        let (mut listed, mut aborted) = (response.aborted_transactions.unwrap_or_default(), BTreeSet::new());
        for batch in split(response.records.0.concat().into(), true) {
            let batch = batch.expect("a valid batch");
            let header = batch.header();
            aborted.extend(listed.extract_if(.., |it| it.first_offset < header.end_offset()).map(|it| it.producer_id));
            match batch.marker() {
                Some(marker) if !marker.commit => drop(aborted.remove(&header.producer_id)),
                Some(_) => {}
                None if header.is_transactional() && aborted.contains(&header.producer_id) => {}
                None => {
                    let records = batch.records(DecodeLimits::default()).expect("decodes");
                    let records = records.map(|record| record.expect("decodes"));
                    values.extend(records.filter(|record| record.offset >= position).map(text));
                }
            }
            position = header.end_offset();
        }
        assert!(position > before, "the consumer stalls at offset {position}");
    }
}

/// Reads committed records and skips lost ranges, until a `Fetched` ends at the high watermark.
pub async fn native_values(client: &Client, topic: &str) -> Result<Vec<String>, ReadError> {
    let config = ReaderConfig { skip_lost: true, ..ReaderConfig::new(Start::Earliest) };
    let (mut reader, mut values) = (client.reader_with(topic, 0, config), Vec::new());
    loop {
        let fetched = within(reader.next()).await.expect("the reader has no end")?;
        values.extend(fetched.records().expect("decodes").map(|record| text(record.expect("decodes"))));
        if fetched.end_offset() == reader.high_watermark() {
            return Ok(values);
        }
    }
}

/// A connection to the partition's leader, once that serves requests.
pub async fn leader(world: &World, topic: &str) -> Kafka {
    within(async {
        loop {
            if let Some(name) = world.owner(topic, 0) {
                let mut kafka = Kafka::connect(world, &name).await;
                if kafka.offset(topic, 0, -1).await.error_code == code::NONE {
                    return kafka;
                }
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
}

/// Closes the open segment, by a move between `gateway-1` and `gateway-2`.
pub async fn roll(world: &World, client: &Client, topic: &str) {
    let to = if world.owner(topic, 0).as_deref() == Some("gateway-1") { "gateway-2" } else { "gateway-1" };
    within(client.admin().move_partition(topic, 0, to)).await.expect("moves");
}

/// Kills all gateways at once, so that none takes over from another.
pub fn kill_gateways(world: &mut World) {
    let killed = std::mem::take(&mut world.gateways);
    killed.values().for_each(|running| running.cancel.cancel());
    killed.keys().for_each(|name| world.expire(world.session(name)));
}

/// Polls until the condition holds. A timeout names the caller.
#[track_caller]
pub fn eventually(is_so: impl AsyncFn() -> bool) -> impl Future<Output = ()> {
    let caller = std::panic::Location::caller();
    let poll = async move {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    async move {
        tokio::time::timeout(Duration::from_secs(60), poll).await.unwrap_or_else(|_| panic!("timeout at {caller}"))
    }
}
