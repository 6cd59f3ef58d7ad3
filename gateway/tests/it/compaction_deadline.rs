//! `max.compaction.lag.ms` on quiet topics, configuration changes during compaction, and transaction markers.

use std::time::Duration;

use esker_client::{Client, Record, TransactionConfig};
use esker_kafka::{code, fetch};
use esker_types::Quorum;
use esker_wire::batch::{BatchBuilder, Compression, DecodeLimits, ProducerStamp, split};

use crate::compaction::start;
use crate::kafka_client::{Kafka, fetch_of};
use crate::world::{World, producer, within};

const TOPIC: &str = "customers";
const DEADLINE: (&str, &str) = ("max.compaction.lag.ms", "300");
const ONE: Quorum = Quorum { write: 1, ack: 1 };
const PAUSE: Duration = Duration::from_millis(50);

async fn create(world: &mut World, has_bucket: bool, configs: &[(&str, &str)]) -> (Client, Kafka) {
    start(world, "gateway-1", has_bucket).await;
    let client = world.client(&["gateway-1"]).await;
    let configs = [&[("cleanup.policy", "compact,delete")], configs].concat();
    client.admin().create_topic(TOPIC, 1, &configs).await.expect("created");
    (client, Kafka::connect(world, "gateway-1").await)
}

async fn put(client: &Client, key: &'static str, value: Option<&'static str>) {
    let record = Record { key: Some(key.into()), value: value.map(Into::into), ..Record::default() };
    let producer = producer(client);
    within(producer.send(TOPIC, Some(0), record).await.expect("queued")).await.expect("stored");
}

async fn alter(client: &Client, configs: &[(&str, &str)]) {
    client.admin().alter_topic(TOPIC, 0, configs, &[]).await.expect("altered");
}

/// The records and markers from `offset` on, and whether a response listed an aborted transaction. None: a fetch failed.
async fn log(kafka: &mut Kafka, mut offset: i64) -> Option<(Vec<String>, bool)> {
    let (mut found, mut lists_aborted) = (Vec::new(), false);
    loop {
        let request = fetch::Request { isolation_level: 1, ..fetch_of(TOPIC, &[(0, offset)], 1 << 20) };
        let fetched = kafka.fetch(11, request).await.responses.remove(0).partitions.remove(0);
        if fetched.error_code == code::NONE && offset == fetched.high_watermark {
            return Some((found, lists_aborted));
        }
        lists_aborted |= fetched.aborted_transactions.is_some_and(|aborted| !aborted.is_empty());
        let before = offset;
        for batch in split(fetched.records.0.concat().into(), true) {
            let batch = batch.expect("whole");
            for record in batch.records(DecodeLimits::default()).expect("decodes") {
                let record = record.expect("decodes");
                let what = match (batch.marker(), &record.value) {
                    (Some(marker), _) => if marker.commit { "commit" } else { "abort" }.into(),
                    (None, Some(value)) => String::from_utf8_lossy(value),
                    (None, None) => "tombstone".into(),
                };
                found.push(format!("{} {what}", record.offset));
            }
            offset = batch.header().end_offset();
        }
        if offset == before {
            return None;
        }
    }
}

async fn log_becomes(kafka: &mut Kafka, offset: i64, expected: &[&str]) {
    let mut last = None;
    let reached = async {
        loop {
            last = log(kafka, offset).await;
            if last.as_ref().is_some_and(|(found, _)| found == expected) {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    let is_reached = tokio::time::timeout(Duration::from_secs(50), reached).await.is_ok();
    assert!(is_reached, "the log is {last:?}, not {expected:?}");
}

/// Retries while the partition has no leader. Returns the base offset.
async fn produce(kafka: &mut Kafka, stamp: ProducerStamp, values: &[Option<&str>]) -> i64 {
    let mut builder = BatchBuilder::new(Compression::None, 100);
    values.iter().for_each(|value| builder.push(-1, Some(b"customer"), value.map(str::as_bytes), &[]));
    let batch = builder.build(Some(stamp)).into_bytes();
    within(async {
        loop {
            let answer = kafka.produce(9, TOPIC, 0, batch.clone()).await;
            match answer.error_code {
                code::NONE => return answer.base_offset,
                code::NOT_LEADER_OR_FOLLOWER | code::LEADER_NOT_AVAILABLE => tokio::time::sleep(PAUSE).await,
                other => panic!("error {other}: {:?}", answer.error_message),
            }
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_value_is_removed_from_a_quiet_topic_and_producer_state_survives() {
    for has_bucket in [true, false] {
        let mut world = World::new(1, ONE).await;
        let (_client, mut kafka) = create(&mut world, has_bucket, &[DEADLINE, ("segment.ms", "604800000")]).await;
        let first = ProducerStamp { id: kafka.producer_id().await.producer_id, epoch: 0, base_sequence: 0 };
        let second = ProducerStamp { id: kafka.producer_id().await.producer_id, ..first };
        assert_eq!(produce(&mut kafka, first, &[Some("erase me")]).await, 0);
        assert_eq!(produce(&mut kafka, second, &[Some("me too"), None]).await, 1);
        log_becomes(&mut kafka, 0, &["2 tombstone"]).await;

        world.kill_gateway("gateway-1").await;
        start(&mut world, "gateway-2", has_bucket).await;
        let mut kafka = Kafka::connect(&world, "gateway-2").await;
        assert_eq!(
            produce(&mut kafka, first, &[Some("erase me")]).await,
            0,
            "a retry of a removed batch is a duplicate"
        );
        assert_eq!(produce(&mut kafka, ProducerStamp { base_sequence: 1, ..first }, &[Some("new")]).await, 3);
        log_becomes(&mut kafka, 0, &["3 new"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deadline_that_is_set_later_covers_what_is_already_closed() {
    for has_bucket in [true, false] {
        let mut world = World::new(1, ONE).await;
        let (client, mut kafka) = create(&mut world, has_bucket, &[("segment.ms", "100")]).await;
        let stamp = ProducerStamp { id: kafka.producer_id().await.producer_id, epoch: 0, base_sequence: 0 };
        produce(&mut kafka, stamp, &[Some("erase me"), None]).await;
        let is_stored = |record: &esker_metadata_core::PartitionRecord| {
            record.last.is_some() && record.root.is_some() == has_bucket
        };
        within(async {
            while !world.store.inspect(|state| state.partitions().any(|record| is_stored(record))) {
                tokio::time::sleep(PAUSE).await;
            }
        })
        .await;
        log_becomes(&mut kafka, 0, &["0 erase me", "1 tombstone"]).await;
        alter(&client, &[DEADLINE]).await;
        log_becomes(&mut kafka, 0, &["1 tombstone"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compaction_continues_when_offload_is_switched_off_and_on() {
    let mut world = World::new(1, ONE).await;
    let (client, mut kafka) = create(&mut world, true, &[DEADLINE]).await;
    for (key, value) in [("a", "a1"), ("b", "b1"), ("a", "a2")] {
        put(&client, key, Some(value)).await;
    }
    log_becomes(&mut kafka, 0, &["1 b1", "2 a2"]).await;

    alter(&client, &[("esker.offload", "false")]).await;
    put(&client, "a", Some("a3")).await;
    put(&client, "a", None).await;
    log_becomes(&mut kafka, 0, &["1 b1", "4 tombstone"]).await;
    assert!(world.store.inspect(|state| state.segments().any(|row| row.end_offset == 5 && row.object.is_none())));

    alter(&client, &[("esker.offload", "true"), ("delete.retention.ms", "0")]).await;
    put(&client, "b", Some("b2")).await;
    log_becomes(&mut kafka, 0, &["5 b2"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compaction_continues_when_the_replication_factor_is_lowered() {
    let mut world = World::new(3, Quorum { write: 3, ack: 2 }).await;
    let (client, mut kafka) = create(&mut world, false, &[]).await;
    put(&client, "a", Some("a1")).await;
    put(&client, "a", Some("a2")).await;
    alter(&client, &[("esker.write.quorum", "1"), DEADLINE]).await;
    log_becomes(&mut kafka, 0, &["1 a2"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compaction_continues_after_records_were_deleted() {
    for has_bucket in [true, false] {
        let mut world = World::new(1, ONE).await;
        let (client, mut kafka) = create(&mut world, has_bucket, &[DEADLINE]).await;
        for (key, value) in [("a", "a1"), ("a", "a2"), ("b", "b1")] {
            put(&client, key, Some(value)).await;
        }
        log_becomes(&mut kafka, 0, &["1 a2", "2 b1"]).await;
        client.admin().delete_records(TOPIC, 0, Some(2)).await.expect("deleted");
        put(&client, "b", Some("b2")).await;
        log_becomes(&mut kafka, 2, &["3 b2"]).await;
        client.admin().delete_records(TOPIC, 0, None).await.expect("deleted");
        put(&client, "b", Some("b3")).await;
        put(&client, "b", Some("b4")).await;
        log_becomes(&mut kafka, 4, &["5 b4"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_marker_stays_while_its_transaction_has_records() {
    for has_bucket in [true, false] {
        let mut world = World::new(1, ONE).await;
        let (client, mut kafka) = create(&mut world, has_bucket, &[DEADLINE]).await;
        let mut producer =
            within(client.transactional_producer("app", TransactionConfig::default())).await.expect("initialized");
        for (key, value, commit) in [("a", "a1", true), ("b", "aborted", false), ("b", "b1", true), ("a", "a2", true)] {
            let transaction = producer.begin().await.expect("open");
            transaction
                .send(TOPIC, Some(0), Record::key_value(key, value))
                .await
                .expect("queued")
                .await
                .expect("stored");
            match commit {
                true => within(transaction.commit()).await.expect("committed"),
                false => within(transaction.abort()).await.expect("aborted"),
            }
        }
        log_becomes(&mut kafka, 0, &["1 commit", "3 abort", "4 b1", "5 commit", "6 a2", "7 commit"]).await;

        alter(&client, &[("delete.retention.ms", "0")]).await;
        put(&client, "c", Some("c1")).await;
        let expected = ["4 b1", "5 commit", "6 a2", "7 commit", "8 c1"];
        log_becomes(&mut kafka, 0, &expected).await;
        // Without its marker, an aborted transaction in a response would hide the producer's later records.
        assert_eq!(log(&mut kafka, 0).await, Some((expected.map(String::from).to_vec(), false)));
    }
}
