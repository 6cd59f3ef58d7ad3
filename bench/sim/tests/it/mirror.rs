//! Mirror topics: rules M1 to M7.

use esker_sim::campaign::campaign;
use esker_sim::plan::{Plan, WITH_MIRROR};
use esker_sim::run::run;
use esker_sim::show::number;
use esker_types::testing::{OneBroken, without};
use esker_types::{AllRules, Rule};

/// A broken rule, and the violations that show it.
const MUTANTS: &[(Rule, &[&str])] = &[
    (Rule::MirrorNamesEnd, &["M1"]),
    (Rule::MirrorCopiesDecided, &["M2"]),
    (Rule::MirrorOutcomeFromList, &["M2"]),
    // A producer's batch is acked as a duplicate of a mirrored one.
    (Rule::ForeignLeavesNoState, &["I3"]),
    (Rule::MirrorOrProducers, &["M4"]),
    (Rule::MirrorEndAfterFence, &["M5"]),
    (Rule::MirrorComparesLast, &["M6"]),
    (Rule::MirroredOffsetsClamped, &["M7"]),
    (Rule::LocalCommitsStay, &["M7"]),
];

/// Few enough for a dev build; `many_seeds` runs more.
#[test]
fn a_mirror_has_the_records_and_outcomes_of_its_source() {
    let (first, count) = (number("ESKER_SIM_FIRST").unwrap_or(0), number("ESKER_SIM_SEEDS").unwrap_or(20));
    let outcome = campaign(WITH_MIRROR + first, count);
    println!("{} seeds, {} events, {} acks\n{}", outcome.seeds, outcome.events, outcome.acks, outcome.cases);
    if let Some((seed, text)) = outcome.failure {
        panic!("{text}\nrerun: {}", Plan::from_seed(seed).rerun_line());
    }
}

#[test]
fn each_mutant_of_a_mirror_rule_is_killed() {
    for (rule, expected) in MUTANTS {
        let kills = |turn: u64| {
            let plan = Plan::from_seed(WITH_MIRROR + turn);
            let violation = without(*rule, || run::<OneBroken>(&plan, false)).violation?;
            let is_witness = expected.contains(&violation.rule) && run::<AllRules>(&plan, false).violation.is_none();
            is_witness.then_some((turn + 1, violation))
        };
        let (seeds, violation) = (0..1_000).find_map(kills).unwrap_or_else(|| panic!("{rule:?} survived"));
        println!("{seeds:>5} seeds  {rule:?}  {}: {}", violation.rule, violation.text);
    }
}
