//! What a cluster takes from a version on: before it is finalized, every voter must judge as those of the older version do.

use esker_metadata_core::*;
use esker_types::*;

use crate::world::*;

const IDLE: &str = "unclean.leader.election.enable";

fn with(n: u64, name: &str, settings: &[(&str, &str)]) -> CreateTopic {
    CreateTopic { settings: settings.iter().map(|(name, value)| setting(name, value)).collect(), ..topic(n, name, 1) }
}

fn alter(settings: Vec<Setting>) -> AlterTopic {
    AlterTopic { topic: topic_id(1), settings, validate_only: false }
}

fn shown(w: &World, name: &str) -> (String, settings::Source) {
    let all = w.state.topic(topic_id(1)).expect("there").settings.describe(QUORUM, &TopicDefaults::NONE);
    let found = all.into_iter().find(|shown| shown.name == name).expect(name);
    (found.value, found.source)
}

#[test]
fn what_kafkas_tools_send_along_is_taken_from_version_3_on() {
    let mut w = World::new(3, 1, 1);
    let old = ClusterRecord { version: 2, ..ClusterRecord::clone(w.state.cluster().expect("born")) };
    let rows = w.state.rows().filter(|row| !matches!(row, Change::Cluster(_))).chain([Change::Cluster(old.into())]);
    w.state = State::from_rows(w.state.revision(), w.state.wall(), rows);

    let before = w.state.rows_hash();
    let large = AlterBroker {
        gateway: CLUSTER_WIDE,
        settings: vec![setting("message.max.bytes", "20971520")],
        validate_only: false,
    };
    let throttle = AlterBroker {
        gateway: GatewayId(1),
        settings: vec![setting("leader.replication.throttled.rate", "1000")],
        validate_only: false,
    };
    let new: [Command; 10] = [
        with(2, "compacted", &[("cleanup.policy", "compact")]).into(),
        alter(vec![setting("cleanup.policy", "compact,delete")]).into(),
        with(2, "idle", &[(IDLE, "false")]).into(),
        with(2, "large", &[("max.message.bytes", "20971520")]).into(),
        with(2, "ahead", &[("message.timestamp.after.max.ms", "1000")]).into(),
        topic(2, "__CruiseControlMetrics", 1).into(),
        // Taking back what was never there was refused too, with all that stood beside it.
        alter(vec![Setting { name: IDLE.to_owned(), value: None }, setting("retention.ms", "5")]).into(),
        alter(vec![setting("max.message.bytes", "20971520")]).into(),
        large.into(),
        throttle.into(),
    ];
    for command in &new {
        let refusal = w.run(command.clone()).expect_err("refused");
        assert_eq!(refusal.code, ErrorCode::NewerVersion, "{refusal}");
        assert!(refusal.reason.contains("esker cluster finalize"), "{refusal}");
    }
    w.ok(alter(vec![setting("min.insync.replicas", "1"), setting("cleanup.policy", "delete")]));
    assert_eq!(w.state.rows_hash(), before, "held against the quorum, and forgotten");

    w.ok(FinalizeVersion { version: 3 });
    for command in new.into_iter().enumerate().map(|(n, command)| match command {
        Command::CreateTopic(create) => CreateTopic { id: topic_id(10 + n as u64), ..create }.into(),
        other => other,
    }) {
        w.ok(command);
    }
    w.ok(alter(vec![setting("min.insync.replicas", "1"), setting(IDLE, "TRUE")]));
    assert_eq!(shown(&w, "min.insync.replicas"), ("1".to_owned(), settings::Source::Topic));
    assert_eq!(shown(&w, IDLE), ("true".to_owned(), settings::Source::Topic));
    assert_eq!(
        w.state.effective(w.state.topic(topic_id(1)).expect("there")).quorum,
        QUORUM,
        "the quorum is what holds"
    );
    let again = decode_snapshot(&encode_snapshot(&w.state)).expect("a whole snapshot");
    assert_eq!(again.state_hash(), w.state.state_hash());
    assert_eq!(
        w.refused(alter(vec![setting("esker.ack.quorum", "1"), setting("min.insync.replicas", "2")])),
        ErrorCode::InvalidConfig
    );
    w.ok(alter(vec![Setting { name: IDLE.to_owned(), value: None }]));
    assert_eq!(shown(&w, IDLE), ("false".to_owned(), settings::Source::Default));
}

#[test]
fn newer_topic_configs_of_kafka_require_version_12() {
    let mut w = World::new(3, 1, 1);
    let old = ClusterRecord { version: 11, ..ClusterRecord::clone(w.state.cluster().expect("born")) };
    let rows = w.state.rows().filter(|row| !matches!(row, Change::Cluster(_))).chain([Change::Cluster(old.into())]);
    w.state = State::from_rows(w.state.revision(), w.state.wall(), rows);
    w.ok(alter(vec![setting("message.timestamp.before.max.ms", "9223372036854775807")]));
    let new = [
        setting("max.decompressed.message.bytes", "2147483639"),
        setting("message.timestamp.before.max.ms", "86400000"),
        setting("remote.copy.lag.bytes", "-1"),
        setting("remote.copy.lag.ms", "0"),
    ];
    for change in &new {
        assert_eq!(w.refused(alter(vec![change.clone()])), ErrorCode::NewerVersion, "{change:?}");
    }
    w.ok(FinalizeVersion { version: 12 });
    w.ok(alter(new.into()));
}

#[test]
fn the_bucket_is_promised_only_where_segments_go_there() {
    let mut w = World::new(3, 1, 1);
    w.ok(alter(vec![setting("remote.storage.enable", "true")]));
    assert_eq!(w.refused(alter(vec![setting("esker.offload", "false")])), ErrorCode::InvalidConfig);
    w.ok(alter(vec![setting("esker.offload", "false"), setting("remote.storage.enable", "false")]));
}
