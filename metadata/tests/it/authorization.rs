//! What the leader rejects before it proposes.

use esker_metadata_client::admin::{self, AdminAsk};
use esker_metadata_client::{MetadataStore, ProposeError, RemoteConfig, RemoteStore};
use esker_metadata_core::{
    AlterUser, Asker, Command, DeleteTopic, DrainBookie, Groups, InitCluster, LoseBookie, RegisterBookie, Reply,
    ReportBookie, Secret,
};
use esker_types::{BookieId, BootId, ClusterId, ErrorCode, InstanceId, Quorum, Role, TopicId};

use crate::fixture::{Cluster, LONG, network, topic};

fn register(name: &str, n: u8) -> Command {
    Command::from(RegisterBookie {
        name: name.to_owned(),
        instance: InstanceId([n; 16]),
        boot: BootId([n; 16]),
        expect_boot_no: 0,
        durable_lsn: 0,
        address: format!("inproc:{name}"),
        zone: String::new(),
        version: esker_metadata_core::VERSION_MAX,
        replaces: None,
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bookie_proposes_only_its_own_commands() {
    let mut cluster = Cluster::single().await;
    let config = RemoteConfig { deadline: LONG, ..RemoteConfig::new(cluster.addresses()) };
    let store = RemoteStore::new(network(Role::Bookie, "b2", &cluster.hub), config);
    let registered = store.propose(vec![register("b2", 0xb2)]).await.expect("proposed").single();
    let Ok(Reply::Bookie(own)) = registered else { panic!("{registered:?}") };
    let report = |bookie, n| {
        let instance = InstanceId([n; 16]);
        ReportBookie { bookie, instance, boot_no: 1, durable_lsn: 0, read_only: true, disk_total: 9, disk_used: 9 }
    };
    store.propose(vec![report(own.bookie, 0xb2).into()]).await.expect("proposed").single().expect("applied");
    let other = BookieId(1);
    assert_ne!(own.bookie, other);
    for command in [
        topic("t"),
        DeleteTopic { topic: TopicId([1; 16]) }.into(),
        LoseBookie { bookie: other, instance: InstanceId([0xb1; 16]) }.into(),
        DrainBookie { bookie: own.bookie, draining: false }.into(),
        register("b3", 0xb3),
        report(other, 0xb1).into(),
        user("ann").into(),
    ] {
        let outcome = store.propose(vec![report(own.bookie, 0xb2).into(), command.clone()]).await;
        let is_rejected = matches!(&outcome, Err(ProposeError::NotApplied(why)) if why.contains("not authorized"));
        assert!(is_rejected, "{}: {outcome:?}", command.name());
    }
    cluster.stop().await;
}

fn user(name: &str) -> AlterUser {
    AlterUser {
        by: None,
        name: name.to_owned(),
        admin: None,
        disabled: None,
        credentials: Vec::new(),
        without: Vec::new(),
        log_out: false,
        delete: false,
        decoy: Secret(Vec::new()),
        tenant: None,
        groups: None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenants_are_isolated_before_the_cluster_is_finalized() {
    let mut cluster = Cluster::blank(1, false).await;
    let voters = vec![cluster.nodes[0].config.listen.clone()];
    let quorum_only = admin::InitCluster { voters, restore: true, ..Default::default() };
    cluster.admin(AdminAsk::Init(quorum_only)).await.expect("a quorum");
    cluster.leader().await;
    let store = cluster.client("g1");
    let (id, quorum) = (ClusterId([7; 16]), Quorum { write: 1, ack: 1 });
    let init = InitCluster { id, quorum, auto_create_topics: false, default_partitions: 1, version: 7 };
    let ann = AlterUser { admin: Some(true), tenant: Some("red".to_owned()), ..user("ann") };
    let done = store.propose(vec![init.into(), ann.into()]).await.expect("proposed");
    assert!(done.results.iter().all(Result::is_ok), "{:?}", done.results);

    let by = || Some(Asker { name: "User:ann".to_owned(), host: "127.0.0.1".to_owned() });
    let join = |name: &str, group: &str| {
        Command::from(AlterUser { by: by(), groups: Some(Groups { names: vec![group.to_owned()] }), ..user(name) })
    };
    let codes = async |commands| {
        let results = store.propose(commands).await.expect("answered").results;
        results.into_iter().map(|result| result.err().map(|reject| reject.code)).collect::<Vec<_>>()
    };
    let denied = Some(ErrorCode::NotAuthorized);
    let mixed = vec![join("red.a", "ops"), join("red.b", "red.team"), join("red.c", "ops"), join("red.d", "red.team")];
    assert_eq!(codes(mixed).await, [denied, None, denied, None]);
    let delete = AlterUser { by: by(), delete: true, ..user("red.b") };
    assert_eq!(codes(vec![delete.into()]).await, [Some(ErrorCode::NewerVersion)]);
    let users: Vec<String> = cluster.nodes[0].server().read(|state| state.users().map(|u| u.name.clone()).collect());
    assert_eq!(users, ["ann", "red.b", "red.d"]);
    cluster.stop().await;
}
