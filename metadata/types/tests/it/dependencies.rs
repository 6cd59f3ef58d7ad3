//! Dependencies point down, pure crates stay pure, and each heavy library is known to one crate.

use std::collections::BTreeSet;

use crate::workspace::{PURE, manifests, read, root};

/// A crate may depend on crates of lower rank only. Servers share a rank: they are blind to each other.
fn rank(name: &str) -> u32 {
    match name {
        "esker-types" | "esker-text" | "esker-threads" => 0,
        "esker-wire" | "esker-quic" | "esker-kafka" | "esker-metadata-core" | "esker-bookie-core" => 1,
        "esker-gateway-core" | "esker-cache-core" => 2,
        "esker-net" | "esker-store" => 3,
        "esker-metadata-client" => 4,
        "esker-bookie-client" | "esker-cache" | "esker-client" | "esker-s3admin" | "esker-s3stub" => 5,
        "esker-replay" | "esker-display" | "esker-mirror" | "esker-runtime" | "esker-gateway-data" => 6,
        "esker-console" | "esker-cli" | "esker-gateway-services" => 7,
        "esker-cli-records" | "esker-gateway-api" => 8,
        "esker-metadata" | "esker-bookie" | "esker-gateway" | "esker-sim" => 9,
        "esker-bench" | "esker" => 10,
        other => panic!("{other}: give the new crate a place in the order of dependencies"),
    }
}

#[test]
fn dependencies_point_down() {
    for manifest in manifests() {
        for dependency in manifest.dependencies.iter().filter(|d| d.starts_with("esker")) {
            assert!(rank(dependency) < rank(&manifest.name), "{} may not depend on {dependency}", manifest.name);
        }
    }
}

#[test]
fn only_the_binary_links_more_than_one_server() {
    let servers = ["esker-gateway-data", "esker-bookie", "esker-metadata", "esker-console"];
    for name in ["esker-bench", "esker-cli-records", "esker-sim"].into_iter().chain(servers) {
        let linked = linked(name);
        let bad = servers.iter().find(|server| linked.contains(**server));
        assert!(bad.is_none(), "{name} links {bad:?}");
    }
    assert!(servers.iter().all(|server| linked("esker").contains(*server)), "a server was renamed");
}

/// Only gateways cache: the others reach the bucket, if at all, through `esker-store`.
#[test]
fn metadata_and_bookies_link_no_cache() {
    for server in ["esker-metadata", "esker-bookie"] {
        let linked = linked(server);
        let bad = linked.iter().find(|name| name.starts_with("foyer") || *name == "esker-cache");
        assert!(bad.is_none(), "{server} links {bad:?}");
    }
    assert!(linked("esker-gateway").contains("foyer"), "what is looked for has another name now");
}

/// What a crate of the workspace depends on, directly or through others of the workspace.
fn linked(name: &str) -> BTreeSet<String> {
    let manifests = manifests();
    let (mut found, mut open) = (BTreeSet::new(), vec![name.to_owned()]);
    while let Some(name) = open.pop() {
        let dependencies = manifests.iter().filter(|m| m.name == name).flat_map(|m| &m.dependencies);
        open.extend(dependencies.filter(|dependency| found.insert((*dependency).clone())).cloned());
    }
    found
}

#[test]
fn pure_crates_know_no_runtime() {
    let forbidden =
        ["tokio", "tokio-util", "futures-util", "rand", "quinn", "rustls", "redb", "parking_lot", "tracing"];
    for manifest in manifests() {
        if PURE.contains(&manifest.folder.as_str()) || manifest.name == "esker-sim" {
            let bad = manifest.dependencies.iter().find(|d| forbidden.contains(&d.as_str()));
            assert!(bad.is_none(), "{} is pure and may not depend on {bad:?}", manifest.name);
        }
    }
}

#[test]
fn each_heavy_library_has_one_home() {
    let homes = [
        ("openraft", vec!["esker-metadata"]),
        ("redb", vec!["esker-metadata"]),
        ("foyer", vec!["esker-cache"]),
        ("object_store", vec!["esker-store"]),
        ("aws-sdk-s3", vec!["esker-s3admin"]),
        ("kafka-protocol", vec!["esker-kafka"]),
        ("anyhow", vec!["esker", "esker-runtime", "esker-cli", "esker-cli-records", "esker-bench"]),
    ];
    for manifest in manifests() {
        for (library, allowed) in &homes {
            let uses = manifest.dependencies.iter().any(|d| d == library);
            assert!(!uses || allowed.contains(&manifest.name.as_str()), "{} may not use {library}", manifest.name);
        }
    }
}

#[test]
fn the_lock_file_holds_no_banned_or_broken_package() {
    let lock = read(&root().join("Cargo.lock"));
    let packages: Vec<(&str, &str)> = lock
        .split("[[package]]")
        .filter_map(|p| {
            Some((p.split_once("name = \"")?.1.split('"').next()?, p.split_once("version = \"")?.1.split('"').next()?))
        })
        .collect();
    for banned in ["aws-lc-sys", "aws-lc-rs", "openssl-sys", "openssl", "native-tls", "bincode", "sled"] {
        assert!(packages.iter().all(|(name, _)| *name != banned), "{banned} must stay out of the tree");
    }
    // 0.11.14 and older: a malformed Initial panics the endpoint, reassembly memory is not bounded.
    for (_, version) in packages.iter().filter(|(name, _)| *name == "quinn-proto") {
        let parts: Vec<u32> = version.split('.').map(|n| n.parse().expect("plain version")).collect();
        assert!(parts.as_slice() >= &[0, 11, 15], "quinn-proto {version} has known holes");
    }
}
