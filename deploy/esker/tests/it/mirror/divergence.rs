//! Sources that lose records.

use std::path::Path;

use esker_client::Compression;

use super::{Side, await_metric, offsets, produce};

fn copy_directory(from: &Path, to: &Path) {
    let copied = std::process::Command::new("cp").args(["-a", "--sparse=always"]).args([from, to]).status();
    assert!(copied.expect("cp starts").success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_rewritten_or_recreated_source_stops_only_its_partitions() {
    let (mut source, mut target) = tokio::join!(Side::start(&[]), Side::start(&[]));
    let topics = ["healthy", "recreated", "rewritten", "truncated"];
    let old = source.client().await;
    for topic in topics {
        source.ok(&["topic", "create", topic]);
        produce(&old, topic, 0, Compression::None, &["a"]).await;
    }
    old.close().await;
    source.broker.stop().await;
    let (data, snapshot) = (source.broker.data(), source.broker.folder.path().join("snapshot"));
    copy_directory(&data, &snapshot);
    source.broker.restart().await;
    let old = source.client().await;
    for topic in ["rewritten", "truncated"] {
        produce(&old, topic, 0, Compression::None, &["b", "c"]).await;
    }
    let file = &source.as_source("");
    let mut mirror = target.mirror(file).await;
    target.caught_up(file);
    mirror.stop().await.expect("stops by itself");

    old.close().await;
    source.broker.stop().await;
    std::fs::remove_dir_all(&data).expect("removed");
    std::fs::rename(&snapshot, &data).expect("renamed");
    source.broker.restart().await;
    let old = source.client().await;
    produce(&old, "rewritten", 0, Compression::None, &["x", "y", "z"]).await;
    produce(&old, "healthy", 0, Compression::None, &["b"]).await;
    source.ok(&["topic", "delete", "recreated", "--purge"]);
    source.ok(&["topic", "create", "recreated"]);
    produce(&old, "recreated", 0, Compression::None, &["a", "b"]).await;

    let mut mirror = target.mirror(file).await;
    await_metric(&mirror, "esker_mirror_partitions{state=\"stopped\"} 3");
    for reason in ["was recreated at the source", "another record at offset 2", "truncated to offset 1"] {
        target.eventually(&["mirror", "status"], reason);
    }
    target.fails(&["mirror", "status", file], &["stopped in 3 partitions"]);
    await_metric(&mirror, "esker_mirror_copied_records_total 1");
    let new = target.client().await;
    for (topic, count) in topics.into_iter().zip([2, 1, 3, 3]) {
        assert_eq!(offsets(&new, topic).await.len(), count, "{topic}");
    }
    target.fails(&["mirror", "verify", file, "rewritten"], &["offset 1 have different keys"]);
    target.fails(&["mirror", "promote", file, "rewritten", "--producers-stopped"], &["has stopped", "diverged"]);

    // The evidence expires, in one topic at the source and in the other on the target. Then mirror and target restart.
    target.eventually(&["topic", "describe", "rewritten"], "(diverged partitions: 0)");
    target.eventually(&["topic", "describe", "truncated"], "(diverged partitions: 0)");
    mirror.stop().await.expect("stops by itself");
    old.admin().delete_records("rewritten", 0, Some(3)).await.expect("deleted");
    produce(&old, "truncated", 0, Compression::None, &["x", "y", "z"]).await;
    new.admin().delete_records("truncated", 0, Some(3)).await.expect("deleted");
    new.close().await;
    target.broker.stop().await;
    target.broker.restart().await;
    target.fails(&["mirror", "status"], &["rewritten/0: the source has diverged", "truncated/0: the source has"]);
    target.fails(&["mirror", "promote", file, "rewritten", "--producers-stopped"], &["has stopped", "diverged"]);
    let mut mirror = target.mirror(file).await;
    await_metric(&mirror, "esker_mirror_partitions{state=\"stopped\"} 3");
    await_metric(&mirror, "esker_mirror_lag_records{topic=\"rewritten\"} 1");
    await_metric(&mirror, "esker_mirror_seconds_left -1");
    await_metric(&mirror, "esker_mirror_copied_records_total 0");
    target.fails(&["mirror", "failover", "rewritten"], &["rewritten is not being copied"]);
    mirror.stop().await.expect("stops by itself");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_keeps_what_the_source_deletes_and_reports_what_it_missed() {
    let (source, target) = tokio::join!(Side::start(&[]), Side::start(&[]));
    let (old, new) = (source.client().await, target.client().await);
    source.ok(&["topic", "create", "log", "--config", "retention.ms=3600000"]);
    produce(&old, "log", 0, Compression::None, &["a", "b", "c"]).await;
    old.admin().delete_records("log", 0, Some(1)).await.expect("deleted");
    let file = &source.as_source("keep-history = true\nprefix = 'archive.'");
    let mut mirror = target.mirror(file).await;
    target.caught_up(file);
    mirror.stop().await.expect("stops by itself");

    produce(&old, "log", 0, Compression::None, &["d", "e", "f"]).await;
    old.admin().delete_records("log", 0, Some(5)).await.expect("deleted");
    let mirror = target.mirror(file).await;
    target.caught_up(file);
    assert_eq!(offsets(&new, "archive.log").await, [1, 2, 5]);
    await_metric(&mirror, "esker_mirror_skipped_offsets_total 2");
    let settings = new.admin().describe_topic("archive.log").await.expect("described").settings;
    assert!(settings.iter().any(|setting| setting.key == "retention.ms" && setting.value == "-1"));
    target.ok(&["mirror", "verify", file]);
}
