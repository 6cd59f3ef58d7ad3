//! A migration from the first check to the way back.

use esker_client::native::{CommittedOffset, FilterAcls, MirrorChange, MirrorState};
use esker_client::{Client, Compression, Record, TransactionConfig};

use super::{Side, await_metric, json_lines, offsets, produce, records};

const SCRAM_OVER_TLS: [&str; 3] = ["cert=TLS/gateway.pem", "key=TLS/gateway.key", r#"login=["scram-sha-512"]"#];

/// Two interleaved transactions in partition 0, of which the first aborts.
async fn interleave(client: &Client, topic: &str) {
    let mut first = client.transactional_producer("first", TransactionConfig::default()).await.expect("created");
    let mut second = client.transactional_producer("second", TransactionConfig::default()).await.expect("created");
    let (aborted, committed) = (first.begin().await.expect("begun"), second.begin().await.expect("begun"));
    for (transaction, value) in [(&aborted, "aborted"), (&committed, "committed"), (&aborted, "aborted")] {
        transaction.send(topic, Some(0), Record::value(value)).await.expect("sent").await.expect("acknowledged");
    }
    aborted.abort().await.expect("aborted");
    committed.commit().await.expect("committed");
    let admin = client.admin();
    // The markers follow the responses.
    while admin.describe_mirror(topic, 0).await.is_ok_and(|log| log.end < 5) {
        tokio::task::yield_now().await;
    }
}

async fn commit(client: &Client, group: &str, topic: &str, offset: i64) {
    let offset =
        CommittedOffset { topic: topic.to_owned(), partition: 0, offset, leader_epoch: -1, metadata: "m".to_owned() };
    client.admin().reset_offsets(group, vec![offset]).await.expect("committed");
}

async fn committed(client: &Client, group: &str) -> Vec<(i64, String)> {
    let described = client.admin().describe_group(group).await.expect("described");
    described.offsets.into_iter().map(|found| (found.offset, found.metadata)).collect()
}

async fn acl_count(client: &Client) -> usize {
    client.admin().list_acls(&FilterAcls::default()).await.expect("listed").len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_moves_in_with_its_offsets_and_can_move_back() {
    let (source, target) = tokio::join!(Side::start(&SCRAM_OVER_TLS), Side::start(&[]));
    let (old, new) = (source.client().await, target.client().await);
    source.ok(&[
        "user",
        "set",
        "mirror",
        "--admin",
        "true",
        "--new-password-file",
        &source.file("password", "a long password"),
    ]);
    source.ok(&["topic", "create", "orders", "--partitions", "2", "--config", "retention.ms=86400000"]);
    source.ok(&["topic", "create", "prices", "--config", "cleanup.policy=compact"]);
    source.ok(&["topic", "create", "scratch"]);
    source.ok(&["acl", "allow", "User:shop", "write", "topic:orders"]);
    source.ok(&["quota", "set", "--for-user", "shop", "producer_byte_rate=1000000"]);
    target.ok(&["acl", "allow", "User:stale", "read", "topic:orders"]);
    interleave(&old, "orders").await;
    for compression in Compression::ALL {
        produce(&old, "orders", 1, compression, &["a", "b"]).await;
    }
    old.admin().delete_records("orders", 1, Some(3)).await.expect("deleted");
    produce(&old, "prices", 0, Compression::None, &["a", "b", "a"]).await;
    commit(&old, "billing", "prices", 2).await;

    let properties = format!(
        "\u{feff}security.protocol=SASL_SSL\r\nsasl.mechanism=SCRAM-SHA-512\r\nssl.truststore.type=PEM\r\n\
         ssl.truststore.location={}\r\nsasl.jaas.config=ScramLoginModule required \\\r\n username=\"mirror\" \\\r\n \
         password=\"a long password\";\r\n",
        source.broker.ca().display()
    );
    source.file("client.properties", &properties);
    let file = &source.as_source("properties = 'client.properties'\nexclude = ['scratch']\nacls = 'exact'");
    let report = target.ok(&["mirror", "check", file]);
    assert!(report.contains("2 topics with 3 partitions") && report.contains("promote can fence"), "{report}");
    assert!(report.contains("`esker user set`: mirror"), "{report}");
    assert!(new.admin().list_topics(false).await.expect("listed").is_empty(), "check changes nothing");

    let mut mirror = target.mirror(file).await;
    target.caught_up(file);
    for (topic, partition, uncommitted) in
        [("orders", 0, false), ("orders", 0, true), ("orders", 1, false), ("prices", 0, false)]
    {
        assert_eq!(
            records(&new, topic, partition, uncommitted).await,
            records(&old, topic, partition, uncommitted).await
        );
    }
    assert_eq!(offsets(&new, "orders").await, [1]);
    let verified = json_lines(&target.ok(&["mirror", "verify", file, "--json"]));
    assert_eq!(verified.iter().map(|line| line["records"].as_u64()).collect::<Vec<_>>(), [Some(1), Some(7), Some(3)]);
    await_metric(&mirror, "esker_mirror_copied_records_total 13");
    target.eventually(&["topic", "describe", "orders"], "86400000");
    target.eventually(&["acl", "list"], "User:shop");
    target.eventually(&["quota", "list"], "shop");
    target.eventually(&["group", "list"], "billing");
    esker_bench::wait::until("the surplus ACL is deleted", || !target.ok(&["acl", "list"]).contains("User:stale"));

    // The mirror follows changes, and a rewind of a group.
    source.ok(&["topic", "alter", "orders", "--partitions", "3", "--config", "retention.ms=777777777"]);
    produce(&old, "orders", 2, Compression::None, &["c"]).await;
    commit(&old, "billing", "prices", 1).await;
    target.ok(&["mirror", "move-group", file, "billing"]);
    assert_eq!(committed(&new, "billing").await, [(1, "m".to_owned())]);
    target.eventually(&["topic", "describe", "orders"], "777777777");
    target.caught_up(file);

    let plan = target.ok(&["mirror", "promote", file, "*", "--dry-run"]);
    assert!(plan.contains("deny User:* Write on topic orders") && plan.contains("would promote prices"), "{plan}");
    assert_eq!(acl_count(&old).await, 1);
    target.fails(&["mirror", "back", file, "prices"], &["is not promoted"]);
    let promoted = json_lines(&target.ok(&["mirror", "promote", file, "*", "--json"]));
    assert_eq!(promoted.iter().map(|line| line["mirrored_to"].to_string()).collect::<Vec<_>>(), ["[5,10,1]", "[3]"]);
    assert_eq!((acl_count(&old).await, acl_count(&new).await), (5, 1), "the fence is not copied");
    assert!(target.ok(&["mirror", "promote", file, "*"]).contains("promoted already"));

    // A superuser passes the fence. That is reported, and such a topic cannot move back.
    produce(&old, "orders", 2, Compression::None, &["late"]).await;
    produce(&new, "orders", 2, Compression::None, &["new"]).await;
    await_metric(&mirror, "esker_mirror_source_records_after_promotion{topic=\"orders\"} 1");
    target.fails(&["mirror", "back", file, "orders"], &["orders/2", "produced there after the promotion"]);
    mirror.stop().await.expect("stops by itself");

    produce(&new, "prices", 0, Compression::Zstd, &["c", "d"]).await;
    commit(&new, "billing", "prices", 4).await;
    let plan = target.ok(&["mirror", "back", file, "prices", "--finish", "--dry-run"]);
    assert!(
        plan.contains("would copy 2 offsets of prices") && plan.contains("would commit 1 offset of group billing"),
        "{plan}"
    );
    assert_eq!((acl_count(&old).await, offsets(&old, "prices").await.len()), (5, 3));
    target.ok(&["mirror", "back", file, "prices", "--finish"]);
    assert_eq!(records(&old, "prices", 0, false).await, records(&new, "prices", 0, false).await);
    assert_eq!((acl_count(&old).await, committed(&old, "billing").await), (3, vec![(4, "m".to_owned())]));
    target.fails(&["mirror", "promote", file, "prices"], &["is read-only"]);
    assert!(target.ok(&["mirror", "failover", "prices", "--yes"]).contains("prices is promoted"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_takes_over_and_the_old_primary_follows_it() {
    let (primary, standby) = tokio::join!(Side::start(&[]), Side::start(&[]));
    let (old, new) = (primary.client().await, standby.client().await);
    for topic in ["clean", "lagging"] {
        primary.ok(&["topic", "create", topic]);
        produce(&old, topic, 0, Compression::None, &["a", "b"]).await;
    }
    commit(&old, "billing", "clean", 1).await;
    let file = &primary.as_source("");
    standby.fails(&["mirror", "status", file, "--wait", "4m", "--set", "topics=typo"], &["no topic of the source"]);
    let mut mirror = standby.mirror(file).await;
    standby.caught_up(file);
    standby.fails(&["mirror", "promote", file, "*"], &["--producers-stopped"]);
    let interrupted = MirrorChange::new("clean", &[], MirrorState::Following, MirrorState::Promoting);
    new.admin().set_mirror(vec![interrupted]).await.expect("promoting");
    standby.fails(&["mirror", "promote", file, "*"], &["--producers-stopped", "the promotion is unfinished"]);
    standby.ok(&["mirror", "promote", file, "*", "--cancel"]);
    assert!(json_lines(&standby.ok(&["mirror", "status", "--json"])).iter().all(|line| line["state"] == "following"));
    standby.fails(&["mirror", "promote", file, "typo"], &["no mirror topic matches"]);
    mirror.stop().await.expect("stops by itself");
    produce(&old, "lagging", 0, Compression::None, &["lost"]).await;
    let status = json_lines(&standby.ok(&["mirror", "status", file, "--json"]));
    assert_eq!(status.iter().map(|line| line["lag_records"].as_i64()).collect::<Vec<_>>(), [Some(0), Some(1)]);
    primary.ok(&["topic", "create", "clean-too"]);
    standby.fails(
        &["mirror", "promote", file, "clean*", "--producers-stopped"],
        &["clean-too matches, but has no mirror"],
    );

    standby.fails(&["mirror", "failover", "*"], &["LAST KNOWN LAG", "--yes"]);
    standby.ok(&["mirror", "failover", "*", "--yes"]);
    for topic in ["clean", "lagging"] {
        produce(&new, topic, 0, Compression::None, &["c", "d"]).await;
    }
    let reverse = &standby.as_source("topics = ['clean', 'lagging']");
    primary.fails(&["mirror", "check", reverse], &["BLOCKER", "clean, lagging"]);
    primary.fails(&["mirror", "adopt", reverse, "lagging"], &["another record at offset 2"]);
    primary.ok(&["mirror", "adopt", reverse, "clean"]);
    let reverse = &standby.as_source("topics = ['clean']");
    let _mirror = primary.mirror(reverse).await;
    primary.caught_up(reverse);
    assert_eq!(records(&old, "clean", 0, false).await, records(&new, "clean", 0, false).await);

    // The old primary has the group's own commit, which is out of date by now.
    commit(&new, "billing", "clean", 4).await;
    primary
        .fails(&["mirror", "move-group", reverse, "billing"], &["behind those at the source", "group delete billing"]);
    primary.ok(&["group", "delete", "billing"]);
    primary.ok(&["mirror", "move-group", reverse, "billing"]);
    assert_eq!(committed(&old, "billing").await, [(4, "m".to_owned())]);
}

#[tokio::test(flavor = "multi_thread")]
async fn back_rejects_a_late_marker_in_the_place_of_a_tombstone() {
    let (source, target) = tokio::join!(Side::start(&[]), Side::start(&[]));
    let (old, new) = (source.client().await, target.client().await);
    source.ok(&["topic", "create", "prices", "--config", "cleanup.policy=compact"]);
    produce(&old, "prices", 0, Compression::None, &["a", "b"]).await;
    let file = &source.as_source("");
    let _mirror = target.mirror(file).await;
    target.caught_up(file);
    target.ok(&["mirror", "promote", file, "prices", "--producers-stopped"]);

    // The source gets an aborted record at offset 2, and its marker at 3.
    let mut late = old.transactional_producer("late", TransactionConfig::default()).await.expect("created");
    let open = late.begin().await.expect("begun");
    open.send("prices", Some(0), Record::key_value("x", "x")).await.expect("sent").await.expect("acknowledged");
    open.abort().await.expect("aborted");
    while old.admin().describe_mirror("prices", 0).await.is_ok_and(|log| log.last_stable < 4) {
        tokio::task::yield_now().await;
    }
    let producer = new.producer(esker_client::ProducerConfig::default()).expect("valid");
    let tombstone = Record { key: Some("b".into()), ..Record::default() };
    for record in [Record::key_value("a", "1"), tombstone, Record::key_value("a", "2")] {
        producer.send("prices", Some(0), record).await.expect("sent").await.expect("acknowledged");
    }
    target.fails(&["mirror", "back", file, "prices", "--dry-run"], &["transaction marker at offset 3"]);
}
