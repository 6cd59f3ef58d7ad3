//! Transactions as old and new clients run them, and what readers see.

use std::time::Duration;

use esker_client::Start;
use esker_kafka::{
    Request, Response, add_partitions_to_txn, code, describe_producers, end_txn, fetch, find_coordinator,
    init_producer_id, list_transactions, write_txn_markers,
};
use esker_metadata_core::{Command, DeleteTopic};
use esker_types::{ErrorCode, Quorum};
use esker_wire::batch::{Compression, ProducerStamp, split};

use crate::kafka_client::{Kafka, batch, fetch_of, produce_of};
use crate::world::{World, within};

pub const TOPIC: &str = "accounts";
const ID: &str = "teller";

async fn start() -> (World, Kafka) {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.start_gateway_with("gateway-1", |config| config.kafka.listen = "127.0.0.1:0".to_owned()).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    assert_eq!(kafka.create(TOPIC, 2, &[]).await.error_code, code::NONE);
    (world, kafka)
}

const PAUSE: Duration = Duration::from_millis(5);

/// Who writes under the transactional id, once its coordinator is there.
pub async fn init(kafka: &mut Kafka) -> ProducerStamp {
    let find = find_coordinator::Request { key: ID.to_owned(), key_type: 1, ..Default::default() };
    kafka.ask(3, Request::FindCoordinator(find)).await;
    loop {
        let request = init_producer_id::Request {
            transactional_id: Some(ID.to_owned()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let Response::InitProducerId(answer) = kafka.ask(4, Request::InitProducerId(request)).await else {
            panic!("another answer");
        };
        match answer.error_code {
            code::NONE => {
                return ProducerStamp { id: answer.producer_id, epoch: answer.producer_epoch, base_sequence: 0 };
            }
            code::COORDINATOR_LOAD_IN_PROGRESS
            | code::COORDINATOR_NOT_AVAILABLE
            | code::NOT_COORDINATOR
            | code::CONCURRENT_TRANSACTIONS => tokio::time::sleep(PAUSE).await,
            other => panic!("refused with {other}"),
        }
    }
}

pub async fn join(kafka: &mut Kafka, me: ProducerStamp) -> i16 {
    let topics = vec![add_partitions_to_txn::RequestTopic { name: TOPIC.to_owned(), partitions: vec![0] }];
    let request = add_partitions_to_txn::Request {
        v3_and_below_transactional_id: ID.to_owned(),
        v3_and_below_producer_id: me.id,
        v3_and_below_producer_epoch: me.epoch,
        v3_and_below_topics: topics,
    };
    let Response::AddPartitionsToTxn(answer) = kafka.ask(3, Request::AddPartitionsToTxn(request)).await else {
        panic!("another answer");
    };
    answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
}

pub async fn write(kafka: &mut Kafka, version: i16, me: ProducerStamp, value: &str) -> i16 {
    let mut batch = batch(Compression::None, 1, &[value], Some(me));
    batch.set_transactional();
    let mut request = produce_of(TOPIC, 0, batch.into_bytes(), -1);
    if let Request::Produce(request) = &mut request {
        request.transactional_id = Some(ID.to_owned());
    }
    let Response::Produce(mut answer) = kafka.ask(version, request).await else { panic!("another answer") };
    answer.responses.remove(0).partition_responses.remove(0).error_code
}

pub async fn end(kafka: &mut Kafka, version: i16, me: ProducerStamp, committed: bool) -> end_txn::Response {
    let (transactional_id, producer_id, producer_epoch) = (ID.to_owned(), me.id, me.epoch);
    let request = end_txn::Request { transactional_id, producer_id, producer_epoch, committed };
    match kafka.ask(version, Request::EndTxn(request)).await {
        Response::EndTxn(answer) => answer,
        _ => panic!("another answer"),
    }
}

async fn committed(kafka: &mut Kafka, offset: i64) -> fetch::Partition {
    let request = fetch::Request { isolation_level: 1, ..fetch_of(TOPIC, &[(0, offset)], 1 << 20) };
    kafka.fetch(11, request).await.responses.remove(0).partitions.remove(0)
}

/// Base offsets of fetched batches, and of those that were taken back the producer with its first offset.
fn seen(partition: &fetch::Partition) -> (Vec<i64>, Vec<(i64, i64)>) {
    let batches = split(partition.records.0.concat().into(), true);
    let offsets = batches.map(|batch| batch.expect("whole").header().base_offset).collect();
    let aborted = partition.aborted_transactions.iter().flatten();
    (offsets, aborted.map(|aborted| (aborted.producer_id, aborted.first_offset)).collect())
}

/// Until all is decided up to there.
pub async fn stable(kafka: &mut Kafka, offset: i64) {
    let reached = async {
        while committed(kafka, 0).await.last_stable_offset < offset {
            tokio::time::sleep(PAUSE).await;
        }
    };
    within(reached).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_of_committed_records_see_what_counts() {
    let (world, mut kafka) = start().await;
    let me = init(&mut kafka).await;
    assert_eq!(write(&mut kafka, 11, me, "nobody").await, code::TRANSACTION_ABORTABLE, "the partition has not joined");
    assert_eq!(join(&mut kafka, me).await, code::NONE);
    assert_eq!(write(&mut kafka, 11, me, "kept").await, code::NONE);
    let open = committed(&mut kafka, 0).await;
    assert_eq!((seen(&open), open.last_stable_offset, open.high_watermark), ((vec![], vec![]), 0, 1));
    assert_eq!(end(&mut kafka, 4, me, true).await.error_code, code::NONE);
    stable(&mut kafka, 2).await;

    // The second is taken back.
    assert_eq!(join(&mut kafka, me).await, code::NONE);
    let me = ProducerStamp { base_sequence: 1, ..me };
    assert_eq!(write(&mut kafka, 11, me, "undone").await, code::NONE);
    assert_eq!(end(&mut kafka, 4, me, false).await.error_code, code::NONE);
    stable(&mut kafka, 4).await;
    assert_eq!(seen(&committed(&mut kafka, 0).await), (vec![0, 1, 2, 3], vec![(me.id, 2)]));

    // The client that comes next is another one, whose partitions join by themselves.
    let next = init(&mut kafka).await;
    assert_eq!((next.id, next.epoch), (me.id, me.epoch + 1));
    assert_eq!(join(&mut kafka, me).await, code::PRODUCER_FENCED);
    assert_eq!(write(&mut kafka, 12, next, "kept too").await, code::NONE);
    let ended = end(&mut kafka, 5, next, true).await;
    assert_eq!((ended.error_code, ended.producer_id, ended.producer_epoch), (code::NONE, next.id, next.epoch + 1));
    stable(&mut kafka, 6).await;

    let client = world.client(&["gateway-1"]).await;
    for (all, expected) in [(false, vec!["kept", "kept too"]), (true, vec!["kept", "undone", "kept too"])] {
        let mut reader = client.reader(TOPIC, 0, Start::Earliest);
        if all {
            reader.read_uncommitted();
        }
        within(reader.open()).await.expect("opens");
        reader.set_end(Some(reader.high_watermark()));
        let mut values = Vec::new();
        while let Some(fetched) = within(reader.next()).await {
            for record in fetched.expect("readable").records().expect("decodes") {
                let value = record.expect("decodes").value.expect("a value");
                values.push(String::from_utf8(value.to_vec()).expect("text"));
            }
        }
        assert_eq!((values, reader.next_offset()), (expected.into_iter().map(str::to_owned).collect(), Some(6)));
    }
}

async fn open_transactions(kafka: &mut Kafka) -> Vec<(i64, i32, i64)> {
    let topics = vec![describe_producers::RequestTopic { name: TOPIC.to_owned(), partition_indexes: vec![0] }];
    let request = Request::DescribeProducers(describe_producers::Request { topics });
    let Response::DescribeProducers(mut answer) = kafka.ask(0, request).await else { panic!("another answer") };
    let producers = answer.topics.remove(0).partitions.remove(0).active_producers;
    let open = producers.into_iter().filter(|producer| producer.current_txn_start_offset >= 0);
    open.map(|p| (p.producer_id, p.producer_epoch, p.current_txn_start_offset)).collect()
}

async fn take_back(kafka: &mut Kafka, producer: ProducerStamp, transaction_result: bool) -> i16 {
    let marker = write_txn_markers::RequestMarker {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        transaction_result,
        topics: vec![write_txn_markers::RequestTopic { name: TOPIC.to_owned(), partition_indexes: vec![0] }],
        coordinator_epoch: -1,
    };
    let request = Request::WriteTxnMarkers(write_txn_markers::Request { markers: vec![marker] });
    let Response::WriteTxnMarkers(mut answer) = kafka.ask(1, request).await else { panic!("another answer") };
    answer.markers.remove(0).topics.remove(0).partitions.remove(0).error_code
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_ends_what_hangs() {
    let (world, mut kafka) = start().await;
    let me = init(&mut kafka).await;
    assert_eq!(write(&mut kafka, 12, me, "undone").await, code::NONE);
    assert_eq!(open_transactions(&mut kafka).await, [(me.id, me.epoch.into(), 0)]);
    assert_eq!(take_back(&mut kafka, me, true).await, code::INVALID_REQUEST);
    let other = ProducerStamp { epoch: me.epoch + 1, ..me };
    assert_eq!(take_back(&mut kafka, other, false).await, code::INVALID_PRODUCER_EPOCH);
    assert_eq!(take_back(&mut kafka, me, false).await, code::NONE);
    stable(&mut kafka, 2).await;
    assert_eq!(open_transactions(&mut kafka).await, []);
    assert_eq!(end(&mut kafka, 5, me, true).await.error_code, code::PRODUCER_FENCED);

    // Nobody knows of the next one any more.
    let me = init(&mut kafka).await;
    assert_eq!(write(&mut kafka, 12, me, "lost").await, code::NONE);
    let topic = world.store.inspect(|state| state.topic_by_name("__transaction_state").map(|topic| topic.id));
    world.store.apply(vec![Command::DeleteTopic(DeleteTopic { topic: topic.expect("it was made") })]);
    within(async { while take_back(&mut kafka, me, false).await != code::NONE {} }).await;
    stable(&mut kafka, 4).await;
    assert_eq!(seen(&committed(&mut kafka, 0).await).1, [(me.id, 0), (me.id, 2)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_largest_transaction_timeout_is_configurable() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let change = |config: &mut esker_gateway::Config| {
        config.kafka.listen = "127.0.0.1:0".to_owned();
        config.transactions.timeout_max = "1h".parse().expect("an interval");
    };
    world.start_gateway_with("gateway-1", change).await;
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    init(&mut kafka).await;
    for (transaction_timeout_ms, expected) in
        [(3_600_000, code::NONE), (3_600_001, ErrorCode::InvalidTransactionTimeout.kafka())]
    {
        let transactional_id = Some(ID.to_owned());
        let request = init_producer_id::Request { transactional_id, transaction_timeout_ms, ..Default::default() };
        let Response::InitProducerId(answer) = kafka.ask(4, Request::InitProducerId(request)).await else {
            panic!("another answer");
        };
        assert_eq!(answer.error_code, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_are_listed_by_a_pattern_of_the_whole_id() {
    let (_world, mut kafka) = start().await;
    init(&mut kafka).await;
    let patterns =
        [("", 1), ("tel.*", 1), ("other|teller", 1), ("tell", 0), ("tell|x", 0)].map(|(p, n)| (p, code::NONE, n));
    let invalid = ["(", "x)|(.*"].map(|pattern| (pattern, code::INVALID_REGULAR_EXPRESSION, 0));
    for (pattern, error_code, count) in patterns.into_iter().chain(invalid) {
        let transactional_id_pattern = Some(pattern.to_owned());
        let request =
            Request::ListTransactions(list_transactions::Request { transactional_id_pattern, ..Default::default() });
        let loaded = async {
            loop {
                let Response::ListTransactions(answer) = kafka.ask(2, request.clone()).await else {
                    panic!("another answer");
                };
                if answer.error_code != code::COORDINATOR_LOAD_IN_PROGRESS {
                    return answer;
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        let answer = within(loaded).await;
        assert_eq!((answer.error_code, answer.transaction_states.len()), (error_code, count), "{pattern}");
    }
}
