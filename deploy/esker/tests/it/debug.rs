//! What operators hand on to whoever helps them, while parts of a cluster are down, and the settings in force at its nodes.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};

use esker_bench::cluster::Signal;
use serde_json::Value;
use tokio::task::block_in_place;

use crate::cluster::World;
use crate::support::{Standalone, ok, refused};

/// In records, settings and environments; nowhere else.
const PLANTED: &str = "PLANTED";

/// The files of a bundle by name, without the folder that all are in.
fn unpacked(bundle: &Path) -> BTreeMap<String, String> {
    let folder = tempfile::tempdir().expect("temporary folder");
    let args = ["-xzf", &bundle.to_string_lossy(), "--strip-components=1"];
    ok(Command::new("tar").args(args).current_dir(folder.path()).output().expect("tar runs"), &args);
    let (mut files, mut open) = (BTreeMap::new(), vec![folder.path().to_owned()]);
    while let Some(path) = open.pop() {
        if path.is_dir() {
            open.extend(std::fs::read_dir(&path).expect("a folder").map(|entry| entry.expect("an entry").path()));
            continue;
        }
        let name = path.strip_prefix(folder.path()).expect("below it").to_string_lossy().into_owned();
        files.insert(name, std::fs::read_to_string(&path).expect("text"));
    }
    for (name, text) in &files {
        for secret in [PLANTED, "PRIVATE KEY"] {
            assert!(!text.contains(secret), "{name} has {secret}: {text}");
        }
    }
    files
}

/// What the command says of the bundle, and its files.
fn bundle(mut command: Command, file: &Path) -> (Value, BTreeMap<String, String>) {
    let output = command.arg("--output").arg(file).arg("--json").output().expect("the program starts");
    let told: Value = serde_json::from_slice(&ok(output, &["debug", "bundle"])).expect("one document");
    assert_eq!(told["file"], file.to_string_lossy().as_ref());
    let files = unpacked(file);
    let names = told["files"].as_array().expect("a list").iter().map(|file| file["name"].as_str().expect("a name"));
    let mut names: Vec<&str> = names.collect();
    names.sort_unstable();
    assert_eq!(names, files.keys().map(String::as_str).collect::<Vec<_>>());
    (told, files)
}

fn missing(told: &Value) -> Vec<&str> {
    told["missing"].as_array().expect("a list").iter().map(|line| line.as_str().expect("text")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_half_dead_cluster_still_tells_what_it_can() {
    let mut world = World::start(1, 3, 2).await;
    let folder = tempfile::tempdir().expect("temporary folder");
    let file = folder.path().join("bundle.tar.gz");
    let ask = |world: &World| {
        let mut command = world.command(&["debug", "bundle"]);
        let tls = world.cluster.ca().parent().expect("in a folder").to_owned();
        let roles = world.cluster.describe().roles;
        let metadata = roles.iter().find(|role| role.role == "metadata").expect("one metadata node");
        command.args(["--metadata", &metadata.addresses["internal"]]);
        for (flag, name) in [("--tls-ca", "ca.pem"), ("--tls-cert", "admin.pem"), ("--tls-key", "admin.key")] {
            command.arg(flag).arg(tls.join(name));
        }
        command
    };
    block_in_place(|| {
        world.esker_ok(&["topic", "create", "orders", "--partitions", "3", "--config", "retention.ms=77777777"]);
        let mut produce = world.command(&["produce", "orders"]);
        let mut produce = produce.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().expect("starts");
        std::io::Write::write_all(&mut produce.stdin.take().expect("piped"), PLANTED.as_bytes()).expect("taken");
        assert!(produce.wait().expect("ends").success());
    });
    world.cluster.signal("bookie-2", Signal::Kill).await.expect("killed");
    block_in_place(|| {
        let (told, files) = bundle(ask(&world), &file);
        assert!(missing(&told).iter().any(|line| line.starts_with("nodes/bookie/bookie-2: ")), "{told}");
        assert_eq!(files["missing.txt"].lines().collect::<Vec<_>>(), missing(&told));
        assert!(!files["check.txt"].is_empty());
        let cluster: Value = serde_json::from_str(&files["cluster.json"]).expect("a document");
        assert_eq!(cluster["bookies"].as_array().map(Vec::len), Some(3));
        assert!(files["topics.jsonl"].contains("\"retention.ms\":\"77777777\""), "{}", files["topics.jsonl"]);
        for node in ["gateway/gateway-1", "gateway/gateway-2", "bookie/bookie-1", "metadata/metadata-1"] {
            let of = |name: &str| &files[&format!("nodes/{node}/{name}.txt")];
            assert!(of("metrics").contains("esker_build_info"), "{node}: {}", of("metrics"));
            assert!(of("settings").contains(".toml: line "), "{node}: {}", of("settings"));
            assert!(of("about").contains("cores: "), "{node}: {}", of("about"));
        }

        // A node is asked by any gateway; one that is down is told by name.
        let key = |row: &Value| (row["key"].as_str().expect("a key").to_owned(), row.clone());
        let shown = world.json_lines(&["config", "show", "--node", "bookie-1", "--json"]);
        let shown: BTreeMap<String, Value> = shown.iter().map(key).collect();
        let bytes = &shown["bookie.journal.file-bytes"];
        assert_eq!((&bytes["value"], &bytes["source"]), (&"\"64MiB\"".into(), &"file".into()));
        assert!(bytes["place"].as_str().is_some_and(|place| place.starts_with('/')), "{bytes}");
        refused(world.esker(&["config", "show", "--node", "bookie-2"]), 1, &["bookie-2 does not respond"]);
        refused(world.esker(&["config", "show", "--node", "nobody"]), 1, &["there is no node named"]);
    });
    for gateway in ["gateway-1", "gateway-2"] {
        world.cluster.signal(gateway, Signal::Kill).await.expect("killed");
    }
    block_in_place(|| {
        let (told, files) = bundle(ask(&world), &file);
        for part in ["data from gateways: ", "nodes/gateway/gateway-1: "] {
            assert!(missing(&told).iter().any(|line| line.starts_with(part)), "{part}: {told}");
        }
        assert!(files["topics.jsonl"].contains("\"retention.ms\":\"77777777\""), "{}", files["topics.jsonl"]);
        for node in ["bookie/bookie-1", "metadata/metadata-1"] {
            assert!(files[&format!("nodes/{node}/metrics.txt")].contains("esker_build_info"));
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn no_secret_leaves_and_each_setting_says_whence_it_comes() {
    let claim = format!("gateway.tokens.name-claim=\"https://ann:{PLANTED}@example.org/name\"");
    let zone = format!("gateway.zone=password={PLANTED}");
    let mut broker = Standalone::start(&["--set", &claim, "--set", &zone]).await;
    broker.stop().await;
    broker.variable("ESKER_BOOKIE__READ__CONCURRENCY", "7");
    broker.variable("ESKER_GATEWAY__TOKENS__AUDIENCE", &format!("token={PLANTED}"));
    broker.restart().await;
    block_in_place(|| {
        let show = |node: &str| {
            let args = ["config", "show", "--all", "--node", node, "--json"];
            let text = String::from_utf8(broker.ok(&args)).expect("text");
            assert!(!text.contains(PLANTED), "{text}");
            let rows = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("a document a line"));
            rows.map(|row| (row["key"].as_str().expect("a key").to_owned(), row)).collect::<BTreeMap<_, _>>()
        };
        let (gateway, bookie) = (show("gateway-1"), show("bookie-1"));
        let told = |row: &Value| ["value", "source", "place"].map(|part| row[part].as_str().expect(part).to_owned());
        assert_eq!(told(&gateway["gateway.zone"]), ["\"password=[hidden]\"", "flag", "--set gateway.zone"]);
        let name = ["\"https://[hidden]@example.org/name\"", "flag", "--set gateway.tokens.name-claim"];
        assert_eq!(told(&gateway["gateway.tokens.name-claim"]), name);
        assert_eq!(told(&gateway["gateway.kafka.fetch-bytes-max"]), ["\"55MiB\"", "default", ""]);
        assert_eq!(told(&gateway["--quic"]), [&*broker.quic, "flag", "--quic"]);
        assert_eq!(told(&bookie["bookie.read.concurrency"]), ["7", "environment", "ESKER_BOOKIE__READ__CONCURRENCY"]);
        assert!(!bookie.contains_key("gateway.zone"));
        let file = broker.folder.path().join("bundle.tar.gz");
        let (told, files) = bundle(broker.command(&["debug", "bundle"]), &file);
        assert_eq!(missing(&told), Vec::<&str>::new());
        assert!(files["cluster.json"].contains("password=[hidden]"), "{}", files["cluster.json"]);
        assert!(files["nodes/bookie/bookie-1/about.txt"].contains("process: that of nodes/metadata/"), "one process");
        refused(broker.run(&["debug", "bundle", "--output", "/nowhere/x"]), 1, &["/nowhere/x", "--output"]);
    });
}
