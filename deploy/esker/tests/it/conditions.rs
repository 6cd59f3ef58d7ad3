//! What operators are told while parts of a cluster are down, on every surface; and probes while a process waits.

use std::process::{Command, Stdio};

use esker_bench::cluster::metrics::by_label;
use esker_bench::cluster::{Cluster, Signal, ports};
use esker_bench::wait::{until, until_ok};
use tokio::task::block_in_place;
use tokio::time::Instant;

use crate::cluster::World;
use crate::support::{ESKER, get, refused};

fn http(cluster: &Cluster, id: &str) -> String {
    let roles = cluster.describe().roles;
    roles.into_iter().find(|role| role.id == id).expect(id).addresses["http"].clone()
}

fn log(cluster: &Cluster, id: &str) -> String {
    let roles = cluster.describe().roles;
    let config = roles.into_iter().find(|role| role.id == id).expect(id).config;
    std::fs::read_to_string(config.with_file_name("log")).expect("its log")
}

/// Whether the process shows a condition in its metrics.
fn shows(cluster: &Cluster, id: &str, code: &str) -> bool {
    let text = get(&http(cluster, id), "/metrics").expect("metrics");
    by_label(&text, "esker_condition", "code").get(code).is_some_and(|held| *held > 0.0)
}

impl World {
    /// The codes that `cluster check` tells; its exit status says whether there are any.
    fn check(&self) -> Vec<String> {
        let output = self.esker(&["cluster", "check", "--json"]);
        let told: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|error| {
            panic!("{error}: {}", String::from_utf8_lossy(&output.stderr));
        });
        let codes = told["conditions"].as_array().expect("a list").iter();
        let codes: Vec<String> = codes.map(|c| c["code"].as_str().expect("a code").to_owned()).collect();
        assert_eq!(output.status.code(), Some(i32::from(!codes.is_empty())), "{told}");
        codes
    }

    fn checks(&self, code: &str) -> bool {
        self.check().iter().any(|told| told == code)
    }

    fn headline(&self) -> String {
        let text = String::from_utf8(self.esker_ok(&["cluster", "status"])).expect("UTF-8");
        text.lines().next().expect("a line").to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_writes_are_told_everywhere_until_they_are_over() {
    let mut world = World::start(1, 3, 2).await;
    block_in_place(|| until("a sound cluster is well", || world.check().is_empty()));
    assert_eq!(world.headline(), "all is well");
    let killed = Instant::now();
    for bookie in ["bookie-1", "bookie-3"] {
        world.cluster.signal(bookie, Signal::Kill).await.expect("killed");
    }
    block_in_place(|| {
        until("the check tells it", || world.checks("writes-blocked"));
        println!("writes-blocked is told {:?} after the second bookie died", killed.elapsed());
        until_ok("the first line of the status says what to do", || match world.headline() {
            line if line.starts_with("NOT WRITABLE") && line.contains("1 of 2 bookies needed") => {
                assert!(line.contains("Start bookie-1 and bookie-3"), "{line}");
                Ok(())
            }
            line => Err(line),
        });
        until("metrics show it", || shows(&world.cluster, "metadata-1", "writes-blocked"));
        assert!(log(&world.cluster, "metadata-1").contains("NOT WRITABLE"), "it is logged");
        for gateway in ["gateway-1", "gateway-2"] {
            let ready = get(&http(&world.cluster, gateway), "/readyz").expect("an answer");
            assert!(ready.contains("200 OK"), "a gateway that works is ready, whatever else does not: {ready}");
        }
    });
    for bookie in ["bookie-1", "bookie-3"] {
        world.cluster.restart(bookie).await.expect("comes back by itself");
    }
    block_in_place(|| {
        until("the check is over it", || !world.checks("writes-blocked"));
        until("so are metrics", || !shows(&world.cluster, "metadata-1", "writes-blocked"));
        assert!(log(&world.cluster, "metadata-1").contains("over: NOT WRITABLE"), "its end is logged too");
    });
    world.cluster.stop_all().await.expect("stops by itself");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_quorum_is_told_by_everybody_instead_of_old_news() {
    let mut world = World::start(3, 3, 1).await;
    let killed = Instant::now();
    for node in ["metadata-1", "metadata-3"] {
        world.cluster.signal(node, Signal::Kill).await.expect("killed");
    }
    block_in_place(|| {
        until("the check tells it", || world.checks("quorum-lost"));
        println!("quorum-lost is told {:?} after the second voter died", killed.elapsed());
        for id in ["metadata-2", "bookie-1", "bookie-2", "bookie-3", "gateway-1"] {
            until(id, || shows(&world.cluster, id, "quorum-lost"));
            assert!(log(&world.cluster, id).contains("NO METADATA QUORUM"), "{id} logs it");
            assert!(get(&http(&world.cluster, id), "/healthz").expect("an answer").contains("200 OK"));
        }
        let headline = world.headline();
        assert!(headline.starts_with("NO METADATA QUORUM"), "{headline}");
        let status = world.json_lines(&["cluster", "status", "--json"]).remove(0);
        let live: Vec<(&str, bool, bool)> = status["metadata"]
            .as_array()
            .expect("the members")
            .iter()
            .map(|m| (m["name"].as_str().unwrap(), m["live"] == true, m["leader"] == true))
            .collect();
        let expected = [("metadata-1", false, false), ("metadata-2", true, false), ("metadata-3", false, false)];
        assert!(expected.iter().all(|member| live.contains(member)), "{live:?}");
    });
    world.cluster.restart("metadata-1").await.expect("comes back by itself");
    block_in_place(|| until("it is over", || !world.checks("quorum-lost")));
    world.cluster.restart("metadata-3").await.expect("comes back by itself");
    world.cluster.stop_all().await.expect("stops by itself");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_gateways_metadata_is_asked_and_without_both_it_says_so() {
    let mut world = World::start(1, 1, 1).await;
    let metadata = world.cluster.describe().roles[0].addresses["internal"].clone();
    let tls = |file: &str| world.cluster.ca().with_file_name(file).to_string_lossy().into_owned();
    let files = ["ca.pem", "admin.pem", "admin.key"].map(tls);
    let args = ["cluster", "check", "--metadata", &metadata];
    let args = [&args[..], &["--tls-ca", &files[0], "--tls-cert", &files[1], "--tls-key", &files[2]]].concat();
    world.cluster.signal("gateway-1", Signal::Kill).await.expect("killed");
    let output = world.esker(&args);
    let told = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(told.contains("no-owner") && told.contains("no gateway responds"), "{told}");
    refused(output, 1, &["operator action"]);
    world.cluster.stop("metadata-1").await.expect("stops");
    refused(world.esker(&args), 1, &["no node responds", &metadata, "--server"]);
}

/// Whoever asks whether the process lives must not end it while it waits, or while it stops.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_waits_for_metadata_lives_and_says_why_it_is_not_ready() {
    let folder = tempfile::tempdir().expect("temporary folder");
    for role in ["bookie", "gateway"] {
        let free: Vec<String> =
            ports::free(2).expect("free ports").into_iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let (http, nobody) = (&free[0], &free[1]);
        let data = folder.path().join(role);
        let set = match role {
            "bookie" => format!("bookie.data-dir={}", data.display()),
            _ => format!("gateway.quic.cert={}", data.display()),
        };
        let sets = [format!("node.http={http}"), format!("node.metadata=[\"{nobody}\"]"), set];
        let mut command = Command::new(ESKER);
        command.arg(role).args(sets.iter().flat_map(|set| ["--set", set])).stderr(Stdio::null());
        let mut process = command.spawn().expect("the program starts");
        block_in_place(|| {
            until(role, || get(http, "/healthz").is_ok_and(|answer| answer.contains("200 OK")));
            let ready = get(http, "/readyz").expect("an answer");
            assert!(ready.contains("503") && ready.contains("metadata quorum") && ready.contains(nobody), "{ready}");
            assert!(get(http, "/metrics").expect("an answer").contains(&format!("esker_ready{{role=\"{role}\"}} 0")));
        });
        process.kill().expect("ended");
        process.wait().expect("over");
    }
}
