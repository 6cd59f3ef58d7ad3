//! Deleted topics in their grace period.

use esker_metadata_core::trash::{PROTECTION, PurgeReason, PurgeTopic, TrashTopic, UNDELETE_MS, UndeleteTopic};
use esker_metadata_core::*;
use esker_types::random::Rng;
use esker_types::*;

use crate::world::*;

const DAY_MS: i64 = 86_400_000;

/// Topic `t` has an open segment.
fn written() -> World {
    let mut w = World::new(3, 1, 1);
    w.assign(1);
    w.open();
    w
}

fn trash() -> TrashTopic {
    TrashTopic { topic: topic_id(1), principal: String::new() }
}

fn undelete(name: &str) -> UndeleteTopic {
    UndeleteTopic { topic: topic_id(1), name: name.to_owned() }
}

fn alter(name: &str, value: &str) -> AlterTopic {
    AlterTopic { topic: topic_id(1), settings: vec![setting(name, value)], validate_only: false }
}

fn grace(ms: &str) -> AlterBroker {
    AlterBroker { gateway: CLUSTER_WIDE, settings: vec![setting(UNDELETE_MS, ms)], validate_only: false }
}

#[test]
fn a_deleted_topic_frees_its_name_and_keeps_its_partitions() {
    let mut w = written();
    let (before, partition) = (w.state.rows_hash(), w.partition(0));
    w.ok(trash());
    w.ok(trash());
    assert!(w.state.topics().next().is_none() && w.state.live_topic(topic_id(1)).is_none());
    assert_eq!(gc::verdict(&w.state, instance(1), partition.open_id().unwrap()), gc::Verdict::Keep);
    assert_eq!(w.refused(alter("retention.ms", "1")), ErrorCode::UnknownTopicId);
    assert_eq!(w.refused(topic(1, "t", 1)), ErrorCode::TopicDeleted, "a late retry of the creation");
    w.ok(undelete("t"));
    w.ok(undelete("t"));
    assert_eq!(w.state.rows_hash(), before);

    w.ok(trash());
    w.ok(topic(2, "t", 1));
    let loaded = decode_snapshot(&encode_snapshot(&w.state)).unwrap();
    assert_eq!((loaded.topic_by_name("t").unwrap().id, loaded.trashed_topics().count()), (topic_id(2), 1));
    assert_eq!(w.refused(undelete("t")), ErrorCode::TopicExists);
    assert_eq!(w.refused(undelete("__consumer_offsets")), ErrorCode::InvalidTopicName);
    w.ok(undelete("old"));
    assert!(w.state.is_hidden("t", partition.id) && !w.state.is_hidden("old", partition.id));
    w.ok(trash());
    w.ok(topic(3, "old", 1));
    w.ok(w.state.topic(topic_id(1)).unwrap().purge().unwrap());
    assert_eq!(w.state.topics().count(), 2, "the purge leaves the name to its new topic");
    assert!(w.state.deleted(partition.id).is_some());
    assert_eq!(w.refused(undelete("other")), ErrorCode::UnknownTopicId);
}

#[test]
fn purges_are_due_at_the_end_of_the_grace_period_or_to_free_disks() {
    let mut w = written();
    w.ok(trash());
    let due = |after_ms, frees: bool| {
        w.state
            .due_purges(WallMs(w.wall + after_ms), |_| frees)
            .into_iter()
            .map(|(_, reason)| reason)
            .collect::<Vec<_>>()
    };
    assert!(due(DAY_MS - 1, false).is_empty());
    assert_eq!(due(DAY_MS, false), [PurgeReason::Expired]);
    assert_eq!(due(0, true), [PurgeReason::DiskSpace]);
}

#[test]
fn there_is_no_grace_period_if_it_is_zero_or_the_topic_was_never_written() {
    let mut unwritten = World::new(3, 1, 1);
    let mut off = written();
    off.ok(grace("0"));
    for w in [&mut unwritten, &mut off] {
        w.ok(trash());
        assert!(w.state.topic_was_deleted(topic_id(1)));
    }
}

#[test]
fn a_protected_topic_cannot_be_deleted() {
    let mut w = written();
    w.ok(alter(PROTECTION, "true"));
    assert_eq!(w.refused(trash()), ErrorCode::PolicyViolation);
    assert_eq!(w.refused(DeleteTopic { topic: topic_id(1) }), ErrorCode::PolicyViolation);
    w.ok(alter(PROTECTION, "false"));
    w.ok(trash());
}

#[test]
fn an_upgraded_cluster_gets_the_commands_at_version_9_and_no_grace_period() {
    let mut w = World { state: State::default(), wall: 1_000 };
    w.ok(InitCluster { version: 8, ..init(1) });
    (1..=3).for_each(|n| drop(w.ok(bookie(n))));
    w.ok(topic(1, "t", 1));
    let commands: [Command; 4] =
        [trash().into(), undelete("t").into(), alter(PROTECTION, "true").into(), grace("5").into()];
    for command in commands {
        assert_eq!(w.refused(command), ErrorCode::NewerVersion);
    }
    w.ok(DeleteTopic { topic: topic_id(1) });
    assert!(w.state.deleted_partitions().all(|row| row.revision == 0), "the row of version 8");
    w.ok(FinalizeVersion { version: 9 });
    assert_eq!(w.state.undelete_ms(), 0);
    w.ok(grace("5"));
    assert_eq!(w.state.undelete_ms(), 5);
}

/// Random deletions, undeletes and waits, with purges that are applied long after they were proposed. Returns the violation.
fn violation<R: Rules>(start: &State, seed: u64) -> Option<&'static str> {
    let (mut state, mut wall, mut dice) = (start.clone(), 1_000, Rng::new(seed));
    let mut in_flight: Vec<PurgeTopic> = Vec::new();
    // None: the topic is live.
    let mut promised_until = None;
    for _ in 0..30 {
        match dice.below(5) {
            0 => {
                state.apply::<R>(wall, &[trash().into()]);
                promised_until.get_or_insert(wall + DAY_MS);
            }
            1 => {
                state.apply::<R>(wall, &[undelete("t").into()]);
                promised_until = None;
            }
            2 => wall += DAY_MS,
            3 => in_flight
                .extend(state.due_purges(WallMs(wall), |_| false).iter().filter_map(|(topic, _)| topic.purge())),
            _ => _ = state.apply::<R>(wall, &in_flight.pop().into_iter().map(Command::from).collect::<Vec<_>>()),
        }
        let Some(topic) = state.topic(topic_id(1)) else {
            return promised_until
                .is_none_or(|until| wall < until)
                .then_some("R56: purged outside an expired grace period");
        };
        if promised_until.is_some() == (state.effective_under::<R>(topic).retention_ms >= 0) {
            return Some("R57: retention applies to a deleted topic, or not to a live one");
        }
    }
    None
}

fn first_violation<R: Rules>() -> Option<&'static str> {
    let mut w = written();
    w.ok(alter("retention.ms", "60000"));
    (0..500).find_map(|seed| violation::<R>(&w.state, seed))
}

#[derive(Clone, Copy, Debug, Default)]
struct Without<const PURGE: bool>;

impl<const PURGE: bool> Rules for Without<PURGE> {
    const NAME: &'static str = "a rule of deleted topics is off";
    fn holds(rule: Rule) -> bool {
        rule != if PURGE { Rule::PurgeNamesDeletion } else { Rule::TrashPausesRetention }
    }
}

#[test]
fn the_grace_period_is_kept_and_both_mutants_die() {
    assert_eq!(first_violation::<AllRules>(), None);
    assert!(first_violation::<Without<true>>().is_some_and(|found| found.starts_with("R56")));
    assert!(first_violation::<Without<false>>().is_some_and(|found| found.starts_with("R57")));
}
