//! Which writer a mirror topic accepts in each state, and the offsets of groups that move.

use esker_client::native::{CommittedOffset, MirrorOffset};
use esker_client::{Record, TransactionConfig};

use super::*;
use crate::kafka_client::{Kafka, batch};
use crate::world::producer;

/// The first batch of the producer whose id the mirrored batches have.
async fn produce(kafka: &mut Kafka) -> (i16, Offset) {
    let stamp = ProducerStamp { id: 7, epoch: 3, base_sequence: 0 };
    let produced = kafka.produce(9, TOPIC, 0, batch(Compression::None, 1, &["local"], Some(stamp)).into_bytes()).await;
    (produced.error_code, produced.base_offset)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_accepts_the_mirror_or_producers_and_never_both() {
    let (mut world, client) = cluster("", &[]).await;
    append(&client, 11, &[plain(10, &["mirrored"])], &[]).await;
    // The next leader replays the segment, and must not learn producer 7 from it.
    world.kill_gateway(&world.owner(TOPIC, 0).expect("a leader")).await;
    let mut kafka = leader(&world, TOPIC).await;
    assert_eq!(produce(&mut kafka).await.0, code::POLICY_VIOLATION);

    change(&client, MirrorState::Following, MirrorState::Promoting).await;
    assert_eq!(produce(&mut kafka).await.0, code::NOT_ENOUGH_REPLICAS);
    let mut late = writer(&client).await;
    send(&mut late, &MirrorAppend::new(11, 12), &[marker(11, true)]).await.expect("the mirror drains the source");

    change(&client, MirrorState::Promoting, MirrorState::Promoted).await;
    let rejected = send(&mut late, &MirrorAppend::new(12, 13), &[plain(12, &["late"])]).await.expect_err("promoted");
    assert_eq!(rejected.code(), Some(ErrorCode::PolicyViolation));
    let rejected = within(client.mirror_writer(TOPIC, &[], 0)).await.expect_err("promoted");
    assert_eq!(rejected.code(), Some(ErrorCode::PolicyViolation));
    assert_eq!(produce(&mut kafka).await, (code::NONE, 12));

    change(&client, MirrorState::Promoted, MirrorState::ReadOnly).await;
    assert_eq!(produce(&mut kafka).await.0, code::POLICY_VIOLATION);
    let mirrors = within(client.admin().list_mirrors()).await.expect("listed");
    assert_eq!(
        mirrors.iter().map(|it| (it.state(), &it.mirrored_to[..])).collect::<Vec<_>>(),
        [(MirrorState::ReadOnly, &[12][..])]
    );
    assert_eq!(kafka_values(&mut kafka, TOPIC, true).await, ["mirrored", "local"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_native_producer_waits_for_the_promotion() {
    let (_world, client) = cluster("", &[]).await;
    append(&client, 11, &[plain(10, &["mirrored"])], &[]).await;
    change(&client, MirrorState::Following, MirrorState::Promoting).await;
    let producer = producer(&client);
    let delivery = producer.send(TOPIC, Some(0), Record::value("local")).await.expect("queued");
    change(&client, MirrorState::Promoting, MirrorState::Promoted).await;
    assert_eq!(within(delivery).await.expect("stored").offset, 11);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_existing_topic_follows_only_after_its_open_transaction() {
    let (_world, client) = cluster("", &[]).await;
    change(&client, MirrorState::Following, MirrorState::None).await;
    let mut producer =
        within(client.transactional_producer("a", TransactionConfig::default())).await.expect("initialized");
    let transaction = producer.begin().await.expect("open");
    within(transaction.send(TOPIC, Some(0), Record::value("local")).await.expect("queued")).await.expect("stored");

    change(&client, MirrorState::None, MirrorState::Following).await;
    let early = send(&mut writer(&client).await, &MirrorAppend::new(1, 2), &[plain(1, &["early"])]).await;
    assert_eq!(early.expect_err("the marker needs offset 1").code(), Some(ErrorCode::Precondition));
    within(transaction.commit()).await.expect("committed");
    eventually(async || client.admin().describe_mirror(TOPIC, 0).await.is_ok_and(|seen| seen.last_stable == 2)).await;
    append(&client, 3, &[plain(2, &["mirrored"])], &[]).await;
    let found = native(&client, ReaderConfig::new(Start::Earliest), 3, true).await;
    assert_eq!(found, [(0, "local".to_owned()), (2, "mirrored".to_owned())]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mirrored_offsets_are_clamped_and_never_replace_a_local_commit() {
    let (_world, client) = cluster("", &[]).await;
    let admin = client.admin();
    let copy = async |group, offset| {
        within(admin.mirror_offsets(group, vec![MirrorOffset::new(TOPIC, 0, offset, "note")])).await
    };
    let stored = async |group| within(admin.describe_group(group)).await.expect("described").offsets.remove(0);
    assert_eq!(copy("billing", 50).await, Ok(vec![Some(0)]));
    append(&client, 10, &[plain(9, &["a"])], &[]).await;
    for (offset, clamped) in [(50, 10), (4, 4)] {
        assert_eq!(copy("billing", offset).await, Ok(vec![Some(clamped)]));
    }
    let found = stored("billing").await;
    assert_eq!((found.offset, found.leader_epoch, found.metadata.as_str()), (4, -1, "note"));

    within(admin.reset_offsets("billing", vec![CommittedOffset { offset: 8, ..found }])).await.expect("reset");
    assert_eq!(copy("billing", 5).await, Ok(vec![None]));
    assert_eq!(stored("billing").await.offset, 8);

    change(&client, MirrorState::Following, MirrorState::Promoted).await;
    crate::world::send(&producer(&client), TOPIC, 0, 0..5).await;
    assert_eq!(copy("audit", 13).await, Ok(vec![Some(10)]), "offsets 10 to 13 hold other records at the source");
    assert_eq!(copy("audit", -1).await.expect_err("no offset").code(), Some(ErrorCode::InvalidRequest));
    change(&client, MirrorState::Promoted, MirrorState::None).await;
    assert_eq!(copy("audit", 1).await.expect_err("no mirror").code(), Some(ErrorCode::PolicyViolation));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_copy_of_offsets_does_not_replace_a_newer_one() {
    let (_world, client) = cluster("", &[]).await;
    append(&client, 10, &[plain(9, &["a"])], &[]).await;
    let admin = client.admin();
    let is_stored = async |offset, version: &mut u64| {
        let offsets = vec![MirrorOffset::new(TOPIC, 0, offset, "")];
        within(admin.mirror_offsets_in_order("billing", offsets, version)).await.expect("a response").is_some()
    };
    // A request that the client has repeated can be outdated by its own first attempt.
    let copy = async |offset, version: &mut u64| {
        while !is_stored(offset, version).await {}
    };
    let stored = async || within(admin.describe_group("billing")).await.expect("described").offsets[0].offset;
    let (mut service, mut command) = (0, 0);
    copy(2, &mut service).await;

    // The service reads 5 at the source, and a command then reads and copies 8.
    copy(8, &mut command).await;
    assert!(!is_stored(5, &mut service).await);
    assert!(!is_stored(5, &mut 0).await, "a process that has just started");
    assert_eq!(stored().await, 8);

    // The service reads 9. The group is reset to 8, and a command confirms that offset.
    copy(8, &mut command).await;
    assert!(!is_stored(9, &mut service).await);
    assert_eq!(stored().await, 8);

    copy(1, &mut service).await;
    assert_eq!(stored().await, 1, "a rewind at the source is copied");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mirrors_need_cluster_version_10() {
    let mut world = World::new_with(1, SINGLE, |init| init.version = 9).await;
    let admin = start_gateways(&mut world, "", 1).await.admin();
    let created = within(admin.create_mirror(TOPIC, 1, &[], MirrorSource::new("old", &[]))).await;
    assert_eq!(created.expect_err("too early").code(), Some(ErrorCode::NewerVersion));
    assert_eq!(
        within(admin.validate_set_mirror(Vec::new())).await.expect_err("too early").code(),
        Some(ErrorCode::NewerVersion)
    );
    assert_eq!(within(admin.list_topics(false)).await.expect("listed"), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_gets_the_committed_records_across_a_promotion() {
    let (_world, client) = cluster("", &[]).await;
    let (batches, aborted, end) = history();
    append(&client, end, &batches, &aborted).await;
    within(client.admin().create_subscription(TOPIC, "workers", Start::Earliest, &[])).await.expect("created");
    change(&client, MirrorState::Following, MirrorState::Promoted).await;
    crate::world::send(&producer(&client), TOPIC, 0, 0..1).await;

    let mut subscriber = within(client.subscribe(TOPIC, "workers")).await.expect("subscribed");
    for offset in expected(true).into_iter().map(|(offset, _)| offset).chain([end]) {
        let message = within(subscriber.next()).await.expect("running").expect("a message");
        assert_eq!(message.record().offset, offset);
        message.ack();
    }
    within(client.admin().wait_until_acked(TOPIC, "workers")).await.expect("gaps count as acked");
}
