//! OAuth tokens: provider outages, audiences, expiry, deleted users, and the reasons in the audit log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use esker_client::{Client, Error, ErrorCode, Identity, Tokens};
use esker_gateway::{Config, Mechanism};
use esker_kafka::{Request, sasl_authenticate, sasl_handshake};
use esker_metadata_core::AlterUser;
use esker_metadata_core::rights::AUDIT_TOPIC;
use esker_types::Quorum;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::kafka_client::address;
use crate::kafka_listeners::{provider, token};
use crate::kafka_login::user;
use crate::world::{World, read_all, within};

fn accept_tokens(config: &mut Config, keys: String) {
    config.quic.login = vec![Mechanism::Oauthbearer];
    config.tokens.keys = keys;
    (config.tokens.issuer, config.tokens.audience) = ("issuer".to_owned(), "esker".to_owned());
}

fn claims(name: &str, audience: &str, expires_in: i64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs();
    format!(r#"{{"sub":"{name}","iss":"issuer",{audience},"exp":{}}}"#, now.saturating_add_signed(expires_in))
}

async fn connect(world: &World, token: &str) -> Result<Client, Error> {
    let token = token.to_owned();
    let tokens = Tokens::new(move || std::future::ready(Ok(token.clone())));
    within(Client::connect_by(world.client_config(&["gateway-1"]), Identity::Tokens(tokens))).await
}

/// Whether the Kafka listener responds to the token at all.
async fn kafka_responds(world: &World, token: &str) -> bool {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(world.ca()).expect("pem")).expect("a root");
    let config = rustls::ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let stream = TcpStream::connect(address(world, "gateway-1")).await.expect("connects");
    let name = ServerName::try_from("localhost").expect("a name");
    let mut stream = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream).await.expect("TLS");
    let mut responds = async |request: Request| {
        let body = request.encode(1, 1, None).concat();
        stream.write_all(&[&(body.len() as u32).to_be_bytes()[..], &body].concat()).await.expect("sent");
        let Ok(len) = within(stream.read_u32()).await else { return false };
        stream.read_exact(&mut vec![0; len as usize]).await.is_ok()
    };
    assert!(responds(Request::SaslHandshake(sasl_handshake::Request { mechanism: "OAUTHBEARER".to_owned() })).await);
    let auth_bytes = format!("n,,\x01auth=Bearer {token}\x01\x01").into_bytes().into();
    responds(Request::SaslAuthenticate(sasl_authenticate::Request { auth_bytes })).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_are_fetched_in_the_background_and_an_outage_rejects_no_token() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let key = provider(&world);
    let jwks = std::fs::read_to_string(world.path("keys.json")).expect("written");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/keys", listener.local_addr().expect("bound"));
    let (is_up, (status_sender, mut last_status)) = (Arc::new(AtomicBool::new(false)), watch::channel(0));
    let serves = is_up.clone();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.read(&mut [0; 4096]).await;
            let status = if serves.load(Ordering::Relaxed) { 200 } else { 503 };
            let head = format!("HTTP/1.1 {status} x\r\nConnection: close\r\nContent-Length: {}", jwks.len());
            let _ = stream.write_all(format!("{head}\r\n\r\n{jwks}").as_bytes()).await;
            status_sender.send_replace(status);
        }
    });
    let change = |config: &mut Config| {
        accept_tokens(config, url);
        config.kafka.listen = "127.0.0.1:0".to_owned();
        config.kafka.login = vec![Mechanism::Oauthbearer];
        (config.kafka.cert, config.kafka.key) = (config.quic.cert.clone(), config.quic.key.clone());
    };
    world.start_gateway_with("gateway-1", change).await;
    within(last_status.wait_for(|status| *status == 503)).await.expect("fetched before any login");

    let valid = token(&key, &claims("ann", r#""aud":"esker""#, 600));
    assert!(!kafka_responds(&world, &valid).await, "an authentication error is fatal to Kafka's clients");
    let error = connect(&world, &valid).await.expect_err("no keys");
    assert!(matches!(error, Error::Unreachable(_)), "{error:?}");

    is_up.store(true, Ordering::Relaxed);
    within(last_status.wait_for(|status| *status == 200)).await.expect("retried without a login");
    connect(&world, &valid).await.expect("accepted");
    assert!(kafka_responds(&world, &valid).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_tokens_leave_their_reason_in_the_audit_log() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let (key, keys) = (provider(&world), world.path("keys.json").display().to_string());
    let admin = |name| AlterUser { admin: Some(true), credentials: Vec::new(), ..user(name, "") };
    let delete = AlterUser { delete: true, credentials: Vec::new(), ..user("bob", "") };
    let done = world.store.apply(vec![admin("root").into(), admin("bob").into(), delete.into()]);
    assert!(done.results.iter().all(Result::is_ok));
    let change = |config: &mut Config| {
        accept_tokens(config, keys);
        config.tokens.audience_claim = "client_id".to_owned();
    };
    world.start_gateway_with("gateway-1", change).await;
    let ours = r#""client_id":"esker""#;
    let root = connect(&world, &token(&key, &claims("root", ours, 600))).await.expect("no aud is required");
    let rejected = [
        (token(&key, &claims("ann", r#""client_id":"account""#, 600)), "but tokens.audience is"),
        (token(&key, &claims("ann", r#""aud":"esker""#, 600)), "no client_id claim"),
        (token(&key, &claims("ann", ours, 600).replace("issuer", "other")), "but tokens.issuer is"),
        (token(&key, &claims("ann", ours, -10)), "has expired"),
        (token(&key, &claims("bob", ours, 600)), "is disabled, deleted"),
        (
            format!("{}.e30.AA", BASE64_URL_SAFE_NO_PAD.encode(r#"{"alg":"ES512"}"#)),
            "is not supported: use one of RS256",
        ),
    ];
    for (token, reason) in &rejected {
        let error = connect(&world, token).await.expect_err(reason);
        assert_eq!(error.code(), Some(ErrorCode::NotAuthorized), "{reason}: {error}");
        assert!(error.to_string().contains("token was rejected"), "{error}");
    }
    let mut audit = String::new();
    within(async {
        while !rejected.iter().all(|(_, reason)| audit.contains(reason)) {
            tokio::time::sleep(Duration::from_millis(200)).await;
            if world.owner(AUDIT_TOPIC, 0).is_some() {
                audit = read_all(&root, AUDIT_TOPIC, 0).await.concat();
            }
        }
    })
    .await;
}
