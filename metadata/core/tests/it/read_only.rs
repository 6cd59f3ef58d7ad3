//! A read-only cluster follows the backups of its source.

use std::sync::Arc;

use esker_metadata_core::read_only::FollowSource;
use esker_metadata_core::*;
use esker_types::*;

use crate::objects::{commit, root};
use crate::world::*;

const JUMP: Offset = 1 << 40;

/// Writes segment `n` of 10 records and offloads it.
fn offload(source: &mut World, n: u64) {
    source.open();
    source.ok(source.roll_of(10, None));
    source.ok(commit(source, n, 1));
}

/// The source has offloaded offsets 0 to 20, and a copy was restored from it.
fn restored(policy: &str) -> (World, World) {
    let mut source = World::new(3, 1, 0);
    source.ok(CreateTopic { settings: vec![setting("cleanup.policy", policy)], ..topic(1, "t", 1) });
    source.assign(1);
    (1..=2).for_each(|n| offload(&mut source, n));
    let bump = Bump { from: 0, incarnation: 1 };
    let rows = source.state.rows().map(|row| match row {
        Change::Cluster(old) => Change::Cluster(Arc::new(bump.cluster(&old))),
        Change::Partition(old) => {
            Change::Partition(Arc::new(bump.partition::<AllRules>(&old, 20, old.last.clone(), &[])))
        }
        other => other,
    });
    let state = State::from_rows(0, WallMs(0), rows).into_read_only(Some(0));
    (source, World { state, wall: 1_000 })
}

fn follow(copy: &mut World, source: &World) -> PartitionRecord {
    for command in copy.state.follow(&source.state) {
        copy.ok(command);
    }
    assert!(copy.state.follow(&source.state).is_empty(), "once is enough");
    copy.partition(0)
}

#[test]
fn the_copy_adopts_the_manifest_and_sees_newer_records_only_if_they_can_replace_older_ones() {
    for (policy, visible_to) in [("delete", 20), ("compact", 30)] {
        let (mut source, mut copy) = restored(policy);
        assert!(copy.state.follow(&source.state).is_empty());
        assert!(!copy.state.effective(copy.state.topic_by_name("t").unwrap()).offload);
        offload(&mut source, 3);
        source.ok(root(&source, 1, 3));
        let record = follow(&mut copy, &source);
        assert_eq!(record.root, source.partition(0).root);
        assert_eq!(record.lost, [LostRange { from: visible_to, to: JUMP }]);
        assert_eq!(copy.state.segments().len(), 0, "the source can replace the objects that the rows name");
    }
}

#[test]
fn the_copy_drops_what_retention_or_a_purge_removes_from_the_source() {
    let (mut source, mut copy) = restored("delete");
    let (partition, epoch) = (source.partition(0).id, source.partition(0).epoch);
    source.ok(DeleteBegin { partition, epoch, log_start: 10 });
    assert_eq!((follow(&mut copy, &source).log_start, copy.state.segments().len()), (10, 1));
    source.ok(DeleteTopic { topic: topic_id(1) });
    let record = follow(&mut copy, &source);
    assert_eq!((record.log_start, record.next_offset, copy.state.segments().len()), (20, JUMP, 0));
}

#[test]
fn an_ordinary_cluster_follows_nothing() {
    let (mut source, _) = restored("delete");
    let command = FollowSource {
        partition: source.partition(0).id,
        log_start: 10,
        root: None,
        lost: Vec::new(),
        compacted: false,
    };
    assert_eq!(source.refused(command), ErrorCode::Precondition);
}
