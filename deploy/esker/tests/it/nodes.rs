//! Bookies that are gone for good, or shall go: what is lost, what is copied, and what an operator is told.

mod stalls;

use std::io::Write;
use std::process::{Output, Stdio};
use std::time::Duration;

use esker_bench::cluster::{Cluster, Signal, Spec};

use crate::support::{ESKER, client, ok, with_few_zeros};

/// Longest wait for copies that are made by themselves.
const SOON: Duration = Duration::from_secs(60);

struct World {
    _folder: tempfile::TempDir,
    cluster: Cluster,
}

impl World {
    async fn start(bookies: usize) -> Self {
        Self::with(bookies, &[]).await
    }

    async fn with(bookies: usize, more: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("temporary folder");
        // A disk that was replaced is taken as it is: what is tested is what the cluster makes of it.
        let settings =
            ["bookie.new-instance=true", "bookie.upkeep.repair-interval=50ms", "bookie.journal.file-bytes=16MiB"];
        let settings = settings.iter().chain(more).map(ToString::to_string).collect();
        let data = folder.path().join("cluster");
        let spec = with_few_zeros(Spec { metadata: 1, bookies, gateways: 1, data, esker: ESKER.into(), settings });
        let cluster = Cluster::start(spec).await.expect("the cluster comes up");
        Self { _folder: folder, cluster }
    }

    fn esker(&self, args: &[&str]) -> Output {
        client(&self.cluster.servers().join(","), &self.cluster.ca(), args).output().expect("the program starts")
    }

    fn esker_ok(&self, args: &[&str]) -> String {
        String::from_utf8(ok(self.esker(args), args)).expect("UTF-8")
    }

    fn json(&self, args: &[&str]) -> Vec<serde_json::Value> {
        self.esker_ok(args).lines().map(|line| serde_json::from_str(line).expect("a JSON document a line")).collect()
    }

    fn produce(&self, text: &str) {
        let args = ["produce", "t"];
        let mut command = client(&self.cluster.servers().join(","), &self.cluster.ca(), &args);
        let mut producer = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program starts");
        producer.stdin.take().expect("piped").write_all(text.as_bytes()).expect("written");
        ok(producer.wait_with_output().expect("it ends"), &args);
    }

    /// Looks until `done` says so.
    async fn until(&self, what: &str, mut done: impl FnMut(&Self) -> bool) {
        let waited = tokio::time::timeout(SOON, async {
            while !done(self) {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        waited.await.unwrap_or_else(|_| panic!("not within {SOON:?}: {what}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_whose_copies_are_all_gone_serves_again() {
    let mut world = World::start(3).await;
    world.esker_ok(&["topic", "create", "t"]);
    world.produce("one\ntwo\n");
    // In order, so that the first segment is closed; the second will be open when everything is lost.
    world.cluster.stop("gateway-1").await.expect("stops by itself");
    world.cluster.restart("gateway-1").await.expect("comes back");
    world.produce("three\n");
    let roles = world.cluster.describe().roles;
    for role in roles.iter().filter(|role| role.role != "metadata") {
        world.cluster.signal(&role.id, Signal::Kill).await.expect("killed");
    }
    for bookie in roles.iter().filter(|role| role.role == "bookie") {
        std::fs::remove_dir_all(&bookie.data).expect("the disk is gone");
        world.cluster.restart(&bookie.id).await.expect("comes back with an empty disk");
    }
    world.cluster.restart("gateway-1").await.expect("comes back");

    let asked = world.esker(&["bookie", "force-close", "t/0"]);
    let said = String::from_utf8_lossy(&asked.stderr).into_owned();
    assert!(!asked.status.success() && said.contains("--yes"), "{said}");
    assert!(said.contains("offsets 0 to 1") && said.contains("from offset 2 on"), "it says what is lost: {said}");

    let jump = 1i64 << 40;
    let lost = &world.json(&["bookie", "force-close", "t/0", "--yes", "--json"])[0];
    assert_eq!((lost["lost_from"].as_i64(), lost["lost_to"].as_i64()), (Some(2), Some(jump)), "{lost}");
    world.produce("four\n");
    let all = ["consume", "t", "--from", "earliest", "--to-end"];
    assert!(!world.esker(&all).status.success(), "a reader is told of the gap once");
    assert_eq!(world.esker_ok(&[&all[..], &["--skip-lost"]].concat()), "four\n");
    let offset = world.json(&[&all[..], &["--skip-lost", "--format", "json"]].concat())[0]["offset"].as_i64();
    assert_eq!(offset, Some(jump), "no offset is given out twice");
    let again = world.esker(&["bookie", "force-close", "t/0", "--yes"]);
    assert!(String::from_utf8_lossy(&again.stderr).contains("nothing to declare lost"));
    world.cluster.stop_all().await.expect("stops by itself");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bookie_is_emptied_stopped_and_forgotten() {
    let mut world = World::start(4).await;
    world.esker_ok(&["topic", "create", "t", "--config", "segment.ms=100"]);
    world.produce("one\ntwo\n");
    world
        .until("the segment is closed", |world| {
            world.json(&["segment", "list", "t", "--json"]).iter().any(|segment| segment["state"] == "closed")
        })
        .await;
    let segment = world.json(&["segment", "list", "t", "--json"]).remove(0);
    let leaving = segment["members"][0].as_str().expect("a name").to_owned();
    let refused = world.esker(&["node", "forget", &leaving]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("drain"), "{refused:?}");

    let steps = world.json(&["bookie", "drain", &leaving, "--wait", "--json"]);
    assert_eq!(steps.last().expect("the end")["safe_to_stop"], true, "{steps:?}");
    let now = world.json(&["segment", "list", "t", "--json"]).remove(0);
    let holders: Vec<&str> =
        now["members"].as_array().expect("names").iter().filter_map(|name| name.as_str()).collect();
    assert!(holders.len() == 3 && !holders.contains(&leaving.as_str()), "{now}");

    world.cluster.stop(&leaving).await.expect("stops by itself");
    world.until("the stop is noted", |world| world.esker(&["node", "forget", &leaving]).status.success()).await;
    assert!(!world.esker_ok(&["bookie", "list"]).contains(&leaving));
    assert_eq!(world.esker_ok(&["consume", "t", "--from", "earliest", "--to-end"]), "one\ntwo\n");
    world.cluster.stop_all().await.expect("stops by itself");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_that_would_block_writes_changes_nothing() {
    let mut world = World::start(3).await;
    world.esker_ok(&["topic", "create", "t"]);
    let draining = || world.esker_ok(&["bookie", "list"]).matches("draining").count();
    assert_eq!(world.json(&["bookie", "drain", "bookie-1", "--dry-run", "--json"])[0]["blocked_topics"], 0);
    assert_eq!(draining(), 0);
    world.esker_ok(&["bookie", "drain", "bookie-1"]);
    for flag in ["--dry-run", "--wait", "--json"] {
        crate::support::refused(world.esker(&["bookie", "drain", "bookie-2", flag]), 1, &["accept writes", "--force"]);
    }
    assert_eq!(draining(), 1);
    world.produce("one\n");
    world.esker_ok(&["bookie", "drain", "bookie-2", "--force"]);
    world.esker_ok(&["bookie", "drain", "bookie-2"]);
    assert_eq!(draining(), 2);
    world.cluster.stop_all().await.expect("stops by itself");
}
