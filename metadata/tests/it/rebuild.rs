//! Voters that have moved, and the state of a voter that outlives its quorum.

use std::time::Duration;

use esker_metadata::{StartError, read_survivor};
use esker_metadata_client::MetadataStore;
use esker_metadata_client::admin::{AdminAsk, AdminReply, ListMembers};

use crate::fixture::{Cluster, LONG, create, topic};

async fn until(condition: impl AsyncFn() -> bool) {
    let wait = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LONG, wait).await.expect("in time");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_voters_come_back_at_new_addresses() {
    let mut cluster = Cluster::born(3, false).await;
    create(&cluster.client("g1"), "before").await;
    cluster.stop().await;
    let moved: Vec<String> = (1..=3).map(|n| format!("meta-{n}=inproc:moved-{n}")).collect();
    for i in 0..3 {
        cluster.nodes[i].config.listen = format!("inproc:moved-{}", i + 1);
        cluster.nodes[i].config.voter_addresses = moved.clone();
        cluster.start(i).await;
    }
    until(async || match cluster.admin(AdminAsk::Members(ListMembers {})).await {
        Ok(AdminReply::Members(list)) => list.members.iter().all(|member| member.address.contains("moved")),
        _ => false,
    })
    .await;
    let revision = create(&cluster.client("g2"), "moved").await;
    cluster.agree(revision).await;

    // The membership has the addresses now.
    cluster.stop().await;
    for i in 0..3 {
        cluster.nodes[i].config.voter_addresses.clear();
        cluster.start(i).await;
    }
    let revision = create(&cluster.client("g3"), "after").await;
    cluster.agree(revision).await;
    assert!(cluster.nodes[0].server().read(|state| state.topic_by_name("before").is_some()));
    cluster.stop().await;
}

/// R51.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_yields_its_snapshot_and_its_committed_entries_only() {
    let mut cluster = Cluster::born(3, false).await;
    let client = cluster.client("g1");
    let revision = create(&client, "in-snapshot").await;
    cluster.agree(revision).await;
    for node in &cluster.nodes {
        node.server().write_snapshot().await.expect("requested");
        until(async || node.server().status().snapshot.is_some()).await;
    }
    let revision = create(&client, "in-log").await;
    cluster.agree(revision).await;
    let survivor = cluster.leader().await;
    let data_dir = cluster.nodes[survivor].config.data_dir.clone();
    assert!(matches!(read_survivor(&data_dir), Err(StartError::InUse { .. })));
    assert!(matches!(read_survivor(&data_dir.join("absent")), Err(StartError::DataDir { .. })));

    for other in (0..3).filter(|i| *i != survivor) {
        cluster.nodes[other].stop().await;
    }
    // The leader appends this to its log, unless it has already noticed the loss.
    let proposed = tokio::time::timeout(Duration::from_millis(300), client.propose(vec![topic("uncommitted")])).await;
    assert!(!matches!(proposed, Ok(Ok(_))), "there is no quorum");
    cluster.stop().await;
    let state = read_survivor(&data_dir).expect("readable");
    assert_eq!(state.topics().map(|topic| topic.name.as_str()).collect::<Vec<_>>(), ["in-log", "in-snapshot"]);
}
