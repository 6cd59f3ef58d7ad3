//! Share groups (KIP-932), request by request.

use std::time::Duration;

use esker_client::{ErrorCode, Start};
use esker_kafka::share_fetch::{self, ForgottenTopic, RequestTopic};
use esker_kafka::{Api, Request, Response, Uuid, code, delete_groups, find_coordinator};
use esker_metadata_core::{AlterGroup, Setting};
use esker_types::Quorum;
use esker_wire::batch::Compression;

use crate::consumers::eventually;
use crate::kafka_client::{Kafka, batch, produce_of, values};
use crate::kafka_share_client::*;
use crate::permissions::kafka::{ask, error_of};
use crate::world::{World, within};

const GATEWAY: &str = "gateway-1";

/// Topic `t` with one partition, and the group `g`, which starts at its beginning and whose locks outlast the test.
struct Setup {
    world: World,
    kafka: Kafka,
    topic: Uuid,
}

/// A share session of the group.
struct Member {
    kafka: Kafka,
    name: &'static str,
    topic: Uuid,
    epoch: i32,
}

impl Setup {
    async fn start(version: u32) -> Self {
        let mut world = World::new_with(1, Quorum { write: 1, ack: 1 }, |init| init.version = version).await;
        world.start_gateway_with(GATEWAY, |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
        let mut kafka = Kafka::connect(&world, GATEWAY).await;
        let topic = kafka.create("t", 1, &[]).await.topic_id;
        let find = find_coordinator::Request { coordinator_keys: vec!["g".to_owned()], ..Default::default() };
        ask(&mut kafka, 6, &Request::FindCoordinator(find)).await;
        Self { world, kafka, topic }
    }

    async fn new() -> Self {
        let mut setup = Self::start(esker_metadata_core::VERSION_MAX).await;
        let settings = vec![Setting { name: "share.record.lock.duration.ms".into(), value: Some("900000".into()) }];
        setup.world.apply(vec![AlterGroup { name: "g".into(), settings, validate_only: false }.into()]).await;
        assert_eq!(setup.error(0, reset("g", "t", 0, 0)).await, None);
        setup
    }

    async fn error(&mut self, version: i16, request: Request) -> Option<i16> {
        error_of(&ask(&mut self.kafka, version, &request).await)
    }

    async fn produce(&mut self, values: &[&str]) {
        let records = batch(Compression::None, 1, values, None).into_bytes();
        assert_eq!(self.error(9, produce_of("t", 0, records, -1)).await, None);
    }

    async fn member(&self, name: &'static str) -> Member {
        Member { kafka: Kafka::connect(&self.world, GATEWAY).await, name, topic: self.topic, epoch: 0 }
    }

    /// Start offset and lag.
    async fn position(&mut self) -> (i64, i64) {
        let Response::DescribeShareGroupOffsets(response) = ask(&mut self.kafka, 1, &offsets("g", Some("t"))).await
        else {
            panic!("another response")
        };
        let partition = &response.groups[0].topics[0].partitions[0];
        (partition.start_offset, partition.lag)
    }
}

impl Member {
    fn next(&mut self, topics: Vec<RequestTopic>) -> share_fetch::Request {
        self.epoch += 1;
        fetch("g", self.name, self.epoch - 1, topics)
    }

    async fn send(&mut self, request: share_fetch::Request) -> share_fetch::Response {
        let Response::ShareFetch(response) = self.kafka.ask(2, Request::ShareFetch(request)).await else {
            panic!("another response")
        };
        response
    }

    /// Fetches until it has acquired records, at most this many.
    async fn acquire(&mut self, max_records: i32) -> share_fetch::Partition {
        within(async {
            loop {
                let request = self.next(listed(self.topic, 0, &[]));
                let request = share_fetch::Request { max_records, share_acquire_mode: 1, max_wait_ms: 100, ..request };
                let response = self.send(request).await;
                assert_eq!(response.error_code, code::NONE);
                let mut partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
                if let Some(partition) = partitions.find(|partition| !partition.acquired_records.is_empty()) {
                    return partition;
                }
            }
        })
        .await
    }

    async fn acknowledge(&mut self, acks: &[(i64, i64, i8)]) -> Option<i16> {
        let mut request = acknowledge("g", self.name, self.epoch, listed(self.topic, 0, acks));
        request.is_renew_ack = acks.iter().any(|ack| ack.2 == RENEW);
        self.epoch += 1;
        error_of(&self.kafka.ask(2, Request::ShareAcknowledge(request)).await)
    }
}

/// First offset, last offset and delivery count.
fn acquired(partition: &share_fetch::Partition) -> Vec<(i64, i64, i16)> {
    partition
        .acquired_records
        .iter()
        .map(|range| (range.first_offset, range.last_offset, range.delivery_count))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledgements_of_a_partition_apply_all_or_none() {
    let mut setup = Setup::new().await;
    setup.produce(&["a", "b", "c", "d", "e", "f"]).await;
    let (mut one, mut other) = (setup.member("one").await, setup.member("other").await);
    let first = one.acquire(4).await;
    assert_eq!((acquired(&first), values(&first.records).len()), (vec![(0, 3, 1)], 4), "only leased records are sent");
    assert_eq!(acquired(&other.acquire(4).await), [(4, 5, 1)]);
    assert_eq!(one.acknowledge(&[(0, 1, ACCEPT), (4, 4, ACCEPT)]).await, Some(code::INVALID_RECORD_STATE));
    assert_eq!(one.acknowledge(&[(2, 3, ACCEPT), (0, 1, ACCEPT)]).await, Some(code::INVALID_REQUEST));
    assert_eq!(setup.position().await, (0, 6));
    assert_eq!(one.acknowledge(&[(0, 0, ACCEPT), (1, 1, REJECT), (2, 2, RELEASE), (3, 3, RENEW)]).await, None);
    assert_eq!(one.acknowledge(&[(2, 2, ACCEPT)]).await, Some(code::INVALID_RECORD_STATE));
    assert_eq!(acquired(&other.acquire(4).await), [(2, 2, 2)]);
    assert_eq!(one.acknowledge(&[(3, 3, ACCEPT)]).await, None);
    assert_eq!(setup.position().await, (2, 3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_checks_its_epochs_and_ends_with_its_connection() {
    let mut setup = Setup::new().await;
    setup.produce(&["a", "b"]).await;
    let (mut one, topic) = (setup.member("one").await, setup.topic);
    assert_eq!(one.send(fetch("g", "one", 1, vec![])).await.error_code, code::SHARE_SESSION_NOT_FOUND);
    let with_acks = fetch("g", "one", 0, listed(topic, 0, &[(0, 0, ACCEPT)]));
    assert_eq!(one.send(with_acks).await.error_code, code::INVALID_REQUEST);
    assert_eq!(one.acknowledge(&[]).await, Some(code::INVALID_SHARE_SESSION_EPOCH));
    one.epoch = 0;
    assert_eq!(acquired(&one.acquire(9).await), [(0, 1, 1)]);
    let skipped = fetch("g", "one", one.epoch + 1, vec![]);
    assert_eq!(one.send(skipped).await.error_code, code::INVALID_SHARE_SESSION_EPOCH);
    let unchanged = one.next(vec![]);
    assert_eq!(one.send(unchanged).await.responses, []);
    let unknown = one.next(listed(Uuid([7; 16]), 0, &[]));
    assert_eq!(one.send(unknown).await.responses[0].partitions[0].error_code, code::UNKNOWN_TOPIC_ID);
    // The last request acknowledges one record and releases the other.
    one.epoch = -1;
    assert_eq!(one.acknowledge(&[(0, 0, ACCEPT)]).await, None);
    let mut other = setup.member("other").await;
    assert_eq!(acquired(&other.acquire(9).await), [(1, 1, 2)]);
    drop(other);
    assert_eq!(acquired(&one.acquire(9).await), [(1, 1, 3)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_of_a_forgotten_partition_can_still_be_acknowledged() {
    let mut setup = Setup::new().await;
    setup.produce(&["a"]).await;
    let mut one = setup.member("one").await;
    one.acquire(9).await;
    let forgotten_topics_data = vec![ForgottenTopic { topic_id: setup.topic, partitions: vec![0] }];
    let forget = share_fetch::Request { forgotten_topics_data, ..one.next(vec![]) };
    one.send(forget).await;
    setup.produce(&["b"]).await;
    // Longer than a lost consumer keeps its leases.
    tokio::time::sleep(Duration::from_millis(1_200)).await;
    let next = one.next(vec![]);
    assert_eq!(one.send(next).await.responses, []);
    assert_eq!(one.acknowledge(&[(0, 0, ACCEPT)]).await, None);
    assert_eq!(setup.position().await, (1, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_fetch_commits_its_acknowledgements_and_is_woken_by_a_record() {
    let mut setup = Setup::new().await;
    setup.produce(&["a"]).await;
    let mut one = setup.member("one").await;
    one.acquire(9).await;
    let request = share_fetch::Request { max_wait_ms: 600_000, ..one.next(listed(setup.topic, 0, &[(0, 0, ACCEPT)])) };
    one.kafka.send(2, &Request::ShareFetch(request)).await;
    within(async { while setup.position().await != (1, 0) {} }).await;
    setup.produce(&["b"]).await;
    let (_, Response::ShareFetch(response)) = one.kafka.receive(Api::ShareFetch, 2).await else { panic!("ShareFetch") };
    let partition = &response.responses[0].partitions[0];
    assert_eq!((partition.acknowledge_error_code, acquired(partition)), (code::NONE, vec![(1, 1, 1)]));
    assert_eq!(response.acquisition_lock_timeout_ms, 900_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_change_only_while_the_group_is_empty_and_go_with_the_group() {
    let mut setup = Setup::new().await;
    let delete = || Request::DeleteGroups(delete_groups::Request { groups_names: vec!["g".to_owned()] });
    setup.produce(&["a", "b", "c"]).await;
    assert_eq!(setup.error(1, heartbeat("g", "one", 0, "t")).await, None);
    for request in [reset("g", "t", 0, 1), delete_offsets("g", "t"), delete()] {
        assert_eq!(setup.error(0, request).await, Some(code::NON_EMPTY_GROUP));
    }
    assert_eq!(setup.error(1, heartbeat("g", "one", -1, "t")).await, None);
    assert_eq!(setup.error(0, reset("g", "t", 1, 0)).await, Some(code::UNKNOWN_TOPIC_OR_PARTITION));
    assert_eq!(setup.error(0, reset("g", "t", 0, 2)).await, None);
    assert_eq!(acquired(&setup.member("one").await.acquire(9).await), [(2, 2, 1)]);
    assert_eq!(setup.error(0, delete()).await, None);
    assert_eq!(setup.position().await, (-1, -1));
    assert_eq!(setup.error(0, delete_offsets("g", "t")).await, Some(code::GROUP_ID_NOT_FOUND));
    // A new group starts at the end.
    within(async {
        while setup.position().await == (-1, -1) {
            assert_eq!(setup.error(1, heartbeat("g", "one", 0, "t")).await, None);
        }
    })
    .await;
    assert_eq!(setup.position().await, (3, 0));
    let internal = heartbeat("g", "two", 0, "__consumer_offsets");
    assert_eq!(setup.error(1, internal).await, Some(code::INVALID_REQUEST));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_is_not_finalized_stores_no_share_group() {
    let mut setup = Setup::start(9).await;
    assert_eq!(setup.error(1, heartbeat("g", "one", 0, "t")).await, Some(code::UNSUPPORTED_VERSION));
    assert_eq!(setup.error(0, reset("g", "t", 0, 0)).await, Some(code::UNSUPPORTED_VERSION));
    assert_eq!(setup.error(0, delete_offsets("g", "t")).await, Some(code::GROUP_ID_NOT_FOUND));
    let Response::ListGroups(listed) = ask(&mut setup.kafka, 5, &Request::ListGroups(Default::default())).await else {
        panic!("another response")
    };
    assert_eq!(listed.groups, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deliveries_count_towards_the_consumer_quota() {
    let mut setup = Setup::new().await;
    setup.produce(&[&"x".repeat(100_000)]).await;
    let client = [("client-id", Some("slow"))];
    assert_eq!(
        crate::kafka_quotas::alter(&mut setup.kafka, &client, "consumer_byte_rate", Some(1_000.0)).await,
        code::NONE
    );
    let mut one = setup.member("one").await;
    one.kafka.client = "slow".to_owned();
    let response = within(async {
        loop {
            let request = share_fetch::Request { max_wait_ms: 100, ..one.next(listed(one.topic, 0, &[])) };
            let response = one.send(request).await;
            if response.responses.iter().any(|topic| !topic.partitions[0].records.is_empty()) {
                return response;
            }
        }
    });
    assert!(response.await.throttle_time_ms > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_move_the_old_leader_names_the_new_one_and_acknowledged_records_stay_so() {
    let mut setup = Setup::new().await;
    setup.produce(&["a", "b"]).await;
    let mut one = setup.member("one").await;
    assert_eq!(acquired(&one.acquire(1).await), [(0, 0, 1)]);
    assert_eq!(one.acknowledge(&[(0, 0, ACCEPT)]).await, None);
    setup.world.start_gateway_with("gateway-2", |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
    let client = setup.world.client(&[GATEWAY, "gateway-2"]).await;
    within(client.admin().move_partition("t", 0, "gateway-2")).await.expect("moves");
    let port = i32::from(crate::kafka_client::address(&setup.world, "gateway-2").port());
    let response = within(async {
        loop {
            let request = share_fetch::Request { max_wait_ms: 100, ..one.next(vec![]) };
            let response = one.send(request).await;
            if response.node_endpoints.iter().any(|node| node.port == port) {
                return response;
            }
        }
    })
    .await;
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, code::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(partition.current_leader.leader_id, response.node_endpoints[0].node_id);
    let mut other = Member { kafka: Kafka::connect(&setup.world, "gateway-2").await, name: "other", epoch: 0, ..one };
    assert_eq!(acquired(&other.acquire(9).await), [(1, 1, 1)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn native_group_views_agree_with_the_share_apis() {
    let mut setup = Setup::new().await;
    setup.produce(&["a", "b", "c"]).await;
    let mut member = setup.member("m").await;
    member.acquire(3).await;
    assert_eq!(member.acknowledge(&[(1, 1, ACCEPT)]).await, None);
    assert_eq!(setup.position().await, (0, 2));
    let admin = setup.world.client(&[GATEWAY]).await.admin();
    let described = admin.describe_group("g").await.expect("described");
    assert_eq!(admin.group_lag(&described).await.expect("measured")[0].lag(), Some(2));
    eventually(async || admin.list_groups().await.expect("listed")[0].lag_records == Some(2)).await;

    let plan = admin.plan_offset_reset("g", Start::Latest, &[]).await.expect("planned");
    admin.apply_offset_reset("g", &plan.moves).await.expect("reset");
    assert_eq!(setup.position().await, (3, 0));
    let plan = admin.plan_subscription_reset("t", "g", Start::Earliest, &[]).await.expect("planned");
    admin.apply_subscription_reset("t", "g", &plan.moves).await.expect("reset");
    assert_eq!(setup.position().await, (0, 3));
    assert_eq!(setup.error(1, heartbeat("g", "m", 0, "t")).await, None);
    let error = admin.apply_offset_reset("g", &plan.moves).await.expect_err("it has a member");
    assert_eq!(error.code(), Some(ErrorCode::GroupNotEmpty));

    admin.create_subscription("t", "native", Start::Latest, &[]).await.expect("created");
    let response = ask(&mut setup.kafka, 1, &heartbeat("native", "m", 0, "t")).await;
    assert!(format!("{response:?}").contains("is a native subscription"), "{response:?}");
    assert_eq!(error_of(&response), Some(ErrorCode::InconsistentGroupProtocol.kafka()));
    assert_eq!(admin.list_groups().await.expect("listed").len(), 1);
}
