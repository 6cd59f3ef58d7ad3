//! Incremental fetch sessions (KIP-227).

use esker_kafka::{code, fetch};
use esker_types::Quorum;
use esker_types::units::ByteCount;
use esker_wire::batch::Compression;

use crate::consumers::eventually;
use crate::kafka_client::{Kafka, batch, fetch_of};
use crate::kafka_rights::{READ, TOPIC, allow, rule, take_back, two_users};
use crate::world::World;

async fn world(sessions_total: ByteCount) -> (World, Kafka) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let change = |config: &mut esker_gateway::Config| {
        config.kafka.listen = "127.0.0.1:0".to_owned();
        config.kafka.fetch_sessions_total = sessions_total;
    };
    world.start_gateway_with("gateway-1", change).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.create("t", 3, &[]).await;
    // Each leader is ready once it has taken a record.
    for index in 0..3 {
        produce(&mut kafka, index).await;
    }
    (world, kafka)
}

async fn produce(kafka: &mut Kafka, index: i32) {
    let records = batch(Compression::None, 1, &["value"], None).into_bytes();
    assert_eq!(kafka.produce(9, "t", index, records).await.error_code, code::NONE);
}

fn request(session_id: i32, session_epoch: i32, positions: &[(i32, i64)]) -> fetch::Request {
    fetch::Request { session_id, session_epoch, ..fetch_of("t", positions, 1 << 20) }
}

/// The partitions in a response, each with whether it has records.
fn listed(response: &fetch::Response) -> Vec<(i32, bool)> {
    assert_eq!(response.error_code, code::NONE);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| (partition.partition_index, !partition.records.is_empty())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_and_responses_hold_only_what_changed() {
    let (world, mut kafka) = world(ByteCount::mib(1)).await;
    let full = kafka.fetch(11, request(0, 0, &[(0, 1), (1, 1)])).await;
    let id = full.session_id;
    assert!(id != 0);
    assert_eq!(listed(&full), [(0, false), (1, false)]);
    assert_eq!(listed(&kafka.fetch(11, request(id, 1, &[])).await), []);

    produce(&mut kafka, 1).await;
    assert_eq!(listed(&kafka.fetch(11, request(id, 2, &[])).await), [(1, true)]);
    assert_eq!(listed(&kafka.fetch(11, request(id, 3, &[(1, 2), (2, 1)])).await), [(2, false)], "an added partition");

    produce(&mut kafka, 0).await;
    let forgotten = fetch::ForgottenTopic { topic: "t".to_owned(), partitions: vec![0], ..Default::default() };
    let forget = fetch::Request { forgotten_topics_data: vec![forgotten], ..request(id, 4, &[]) };
    assert_eq!(listed(&kafka.fetch(11, forget).await), []);

    // An error is reported as long as it lasts, and so is its end.
    for epoch in [5, 6] {
        let response = kafka.fetch(11, request(id, epoch, &[(2, 99)])).await;
        assert_eq!(response.responses[0].partitions[0].error_code, code::OFFSET_OUT_OF_RANGE);
    }
    assert_eq!(listed(&kafka.fetch(11, request(id, 7, &[(2, 1)])).await), [(2, false)]);

    assert_eq!(kafka.fetch(11, request(id, 7, &[])).await.error_code, code::INVALID_FETCH_SESSION_EPOCH);
    assert_eq!(kafka.fetch(13, request(id, 8, &[])).await.error_code, code::FETCH_SESSION_TOPIC_ID_ERROR);
    let mut other = Kafka::connect(&world, "gateway-1").await;
    assert_eq!(other.fetch(11, request(id, 8, &[])).await.error_code, code::FETCH_SESSION_ID_NOT_FOUND);
    other.fetch(11, request(id, -1, &[])).await;
    assert_eq!(kafka.fetch(11, request(id, 8, &[])).await.session_id, id, "another connection cannot close it");
    assert_eq!(kafka.fetch(11, request(id, -1, &[(0, 0)])).await.session_id, 0);
    assert_eq!(kafka.fetch(11, request(id, 9, &[])).await.error_code, code::FETCH_SESSION_ID_NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_take_turns_if_the_response_holds_only_one() {
    let (_world, mut kafka) = world(ByteCount::mib(1)).await;
    let (mut id, mut turns) = (0, Vec::new());
    for epoch in 0..5 {
        let positions: &[_] = if epoch == 0 { &[(0, 0), (1, 0), (2, 0)] } else { &[] };
        let response = kafka.fetch(11, fetch::Request { max_bytes: 1, ..request(id, epoch, positions) }).await;
        id = response.session_id;
        turns.extend(listed(&response).into_iter().filter(|(_, has_records)| *has_records).map(|(index, _)| index));
    }
    assert_eq!(turns, [0, 1, 2, 0, 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_memory_for_a_session_fetches_are_full() {
    // Four sessions of two partitions.
    let (world, mut kafka) = world(ByteCount(3_300)).await;
    let too_large = kafka.fetch(11, request(0, 0, &[(0, 0), (1, 0), (2, 0)])).await;
    assert_eq!((too_large.session_id, listed(&too_large).len()), (0, 3));
    let id = kafka.fetch(11, request(0, 0, &[(0, 0), (1, 0)])).await.session_id;
    assert_eq!(kafka.fetch(11, request(id, 1, &[(2, 0)])).await.error_code, code::FETCH_SESSION_ID_NOT_FOUND);

    let mut others = Vec::new();
    for number in 0..5 {
        let mut other = Kafka::connect(&world, "gateway-1").await;
        let response = other.fetch(11, request(0, 0, &[(0, 0), (1, 0)])).await;
        assert_eq!((response.session_id != 0, listed(&response).len()), (number < 4, 2));
        others.push(other);
    }
    drop(others);
    eventually(async || world.gateways["gateway-1"].metrics().contains("esker_gateway_kafka_fetch_session_bytes 0\n"))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acls_are_checked_on_every_fetch_of_a_session() {
    let (_world, mut admin, mut ann) = two_users().await;
    admin.create("t", 1, &[]).await;
    produce(&mut admin, 0).await;
    allow(&mut admin, vec![rule(TOPIC, "t", READ)]).await;
    let full = ann.fetch(11, request(0, 0, &[(0, 0)])).await;
    assert_eq!(listed(&full), [(0, true)]);
    assert_eq!(take_back(&mut admin, "t").await, 1);
    let denied = ann.fetch(11, request(full.session_id, 1, &[])).await;
    assert_eq!(listed(&denied), [(0, false)]);
    assert_eq!(denied.responses[0].partitions[0].error_code, code::TOPIC_AUTHORIZATION_FAILED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_partitions_return_after_a_record_a_seek_and_a_revoked_acl() {
    let (_world, mut admin, mut ann) = two_users().await;
    admin.create("t", 300, &[]).await;
    allow(&mut admin, vec![rule(TOPIC, "t", READ)]).await;
    let (at, mut id) = (|offset| (0..300).map(|index| (index, offset)).collect::<Vec<_>>(), 0);
    for epoch in [0, 2] {
        for index in 0..300 {
            produce(&mut admin, index).await;
        }
        let response = ann.fetch(11, request(id, epoch, &if id == 0 { at(0) } else { Vec::new() })).await;
        id = response.session_id;
        assert_eq!(listed(&response).iter().filter(|(_, has_records)| *has_records).count(), 300);
        assert_eq!(listed(&ann.fetch(11, request(id, epoch + 1, &at(i64::from(epoch / 2 + 1)))).await), []);
    }
    let waiting =
        |epoch, positions| fetch::Request { max_wait_ms: 29_000, min_bytes: 1, ..request(id, epoch, positions) };
    let (response, ()) = tokio::join!(ann.fetch(11, waiting(4, &[])), produce(&mut admin, 7));
    assert_eq!(listed(&response), [(7, true)]);
    assert_eq!(listed(&ann.fetch(11, waiting(5, &[(7, 3), (9, 0)])).await), [(9, true)]);
    assert_eq!(listed(&ann.fetch(11, request(id, 6, &[(9, 2)])).await), []);
    let (response, _) = tokio::join!(ann.fetch(11, waiting(7, &[])), take_back(&mut admin, "t"));
    let codes: Vec<_> =
        response.responses.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code).collect();
    assert_eq!(codes, [code::TOPIC_AUTHORIZATION_FAILED; 300]);
}
