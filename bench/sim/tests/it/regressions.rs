//! Scenarios that once found a bug, each under the bug's name. The plan is written out, so that a change of the
//! generator does not change what is shown.

use esker_sim::plan::{Fault, Faults, Mode, Plan, Profile};
use esker_sim::run::run;
use esker_sim::sometimes::{Case, Sometimes};
use esker_types::{AllRules, Quorum};

/// A quiet plan on which each story puts its own trouble.
fn plan(seed: u64, quorum: (u8, u8), bookies: usize, faults: &[Fault]) -> Plan {
    Plan {
        profile: Profile::Mixed,
        mode: Mode::Liveness,
        quorum: Quorum { write: quorum.0, ack: quorum.1 },
        bookies,
        gateways: 3,
        partitions: 1,
        producers: 1,
        batches: 13,
        in_flight: 4,
        faults: Faults::of(faults),
        ..as_found(seed)
    }
}

/// Sorting and a shorter stall shift the random numbers, and would turn these scenarios into other ones.
fn as_found(seed: u64) -> Plan {
    Plan { sorts: false, stall_events: u64::MAX, ..Plan::from_seed(seed) }
}

fn assert_clean(plan: &Plan) -> Sometimes {
    let report = run::<AllRules>(plan, false);
    assert_eq!(report.violation, None, "{}", plan.rerun_line());
    assert!(report.acks > 0, "nothing was acked, so nothing was shown");
    report.cases
}

/// With as many bookies as members, two suspects left too few for an ack quorum, and the owner asked for others for
/// ever although all had come back.
#[test]
fn ack_quorum_lost_with_no_spare_bookie() {
    for seed in 80..110 {
        let mut plan = plan(seed, (3, 2), 3, &[Fault::FsyncError, Fault::MisdirectedWrite, Fault::BookieCrash]);
        (plan.network_us, plan.disk_us, plan.metadata_us, plan.member_timeout_ms) = (1_000, 300, 200, 5);
        (plan.nemesis_us, plan.acts) = (2_000, 6);
        assert_clean(&plan);
    }
}

/// Segments too small for what was on its way were closed before anything in them was acked, again and again.
#[test]
fn small_segments_on_slow_links_make_progress() {
    for seed in 398..418 {
        let mut plan = plan(seed, (3, 3), 3, &[Fault::MessageReorder, Fault::MessageDuplicate]);
        (plan.batch_bytes, plan.entry_bytes_max, plan.segment_bytes) = (6_000, 4_000, 4_000);
        (plan.network_us, plan.disk_us, plan.metadata_us) = (8_000, 300, 200);
        (plan.nemesis_us, plan.acts, plan.batches) = (2_000, 8, 6);
        assert_clean(&plan);
    }
}

/// Rolls away from slow members sent everything again, which made the members slower: none of it was ever acked.
#[test]
fn rolls_under_overload_back_off() {
    for seed in 16..26 {
        let mut plan = plan(seed, (3, 3), 5, &[Fault::SlowDisk, Fault::PowerCutAll]);
        (plan.batch_bytes, plan.entry_bytes_max, plan.segment_bytes) = (6_000, 1, 1_200);
        (plan.network_us, plan.disk_us, plan.metadata_us, plan.member_timeout_ms) = (50, 10_000, 200, 30);
        (plan.nemesis_us, plan.acts) = (500, 18);
        assert_clean(&plan);
    }
}

/// A disk was rolled back to before the fence of a segment that had been closed empty. The bookie read only the epochs of
/// its open segments at boot, so it acknowledged the entries of the deposed leader.
#[test]
fn a_rolled_back_disk_keeps_the_fence_of_a_closed_segment() {
    let cases = assert_clean(&as_found(8_589_944_665));
    assert!(cases.count(Case::RolledBackImage) + cases.count(Case::CloneEvicted) > 0, "no disk was rolled back");
}

/// An operator force-closed a mirror's segment, and the checker took the range that was declared lost for a silent gap.
#[test]
fn a_range_declared_lost_is_no_gap_in_a_mirror() {
    assert!(assert_clean(&as_found(1_125_899_906_843_772)).count(Case::ForceClosed) > 0, "nothing was declared lost");
}

/// Two of three disks lose data, and no bookie can take a second replica. The producer's retry is recognised as a duplicate.
#[test]
fn a_retry_is_acknowledged_after_a_force_close_on_one_replica() {
    assert!(assert_clean(&Plan::from_seed(1_049_674_617)).count(Case::ForceClosed) > 0, "nothing was forced closed");
}

/// With replication factor 1, the disk loses a write of a compacted segment before the metadata names that segment.
#[test]
fn a_fault_during_a_rewrite_counts_against_the_new_replica() {
    assert!(assert_clean(&Plan::from_seed(34_364_750_399)).count(Case::LostWrite) > 0, "no write was lost");
}

/// The new leader kept asking the replicas that the tail segment had when it took over, after repair had replaced all of them.
#[test]
fn a_new_leader_follows_the_repair_of_its_tail() {
    assert_clean(&Plan::from_seed(5_089_578));
}

/// Each retry of recovery returned to the two replicas in the lost zone before the third was asked.
#[test]
fn recovery_reaches_the_replica_behind_two_that_time_out() {
    assert_clean(&Plan::from_seed(549_760_861_888));
}

/// A third zone registered during a roll, which then opened a segment with an ack quorum in one zone.
#[test]
fn a_roll_drops_members_that_have_become_misplaced() {
    assert_clean(&Plan::from_seed(549_760_965_902));
}

/// A substitute already held the entries that recovery sent, so its position never advanced and the write window stayed full.
#[test]
fn recovery_completes_on_a_substitute_that_holds_entries_from_an_earlier_attempt() {
    assert_clean(&Plan::from_seed(35_432_012_830));
}

/// A replica rejected a write while its disk was full. There was no substitute, and recovery never tried that replica again.
#[test]
fn recovery_retries_a_replica_whose_disk_was_full() {
    assert_clean(&Plan::from_seed(8_890_421));
}

#[test]
fn the_checker_accepts_rare_but_correct_runs() {
    for seed in [
        8_442_392,       // A slow write outlasts the wait for freed segments.
        4_300_055_299,   // A bit flips between a bookie's scan and its first request.
        4_300_015_661,   // A segment's row outlives its deleted records.
        4_303_705_389,   // An upload and the read that verifies it are both damaged.
        17_187_901_213,  // A handover overtakes the final close.
        17_188_081_187,  // The leader still has the state of its earlier epoch.
        549_763_897_892, // Three zone outages need many events.
    ] {
        assert_clean(&Plan::from_seed(seed));
    }
}
