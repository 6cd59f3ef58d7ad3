//! Clients that reach any gateway through a load balancer. The tests play the balancer, and connect to each gateway in turn.

use std::time::Duration;

use esker_gateway::{ListenerConfig, Rights};
use esker_kafka::{Api, Request, Response, code, create_acls, list_transactions};
use esker_types::Quorum;
use esker_wire::batch::{Compression, ProducerStamp};
use tokio::io::AsyncWriteExt;

use crate::consumers::{eventually, kafka_values, leader, roll};
use crate::kafka_client::{Kafka, batch, produce_of};
use crate::kafka_rights::{self, READ, allow, rule};
use crate::kafka_transactions::{TOPIC, end, init, join, stable, write};
use crate::world::{World, numbered};

const GATEWAYS: [&str; 2] = ["gateway-1", "gateway-2"];
const CLIENT: [u8; 4] = [192, 0, 2, 1];

async fn world(rights: Rights) -> World {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let shared = ListenerConfig {
        listen: "127.0.0.1:0".to_owned(),
        advertised: "kafka.example.com:9092".to_owned(),
        shared_address: true,
        proxy_networks: vec!["127.0.0.0/8".to_owned()],
        rights,
        ..ListenerConfig::default()
    };
    for name in GATEWAYS {
        let change = |config: &mut esker_gateway::Config| {
            config.kafka.listen = "127.0.0.1:0".to_owned();
            config.listeners.insert("shared".to_owned(), shared.clone());
        };
        world.start_gateway_with(name, change).await;
    }
    assert_eq!(Kafka::connect(&world, GATEWAYS[0]).await.create(TOPIC, 1, &[]).await.error_code, code::NONE);
    leader(&world, TOPIC).await;
    world.views_are_current().await;
    world
}

/// `client` appears only in the PROXY header.
async fn enter(world: &World, gateway: &str, client: [u8; 4]) -> Kafka {
    let mut kafka = Kafka::to(world.gateways[gateway].server.addresses().listeners["shared"]).await;
    let header = [&b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c"[..], &client, &[1; 8]].concat();
    kafka.stream.write_all(&header).await.expect("connected");
    kafka
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_does_not_notice_moves() {
    let world = world(Rights::All).await;
    let (client, mut kafka) = (world.client(&GATEWAYS).await, enter(&world, GATEWAYS[0], CLIENT).await);
    let id = kafka.producer_id().await.producer_id;
    for first in (0..100).step_by(5) {
        let writing = async {
            for base_sequence in first..first + 5 {
                let value = &numbered(0..100)[base_sequence as usize];
                let batch = batch(Compression::None, 1, &[value], Some(ProducerStamp { id, epoch: 0, base_sequence }));
                kafka.send(9, &produce_of(TOPIC, 0, batch.into_bytes(), -1)).await;
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::join!(writing, roll(&world, &client, TOPIC));
        for offset in first..first + 5 {
            let (_, Response::Produce(answer)) = kafka.receive(Api::Produce, 9).await else { panic!("another answer") };
            let stored = &answer.responses[0].partition_responses[0];
            assert_eq!((stored.error_code, stored.base_offset), (code::NONE, offset.into()), "{stored:?}");
        }
    }
    world.views_are_current().await;
    for gateway in GATEWAYS {
        assert_eq!(kafka_values(&mut enter(&world, gateway, CLIENT).await, TOPIC, false).await, numbered(0..100));
    }
}

/// Z11.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_acls_apply_to_the_client_and_not_to_the_balancer_or_the_entry_gateway() {
    let world = world(Rights::Rules).await;
    let from = |host: &str| create_acls::Creation {
        principal: "User:ANONYMOUS".to_owned(),
        host: host.to_owned(),
        ..rule(kafka_rights::TOPIC, TOPIC, READ)
    };
    assert_eq!(
        allow(&mut leader(&world, TOPIC).await, vec![from("192.0.2.1"), from("127.0.0.1")]).await,
        [code::NONE; 2]
    );
    world.views_are_current().await;
    for gateway in GATEWAYS {
        for (client, expected) in [(CLIENT, code::NONE), ([192, 0, 2, 2], code::TOPIC_AUTHORIZATION_FAILED)] {
            let mut kafka = enter(&world, gateway, client).await;
            assert_eq!(kafka.offset(TOPIC, 0, -1).await.error_code, expected, "{client:?} at {gateway}");
            assert_eq!(kafka.fetch_one(TOPIC, 0, 0).await.error_code, expected, "{client:?} at {gateway}");
            let written = kafka.produce(9, TOPIC, 0, batch(Compression::None, 1, &["no"], None).into_bytes()).await;
            assert_eq!(written.error_code, code::TOPIC_AUTHORIZATION_FAILED);
        }
        let mut without_header = Kafka::to(world.gateways[gateway].server.addresses().listeners["shared"]).await;
        without_header.raw(&[0; 12]).await;
        assert_eq!(without_header.frame().await, None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_work_at_every_gateway() {
    let world = world(Rights::All).await;
    for (gateway, first) in GATEWAYS.into_iter().zip([0, 4]) {
        let mut kafka = enter(&world, gateway, CLIENT).await;
        let me = init(&mut kafka).await;
        for (base_sequence, value) in [(0, "aborted"), (1, gateway)] {
            assert_eq!(join(&mut kafka, me).await, code::NONE);
            assert_eq!(write(&mut kafka, 11, ProducerStamp { base_sequence, ..me }, value).await, code::NONE);
            assert_eq!(end(&mut kafka, 4, me, value == gateway).await.error_code, code::NONE);
            stable(&mut kafka, first + 2 * i64::from(base_sequence) + 2).await;
        }
    }
    let (mut first_codes, unknown) = (Vec::new(), ProducerStamp { id: 1 << 40, epoch: 0, base_sequence: 0 });
    for gateway in GATEWAYS {
        let mut kafka = enter(&world, gateway, CLIENT).await;
        assert_eq!(kafka_values(&mut kafka, TOPIC, true).await, GATEWAYS);
        first_codes.push(end(&mut kafka, 4, unknown, true).await.error_code);
        eventually(async || {
            let request = Request::ListTransactions(list_transactions::Request::default());
            let listed = enter(&world, gateway, CLIENT).await.ask(1, request).await;
            matches!(listed, Response::ListTransactions(listed) if listed.transaction_states.len() == 1)
        })
        .await;
    }
    first_codes.sort_unstable();
    assert_eq!(first_codes, [code::COORDINATOR_LOAD_IN_PROGRESS, code::INVALID_PRODUCER_ID_MAPPING], "Z10");
}
