//! Topics are purged, backups are written late, and the sweep runs at any time: a restore from the newest backup finds the
//! objects of every partition that it lists (R55).

use esker_cache_core::manifest::PageRef;
use esker_cache_core::steps::{Candidate, Verdict, awaits_backup, doomed, verdict};
use esker_metadata_core::*;
use esker_types::random::Rng;
use esker_types::*;

const GRACE_MS: i64 = 1_000;
const TOPICS: u8 = 4;

fn born() -> State {
    let quorum = Quorum { write: 1, ack: 1 };
    let init = InitCluster {
        id: ClusterId([1; 16]),
        quorum,
        auto_create_topics: false,
        default_partitions: 1,
        version: VERSION_MAX,
    };
    let mut state = State::default();
    state.apply::<AllRules>(0, &[init.into()]);
    let topics = (1..=TOPICS).flat_map(|n| {
        let (id, partition) = (TopicId([n; 16]), PartitionId(n.into()));
        let (name, settings) = (format!("t{n}"), TopicSettings::new(quorum));
        let topic = TopicRecord {
            id,
            name,
            partitions: vec![partition],
            settings,
            internal: false,
            mirror: None,
            trashed: None,
            follows: None,
        };
        [Change::Topic(topic.into()), Change::Partition(PartitionRecord::born(partition, id, 0, 0).into())]
    });
    State::from_rows(1, WallMs(0), state.rows().chain(topics))
}

/// Returns the number of objects that the sweep deleted, or None if a restore misses one.
fn run<R: Rules>(seed: u64) -> Option<usize> {
    let key = |n: u8| ObjectKey {
        incarnation: 0,
        partition: PartitionId(n.into()),
        n: 1,
        epoch: Epoch(1),
        attempt: 1,
        shared: false,
    };
    let mut objects: Vec<Candidate> = (1..=TOPICS).map(|n| Candidate::Object(key(n))).collect();
    let (mut state, mut dice) = (born(), Rng::new(seed));
    let mut backup = state.clone();
    for _ in 0..20 {
        let (wall, topic) = (state.wall().0, TopicId([dice.below(TOPICS.into()) as u8 + 1; 16]));
        match dice.below(5) {
            0 => _ = state.apply::<R>(wall, &[DeleteTopic { topic }.into()]),
            1 => _ = state.apply::<R>(wall + GRACE_MS, &[]),
            2 => backup = state.clone(),
            sweep => objects.retain(|object| {
                // An old object of a purged partition is also released without the grace, as unreachable.
                let is_purged = state.deleted(object.partition()).is_some();
                let unreached =
                    || matches!(verdict::<R>(object, &state, None, &|_: &PageRef| None), Ok(Verdict::Delete));
                let released = if sweep == 3 { doomed(object, &state, GRACE_MS) } else { is_purged && unreached() };
                !released || awaits_backup::<R>(object, &state, Some(backup.revision()))
            }),
        }
        if !backup.partitions().all(|record| objects.iter().any(|object| object.partition() == record.id)) {
            return None;
        }
    }
    Some(usize::from(TOPICS) - objects.len())
}

#[derive(Clone, Copy, Debug, Default)]
struct GraceAlone;

impl Rules for GraceAlone {
    const NAME: &'static str = "purged objects do not wait for a backup";
    fn holds(rule: Rule) -> bool {
        rule != Rule::PurgeWaitsForBackup
    }
}

#[test]
fn purged_objects_wait_for_a_backup_and_the_mutant_dies() {
    let deleted: Option<usize> = (0..200).map(run::<AllRules>).sum();
    assert!(deleted > Some(100), "{deleted:?}");
    assert!((0..200).any(|seed| run::<GraceAlone>(seed).is_none()));
}
