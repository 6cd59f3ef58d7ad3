//! Listeners of the source, and what `check` says about wrong credentials.

use super::{Side, json_lines};

#[tokio::test(flavor = "multi_thread")]
async fn check_authenticates_with_mutual_tls_and_plain_and_explains_failures() {
    let keys = ["cert=TLS/gateway.pem", "key=TLS/gateway.key", "client-ca=TLS/ca.pem", r#"login=["plain"]"#];
    let side = Side::start(&keys).await;
    side.ok(&["user", "set", "ann", "--new-password-file", &side.file("password", "a long password\n")]);
    side.file("wrong", "another password");
    side.ok(&["topic", "create", "orders"]);
    side.ok(&["acl", "allow", "User:ann", "describe", "topic:orders"]);
    let file = &side.as_source(
        "prefix = 'copy.'\nca = 'data/tls/ca.pem'\ncert = 'data/tls/admin.pem'\nkey = 'data/tls/admin.key'\n\
         login = 'plain'\nuser = 'ann'\npassword-file = 'password'",
    );
    side.fails(&["mirror", "check", file], &["connected to 1 of 1 brokers", "lacks Read at the source on: orders"]);
    side.ok(&["acl", "allow", "User:ann", "read", "topic:orders"]);
    side.ok(&["acl", "allow", "User:ann", "describe-configs", "topic:orders"]);
    assert!(side.ok(&["mirror", "check", file]).contains("--producers-stopped"));

    // This source is its own target. The copy must not be copied again.
    side.ok(&["acl", "allow", "User:ann", "read,describe-configs", "topic:copy.*"]);
    let _mirror = side.mirror(file).await;
    side.caught_up(file);
    assert_eq!(json_lines(&side.ok(&["mirror", "status", file, "--json"])).len(), 1);

    let wrong = format!("password-file={}", side.broker.folder.path().join("wrong").display());
    for (set, reason) in
        [(&*wrong, "SASL_AUTHENTICATION_FAILED"), ("login=SCRAM-SHA-256", "offers PLAIN"), ("tls=false", "TLS")]
    {
        side.fails(&["mirror", "check", file, "--set", set], &["BLOCKER", reason]);
    }
    let other = side.broker.folder.path().join("other").to_string_lossy().into_owned();
    side.ok(&["tls", "init", "--dir", &other]);
    side.fails(
        &["mirror", "check", file, "--set", &format!("ca={other}/ca.pem"), "--set", "verify-hostname=false"],
        &["check `ca`"],
    );
}
