//! The visible top level is fixed, and files stay small enough to read.

use crate::workspace::{files, read, relative, root};

const LINES_MAX: usize = 600;

#[test]
fn the_top_level_is_the_agreed_one() {
    let agreed = [
        "Cargo.toml",
        "Cargo.lock",
        "LICENSE",
        "README.md",
        "gateway",
        "bookie",
        "metadata",
        "cache",
        "bench",
        "deploy",
        // Not part of a checkout: build output and the default data folder.
        "target",
        "esker-data",
    ];
    for entry in std::fs::read_dir(root()).expect("readable").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        assert!(name.starts_with('.') || agreed.contains(&name.as_str()), "{name} does not belong at the top level");
    }
}

#[test]
fn source_files_fit_a_readers_head() {
    for path in files(&root(), ".rs") {
        let lines = read(&path).lines().count();
        assert!(lines <= LINES_MAX, "{} has {lines} lines: two ideas in one file?", relative(&path));
    }
}

#[test]
fn no_large_or_binary_files() {
    let git = std::process::Command::new("git").args(["ls-files", "-z"]).current_dir(root()).output();
    let Some(listing) = git.ok().filter(|listing| listing.status.success()) else {
        assert!(!root().join(".git").exists(), "`git ls-files` failed in a checkout");
        println!("SKIP file sizes: this is not a git checkout");
        return;
    };
    for name in String::from_utf8_lossy(&listing.stdout).split('\0').filter(|n| !n.is_empty()) {
        if let Ok(meta) = std::fs::metadata(root().join(name)) {
            assert!(meta.len() <= 1 << 20, "{name} is larger than 1 MiB");
        }
    }
}

#[test]
fn programs_chart_and_manual_name_one_release() {
    let after = |file: &str, key: &str| {
        let text = read(&root().join(file));
        text.lines().find_map(|line| line.strip_prefix(key)).expect(key).trim_matches(['"', ';']).to_owned()
    };
    let release = after("deploy/esker/Cargo.toml", "version = ");
    let chart = "deploy/helm/esker/Chart.yaml";
    for (file, key) in [("bench/Cargo.toml", "version = "), (chart, "version: "), (chart, "appVersion: ")] {
        assert_eq!(after(file, key), release, "{file}");
    }
    let newest = after("metadata/core/src/feature.rs", "pub const VERSION_MAX: u32 = ");
    let row = format!("| {release} | {newest} |");
    assert!(read(&root().join("deploy/docs/upgrade.md")).contains(&row), "upgrade.md has no row {row}");
}
