//! The Kafka door end to end: real sockets, every piece behind them.

use std::collections::BTreeSet;

use esker_kafka::{
    Api, Request, Response, Uuid, api_versions, code, describe_cluster, fetch, list_offsets, metadata,
    offset_for_leader_epoch,
};
use esker_metadata_core::{Assign, Command, DeleteTopic};
use esker_types::{ByteCount, Interval, Quorum};
use esker_wire::batch::{Compression, ProducerStamp};

use crate::kafka_client::{Kafka, address, batch, fetch_of, produce_of, values};
use crate::world::{World, numbered, producer, read_all, send, within};

const ONE: Quorum = Quorum { write: 1, ack: 1 };

async fn world(bookies: u64, quorum: Quorum, gateways: &[&str]) -> World {
    let mut world = World::new(bookies, quorum).await;
    for name in gateways {
        world.start_gateway_with(name, |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
    }
    world
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_doors_see_the_same_records_at_the_same_offsets() {
    let world = world(3, Quorum { write: 3, ack: 2 }, &["gateway-1"]).await;
    let native = world.client(&["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    let created = kafka.create("shared", 2, &[]).await;
    assert_eq!((created.error_code, created.num_partitions), (code::NONE, 2));
    within(send(&producer(&native), "shared", 1, 0..10)).await;
    for (offset, compression) in (10..).zip(Compression::ALL) {
        let value = format!("record {offset}");
        let sent = batch(compression, 1_000, &[&value], None);
        let stored = kafka.produce(9, "shared", 1, sent.bytes().clone()).await;
        assert_eq!((stored.error_code, stored.base_offset), (code::NONE, offset));
        // Byte for byte, but for what the broker sets.
        let fetched = kafka.fetch_one("shared", 1, offset).await;
        let got = fetched.records.0.concat();
        assert_eq!((&got[8..12], &got[16..]), (&sent.bytes()[8..12], &sent.bytes()[16..]));
    }
    assert_eq!(read_all(&native, "shared", 1).await, numbered(0..15));
    let all = values(&kafka.fetch_one("shared", 1, 0).await.records);
    assert_eq!(all.into_iter().map(|(_, value)| value).collect::<Vec<_>>(), numbered(0..15));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_that_was_replaced_unawares_does_not_send_readers_back() {
    let mut world = world(3, Quorum { write: 3, ack: 2 }, &["gateway-1"]).await;
    let mut old = Kafka::connect(&world, "gateway-1").await;
    old.create("torn", 1, &[]).await;
    let first = world.client(&["gateway-1"]).await;
    within(send(&producer(&first), "torn", 0, 0..3)).await;
    let code_at = async |kafka: &mut Kafka, offset| kafka.fetch_one("torn", 0, offset).await.error_code;
    assert_eq!(code_at(&mut old, 5).await, code::OFFSET_OUT_OF_RANGE, "it is the owner, and there is no more");

    world.start_gateway_with("gateway-2", |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
    world.gateways["gateway-1"].news.cancel();
    let session = world.session("gateway-2");
    let (partition, expect_epoch) = world.store.inspect(|state| {
        let record = state.partition_of("torn", 0).expect("it exists");
        (record.id, record.epoch)
    });
    let assigned = world.store.apply(vec![Assign { partition, expect_epoch, session }.into()]).single();
    assigned.expect("assigned");
    let second = world.client(&["gateway-2"]).await;
    within(send(&producer(&second), "torn", 0, 3..8)).await;

    assert_eq!(code_at(&mut old, 5).await, code::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(old.offset("torn", 0, 0).await.error_code, code::NONE, "what it had it may still tell");
    let mut new = Kafka::connect(&world, "gateway-2").await;
    // The batch that holds the offset may begin before it.
    assert!(values(&new.fetch_one("torn", 0, 5).await.records).contains(&(5, "record 5".to_owned())));
    assert_eq!(code_at(&mut new, 9).await, code::OFFSET_OUT_OF_RANGE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_version_of_produce_and_fetch_works() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    let topic_id = kafka.create("versions", 1, &[]).await.topic_id;
    let mut next = 0;
    let one = batch(Compression::None, 1, &["v"], None).into_bytes();
    for version in 3..=13 {
        let stored = kafka.produce_to(version, ("versions", topic_id), 0, one.clone()).await;
        assert_eq!((stored.error_code, stored.base_offset), (code::NONE, next), "produce v{version}");
        next += 1;
    }
    for version in 4..=17 {
        let mut request = fetch_of("versions", &[(0, 2)], 1 << 20);
        if version >= 13 {
            request.topics[0].topic_id = topic_id;
        }
        let answer = kafka.fetch(version, request).await;
        let partition = &answer.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.high_watermark), (code::NONE, next), "fetch v{version}");
        assert_eq!(values(&partition.records).len(), 9, "fetch v{version}");
    }
    // Also under a name that is there: it may be another topic by now.
    let unknown = ("versions", Uuid([9; 16]));
    let mut request = fetch_of(unknown.0, &[(0, 0)], 100);
    request.topics[0].topic_id = unknown.1;
    assert_eq!(kafka.fetch(17, request).await.responses[0].partitions[0].error_code, code::UNKNOWN_TOPIC_ID);
    assert_eq!(kafka.produce_to(13, unknown, 0, one).await.error_code, code::UNKNOWN_TOPIC_ID);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_fetch_wakes_when_data_comes() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let (mut reader, mut writer) =
        (Kafka::connect(&world, "gateway-1").await, Kafka::connect(&world, "gateway-1").await);
    reader.create("wake", 2, &[]).await;
    // A topic is there a moment before its partitions have an owner that is ready.
    for index in 0..2 {
        within(async { while reader.fetch_one("wake", index, 0).await.error_code == code::NOT_LEADER_OR_FOLLOWER {} })
            .await;
    }
    // With nothing to wait for it is answered at once, empty: length 0, not null.
    let empty = reader.fetch_one("wake", 0, 0).await;
    assert_eq!((empty.error_code, empty.records.len()), (code::NONE, 0));
    // Longer than the test may take: only data can end it.
    let patient = fetch::Request { max_wait_ms: i32::MAX, ..fetch_of("wake", &[(0, 0), (1, 0)], 1 << 20) };
    let id = reader.send(11, &Request::Fetch(patient)).await;
    writer.produce(9, "wake", 1, batch(Compression::None, 1, &["now"], None).into_bytes()).await;
    let (answered, Response::Fetch(answer)) = within(reader.receive(Api::Fetch, 11)).await else {
        panic!("another answer");
    };
    assert_eq!(answered, id);
    let partitions = &answer.responses[0].partitions;
    assert_eq!(partitions.len(), 2, "every partition that was asked for is answered");
    assert_eq!(values(&partitions[1].records), [(0, "now".to_owned())]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_of_a_fetch_hold_but_one_batch_always_comes() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("limits", 2, &[]).await;
    let one = batch(Compression::None, 1, &["a", "b", "c"], None).into_bytes();
    for index in 0..2 {
        for _ in 0..4 {
            kafka.produce(9, "limits", index, one.clone()).await;
        }
    }
    let size = one.len() as i32;
    let count = |partition: &fetch::Partition| partition.records.len() as i32 / size;
    // Inside a batch: the batch comes whole.
    let middle = kafka.fetch_one("limits", 0, 4).await;
    assert_eq!((values(&middle.records)[0].0, count(&middle)), (3, 3));
    let counts = async |kafka: &mut Kafka, max_bytes: i32, partition_max: i32| {
        let request = fetch::Request { max_bytes, ..fetch_of("limits", &[(0, 0), (1, 0)], partition_max) };
        let answer = kafka.fetch(11, request).await;
        answer.responses[0].partitions.iter().map(count).collect::<Vec<_>>()
    };
    assert_eq!(counts(&mut kafka, 1, 1).await, [1, 0]);
    assert_eq!(counts(&mut kafka, 1 << 20, 2 * size).await, [2, 2]);
    assert_eq!(counts(&mut kafka, 5 * size, 1 << 20).await, [4, 1]);
    assert_eq!(counts(&mut kafka, 4 * size, 1 << 20).await, [4, 0], "the second is listed all the same");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_waits_for_its_least_bytes_only_at_the_end_of_the_log() {
    let mut world = World::new(1, ONE).await;
    world
        .start_gateway_with("gateway-1", |config| {
            config.kafka.listen = "127.0.0.1:0".to_owned();
            // Longer than the test may take: no wait here ends by itself.
            config.kafka.fetch_wait_max = Interval::secs(3_600);
        })
        .await;
    let (mut reader, mut writer) =
        (Kafka::connect(&world, "gateway-1").await, Kafka::connect(&world, "gateway-1").await);
    reader.create("least", 1, &[]).await;
    let one = batch(Compression::None, 1, &["a"], None).into_bytes();
    for _ in 0..4 {
        assert_eq!(writer.produce(9, "least", 0, one.clone()).await.error_code, code::NONE);
    }
    let size = one.len() as i32;
    let patient = |offset, min_bytes, partition_max| fetch::Request {
        max_wait_ms: i32::MAX,
        min_bytes,
        ..fetch_of("least", &[(0, offset)], partition_max)
    };
    // More is there than the partition may give at a time: nothing that is still to come would change that.
    let answer = reader.fetch(11, patient(0, 3 * size, 2 * size)).await;
    assert_eq!(values(&answer.responses[0].partitions[0].records).len(), 2);
    let id = reader.send(11, &Request::Fetch(patient(3, 2 * size, 1 << 20))).await;
    writer.produce(9, "least", 0, one).await;
    let (answered, Response::Fetch(answer)) = reader.receive(Api::Fetch, 11).await else { panic!("another answer") };
    assert_eq!(answered, id);
    assert_eq!(values(&answer.responses[0].partitions[0].records).len(), 2, "the last one, and the one that came");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replays_come_from_bookies_across_segments() {
    let mut world = World::new(3, Quorum { write: 3, ack: 2 }).await;
    world
        .start_gateway_with("gateway-1", |config| {
            config.kafka.listen = "127.0.0.1:0".to_owned();
            config.tail_cache = ByteCount(1);
        })
        .await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("old", 1, &[("segment.bytes", "65536")]).await;
    let filler = "x".repeat(5_000);
    for number in 0..100 {
        let value = format!("{number} {filler}");
        let stored =
            kafka.produce(9, "old", 0, batch(Compression::None, number * 10, &[&value], None).into_bytes()).await;
        assert_eq!(stored.base_offset, number);
    }
    let (mut offset, mut seen) = (0, Vec::new());
    while offset < 100 {
        let mut answer = kafka.fetch(11, fetch_of("old", &[(0, offset)], 20_000)).await;
        let found = values(&answer.responses.remove(0).partitions.remove(0).records);
        offset = found.last().expect("there is more").0 + 1;
        seen.extend(found.into_iter().map(|(offset, _)| offset));
    }
    assert_eq!(seen, (0..100).collect::<Vec<_>>());
    // A jump back is served too, and any time finds its record.
    assert_eq!(values(&kafka.fetch_one("old", 0, 17).await.records)[0].0, 17);
    for (time, offset) in [(0, 0), (1, 1), (500, 50), (990, 99)] {
        assert_eq!(kafka.offset("old", 0, time).await.offset, offset, "time {time}");
    }
    assert_eq!(kafka.offset("old", 0, 991).await.offset, -1);
    assert_eq!((kafka.offset("old", 0, -3).await.offset, kafka.offset("old", 0, -1).await.offset), (99, 100));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn times_are_found_inside_batches() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("times", 1, &[]).await;
    assert_eq!(kafka.offset("times", 0, -3).await.offset, -1, "no record, no largest timestamp");
    for compression in [Compression::None, Compression::Zstd] {
        kafka.produce(9, "times", 0, batch(compression, 1_000, &["a", "b", "c"], None).into_bytes()).await;
    }
    kafka.produce(9, "times", 0, batch(Compression::None, 5, &["late"], None).into_bytes()).await;
    for (time, expected) in [(0, (0, 1_000)), (1_001, (1, 1_001)), (1_002, (2, 1_002)), (-3, (2, 1_002))] {
        let found = kafka.offset("times", 0, time).await;
        assert_eq!((found.offset, found.timestamp), expected, "time {time}");
    }
    assert_eq!(kafka.offset("times", 0, 1_003).await.offset, -1);
    assert_eq!(kafka.offset("times", 0, -2).await.offset, 0);
    assert_eq!(kafka.offset("times", 0, -4).await.offset, 0, "without a bucket all is local");
    assert_eq!(kafka.offset("times", 0, -5).await.offset, -1, "and nothing is in one");
    // Each word has a meaning from its version on.
    for (word, since) in [(-1, 1), (-2, 1), (-3, 7), (-4, 8), (-5, 9), (-6, 11), (-7, i16::MAX)] {
        for version in 1..=11 {
            let partition = list_offsets::RequestPartition { timestamp: word, ..Default::default() };
            let topic = list_offsets::RequestTopic { name: "times".to_owned(), partitions: vec![partition] };
            let request = list_offsets::Request { topics: vec![topic], ..Default::default() };
            let Response::ListOffsets(answer) = kafka.ask(version, Request::ListOffsets(request)).await else {
                panic!("another answer");
            };
            let expected = if version >= since { code::NONE } else { code::UNSUPPORTED_VERSION };
            assert_eq!(answer.topics[0].partitions[0].error_code, expected, "{word} in version {version}");
        }
    }
}

/// Some clients leave the largest timestamp of a batch empty, or know of the first record only.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn times_are_found_that_the_header_does_not_know() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("times", 1, &[]).await;
    for (batches, compression) in (0..).zip([Compression::None, Compression::Zstd]) {
        for (from, largest) in [(1_000, -1i64), (2_000, 0), (3_000, 3_000)] {
            let from = from + 10_000 * batches;
            let largest = if largest > 0 { from } else { largest };
            let mut bytes = batch(compression, from, &["a", "b", "c"], None).into_bytes().to_vec();
            // The field, then the checksum of all behind it.
            bytes[35..43].copy_from_slice(&largest.to_be_bytes());
            let crc = esker_types::checksum::crc32c(&bytes[21..]);
            bytes[17..21].copy_from_slice(&crc.to_be_bytes());
            assert_eq!(kafka.produce(9, "times", 0, bytes.into()).await.error_code, code::NONE);
        }
    }
    for (offset, time) in (0..).zip([1_000, 2_000, 3_000, 11_000, 12_000, 13_000]) {
        let found = kafka.offset("times", 0, time + 2).await;
        assert_eq!((found.offset, found.timestamp), (offset * 3 + 2, time + 2));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_that_do_not_parse_are_found_as_a_batch() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("nonsense", 1, &[]).await;
    for (compression, from_ms) in [(Compression::None, 1_000), (Compression::Gzip, 2_000)] {
        // The length of the first record, or the first byte of what gzip wrote. The CRC is right.
        let mut broken = batch(compression, from_ms, &["a", "b"], None).bytes().to_vec();
        broken[61] ^= 0x7f;
        let crc = esker_types::checksum::crc32c(&broken[21..]);
        broken[17..21].copy_from_slice(&crc.to_be_bytes());
        assert_eq!(kafka.produce(9, "nonsense", 0, broken.into()).await.error_code, code::NONE);
    }
    kafka.produce(9, "nonsense", 0, batch(Compression::None, 3_000, &["good"], None).into_bytes()).await;
    for (time, expected) in [(0, (0, 1_001)), (1_500, (2, 2_001)), (2_500, (4, 3_000)), (-3, (4, 3_000))] {
        let found = kafka.offset("nonsense", 0, time).await;
        assert_eq!((found.error_code, found.offset, found.timestamp), (code::NONE, expected.0, expected.1), "{time}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clocks_of_clients_mean_nothing_where_the_gateway_dates() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("dated", 1, &[("message.timestamp.type", "LogAppendTime")]).await;
    // In the year 2096.
    let ahead = batch(Compression::None, 4_000_000_000_000, &["a", "b"], None).into_bytes();
    let stored = kafka.produce(9, "dated", 0, ahead).await;
    assert_eq!(stored.error_code, code::NONE);
    let found = kafka.offset("dated", 0, -3).await;
    assert_eq!((found.offset, found.timestamp), (0, stored.log_append_time_ms));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idempotence_answers_as_kafka_does() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("once", 1, &[]).await;
    let id = kafka.producer_id().await.producer_id;
    assert!(id > 0);
    let of = |base_sequence| {
        let stamp = ProducerStamp { id, epoch: 0, base_sequence };
        batch(Compression::None, 1, &["a", "b"], Some(stamp)).into_bytes()
    };
    let mut damaged = of(0).to_vec();
    *damaged.last_mut().expect("not empty") ^= 1;
    assert_eq!(kafka.produce(9, "once", 0, damaged.into()).await.error_code, code::CORRUPT_MESSAGE);
    let unknown = kafka.produce(9, "once", 0, of(2)).await;
    let found = (unknown.error_code, unknown.log_start_offset);
    assert_eq!(found, (code::UNKNOWN_PRODUCER_ID, 0), "without the log's start Java's producers do not go on");
    let mut send = async |epoch, sequence| {
        let stamp = ProducerStamp { id, epoch, base_sequence: sequence };
        let stored =
            kafka.produce(9, "once", 0, batch(Compression::None, 1, &["a", "b"], Some(stamp)).into_bytes()).await;
        (stored.error_code, stored.base_offset)
    };
    assert_eq!(send(0, 2).await, (code::UNKNOWN_PRODUCER_ID, -1));
    assert_eq!(send(0, 0).await, (code::NONE, 0));
    assert_eq!(send(0, 2).await, (code::NONE, 2));
    assert_eq!(send(0, 0).await, (code::NONE, 0), "a duplicate gets the first offset");
    assert_eq!(send(0, 6).await, (code::OUT_OF_ORDER_SEQUENCE_NUMBER, -1));
    assert_eq!(send(1, 0).await, (code::NONE, 4));
    assert_eq!(send(0, 4).await, (code::INVALID_PRODUCER_EPOCH, -1));
    assert_eq!(kafka.offset("once", 0, -1).await.offset, 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_go_on_counting_where_their_topic_was_made_anew() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    let id = kafka.producer_id().await.producer_id;
    for life in 0..3 {
        kafka.create("again", 1, &[]).await;
        for batches in 0..2 {
            let stamp = ProducerStamp { id, epoch: 0, base_sequence: 4 * life + 2 * batches };
            let records = batch(Compression::None, 1, &["a", "b"], Some(stamp)).into_bytes();
            let stored = kafka.produce(9, "again", 0, records).await;
            assert_eq!((stored.error_code, stored.base_offset), (code::NONE, 2 * i64::from(batches)), "life {life}");
        }
        let topic = world.store.inspect(|state| state.topic_by_name("again").map(|topic| topic.id));
        let topic = topic.expect("it is there");
        world.store.apply(vec![Command::DeleteTopic(DeleteTopic { topic })]);
    }
}

/// As after a topic was recreated twice, with another leader in between.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redirected_batch_that_never_returns_does_not_stop_its_producer() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    let id = kafka.producer_id().await.producer_id;
    let of = |base_sequence| {
        batch(Compression::None, 1, &["a"], Some(ProducerStamp { id, epoch: 0, base_sequence })).into_bytes()
    };
    assert_eq!(kafka.produce(9, "again", 0, of(1)).await.error_code, code::UNKNOWN_TOPIC_OR_PARTITION);
    kafka.create("again", 1, &[]).await;
    for expected in [code::NOT_LEADER_OR_FOLLOWER, code::NOT_LEADER_OR_FOLLOWER, code::NONE] {
        assert_eq!(kafka.produce(9, "again", 0, of(2)).await.error_code, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelined_requests_are_answered_in_order_and_acks_0_not_at_all() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("pipe", 1, &[]).await;
    let mut owed = Vec::new();
    for number in 0..50 {
        let value = number.to_string();
        let records = batch(Compression::None, 1, &[&value], None).into_bytes();
        let acks = if number % 5 == 0 { 0 } else { -1 };
        let id = kafka.send(8, &produce_of("pipe", 0, records, acks)).await;
        owed.extend((acks != 0).then_some((id, number)));
    }
    for (id, number) in owed {
        let (answered, Response::Produce(answer)) = kafka.receive(Api::Produce, 8).await else {
            panic!("another answer");
        };
        let stored = &answer.responses[0].partition_responses[0];
        assert_eq!((answered, stored.error_code, stored.base_offset), (id, code::NONE, number));
    }
    assert_eq!(values(&kafka.fetch_one("pipe", 0, 0).await.records).len(), 50);
    // An error has no answer either; the connection's end tells it.
    kafka.send(8, &produce_of("no-such-topic", 0, batch(Compression::None, 1, &["x"], None).into_bytes(), 0)).await;
    assert!(kafka.frame().await.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_gateways_are_two_brokers_and_point_at_each_other() {
    let mut world = world(3, Quorum { write: 3, ack: 2 }, &["gateway-1", "gateway-2"]).await;
    let mut one = Kafka::connect(&world, "gateway-1").await;
    let id = one.create("spread", 6, &[]).await.topic_id;
    let mut seen = BTreeSet::new();
    for version in 0..=13 {
        let topics = Some(vec![metadata::RequestTopic { name: Some("spread".to_owned()), ..Default::default() }]);
        let request = metadata::Request { topics, ..Default::default() };
        let Response::Metadata(answer) = one.ask(version, Request::Metadata(request)).await else {
            panic!("another answer");
        };
        let ports: BTreeSet<i32> = answer.brokers.iter().map(|broker| broker.port).collect();
        let doors = ["gateway-1", "gateway-2"].map(|name| i32::from(address(&world, name).port()));
        assert_eq!(ports, BTreeSet::from(doors), "v{version}");
        assert_eq!(answer.topics[0].partitions.len(), 6);
        for partition in &answer.topics[0].partitions {
            let leader = answer.brokers.iter().find(|broker| broker.node_id == partition.leader_id).expect("a broker");
            assert!(partition.replica_nodes.contains(&leader.node_id) && leader.node_id > 0);
            seen.insert((partition.partition_index, leader.port));
        }
    }
    // Only the owner takes records and answers fetches.
    let other = address(&world, "gateway-2").port();
    for (index, port) in &seen {
        let stored = one.produce(11, "spread", *index, batch(Compression::None, 1, &["x"], None).into_bytes()).await;
        let fetched = one.fetch_one("spread", *index, 0).await;
        match *port == i32::from(other) {
            true => {
                assert_eq!(stored.error_code, code::NOT_LEADER_OR_FOLLOWER);
                assert!(stored.current_leader.leader_id > 0, "the answer names the leader");
                assert_eq!(fetched.error_code, code::NOT_LEADER_OR_FOLLOWER);
                let mut request = fetch_of("", &[(*index, 0)], 1);
                request.topics[0].topic_id = id;
                let ports = one.fetch(16, request).await.node_endpoints.into_iter().map(|node| node.port);
                assert_eq!(ports.collect::<Vec<_>>(), [i32::from(other)], "and where it is");
            }
            false => assert_eq!((stored.error_code, fetched.error_code), (code::NONE, code::NONE)),
        }
    }
    // The other one dies: its partitions go on here, with all that was acknowledged.
    world.kill_gateway("gateway-2").await;
    let mut fenced = async |version, include_fenced_brokers| {
        let request = describe_cluster::Request { endpoint_type: 1, include_fenced_brokers, ..Default::default() };
        let Response::DescribeCluster(answer) = one.ask(version, Request::DescribeCluster(request)).await else {
            panic!("another answer");
        };
        let each = answer.brokers.into_iter().map(|broker| (broker.port == i32::from(other), broker.is_fenced));
        each.collect::<BTreeSet<_>>()
    };
    within(async { while fenced(1, false).await.len() > 1 {} }).await;
    assert_eq!(fenced(2, false).await, BTreeSet::from([(false, false)]));
    assert_eq!(fenced(2, true).await, BTreeSet::from([(false, false), (true, true)]));
    for (index, _) in &seen {
        let stored = within(async {
            loop {
                let records = batch(Compression::None, 1, &["after"], None).into_bytes();
                let stored = one.produce(9, "spread", *index, records).await;
                if stored.error_code != code::NOT_LEADER_OR_FOLLOWER {
                    break stored;
                }
            }
        })
        .await;
        assert_eq!(stored.error_code, code::NONE);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn epochs_are_checked_and_told() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("epochs", 1, &[]).await;
    kafka.produce(9, "epochs", 0, batch(Compression::None, 1, &["x"], None).into_bytes()).await;
    let epoch = kafka.offset("epochs", 0, -1).await.leader_epoch;
    for (claimed, expected) in [
        (-1, code::NONE),
        (epoch, code::NONE),
        (epoch + 1, code::UNKNOWN_LEADER_EPOCH),
        (epoch - 1, code::FENCED_LEADER_EPOCH),
    ] {
        let mut request = fetch_of("epochs", &[(0, 0)], 1 << 20);
        request.topics[0].partitions[0].current_leader_epoch = claimed;
        let expected = if claimed < 0 { code::NONE } else { expected };
        assert_eq!(kafka.fetch(11, request).await.responses[0].partitions[0].error_code, expected, "{claimed}");
    }
    let partition =
        offset_for_leader_epoch::RequestPartition { partition: 0, leader_epoch: epoch, ..Default::default() };
    let topic = offset_for_leader_epoch::RequestTopic { topic: "epochs".to_owned(), partitions: vec![partition] };
    let request = offset_for_leader_epoch::Request { topics: vec![topic], ..Default::default() };
    let Response::OffsetForLeaderEpoch(answer) = kafka.ask(4, Request::OffsetForLeaderEpoch(request)).await else {
        panic!("another answer");
    };
    let told = &answer.topics[0].partitions[0];
    assert_eq!((told.error_code, told.leader_epoch, told.end_offset), (code::NONE, epoch, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_version_of_api_versions_is_answered_and_the_connection_stays() {
    let world = world(1, ONE, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.raw(b"\x00\x12\x00\x63\x00\x00\x00\x07\x00\x04somefuturebytes").await;
    let (id, Response::ApiVersions(answer)) = kafka.receive(Api::ApiVersions, 0).await else {
        panic!("another answer");
    };
    assert_eq!((id, answer.error_code), (7, code::UNSUPPORTED_VERSION));
    let produce = answer.api_keys.iter().find(|api| api.api_key == 0).expect("advertised");
    assert_eq!(produce.min_version, 0, "older librdkafka switches compression off otherwise");
    let request =
        api_versions::Request { client_software_name: "esker".to_owned(), client_software_version: "1".to_owned() };
    for version in 0..=4 {
        let Response::ApiVersions(answer) = kafka.ask(version, Request::ApiVersions(request.clone())).await else {
            panic!("another answer");
        };
        assert_eq!(answer.error_code, code::NONE);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_lists_a_broker_while_no_gateway_has_a_session() {
    let world = world(3, Quorum { write: 3, ack: 2 }, &["gateway-1"]).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("orders", 1, &[]).await;
    world.store.set_unavailable(true);
    world.expire(world.session("gateway-1"));
    let response = within(async {
        loop {
            let request = Request::Metadata(metadata::Request { topics: None, ..Default::default() });
            let Response::Metadata(response) = kafka.ask(12, request).await else { panic!("another response") };
            if response.topics.iter().flat_map(|topic| &topic.partitions).all(|partition| partition.leader_id == -1) {
                break response;
            }
        }
    })
    .await;
    let ports: Vec<i32> = response.brokers.iter().map(|broker| broker.port).collect();
    assert_eq!(ports, [i32::from(address(&world, "gateway-1").port())]);
}
