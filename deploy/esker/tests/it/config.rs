//! `esker config`: what it shows can be used as a file, and says what is left out.

use std::collections::BTreeMap;
use std::process::{Command, Output};

use crate::support::{ESKER, ok, refused};

const ROLES: [&str; 3] = ["metadata", "bookie", "gateway"];

fn config(args: &[&str]) -> Output {
    Command::new(ESKER).arg("config").args(args).output().expect("starts")
}

fn show(args: &[&str]) -> String {
    let args = [&["show"], args].concat();
    String::from_utf8(ok(config(&args), &args)).expect("text")
}

/// Each key with what is written behind it, also of those that have no value: `# key =`.
fn keys(text: &str) -> BTreeMap<String, String> {
    let (mut table, mut keys) = (String::new(), BTreeMap::new());
    for line in text.lines() {
        let line = line.strip_prefix("# ").filter(|rest| rest.starts_with('[') || rest.ends_with('=')).unwrap_or(line);
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            table = name.to_owned();
        } else if let Some((key, value)) = line.split_once(" =").filter(|(key, _)| !key.starts_with('#')) {
            assert_eq!(keys.insert(format!("{table}.{key}"), value.to_owned()), None, "{table}.{key} comes twice");
        }
    }
    keys
}

#[test]
fn few_keys_are_shown_and_the_others_counted() {
    for role in ROLES {
        let (text, all) = (show(&["--role", role]), show(&["--role", role, "--all"]));
        let (few, all) = (keys(&text), keys(&all));
        assert!((8..=32).contains(&few.len()), "{role}: {} keys", few.len());
        for (key, value) in &few {
            assert_eq!(all.get(key), Some(value), "{key}");
        }
        let rest = format!("shows {} more keys", all.len() - few.len());
        assert!(
            text.lines().last().is_some_and(|last| last.starts_with("# ") && last.contains(&rest)),
            "{rest}: {text}"
        );
    }
}

/// Both are files that say what holds without them.
#[test]
fn what_is_shown_means_the_defaults() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let file = folder.path().join("shown.toml");
    for role in ROLES {
        let all = show(&["--role", role, "--all"]);
        for text in [show(&["--role", role]), all.clone()] {
            std::fs::write(&file, text).expect("written");
            assert_eq!(show(&["--all", &file.to_string_lossy()]), all, "{role}");
            let checked = config(&["check", &file.to_string_lossy()]);
            assert!(checked.status.success(), "{role}: {}", String::from_utf8_lossy(&checked.stderr));
        }
    }
}

#[test]
fn what_a_file_sets_is_shown() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let file = folder.path().join("gateway.toml");
    let text = "[gateway.read]\nconcurrency = 7\n[gateway.objects.cache.scan]\nmemory = \"1GiB\"\n";
    std::fs::write(&file, text).expect("written");
    let few = keys(&show(&[&file.to_string_lossy()]));
    assert_eq!(few["gateway.read.concurrency"], " 7");
    assert_eq!(few["gateway.objects.cache.scan.memory"], " \"1GiB\"");
    assert!(!few.contains_key("gateway.read.timeout"));
    refused(config(&["show"]), 2, &["--role"]);
}

#[test]
fn files_that_a_node_could_not_open_are_told() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let (file, there) = (folder.path().join("gateway.toml"), folder.path().join("there.pem"));
    std::fs::write(&there, "").expect("written");
    let there = there.display();
    std::fs::write(&file, format!("[gateway.quic]\ncert = \"{there}\"\nkey = \"/nowhere/quic.key\"\n"))
        .expect("written");
    let checked = config(&["check", &file.to_string_lossy()]);
    let said = String::from_utf8_lossy(&checked.stderr);
    assert!(checked.status.success() && said.contains("is good"), "{said}");
    let warnings: Vec<&str> = said.lines().filter(|line| line.starts_with("warning: ")).collect();
    assert!(warnings.len() == 1 && warnings[0].contains("gateway.quic.key: can't read /nowhere/quic.key"), "{said}");
}

#[test]
fn the_native_door_takes_the_certificate_of_its_node_and_keys_are_paired() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let esker = |args: &[&str]| {
        let done = Command::new(ESKER).args(args).current_dir(folder.path()).output().expect("starts");
        String::from_utf8_lossy(&done.stderr).into_owned()
    };
    esker(&["tls", "init"]);
    esker(&["tls", "issue", "--role", "gateway", "--name", "g", "--san", "localhost"]);
    let checked = |key: &str| {
        let text = format!("[node]\ntls = {{ ca = 'tls/ca.pem', cert = 'tls/g.pem', key = 'tls/{key}' }}\n[gateway]\n");
        std::fs::write(folder.path().join("g.toml"), text).expect("written");
        esker(&["config", "check", "g.toml"])
    };
    assert_eq!(checked("g.key"), "g.toml is good\n");
    for (key, why) in [("ca.key", "`key` is not the key of `cert`"), ("g.pem", "`key` holds no private key")] {
        let said = checked(key);
        assert!(["node.tls", "gateway.quic"].iter().all(|table| said.contains(&format!("{table}: {why}"))), "{said}");
    }
}

#[test]
fn keys_without_effect_are_accepted_and_told_at_once() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let file = folder.path().join("gateway.toml");
    let text = "[gateway]\nsession-ttl = \"3s\"\n[gateway.objects.cache.tail]\nread-ahead = \"1GiB\"\n";
    std::fs::write(&file, text).expect("written");
    for command in ["check", "show"] {
        let said = config(&[command, &file.to_string_lossy()]);
        let (shown, said) = (String::from_utf8_lossy(&said.stdout), String::from_utf8_lossy(&said.stderr).into_owned());
        let warnings: Vec<&str> = said.lines().filter(|line| line.contains("have no effect here")).collect();
        let [warning] = warnings[..] else { panic!("one warning: {said}") };
        for part in ["`gateway.session-ttl`", "line 2", "`gateway.objects.cache.tail.read-ahead`", "line 4"] {
            assert!(warning.contains(part), "{part}: {warning}");
        }
        assert!(!shown.contains("session-ttl"), "{shown}");
    }
}
