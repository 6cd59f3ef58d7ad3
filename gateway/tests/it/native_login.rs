//! The native door with a login: the client proves a password, and what it holds open ends with its rights.

use esker_client::native::AclInfo;
use esker_client::{Client, Error, ErrorCode, Login, UserChange};
use esker_gateway::Mechanism;
use esker_metadata_core::AlterUser;
use esker_types::Quorum;

use crate::kafka_login::user;
use crate::world::{World, numbered, producer, read_all, send, within};

async fn world() -> World {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let root = AlterUser { admin: Some(true), ..user("root", "a secret") };
    world.store.apply(vec![root.into()]).single().expect("a user");
    world.start_gateway_with("gateway-1", |config| config.quic.login = vec![Mechanism::ScramSha512]).await;
    world
}

async fn log_in(world: &World, user: &str, password: &str) -> Result<Client, Error> {
    let login = Login { user: user.to_owned(), password: password.to_owned() };
    within(Client::connect_as(world.client_config(&["gateway-1"]), login)).await
}

fn read_orders() -> AclInfo {
    AclInfo {
        resource: 2,
        pattern: 3,
        name: "orders".to_owned(),
        principal: "User:ann".to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission: 3,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_native_client_logs_in_and_does_what_rules_allow() {
    let world = world().await;
    let without = within(Client::connect(world.client_config(&["gateway-1"]))).await;
    assert!(
        matches!(&without, Err(Error::Config(reason)) if reason.contains("requires authentication")),
        "{without:?}"
    );
    let wrong = log_in(&world, "root", "another").await;
    assert!(matches!(&wrong, Err(error) if error.code() == Some(ErrorCode::NotAuthorized)), "{wrong:?}");

    let root = log_in(&world, "root", "a secret").await.expect("in");
    let admin = root.admin();
    admin.create_topic("orders", 1, &[]).await.expect("an admin may");
    send(&producer(&root), "orders", 0, 0..3).await;
    let password = Some("hers".to_owned());
    admin.alter_user("ann", &UserChange { password, ..UserChange::default() }).await.expect("made");
    admin.create_acls(vec![read_orders()]).await.expect("made");
    let names: Vec<String> = admin.list_users().await.expect("listed").into_iter().map(|user| user.name).collect();
    assert_eq!(names, ["ann", "root"]);
    assert_eq!(admin.list_acls(&Default::default()).await.expect("listed"), [read_orders()]);

    let ann = log_in(&world, "ann", "hers").await.expect("in");
    assert_eq!(read_all(&ann, "orders", 0).await, numbered(0..3));
    let refused = ann.admin().delete_topic("orders").await.expect_err("not hers");
    assert_eq!(refused.code(), Some(ErrorCode::NotAuthorized));
    assert!(ann.admin().list_users().await.is_err());

    // Waits for a record that never comes.
    let mut reader = ann.reader("orders", 0, esker_client::Start::Latest);
    let waiting = tokio::spawn(async move { reader.next().await });
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    assert_eq!(admin.delete_acls(&Default::default()).await.expect("deleted"), [read_orders()]);
    let ended = within(waiting).await.expect("no panic").expect("told").expect_err("the right is gone");
    assert!(format!("{ended}").contains("not allowed"), "{ended}");
    admin.delete_user("ann").await.expect("deleted");
    let gone = within(ann.admin().create_topic("x", 1, &[])).await.expect_err("nobody any more");
    assert_eq!(gone.code(), Some(ErrorCode::NotAuthorized), "{gone}");
}
