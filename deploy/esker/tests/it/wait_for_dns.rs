//! `esker wait-for-dns`. IP addresses stand in for host names, so that no resolver is involved.

use std::process::{Command, Output};
use std::time::{Duration, Instant};

use crate::support::{ESKER, refused};

fn wait_for_dns(args: &[&str]) -> Output {
    Command::new(ESKER).arg("wait-for-dns").args(args).output().expect("starts")
}

#[test]
fn waits_for_other_caches_even_if_the_first_lookup_is_correct() {
    let started = Instant::now();
    assert!(wait_for_dns(&["127.0.0.1", "--cache-seconds", "1"]).status.success());
    assert!(started.elapsed() >= Duration::from_secs(1));
}

#[test]
fn fails_if_the_name_keeps_resolving_to_another_machine() {
    // A documentation address (RFC 5737). Nothing is sent to it.
    let output = wait_for_dns(&["203.0.113.7", "--cache-seconds", "0", "--timeout-seconds", "0"]);
    refused(output, 1, &["203.0.113.7", "not to this machine"]);
}
