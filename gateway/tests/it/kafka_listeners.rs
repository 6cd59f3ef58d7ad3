//! Several addresses for Kafka clients, each with rules of its own.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use esker_gateway::{ListenerConfig, Mechanism};
use esker_kafka::{Api, Request, Response, code, metadata, sasl_authenticate, sasl_handshake};
use esker_metadata_core::rights::{Acl, Operation, Pattern, Permission, ResourceKind};
use esker_metadata_core::{AlterUser, CreateAcl, Secret};
use esker_types::Quorum;
use esker_types::units::Interval;
use esker_wire::scram::{Client, Digest};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use crate::kafka_client::Kafka;
use crate::kafka_login::{is_closed, user};
use crate::world::{World, within};

fn listener(world: &World, gateway: &str, name: &str) -> SocketAddr {
    world.gateways[gateway].server.addresses().listeners[name]
}

fn outside(advertised: &str) -> (String, ListenerConfig) {
    let (listen, advertised) = ("127.0.0.1:0".to_owned(), advertised.to_owned());
    ("outside".to_owned(), ListenerConfig { listen, advertised, ..ListenerConfig::default() })
}

async fn metadata(kafka: &mut Kafka, version: i16) -> metadata::Response {
    let topics = Some(vec![metadata::RequestTopic { name: Some("t".to_owned()), ..Default::default() }]);
    match kafka.ask(version, Request::Metadata(metadata::Request { topics, ..Default::default() })).await {
        Response::Metadata(answer) => answer,
        _ => panic!("another answer"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_are_told_the_addresses_that_they_came_in_by() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    for (name, advertised) in [("gateway-1", Some("mq-1.example.com:31001")), ("gateway-2", None)] {
        let change = |config: &mut esker_gateway::Config| {
            config.kafka.listen = "127.0.0.1:0".to_owned();
            config.listeners.extend(advertised.map(outside));
        };
        world.start_gateway_with(name, change).await;
    }
    let mut inside = Kafka::connect(&world, "gateway-1").await;
    assert_eq!(inside.create("t", 4, &[]).await.error_code, code::NONE);
    let all = metadata(&mut inside, 12).await;
    assert_eq!(all.brokers.len(), 2);
    assert!(all.brokers.iter().all(|broker| broker.host == "127.0.0.1"), "{:?}", all.brokers);

    let mut kafka = Kafka::to(listener(&world, "gateway-1", "outside")).await;
    let seen = metadata(&mut kafka, 12).await;
    let hosts: Vec<_> = seen.brokers.iter().map(|broker| (broker.host.as_str(), broker.port)).collect();
    assert_eq!(hosts, [("mq-1.example.com", 31001)], "the other gateway has no such address");
    let (here, elsewhere): (Vec<_>, Vec<_>) =
        seen.topics[0].partitions.iter().partition(|p| p.leader_id == seen.brokers[0].node_id);
    assert!(!here.is_empty() && !elsewhere.is_empty(), "{seen:?}");
    assert!(elsewhere.iter().all(|p| (p.leader_id, p.error_code) == (-1, code::LISTENER_NOT_FOUND)), "{elsewhere:?}");
    let old = metadata(&mut kafka, 5).await;
    assert!(old.topics[0].partitions.iter().all(|p| p.error_code != code::LISTENER_NOT_FOUND));
}

/// Makes an identity provider known by the file `keys.json`, and gives its key.
pub fn provider(world: &World) -> EcdsaKeyPair {
    let pair = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new()).expect("a key");
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pair.as_ref(), &SystemRandom::new());
    let key = key.expect("a key");
    let point = key.public_key().as_ref();
    let [x, y] = [&point[1..33], &point[33..]].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
    let keys = format!(r#"{{"keys":[{{"kty":"EC","crv":"P-256","kid":"one","use":"sig","x":"{x}","y":"{y}"}}]}}"#);
    std::fs::write(world.path("keys.json"), keys).expect("writable");
    key
}

/// An authority with a certificate for `subject`, as PEM: the authority's, the client's, and the client's key.
pub fn certificate(subject: &[(DnType, &str)]) -> (String, String, String) {
    let mut authority = CertificateParams::new(Vec::new()).expect("no names");
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().expect("a key")).expect("an authority");
    let mut client = CertificateParams::new(vec!["client".to_owned()]).expect("a name");
    client.distinguished_name = DistinguishedName::new();
    subject.iter().for_each(|(kind, value)| client.distinguished_name.push(kind.clone(), *value));
    let key = KeyPair::generate().expect("a key");
    let issued = client.signed_by(&key, &authority).expect("a certificate");
    (authority.pem(), issued.pem(), key.serialize_pem())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_says_who_it_is() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let (ca, cert, key) = certificate(&[(DnType::OrganizationName, "Sales"), (DnType::CommonName, "Ann")]);
    std::fs::write(world.path("clients.pem"), &ca).expect("writable");
    let files = [world.path("cert.pem"), world.path("key.pem"), world.path("clients.pem")];
    let change = |config: &mut esker_gateway::Config| {
        config.kafka.listen = "127.0.0.1:0".to_owned();
        let (name, mut listener) = outside("");
        [listener.cert, listener.key, listener.client_ca] = files;
        listener.principal = vec!["RULE:^CN=(.*?),.*$/$1/L".to_owned()];
        config.listeners.insert(name, listener);
    };
    world.start_gateway_with("gateway-1", change).await;
    let mut inside = Kafka::connect(&world, "gateway-1").await;
    assert_eq!(inside.create("t", 1, &[]).await.error_code, code::NONE);

    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(world.ca()).expect("pem")).expect("a root");
    let chain = vec![CertificateDer::from_pem_slice(cert.as_bytes()).expect("pem")];
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("pem");
    let builder = rustls::ClientConfig::builder().with_root_certificates(roots);
    let nobody = builder.clone().with_no_client_auth();
    let ann = builder.with_client_auth_cert(chain, key).expect("a client");
    let address = listener(&world, "gateway-1", "outside");
    let ask = |config: rustls::ClientConfig| async move {
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        let stream = TcpStream::connect(address).await.expect("connects");
        let name = ServerName::try_from("localhost").expect("a name");
        let mut stream = within(connector.connect(name, stream)).await.ok()?;
        let topics = Some(vec![metadata::RequestTopic { name: Some("t".to_owned()), ..Default::default() }]);
        let request =
            Request::Metadata(metadata::Request { topics, ..Default::default() }).encode(12, 5, None).concat();
        stream.write_all(&(request.len() as u32).to_be_bytes()).await.ok()?;
        stream.write_all(&request).await.ok()?;
        let mut len = [0; 4];
        within(stream.read_exact(&mut len)).await.ok()?;
        let mut body = vec![0; u32::from_be_bytes(len) as usize];
        within(stream.read_exact(&mut body)).await.ok()?;
        match Response::decode(Api::Metadata, 12, body.into()).ok()? {
            (5, Response::Metadata(answer)) => Some(answer.topics[0].error_code),
            _ => None,
        }
    };
    assert_eq!(ask(nobody).await, None, "without a certificate nobody comes in");
    assert_eq!(ask(ann.clone()).await, Some(code::TOPIC_AUTHORIZATION_FAILED));
    let acl = Acl {
        resource: ResourceKind::Topic,
        pattern: Pattern::Literal,
        name: "t".to_owned(),
        principal: "User:ann".to_owned(),
        host: "*".to_owned(),
        operation: Operation::Describe,
        permission: Permission::Allow,
    };
    world.store.apply(vec![CreateAcl { by: None, acl }.into()]).single().expect("a rule");
    within(async {
        while ask(ann.clone()).await != Some(code::NONE) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    // Whoever is kept out as a user is kept out by whatever way.
    let disabled = AlterUser { disabled: Some(true), credentials: Vec::new(), ..user("ann", "") };
    world.store.apply(vec![disabled.into()]).single().expect("a user");
    within(async {
        while ask(ann.clone()).await.is_some() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

async fn authenticate(kafka: &mut Kafka, token: Vec<u8>) -> sasl_authenticate::Response {
    let request = sasl_authenticate::Request { auth_bytes: token.into() };
    match kafka.ask(2, Request::SaslAuthenticate(request)).await {
        Response::SaslAuthenticate(answer) => answer,
        _ => panic!("another answer"),
    }
}

async fn log_in(kafka: &mut Kafka, name: &str) -> sasl_authenticate::Response {
    let request = sasl_handshake::Request { mechanism: Digest::Sha256.mechanism().to_owned() };
    let agreed = kafka.ask(1, Request::SaslHandshake(request)).await;
    assert!(matches!(agreed, Response::SaslHandshake(answer) if answer.error_code == code::NONE));
    let (client, first) = Client::new(Digest::Sha256, name, b"nonce");
    let challenge = authenticate(kafka, first).await;
    let (_, last) = client.prove(name.as_bytes(), &challenge.auth_bytes).expect("a challenge");
    authenticate(kafka, last).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_logs_in_again_in_time_stays() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let change = |config: &mut esker_gateway::Config| {
        config.kafka.listen = "127.0.0.1:0".to_owned();
        config.kafka.login = vec![Mechanism::ScramSha256];
        config.kafka.login_lifetime = Interval(Duration::from_millis(300));
    };
    world.start_gateway_with("gateway-1", change).await;
    for name in ["ann", "bob"] {
        let user = AlterUser { decoy: Secret(vec![7; 16]), ..user(name, name) };
        world.apply(vec![user.into()]).await.single().expect("a user");
    }
    // A connection that authenticates again outlives its first session. If this process stalls for a whole session, it starts over.
    let outlives = async {
        'connection: loop {
            let mut ann = Kafka::connect(&world, "gateway-1").await;
            let answer = log_in(&mut ann, "ann").await;
            assert_eq!((answer.error_code, answer.session_lifetime_ms), (code::NONE, 300));
            let first = std::time::Instant::now();
            loop {
                let renewed = std::time::Instant::now();
                assert_eq!(log_in(&mut ann, "ann").await.session_lifetime_ms, 300);
                ann.send(12, &Request::Metadata(metadata::Request::default())).await;
                if ann.frame().await.is_none() {
                    assert!(renewed.elapsed() >= Duration::from_millis(300), "closed within a renewed session");
                    continue 'connection;
                }
                if renewed > first + Duration::from_millis(300) {
                    return ann;
                }
            }
        }
    };
    let mut ann = within(outlives).await;
    assert_eq!(log_in(&mut ann, "bob").await.error_code, code::SASL_AUTHENTICATION_FAILED, "it stays who it was");
    ann.send(12, &Request::Metadata(metadata::Request::default())).await;
    assert!(is_closed(&mut ann).await);

    let mut bob = Kafka::connect(&world, "gateway-1").await;
    assert_eq!(log_in(&mut bob, "bob").await.error_code, code::NONE);
    tokio::time::sleep(Duration::from_millis(301)).await;
    bob.send(12, &Request::Metadata(metadata::Request::default())).await;
    assert!(is_closed(&mut bob).await, "its time is over");
}

/// A token of an identity provider whose only key is `key`.
pub fn token(key: &EcdsaKeyPair, claims: &str) -> String {
    let encode = |part: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(part);
    let message = format!("{}.{}", encode(br#"{"alg":"ES256","kid":"one"}"#), encode(claims.as_bytes()));
    let signature = key.sign(&SystemRandom::new(), message.as_bytes()).expect("signs");
    format!("{message}.{}", encode(signature.as_ref()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_of_an_identity_provider_are_logins() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let key = provider(&world);
    let files = [world.path("cert.pem"), world.path("key.pem"), world.path("keys.json")];
    let change = |config: &mut esker_gateway::Config| {
        config.kafka.listen = "127.0.0.1:0".to_owned();
        config.kafka.login = vec![Mechanism::Oauthbearer];
        let [cert, key, keys] = files;
        (config.kafka.cert, config.kafka.key) = (cert, key);
        config.tokens.keys = keys.display().to_string();
        (config.tokens.issuer, config.tokens.audience) = ("https://id.example.com".to_owned(), "esker".to_owned());
    };
    world.start_gateway_with("gateway-1", change).await;
    world.apply(vec![user("bob", "a password").into()]).await.single().expect("a user");
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("a clock").as_secs();
    let claims = |name: &str, issuer: &str, audience: &str, exp: u64| {
        format!(r#"{{"sub":"{name}","iss":"{issuer}","aud":["x","{audience}"],"exp":{exp}}}"#)
    };
    let good = claims("ann", "https://id.example.com", "esker", now + 60);
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(world.ca()).expect("pem")).expect("a root");
    let config = Arc::new(rustls::ClientConfig::builder().with_root_certificates(roots).with_no_client_auth());
    let address = crate::kafka_client::address(&world, "gateway-1");
    let log_in = |token: String| {
        let connector = tokio_rustls::TlsConnector::from(config.clone());
        async move {
            let stream = TcpStream::connect(address).await.expect("connects");
            let name = ServerName::try_from("localhost").expect("a name");
            let mut stream = within(connector.connect(name, stream)).await.expect("a handshake");
            let mechanism = "OAUTHBEARER".to_owned();
            let agreed = ask(&mut stream, 1, Request::SaslHandshake(sasl_handshake::Request { mechanism })).await;
            assert!(matches!(agreed, Response::SaslHandshake(answer) if answer.error_code == code::NONE));
            let first = format!("n,,\x01auth=Bearer {token}\x01\x01").into_bytes();
            for auth_bytes in [first, vec![1]] {
                let request = sasl_authenticate::Request { auth_bytes: auth_bytes.into() };
                let Response::SaslAuthenticate(answer) = ask(&mut stream, 2, Request::SaslAuthenticate(request)).await
                else {
                    panic!("another answer");
                };
                match answer.error_code {
                    code::NONE if answer.auth_bytes.is_empty() => return Ok(answer.session_lifetime_ms),
                    code::NONE => assert_eq!(&answer.auth_bytes[..], br#"{"status":"invalid_token"}"#),
                    refused => return Err(refused),
                }
            }
            panic!("neither in nor refused")
        }
    };
    let lifetime = log_in(token(&key, &good)).await.expect("a good token");
    assert!((1..=60_000).contains(&lifetime), "{lifetime}");
    let other = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new()).expect("a key");
    let other = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, other.as_ref(), &SystemRandom::new());
    let unsigned = good.replace("ann", "eve");
    let forged = token(&key, &good)
        .replace(&BASE64_URL_SAFE_NO_PAD.encode(good.as_bytes()), &BASE64_URL_SAFE_NO_PAD.encode(unsigned.as_bytes()));
    for (why, token) in [
        ("another's signature", token(&other.expect("a key"), &good)),
        ("other claims than were signed", forged),
        ("another provider", token(&key, &claims("ann", "https://else.example.com", "esker", now + 60))),
        ("for somebody else", token(&key, &claims("ann", "https://id.example.com", "other", now + 60))),
        ("too old", token(&key, &claims("ann", "https://id.example.com", "esker", now - 60))),
        ("nobody", token(&key, &claims("", "https://id.example.com", "esker", now + 60))),
        ("a user with a password", token(&key, &claims("bob", "https://id.example.com", "esker", now + 60))),
        ("no end", token(&key, r#"{"sub":"ann","iss":"https://id.example.com","aud":"esker"}"#)),
        ("no token", "a.b.c".to_owned()),
    ] {
        assert_eq!(log_in(token).await, Err(code::SASL_AUTHENTICATION_FAILED), "{why}");
    }
}

async fn ask(stream: &mut TlsStream<TcpStream>, version: i16, request: Request) -> Response {
    let body = request.encode(version, 5, None).concat();
    stream.write_all(&(body.len() as u32).to_be_bytes()).await.expect("taken");
    stream.write_all(&body).await.expect("taken");
    let mut len = [0; 4];
    within(stream.read_exact(&mut len)).await.expect("answered");
    let mut answer = vec![0; u32::from_be_bytes(len) as usize];
    within(stream.read_exact(&mut answer)).await.expect("whole");
    Response::decode(request.api(), version, answer.into()).expect("valid").1
}
