//! Admin certificates on a secured cluster: of a disabled user, and of a CA that is added while it runs.

use std::fs;

use esker_bench::cluster::{Cluster, Spec};
use esker_bench::wait::until;

use crate::support::{ESKER, client, ok, refused};

#[tokio::test(flavor = "multi_thread")]
async fn a_disabled_admin_gets_the_reason_and_an_admin_of_a_new_ca_enables_it() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let settings =
        ["bookie.journal.file-bytes=64MiB", r#"gateway.quic.login=["scram-sha-512"]"#].map(str::to_owned).to_vec();
    let data = directory.path().join("cluster");
    let spec = Spec { metadata: 1, bookies: 1, gateways: 1, data, esker: ESKER.into(), settings };
    let cluster = Cluster::start(spec).await.expect("the cluster starts");
    let esker = |args: &[&str]| {
        let mut command = client(&cluster.servers().join(","), &cluster.ca(), args);
        command.current_dir(directory.path()).output().expect("the program starts")
    };

    // The change closes its own connection, so its exit status says nothing.
    esker(&["user", "set", "admin", "--disabled", "true"]);
    for command in [["user", "list"], ["cluster", "check"]] {
        let output = esker(&command);
        assert!(!String::from_utf8_lossy(&output.stderr).contains("responds"), "the gateway is not reported as down");
        refused(output, 1, &["\"admin\" is disabled", "esker tls issue"]);
    }

    // Only the CA file changes, not the listener's own certificate.
    ok(esker(&["tls", "init"]), &["init"]);
    ok(esker(&["tls", "issue", "--role", "admin", "--name", "rescue", "--san", "localhost"]), &["issue"]);
    let bundle =
        [cluster.ca(), directory.path().join("tls/ca.pem")].map(|path| fs::read(path).expect("a CA certificate"));
    fs::write(cluster.ca(), bundle.concat()).expect("written");
    let enable = ["user", "set", "admin", "--disabled", "false", "--cert", "tls/rescue.pem", "--key", "tls/rescue.key"];
    until("the new CA's admin is accepted", || esker(&enable).status.success());
    ok(esker(&["user", "list"]), &["list"]);
}
