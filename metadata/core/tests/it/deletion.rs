//! Trims, their grace period and their record.

use std::sync::Arc;

use esker_metadata_core::conditions::{Code, Survey};
use esker_metadata_core::deletion::*;
use esker_metadata_core::mirror::{CreateMirror, MirrorSource};
use esker_metadata_core::trash::TrashTopic;
use esker_metadata_core::*;
use esker_types::random::Rng;
use esker_types::testing::{OneBroken, without};
use esker_types::*;

use crate::world::*;

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;

/// Ten closed segments of ten records each.
fn fill(mut w: World) -> World {
    w.assign(1);
    for _ in 0..10 {
        w.open();
        w.ok(w.roll_of(10, None));
    }
    w
}

fn written() -> World {
    fill(World::new(3, 1, 1))
}

fn alter(name: &str, value: impl ToString) -> AlterTopic {
    AlterTopic { topic: topic_id(1), settings: vec![setting(name, &value.to_string())], validate_only: false }
}

fn trim(w: &World, to: Offset, reason: impl Into<Reason>) -> Trim {
    let p = w.partition(0);
    Trim { partition: p.id, epoch: p.epoch, to, reason: reason.into(), high_watermark: p.next_offset, has_bucket: true }
}

fn retention(ms: u64) -> Reason {
    Reason::retention(Limits { ms: Some(ms), bytes: None })
}

fn undelete(w: &World, log_start: Offset) -> UndeleteRecords {
    let starts = vec![NewStart { partition: w.partition(0).id, log_start }];
    UndeleteRecords { topic: topic_id(1), starts, principal: "User:ann".to_owned() }
}

/// `kept_from` and the log start.
fn bounds(w: &World) -> (Offset, Offset) {
    (w.partition(0).kept_from(), w.partition(0).log_start)
}

/// Lets the cluster run, and releases what is due.
fn run_for(w: &mut World, hours: i64) {
    for _ in 0..hours {
        w.wall += HOUR;
        w.ok(AdvanceClock {});
        w.state.due_releases::<AllRules>(WallMs(w.wall)).into_iter().for_each(|release| _ = w.ok(release));
    }
}

fn history(w: &World) -> Vec<(Cause, Offset, Offset)> {
    w.partition(0).deletion_history().iter().map(|entry| (entry.reason.cause, entry.from, entry.to)).collect()
}

fn pages(w: &World) -> bool {
    let tally = Survey::default().step(&w.state, usize::MAX).unwrap();
    tally.findings(&w.state).iter().any(|finding| finding.code == Code::RecordsLost)
}

/// Random trims, undeletes, config changes and outages. Commands arrive late, and releases come from a gateway with a wrong clock.
fn violation(start: &World, seed: u64) -> Option<&'static str> {
    const GRACE: i64 = 2 * HOUR;
    let mut w = World { state: start.state.clone(), wall: start.wall };
    w.ok(alter(RECORDS_UNDELETE_MS, GRACE));
    w.ok(alter("retention.ms", 1));
    let mut dice = Rng::new(seed);
    let mut below = |n: i64| dice.below(n as u64) as i64;
    // For each trim in flight: the limit and the number of undeletes when it was proposed.
    let (mut in_flight, mut limit, mut undeletes) = (Vec::new(), 1, 0);
    let (mut deleted_at, mut outage) = ([0; 100], None);
    for _ in 0..60 {
        let (before, mut proposed_at) = (w.partition(0), (limit, undeletes));
        let mut command = Command::from(AdvanceClock {});
        match below(12) {
            0..=2 => {
                in_flight.push((trim(&w, 100.min(before.log_start + 1 + below(9)), retention(limit)), proposed_at))
            }
            3..=5 if !in_flight.is_empty() => {
                let (trim, at) = in_flight.swap_remove(below(in_flight.len() as i64) as usize);
                (command, proposed_at) = (trim.into(), at);
            }
            6 => {
                limit += 1;
                command = alter("retention.ms", limit).into();
            }
            7 => command = undelete(&w, before.log_start - below(9)).into(),
            8 => {
                command = ReleaseRecords { partition: before.id, epoch: before.epoch, to: 100, for_space: false }.into()
            }
            9 if outage.is_none() && below(4) == 0 => {
                w.wall += 3 * DAY;
                outage = Some(w.wall);
            }
            _ => w.wall += below(HOUR),
        }
        w.state.apply::<OneBroken>(w.wall, &[command]);
        let after = w.partition(0);
        (before.log_start..after.log_start).for_each(|offset| deleted_at[offset as usize] = w.wall);
        undeletes += i32::from(after.log_start < before.log_start);
        let (trimmed, released) = (after.log_start > before.log_start, before.kept_from()..after.kept_from());
        let is_recorded = after.deletion_history().iter().all(|entry| entry.reason.cause != Cause::Unrecorded);
        let checks = [
            (trimmed && proposed_at.0 != limit, "R70"),
            (trimmed && proposed_at.1 != undeletes, "R72"),
            (released.clone().any(|offset| w.wall < deleted_at[offset as usize] + GRACE), "R71"),
            (!released.is_empty() && outage.is_some_and(|end| w.wall < end + GRACE), "R74"),
            (after.kept_from() < before.kept_from(), "released offsets returned"),
            (!is_recorded || after.deletions.len() > DELETIONS_MAX, "the record is incomplete or unbounded"),
        ];
        if let Some((_, rule)) = checks.into_iter().find(|(is_violated, _)| *is_violated) {
            return Some(rule);
        }
    }
    run_for(&mut w, 2);
    w.partition(0).kept.map(|_| "records outlive their grace period")
}

#[test]
fn records_are_kept_for_their_grace_period_and_the_mutants_die() {
    let start = written();
    let violations = || (0..500).filter_map(|seed| violation(&start, seed));
    assert_eq!(violations().next(), None);
    for (mutant, rule) in [
        (Rule::TrimChecksTopic, "R70"),
        (Rule::ReleaseAfterGrace, "R71"),
        (Rule::UndeleteRaisesEpoch, "R72"),
        (Rule::DeletionWaitsAfterGap, "R74"),
    ] {
        assert!(without(mutant, || violations().any(|found| found == rule)), "{mutant:?} survives");
    }
}

#[test]
fn a_trim_of_an_archive_or_of_a_deleted_topic_is_rejected() {
    let mut w = World::new(3, 1, 0);
    let source = MirrorSource { cluster: "old".to_owned(), topic: None };
    w.ok(CreateMirror { topic: topic(1, "t", 1), source, archive: true });
    let mut w = fill(w);
    assert_eq!(w.refused(trim(&w, 50, Cause::Mirror)), ErrorCode::Precondition);
    let late = trim(&w, 50, Cause::Request);
    w.ok(TrashTopic { topic: topic_id(1), principal: String::new() });
    assert_eq!(w.refused(late), ErrorCode::TopicDeleted);
}

#[test]
fn replicas_stay_until_the_release_and_a_purge_is_final() {
    let mut w = written();
    w.ok(trim(&w, 50, Cause::Request));
    let drop = DropBookieCopies { partition: w.partition(0).id, epoch: w.partition(0).epoch, upto_n: 3 };
    assert_eq!(w.refused(drop.clone()), ErrorCode::Precondition);
    w.ok(trim(&w, 25, Cause::Purge));
    w.ok(drop);
    assert_eq!(w.refused(undelete(&w, 24)), ErrorCode::Precondition);
    w.ok(undelete(&w, 25));
    assert_eq!(history(&w), [(Cause::Request, 0, 50), (Cause::Purge, 0, 25), (Cause::Undelete, 25, 50)]);
}

#[test]
fn there_is_no_grace_period_without_offload_or_after_an_upgrade() {
    let mut w = written();
    w.ok(Trim { has_bucket: false, ..trim(&w, 10, Cause::Request) });
    w.ok(trim(&w, 20, Cause::Request));
    w.ok(Trim { has_bucket: false, ..trim(&w, 30, Cause::Request) });
    assert_eq!(bounds(&w), (10, 30), "one gateway without a bucket ends no grace period");
    w.ok(alter("esker.offload", false));
    w.ok(trim(&w, 40, Cause::Request));
    assert_eq!(bounds(&w), (40, 40));

    let mut w = World { state: State::default(), wall: 1_000 };
    w.ok(InitCluster { version: 10, ..init(1) });
    w.apply(&[bookie(1).into(), bookie(2).into(), bookie(3).into(), gateway(1, 1).into(), topic(1, "t", 1).into()]);
    let mut w = fill(w);
    assert_eq!(w.refused(alter(RECORDS_UNDELETE_MS, 5)), ErrorCode::NewerVersion);
    assert_eq!(w.state.trim_command(trim(&w, 10, retention(1))), None);
    w.ok(w.state.trim_command(trim(&w, 10, Cause::Request)).unwrap());
    w.ok(FinalizeVersion { version: feature::CHECKED_DELETION });
    w.ok(trim(&w, 20, Cause::Request));
    assert_eq!((bounds(&w), history(&w)), ((20, 20), vec![(Cause::Unrecorded, 0, 10), (Cause::Request, 10, 20)]));
}

#[test]
fn a_log_start_that_keeps_moving_is_released_within_nine_eighths_of_the_period() {
    let mut w = written();
    for hour in 1..=100 {
        run_for(&mut w, 1);
        w.ok(trim(&w, hour, Cause::Request));
        assert!((hour.min(24)..=27).contains(&(hour - bounds(&w).0)), "{hour}: {:?}", bounds(&w));
    }
    assert_eq!(history(&w), [(Cause::Request, 0, 100)]);
}

#[test]
fn the_wait_after_an_outage_counts_running_time_and_spares_a_purge() {
    let mut w = written();
    w.ok(trim(&w, 50, Cause::Request));
    for hours in [20, 3] {
        w.wall += 5 * DAY;
        w.ok(AdvanceClock {});
        run_for(&mut w, hours);
    }
    assert_eq!((bounds(&w), w.state.graves_wait_until(&w.partition(0))), ((0, 50), WallMs(w.wall + HOUR)));
    w.ok(trim(&w, 10, Cause::Purge));
    assert_eq!((bounds(&w), w.state.graves_wait_until(&w.partition(0))), ((10, 50), WallMs(0)));
    run_for(&mut w, 1);
    assert_eq!(bounds(&w), (50, 50));

    // After a clock jump everything seems expired. That can be undone for an hour, even with a period of 0.
    w.apply(&[alter(RECORDS_UNDELETE_MS, 0).into(), alter("retention.ms", 9).into()]);
    w.wall += 365 * DAY;
    w.ok(trim(&w, 100, retention(9)));
    assert_eq!(bounds(&w), (50, 100));
    run_for(&mut w, 1);
    assert_eq!(bounds(&w), (100, 100));
}

#[test]
fn an_outage_postpones_the_purge_of_a_deleted_topic() {
    let mut w = written();
    w.ok(TrashTopic { topic: topic_id(1), principal: String::new() });
    w.wall += 5 * DAY;
    w.ok(AdvanceClock {});
    assert_eq!([DAY - 1, DAY].map(|after| w.state.due_purges(WallMs(w.wall + after), |_| false).len()), [0, 1]);
}

#[test]
fn a_full_disk_ends_the_grace_period_only_if_offload_is_stalled() {
    let kept_from = |stalled_before: i64, excess: u64| {
        let mut w = written();
        w.ok(trim(&w, 55, Cause::Request));
        w.ok(trim(&w, 10, Cause::Purge));
        let bookie = w.state.bookie(BookieId(1)).unwrap().clone();
        let releases = w.state.releases_for_bookie::<OneBroken>(&bookie, excess, WallMs(w.wall + stalled_before));
        releases.into_iter().for_each(|release| _ = w.ok(release));
        assert_eq!(history(&w).contains(&(Cause::DiskSpace, 10, 50)), bounds(&w).0 == 50);
        bounds(&w).0
    };
    assert_eq!(kept_from(1, 4_097), 50);
    assert_eq!(kept_from(1, 4_096), 10, "the purged segment frees enough");
    assert_eq!(kept_from(0, 4_097), 10, "offload has had no time");
    assert_eq!(without(Rule::UndoYieldsSpace, || kept_from(1, 4_097)), 10);
}

#[test]
fn deleted_records_take_no_more_of_a_local_bucket_than_is_free() {
    let mut w = written();
    (1..=10).for_each(|n| _ = w.ok(crate::objects::commit(&w, n, 1)));
    w.ok(trim(&w, 50, Cause::Request));
    let half = w.state.stored(&w.partition(0)).compressed / 2;
    assert_eq!([half, half - 1].map(|free| w.state.releases_for_bucket(free).len()), [0, 1]);
}

#[test]
fn the_first_compaction_of_a_written_topic_waits() {
    let wait = |mut w: World, lag_ms: i64| {
        w.apply(&[alter("cleanup.policy", "compact").into(), alter("max.compaction.lag.ms", lag_ms).into()]);
        let until = w.state.compaction_waits_until::<OneBroken>(w.state.topic(topic_id(1)).unwrap(), WallMs(w.wall));
        until.map(|until| until.0 - w.wall)
    };
    assert_eq!(
        [wait(written(), i64::MAX), wait(written(), 5), wait(World::new(3, 1, 1), 5)],
        [Some(DAY), Some(5), None]
    );
    assert_eq!(without(Rule::FirstCompactionWaits, || wait(written(), 5)), None);
    let mut w = written();
    let begin = BeginCompaction { partition: w.partition(0).id, epoch: w.partition(0).epoch, to: 10 };
    assert_eq!(w.refused(begin), ErrorCode::Precondition);
}

#[test]
fn only_a_lowered_limit_that_removes_over_half_warns() {
    let warns = |hours: i64, to: Offset| {
        let mut w = written();
        w.ok(alter("retention.ms", 1));
        run_for(&mut w, hours);
        w.ok(trim(&w, 30, retention(1)));
        w.ok(trim(&w, to, retention(1)));
        assert!(!pages(&w));
        w.partition(0).deletions[0].unacknowledged
    };
    assert_eq!([warns(0, 60), warns(0, 50), warns(2, 60)], [true, false, false]);
}

#[test]
fn a_loss_pages_until_it_is_acknowledged_however_many_deletions_follow() {
    let mut w = written();
    let p = w.partition(0);
    w.ok(DataLoss { partition: p.id, epoch: p.epoch, from: 70, to: 80, principal: "User:ann".to_owned() });
    (1..=40).for_each(|to| _ = w.ok(trim(&w, to, Reason::by(Cause::Request, &format!("User:{to}")))));
    assert_eq!(history(&w)[..2], [(Cause::Lost, 70, 80), (Cause::Request, 0, 26)]);
    assert!(pages(&w));
    w.ok(AcknowledgeDeletions { topic: topic_id(1) });
    assert!(!pages(&w));
}

#[test]
fn a_restore_records_known_records_as_lost_and_waits() {
    for (end, is_loss) in [(100, false), (80, true)] {
        let (mut old, bump) = (written(), Bump { from: 0, incarnation: 1 });
        old.ok(trim(&old, 50, Cause::Request));
        let rows = old.state.rows().map(|row| match row {
            Change::Cluster(row) => Arc::new(bump.cluster(&row)).into(),
            Change::Partition(row) => Arc::new(bump.partition::<AllRules>(&row, end, None, &[])).into(),
            other => other,
        });
        let mut w = World { state: State::default(), wall: 9 * DAY };
        for command in restore_commands(&State::restored(&old.state, rows)) {
            w.ok(command.clone());
            w.ok(command);
        }
        assert_eq!((pages(&w), history(&w).contains(&(Cause::Lost, 80, 100))), (is_loss, is_loss));
        assert_eq!(history(&w).pop(), Some((Cause::Jump, 100, 1 << 40)));
        run_for(&mut w, 24);
        assert_eq!(bounds(&w), (0, 50));
        run_for(&mut w, 1);
        assert_eq!(bounds(&w), (50, 50));
    }
}

#[test]
fn a_partition_stays_purged_when_its_row_is_dropped() {
    let mut w = World::new(3, 1, 1);
    w.ok(topic(2, "wide", 1_200));
    w.ok(DeleteTopic { topic: topic_id(2) });
    for (days, backed_up, rows) in [(6, u64::MAX, 1_200), (1, 1, 1_200), (0, u64::MAX, PURGED_ROWS_KEPT)] {
        w.wall += days * DAY;
        w.ok(ForgetPurged { backed_up });
        assert_eq!(w.state.deleted_partitions().len(), rows);
    }
    assert!((1..2_000).chain([first_id(1)]).filter(|id| w.state.is_purged(PartitionId(*id))).eq(2..=1_201));
}

#[test]
fn ten_thousand_trimming_partitions_add_less_than_three_megabytes() {
    let mut w = World::new(3, 1, 10_000);
    w.ok(alter("retention.ms", 7 * DAY));
    let rows = w.state.rows().map(|row| match row {
        Change::Partition(row) => {
            Arc::new(PartitionRecord { next_offset: 1 << 40, ..PartitionRecord::clone(&row) }).into()
        }
        other => other,
    });
    let mut state = State::from_rows(0, WallMs(1_800_000_000_000), rows);
    let encoded = |state: &State| state.rows().map(|row| wire::encode(&row).len()).sum::<usize>();
    let (before, model) = (encoded(&state), trim(&w, 0, retention(7 * DAY as u64)));
    for hour in 1..=36 {
        let trims = state
            .partitions()
            .filter(|_| hour % 3 == 0)
            .map(|p| Trim { partition: p.id, to: hour << 32, ..model.clone() }.into());
        let trims: Vec<Command> = trims.collect();
        state.apply::<AllRules>(state.wall().0 + HOUR, &trims);
    }
    assert!(state.partitions().all(|record| record.trims.len() == 10));
    let growth = encoded(&state) - before;
    println!("{growth} bytes");
    assert!(growth < 3_000_000);
}

#[test]
fn ten_thousand_purged_topics_leave_less_than_200_kilobytes() {
    let mut w = World::new(3, 1, 1);
    let before = w.state.accounted_bytes();
    let mut for_all = |command: &dyn Fn(u64) -> Command| {
        let commands: Vec<_> = (2..10_002).map(command).collect();
        assert!(w.apply(&commands).results.iter().all(Result::is_ok));
    };
    for_all(&|n| topic(n, &format!("temporary-{n}"), 4).into());
    for_all(&|n| TrashTopic { topic: topic_id(n), principal: "User:tests".to_owned() }.into());
    assert_eq!(w.state.deleted_partitions().len(), 40_000, "empty topics are purged at once");
    let at_first = w.state.accounted_bytes() - before;
    w.wall += 7 * DAY;
    for _ in 0..4 {
        w.ok(ForgetPurged { backed_up: u64::MAX });
    }
    let left = w.state.accounted_bytes() - before;
    println!("{at_first} bytes at first, {left} after a week");
    assert!(left < 200_000, "{left} bytes");
}
