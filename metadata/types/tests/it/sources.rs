//! What may not stand in the source, beside what the lints in the workspace's `Cargo.toml` forbid.

use crate::workspace::{PURE, files, manifests, read, relative, root};

/// Files that may hold `unsafe`, each with its reason beside the code.
const UNSAFE_ALLOWED: [&str; 6] = [
    "bookie/src/",
    "metadata/threads/src/",
    "bench/src/",
    "deploy/runtime/src/",
    "gateway/quic/src/",
    "gateway/api/src/listeners/kafka/fetch_size.rs",
];

fn production(path: &str) -> bool {
    !path.contains("/tests/") && !path.contains("/benches/") && !path.ends_with("tests.rs")
}

/// The part of a file before its unit tests. Those in files of their own may be named anywhere.
fn before_tests(text: &str) -> &str {
    let tests = text.match_indices("#[cfg(test)]\nmod ").find(|(at, _)| {
        let item = text[*at..].lines().nth(1);
        item.is_some_and(|item| item.ends_with('{'))
    });
    &text[..tests.map_or(text.len(), |(at, _)| at)]
}

#[test]
fn the_lints_hold_in_every_crate() {
    let bad = manifests().into_iter().find(|manifest| !manifest.linted);
    assert!(bad.is_none(), "{} needs `[lints] workspace = true`", bad.map_or_else(String::new, |m| m.folder));
}

#[test]
fn pure_code_asks_for_no_time_randomness_or_hash_order() {
    let forbidden = [
        "std::time::Instant",
        "Instant::now",
        "SystemTime",
        "HashMap",
        "HashSet",
        "std::thread",
        "std::net",
        "std::fs",
        "async fn",
        ".await",
    ];
    for path in files(&root(), ".rs") {
        let name = relative(&path);
        let pure = PURE.iter().any(|folder| name.starts_with(&format!("{folder}/src/")));
        if !pure || !production(&name) {
            continue;
        }
        let text = read(&path);
        for (number, line) in before_tests(&text).lines().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            let bad = forbidden.iter().find(|word| code.contains(*word));
            assert!(bad.is_none(), "{name}:{}: {bad:?} in a pure crate", number + 1);
        }
    }
}

/// The code above the metadata crates that may read a partition's rows, and why the rows are enough there.
const ROW_READERS: [(&str, &str); 16] = [
    ("cache/core/src/clean/", "compaction is given the manifest with them"),
    ("cache/core/src/erase.rs", "erasure is given the manifest with them"),
    ("cache/core/src/point/trim.rs", "only a row can lack an object"),
    ("cache/core/src/recover.rs", "a restore rebuilds them"),
    ("cache/core/src/steps/", "offload, fold and eviction act on rows"),
    ("cache/store/src/recover/", "a restore rebuilds them"),
    (
        "gateway/core/src/partition",
        "recovery and deletion act on bookies; reads return the manifest's root for the rest",
    ),
    ("gateway/api/src/admin/force_close.rs", "it looks for damaged replicas, and only rows have replicas"),
    ("gateway/services/src/tiering/compaction/", "it rewrites segments on bookies"),
    (
        "gateway/services/src/coordinators/groups/topic.rs",
        "without the first segment it reports that the time is unknown",
    ),
    ("gateway/services/src/tiering/offload/", "it uploads, folds and verifies rows"),
    ("gateway/data/src/read/aborted.rs", "it reads producer snapshots from bookies"),
    ("gateway/data/src/read/bucket.rs", "read-ahead takes the rows, or else the manifest"),
    ("gateway/data/src/read/check.rs", "it verifies the objects of rows in addition to the manifest"),
    ("gateway/services/src/monitoring/holds.rs", "it looks for segments that only bookies have"),
    ("gateway/data/src/storage/bucket/search.rs", "it looks for objects that neither the rows nor the manifest list"),
];

/// The rows are only the newest closed segments. A lookup in them passes every test whose history is not folded yet.
#[test]
fn lookups_go_through_the_segment_index() {
    let reads_rows =
        |code: &str| ["state.chain(", "info.chain", "record, chain"].iter().any(|word| code.contains(word));
    for path in ["cache", "deploy", "gateway"].iter().flat_map(|folder| files(&root().join(folder), ".rs")) {
        let name = relative(&path);
        if !production(&name) || ROW_READERS.iter().any(|(allowed, _)| name.starts_with(allowed)) {
            continue;
        }
        let line = before_tests(&read(&path)).lines().position(reads_rows).map(|at| at + 1);
        assert!(line.is_none(), "{name}:{line:?} reads rows without the manifest: use State::index or State::stored");
    }
}

/// Ways to destroy stored data, and the only files outside the state machine that may use each. A new entry needs a rule in
/// SAFETY.md and a step in the operations test.
const DELETERS: [(&str, &[&str]); 12] = [
    ("DeleteBegin {", &[]),
    ("= Trim {", &["gateway/core/src/partition/active/delete_records.rs"]),
    (
        "Control::DeleteRecords",
        &[
            "gateway/api/src/admin/partitions.rs",
            "gateway/data/src/write/shard/run.rs",
            "gateway/services/src/coordinators/host/append.rs",
            "gateway/services/src/tiering/offload/delete.rs",
        ],
    ),
    ("ReleaseRecords", &["gateway/services/src/tiering/release.rs"]),
    ("DropBookieCopies {", &["cache/core/src/steps/tier.rs", "gateway/core/src/partition/active/retention.rs"]),
    ("DeleteDone {", &["gateway/core/src/partition/active/retention.rs"]),
    ("DataLoss { partition", &["gateway/api/src/admin/declare_lost.rs", "gateway/api/src/admin/force_close.rs"]),
    ("ForceClose { partition, epoch", &["gateway/core/src/partition/recovering/fencing.rs"]),
    ("DeleteTopic { topic:", &["gateway/api/src/admin/topics.rs"]),
    (".purge()", &["gateway/api/src/admin/trash.rs", "gateway/services/src/tiering/purge.rs"]),
    (
        "store.delete(",
        &[
            "gateway/data/src/write/spool/flush.rs",
            "gateway/services/src/coordinators/backups.rs",
            "gateway/services/src/queues/backup.rs",
            "gateway/services/src/tiering/offload/delete.rs",
            "gateway/services/src/tiering/offload/sweep.rs",
            "gateway/services/src/tiering/offload/work.rs",
        ],
    ),
    (
        "fs::remove_",
        &[
            "bookie/src/disk/space/filler.rs",
            "bookie/src/server/upkeep/sort.rs",
            "cache/src/pools/disk.rs",
            "cache/store/src/store/abandoned.rs",
            "deploy/cli/src/commands/debug/mod.rs",
            "deploy/cli/src/profile.rs",
            "deploy/esker/src/commands/recover/target.rs",
            "metadata/src/raft/snapshot.rs",
        ],
    ),
];

#[test]
fn only_the_listed_files_delete() {
    let paths = ["bookie", "cache", "deploy", "gateway", "metadata/src"]
        .iter()
        .flat_map(|folder| files(&root().join(folder), ".rs"));
    // Line breaks must not hide a use.
    let compact = |text: &str| text.split_whitespace().collect::<String>();
    let mut sources: Vec<(String, String)> =
        paths.map(|path| (relative(&path), compact(before_tests(&read(&path))))).collect();
    sources.retain(|(name, _)| production(name));
    sources.sort();
    for (pattern, allowed) in DELETERS {
        let found = sources.iter().filter(|(_, code)| code.contains(&compact(pattern)));
        assert_eq!(found.map(|(name, _)| name.as_str()).collect::<Vec<_>>(), allowed, "files with {pattern:?}");
    }
}

#[test]
fn nothing_is_unfinished_or_switched_off() {
    let this = "metadata/types/tests/it/sources.rs";
    for path in files(&root(), ".rs").into_iter().filter(|p| relative(p) != this) {
        let text = read(&path);
        for (number, line) in text.lines().enumerate() {
            let bad = ["#[ignore", "FIXME", "XXX"].iter().find(|word| line.contains(*word));
            assert!(bad.is_none(), "{}:{}: {bad:?}", relative(&path), number + 1);
        }
    }
}

#[test]
fn tests_do_not_sleep() {
    for path in files(&root(), ".rs") {
        let name = relative(&path);
        // The load generator and its cluster harness wait for real processes.
        if name == "metadata/types/tests/it/sources.rs" || name.starts_with("bench/src") {
            continue;
        }
        let text = read(&path);
        let tests =
            if production(&name) { text.split_once("#[cfg(test)]").map_or("", |(_, tests)| tests) } else { &text };
        assert!(!tests.contains("thread::sleep"), "{name}: wait for a condition, not for time");
    }
}

#[test]
fn unsafe_stands_only_where_it_is_allowed() {
    for path in files(&root(), ".rs") {
        let name = relative(&path);
        if name.starts_with("metadata/types/tests") {
            continue;
        }
        let has = read(&path).lines().any(|line| line.split("//").next().unwrap_or_default().contains("unsafe "));
        assert!(!has || UNSAFE_ALLOWED.iter().any(|p| name.starts_with(p)), "{name} holds unsafe code");
    }
}

/// `match x { ..=2 => x.max(1), _ => 2 }` and the same with `if`: rustc 1.95.0 drops the upper bound of such a clamp when
/// it optimises, depending on how code falls into units. `clamp` is right everywhere.
#[test]
fn clamps_are_not_written_out() {
    for path in files(&root(), ".rs").into_iter().filter(|p| !relative(p).starts_with("metadata/types/tests")) {
        let text = read(&path);
        let code: Vec<&str> = text.lines().map(|line| line.split("//").next().unwrap_or_default().trim()).collect();
        let code = code.join(" ");
        if let Some(found) = written_out_clamp(&code) {
            panic!("{}: write `clamp` instead of: {found}", relative(&path));
        }
    }
    let seen = |code| written_out_clamp(code).is_some();
    assert!(seen("match a.b { 0..=2 => Q { w: a.b.max(1) }, _ => THREE }"));
    assert!(seen("if x < 3 { x.max(1) } else { 3 }") && seen("if x >= C { C } else { x.max(1) }"));
    assert!(!seen("if x < 3 { return; } x.max(1)") && !seen("if y < 3 { x.max(1) } else { 3 }"));
}

/// A choice by the size of a value, in a branch of which the same value is bounded on its other side.
fn written_out_clamp(code: &str) -> Option<&str> {
    let part_of_path = |c: char| c.is_alphanumeric() || "_.".contains(c);
    for (at, _) in code.match_indices(".max(").chain(code.match_indices(".min(")) {
        let value = &code[code[..at].trim_end_matches(part_of_path).len()..at];
        let statement = code[..at].rfind(';').map_or(0, |end| end + 1);
        let heads = ["match V {", "if V <", "if V >"].map(|head| head.replace('V', value));
        let chosen = heads.iter().filter_map(|head| code[statement..at].rfind(head.as_str())).max();
        if let Some(head) = chosen.filter(|_| !value.is_empty()) {
            let choice = &code[statement + head..at];
            if choice.matches('{').count() > choice.matches('}').count() {
                return Some(&code[statement + head..at + 5]);
            }
        }
    }
    None
}
