//! The bucket and the metadata disagree: a volume snapshot, a missing claim, missing manifests.

use std::fs;
use std::time::{Duration, SystemTime};

use esker_types::ObjectKey;

use super::*;

/// With the default grace periods and intervals.
async fn broker(folder: TempDir, bucket: &TempDir) -> Standalone {
    Standalone::open(folder, &["--object-store", &url(bucket)]).await
}

fn flush(broker: &Standalone, numbers: Range<u32>) {
    produce(broker, "t", numbers);
    broker.ok(&["cluster", "flush"]);
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("starts").success());
}

fn has(broker: &Standalone, condition: &str) -> bool {
    text(broker.run(&["cluster", "check", "--json"]).stdout).contains(condition)
}

/// A bucket with 30 records, and a snapshot of the volume with the first 10 of them.
async fn snapshot() -> (TempDir, TempDir) {
    let (bucket, image) = (temporary(), temporary());
    let mut original = broker(temporary(), &bucket).await;
    original.ok(&["topic", "create", "t"]);
    flush(&original, 0..10);
    original.stop().await;
    copy(&original.data(), image.path());
    original.restart().await;
    flush(&original, 10..30);
    original.stop().await;
    (bucket, image)
}

/// Returns the directory that has the backups now.
fn hide_backups(bucket: &TempDir) -> TempDir {
    let hidden = temporary();
    for name in ["metadata", "points"] {
        fs::rename(bucket.path().join(name), hidden.path().join(name)).expect("moved");
    }
    hidden
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_does_not_start_from_an_old_snapshot() {
    let (bucket, image) = snapshot().await;
    let (before, data, any) = (names(bucket.path()), image.path().join("data").display().to_string(), "127.0.0.1:0");
    for _ in 0..2 {
        let mut command = tokio::process::Command::new(ESKER);
        command.args(["standalone", "--data", &data, "--object-store", &url(&bucket)]);
        command.args(["--quic", any, "--kafka", any, "--http", any]).kill_on_drop(true);
        let output =
            tokio::time::timeout(Duration::from_secs(60), command.output()).await.expect("exits").expect("starts");
        let said = text(output.stderr);
        assert!(!output.status.success() && said.contains("esker recover"), "{said}");
    }
    assert_eq!(names(bucket.path()), before);
    let folder = temporary();
    ok(recover(&bucket, &folder, &["--give-up-bookies", "--take-over"]), &["recover"]);
    assert_eq!(consume(&broker(folder, &bucket).await, "t"), lines(0..30));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_broker_halts_when_it_finds_a_backup_of_another_history() {
    let (bucket, image) = snapshot().await;
    let hidden = hide_backups(&bucket);
    let stale = broker(image, &bucket).await;
    produce(&stale, "t", 100..101);
    until("the broker has found the backups", || {
        let _ = fs::remove_dir_all(bucket.path().join("metadata"));
        copy(&hidden.path().join("metadata"), bucket.path());
        // A change of topics causes a backup.
        stale.run(&["topic", "create", "u"]);
        stale.run(&["topic", "delete", "u", "--purge"]);
        has(&stale, "bucket-ahead")
    });
    let input = stale.folder.path().join("input").display().to_string();
    let send = || stale.run(&["produce", "t", "--file", &input]);
    until("produce requests are rejected", || text(send().stderr).contains("esker recover"));
    for command in [&["topic", "delete", "t", "--purge"][..], &["bucket", "sweep"], &["cluster", "reclaim-bucket"]] {
        refused(stale.run(command), 1, &["esker recover"]);
    }
    fs::remove_dir_all(bucket.path().join("metadata")).expect("removed");
    stale.ok(&["cluster", "reclaim-bucket"]);
    until("the broker continues", || send().status.success() && !has(&stale, "bucket-ahead"));
    stale.ok(&["cluster", "flush"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_undetected_rollback_newer_objects_are_neither_overwritten_nor_swept_nor_dropped() {
    let (bucket, image) = snapshot().await;
    hide_backups(&bucket);
    let mut before = names(bucket.path());
    before.retain(|key, _| key.parse::<ObjectKey>().is_ok());
    let mut stale = broker(image, &bucket).await;
    flush(&stale, 100..105);
    for key in before.keys() {
        let old = SystemTime::now() - Duration::from_secs(2 * 86_400);
        fs::File::open(bucket.path().join(key)).and_then(|file| file.set_modified(old)).expect("dated");
    }
    stale.ok(&["bucket", "sweep"]);
    let after = names(bucket.path());
    assert!(before.iter().all(|(key, hash)| after.get(key) == Some(hash)), "{before:?} {after:?}");
    until("the condition begins", || has(&stale, "unexplained-objects"));
    let listed = documents(stale.ok(&["bucket", "unexplained", "--json"]));
    assert!(listed.len() == 1 && listed[0]["contents"] == "offsets 10..30 of t/0", "{listed:?}");
    let key = listed[0]["key"].as_str().expect("a key");

    let (twin, folder) = (temporary(), temporary());
    stale.stop().await;
    copy(&bucket.path().join("."), twin.path());
    let output = recover(&twin, &folder, &["--give-up-bookies", "--take-over"]);
    let said = text(output.stderr);
    assert!(!output.status.success() && said.contains(key) && said.contains("--accept-loss"), "{said}");
    assert!(!twin.path().join("claims/1").exists());
    ok(recover(&twin, &folder, &["--give-up-bookies", "--take-over", "--accept-loss"]), &["recover"]);
    assert_eq!(consume(&broker(folder, &twin).await, "t"), lines(0..10) + &lines(100..105));

    stale.restart().await;
    let in_use = before.keys().find(|other| *other != key).expect("the first segment");
    refused(stale.run(&["bucket", "unexplained", "--delete", in_use]), 1, &["not deleted"]);
    stale.ok(&["bucket", "unexplained", "--delete", key]);
    assert!(bucket.path().join(in_use).exists() && !bucket.path().join(key).exists());
    until("the condition ends", || !has(&stale, "unexplained-objects"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_without_the_claim_is_not_written_until_it_is_reclaimed() {
    let bucket = temporary();
    let mut broker = broker(temporary(), &bucket).await;
    broker.ok(&["topic", "create", "t"]);
    flush(&broker, 0..10);
    broker.stop().await;
    fs::remove_dir_all(bucket.path().join("claims")).expect("removed");
    let before = names(bucket.path());
    broker.restart().await;
    produce(&broker, "t", 10..20);
    until("the condition begins", || has(&broker, "bucket-unclaimed"));
    for command in [&["bucket", "sweep"][..], &["bucket", "declare-lost", "t/0", "--yes"]] {
        refused(broker.run(command), 1, &["reclaim-bucket"]);
    }
    assert_eq!(names(bucket.path()), before);
    broker.ok(&["cluster", "reclaim-bucket"]);
    flush(&broker, 20..30);
    until("the condition ends", || !has(&broker, "bucket-unclaimed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn manifests_are_rebuilt_from_shared_and_compacted_objects() {
    let bucket = temporary();
    let shares = ["--set", "gateway.objects.share-wait=1h", "--set", "gateway.objects.fold-segments=1"];
    let mut broker = Standalone::open(temporary(), &[&["--object-store", &url(&bucket)], &shares[..]].concat()).await;
    for topic in ["other", "t"] {
        broker.ok(&["topic", "create", topic, "--config", "local.retention.ms=0"]);
    }
    broker.ok(&[
        "topic",
        "create",
        "table",
        "--config",
        "cleanup.policy=compact",
        "--config",
        "max.compaction.lag.ms=100",
    ]);
    for from in [0, 10, 20] {
        ["other", "table"].iter().for_each(|topic| produce(&broker, topic, from..from + 10));
        flush(&broker, from..from + 10);
    }
    until("the table is compacted", || consume(&broker, "table") == lines(25..30));
    broker.stop().await;
    let keys = history(bucket.path());
    assert!(keys.iter().any(|key| key.parse::<ObjectKey>().is_ok_and(|key| key.shared)), "{keys:?}");
    for page in keys.iter().filter(|key| key.parse::<PageKey>().is_ok()) {
        fs::remove_file(bucket.path().join(page)).expect("removed");
    }
    let _ = fs::remove_dir_all(broker.data().join("cache"));
    broker.restart().await;
    assert_eq!((consume(&broker, "t"), consume(&broker, "table")), (lines(0..30), lines(25..30)));
    assert!(broker.log().contains("rebuilt an unreadable manifest"));
}
