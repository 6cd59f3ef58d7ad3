//! A migration with too few permissions, its way back, and a second migration.

use esker_client::native::CommittedOffset;
use esker_client::{Compression, Held};

use super::{Side, json_lines, offsets, produce};

#[tokio::test(flavor = "multi_thread")]
async fn commands_check_before_they_act_and_a_second_migration_loses_nothing() {
    let (source, target) = tokio::join!(Side::start(&[r#"login=["scram-sha-256"]"#]), Side::start(&[]));
    let (old, new) = (source.client().await, target.client().await);
    source.ok(&["user", "set", "mirror", "--new-password-file", &source.file("password", "a long password")]);
    let allow = |operations, resource| source.ok(&["acl", "allow", "User:mirror", operations, resource]);
    let is_fenced = || source.ok(&["acl", "list"]).contains("deny");
    let at =
        |offset| vec![CommittedOffset { topic: "orders".to_owned(), offset, leader_epoch: -1, ..Default::default() }];
    source.ok(&["topic", "create", "orders"]);
    produce(&old, "orders", 0, Compression::None, &["a"]).await;
    old.admin().reset_offsets("billing", at(1)).await.expect("committed");
    let file = &source.as_source(
        "topics = 'ord*'\ngroups = 'billing,typo'\nlogin = 'SCRAM-SHA-256'\nuser = 'mirror'\npassword-file = 'password'",
    );
    let grants =
        ["--topic='ord' --resource-pattern-type prefixed", "--group='billing'", "--cluster", "matches: billing, typo"];
    target.fails(&["mirror", "check", file], &grants);

    // A consumer's permission is enough to copy records.
    allow("read", "topic:orders");
    let _mirror = target.mirror(file).await;
    target.caught_up(file);
    allow("describe-configs", "topic:orders");
    allow("alter", "cluster");
    let promote = ["mirror", "promote", file, "orders"];
    target.fails(&promote, &["lacks Describe on group billing"]);
    allow("describe", "group:*");
    let mut member = old.member("billing", ["orders"]);
    member.beat(&Held::new()).await.expect("joined");
    let plan = target.ok(&[&promote[..], &["--dry-run"]].concat());
    assert!(plan.contains("group billing still has consumers") && plan.contains("IAM") && !is_fenced(), "{plan}");
    member.leave().await.expect("left");
    target.ok(&promote);

    produce(&new, "orders", 0, Compression::None, &["b"]).await;
    new.admin().reset_offsets("billing", at(2)).await.expect("committed");
    let finish = ["mirror", "back", file, "orders", "--finish"];
    for (reason, operation, resource) in
        [("Write on topic orders", "write", "topic:orders"), ("Read on group billing", "read", "group:*")]
    {
        target.fails(&[&finish[..], &["--dry-run"]].concat(), &[reason]);
        target.fails(&finish, &[reason]);
        assert!(is_fenced());
        produce(&new, "orders", 0, Compression::None, &[operation]).await;
        allow(operation, resource);
    }
    assert_eq!(json_lines(&target.ok(&["mirror", "status", file, "--json"]))[0]["back"]["lag_records"], 3);
    target.fails(&["mirror", "adopt", file, "orders"], &["back --finish` first"]);
    target.ok(&finish);
    produce(&old, "orders", 0, Compression::None, &["c"]).await;
    target.ok(&finish);

    let advice = ["esker mirror adopt"];
    target.fails(&["mirror", "check", file], &advice);
    target.fails(&["mirror", "verify", file], &advice);
    target.fails(&["mirror", "status", file, "--wait", "4m"], &advice);
    target.fails(&promote, &advice);
    let plan = target.ok(&["mirror", "failover", "orders", "--dry-run"]);
    assert!(plan.contains("unknown") && plan.contains(advice[0]), "{plan}");
    assert!(target.ok(&["mirror", "adopt", file, "orders"]).contains("group delete billing"));
    target.caught_up(file);
    target.ok(&promote);
    assert_eq!(offsets(&new, "orders").await, [0, 1, 2, 3, 4]);
}
