//! Topics whose history keeps the newest record of each key, in the bucket or on bookies.

use std::collections::BTreeMap;

use esker_client::{Client, Producer, ReaderConfig, Record, Start};
use esker_metadata_core::State;
use esker_types::Quorum;
use esker_types::units::Interval;
use esker_wire::batch::split;

use crate::kafka_client::Kafka;
use crate::world::{World, producer, within};

const KEYS: usize = 7;
const ALL: usize = 350;
const SMALL: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "2000"),
    ("min.cleanable.dirty.ratio", "0.1"),
    ("delete.retention.ms", "100"),
];

pub async fn start(world: &mut World, name: &str, has_bucket: bool) {
    let url = if has_bucket { format!("file://{}", world.path("bucket").display()) } else { String::new() };
    let change = |config: &mut esker_gateway::Config| {
        config.objects.url = url;
        config.objects.grave_grace = Interval::secs(1);
        config.kafka.listen = "127.0.0.1:0".to_owned();
    };
    world.start_gateway_with(name, change).await;
}

/// Key and value of each record that is left, by offset.
async fn read(client: &Client, from: i64) -> BTreeMap<i64, (String, String)> {
    let mut reader = client.reader_with("table", 0, ReaderConfig::new(Start::Offset(from)));
    reader.open().await.expect("opens");
    reader.set_end(Some(reader.high_watermark()));
    let mut found = BTreeMap::new();
    while let Some(fetched) = within(reader.next()).await {
        for record in fetched.expect("readable").records().expect("decodes") {
            let record = record.expect("decodes");
            let text = |bytes: Option<bytes::Bytes>| String::from_utf8(bytes.expect("there").to_vec()).expect("text");
            found.insert(record.offset, (text(record.key), text(record.value)));
        }
    }
    found
}

async fn write(producer: &Producer, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let record = Record::key_value(format!("key {}", number % KEYS), format!("value {number:0>60}"));
        let delivery = producer.send("table", Some(0), record).await.expect("room");
        within(delivery).await.expect("stored");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_records_of_a_key_go_and_every_reader_passes_over_them() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    compacts(&mut world, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_bucket_they_go_from_bookies() {
    let mut world = World::new(4, Quorum { write: 3, ack: 2 }).await;
    compacts(&mut world, false).await;
    let rows = |world: &World| {
        let rows = |state: &State| state.segments().cloned().collect::<Vec<_>>();
        world.store.inspect(rows)
    };
    // The next pass merges what is left of the last.
    write(&producer(&world.client(&["gateway-2"]).await), 300..ALL).await;
    within(async {
        while !rows(&world).iter().any(|row| row.first_n() < row.segment.n && row.holders.len() == 3) {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    })
    .await;

    // A bucket comes later: what was written anew goes there like all else.
    world.kill_gateway("gateway-2").await;
    start(&mut world, "gateway-3", true).await;
    let client = world.client(&["gateway-3"]).await;
    within(async {
        while rows(&world).iter().any(|row| row.rewritten.is_some()) {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    })
    .await;
    let left = read(&client, 0).await;
    assert!((ALL - KEYS..ALL).all(|number| left.get(&(number as i64)) == Some(&newest(number))), "{left:?}");
}

fn newest(number: usize) -> (String, String) {
    (format!("key {}", number % KEYS), format!("value {number:0>60}"))
}

async fn compacts(world: &mut World, has_bucket: bool) {
    start(world, "gateway-1", has_bucket).await;
    let client = world.client(&["gateway-1"]).await;
    client.admin().create_topic("table", 1, &SMALL).await.expect("created");
    let producer = producer(&client);
    write(&producer, 0..300).await;
    let all = 300;
    let left = within(async {
        loop {
            let left = read(&client, 0).await;
            // Two segments at the end stay as they are, of some 15 records each.
            if left.len() < 60 {
                return left;
            }
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    })
    .await;
    for number in all - KEYS..all {
        assert_eq!(left.get(&(number as i64)), Some(&newest(number)), "the newest of its key");
    }
    assert!(left.iter().all(|(offset, record)| *record == newest(*offset as usize)), "each at its offset");
    // Whoever comes back to an offset that is gone goes on behind it.
    let first = *left.keys().next().expect("some are left");
    assert!(first > 0, "{left:?}");
    // Another pass may remove more meanwhile.
    let resumed = read(&client, first - 1).await.into_keys().next();
    let first_now = read(&client, 0).await.into_keys().next();
    assert!((Some(first)..=first_now).contains(&resumed), "{resumed:?} is not between {first} and {first_now:?}");

    let mut kafka = Kafka::connect(world, "gateway-1").await;
    assert_eq!((kafka.offset("table", 0, -2).await.offset, kafka.offset("table", 0, -1).await.offset), (0, 300));
    let (mut at, mut seen) = (0, Vec::new());
    while at < 300 {
        let fetched = kafka.fetch_one("table", 0, at).await;
        let before = at;
        for part in &fetched.records.0 {
            for batch in split(part.clone(), true) {
                let batch = batch.expect("whole");
                let records = batch.records(Default::default()).expect("decodes");
                seen.extend(records.map(|record| record.expect("decodes").offset).filter(|offset| *offset >= at));
                at = batch.header().end_offset();
            }
        }
        assert!(at > before, "nobody waits before a hole: {at}");
    }
    seen.dedup();
    let now: Vec<i64> = read(&client, 0).await.into_keys().collect();
    assert!(now.iter().all(|offset| seen.contains(offset)), "{seen:?} and later {now:?}");

    // Another owner goes on with it.
    world.kill_gateway("gateway-1").await;
    start(world, "gateway-2", has_bucket).await;
    let client = world.client(&["gateway-2"]).await;
    let after = read(&client, 0).await;
    assert!((all - KEYS..all).all(|number| after.get(&(number as i64)) == Some(&newest(number))), "{after:?}");
}
