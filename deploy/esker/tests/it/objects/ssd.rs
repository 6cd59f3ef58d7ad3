//! The SSD cache of `standalone`, with default settings.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use esker_bench::wait::{until, until_some};
use esker_s3stub::Stub;

use super::{RUN, consume, create, noise, produce_segments, settle};
use crate::support::{Standalone, get};

/// Blocks, footers and manifest pages that came from the bucket since the start.
fn fetched(broker: &Standalone) -> u64 {
    let metrics = get(&broker.address("http"), "/metrics").expect("metrics");
    let lines =
        metrics.lines().filter(|line| line.starts_with("esker_cache_blocks_total") && line.contains("\"store\""));
    lines.map(|line| line.rsplit(' ').next().and_then(|count| count.parse::<u64>().ok()).expect("a count")).sum()
}

fn allocated(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| allocated(&entry.path())).sum(),
        Err(_) => path.metadata().expect("exists").blocks() * 512,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cache_takes_no_space_at_first_and_is_warm_after_a_restart() {
    let stub = Stub::start("b").await.expect("a port");
    let mut broker =
        Standalone::start(&["--object-store", &stub.url("p"), "--set", "gateway.objects.share-below=0"]).await;
    assert_eq!(allocated(&broker.data().join("cache")), 0);
    create(&broker, "t", &["segment.bytes=1048576", "local.retention.ms=0"]);
    let input = noise(1, 3 * RUN);
    produce_segments(&broker, "t", &input, RUN);
    let mut counts = Vec::new();
    // The first restart closes the open segment; the second leaves the segments as they are.
    for _ in 0..2 {
        broker.stop().await;
        broker.restart().await;
        assert!(consume(&broker, "t") == input);
        settle(&broker, "t");
        assert!(consume(&broker, "t") == input);
        counts.push(fetched(&broker));
    }
    assert!(counts[0] > 0 && counts[1] == 0, "{counts:?} blocks from the bucket");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_cache_is_reported_and_recovers_without_a_restart() {
    let stub = Stub::start("b").await.expect("a port");
    let folder = tempfile::tempdir().expect("temporary directory");
    let lock = std::fs::File::create(folder.path().join("lock")).expect("created");
    lock.lock().expect("locked");
    let dir = format!("gateway.objects.cache.ssd-dir={}", folder.path().display());
    let broker = Standalone::start(&["--object-store", &stub.url("p"), "--set", &dir]).await;
    let condition = until_some("the condition is raised", || broker.condition("cache-stalled"));
    assert!(condition.contains("another process uses it"), "{condition}");
    lock.unlock().expect("unlocked");
    until("the condition clears", || broker.condition("cache-stalled").is_none());
    assert!(lock.try_lock().is_err(), "the gateway has opened the cache");
}
