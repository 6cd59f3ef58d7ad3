//! The console's messages view and its forms, on a standalone broker.

use std::collections::BTreeSet;

use esker_bench::wait::{until, until_ok};
use esker_client::{Client, ClientConfig, Compression, Header, ProducerConfig, Record, TransactionConfig, Trust};
use serde_json::{Value, json};
use tokio::task::block_in_place;

use super::{Browser, EVIL, http};
use crate::support::Standalone;

/// Partition and offset.
type Position = (u32, i64);

async fn connect(broker: &Standalone) -> Client {
    Client::connect(ClientConfig::new([broker.address("quic")], Trust::CaFile(broker.ca()))).await.expect("connects")
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    Some(text.split_once(before)?.1.split_once(after)?.0)
}

fn href(page: &str, before: &str) -> Option<String> {
    between(page, &format!("{before} href=\""), "\"").map(|url| url.replace("&amp;", "&"))
}

fn positions(page: &str) -> Vec<Position> {
    let position = |rest: &str| {
        let (partition, offset) = rest.split_once('"')?.0.split_once('o')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    };
    page.split("<li id=\"p").skip(1).map(|rest| position(rest).expect("a position")).collect()
}

/// A page on which every partition was read: on a loaded machine a read can time out.
fn page(browser: &mut Browser, url: &str) -> String {
    until_ok(url, || match browser.get(url) {
        page if page.status == 200 && !page.body.contains("not read") => Ok(page.body),
        page => {
            assert!(matches!(page.status, 200 | 502..=504), "{url}: {} {}", page.status, page.body);
            crate::support::report_retry("console: a partition was not read in time");
            Err(format!("{} {}", page.status, page.body))
        }
    })
}

/// Follows the links to the end. Returns the records and all pages.
fn all(browser: &mut Browser, url: &str) -> (Vec<Position>, Vec<String>) {
    let mut pages = vec![page(browser, url)];
    while let Some(next) = href(&pages[pages.len() - 1], "rel=\"next\"") {
        assert!(pages.len() < 500, "{url} does not end");
        pages.push(page(browser, &next));
    }
    (pages.iter().flat_map(|page| positions(page)).collect(), pages)
}

fn sorted(mut positions: Vec<Position>) -> Vec<Position> {
    positions.sort_unstable();
    positions
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_hold_each_committed_record_once_and_the_tail_follows_transactions() {
    let broker = Standalone::start(&[]).await;
    let client = connect(&broker).await;
    client.admin().create_topic("t", 4, &[]).await.expect("created");
    let config = ProducerConfig { compression: Compression::Zstd, ..ProducerConfig::default() };
    let producer = client.producer(config).expect("a producer");
    let mut deliveries = Vec::new();
    // One record a second, from 1970-01-02. Partition 3 stays empty.
    for n in 0..300_u32 {
        let mut record = Record::key_value(format!("key-{}", n % 100), format!("Value {n}"));
        record.timestamp_ms = Some(86_400_000 + i64::from(n) * 1_000);
        if n % 40 == 0 {
            record.headers.push(Header { key: "trace".into(), value: Some(n.to_string().into()) });
        }
        deliveries.push(producer.send("t", Some([0, 0, 1, 2, 0][n as usize % 5]), record).await.expect("sent"));
    }
    let mut by_time = Vec::new();
    for delivery in deliveries {
        let delivered = delivery.await.expect("stored");
        by_time.push((delivered.partition, delivered.offset));
    }
    let mut browser = Browser::new(&http(&broker));
    block_in_place(|| {
        let mut found = |query: &str| all(&mut browser, &format!("/topics/t/messages?{query}")).0;
        assert_eq!(found("from=oldest"), by_time);
        assert_eq!(found(""), by_time.iter().rev().copied().collect::<Vec<_>>());
        assert_eq!(found("from=1970-01-02+00:01&to=1970-01-02+00:03"), by_time[60..180]);
        assert_eq!(found("partition=1-3&from=7&to=8"), [(1, 7), (2, 7), (1, 8), (2, 8)]);
        assert_eq!(sorted(found("key=key-7")), sorted(vec![by_time[7], by_time[107], by_time[207]]));
        assert_eq!(found("header=trace").len(), 8);
        assert_eq!(found("header=trace%3D80&q=vALUE"), [by_time[80]]);
        assert_eq!(sorted(found("q=value+1")).len(), 111, "more matches than a page holds");
        for invalid in ["partition=4", "from=soon", "cursor=0-x-"] {
            let answer = browser.get(&format!("/topics/t/messages?{invalid}"));
            assert!(answer.status == 400 && answer.body.contains("role=\"alert\""), "{invalid}");
        }
    });

    // Timestamps that are out of order, an aborted transaction, and an open one that is longer than a page.
    let late = Record { timestamp_ms: Some(86_400_500), ..Record::value("late") };
    let late = producer.send("t", Some(1), late).await.expect("sent").await.expect("stored");
    by_time.push((1, late.offset));
    let config = TransactionConfig { timeout: std::time::Duration::from_secs(600), ..TransactionConfig::default() };
    let mut transactional = client.transactional_producer("id", config).await.expect("a producer");
    let aborted = transactional.begin().await.expect("begun");
    aborted.send("t", Some(0), Record::value("aborted")).await.expect("sent").await.expect("stored");
    aborted.abort().await.expect("aborted");
    let open = transactional.begin().await.expect("begun");
    let mut deliveries = Vec::new();
    for _ in 0..70 {
        deliveries.push(open.send("t", Some(2), Record::value("undecided")).await.expect("sent"));
    }
    for delivery in deliveries {
        delivery.await.expect("stored");
    }
    let tail = block_in_place(|| {
        assert_eq!(sorted(all(&mut browser, "/topics/t/messages?from=oldest").0), sorted(by_time.clone()));
        let (found, pages) = all(&mut browser, "/topics/t/messages");
        assert_eq!(sorted(found), sorted(by_time.clone()));
        let newest: Value =
            serde_json::from_str(&page(&mut browser, "/api/v1/topics/t/records?partition=2")).expect("JSON");
        assert_eq!(newest["records"][49]["offset"], 59, "the API also ends before the open transaction");
        let tail = href(&pages[0], "id=\"tail\"").expect("a tail");
        assert_eq!(positions(&page(&mut browser, &tail)), []);
        tail
    });
    open.commit().await.expect("committed");
    block_in_place(|| {
        let newer = until_ok("the tail has the transaction", || match page(&mut browser, &tail) {
            newer if positions(&newer).is_empty() => Err(newer),
            newer => Ok(newer),
        });
        assert_eq!(positions(&newer), (80..130).rev().map(|offset| (2, offset)).collect::<Vec<_>>());
        assert!(newer.contains("data-skipped=\"20\""));
        assert_eq!(positions(&page(&mut browser, &href(&newer, "id=\"tail\"").expect("a tail"))), []);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_crosses_tiers_and_stops_at_its_budget() {
    let broker = Standalone::start(&["--set", "gateway.objects.retention-interval=1s"]).await;
    let client = connect(&broker).await;
    let configs = [("segment.bytes", "1048576"), ("local.retention.ms", "0")];
    client.admin().create_topic("t", 1, &configs).await.expect("created");
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    for n in 0..500 {
        let value = format!("{}{}", "x".repeat(10_000), if n % 100 == 3 { "needle" } else { "" });
        producer.send("t", None, Record::value(value)).await.expect("sent").await.expect("stored");
    }
    block_in_place(|| {
        until("the first segment is only in the bucket", || {
            lines(&broker, &["segment", "list", "t"])[0]["tier"] == "object"
        });
        let mut browser = Browser::new(&http(&broker));
        for order in ["oldest", "newest"] {
            let (found, pages) = all(&mut browser, &format!("/topics/t/messages?q=needle&budget=1&order={order}"));
            assert_eq!(sorted(found), [3, 103, 203, 303, 403].map(|offset| (0, offset)), "{order}");
            let pauses: Vec<_> = pages.iter().filter(|page| page.contains("The budget is used up")).collect();
            assert!(pauses.len() >= 2 && pauses.iter().all(|page| !page.contains("data-running")), "{order}");
            assert!(pages[pages.len() - 1].contains("Search complete: 5 matches in 500 of 500 offsets"), "{order}");
        }
    });
}

fn lines(broker: &Standalone, command: &[&str]) -> Vec<Value> {
    let output = String::from_utf8(broker.ok(&[command, &["--json"]].concat())).expect("UTF-8");
    output.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Sends a form, after checking that it is rejected without its token and from another origin.
fn submit(browser: &mut Browser, path: &str, fields: &[(&str, &str)]) -> super::Answer {
    let token = browser.get("/login").token();
    assert_eq!(browser.send(path, fields).status, 403, "{path}");
    assert_eq!(browser.ask("POST", path, &[("Origin", "http://other.example")], &format!("token={token}")).status, 403);
    let answer = browser.send(path, &[&[("token", token.as_str())], fields].concat());
    assert!(!answer.body.contains("<img src=x"), "{path}");
    answer
}

#[tokio::test(flavor = "multi_thread")]
async fn forms_manage_a_topic() {
    let broker = Standalone::start(&[]).await;
    block_in_place(|| {
        let browser = &mut Browser::new(&http(&broker));
        let configs = || lines(&broker, &["topic", "describe", "t"])[0]["settings"].clone();
        let rejected = submit(browser, "/create-topic", &[("form", "New topic"), ("name", EVIL), ("partitions", "7")]);
        assert!(rejected.status >= 400 && rejected.body.contains("value=\"7\""), "the form keeps its input");
        let fields =
            [("name", "t"), ("partitions", "2"), ("config.retention.ms", "7d"), ("configs", "segment.bytes=2MiB")];
        assert_eq!(submit(browser, "/create-topic", &fields).header("location"), Some("/topics/t"));
        assert_eq!((&configs()["retention.ms"], &configs()["segment.bytes"]), (&json!("604800000"), &json!("2097152")));

        // The page showed an outdated segment.bytes, which the user did not touch.
        let fields = [
            ("config.retention.ms", ""),
            ("was.config.retention.ms", "604800000"),
            ("config.segment.bytes", "4194304"),
            ("was.config.segment.bytes", "4194304"),
        ];
        assert_eq!(submit(browser, "/topics/t/settings", &fields).status, 303);
        assert_eq!((&configs()["retention.ms"], &configs()["segment.bytes"]), (&json!("-1"), &json!("2097152")));
        assert_eq!(submit(browser, "/topics/t/partitions", &[("partitions", "3")]).status, 303);

        let header = format!("{EVIL}\r\n");
        let fields = [
            ("form", "Produce a record"),
            ("key", EVIL),
            ("value", "a\r\nb"),
            ("partition", "2"),
            ("headers", header.as_str()),
        ];
        assert!(submit(browser, "/topics/t/produce", &fields).body.contains("offset 0 of partition 2"));
        assert_eq!(submit(browser, "/topics/t/produce", &[("value", "x"), ("partition", "3")]).status, 400);

        assert_eq!(submit(browser, "/topics/t/delete", &[("confirm", "T")]).status, 400);
        assert_eq!(submit(browser, "/topics/t/delete", &[("confirm", "t")]).status, 303);
        assert!(!browser.get("/topics").body.contains("href=\"/topics/t\""));
        let undelete = href(&browser.get("/deleted-topics").body, "class=\"button small\"").expect("a button");
        assert_eq!(submit(browser, &undelete, &[("as", "restored")]).header("location"), Some("/topics/restored"));
        let record = broker.ok(&["consume", "restored", "--from", "earliest", "--to-end", "--format", "json"]);
        let record: Value = serde_json::from_slice(&record).expect("one record");
        assert_eq!((&record["key"], &record["value"]), (&json!(EVIL), &json!("a\nb")));
        assert_eq!(record["headers"], json!([["<img src", "x onerror=alert(1)>"]]));
        until("the chart has a sample", || browser.get("/topics/restored").body.contains("B/s</strong>"));
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn forms_manage_users_acls_and_quotas() {
    let broker = Standalone::start(&[]).await;
    block_in_place(|| {
        let browser = &mut Browser::new(&http(&broker));
        let fields = [("form", "Create a user"), ("name", EVIL), ("password", "open sesame")];
        assert_eq!(submit(browser, "/users", &fields).status, 303);
        let again = submit(browser, "/users", &fields);
        assert!(again.status == 409 && !again.body.contains("sesame"), "a password is not sent back");
        let user = href(&browser.get("/users").body, "class=\"text\"><a").expect("a link");
        assert_eq!(submit(browser, &user, &[("disabled", "on"), ("groups", "a, b")]).status, 303);
        let listed = &lines(&broker, &["user", "list"])[0];
        assert_eq!((&listed["disabled"], &listed["groups"]), (&json!(true), &json!(["a", "b"])));

        let principal = format!("User:{EVIL}");
        let grant = [("principal", principal.as_str()), ("role", "consumer"), ("topic", "ord*"), ("group", EVIL)];
        assert_eq!(submit(browser, "/acls", &grant[..3]).status, 400, "a consumer needs a group");
        assert_eq!(submit(browser, "/acls", &grant).status, 303);
        let deny = [
            ("permission", "deny"),
            ("type", "topic"),
            ("name", "ord*"),
            ("host", "127.0.0.9"),
            ("operation.read", "on"),
        ];
        assert_eq!(submit(browser, "/acls", &[&grant[..1], &deny].concat()).status, 303);
        let acls = || -> BTreeSet<String> {
            let acl =
                |acl: &Value| format!("{} {} {}", acl["permission"], acl["resource"], acl["host"]).replace('"', "");
            lines(&broker, &["acl", "list"]).iter().map(acl).collect()
        };
        let on_group = format!("allow group:{EVIL} *");
        assert_eq!(acls(), ["allow topic:ord* *", "deny topic:ord* 127.0.0.9", &on_group].map(str::to_owned).into());
        let delete = href(&browser.get("/acls?q=deny").body, "class=\"button small\"").expect("a button");
        assert!(browser.get(&delete).body.contains("2 ACLs"), "the confirmation lists all that it deletes");
        assert_eq!(submit(browser, &delete, &[]).status, 303);
        assert_eq!(acls(), [on_group].into());

        let fields = [("kind", "both"), ("name", ""), ("client", EVIL), ("producer_byte_rate", "1KiB")];
        assert_eq!(submit(browser, "/quotas", &fields).status, 303);
        let quota = href(&browser.get("/quotas").body, "class=\"text\"><a").expect("a link");
        assert_eq!(submit(browser, &quota, &[("consumer_byte_rate", "fast")]).status, 400);
        assert_eq!(submit(browser, &quota, &[("consumer_byte_rate", "5")]).status, 303);
        let expected = json!({ "user": "", "client": EVIL, "producer_byte_rate": 1024.0, "consumer_byte_rate": 5.0 });
        assert_eq!(lines(&broker, &["quota", "list"]), [expected]);
        for path in ["/users", &user, "/acls", "/quotas", &quota] {
            let page = browser.get(path).body;
            assert!(page.contains("&lt;img src=x") && !page.contains("<img src=x"), "{path}");
        }
        assert_eq!(submit(browser, &quota, &[("delete", "on")]).status, 303);
        assert_eq!(submit(browser, &user.replace("/user", "/user/delete"), &[("confirm", "on")]).status, 303);
        assert!(lines(&broker, &["quota", "list"]).is_empty() && lines(&broker, &["user", "list"]).is_empty());
    });
}
