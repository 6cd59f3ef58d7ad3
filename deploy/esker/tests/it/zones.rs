//! A cluster of real processes with bookies in zones a, a, b and c.

use std::time::Duration;

use esker_bench::cluster::metrics::sum;
use esker_bench::cluster::zones::Zones;
use esker_bench::cluster::{Cluster, Signal, Spec};
use esker_bench::wait::{PATIENCE, until, until_ok};
use esker_bench::workload::{self, Load, Running};
use esker_client::{Client, ClientConfig, ProducerConfig, Record, Trust};
use esker_metadata_core::conditions::names_partition;
use tokio::task::block_in_place;
use tokio::time::{Instant, timeout};

use crate::support::{ESKER, client, get, ok, with_few_zeros};

const PARTITIONS: u32 = 4;

/// Runs a command on gateway-2, which stays up.
fn esker(cluster: &Cluster, args: &[&str]) -> std::process::Output {
    client(&cluster.servers()[1], &cluster.ca(), args).output().expect("the program starts")
}

fn text(cluster: &Cluster, args: &[&str]) -> String {
    String::from_utf8(ok(esker(cluster, args), args)).expect("UTF-8")
}

fn gauge(cluster: &Cluster, node: &str, name: &str) -> Option<f64> {
    let role = cluster.describe().roles.into_iter().find(|role| role.id == node).expect(node);
    sum(&get(&role.addresses["http"], "/metrics").expect("metrics"), name)
}

/// The partitions of `orders` that `cluster check` names as offline.
fn offline(cluster: &Cluster) -> Result<Vec<u32>, String> {
    let output = esker(cluster, &["cluster", "check", "--json"]);
    let checked: serde_json::Value = serde_json::from_slice(&output.stdout).map_err(|error| error.to_string())?;
    let conditions = checked["conditions"].as_array().expect("a list");
    let pages = conditions.iter().filter(|c| c["code"] == "partition-offline" && c["severity"] == "page");
    let texts: Vec<&str> = pages.filter_map(|condition| condition["what"].as_str()).collect();
    Ok((0..PARTITIONS).filter(|index| texts.iter().any(|what| names_partition(what, "orders", *index))).collect())
}

/// Waits for two rounds of acks, since the first can have been on its way already.
async fn writable(load: &mut Running) {
    for _ in 0..2 {
        let acked = load.acked_after(Instant::now() + Duration::from_millis(200));
        timeout(PATIENCE, acked).await.expect("every partition is writable").expect("the producers run");
    }
}

/// Takes away all that a gateway in a cut-off zone a would not reach, until its producers are sent to look for another leader.
/// On a busy machine the gateway can lose its session just before, and then has no partition to answer for: that returns false.
async fn redirects_when_isolated(cluster: &mut Cluster, client: &Client) -> bool {
    let config =
        ProducerConfig { delivery_timeout: Duration::from_secs(1), idempotent: false, ..ProducerConfig::default() };
    let producer = client.producer(config).expect("a producer");
    let send = async || producer.send("probe", Some(0), Record::value("x")).await?.await;
    timeout(PATIENCE, async { while send().await.is_err() {} }).await.expect("the partition is writable");
    let others = ["metadata-1", "bookie-3", "bookie-4"];
    for node in others {
        cluster.signal(node, Signal::Kill).await.expect("killed");
    }
    let redirected = async {
        while !send().await.expect_err("one zone acks nothing").to_string().contains("may have another leader") {}
    };
    let redirected = timeout(Duration::from_secs(30), redirected).await.is_ok();
    for node in others {
        cluster.restart(node).await.expect("restarted");
    }
    redirected
}

#[tokio::test(flavor = "multi_thread")]
async fn the_loss_of_one_zone_stops_nothing_and_the_loss_of_two_pages() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let mut settings = Zones::new(&["a", "a", "b", "c"]).settings(2);
    settings.push("bookie.journal.file-bytes=32MiB".to_owned());
    let data = folder.path().join("cluster");
    let spec = with_few_zeros(Spec { metadata: 1, bookies: 4, gateways: 2, data, esker: ESKER.into(), settings });
    let mut cluster = Cluster::start(spec).await.expect("the cluster starts");
    let config = ClientConfig::new(cluster.servers(), Trust::CaFile(cluster.ca()));
    let client = Client::connect(config).await.expect("connected");
    block_in_place(|| {
        until_ok("the status shows the zones", || match text(&cluster, &["cluster", "status"]) {
            status if status.contains("a 2/2, b 1/1, c 1/1; acks span two zones") => Ok(()),
            status => Err(status),
        });
        until_ok("the status shows the release of every node", || {
            let json = text(&cluster, &["cluster", "status", "--json"]);
            let status: serde_json::Value = serde_json::from_str(&json).expect("JSON");
            let mut nodes =
                ["metadata", "bookies", "gateways"].into_iter().flat_map(|role| status[role].as_array().expect(role));
            let ours = (Some(env!("CARGO_PKG_VERSION")), env!("ESKER_COMMIT"));
            nodes
                .all(|node| (node["release"].as_str(), node["commit"].as_str().unwrap_or("")) == ours)
                .then_some(())
                .ok_or(json)
        });
        for (role, node, zone) in [("bookie", "bookie-4", " c"), ("gateway", "gateway-2", " b")] {
            let list = text(&cluster, &[role, "list"]);
            assert!(list.lines().next().is_some_and(|head| head.ends_with("ZONE")), "{list}");
            assert!(list.lines().any(|line| line.contains(node) && line.ends_with(zone)), "{list}");
        }
    });
    client.admin().create_topic("orders", PARTITIONS, &[]).await.expect("created");

    // Segments that open while zone b is down must not take both bookies of zone a.
    cluster.signal("bookie-3", Signal::Kill).await.expect("killed");
    let producer = ProducerConfig::default();
    let load = Load { topic: "orders".to_owned(), partitions: PARTITIONS, record_bytes: 100, rate: 20, producer };
    let mut load = Running::start(&client, load);
    writable(&mut load).await;
    let under_replicated =
        |cluster: &Cluster| gauge(cluster, "metadata-1", "esker_metadata_under_replicated_partitions");
    block_in_place(|| until("the gauge counts them", || under_replicated(&cluster) >= Some(f64::from(PARTITIONS))));
    cluster.restart("bookie-3").await.expect("restarted");

    for node in ["bookie-1", "bookie-2", "gateway-1"] {
        cluster.signal(node, Signal::Kill).await.expect("killed");
    }
    writable(&mut load).await;

    // Two bookies would be an ack quorum, but both are in zone a.
    for node in ["bookie-3", "bookie-4"] {
        cluster.signal(node, Signal::Kill).await.expect("killed");
    }
    for node in ["bookie-1", "bookie-2"] {
        cluster.restart(node).await.expect("restarted");
    }
    block_in_place(|| {
        until("every partition is named", || offline(&cluster) == Ok((0..PARTITIONS).collect()));
        for (node, name) in
            [("metadata-1", "esker_metadata_offline_partitions"), ("gateway-2", "esker_gateway_offline_partitions")]
        {
            until(name, || gauge(&cluster, node, name) >= Some(f64::from(PARTITIONS)));
        }
    });
    for node in ["bookie-3", "bookie-4"] {
        cluster.restart(node).await.expect("restarted");
    }
    writable(&mut load).await;
    block_in_place(|| until("the page ends", || offline(&cluster) == Ok(Vec::new())));

    client.admin().create_topic("probe", 1, &[]).await.expect("created");
    let began = Instant::now();
    while !redirects_when_isolated(&mut cluster, &client).await {
        assert!(began.elapsed() < PATIENCE, "an isolated gateway keeps its producers waiting");
        crate::support::report_retry("zones: the isolated gateway did not redirect its producer within 30 s");
    }
    let promises = load.stop().await.expect("every producer finishes");
    let verdict = workload::judge(&client, "orders", PARTITIONS, promises).await.expect("readable");
    assert!(verdict.acked > 0 && verdict.faults().iter().all(|(_, fault)| fault.count == 0), "{verdict}");
}
