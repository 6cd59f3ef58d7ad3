//! Commands as shells and scripts use them: into pipes that close, with odd bytes, as members of a group, and with the
//! certificates that lie about.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use esker_bench::cluster::ports;
use esker_bench::wait::until;
use esker_kafka::{Records, Request, produce};
use esker_wire::batch::{BatchBuilder, Compression};
use serde_json::json;

use crate::support::{ESKER, Standalone, ok};

#[test]
fn who_stops_reading_ends_a_list_in_silence() {
    let show = |out: Stdio, err: Stdio| {
        let mut show = Command::new(ESKER);
        show.args(["config", "show", "--role", "gateway"]).stdout(out).stderr(err).output().expect("starts")
    };
    let closed = || std::io::pipe().expect("a pipe").1;
    let shown = show(closed().into(), Stdio::piped());
    assert!(shown.status.success() && shown.stderr.is_empty(), "{}", String::from_utf8_lossy(&shown.stderr));
    let full = std::fs::File::create("/dev/full").expect("on every Linux");
    let shown = show(full.into(), Stdio::piped());
    assert_eq!(shown.status.code(), Some(1), "a list with a gap is no list");
    // Nobody hears why either.
    let failed =
        Command::new(ESKER).args(["config", "check", "nowhere.toml"]).stderr(closed()).output().expect("starts");
    assert_eq!(failed.status.code(), Some(1));
}

/// The manual's pages list each command's flags.
#[test]
fn each_flag_means_one_thing() {
    let folder = tempfile::tempdir().expect("temporary folder");
    ok(Command::new(ESKER).arg("man").arg(folder.path()).output().expect("starts"), &["man"]);
    let pages: Vec<_> =
        std::fs::read_dir(folder.path()).expect("pages").map(|page| page.expect("a page").path()).collect();
    assert!(pages.len() > 50);
    for page in pages {
        let text = std::fs::read_to_string(&page).expect("text");
        let mut flags: Vec<&str> = text.lines().filter(|line| line.starts_with(r"\fB\-")).collect();
        let count = flags.len();
        flags.sort_unstable();
        flags.dedup();
        assert_eq!(flags.len(), count, "{} has one twice", page.display());
    }
}

fn produce(broker: &Standalone, args: &[&str], input: &[u8]) {
    let mut child = broker.command(args).stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("starts");
    child.stdin.take().expect("piped").write_all(input).expect("taken");
    assert!(child.wait().expect("ends").success());
}

fn documents(lines: &[u8]) -> Vec<serde_json::Value> {
    let lines = lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    lines.map(|line| serde_json::from_slice(line).expect("one document per line")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_bytes_that_are_no_text_come_back() {
    let broker = Standalone::start(&[]).await;
    broker.ok(&["topic", "create", "t"]);
    produce(&broker, &["produce", "t", "--key-delimiter", "\\t"], b"k\tv\nplain\n\xff\t\xfe\xfd\n");
    let written = documents(&broker.ok(&["segment", "list", "t", "--json"]));
    assert!(written[0]["bytes"].as_u64() > Some(0), "what is being written counts: {written:?}");
    let read = ["consume", "t", "--from", "earliest", "--to-end", "--format"];
    assert_eq!(broker.ok(&[&read[..], &["kv"]].concat()), b"k\tv\n\tplain\n\xff\t\xfe\xfd\n");
    let shown = documents(&broker.ok(&[&read[..], &["json"]].concat()));
    assert_eq!((&shown[0]["key"], &shown[0]["value"], shown[0].get("value_base64")), (&json!("k"), &json!("v"), None));
    assert_eq!((&shown[1]["key"], &shown[1]["value"]), (&json!(null), &json!("plain")));
    assert_eq!((&shown[2]["key_base64"], &shown[2]["value_base64"]), (&json!("/w=="), &json!("/v0=")));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_taken_comes_back_however_well_it_compresses() {
    const BYTES: usize = 160 << 20;
    let broker = Standalone::start(&[]).await;
    broker.ok(&["topic", "create", "t"]);
    let mut batch = BatchBuilder::new(Compression::Zstd, 0);
    batch.push(1, None, Some(&vec![0; BYTES]), &[]);
    let records = Records(vec![batch.build(None).into_bytes()]);
    let topic = produce::RequestTopic {
        name: "t".to_owned(),
        partition_data: vec![produce::RequestPartition { index: 0, records }],
        ..Default::default()
    };
    let request = produce::Request { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() };
    let request = Request::Produce(request).encode(9, 1, None).concat();
    let status = documents(&broker.ok(&["cluster", "status", "--json"]));
    let mut kafka = TcpStream::connect(status[0]["gateways"][0]["kafka"].as_str().expect("a door")).expect("connects");
    kafka.write_all(&[&(request.len() as u32).to_be_bytes()[..], &request].concat()).expect("taken");
    kafka.read_exact(&mut [0; 4]).expect("an answer");
    let back = broker.ok(&["consume", "t", "--from", "earliest", "--to-end", "--format", "raw"]);
    assert!(back.len() == BYTES && back.iter().all(|byte| *byte == 0), "{} bytes came back", back.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_goes_on_where_it_was() {
    let broker = Standalone::start(&[]).await;
    broker.ok(&["topic", "create", "t", "--partitions", "2"]);
    let write = |partition: &str, lines: &[u8]| produce(&broker, &["produce", "t", "--partition", partition], lines);
    write("0", b"a\nb\nc\n");
    let read = |more: &[&str]| {
        let args = [&["consume", "t", "--group", "g", "--from", "earliest"], more].concat();
        let mut lines: Vec<Vec<u8>> =
            broker.ok(&args).split(|byte| *byte == b'\n').map(<[u8]>::to_vec).filter(|line| !line.is_empty()).collect();
        lines.sort_unstable();
        lines
    };
    assert_eq!(read(&["--max", "2"]), [b"a", b"b"]);
    // What comes while nobody reads waits, also where nothing was read before.
    write("0", b"d\n");
    write("1", b"e\n");
    assert_eq!(read(&["--to-end"]), [b"c", b"d", b"e"]);
    assert_eq!(read(&["--to-end"]), Vec::<Vec<u8>>::new());
    let [group] = &documents(&broker.ok(&["group", "describe", "g", "--json"]))[..] else { panic!("one document") };
    assert_eq!((&group["lag"], &group["members"]), (&json!(0), &json!([])), "who is done has left");
    write("1", b"f\ng\n");
    until("metrics tell how far it is behind", || broker.metric("esker_group_lag_records") == Some(2.0));
    until("and since when", || broker.metric("esker_group_lag_seconds") > Some(0.0));
}

/// The lines of the README: an authority, a certificate for the node, the node, the cluster.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_certificates_is_born_where_its_authority_is() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let esker = |args: &[&str]| {
        let mut command = Command::new(ESKER);
        ok(command.args(args).current_dir(folder.path()).output().expect("starts"), args)
    };
    esker(&["tls", "init", "--dir", "tls"]);
    let certified = free_address();
    esker(&["tls", "issue", "--dir", "tls", "--role", "metadata", "--name", "metadata-1", "--san", "127.0.0.1"]);
    let tls = "[node.tls]\nca = \"tls/ca.pem\"\ncert = \"tls/metadata-1.pem\"\nkey = \"tls/metadata-1.key\"\n";
    let _node = Node::start(folder.path(), "metadata-1", &certified, tls);
    let born = esker(&["cluster", "init", "--voters", &format!("metadata-1={certified}"), "--json"]);
    let again = ["cluster", "init", "--if-needed", "--voters", &format!("metadata-1={certified}"), "--json"];
    assert_eq!(documents(&esker(&again)), documents(&born), "it is there already");
    let members = documents(&esker(&["metadata", "list", "--metadata", &certified, "--json"]));
    assert_eq!(members[0]["name"], "metadata-1");

    // An admin may have any name.
    esker(&["tls", "issue", "--dir", "tls", "--role", "admin", "--name", "night-shift", "--san", "localhost"]);
    let named = ["--tls-ca", "tls/ca.pem", "--tls-cert", "tls/night-shift.pem", "--tls-key", "tls/night-shift.key"];
    esker(&[&["metadata", "list", "--metadata", &certified][..], &named].concat());

    // A node on loopback may want none, although there are some.
    let plain = free_address();
    let _other = Node::start(folder.path(), "metadata-2", &plain, "");
    let other = esker(&["cluster", "init", "--voters", &format!("metadata-2={plain}"), "--json"]);
    assert_ne!(documents(&born), documents(&other));

    // Elsewhere nobody knows the authority: that is said at once.
    let away = tempfile::tempdir().expect("temporary folder");
    let mut list = Command::new(ESKER);
    let refused =
        list.args(["cluster", "init", "--voters", &format!("metadata-1={certified}")]).current_dir(away.path());
    crate::support::refused(refused.output().expect("starts"), 1, &["--tls-ca", "esker tls init"]);
}

fn free_address() -> String {
    format!("127.0.0.1:{}", ports::free(1).expect("a free port")[0])
}

struct Node(std::process::Child);

impl Node {
    fn start(folder: &Path, name: &str, listen: &str, tls: &str) -> Self {
        let file = folder.join(format!("{name}.toml"));
        let text = format!(
            "[node]\nhttp = \"{}\"\n{tls}[metadata]\nnode-name = \"{name}\"\nlisten = \"{listen}\"\ndata-dir = \"{name}\"\n",
            free_address()
        );
        std::fs::write(&file, text).expect("written");
        let mut node = Command::new(ESKER);
        let node = node.args(["metadata", "--config"]).arg(&file).current_dir(folder).stderr(Stdio::null());
        Self(node.spawn().expect("starts"))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_take_a_replication_factor_and_groups_can_be_deleted() {
    let broker = Standalone::start(&[]).await;
    let fails = |args: &[&str], words: &[&str]| crate::support::refused(broker.run(args), 1, words);
    fails(&["topic", "create", "orders", "--replication-factor", "3"], &["replication factor 3 exceeds"]);
    fails(
        &["topic", "create", "orders", "--replication-factor", "1", "--config", "esker.write.quorum=1"],
        &["not both"],
    );
    broker.ok(&["topic", "create", "orders", "--dry-run"]);
    broker.ok(&["topic", "create", "orders", "--replication-factor", "1"]);
    broker.ok(&["topic", "alter", "orders", "--partitions", "2", "--dry-run"]);
    assert_eq!(documents(&broker.ok(&["topic", "list", "--json"]))[0]["partitions"], 1);

    broker.ok(&["group", "reset-offsets", "billing", "--topic", "orders", "--to", "earliest"]);
    broker.ok(&["group", "delete", "billing"]);
    fails(&["group", "delete", "billing"], &["there is no group"]);
}
