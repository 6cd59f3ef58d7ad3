//! Recovery points: a flush, the bound, and restores after everything but the bucket is lost.

use std::path::Path;
use std::process::{Command, Output, Stdio};

use esker_bench::wait::until;
use esker_client::native::CommittedOffset;
use esker_client::{Client, ClientConfig, Record, Transaction, TransactionConfig, TransactionalProducer, Trust};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::block_in_place;

use crate::support::{ESKER, Standalone, ok};

const LOGIN: &str = r#"gateway.quic.login=["scram-sha-256"]"#;

fn url(bucket: &TempDir) -> String {
    format!("file://{}", bucket.path().display())
}

fn document(output: &[u8]) -> Value {
    serde_json::from_slice(output).expect("one JSON document")
}

fn recover(bucket: &TempDir, folder: &Path, flags: &[&str]) -> Output {
    let mut command = Command::new(ESKER);
    command.args(["recover", "--json", "--give-up-bookies", "--probe-timeout", "0s", "--from", &url(bucket)]);
    command.arg("--data").arg(folder.join("data")).args(flags).output().expect("starts")
}

/// The report, and the directory for the restored broker.
fn restore(bucket: &TempDir, flags: &[&str]) -> (Value, TempDir) {
    let folder = tempfile::tempdir().expect("temporary folder");
    (document(&ok(recover(bucket, folder.path(), flags), flags)), folder)
}

fn stderr(output: &Output) -> String {
    assert!(!output.status.success());
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// What a `read_committed` consumer receives.
fn values(broker: &Standalone, topic: &str) -> String {
    let read = broker.ok(&["consume", topic, "--from", "earliest", "--to-end", "--skip-lost"]);
    String::from_utf8(read).expect("text").split_whitespace().collect::<Vec<_>>().join(" ")
}

async fn connect(broker: &Standalone) -> Client {
    let config = ClientConfig::new(vec![broker.quic.clone()], Trust::CaFile(broker.ca()));
    Client::connect(config).await.expect("connected")
}

/// Writes transfer `n` to both topics and commits offset `n` with it. The transaction stays open.
async fn transfer(producer: &mut TransactionalProducer, n: i64) -> Transaction<'_> {
    let mut transaction = producer.begin().await.expect("begun");
    for topic in ["debit", "credit"] {
        transaction.send(topic, Some(0), Record::value(n.to_string())).await.expect("queued").await.expect("acked");
    }
    let offset = CommittedOffset { topic: "debit".to_owned(), offset: n, leader_epoch: -1, ..Default::default() };
    transaction.commit_offsets_of("teller", vec![offset]).await.expect("added");
    transaction
}

async fn committed(broker: &Standalone) -> Vec<i64> {
    let group = connect(broker).await.admin().describe_group("teller").await.expect("described");
    group.offsets.iter().map(|committed| committed.offset).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consistent_restore_has_each_transfer_whole_or_not_at_all() {
    let bucket = tempfile::tempdir().expect("temporary folder");
    let store = ["--object-store", &url(&bucket)];
    let mut broker = Standalone::start(&store).await;
    broker.ok(&["cluster", "recovery-point", "--max-age", "off"]);
    broker.ok(&["topic", "create", "debit", "--partitions", "1"]);
    broker.ok(&["topic", "create", "credit", "--partitions", "1"]);
    let client = connect(&broker).await;
    let config = TransactionConfig { timeout: std::time::Duration::from_secs(600), ..TransactionConfig::default() };
    let mut producer = client.transactional_producer("teller", config).await.expect("initialized");
    transfer(&mut producer, 1).await.commit().await.expect("committed");
    broker.ok(&["topic", "create", "input", "--partitions", "1"]);
    let plain = client.producer(Default::default()).expect("a producer");
    plain.send("input", Some(0), Record::value("unread")).await.expect("queued").await.expect("acked");

    // Transfer 2 is open at the cut. The flush waits for it, and it is committed afterwards.
    let open = transfer(&mut producer, 2).await;
    let flush = broker.command(&["cluster", "flush"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    block_in_place(|| {
        until("the flush waits for the transaction", || {
            let status = document(&broker.ok(&["cluster", "recovery-point", "--json"]));
            status["progress"].as_str().is_some_and(|text| text.contains("open transaction"))
        });
    });
    // Kafka Streams deletes the records of its repartition topics that it has processed since the cut.
    block_in_place(|| {
        until("the input is offloaded", || {
            let listed = document(&broker.ok(&["cluster", "recovery-point", "--json"]));
            listed["progress"].as_str().is_some_and(|text| text.contains("partitions left: 2"))
        });
    });
    client.admin().delete_records("input", 0, Some(1)).await.expect("deleted");
    open.commit().await.expect("committed");
    ok(block_in_place(|| flush.expect("starts").wait_with_output()).expect("ends"), &["flush"]);

    // Only the debit of transfer 3 reaches the bucket.
    transfer(&mut producer, 3).await.commit().await.expect("committed");
    broker.ok(&["topic", "alter", "debit", "--config", "segment.ms=100"]);
    block_in_place(|| {
        until("the debit is offloaded", || {
            let (report, _) = restore(&bucket, &["--dry-run"]);
            let is_debit = |one: &&Value| one["topic"] == "debit";
            report["partitions"].as_array().expect("a list").iter().find(is_debit).expect("listed")["in_bucket_to"] == 6
        });
    });
    broker.kill().await;

    let (everything, _) = restore(&bucket, &["--dry-run"]);
    assert_eq!(everything["consistent"], false);
    let torn = everything["maybe_torn"].as_array().expect("a list");
    assert!(torn.contains(&json!({ "topic": "debit", "partition": 0, "from": 2 })), "{torn:?}");
    assert!(!everything["notes"].to_string().contains("reset-offsets"), "{}", everything["notes"]);

    let (report, folder) = restore(&bucket, &["--consistent"]);
    assert_eq!((&report["consistent"], &report["maybe_torn"]), (&json!(true), &json!([])));
    let mut restored = Standalone::open(folder, &store).await;
    assert_eq!([values(&restored, "debit"), values(&restored, "credit")], ["1", "1"]);
    assert_eq!(committed(&restored).await, [1]);
    assert_eq!(values(&restored, "input"), "unread");

    // A second restore has everything that was flushed, and nothing that the first one dropped.
    let client = connect(&restored).await;
    let mut producer =
        client.transactional_producer("teller", TransactionConfig::default()).await.expect("initialized");
    transfer(&mut producer, 4).await.commit().await.expect("committed");
    restored.ok(&["topic", "create", "new"]);
    restored.ok(&["cluster", "flush"]);
    restored.kill().await;
    let (report, folder) = restore(&bucket, &[]);
    assert_eq!(report["maybe_torn"], json!([]));
    let again = Standalone::open(folder, &store).await;
    assert_eq!([values(&again, "debit"), values(&again, "credit"), values(&again, "new")], ["1 4", "1 4", ""]);
    assert_eq!(committed(&again).await, [4]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secured_cluster_comes_back_secured_with_its_passwords_and_its_audit_log() {
    let (bucket, secrets) = (tempfile::tempdir().expect("temporary folder"), tempfile::tempdir().expect("another"));
    let [key, other_key, password] = ["key", "other-key", "password"].map(|name| {
        let path = secrets.path().join(name);
        std::fs::write(&path, name.repeat(16)).expect("written");
        path.to_string_lossy().into_owned()
    });
    let (store, key_setting) = (url(&bucket), format!("gateway.objects.credentials-key-file={key}"));
    let secured = ["--object-store", &store, "--set", LOGIN, "--set", &key_setting];
    let mut broker = Standalone::start(&secured).await;
    broker.ok(&["user", "set", "ann", "--new-password-file", &password, "--admin", "true"]);
    let has_event = |broker: &Standalone| {
        let read = broker.run(&["consume", "__esker_audit", "--from", "earliest", "--to-end", "--skip-lost"]);
        String::from_utf8_lossy(&read.stdout).contains("ann")
    };
    block_in_place(|| until("the change is audited", || has_event(&broker)));

    // No flush: the bound alone takes the audit log to the bucket.
    let set = document(&broker.ok(&["cluster", "recovery-point", "--max-age", "5s", "--json"]));
    assert_eq!(set["max_age_ms"], 5_000);
    block_in_place(|| {
        until("a point is written", || broker.metric("esker_gateway_recovery_points_total") >= Some(1.0))
    });
    broker.kill().await;

    let (without_key, _) = restore(&bucket, &["--dry-run"]);
    assert_eq!(without_key["credentials"], json!({ "restored": 0, "users_without": ["ann"] }));
    assert!(without_key["notes"].to_string().contains("--credentials-key-file"), "{}", without_key["notes"]);
    let refused = recover(&bucket, secrets.path(), &["--credentials-key-file", &other_key]);
    assert!(stderr(&refused).contains("is not the key"));

    let (report, folder) = restore(&bucket, &["--consistent", "--credentials-key-file", &key]);
    assert_eq!((&report["secured"], &report["incarnation"]), (&json!(true), &json!(1)));
    let mut open = Command::new(ESKER);
    open.args(["standalone", "--object-store", &store, "--data"]).arg(folder.path().join("data"));
    open.args(["--quic", "127.0.0.1:0", "--kafka", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    assert!(stderr(&open.output().expect("starts")).contains("gateway.allow-open"));

    let restored = Standalone::open(folder, &secured).await;
    restored.ok(&["topic", "create", "t", "--user", "ann", "--password-file", &password]);
    block_in_place(|| until("the audit log is readable", || has_event(&restored)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quiet_partitions_share_their_requests_and_idle_ones_need_none() {
    const PARTITIONS: u32 = 64;
    let mut broker = Standalone::start(&[]).await;
    broker.stop().await;
    broker.set("gateway.objects.share-wait", "1h");
    broker.restart().await;
    broker.ok(&["topic", "create", "quiet", "--partitions", &PARTITIONS.to_string()]);
    let client = connect(&broker).await;
    let producer = client.producer(Default::default()).expect("a producer");
    let mut deliveries = Vec::new();
    for partition in 0..PARTITIONS {
        deliveries.push(producer.send("quiet", Some(partition), Record::value("v")).await.expect("queued"));
    }
    for delivery in deliveries {
        delivery.await.expect("acked");
    }
    let requests = || broker.metric("esker_store_requests_total").expect("a metric");
    let before = requests();
    broker.ok(&["cluster", "flush"]);
    let used = requests() - before;
    assert!(used < f64::from(PARTITIONS), "{used} requests for {PARTITIONS} segments");

    let offloaded = || broker.metric("esker_gateway_offloaded_bytes_total").expect("a metric");
    let before = offloaded();
    broker.ok(&["cluster", "flush"]);
    assert!(before > 0.0 && offloaded() <= before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_holds_the_point_back_raises_a_condition() {
    let broker = Standalone::start(&[]).await;
    broker.ok(&["topic", "create", "debit"]);
    broker.ok(&["topic", "create", "credit"]);
    let config = TransactionConfig { timeout: std::time::Duration::from_secs(600), ..TransactionConfig::default() };
    let client = connect(&broker).await;
    let mut producer = client.transactional_producer("teller", config).await.expect("initialized");
    let _open = transfer(&mut producer, 1).await;
    broker.ok(&["cluster", "recovery-point", "--max-age", "5s"]);
    block_in_place(|| {
        until("the condition names the transaction", || {
            let check = String::from_utf8_lossy(&broker.run(&["cluster", "check", "--json"]).stdout).into_owned();
            check.contains("recovery-point-late") && check.contains("open transaction")
        });
    });
    assert!(broker.metric("esker_gateway_recovery_point_age_seconds") >= Some(5.0));
    assert!(stderr(&broker.run(&["cluster", "flush", "--wait", "100ms"])).contains("not complete"));
}
