//! The CLI explains the mistakes of a new user.

use std::process::Command;

use esker_bench::cluster::ports;

use crate::support::{ESKER, Standalone, client, refused};

#[test]
fn configuration_takes_kafkas_spellings_and_explains_pasted_text() {
    let folder = tempfile::tempdir().expect("temporary directory");
    let check = |line: &str| {
        std::fs::write(folder.path().join("g.toml"), format!("[gateway]\n{line}\n")).expect("written");
        Command::new(ESKER).args(["config", "check", "g.toml"]).current_dir(folder.path()).output().expect("starts")
    };
    let [upper, lower] = ["SCRAM-SHA-512", "scram-sha-512"].map(|name| check(&format!("kafka.login = ['{name}']")));
    assert_eq!(upper, lower);
    refused(check("tail-cache = '1.5GiB'"), 1, &["whole number", "1536MiB"]);
    refused(check("tail-cache\u{a0}= '1GiB'"), 1, &["line 2", "column 11", "no-break"]);
    refused(check("tail-cache = \u{201c}1GiB\u{201d}"), 1, &["typographic quote"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn first_commands_show_end_offsets_and_warn_of_likely_mistakes() {
    let kafka = format!("127.0.0.1:{}", ports::free(1).expect("a port")[0]);
    let broker = Standalone::start(&["--set", &format!("gateway.listeners.second.listen={kafka}")]).await;
    let says = |args: &[&str], words: &str| {
        let output = broker.run(args);
        assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains(words), "{output:?}");
    };
    says(&["topic", "create", "t", "--partitions", "1"], "with 1 partition\n");
    let file = broker.folder.path().join("input");
    for (input, words) in [("a\n", "1 record, 1 byte\n"), ("\na\n\n\n", "ends with 2 blank lines")] {
        std::fs::write(&file, input).expect("written");
        says(&["produce", "t", "--file", &file.to_string_lossy()], words);
    }
    says(&["consume", "t", "--to-end"], "--from earliest");
    let topic: serde_json::Value =
        serde_json::from_slice(&broker.ok(&["topic", "describe", "t", "--json"])).expect("JSON");
    assert_eq!(topic["partitions"][0]["end_offset"], 5);
    refused(client(&kafka, &broker.ca(), &["topic", "list"]).output().expect("starts"), 1, &["is a Kafka listener"]);
}
