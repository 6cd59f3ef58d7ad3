//! Subscriptions and delayed delivery on real processes: the command line, and the benchmarks' checks at a small size.

use std::time::Duration;

use esker_bench::cluster::Spec;
use esker_bench::queue::{Figure, Rig, delay, faults, keys};
use esker_bench::wait::{until, until_ok};

use crate::recover::documents;
use crate::support::{ESKER, Standalone, refused, with_few_zeros};

fn run(broker: &Standalone, line: &str) -> std::process::Output {
    broker.run(&line.split(' ').collect::<Vec<_>>())
}

fn ok(broker: &Standalone, line: &str) -> String {
    String::from_utf8(broker.ok(&line.split(' ').collect::<Vec<_>>())).expect("text")
}

fn produce(broker: &Standalone, args: &str, lines: &str) {
    let input = broker.folder.path().join("input");
    std::fs::write(&input, lines).expect("written");
    ok(broker, &format!("produce {args} --file {}", input.display()));
}

#[track_caller]
fn check(figures: anyhow::Result<Vec<Figure>>) {
    let figures = figures.expect("the run ends");
    assert!(!figures.iter().any(Figure::is_violation), "{figures:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acks_key_order_and_timers_survive_moves_and_a_killed_leader() {
    let folder = tempfile::tempdir().expect("temporary directory");
    let data = folder.path().to_owned();
    // A session that expires on a busy machine is a crash, after which records can come twice.
    let settings = vec!["metadata.session-ttl=15s".to_owned()];
    let spec = with_few_zeros(Spec { metadata: 1, bookies: 3, gateways: 2, data, esker: ESKER.into(), settings });
    let mut rig = Rig::start(spec).await.expect("a cluster");
    check(faults::moves(&rig, 3).await);
    check(keys::run(&rig, 200, 3, Duration::from_millis(400), 1).await);
    check(faults::crash(&mut rig, 500).await);
    check(delay::burst(&mut rig, 500, Duration::from_millis(300)).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cli_manages_a_subscription_through_a_crash_and_an_undelete() {
    let mut broker = Standalone::start(&["--set", "gateway.groups.lag-max.billing=1s"]).await;
    let input = broker.folder.path().join("input");
    std::fs::write(&input, "a\nb\nc\nd\n").expect("written");
    ok(&broker, "topic create orders");
    ok(&broker, &format!("produce orders --header tag=eu --file {}", input.display()));
    refused(run(&broker, "consume orders --subscription billing"), 1, &["esker subscription create"]);
    refused(run(&broker, "subscription create orders"), 2, &["TOPIC/SUBSCRIPTION"]);
    refused(run(&broker, "subscription create orders/billing --from offset:3"), 1, &["earliest, latest or a time"]);
    refused(run(&broker, "subscription create orders/billing --config esker.mode=any"), 1, &["esker.mode", "failover"]);
    ok(&broker, "subscription create orders/billing --from earliest --mode failover --filter tag=eu");
    refused(run(&broker, "subscription create orders/billing"), 1, &["already exists"]);

    assert_eq!(ok(&broker, "consume orders --subscription billing --max 1"), "a\n");
    assert_eq!(ok(&broker, "consume orders --subscription billing --max 1 --reject invalid"), "b\n");
    until("the dead letter is written", || {
        documents(ok(&broker, "subscription list --json").into_bytes())[0]["backlog"] == 2
    });
    let why = ok(&broker, "subscription why-stuck orders/billing");
    assert!(why.starts_with("orders/0: no-consumer: ") && why.contains("oldest unacked: offset 2"), "{why}");
    until("the condition", || run(&broker, "cluster check").stdout.starts_with(b"subscription-stuck"));
    assert!(broker.metric("esker_subscription_oldest_unacked_seconds") >= Some(1.0));

    ok(&broker, "topic delete orders");
    broker.kill().await;
    broker.restart().await;
    assert_eq!(ok(&broker, "subscription list --json"), "");
    ok(&broker, "topic undelete orders");
    ok(&broker, "subscription skip orders/billing --partition 0 --offset 2");
    assert_eq!(ok(&broker, "subscription redrive orders/billing"), "1 redriven, 0 republished\n");
    let rest = ok(&broker, "consume orders --subscription billing --to-end");
    assert!(["b\nd\n", "d\nb\n"].contains(&rest.as_str()), "{rest}");
    assert_eq!(ok(&broker, "subscription why-stuck orders/billing"), "not stuck: all records are acknowledged\n");
    ok(&broker, "subscription alter orders/billing --reset esker.mode");
    let described = documents(ok(&broker, "subscription describe orders/billing --json").into_bytes());
    assert_eq!((&described[0]["mode"], &described[0]["configs"]["esker.filter"]), (&"shared".into(), &"tag=eu".into()));
    ok(&broker, "subscription delete orders/billing");
    refused(run(&broker, "subscription describe orders/billing"), 1, &["no subscription"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_does_not_reach_a_subscription_on_another_topic() {
    let broker = &Standalone::start(&[]).await;
    for line in
        ["topic create orders", "topic create parcels", "topic create mail", "subscription create orders/billing"]
    {
        ok(broker, line);
    }
    for flag in ["--filter tag=de", "--mode key", "--config errors.deadletterqueue.topic.name="] {
        refused(run(broker, &format!("subscription create parcels/billing {flag}")), 1, &["orders/billing"]);
    }
    ok(broker, "subscription create parcels/billing --mode shared");
    refused(run(broker, "subscription alter parcels/billing --filter tag=de"), 1, &["orders/billing", "--all-topics"]);
    produce(broker, "orders", "a\n");
    assert_eq!(ok(broker, "consume orders --subscription billing --to-end"), "a\n");

    ok(broker, "subscription alter parcels/billing --filter tag=de --all-topics");
    refused(run(broker, "subscription create mail/billing"), 1, &["esker.filter", "parcels/billing"]);
    ok(broker, "subscription create mail/billing --filter tag=de");
    ok(broker, "subscription delete orders/billing");
    ok(broker, "subscription delete parcels/billing");
    produce(broker, "mail", "b\nc\n");
    assert_eq!(ok(broker, "consume mail --subscription billing --to-end"), "");
    until("they are counted", || broker.metric("esker_subscription_filtered_records_total") == Some(2.0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redrive_does_not_take_a_recreated_topic_for_the_original() {
    let broker = &Standalone::start(&[]).await;
    ok(broker, "topic create t --partitions 2");
    ok(broker, "subscription create t/w");
    produce(broker, "t --partition 0", "old\n");
    produce(broker, "t --partition 1", "old\n");
    ok(broker, "consume t --subscription w --to-end --reject bug");
    for line in ["topic delete t", "topic create t", "subscription create t/w"] {
        ok(broker, line);
    }
    produce(broker, "t", "new\n");
    let read = || ok(broker, "consume t --subscription w --to-end");
    assert_eq!(read(), "new\n");
    assert_eq!((run(broker, "subscription redrive t/w").status.code(), read()), (Some(1), String::new()));
    assert_eq!(ok(broker, "subscription redrive t/w --republish"), "0 redriven, 2 republished\n");
    assert_eq!(read(), "old\nold\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_timers_hold_back_retention_and_report_it_on_a_full_disk() {
    let sets = [
        "--set=gateway.retention.interval=1s",
        // Its first journal files fill more than 1 % of this, whatever the size of the disk.
        "--set=bookie.disk.budget=3GiB",
        "--set=gateway.objects.evict-from=1",
        "--set=gateway.objects.evict-to=1",
    ];
    let broker = &Standalone::start(&sets).await;
    ok(broker, "topic create out");
    ok(broker, "topic create later --config esker.forward.to=out --config esker.offload=false --config retention.ms=1");
    refused(run(broker, "subscription delete later/__esker_timers"), 1, &["remove esker.forward.to"]);
    ok(broker, "topic alter later --config esker.forward.to=");
    produce(broker, "later --header esker.delay.ms=86400000", "pending\n");
    until("the condition", || String::from_utf8_lossy(&run(broker, "cluster check").stdout).contains("retention-held"));
    assert_eq!(ok(broker, "consume later --from earliest --to-end"), "pending\n");
    ok(broker, "subscription delete later/__esker_timers");
    until("retention runs", || ok(broker, "topic describe later --json").contains(r#""log_start":1"#));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redrive_finds_an_original_that_was_undeleted() {
    let broker = &Standalone::start(&[]).await;
    ok(broker, "topic create t");
    ok(broker, "subscription create t/w");
    produce(broker, "t", "a\n");
    ok(broker, "consume t --subscription w --to-end --reject bug");
    ok(broker, "topic delete-records t --partition 0 --before 1");
    assert_eq!(run(broker, "subscription redrive t/w").status.code(), Some(1));
    ok(broker, "topic undelete-records t");
    until("the record is back", || run(broker, "consume t --from earliest --to-end").stdout == b"a\n");
    assert_eq!(ok(broker, "subscription redrive t/w"), "1 redriven, 0 republished\n");
    assert_eq!(ok(broker, "consume t --subscription w --to-end"), "a\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_is_reset_by_its_own_command() {
    let broker = &Standalone::start(&[]).await;
    ok(broker, "topic create t --partitions 2");
    ok(broker, "subscription create t/w");
    produce(broker, "t --partition 0", "a\nb\nc\n");
    produce(broker, "t --partition 1", "d\n");
    refused(run(broker, "subscription skip t/w --partition 0 --offset 2"), 1, &["esker subscription reset"]);
    refused(run(broker, "group reset-offsets w --to latest --topic t"), 1, &["esker subscription reset t/w"]);
    refused(run(broker, "subscription reset t/w --to latest --partition 0 --partition 2"), 1, &["t/2"]);
    assert_eq!(ok(broker, "group list --json"), "");
    for (to, backlog) in
        [("latest --dry-run", 4), ("latest", 0), ("time:-1h", 4), ("offset:2 --partition 0", 2), ("offset:2", 1)]
    {
        ok(broker, &format!("subscription reset t/w --to {to}"));
        assert_eq!(documents(ok(broker, "subscription list --json").into_bytes())[0]["backlog"], backlog, "{to}");
    }
    assert_eq!(ok(broker, "consume t --subscription w --to-end"), "c\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_are_counted_per_subscription_until_they_are_redriven() {
    let broker = &Standalone::start(&[]).await;
    let count = |name: &str| {
        until_ok("a complete count", || {
            let described =
                documents(ok(broker, &format!("subscription describe t/{name} --json")).into_bytes()).remove(0);
            described["dead_letters"]
                .as_u64()
                .filter(|_| described["dead_letters_complete"] == true)
                .ok_or(described.to_string())
        })
    };
    ok(broker, "topic create t");
    produce(broker, "t", "a\nb\nc\n");
    for name in ["v", "w"] {
        ok(broker, &format!("subscription create t/{name} --from earliest"));
        assert_eq!(count(name), 0);
        ok(broker, &format!("consume t --subscription {name} --to-end --reject bug"));
    }
    ok(broker, "topic delete-records t --partition 0 --before 1");
    assert_eq!(run(broker, "subscription redrive t/w").status.code(), Some(1));
    assert_eq!((count("v"), count("w")), (3, 1));
    let listed =
        ["subscription list", "subscription list --internal"].map(|line| ok(broker, line).contains(".redrive."));
    assert_eq!(listed, [false, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_timers_and_dead_letters_raise_a_condition_until_they_move() {
    let broker = &Standalone::start(&["--set=gateway.stall-timeout=1s"]).await;
    ok(broker, "topic create out");
    ok(broker, "topic create later --config esker.forward.to=out");
    ok(broker, "topic delete out");
    produce(broker, "later --header esker.deliver.at=1798330857", "due\n");
    ok(broker, "topic create dead");
    ok(broker, "topic create t");
    ok(broker, "subscription create t/w --config errors.deadletterqueue.topic.name=dead");
    produce(broker, "t", "a\n");
    ok(broker, "consume t --subscription w --max 1 --reject bug");
    let stalled = |work: &str, cause: &str| {
        let conditions = String::from_utf8(run(broker, "cluster check").stdout).expect("text");
        conditions
            .lines()
            .any(|line| line.starts_with("forwarding-stalled") && line.contains(work) && line.contains(cause))
    };
    until("timers stall", || stalled("due timers of later/__esker_timers", "\"out\": it does not exist"));
    until("dead letters stall", || stalled("dead letters of t/w", "errors.deadletterqueue.group.enable=true"));
    ok(broker, "topic create out");
    ok(broker, "topic alter dead --config errors.deadletterqueue.group.enable=true");
    until("both clear", || !stalled("", ""));
    assert_eq!(
        ok(broker, "consume out --from earliest --to-end") + &ok(broker, "consume dead --from earliest --to-end"),
        "due\na\n"
    );
    assert_eq!(broker.metric("esker_subscription_timers_in_seconds_total"), Some(1.0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reset_replays_300_partitions_from_the_bucket() {
    let broker = &Standalone::start(&["--set=gateway.tail-cache=0"]).await;
    ok(broker, "topic create t --partitions 300 --config local.retention.ms=0");
    // The newest closed segment stays on bookies.
    for half in [0..450, 450..900] {
        produce(broker, "t --key-delimiter :", &half.map(|n| format!("{}:{n}\n", n % 450)).collect::<String>());
        ok(broker, "cluster flush");
    }
    ok(broker, "subscription create t/w");
    until("only the bucket has the first half", || {
        let segments = documents(ok(broker, "segment list t --json").into_bytes());
        segments.iter().all(|segment| segment["tier"] == "object" || segment["base_offset"] != 0)
    });
    ok(broker, "subscription reset t/w --to earliest");
    assert_eq!(documents(ok(broker, "subscription list --json").into_bytes())[0]["backlog"], 900);
    let received = ok(broker, "consume t --subscription w --to-end");
    let received: std::collections::BTreeSet<u32> = received.lines().flat_map(str::parse).collect();
    assert!(received.into_iter().eq(0..900));
}
