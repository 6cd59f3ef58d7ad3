//! `esker cluster verify` against a secured cluster with a bucket.

use std::fs;
use std::process::{Output, Stdio};

use esker_bench::cluster::{Cluster, Signal, Spec, ports};
use esker_bench::wait::until;
use serde_json::Value;

use crate::support::{ESKER, Standalone, client, ok, with_few_zeros};

/// `CHECK SUBJECT` of the report's lines with this status.
fn checks(output: &Output, status: &str) -> Vec<String> {
    let lines = String::from_utf8_lossy(&output.stdout);
    let rows = lines.lines().map(|line| serde_json::from_str::<Value>(line).expect("a JSON document"));
    let name =
        |row: Value| format!("{} {}", row["check"].as_str().expect("text"), row["subject"].as_str().expect("text"));
    rows.filter(|row| row["status"] == status).map(name).collect()
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[tokio::test(flavor = "multi_thread")]
async fn checks_every_gateway_listener_zone_and_the_bucket() {
    let folder = tempfile::tempdir().expect("temporary directory");
    let (data, bucket, password) =
        (folder.path().join("cluster"), folder.path().join("bucket"), folder.path().join("password"));
    fs::create_dir(&bucket).expect("created");
    fs::write(&password, "a long enough password").expect("written");
    let outside = ports::free(2).expect("free ports");
    let settings = vec![
        "bookie.journal.file-bytes=64MiB".to_owned(),
        "bookie-1.zone=a".to_owned(),
        "bookie-2.zone=b".to_owned(),
        "bookie-3.zone=c".to_owned(),
        format!("metadata.objects.url=file://{}", bucket.display()),
        format!("gateway.objects.url=file://{}", bucket.display()),
        "gateway.objects.share-wait=0s".to_owned(),
        r#"gateway.quic.login=["scram-sha-512"]"#.to_owned(),
        r#"gateway.kafka.login=["scram-sha-512"]"#.to_owned(),
        format!("gateway.kafka.cert={}/tls/gateway-1.pem", data.display()),
        format!("gateway.kafka.key={}/tls/gateway-1.key", data.display()),
        format!("gateway-1.listeners.outside.listen=127.0.0.1:{}", outside[0]),
        format!("gateway-2.listeners.outside.listen=127.0.0.1:{}", outside[1]),
        // The mistake to find: both gateways advertise the address of the first.
        format!("gateway.listeners.outside.advertised=127.0.0.1:{}", outside[0]),
    ];
    let spec = with_few_zeros(Spec { metadata: 1, bookies: 3, gateways: 2, data, esker: ESKER.into(), settings });
    let mut cluster = Cluster::start(spec).await.expect("the cluster starts");
    let (servers, ca, password) = (cluster.servers().join(","), cluster.ca(), password.to_string_lossy());
    let esker = |args: &[&str]| client(&servers, &ca, args).output().expect("the program starts");
    let create = ["user", "set", "ops", "--admin", "true", "--new-password-file", &password];
    ok(esker(&create), &create);
    // On a loaded machine a node can miss the status request's deadline, which verify rightly reports.
    let verify = |args: &[&str]| {
        esker_bench::wait::until_ok("a run in which every node responds", || {
            let run = esker(args);
            let passed = checks(&run, "ok");
            let is_healthy =
                ["nodes cluster", "conditions cluster"].iter().all(|check| passed.iter().any(|name| name == check));
            if is_healthy {
                return Ok(run);
            }
            crate::support::report_retry("verify: a node did not respond in time, or a condition is active");
            Err(text(&run))
        })
    };
    let (abandoned, unrelated) = ("esker-verify-1700000000-1", "esker-verify-1-2");
    for topic in [abandoned, unrelated] {
        ok(esker(&["topic", "create", topic]), &[topic]);
    }

    let run = verify(&[
        "cluster",
        "verify",
        "--json",
        "--skip-listener",
        "outside",
        "--user",
        "ops",
        "--password-file",
        &password,
    ]);
    assert!(run.status.success(), "{}", text(&run));
    let passed = checks(&run, "ok");
    for gateway in ["gateway-1", "gateway-2"] {
        for check in ["native API", "listener kafka", "bucket"] {
            assert!(passed.contains(&format!("{check} {gateway}")), "{check} {gateway}: {}", text(&run));
        }
    }
    assert!(passed.contains(&"zones replicas".to_owned()), "{}", text(&run));
    assert_eq!(text(&run).matches("fetched the record").count(), 2, "{}", text(&run));

    let run = verify(&["cluster", "verify", "--json", "--skip-bucket"]);
    assert_eq!(checks(&run, "failed"), ["listener outside gateway-2"], "{}", text(&run));
    assert_eq!(run.status.code(), Some(1));

    cluster.signal("bookie-3", Signal::Kill).await.expect("killed");
    until("its session has ended", || text(&esker(&["bookie", "list", "--json"])).contains(r#""state":"gone""#));
    let run = esker(&["cluster", "verify", "--json", "--skip-bucket", "--skip-listener", "outside"]);
    assert!(checks(&run, "failed").contains(&"nodes cluster".to_owned()), "{}", text(&run));
    let topics = text(&esker(&["topic", "list"]));
    assert!(topics.contains(unrelated) && topics.matches("esker-verify-").count() == 1, "{topics}");
    assert!(!text(&esker(&["topic", "list", "--deleted"])).contains("esker-verify-"), "test topics are purged");
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_a_stalled_offload_and_cleans_up_when_interrupted() {
    let broker = Standalone::start(&["--set", "gateway.objects.share-wait=10m"]).await;
    let run = broker.run(&["cluster", "verify", "--json", "--offload-timeout", "100ms"]);
    assert_eq!(checks(&run, "failed").len(), 1, "{}", text(&run));
    assert!(text(&run).contains("did not reach the bucket"), "{}", text(&run));

    let mut command = tokio::process::Command::from(broker.command(&["cluster", "verify", "--json"]));
    let waiting = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program starts");
    let has_test_topic = || text(&broker.run(&["topic", "list"])).contains("esker-verify-");
    esker_bench::wait::until("the test topic", has_test_topic);
    let pid = rustix::process::Pid::from_raw(waiting.id().expect("running").cast_signed()).expect("a pid");
    rustix::process::kill_process(pid, rustix::process::Signal::INT).expect("signalled");
    let run = waiting.wait_with_output().await.expect("ends");
    assert!(text(&run).contains("interrupted") && !run.status.success(), "{}", text(&run));
    assert!(!has_test_topic());
}
