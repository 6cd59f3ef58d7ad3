//! The whole cluster with one safety rule broken, for each rule. The simulator must notice: what it can't see broken, it can't
//! prove whole.

use std::ops::RangeInclusive;
use std::time::Instant;

use esker_sim::plan::{Plan, WITH_BUCKET, WITH_EXPIRY, WITH_REWRITES, WITH_ROLLBACKS, WITH_TRANSACTIONS, WITH_ZONES};
use esker_sim::run::run;
use esker_sim::show::show;
use esker_types::testing::{OneBroken, without};
use esker_types::{AllRules, Rule};

/// A broken rule, and what the cluster does then.
const MUTANTS: &[(Rule, &str)] = &[
    (Rule::FenceDurable, "fence answered before its fsync"),
    (Rule::FenceBehindAdds, "fence answered before queued adds"),
    (Rule::RecoveryCoverage, "recovery with a coverage of one"),
    (Rule::LimboExcluded, "limbo counts in recovery"),
    (Rule::RestartKeepsLongest, "a rolled-back member shortens the segment"),
    (Rule::RestartAwaitsMembers, "no wait for the only intact member"),
    (Rule::InstanceIdentity, "same identity after a wipe"),
    (Rule::ForceWaitsForMembers, "a force-close that does not wait for members that live"),
    (Rule::LostOffsetsJump, "offsets behind a force-close given out again"),
    (Rule::FreezeBeforeRoll, "late acks in a roll"),
    (Rule::WriteBack, "no write-back"),
    (Rule::WriteBackWholeSuffix, "write-back per entry"),
    (Rule::StayFrozenWhileUnknown, "unfreeze after a read"),
    (Rule::HandoverFreezes, "handover without freeze"),
    (Rule::OwnStartOnly, "a restarted process continues its segment"),
    (Rule::SnapshotFoldsPrefix, "snapshot from the live table"),
    (Rule::FencesSurviveGc, "fence table dropped by GC"),
    (Rule::SortKeepsSource, "a sorted file's source freed too early"),
    (Rule::AckAfterFsync, "ack before fsync"),
    (Rule::LimboIsUnknown, "NO_SUCH_ENTRY in limbo"),
    (Rule::TornIsCut, "torn taken for corrupt"),
    (Rule::CorruptIsLimbo, "corrupt taken for torn"),
    (Rule::OneOpenSegment, "two OPEN segments"),
    (Rule::RangeNeedsRecovery, "OFFSET_OUT_OF_RANGE from an unrecovered owner"),
    (Rule::DedupePending, "dedupe ignores pending batches"),
    (Rule::DuplicateKeepsOffset, "a duplicate answered with the new offset"),
    (Rule::EpochsReadAtBoot, "no epoch read at boot"),
    (Rule::OffloadVerified, "offload commit without verify"),
    (Rule::DropAfterSecondRead, "copies dropped without a second read"),
    (Rule::DeleteAfterMetadata, "delete before metadata"),
    (Rule::DeleteAfterGrace, "delete without a grace"),
    (Rule::SweepByReachability, "sweep by record instead of reachability"),
    (Rule::GravesSpareShared, "a grave of a shared object deletes it"),
    (Rule::SweepAsksAllSegments, "the sweep looks at a shared object's first segment only"),
    (Rule::GivenUpIsFreed, "copies dropped only when the log start stands still"),
    (Rule::RetentionSeesManifest, "retention by time that ignores the manifest"),
    (Rule::ZoneLimit, "an ack quorum placed in one zone"),
    (Rule::MisplacedRolls, "a misplaced segment stays open"),
    (Rule::SubstituteSpansZones, "a substitute in the zone of the last replica"),
    (Rule::RepairSpreadsZones, "replicas stay in one zone"),
    (Rule::OrphansKept, "orphan mass-delete"),
    (Rule::CacheChecked, "cache without CRC"),
    (Rule::EndAfterDecision, "partitions told before the decision is in the log"),
    (Rule::OverAfterMarkers, "a transaction over with its first marker"),
    (Rule::EnrolledFirst, "a first batch taken without asking"),
    (Rule::EnrolmentAppended, "an answer that rests on no append"),
    (Rule::EndVoidsEnrolment, "an old answer lets a batch in behind the end"),
    (Rule::EndNamesTransaction, "an end that may mean the next transaction"),
    (Rule::StableFromAcked, "the last stable offset from entries on their way"),
    (Rule::FenceRaisesEpoch, "a transaction taken from a producer that goes on"),
    (Rule::AbortsOutliveLoss, "aborts with a lost marker are forgotten"),
    (Rule::LossEndsTransactions, "a transaction stays open after a restore"),
    (Rule::RewrittenWhole, "a segment replaced by what was sent, not stored"),
];

/// Rules of which only runs with transactions know.
const OF_TRANSACTIONS: RangeInclusive<u32> = Rule::EndAfterDecision as u32..=Rule::LossEndsTransactions as u32;

/// For mutants that few runs detect, the turn of a hunt to try first. An outdated entry only costs time.
const KNOWN_TURNS: &[(Rule, u64)] = &[
    (Rule::FenceBehindAdds, 1_067),
    (Rule::LimboExcluded, 3_386),
    (Rule::LimboIsUnknown, 1_986),
    (Rule::EndAfterDecision, 3_086),
    (Rule::EndNamesTransaction, 713),
];

/// How a hunt for a mutant ended.
#[derive(Clone, Debug)]
pub struct Kill {
    /// The turn that detected the mutant, plus one.
    pub seeds: u64,
    pub rule: &'static str,
    pub text: String,
}

/// Runs seeds until one shows a broken promise, at most `seeds` of them: with transactions or rewritten segments if the rule is about
/// those, else of the log and with a bucket, in turn.
fn hunt(rule: Rule, seeds: u64) -> Option<Kill> {
    let known = KNOWN_TURNS.iter().filter(|(of, _)| *of == rule).map(|(_, turn)| *turn);
    known.chain(0..seeds).find_map(|turn| {
        let seed = match rule {
            Rule::RetentionSeesManifest => WITH_EXPIRY + turn,
            Rule::ZoneLimit | Rule::MisplacedRolls | Rule::SubstituteSpansZones | Rule::RepairSpreadsZones => {
                WITH_ZONES + turn
            }
            Rule::RestartKeepsLongest | Rule::RestartAwaitsMembers => WITH_ROLLBACKS + turn,
            Rule::RewrittenWhole => WITH_REWRITES + turn,
            rule if OF_TRANSACTIONS.contains(&(rule as u32)) => WITH_TRANSACTIONS + turn,
            _ => turn / 2 + turn % 2 * WITH_BUCKET,
        };
        let plan = Plan { sorts: rule == Rule::SortKeepsSource, ..Plan::from_seed(seed) };
        let violation = without(rule, || run::<OneBroken>(&plan, false)).violation?;
        // A cluster that stands still is a poor witness: a broken rule must break what was promised.
        if violation.rule == "live" {
            return None;
        }
        // What breaks with all rules in force too is no proof of the broken one.
        if run::<AllRules>(&plan, false).violation.is_some() {
            return None;
        }
        Some(Kill { seeds: turn + 1, rule: violation.rule, text: violation.text })
    })
}

/// A survivor of so many seeds is a bug of the simulator.
const SEEDS: u64 = 5_000;

/// Those that `ESKER_SIM_MUTANT` names, or all.
fn chosen() -> Vec<(Rule, &'static str)> {
    let only = std::env::var("ESKER_SIM_MUTANT").ok();
    let is_chosen = |rule: Rule| only.as_ref().is_none_or(|only| *only == format!("{rule:?}"));
    MUTANTS.iter().copied().filter(|(rule, _)| is_chosen(*rule)).collect()
}

/// Shows one seed under a mutant, line by line: `ESKER_SIM_MUTANT=FenceDurable ESKER_SIM_SORTS=0 ESKER_SIM_SEED=7`.
#[test]
fn one_seed_of_a_mutant() {
    if let [(rule, _)] = chosen()[..] {
        without(rule, || show(run::<OneBroken>));
    }
}

/// Every rule that can be switched off is missed within the bound, and a person can read how soon.
#[test]
fn each_mutant_is_killed() {
    let chosen = chosen();
    if cfg!(debug_assertions) && chosen.len() > 1 {
        println!("SKIP mutants: they take minutes without --release");
        return;
    }
    let next = std::sync::atomic::AtomicUsize::new(0);
    let hunt = || {
        let mut survivors = Vec::new();
        while let Some((rule, name)) = chosen.get(next.fetch_add(1, std::sync::atomic::Ordering::Relaxed)) {
            let start = Instant::now();
            match hunt(*rule, SEEDS) {
                Some(kill) => println!(
                    "{:>5} seeds {:>7.2} s  {:<26} {name:<45} {}: {}",
                    kill.seeds,
                    start.elapsed().as_secs_f64(),
                    format!("{rule:?}"),
                    kill.rule,
                    kill.text.chars().take(150).collect::<String>()
                ),
                None => {
                    println!("      survived {SEEDS} seeds  {rule:?}: {name}");
                    survivors.push(*rule);
                }
            }
        }
        survivors
    };
    let survivors: Vec<_> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..2).map(|_| scope.spawn(hunt)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("hunts do not panic")).collect()
    });
    assert!(survivors.is_empty(), "mutants that nobody missed: {survivors:?}");
}
