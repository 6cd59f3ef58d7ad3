//! Files as editors and shells save them: with a byte order mark, CRLF, an empty last line, or in UTF-16.

use std::path::Path;
use std::process::Command;

use crate::support::{ESKER, Standalone, client, ok, refused};

/// As Windows PowerShell writes it, with an empty last line.
fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}\n").replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn with_bom(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").into_bytes()
}

fn save(folder: &Path, name: &str, bytes: &[u8]) -> String {
    std::fs::write(folder.join(name), bytes).expect("written");
    folder.join(name).to_string_lossy().into_owned()
}

#[test]
fn configuration_and_certificates_are_read_in_any_saved_form() {
    for form in [utf16, with_bom] {
        let folder = tempfile::tempdir().expect("temporary folder");
        let esker = |args: &[&str]| {
            ok(Command::new(ESKER).args(args).current_dir(folder.path()).output().expect("starts"), args);
        };
        let resave = |name: &str| {
            save(folder.path(), name, &form(&std::fs::read_to_string(folder.path().join(name)).expect(name)));
        };
        esker(&["tls", "init"]);
        ["tls/ca.pem", "tls/ca.key", "tls/cluster"].into_iter().for_each(resave);
        esker(&["tls", "issue", "--role", "gateway", "--name", "g", "--san", "localhost"]);
        ["tls/g.pem", "tls/g.key"].into_iter().for_each(resave);
        let config = "[node]\ntls = { ca = 'tls/ca.pem', cert = 'tls/g.pem', key = 'tls/g.key' }\n[gateway]\n";
        save(folder.path(), "g.toml", &form(config));
        esker(&["config", "check", "g.toml"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_reads_its_credentials_in_any_saved_form() {
    let broker = Standalone::start(&[]).await;
    let folder = broker.folder.path();
    for form in [utf16, with_bom] {
        let [ca, cert, key] = ["ca.pem", "admin.pem", "admin.key"].map(|name| {
            save(folder, name, &form(&std::fs::read_to_string(broker.data().join("tls").join(name)).expect(name)))
        });
        let args = ["user", "list", "--cert", &cert, "--key", &key];
        ok(client(&broker.quic, Path::new(&ca), &args).output().expect("starts"), &args);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn produce_keeps_the_bytes_and_warns_unless_it_is_told_to_read_text() {
    let broker = Standalone::start(&[]).await;
    let windows = "\u{feff}k1\tone\r\nk2\ttwo\r\n";
    let produce = |topic: &str, bytes: &[u8], options: &[&str]| {
        broker.ok(&["topic", "create", topic, "--partitions", "1"]);
        let file = save(broker.folder.path(), "input", bytes);
        broker.run(&[&["produce", topic, "--file", &file], options].concat())
    };
    let warnings = |output: std::process::Output| {
        assert!(output.status.success(), "{output:?}");
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        stderr.lines().filter(|line| line.starts_with("warning")).map(str::to_owned).collect::<Vec<_>>()
    };
    let consume = |topic: &str| broker.ok(&["consume", topic, "--from", "earliest", "--to-end"]);

    let said = warnings(produce("exact", windows.as_bytes(), &["--key-delimiter", ";"]));
    assert!(
        said.len() == 3 && ["BOM", "CR", "delimiter"].iter().zip(&said).all(|(word, line)| line.contains(word)),
        "{said:?}"
    );
    assert_eq!(consume("exact"), windows.as_bytes());

    assert_eq!(warnings(produce("text", windows.as_bytes(), &["--text"])), [""; 0]);
    assert_eq!(consume("text"), b"k1\tone\nk2\ttwo\n");

    assert!(warnings(produce("wide", &utf16("one"), &[]))[0].contains("iconv -f UTF-16 "));
    refused(produce("rejected", &utf16("one"), &["--text"]), 1, &["UTF-16"]);
    assert_eq!(consume("rejected"), b"");
}
