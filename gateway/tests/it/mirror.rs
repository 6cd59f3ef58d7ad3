//! Mirror topics: batches of another cluster at their own offsets, in every tier and for every kind of consumer.

mod cut_over;

use std::sync::Arc;

use bytes::Bytes;
use esker_client::native::{MirrorAppend, MirrorAppended, MirrorChange, MirrorSource, MirrorState};
use esker_client::{Client, Error, ErrorCode, MirrorWriter, ReaderConfig, Start};
use esker_kafka::code;
use esker_types::units::ByteCount;
use esker_types::{Offset, Quorum};
use esker_wire::batch::{Batch, BatchBuilder, Compression, DecodeLimits, Marker, ProducerStamp, split};

use crate::consumers::{eventually, kafka_values, leader, roll};
use crate::lost_markers::{partition, restore, start_gateways};
use crate::world::{World, within};

const TOPIC: &str = "orders";
const SINGLE: Quorum = Quorum { write: 1, ack: 1 };
const FAR: Offset = 5_000_000_000;
const FARTHER: Offset = 1 << 36;

/// A batch whose records have their values as keys, and their offsets as timestamps.
fn plain(offset: Offset, values: &[&str]) -> Batch {
    let mut builder = BatchBuilder::new(Compression::None, 100);
    for (at, value) in (offset..).zip(values) {
        builder.push(at, Some(value.as_bytes()), Some(value.as_bytes()), &[]);
    }
    let mut batch = builder.build(Some(ProducerStamp { id: 7, epoch: 3, base_sequence: 0 }));
    batch.assign(offset, 99);
    batch
}

fn transactional(offset: Offset, value: &str) -> Batch {
    let mut batch = plain(offset, &[value]);
    batch.set_transactional();
    batch
}

fn marker(offset: Offset, commit: bool) -> Batch {
    let mut batch = Marker { commit, number: 0 }.batch(offset, 7, 3);
    batch.assign(offset, 99);
    batch
}

fn payload(batches: &[Batch]) -> Bytes {
    batches.iter().flat_map(|batch| batch.bytes().iter().copied()).collect()
}

async fn cluster(url: &str, configs: &[(&str, &str)]) -> (World, Client) {
    let mut world = World::new(1, SINGLE).await;
    let client = start_gateways(&mut world, url, 1).await;
    within(client.admin().create_mirror(TOPIC, 1, configs, MirrorSource::new("old", &[9; 16]))).await.expect("created");
    (world, client)
}

async fn writer(client: &Client) -> MirrorWriter {
    within(client.mirror_writer(TOPIC, &[], 0)).await.expect("opens")
}

async fn send(writer: &mut MirrorWriter, request: &MirrorAppend, batches: &[Batch]) -> Result<MirrorAppended, Error> {
    within(writer.send(request, payload(batches))).await?;
    within(writer.acked()).await
}

/// Appends at the end, on a new stream.
async fn append(client: &Client, end: Offset, batches: &[Batch], aborted: &[Offset]) {
    let mut writer = writer(client).await;
    let mut request = MirrorAppend::new(writer.opened().end, end);
    request.aborted = aborted.to_vec();
    assert_eq!(send(&mut writer, &request, batches).await.expect("stored").end, end);
}

/// Waits until the leader enforces the new state.
async fn change(client: &Client, from: MirrorState, to: MirrorState) {
    let mut change = MirrorChange::new(TOPIC, &[], from, to);
    change.source = (from == MirrorState::None).then(|| MirrorSource::new("old", &[]));
    within(client.admin().set_mirror(vec![change])).await.expect("changed");
    eventually(async || {
        let seen = client.admin().describe_mirror(TOPIC, 0).await;
        seen.is_ok_and(|seen| seen.state() == to && (to != MirrorState::Promoted || seen.mirrored_to.is_some()))
    })
    .await;
}

/// Offsets and values below `end`.
async fn native(client: &Client, mut config: ReaderConfig, end: Offset, committed: bool) -> Vec<(Offset, String)> {
    config.end = Some(end);
    let (mut reader, mut found) = (client.reader_with(TOPIC, 0, config), Vec::new());
    if !committed {
        reader.read_uncommitted();
    }
    while let Some(fetched) = within(reader.next()).await {
        for record in fetched.expect("readable").records().expect("decodes") {
            let record = record.expect("decodes");
            found.push((record.offset, String::from_utf8(record.value.expect("a value").to_vec()).expect("text")));
        }
    }
    found
}

/// One producer id with both outcomes, markers that the source's cleaner has dropped, wide gaps, and an aborted batch at the end.
fn history() -> (Vec<Batch>, [Offset; 3], Offset) {
    let batches = vec![
        plain(FAR, &["a", "b"]),
        transactional(FAR + 2, "aborted 1"),
        marker(FAR + 3, false),
        transactional(FAR + 4, "no marker"),
        transactional(FAR + 10, "aborted 2"),
        transactional(FAR + 20, "c"),
        marker(FAR + 21, true),
        plain(FARTHER, &["d"]).with_delete_horizon(DecodeLimits::default(), i64::MAX / 2).expect("valid"),
        transactional(FARTHER + 1, "aborted 3"),
    ];
    (batches, [FAR + 2, FAR + 10, FARTHER + 1], FARTHER + 2)
}

fn expected(committed: bool) -> Vec<(Offset, String)> {
    let all = [(FAR, "a"), (FAR + 1, "b"), (FAR + 2, "aborted 1"), (FAR + 4, "no marker"), (FAR + 10, "aborted 2")];
    let all = all.into_iter().chain([(FAR + 20, "c"), (FARTHER, "d"), (FARTHER + 1, "aborted 3")]);
    all.filter(|(_, value)| !committed || !value.starts_with("aborted")).map(|(at, value)| (at, value.into())).collect()
}

async fn check_history(world: &World, client: &Client, tier: &str) {
    let (batches, _, end) = history();
    let mut kafka = leader(world, TOPIC).await;
    for committed in [true, false] {
        let values: Vec<String> = expected(committed).into_iter().map(|(_, value)| value).collect();
        assert_eq!(kafka_values(&mut kafka, TOPIC, committed).await, values, "{tier}");
        let found = native(client, ReaderConfig::new(Start::Earliest), end, committed).await;
        assert_eq!(found, expected(committed), "{tier}");
    }
    let fetched = kafka.fetch_one(TOPIC, 0, 17).await;
    assert_eq!(fetched.last_stable_offset, fetched.high_watermark, "{tier}: a mirror has no open transaction");
    let mut first = split(fetched.records.0.concat().into(), true).next().expect("a batch").expect("valid");
    first.assign(first.header().base_offset, 99);
    assert_eq!(first, batches[0], "{tier}: only the leader epoch differs");
    // -3 asks for the largest timestamp.
    for (time, offset) in [(0, FAR), (FAR + 11, FAR + 20), (FAR + 22, FARTHER), (-3, FARTHER + 1)] {
        let listed = kafka.offset(TOPIC, 0, time).await;
        assert_eq!((listed.error_code, listed.offset), (code::NONE, offset), "{tier}: time {time}");
    }
    for (before, base) in [(end, Some(FARTHER + 1)), (FARTHER, Some(FAR + 21)), (FAR, None)] {
        let last = within(client.last_batch(TOPIC, 0, before)).await.expect("readable");
        assert_eq!(last.map(|batch| batch.header().base_offset), base, "{tier}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumers_get_the_source_s_offsets_and_outcomes_from_every_tier() {
    let bucket = tempfile::tempdir().expect("a temporary directory");
    let url = format!("file://{}", bucket.path().display());
    let (world, client) = cluster(&url, &[]).await;
    let (batches, aborted, end) = history();
    append(&client, FAR + 15, &batches[..5], &aborted[..2]).await;
    append(&client, end, &batches[5..], &aborted[2..]).await;
    check_history(&world, &client, "tail cache").await;
    roll(&world, &client, TOPIC).await;
    check_history(&world, &client, "bookies").await;

    let mut world = restore(world, &url, 1).await;
    let client = start_gateways(&mut world, &url, 1).await;
    check_history(&world, &client, "bucket").await;
    let mirror = within(client.admin().mirror(TOPIC)).await.expect("listed").expect("still a mirror");
    assert_eq!((mirror.state(), mirror.source), (MirrorState::Following, MirrorSource::new("old", &[9; 16])));

    let pushed = || world.gateways.values().map(|gateway| gateway.counted("esker_gateway_read_bytes")).sum::<u64>();
    let (before, history) = (pushed(), esker_replay::Bucket::open(&url, ByteCount(0)).await.expect("opens"));
    let config = ReaderConfig { history: Some(Arc::new(history)), ..ReaderConfig::new(Start::Earliest) };
    for committed in [true, false] {
        assert_eq!(native(&client, config.clone(), end, committed).await, expected(committed), "direct replay");
    }
    assert_eq!(pushed(), before, "no gateway served the direct replay");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compaction_drops_aborted_batches_and_they_replace_no_record() {
    let bucket = tempfile::tempdir().expect("a temporary directory");
    for url in [String::new(), format!("file://{}", bucket.path().display())] {
        let configs = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")];
        let (world, client) = cluster(&url, &configs).await;
        append(&client, FAR + 2, &[transactional(3, "key"), transactional(FAR + 1, "key")], &[FAR + 1]).await;
        for offset in FAR + 2..FAR + 4 {
            roll(&world, &client, TOPIC).await;
            append(&client, offset + 1, &[plain(offset, &[&offset.to_string()])], &[]).await;
        }
        roll(&world, &client, TOPIC).await;
        let first_segment =
            async |committed| native(&client, ReaderConfig::new(Start::Earliest), FAR + 2, committed).await;
        eventually(async || first_segment(false).await.len() < 2).await;
        for committed in [true, false] {
            assert_eq!(first_segment(committed).await, [(3, "key".to_owned())], "{url:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_append_must_continue_the_log_and_its_own_stream() {
    let (_world, client) = cluster("", &[]).await;
    let (mut first, mut second) = (writer(&client).await, writer(&client).await);
    for offset in 0..3 {
        first.send(&MirrorAppend::new(offset, offset + 1), payload(&[plain(offset, &["x"])])).await.expect("sent");
    }
    for end in 1..=3 {
        assert_eq!(within(first.acked()).await.expect("stored").end, end);
    }
    send(&mut second, &MirrorAppend::new(3, 4), &[plain(3, &["y"])]).await.expect("it takes over");
    let late = send(&mut first, &MirrorAppend::new(4, 5), &[plain(4, &["x"])]).await;
    assert_eq!(late.expect_err("it has not compared offset 3").code(), Some(ErrorCode::Precondition));

    let mut damaged = plain(4, &["x"]).bytes().to_vec();
    *damaged.last_mut().expect("not empty") ^= 1;
    let one = || payload(&[plain(4, &["x"])]);
    let cases: [(Offset, Offset, Bytes, &[Offset], ErrorCode); 9] = [
        (3, 5, one(), &[], ErrorCode::Precondition),
        (5, 6, Bytes::new(), &[], ErrorCode::Precondition),
        (4, 3, Bytes::new(), &[], ErrorCode::InvalidRequest),
        (4, 5 + (1 << 44), Bytes::new(), &[], ErrorCode::InvalidRequest),
        (4, 4, one(), &[], ErrorCode::InvalidBatch),
        (4, 9, payload(&[plain(6, &["x"]), plain(5, &["x"])]), &[], ErrorCode::InvalidBatch),
        (4, 5, one(), &[4], ErrorCode::InvalidBatch),
        (4, 6, one(), &[5], ErrorCode::InvalidBatch),
        (4, 5, damaged.into(), &[], ErrorCode::CorruptBatch),
    ];
    for (expected_end, end, batches, aborted, code) in cases {
        let (mut writer, mut request) = (writer(&client).await, MirrorAppend::new(expected_end, end));
        assert_eq!(writer.opened().end, 4, "a rejected request stores nothing");
        request.aborted = aborted.to_vec();
        writer.send(&request, batches).await.expect("sent");
        assert_eq!(within(writer.acked()).await.expect_err("rejected").code(), Some(code), "{request:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_follows_the_source_s_log_start_and_shows_the_mirror_s_report() {
    let (world, client) = cluster("", &[]).await;
    let (mut writer, mut request) = (writer(&client).await, MirrorAppend::new(0, FAR + 1));
    (request.log_start, request.source_end) = (FAR, Some(FAR + 50));
    send(&mut writer, &request, &[plain(FAR, &["a"])]).await.expect("stored");
    eventually(async || partition(&world).record.log_start == FAR).await;

    let mut report = MirrorAppend::new(Offset::MAX >> 2, Offset::MAX >> 2);
    (report.log_start, report.stopped) = (FAR + 40, "the source\nwas truncated".to_owned());
    assert_eq!(send(&mut writer, &report, &[]).await.expect("accepted").end, FAR + 1);
    let seen = within(client.admin().describe_mirror(TOPIC, 0)).await.expect("described");
    assert_eq!(
        (seen.end, seen.source_end, seen.stopped.as_str()),
        (FAR + 1, Some(FAR + 50), "the source was truncated")
    );
    eventually(async || partition(&world).record.log_start == FAR + 1).await;
    eventually(async || {
        send(&mut self::writer(&client).await, &report, &[]).await.expect("accepted");
        let conditions = client.admin().check().await.map(|checked| checked.conditions).unwrap_or_default();
        conditions
            .iter()
            .any(|it| it.code == "mirror-stopped" && it.what.contains("orders/0 (the source was truncated)"))
    })
    .await;
}
