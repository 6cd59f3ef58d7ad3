//! Each background job is blocked, reports its cause, and resumes.

use std::os::unix::fs::FileExt;
use std::path::Path;

use esker_bench::wait::{until, until_ok};
use esker_s3stub::{Fault, Rule, Stub};

use super::*;
use crate::support::Standalone;

type Run<'a> = &'a dyn Fn(&[&str]) -> Output;

fn stdout(run: Run<'_>, command: &str) -> String {
    String::from_utf8(run(&command.split(' ').collect::<Vec<_>>()).stdout).expect("UTF-8")
}

fn begins(run: Run<'_>, code: &str, words: &[&str]) {
    until_ok(code, || {
        let said = stdout(run, "cluster check");
        let is_reported = |line: &str| line.starts_with(code) && words.iter().all(|word| line.contains(word));
        if said.lines().any(is_reported) { Ok(()) } else { Err(said) }
    });
}

fn ends(run: Run<'_>, code: &str) {
    until("the condition ends", || !stdout(run, "cluster check").contains(code));
}

/// A closed segment with two values of one key, which compaction leaves alone until [`compact`].
fn fill(run: Run<'_>, configs: &str) {
    let file = tempfile::NamedTempFile::new().expect("temporary file");
    std::fs::write(&file, "k:old-value\nk:new-value\n").expect("written");
    let configs = format!("segment.ms=100 cleanup.policy=compact min.compaction.lag.ms=86400000 {configs}");
    stdout(run, &format!("topic create t --config={}", configs.trim().replace(' ', " --config=")));
    ok(run(&["produce", "t", "--key-delimiter=:", "--file", &file.path().to_string_lossy()]), &["produce"]);
    until("the segment is closed", || stdout(run, "segment list t --json").contains("\"state\":\"closed\""));
}

fn compact(run: Run<'_>) {
    ok(
        run(&["topic", "alter", "t", "--config=min.compaction.lag.ms=0", "--config=max.compaction.lag.ms=100"]),
        &["alter"],
    );
}

fn is_compacted(run: Run<'_>) -> bool {
    stdout(run, "consume t --from earliest --to-end") == "new-value\n"
}

#[tokio::test(flavor = "multi_thread")]
async fn offload_and_compaction_report_a_bucket_that_denies_writes() {
    let stub = Stub::start("b").await.expect("listens");
    let deny = |prefix| stub.fail(Rule::new("PUT", prefix, usize::MAX, Fault::Status(403, "AccessDenied")));
    deny("p/claims/");
    let settings = [
        "--set=gateway.stall-timeout=500ms",
        "--set=gateway.objects.retry-max=200ms",
        "--set=gateway.objects.fold-age=200ms",
    ];
    let broker = Standalone::start(&[&["--object-store", &stub.url("p")], &settings[..]].concat()).await;
    let run: Run<'_> = &|args| broker.run(args);
    begins(run, "offload-stalled", &["claim", "AccessDenied"]);
    stub.heal();
    ends(run, "offload-stalled");

    deny("p/0/");
    fill(run, "local.retention.ms=0 esker.records.undelete.ms=0");
    begins(run, "offload-stalled", &["t/0", "AccessDenied"]);
    assert!(!run(&["cluster", "flush", "--wait=500ms"]).status.success());
    stub.heal();
    broker.ok(&["cluster", "flush"]);
    ends(run, "offload-stalled");

    let is_page = |key: &String| key["p/".len()..].parse::<esker_types::PageKey>().is_ok();
    until("the segment is in a manifest", || stub.keys().iter().any(is_page));
    deny("p/0/");
    compact(run);
    begins(run, "compaction-stalled", &["t/0", "AccessDenied"]);
    stub.heal();
    until("the topic is compacted", || is_compacted(run));
    ends(run, "compaction-stalled");
}

fn overwrite(path: &Path, old: &[u8], new: &[u8]) {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flatten().for_each(|entry| overwrite(&entry.path(), old, new));
    }
    if let Some(at) = std::fs::read(path).unwrap_or_default().windows(old.len()).position(|bytes| bytes == old) {
        let file = std::fs::File::options().write(true).open(path).expect("opened");
        file.write_all_at(new, at as u64).expect("written");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_and_compaction_report_an_unreadable_segment() {
    let mut world = World::with(3, &["gateway.stall-timeout=1s", "bookie.upkeep.stall-timeout=500ms"]).await;
    let run: Run<'_> = &|args| world.esker(args);
    fill(run, "esker.write.quorum=1 esker.ack.quorum=1");
    let segment = world.json(&["segment", "list", "t", "--json"]).remove(0);
    let holder =
        world.cluster.describe().roles.into_iter().find(|role| segment["members"][0] == role.id).expect("a bookie");
    overwrite(&holder.data, b"old-value", b"bad-value");
    world.esker_ok(&["bookie", "drain", &holder.id]);
    begins(run, "repair-stalled", &["no other replica has entry"]);
    compact(run);
    begins(run, "compaction-stalled", &["t/0"]);
    overwrite(&holder.data, b"bad-value", b"old-value");
    world.esker_ok(&["bookie", "drain", &holder.id, "--wait"]);
    until("the topic is compacted", || is_compacted(run));
    ends(run, "-stalled");
    world.cluster.stop_all().await.expect("stops by itself");
}
