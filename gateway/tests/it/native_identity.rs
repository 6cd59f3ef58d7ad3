//! The native door knows clients by certificates and by tokens too.

use std::time::Duration;

use esker_client::{Client, ErrorCode, Identity, Start, Tokens};
use esker_gateway::Mechanism;
use esker_metadata_core::CreateAcl;
use esker_metadata_core::rights::{Acl, Operation, Pattern, Permission, ResourceKind};
use esker_types::Quorum;
use esker_types::units::Interval;
use rcgen::DnType;
use tokio::sync::watch;

use crate::consumers::eventually;
use crate::kafka_listeners::{certificate, provider, token};
use crate::world::{World, numbered, producer, read_all, send, within};

async fn may_all_on(world: &World, principal: &str, topic: &str) {
    let acl = Acl {
        resource: ResourceKind::Topic,
        pattern: Pattern::Literal,
        name: topic.to_owned(),
        principal: principal.to_owned(),
        host: "*".to_owned(),
        operation: Operation::All,
        permission: Permission::Allow,
    };
    world.apply(vec![CreateAcl { by: None, acl }.into()]).await.single().expect("a rule");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_native_client_is_who_its_certificate_says() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let (ca, cert, key) = certificate(&[(DnType::CommonName, "Ann")]);
    for (name, text) in [("clients.pem", &ca), ("ann.pem", &cert), ("ann.key", &key)] {
        std::fs::write(world.path(name), text).expect("writable");
    }
    let authority = world.path("clients.pem");
    let change = |config: &mut esker_gateway::Config| {
        config.quic.client_ca = authority;
        config.quic.principal = vec!["RULE:^CN=(.*)$/$1/L".to_owned()];
    };
    world.start_gateway_with("gateway-1", change).await;
    may_all_on(&world, "User:ann", "orders").await;
    let ann = Identity::Certificate { chain: world.path("ann.pem"), key: world.path("ann.key") };
    let ann = within(Client::connect_by(world.client_config(&["gateway-1"]), ann)).await.expect("in");
    ann.admin().create_topic("orders", 1, &[]).await.expect("hers");
    send(&producer(&ann), "orders", 0, 0..3).await;
    assert_eq!(read_all(&ann, "orders", 0).await, numbered(0..3));
    let refused = ann.admin().create_topic("others", 1, &[]).await.expect_err("not hers");
    assert_eq!(refused.code(), Some(ErrorCode::NotAuthorized));
    assert!(within(Client::connect(world.client_config(&["gateway-1"]))).await.is_err(), "without one nobody comes in");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_native_client_shows_new_tokens_before_the_old_ones_end() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let (key, keys) = (provider(&world), world.path("keys.json"));
    let change = |config: &mut esker_gateway::Config| {
        config.quic.login = vec![Mechanism::Oauthbearer];
        config.quic.login_lifetime = Interval(Duration::from_millis(300));
        config.tokens.keys = keys.display().to_string();
        (config.tokens.issuer, config.tokens.audience) = ("https://id.example.com".to_owned(), "esker".to_owned());
    };
    world.start_gateway_with("gateway-1", change).await;
    may_all_on(&world, "User:ann", "orders").await;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("a clock").as_secs();
    let claims = |end: u64| format!(r#"{{"sub":"ann","iss":"https://id.example.com","aud":"esker","exp":{end}}}"#);
    let (good, late) = (token(&key, &claims(now + 600)), token(&key, &claims(now - 60)));
    let mut config = world.client_config(&["gateway-1"]);
    config.connections_per_gateway = 1;
    let connect = async || {
        let (counter, asked) = watch::channel(0u32);
        let shown = good.clone();
        let tokens = Tokens::new(move || {
            counter.send_modify(|count| *count += 1);
            std::future::ready(Ok(shown.clone()))
        });
        (within(Client::connect_by(config.clone(), Identity::Tokens(tokens))).await.expect("in"), asked)
    };
    let (ann, _) = connect().await;
    ann.admin().create_topic("orders", 1, &[]).await.expect("hers");
    let mut reader = ann.reader("orders", 0, Start::Earliest);
    within(reader.open()).await.expect("opens");
    // An idle client never reconnects, so its fourth token shows that one connection outlived two sessions. If this
    // process stalls until a session expires, the count starts again with a new client.
    eventually(async || {
        let (idle, mut asked) = connect().await;
        let fourth = tokio::time::timeout(Duration::from_secs(3), asked.wait_for(|count| *count >= 4));
        let outlived = fourth.await.is_ok_and(|count| count.is_ok());
        idle.close().await;
        outlived
    })
    .await;
    send(&producer(&ann), "orders", 0, 0..1).await;
    let fetched = within(reader.next()).await.expect("told").expect("readable");
    assert_eq!(fetched.first_offset(), 0);
    for (why, refused) in [("late", late), ("broken", format!("{good}x"))] {
        let tokens = Tokens::new(move || std::future::ready(Ok(refused.clone())));
        let refused = within(Client::connect_by(config.clone(), Identity::Tokens(tokens))).await.expect_err(why);
        assert_eq!(refused.code(), Some(ErrorCode::NotAuthorized), "{why}: {refused}");
    }
    let none = Tokens::new(|| std::future::ready(Err("the provider is away".to_owned())));
    let told = within(Client::connect_by(config, Identity::Tokens(none))).await.expect_err("no token");
    assert!(told.to_string().contains("the provider is away"), "{told}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_address_needs_the_proof_of_any_gateway() {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    world.start_gateway_with("gateway-1", |config| config.quic.rights = esker_gateway::Rights::Rules).await;
    let (address, other) = ([127, 0, 0, 2].into(), [127, 0, 0, 3].into());
    let proof = world.gateways["gateway-1"].server.address_prover()(address).await.expect("issued").expect("needed");
    let acl = Acl {
        resource: ResourceKind::Topic,
        pattern: Pattern::Literal,
        name: "orders".to_owned(),
        principal: "User:*".to_owned(),
        host: "127.0.0.2".to_owned(),
        operation: Operation::All,
        permission: Permission::Allow,
    };
    world.store.apply(vec![CreateAcl { by: None, acl }.into()]).single().expect("an ACL");
    world.start_gateway_with("gateway-2", |config| config.quic.rights = esker_gateway::Rights::Rules).await;
    let connect = |address, proof| Client::connect_forwarded(world.client_config(&["gateway-2"]), None, address, proof);
    for (address, proof) in [(other, proof.clone()), (address, Vec::new())] {
        assert_eq!(within(connect(address, proof)).await.expect_err("no proof").code(), Some(ErrorCode::NotAuthorized));
    }
    assert!(world.client(&["gateway-2"]).await.admin().create_topic("orders", 1, &[]).await.is_err());
    within(connect(address, proof))
        .await
        .expect("connects")
        .admin()
        .create_topic("orders", 1, &[])
        .await
        .expect("allowed");
}
