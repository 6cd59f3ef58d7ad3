//! The Kafka door with a login: who comes in, by which way, and when they are out again.

use std::time::Duration;

use esker_gateway::Mechanism;
use esker_kafka::{Api, Request, Response, api_versions, code, metadata, sasl_authenticate, sasl_handshake};
use esker_metadata_core::{AlterUser, CredentialRecord, Mechanism as Scram, Secret};
use esker_types::Quorum;
use esker_wire::scram::{Client, Digest};
use tokio::io::AsyncReadExt;

use crate::kafka_client::{Kafka, address};
use crate::world::World;

/// What the user proves a password with, and what else is to change.
pub fn user(name: &str, password: &str) -> AlterUser {
    let salt = b"salt".to_vec();
    let of = |(mechanism, digest): (Scram, Digest)| {
        let keys = digest.keys(&digest.salted(password.as_bytes(), &salt, 4_096));
        let (stored_key, server_key) = (Secret(keys.stored), Secret(keys.server));
        let salt = Secret(salt.clone());
        CredentialRecord { user: name.to_owned(), mechanism, iterations: 4_096, salt, stored_key, server_key }
    };
    let both = [(Scram::ScramSha256, Digest::Sha256), (Scram::ScramSha512, Digest::Sha512)];
    AlterUser {
        by: None,
        name: name.to_owned(),
        admin: None,
        disabled: None,
        credentials: both.map(of).to_vec(),
        without: Vec::new(),
        log_out: false,
        delete: false,
        decoy: Secret(vec![7; 16]),
        tenant: None,
        groups: None,
    }
}

pub async fn world() -> World {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world
        .start_gateway_with("gateway-1", |config| {
            config.kafka.listen = "127.0.0.1:0".to_owned();
            config.kafka.login = vec![Mechanism::ScramSha256, Mechanism::ScramSha512];
        })
        .await;
    world
}

async fn handshake(kafka: &mut Kafka, version: i16, mechanism: &str) -> sasl_handshake::Response {
    let request = sasl_handshake::Request { mechanism: mechanism.to_owned() };
    match kafka.ask(version, Request::SaslHandshake(request)).await {
        Response::SaslHandshake(answer) => answer,
        _ => panic!("another answer"),
    }
}

async fn authenticate(kafka: &mut Kafka, token: Vec<u8>) -> sasl_authenticate::Response {
    let request = sasl_authenticate::Request { auth_bytes: token.into() };
    match kafka.ask(2, Request::SaslAuthenticate(request)).await {
        Response::SaslAuthenticate(answer) => answer,
        _ => panic!("another answer"),
    }
}

/// The code that the last token was answered with.
async fn scram(kafka: &mut Kafka, digest: Digest, user: &str, password: &str) -> i16 {
    assert_eq!(handshake(kafka, 1, digest.mechanism()).await.error_code, code::NONE);
    let (client, first) = Client::new(digest, user, b"nonce");
    let challenge = authenticate(kafka, first).await;
    assert_eq!((challenge.error_code, challenge.error_message), (code::NONE, None));
    let (proof, last) = client.prove(password.as_bytes(), &challenge.auth_bytes).expect("a challenge");
    let answer = authenticate(kafka, last).await;
    if answer.error_code == code::NONE {
        proof.check(&answer.auth_bytes).expect("the gateway knows the password too");
    }
    answer.error_code
}

/// A connection that is in.
pub async fn log_in(world: &World, user: &str, password: &str) -> Kafka {
    let mut kafka = Kafka::connect(world, "gateway-1").await;
    assert_eq!(scram(&mut kafka, Digest::Sha256, user, password).await, code::NONE);
    kafka
}

/// Nothing comes any more.
pub async fn is_closed(kafka: &mut Kafka) -> bool {
    let mut rest = Vec::new();
    matches!(
        tokio::time::timeout(Duration::from_secs(30), kafka.stream.read_to_end(&mut rest)).await,
        Ok(Ok(0) | Err(_))
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_proves_a_password_is_in_and_nobody_else() {
    let world = world().await;
    world.apply(vec![user("ann", "a secret").into()]).await.single().expect("a user");
    for digest in Digest::ALL {
        let mut kafka = Kafka::connect(&world, "gateway-1").await;
        // Clients ask what there is before they log in.
        let versions = kafka.ask(3, versions()).await;
        assert!(matches!(versions, Response::ApiVersions(answer) if answer.error_code == code::NONE));
        assert_eq!(scram(&mut kafka, digest, "ann", "a secret").await, code::NONE);
        let answer = kafka.ask(12, Request::Metadata(metadata::Request::default())).await;
        assert!(matches!(answer, Response::Metadata(answer) if answer.brokers.len() == 1));
        assert_eq!(handshake(&mut kafka, 1, "PLAIN").await.error_code, code::ILLEGAL_SASL_STATE);
        for (name, password) in [("ann", "another"), ("bob", "a secret"), ("ann", "")] {
            let mut kafka = Kafka::connect(&world, "gateway-1").await;
            let refused = scram(&mut kafka, digest, name, password).await;
            assert_eq!(refused, code::SASL_AUTHENTICATION_FAILED, "{name}");
            assert!(is_closed(&mut kafka).await);
        }
    }
    assert_eq!(world.gateways["gateway-1"].counted("esker_gateway_logins_refused"), 6);

    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    let answer = handshake(&mut kafka, 1, "PLAIN").await;
    assert_eq!(answer.error_code, code::UNSUPPORTED_SASL_MECHANISM);
    assert_eq!(answer.mechanisms, ["SCRAM-SHA-256", "SCRAM-SHA-512"]);
    assert!(is_closed(&mut kafka).await);

    for request in [Request::Metadata(metadata::Request::default()), Request::SaslAuthenticate(Default::default())] {
        let mut kafka = Kafka::connect(&world, "gateway-1").await;
        kafka.send(1, &request).await;
        assert!(is_closed(&mut kafka).await, "{request:?}");
    }
    let mut kafka = Kafka::connect(&world, "gateway-1").await;
    kafka.raw(&vec![0; (64 << 10) + 1]).await;
    assert!(is_closed(&mut kafka).await, "nobody keeps so much for a stranger");
}

fn versions() -> Request {
    Request::ApiVersions(api_versions::Request {
        client_software_name: "test".to_owned(),
        client_software_version: "1".to_owned(),
    })
}

/// After a handshake of version 0 tokens come without a request around them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_old_log_in_too() {
    let world = world().await;
    world.apply(vec![user("ann", "a secret").into()]).await.single().expect("a user");
    let mut kafka = Kafka::to(address(&world, "gateway-1")).await;
    assert_eq!(handshake(&mut kafka, 0, "SCRAM-SHA-512").await.error_code, code::NONE);
    let (client, first) = Client::new(Digest::Sha512, "ann", b"nonce");
    kafka.raw(&first).await;
    let challenge = kafka.frame().await.expect("a challenge");
    let (proof, last) = client.prove(b"a secret", &challenge).expect("a challenge");
    kafka.raw(&last).await;
    proof.check(&kafka.frame().await.expect("in")).expect("the gateway knows the password too");
    let id = kafka.send(12, &Request::Metadata(metadata::Request::default())).await;
    assert_eq!(kafka.receive(Api::Metadata, 12).await.0, id);
}

/// What unknown users are asked for looks like what others are, and stays the same.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_learns_which_users_there_are() {
    let world = world().await;
    world.apply(vec![user("ann", "a secret").into()]).await.single().expect("a user");
    let mut seen = Vec::new();
    for name in ["bob", "bob", "eve"] {
        let mut kafka = Kafka::connect(&world, "gateway-1").await;
        handshake(&mut kafka, 1, "SCRAM-SHA-256").await;
        let (_, first) = Client::new(Digest::Sha256, name, b"nonce");
        let challenge = authenticate(&mut kafka, first).await;
        let text = String::from_utf8(challenge.auth_bytes.to_vec()).expect("text");
        let (_, rest) = text.split_once(",s=").expect("a salt");
        assert!(rest.ends_with(",i=4096"), "{rest}");
        seen.push(rest.to_owned());
    }
    assert!(seen[0] == seen[1] && seen[1] != seen[2], "{seen:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_who_is_gone_is_out() {
    let world = world().await;
    let out = [
        AlterUser { delete: true, credentials: Vec::new(), ..user("ann", "") },
        AlterUser { disabled: Some(true), credentials: Vec::new(), ..user("ann", "") },
        AlterUser { log_out: true, ..user("ann", "new") },
    ];
    for change in out {
        let enabled = AlterUser { disabled: Some(false), ..user("ann", "old") };
        world.apply(vec![enabled.into()]).await.single().expect("a user");
        let mut kafka = log_in(&world, "ann", "old").await;
        world.apply(vec![AlterUser { log_out: false, ..user("ann", "old") }.into()]).await.single().expect("as before");
        let answer = kafka.ask(12, Request::Metadata(metadata::Request::default())).await;
        assert!(matches!(answer, Response::Metadata(_)), "a new password ends nothing");
        world.store.apply(vec![change.into()]).single().expect("changed");
        assert!(is_closed(&mut kafka).await);
    }
}
