//! The runbook `object-unreadable`, with the commands that it gives.

use esker_bench::wait::until;
use serde_json::Value;

use super::{RUN, create, produce_segments, segments, settle, start};
use crate::support::{refused, text};

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_object_is_reported_and_declared_lost() {
    let mut broker = start().await;
    create(&broker, "t", &["segment.bytes=1048576", "local.retention.ms=0"]);
    let input = text(9, 3 * RUN, 2_000);
    produce_segments(&broker, "t", &input, RUN);
    settle(&broker, "t");
    let first = segments(&broker, "t").remove(0);
    let (object, end) = (first["object"].as_str().expect("a key"), first["end_offset"].as_u64().expect("an offset"));
    let declare = ["bucket", "declare-lost", "t/0", "--from", "0", "--to", &end.to_string()];
    refused(broker.run(&[&declare[..], &["--yes"]].concat()), 1, &["nothing to declare lost"]);
    broker.kill().await;
    std::fs::remove_file(broker.data().join("objects").join(object)).expect("exists");
    broker.restart().await;

    let consume = ["consume", "t", "--from", "earliest", "--to-end"];
    refused(broker.run(&consume), 1, &[object, "is missing", &declare.join(" ")]);
    let is_paging = || {
        let check = broker.run(&["cluster", "check", "--severity", "page"]);
        String::from_utf8_lossy(&check.stdout).contains("object-unreadable")
    };
    until("the condition begins", is_paging);
    assert_eq!(broker.metric("esker_gateway_unreadable_objects"), Some(1.0));

    assert!(!broker.run(&declare).status.success(), "without a terminal it requires --yes");
    let listed = broker.ok(&["bucket", "declare-lost", "t/0", "--dry-run", "--json"]);
    let listed: Value = serde_json::from_slice(&listed).expect("JSON");
    assert_eq!(listed["ranges"], serde_json::json!([{ "from": 0, "to": end, "object": object, "missing": true }]));
    broker.ok(&[&declare[..], &["--yes"]].concat());
    until("the condition ends", || !is_paging());
    let rest: Vec<&[u8]> = input.split_inclusive(|byte| *byte == b'\n').skip(end as usize).collect();
    let bucket = format!("file://{}", broker.data().join("objects").display());
    for options in [&["--skip-lost"][..], &["--skip-lost", "--bucket", &bucket]] {
        assert!(broker.ok(&[&consume[..], options].concat()) == rest.concat(), "{options:?}");
    }
}
