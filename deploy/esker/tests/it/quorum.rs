//! The metadata quorum is lost under load, and `esker recover` adopts the bookies. The old gateway keeps acknowledging
//! records until the bookies are fenced.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use esker_bench::cluster::{Cluster, RoleInfo, Signal, Spec};
use esker_bench::workload::{self, Load, Running};
use esker_client::native::CommittedOffset;
use esker_client::{
    Client, ClientConfig, ProducerConfig, Record, Start, TransactionConfig, TransactionalProducer, Trust,
};
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::support::{ESKER, get, ok, with_few_zeros};

const PATIENCE: Duration = Duration::from_secs(180);
const METADATA: [&str; 3] = ["metadata-1", "metadata-2", "metadata-3"];
/// The topics of the load, and those of the group and transaction coordinators.
const TOPICS: usize = 6;

type Failure = Box<dyn std::error::Error + Send + Sync>;

struct World {
    folder: tempfile::TempDir,
    cluster: Cluster,
    client: Client,
    /// The value of `--from`.
    bucket: String,
    orders: Running,
    transfers: JoinHandle<()>,
    /// The offset in `debit` of each transfer whose commit was acknowledged.
    committed: Arc<Mutex<BTreeMap<i64, i64>>>,
    stop: CancellationToken,
}

impl World {
    async fn start(with_bucket: bool) -> Self {
        let folder = tempfile::tempdir().expect("temporary directory");
        let mut settings = [
            "bookie.journal.file-bytes=64MiB",
            "bookie.upkeep.gc-interval=200ms",
            "gateway.read.replays-yield=false",
            "gateway.objects.share-wait=0s",
            "metadata.objects.snapshot-interval=1h",
        ]
        .map(str::to_owned)
        .to_vec();
        let mut bucket = "none".to_owned();
        if with_bucket {
            std::fs::create_dir(folder.path().join("bucket")).expect("created");
            bucket = format!("file://{}", folder.path().join("bucket").display());
            settings.extend(["gateway", "metadata"].map(|role| format!("{role}.objects.url={bucket}")));
        }
        let data = folder.path().join("cluster");
        let spec = with_few_zeros(Spec { metadata: 3, bookies: 3, gateways: 1, data, esker: ESKER.into(), settings });
        let cluster = Cluster::start(spec).await.expect("the cluster starts");
        let client = connect(&cluster).await;
        let rolling = ("segment.ms", "1000");
        let compacted = [rolling, ("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")];
        // `credit` stays in its first, open segment.
        let topics: [(&str, &[(&str, &str)]); 4] =
            [("orders", &[rolling]), ("debit", &[rolling]), ("credit", &[]), ("balances", &compacted)];
        for (topic, configs) in topics {
            client.admin().create_topic(topic, 1, configs).await.expect("created");
        }
        let producer = ProducerConfig::default();
        let load = Load { topic: "orders".to_owned(), partitions: 1, record_bytes: 128, rate: 50, producer };
        let (committed, stop) = (Arc::<Mutex<BTreeMap<i64, i64>>>::default(), CancellationToken::new());
        let transfers = tokio::spawn(run_transfers(client.clone(), committed.clone(), stop.clone()));
        let orders = Running::start(&client, load);
        let mut world = Self { folder, cluster, client, bucket, orders, transfers, committed, stop };
        world.wait_for_progress().await;
        world
    }

    fn role(&self, id: &str) -> RoleInfo {
        self.cluster.describe().roles.into_iter().find(|role| role.id == id).expect("a role")
    }

    async fn wait_for_progress(&mut self) {
        let count = || self.committed.lock().expect("not poisoned").len();
        let before = count();
        until("transfers commit", async || count() > before + 2).await;
        self.orders.acked_after(Instant::now()).await.expect("orders are acknowledged");
    }

    /// Does what the stale source will not know: a new leader epoch, closed and compacted segments, and a group's commit.
    async fn move_on(&mut self) {
        self.cluster.signal("gateway-1", Signal::Kill).await.expect("killed");
        self.cluster.restart("gateway-1").await.expect("ready");
        self.wait_for_progress().await;
        let admin = self.client.admin();
        until("the group commits", async || admin.reset_offsets("idle", vec![offset(1)]).await.is_ok()).await;
        let segments = async || admin.list_segments("debit", None).await.ok().map(|segments| segments.len());
        let before = segments().await.unwrap_or(0);
        until("segments roll", async || segments().await > Some(before + 1)).await;
        let http = self.role("gateway-1").addresses["http"].clone();
        let has_compacted = |line: &str| line.contains("compaction_written_bytes_total ") && !line.ends_with(" 0");
        until("compaction runs", async || get(&http, "/metrics").is_ok_and(|text| text.lines().any(has_compacted)))
            .await;
    }

    /// Kills the metadata nodes, and starts them with empty directories.
    async fn lose_metadata(&mut self) {
        for id in METADATA {
            if self.role(id).pid != 0 {
                self.cluster.signal(id, Signal::Kill).await.expect("killed");
            }
        }
        for id in METADATA {
            let data = self.role(id).data;
            if data.exists() {
                std::fs::remove_dir_all(data).expect("removed");
            }
            self.cluster.respawn(id).await.expect("started");
        }
    }

    async fn recover(&self, extra: &[&str]) -> Output {
        let voters = METADATA.map(|id| format!("{id}={}", self.role(id).addresses["internal"])).join(",");
        let mut command = Command::new(ESKER);
        command.args(["recover", "--from", &self.bucket, "--voters", &voters, "--probe-timeout", "0s", "--json"]);
        let pem = |name: &str| self.folder.path().join("cluster/tls").join(name);
        command.arg("--tls-ca").arg(pem("ca.pem")).arg("--tls-cert").arg(pem("admin.pem"));
        command.arg("--tls-key").arg(pem("admin.key")).args(extra);
        tokio::task::spawn_blocking(move || command.output().expect("the program starts")).await.expect("no panic")
    }

    /// Restarts the nodes, lets the load continue, and checks everything that was acknowledged before and after.
    async fn resume_and_check(mut self, report: &Value, bookies: &[&str]) {
        assert_eq!((&report["complete"], &report["incarnation"]), (&Value::from(true), &Value::from(1)), "{report}");
        let partitions = report["partitions"].as_array().expect("partitions");
        assert!(partitions.iter().all(|one| one["end"] == one["goes_on_at"]), "offsets do not jump: {report}");
        let debit = partitions.iter().find(|one| one["topic"] == "debit").expect("debit");
        assert!(debit["adopted_segments"].as_u64() > Some(0), "the source was stale: {debit}");
        for id in bookies.iter().chain(&["gateway-1"]) {
            // It may have exited by itself.
            let _ = self.cluster.signal(id, Signal::Kill).await;
            self.cluster.restart(id).await.expect("ready");
        }
        self.wait_for_progress().await;
        self.stop.cancel();
        self.transfers.await.expect("no panic");
        let promises = self.orders.stop().await.expect("the producers finish");
        let client = connect(&self.cluster).await;
        let verdict = workload::judge(&client, "orders", 1, promises).await.expect("readable");
        assert!(verdict.is_clean() && verdict.acked > 0, "{verdict}");

        let committed = self.committed.lock().expect("not poisoned").clone();
        let debits: BTreeMap<i64, i64> = read(&client, "debit").await.into_iter().collect();
        let credits = read(&client, "credit").await;
        assert!(committed.iter().all(|(id, at)| debits.get(id) == Some(at)), "{committed:?} is not in {debits:?}");
        assert!(credits.iter().map(|(id, _)| id).eq(debits.keys()), "{credits:?} differs from {debits:?}");
        assert!(!debits.keys().any(|id| is_aborted(*id)), "{debits:?}");
        let table = |ids: Vec<i64>| ids.into_iter().map(|id| (account(id), id)).collect::<BTreeMap<_, _>>();
        let balances = read(&client, "balances").await.into_iter().map(|(id, _)| id).collect();
        assert_eq!(table(balances), table(debits.keys().copied().collect()));
        for (group, expected) in [("idle", 1), ("transfers", *debits.keys().next_back().expect("a transfer"))] {
            let described = client.admin().describe_group(group).await.expect("the group");
            assert_eq!(described.offsets.iter().map(|one| one.offset).collect::<Vec<_>>(), [expected], "{group}");
        }
        for partition in report["lost_and_found"].as_array().expect("a list") {
            assert_eq!(read(&client, partition.as_str().expect("a name")).await, [(42, 0)]);
        }
        self.cluster.stop_all().await.expect("stops");
    }
}

async fn connect(cluster: &Cluster) -> Client {
    Client::connect(ClientConfig::new(cluster.servers(), Trust::CaFile(cluster.ca()))).await.expect("connected")
}

async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition().await {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn offset(offset: i64) -> CommittedOffset {
    CommittedOffset { topic: "orders".to_owned(), partition: 0, offset, leader_epoch: -1, metadata: String::new() }
}

fn is_aborted(id: i64) -> bool {
    id % 4 == 0
}

/// Each key is written a few times and never again, so the table depends on every compacted segment.
fn account(id: i64) -> String {
    format!("account-{}", id / 5)
}

/// Ends after a commit, so that no transaction stays open.
async fn run_transfers(client: Client, committed: Arc<Mutex<BTreeMap<i64, i64>>>, stop: CancellationToken) {
    let mut id = 0;
    loop {
        let Ok(mut producer) = client.transactional_producer("transfers", TransactionConfig::default()).await else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        loop {
            id += 1;
            let Ok(at) = transfer(&mut producer, id).await else { break };
            if !is_aborted(id) {
                committed.lock().expect("not poisoned").insert(id, at);
                if stop.is_cancelled() {
                    return producer.close().await;
                }
            }
            tokio::time::sleep(Duration::from_millis(30)).await;
        }
    }
}

async fn transfer(producer: &mut TransactionalProducer, id: i64) -> Result<i64, Failure> {
    let mut transaction = producer.begin().await?;
    let record = || Record::key_value(account(id), id.to_string());
    let debit = transaction.send("debit", None, record()).await?;
    for topic in ["credit", "balances"] {
        transaction.send(topic, None, record()).await?.await?;
    }
    let at = debit.await?.offset;
    transaction.commit_offsets_of("transfers", vec![offset(id)]).await?;
    match is_aborted(id) {
        true => transaction.abort().await?,
        false => transaction.commit().await?,
    }
    Ok(at)
}

/// The committed values of partition 0, each with its offset.
async fn read(client: &Client, topic: &str) -> Vec<(i64, i64)> {
    let end = client.admin().list_offsets(topic, 0, Start::Latest).await.expect("offsets").offset;
    let (mut reader, mut values) = (client.reader(topic, 0, Start::Earliest), Vec::new());
    reader.set_end(Some(end));
    while let Some(fetched) = reader.next().await {
        for record in fetched.expect("readable").records().expect("a batch") {
            let record = record.expect("a record");
            let value = String::from_utf8(record.value.expect("a value").to_vec()).expect("text");
            values.push((value.parse().expect("a number"), record.offset));
        }
    }
    values
}

fn json(output: Output) -> Value {
    serde_json::from_slice(&ok(output, &["recover"])).expect("a JSON report")
}

fn assert_refused(output: &Output, words: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains(words), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_three_metadata_disks_are_lost_and_the_survivor_lags() {
    let mut world = World::start(false).await;
    let data = world.role("metadata-3").data;
    loop {
        world.cluster.stop("metadata-3").await.expect("stops");
        if esker_metadata::read_survivor(&data).expect("readable").topics().count() >= TOPICS {
            break;
        }
        world.cluster.restart("metadata-3").await.expect("ready");
    }
    let survivor: PathBuf = data.with_extension("survivor");
    std::fs::rename(&data, &survivor).expect("renamed");
    let from_survivor = ["--survivor", survivor.to_str().expect("UTF-8")];
    world.move_on().await;
    world.client.admin().create_topic("late", 1, &[]).await.expect("created");
    let producer = world.client.producer(ProducerConfig::default()).expect("a producer");
    producer.send("late", None, Record::value("42")).await.expect("sent").await.expect("acknowledged");
    producer.close().await;

    world.lose_metadata().await;
    let report = json(world.recover(&from_survivor).await);
    assert_eq!(report["source"], "survivor");
    assert_eq!(report["lost_and_found"].as_array().map(Vec::len), Some(1), "{report}");
    world.resume_and_check(&report, &["bookie-1", "bookie-2", "bookie-3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_metadata_disks_and_one_bookie_are_lost() {
    let mut world = World::start(true).await;
    until("the backup has all topics", async || {
        let output = Command::new(ESKER).args(["recover", "--from", &world.bucket, "--dry-run", "--json"]).output();
        let plan = String::from_utf8_lossy(&output.expect("the program starts").stdout).into_owned();
        ["balances", "__consumer_offsets", "__transaction_state"].iter().all(|topic| plan.contains(topic))
    })
    .await;
    world.move_on().await;

    world.lose_metadata().await;
    // This one cannot register, and serves the recovery from its files.
    world.cluster.signal("bookie-1", Signal::Kill).await.expect("killed");
    world.cluster.respawn("bookie-1").await.expect("started");
    world.cluster.signal("bookie-3", Signal::Kill).await.expect("killed");
    let log = world.role("bookie-1").config.with_file_name("log");
    until("bookie-1 listens", async || std::fs::read_to_string(&log).is_ok_and(|log| log.contains("esker recover")))
        .await;
    assert_refused(&world.recover(&[]).await, "--lost-bookies bookie-3");
    assert!(!world.role("bookie-2").data.join("recovered").exists(), "a refusal fences no bookie");
    let report = json(world.recover(&["--lost-bookies", "bookie-3"]).await);
    assert_eq!((&report["source"], &report["given_up"][0]), (&Value::from("backup"), &Value::from("bookie-3")));
    world.resume_and_check(&report, &["bookie-1", "bookie-2"]).await;
}
