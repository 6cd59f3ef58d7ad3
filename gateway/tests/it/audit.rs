//! The audit log names the principal and address of every administrative operation.

use std::sync::Arc;
use std::time::Duration;

use esker_client::native::AclInfo;
use esker_client::{Client, Identity};
use esker_gateway::{Mechanism, Rights};
use esker_kafka::{Request, delete_topics};
use esker_metadata_core::rights::AUDIT_TOPIC;
use esker_types::Quorum;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};

use crate::admin::{log_in, offset, world};
use crate::kafka_client::address;
use crate::kafka_listeners::certificate;
use crate::kafka_login;
use crate::world::{World, producer, read_all, send, within};

/// The records as `event who from what`, once one of them ends with `last`.
pub async fn audit_until(world: &World, client: &Client, last: &str) -> Vec<String> {
    let line = |record: String| {
        let record: serde_json::Value = serde_json::from_str(&record).expect("JSON");
        ["event", "who", "from", "what"].map(|key| record[key].as_str().expect("text")).join(" ")
    };
    within(async {
        loop {
            tokio::time::sleep(Duration::from_millis(50)).await;
            if world.owner(AUDIT_TOPIC, 0).is_some() {
                let lines: Vec<String> = read_all(client, AUDIT_TOPIC, 0).await.into_iter().map(line).collect();
                if lines.iter().any(|line| line.ends_with(last)) {
                    return lines;
                }
            }
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operations_of_both_protocols_are_audited() {
    let world = world(1, |_| {}).await;
    let root = log_in(&world, "root").await;
    let admin = root.admin();
    admin.validate_create_topic("orders", 1, &[]).await.expect("valid");
    admin.create_topic("orders", 1, &[]).await.expect("created");
    admin.create_topic("orders", 1, &[]).await.expect_err("it exists");
    admin.alter_topic("orders", 2, &[("retention.ms", "-1")], &[]).await.expect("altered");
    send(&producer(&root), "orders", 0, 0..2).await;
    admin.delete_records("orders", 0, Some(1)).await.expect("deleted");
    admin.reset_offsets("billing", vec![offset("orders", 1)]).await.expect("reset");
    admin.delete_group("billing").await.expect("deleted");
    admin.move_partition("orders", 0, "gateway-1").await.expect("moved");
    admin.drain_bookie("bookie-1", true).await.expect("cancelled");
    let mut kafka = kafka_login::log_in(&world, "root", "secret").await;
    let request = delete_topics::Request { topic_names: vec!["orders".to_owned()], ..Default::default() };
    kafka.ask(5, Request::DeleteTopics(request)).await;

    let lines = audit_until(&world, &root, "delete topic orders").await;
    let operations: Vec<&str> =
        lines.iter().filter_map(|line| line.strip_prefix("operation User:root 127.0.0.1 ")).collect();
    let expected = [
        "create topic orders",
        "alter topic orders retention.ms=-1",
        "grow topic orders to 2 partitions",
        "delete records of orders/0 before offset 1",
        "reset offsets of group billing for orders",
        "delete group billing",
        "move orders/0 to gateway gateway-1",
        "cancel the drain of bookie bookie-1",
        "delete topic orders",
    ];
    assert_eq!(operations, expected);
}

/// The admin certificate is such a client too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_bypasses_acls_is_named() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.store.apply(vec![kafka_login::user("ann", "secret").into()]).single().expect("a user");
    let change = |config: &mut esker_gateway::Config| {
        (config.quic.login, config.quic.rights) = (vec![Mechanism::ScramSha256], Rights::All)
    };
    world.start_gateway_with("gateway-1", change).await;
    let ann = log_in(&world, "ann").await;
    let (name, principal, host) = ("orders".to_owned(), "User:bob".to_owned(), "*".to_owned());
    let acl = AclInfo { resource: 2, pattern: 3, name, principal, host, operation: 3, permission: 3 };
    ann.admin().create_acls(vec![acl]).await.expect("created");
    let lines = audit_until(&world, &ann, "Read Topic orders").await;
    assert!(
        lines.contains(&"changed User:ann 127.0.0.1 allow User:bob from *: Read Topic orders".to_owned()),
        "{lines:#?}"
    );
}

/// Takes the 10 s for which identical logins are folded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authentication_by_certificate_is_audited() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let (ca, cert, key) = certificate(&[(rcgen::DnType::CommonName, "ann")]);
    for (name, text) in [("clients.pem", &ca), ("ann.pem", &cert), ("ann.key", &key)] {
        std::fs::write(world.path(name), text).expect("writable");
    }
    let files = ["cert.pem", "key.pem", "clients.pem", "clients.pem"].map(|name| world.path(name));
    let change = |config: &mut esker_gateway::Config| {
        [config.kafka.cert, config.kafka.key, config.kafka.client_ca, config.quic.client_ca] = files;
        (config.kafka.listen, config.quic.rights) = ("127.0.0.1:0".to_owned(), Rights::All);
    };
    world.start_gateway_with("gateway-1", change).await;
    let identity = Identity::Certificate { chain: world.path("ann.pem"), key: world.path("ann.key") };
    let ann = within(Client::connect_by(world.client_config(&["gateway-1"]), identity)).await.expect("authenticated");

    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(world.ca()).expect("PEM")).expect("a root");
    let chain = vec![CertificateDer::from_pem_slice(cert.as_bytes()).expect("PEM")];
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("PEM");
    let tls = rustls::ClientConfig::builder().with_root_certificates(roots).with_client_auth_cert(chain, key);
    let connector = tokio_rustls::TlsConnector::from(Arc::new(tls.expect("valid")));
    let stream = tokio::net::TcpStream::connect(address(&world, "gateway-1")).await.expect("connects");
    let _kafka =
        within(connector.connect(ServerName::try_from("localhost").expect("a name"), stream)).await.expect("TLS");

    let lines = audit_until(&world, &ann, "login User:CN=ann 127.0.0.1 kafka by certificate").await;
    assert!(lines.contains(&"login User:CN=ann 127.0.0.1 quic by certificate".to_owned()), "{lines:#?}");
}
