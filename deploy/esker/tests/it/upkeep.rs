//! What an operator does who reaches gateways alone: disks and metadata nodes are replaced, clusters go by their names.

use std::process::{Command, Output};

use esker_bench::cluster::Signal;
use esker_bench::wait::until;
use tokio::task::block_in_place;

use crate::cluster::World;
use crate::support::{ESKER, Standalone, ok, refused};

impl World {
    async fn lose_disk(&mut self, id: &str) {
        self.cluster.signal(id, Signal::Kill).await.expect("killed");
        let role = self.cluster.describe().roles.into_iter().find(|role| role.id == id).expect("one of ours");
        std::fs::remove_dir_all(role.data).expect("the disk is gone");
    }

    fn until_told(&self, what: &str) {
        let is_told = || self.json_lines(&["cluster", "events", "--json"]).iter().any(|event| event["what"] == what);
        block_in_place(|| until(what, is_told));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_disk_is_replaced_once_and_gets_its_copies() {
    let mut world = World::start(1, 3, 1).await;
    world.esker_ok(&["topic", "create", "t", "--config", "segment.ms=100"]);
    world.esker_ok(&["produce", "t", "--file", "Cargo.toml"]);
    let is_whole = |world: &World| {
        let segments = world.json_lines(&["segment", "list", "t", "--json"]);
        segments[0]["state"] == "closed"
            && world.json_lines(&["cluster", "status", "--json"])[0]["degraded_segments"] == 0
    };
    block_in_place(|| until("the segment is closed, with all copies", || is_whole(&world)));
    refused(world.esker(&["bookie", "replace", "bookie-2", "--force"]), 1, &["while it is running"]);
    refused(world.esker(&["bookie", "replace", "bookie-9"]), 1, &["no bookie"]);

    world.until_told("Metadata node metadata-1 leads");
    world.lose_disk("bookie-2").await;
    world.until_told("Bookie bookie-2 is down");
    block_in_place(|| until("it is given up", || world.esker(&["bookie", "replace", "bookie-2"]).status.success()));
    world.until_told("Bookie bookie-2 has lost its disk");
    assert!(!is_whole(&world));
    world.cluster.restart("bookie-2").await.expect("it takes the empty disk");
    block_in_place(|| until("it has its copy", || is_whole(&world)));
    let written = std::fs::read("Cargo.toml").expect("what was sent");
    assert_eq!(world.esker_ok(&["consume", "t", "--from", "earliest", "--to-end"]), written);

    // The word was for one disk. And with another bookie down, this one's may be needed.
    world.lose_disk("bookie-2").await;
    assert!(world.cluster.restart("bookie-2").await.is_err(), "the next empty disk is refused");
    world.cluster.signal("bookie-3", Signal::Kill).await.expect("killed");
    let gone =
        || world.json_lines(&["bookie", "list", "--json"]).iter().filter(|bookie| bookie["state"] == "gone").count();
    block_in_place(|| until("both are missed", || gone() == 2));
    world.until_told("NOT WRITABLE: 1 of 2 bookies needed");
    refused(world.esker(&["bookie", "replace", "bookie-2"]), 1, &["t/0", "--force"]);
    world.esker_ok(&["bookie", "replace", "bookie-2", "--force"]);
    world.cluster.restart("bookie-2").await.expect("it takes the empty disk");
    world.until_told("NOT WRITABLE (cluster)");
    world.cluster.stop_all().await.expect("stops by itself");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quorum_is_changed_by_a_gateway_and_without_one_by_its_own_nodes() {
    let mut world = World::start(3, 1, 1).await;
    let members = world.json_lines(&["metadata", "list", "--json"]);
    let text = |member: &serde_json::Value, key: &str| member[key].as_str().expect("text").to_owned();
    let follower = members.iter().find(|member| member["role"] == "voter").expect("two follow");
    let (name, address) = (text(follower, "name"), text(follower, "address"));
    world.lose_disk(&name).await;
    let count = |world: &World| world.json_lines(&["metadata", "list", "--json"]).len();
    block_in_place(|| {
        until("it is out", || world.esker(&["metadata", "remove", &name]).status.success() || count(&world) == 2)
    });
    refused(world.esker(&["metadata", "remove", "nobody"]), 1, &["names no member"]);
    // It is ready only once it is a member.
    let mut add = world.command(&["metadata", "add", &format!("{name}={address}")]);
    let added =
        tokio::task::spawn_blocking(move || until("it is in", || add.output().expect("starts").status.success()));
    world.cluster.restart(&name).await.expect("comes back");
    added.await.expect("added");
    assert_eq!(count(&world), 3);
    world.esker_ok(&["cluster", "finalize"]);

    let home = tempfile::tempdir().expect("temporary folder");
    let (server, ca) = (world.cluster.servers().join(","), world.cluster.ca().to_string_lossy().into_owned());
    let metadata = members.iter().map(|member| text(member, "address")).collect::<Vec<_>>().join(",");
    let esker =
        |args: &[&str]| Command::new(ESKER).args(args).env("XDG_CONFIG_HOME", home.path()).output().expect("starts");
    ok(esker(&["profile", "set", "ours", "--server", &server, "--metadata", &metadata, "--ca", &ca]), &[]);
    world.cluster.stop("gateway-1").await.expect("stops by itself");
    let listed = ok(esker(&["metadata", "list", "--cluster", "ours"]), &[]);
    assert_eq!(String::from_utf8_lossy(&listed).lines().count(), 1 + 3);
    world.cluster.stop_all().await.expect("stops by itself");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_goes_by_its_name_whatever_variables_say() {
    let (named, other) = tokio::join!(Standalone::start(&[]), Standalone::start(&[]));
    named.ok(&["topic", "create", "of-the-named"]);
    other.ok(&["topic", "create", "of-the-other"]);
    let home = tempfile::tempdir().expect("temporary folder");
    let command = |args: &[&str]| {
        let mut command = other.command(args);
        command.env("XDG_CONFIG_HOME", home.path());
        command
    };
    let esker = |args: &[&str]| command(args).output().expect("starts");
    let text = |output: Output| String::from_utf8(ok(output, &[])).expect("UTF-8");
    let set = ["profile", "set", "prod", "--server", &named.quic, "--ca", "tls/ca.pem"];
    refused(esker(&set), 1, &["tls/ca.pem is not a file"]);
    text(command(&set).current_dir(named.data()).output().expect("starts"));
    assert!(text(esker(&["profile", "list"])).contains(&named.quic));

    assert!(text(esker(&["topic", "list"])).contains("of-the-other"));
    assert!(text(esker(&["topic", "list", "--cluster", "prod"])).contains("of-the-named"));
    let by_variable = command(&["topic", "describe", "of-the-named"]).env("ESKER_CLUSTER", "prod").output();
    text(by_variable.expect("starts"));
    let ca = other.ca().to_string_lossy().into_owned();
    assert!(
        text(esker(&["topic", "list", "--cluster", "prod", "--server", &other.quic, "--ca", &ca]))
            .contains("of-the-other")
    );
    // Metadata nodes that are named are meant, although some gateway would answer.
    text(esker(&["metadata", "list"]));
    refused(esker(&["metadata", "list", "--metadata", "no address"]), 1, &["no address"]);

    refused(esker(&["topic", "list", "--cluster", "../prod"]), 1, &["invalid profile name"]);
    std::fs::write(home.path().join("esker/clusters/prod.toml"), "servr = []").expect("written");
    refused(esker(&["topic", "list", "--cluster", "prod"]), 1, &["prod.toml", "servr"]);
    text(esker(&["profile", "remove", "prod"]));
    refused(esker(&["topic", "list", "--cluster", "prod"]), 1, &["esker profile set"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_program_itself_tells_whether_a_process_lives() {
    let mut broker = Standalone::start(&[]).await;
    let health = ["health", "--http", &broker.address("http"), "--ready"];
    assert_eq!((broker.ok(&health[..3]), broker.ok(&health)), (b"ok\n".to_vec(), b"ready\n".to_vec()));
    broker.kill().await;
    refused(broker.run(&health), 1, &["no response from"]);
}
