//! Lists that tell operators what grows and who makes the traffic.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};

use esker_bench::cluster::metrics::by_label;
use esker_bench::wait::{until, until_ok};
use serde_json::Value;
use tokio::task::block_in_place;

use crate::cluster::World;
use crate::support::{ESKER, Standalone, client, get, ok};

const LINES: usize = 2_000;

/// Lines of a hundred bytes.
fn write(mut producer: Command) {
    let mut child = producer.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().expect("starts");
    let lines = format!("{}\n", "x".repeat(99)).repeat(LINES);
    child.stdin.take().expect("piped").write_all(lines.as_bytes()).expect("taken");
    assert!(child.wait().expect("ends").success());
}

impl World {
    fn text(&self, args: &[&str]) -> String {
        String::from_utf8(self.esker_ok(args)).expect("UTF-8")
    }
}

fn number(row: &Value, key: &str) -> u64 {
    row[key].as_u64().unwrap_or_else(|| panic!("no {key} in {row}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_see_which_topic_grows_and_who_makes_the_traffic() {
    let mut world = World::start(1, 3, 2).await;
    block_in_place(|| {
        world.esker_ok(&["topic", "create", "busy", "--partitions", "4"]);
        world.esker_ok(&["topic", "create", "a-quiet-one"]);
        let produce = |more: &[&str]| {
            let args = [&["produce", "busy"], more].concat();
            write(client(&world.cluster.servers().join(","), &world.cluster.ca(), &args));
        };
        // Each gateway has two of them.
        for partition in ["0", "1", "2", "3"] {
            produce(&["--partition", partition]);
        }
        let by = |by: &str| world.json_lines(&["top", "--by", by, "--once", "--json"]);
        until_ok("what passes is told while it does", || {
            produce(&[]);
            world.esker_ok(&["consume", "busy", "--from", "earliest", "--max", "500"]);
            let topics = by("topic");
            assert_eq!((&topics[0]["topic"], topics.len()), (&"busy".into(), 2), "the busiest first: {topics:?}");
            assert_eq!(number(&topics[1], "bytes_in_per_second"), 0);
            let (partitions, clients) = (by("partition"), by("client"));
            assert!(partitions.iter().all(|row| row["topic"] == "busy" && row["gateway"] != ""), "{partitions:?}");
            let passes =
                |row: &Value| number(row, "records_in_per_second") > 0 && number(row, "bytes_out_per_second") > 0;
            let all = passes(&topics[0]) && clients.iter().any(|row| row["client"] == "esker-client" && passes(row));
            if all && !partitions.is_empty() { Ok(()) } else { Err(format!("{topics:?} {clients:?}")) }
        });
        assert_eq!(by("gateway").len(), 2);
        let page = world.text(&["top", "--once"]);
        assert!(page.starts_with("2 topics: ") && page.contains("RECORDS OUT/s"), "{page}");

        // What scripts read stays: the name, then the partitions.
        let list = world.text(&["topic", "list"]);
        let words: Vec<Vec<&str>> = list.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(words[0], ["TOPIC", "PARTS", "IN/s", "OUT/s", "BOOKIES", "BUCKET", "LAG"]);
        assert_eq!((&words[1][..2], &words[2][..2]), (&["a-quiet-one", "1"][..], &["busy", "4"][..]));
        let sorted = world.json_lines(&["topic", "list", "--sort", "bookies", "--json"]);
        assert_eq!((&sorted[0]["name"], &sorted[0]["partitions"]), (&"busy".into(), &4.into()));
        assert!(number(&sorted[0], "bookie_bytes") > 100 * LINES as u64, "{sorted:?}");
        until_ok("each gateway tells the sizes of its own partitions", || {
            let topics = world.json_lines(&["topic", "list", "--sort", "bookies", "--json"]);
            let stored = number(&topics[0], "bookie_bytes");
            let roles = world.cluster.describe().roles;
            let gateways = roles.iter().filter(|role| role.role == "gateway");
            let told = gateways.map(|role| {
                let text = get(&role.addresses["http"], "/metrics").expect("metrics");
                by_label(&text, "esker_topic_stored_bytes", "topic").get("busy").copied().unwrap_or(0.0) as u64
            });
            let told: Vec<u64> = told.collect();
            let is_right = told.iter().sum::<u64>() == stored && told.iter().all(|bytes| *bytes < stored);
            if is_right { Ok(()) } else { Err(format!("{told:?}, not {stored} in all")) }
        });

        let bookie = &world.json_lines(&["bookie", "list", "--json"])[0];
        assert!(number(bookie, "version") > 0, "{bookie}");
        until("the bookie has told of its disk", || {
            world.json_lines(&["bookie", "list", "--json"])[0]["disk_free"].as_u64() > Some(0)
        });
        let list = world.text(&["bookie", "list"]);
        let head: Vec<&str> = list.lines().next().expect("a head").split_whitespace().collect();
        assert_eq!(head, ["ID", "NAME", "ADDRESS", "STATE", "SEGMENTS", "FREE", "VERSION", "FULL-IN"]);
    });
    world.cluster.stop_all().await.expect("stops by itself");
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_are_listed_with_those_furthest_behind_first() {
    let broker = Standalone::start(&["--set", "gateway.groups.lag-max.b-behind=1s"]).await;
    block_in_place(|| {
        broker.ok(&["topic", "create", "t"]);
        write(broker.command(&["produce", "t"]));
        for (group, max) in [("a-done", LINES), ("b-behind", 1), ("c-half", LINES / 2)] {
            broker.ok(&["consume", "t", "--group", group, "--from", "earliest", "--max", &max.to_string()]);
        }
        let text = |args: &[&str]| String::from_utf8(broker.ok(args)).expect("UTF-8");
        let expected = [("b-behind", LINES as u64 - 1), ("c-half", LINES as u64 / 2), ("a-done", 0)];
        until_ok("a list is no older than a moment", || {
            let told = text(&["group", "list", "--json"]);
            let groups = told.lines().map(|line| serde_json::from_str::<Value>(line).expect("a document a line"));
            let lags: Vec<_> = groups.map(|row| (row["group"].clone(), row["lag"].as_u64())).collect();
            let is_right = lags.iter().cloned().eq(expected.map(|(group, lag)| (group.into(), Some(lag))));
            if is_right { Ok(()) } else { Err(told) }
        });
        let list = text(&["group", "list"]);
        let words: Vec<Vec<&str>> = list.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(words[0], ["GROUP", "STATE", "PROTOCOL", "MEMBERS", "LAG", "BEHIND"]);
        assert_eq!(words[3][..5], ["a-done", "Empty", "consumer", "0", "0"]);
        until("a topic is as far behind as its slowest group", || text(&["topic", "list"]).ends_with(" 1,999\n"));
        until("the group with a limit is told of", || {
            // Makes the gateway look anew.
            text(&["group", "list"]);
            broker.run(&["cluster", "check"]).stdout.starts_with(b"group-late: Consumer group lagging")
        });
        assert_eq!(broker.metric("esker_condition"), Some(1.0), "and no other");
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_live_list_goes_on_until_nobody_reads_it() {
    let broker = Standalone::start(&[]).await;
    block_in_place(|| {
        broker.ok(&["topic", "create", "t"]);
        let mut top = broker.command(&["top", "--interval", "50ms"]);
        let mut child = top.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("starts");
        let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        let heads = lines.by_ref().map(|line| line.expect("text")).filter(|line| line.starts_with("1 topic: "));
        assert_eq!(heads.take(3).count(), 3);
        drop(lines);
        let mut said = String::new();
        child.stderr.take().expect("piped").read_to_string(&mut said).expect("text");
        assert!(child.wait().expect("ends").success() && said.is_empty(), "{said}");
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bill_has_what_is_in_the_bucket_and_what_it_took_to_put_it_there() {
    let prices = "gateway.prices={ currency = 'EUR', bucket-gib-month = 1073741824 }";
    let broker = Standalone::start(&["--set", prices, "--set", "gateway.objects.share-below=0B"]).await;
    block_in_place(|| {
        broker.ok(&["topic", "create", "a-quiet-one"]);
        broker.ok(&["topic", "create", "t", "--config", "segment.ms=100"]);
        write(broker.command(&["produce", "t"]));
        let text = |args: &[&str]| String::from_utf8(broker.ok(args)).expect("UTF-8");
        let dearest = || {
            let told = text(&["cluster", "bill", "--json"]);
            serde_json::from_str::<Value>(told.lines().next().expect("a row")).expect("a document a line")
        };
        until("a segment is in the bucket", || number(&dearest(), "bucket_bytes") > 0);
        let row = dearest();
        assert_eq!((&row["topic"], &row["cross_zone_bytes"]), (&"t".into(), &0.into()));
        assert!(number(&row, "bucket_bytes") < 30 * LINES as u64, "as it is after compression: {row}");
        assert!(number(&row, "bucket_writes") > 0 && number(&row, "bucket_reads") > 0, "written and read back: {row}");
        assert_eq!(row["costs"]["total"].as_f64(), row["bucket_bytes"].as_f64(), "a euro for each byte");
        assert!(text(&["cluster", "bill"]).contains(".00 EUR a month"));
        for name in ["cpu_seconds_total", "resident_memory_bytes", "open_fds"] {
            assert!(broker.metric(&format!("process_{name}")) > Some(0.0), "{name}");
        }
    });
}

/// With the commit only where it was built for others.
#[test]
fn a_build_says_its_version() {
    let told = ok(Command::new(ESKER).arg("--version").output().expect("starts"), &[]);
    let told = String::from_utf8(told).expect("text");
    assert_eq!(told.split_whitespace().take(2).collect::<Vec<_>>(), ["esker", env!("CARGO_PKG_VERSION")], "{told}");
}
