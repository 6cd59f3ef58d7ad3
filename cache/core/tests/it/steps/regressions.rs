//! What the simulator found, each as the shortest story that shows it.

use super::*;

/// Its second read fails for ever, and its copies stay. What was closed after it goes to the bucket all the same.
#[test]
fn a_damaged_object_keeps_no_later_segment_from_the_bucket() {
    let mut world = World::<AllRules>::new(1);
    world.faults = false;
    // Few enough that retention takes none.
    (0..4).for_each(|_| world.roll());
    let first_is_in = |world: &World<AllRules>| world.info().chain[0].object.clone();
    let place = (0..100).find_map(|_| {
        world.step();
        first_is_in(&world)
    });
    let name = place.expect("nothing fails").key.to_string();
    world.bucket.insert(name, (Stored::Object { sound: false }, world.wall));
    for _ in 0..400 {
        world.wall += 5;
        world.step();
    }
    let info = world.info();
    assert_eq!(info.record.copies_from, 1, "the only sound copies of the first are on bookies");
    let waiting: Vec<u64> = info.chain.iter().filter(|row| row.object.is_none()).map(|row| row.segment.n).collect();
    assert!(waiting.is_empty(), "segments {waiting:?} wait behind it");
}

/// The version that an expired pin held is gone, rightly: a sweep that asked for it could never judge anything again.
#[test]
fn an_expired_pin_does_not_stop_the_sweep() {
    let mut world = World::<AllRules>::new(1);
    world.faults = false;
    (0..6).for_each(|_| world.roll());
    while world.info().record.root.is_none() {
        world.wall += 5;
        world.step();
    }
    let pinned = world.info().record.root.clone().expect("waited for");
    let pin = Pin { partition: world.partition, id: 1, root_ver: pinned.ver, ttl_ms: 1_000 };
    world.apply(pin.into()).expect("it is the current version");
    for turn in 0..1_000 {
        if turn % 50 == 0 {
            world.roll();
            world.copy_metadata();
        }
        world.wall += 5;
        world.step();
    }
    assert!(!world.bucket.contains_key(&pinned.key.to_string()), "its grave is empty by now");
    let n = world.info().chain.last().expect("rolled").segment.n;
    let epoch = world.info().record.epoch;
    let orphan = ObjectKey { incarnation: 0, partition: world.partition, n, epoch, attempt: u64::MAX, shared: false };
    world.put(orphan.to_string(), Stored::Object { sound: true });
    world.wall += SWEEP_AGE_MS as i64 + 1;
    world.roll();
    world.sweep();
    assert!(!world.bucket.contains_key(&orphan.to_string()), "nothing reaches it");
}

/// Topics may keep their copies for ever; a bookie without room can't.
#[test]
fn copies_go_before_a_disk_is_full() {
    let mut world = World::<AllRules>::new(1);
    world.faults = false;
    (0..5).for_each(|_| world.roll());
    let keep = Policy { local_retention_ms: None, retention_bytes: None, ..policy() };
    let mut run = |policy: Policy| {
        for _ in 0..200 {
            world.wall += 5;
            let info = world.info();
            if let Some(step) = world.tier.next(WallMs(world.wall), &info, &policy)
                && let Some(event) = world.perform(&info, step)
            {
                world.tier.on(event);
            }
        }
        world.info().record.copies_from
    };
    assert_eq!(run(keep), 1, "nothing asks for them");
    assert_eq!(run(Policy { evict_below: 3, ..keep }), 3);
    assert_eq!(run(Policy { evict_below: u64::MAX, ..keep }), 4, "the newest closed one stays");
}

/// Retention took one segment of three, and nothing is written any more: its object goes even if it held fewer records
/// than the others.
#[test]
fn a_small_segment_below_the_log_start_leaves_the_bucket() {
    let mut world = World::<AllRules>::new(1);
    world.faults = false;
    world.roll();
    [9, 10, 10].into_iter().for_each(|records| world.roll_of(records));
    let policy = Policy { retention_bytes: Some(200), ..policy() };
    let objects = |world: &World<AllRules>| {
        world.bucket.values().filter(|(stored, _)| matches!(stored, Stored::Object { .. })).count()
    };
    let mut most = 0;
    for _ in 0..1_000 {
        world.wall += 5;
        world.copy_metadata();
        let info = world.info();
        let policy = Policy { revision: world.state.revision(), copied_revision: Some(world.copy.0), ..policy };
        if let Some(step) = world.tier.next(WallMs(world.wall), &info, &policy)
            && let Some(event) = world.perform(&info, step)
        {
            world.tier.on(event);
        }
        most = most.max(objects(&world));
    }
    assert_eq!((world.info().record.log_start, most, objects(&world)), (9, 3, 2));
}

/// When offload is switched on, compaction on bookies can still be rewriting the segment. The metadata quorum compares the
/// digest of the command with the segment's, so the command must carry the digest that was verified.
#[test]
fn an_object_is_not_committed_for_a_segment_that_was_rewritten_after_its_verification() {
    let mut world = World::<AllRules>::new(1);
    world.faults = false;
    (0..2).for_each(|_| world.roll());
    (0..2).for_each(|_| world.step());
    let (mut info, now) = (world.info(), WallMs(world.wall));
    let verified = info.chain[0].digest;
    let step = world.tier.next(now, &info, &policy());
    assert!(matches!(&step, Some(Step::Propose(Command::OffloadCommit(c))) if c.digest == verified), "{step:?}");
    Arc::make_mut(&mut info.chain[0]).digest = !verified;
    // The second time, the read has failed without a result.
    for _ in 0..2 {
        let step = world.tier.next(now, &info, &policy());
        assert!(matches!(&step, Some(Step::Verify { facts, .. }) if facts.digest == !verified), "{step:?}");
    }
}

#[test]
fn a_quiet_partition_writes_its_manifest_less_often() {
    const HOUR: i64 = 2_000;
    let versions = |quiet_fold_age_ms| {
        let mut world = World::<AllRules>::new(1);
        world.faults = false;
        let policy =
            Policy { fold_segments: 64, fold_age_ms: HOUR, quiet_fold_age_ms, retention_bytes: None, ..policy() };
        for tick in 0..60 * 100 {
            if tick % 100 == 0 && tick < 44 * 100 {
                world.roll();
            }
            world.wall += HOUR / 100;
            let info = world.info();
            if let Some(step) = world.tier.next(WallMs(world.wall), &info, &policy)
                && let Some(event) = world.perform(&info, step)
            {
                world.tier.on(event);
            }
        }
        let record = world.info().record;
        assert_eq!(Some(record.folded_to()), record.last.as_ref().map(|last| last.n), "the last few are folded too");
        record.root_ver()
    };
    let (hourly, quiet) = (versions(HOUR), versions(8 * HOUR));
    assert!(hourly >= 5 * quiet, "{hourly} against {quiet}");
}
