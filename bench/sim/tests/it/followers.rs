//! Followers, staging and shared addresses: rules Z1 to Z11.

use esker_sim::campaign::campaign;
use esker_sim::plan::{Plan, WITH_FOLLOWERS};
use esker_sim::relay::{authorize, produce, transact};
use esker_sim::run::run;
use esker_sim::show::number;
use esker_types::testing::{OneBroken, without};
use esker_types::{AllRules, Rule, Rules};

/// A broken rule, and the violation that shows it.
const MUTANTS: &[(Rule, &str)] = &[
    (Rule::FollowerBelowLac, "I3"),
    (Rule::FollowerOneMark, "I14"),
    (Rule::FollowerFreshRange, "R17"),
    (Rule::FollowerTrims, "I16"),
    (Rule::FollowerExpires, "Z5"),
    (Rule::StagedIsVerified, "Z6"),
    (Rule::ResendIsWhole, "live"),
];

/// Few enough for a dev build; `many_seeds` runs more.
#[test]
fn followers_serve_the_records_of_the_leader() {
    let (first, count) = (number("ESKER_SIM_FIRST").unwrap_or(0), number("ESKER_SIM_SEEDS").unwrap_or(20));
    let outcome = campaign(WITH_FOLLOWERS + first, count);
    println!("{} seeds, {} events, {} acks\n{}", outcome.seeds, outcome.events, outcome.acks, outcome.cases);
    if let Some((seed, text)) = outcome.failure {
        panic!("{text}\nrerun: {}", Plan::from_seed(seed).rerun_line());
    }
}

#[test]
fn each_mutant_of_a_follower_or_of_staging_is_killed() {
    for (rule, expected) in MUTANTS {
        let kills = |turn: u64| {
            let plan = Plan::from_seed(WITH_FOLLOWERS + turn);
            let violation = without(*rule, || run::<OneBroken>(&plan, false)).violation?;
            let is_witness = violation.rule == *expected && run::<AllRules>(&plan, false).violation.is_none();
            is_witness.then_some((turn + 1, violation))
        };
        let (seeds, violation) = (0..2_000).find_map(kills).unwrap_or_else(|| panic!("{rule:?} survived"));
        println!("{seeds:>5} seeds  {rule:?}  {}: {}", violation.rule, violation.text);
    }
}

fn relay<R: Rules>(seed: u64) -> Result<(), &'static str> {
    produce::<R>(seed).and(transact::<R>(seed)).and(authorize::<R>(seed))
}

#[test]
fn an_entry_gateway_keeps_order_and_acls() {
    for seed in 0..number("ESKER_SIM_SEEDS").unwrap_or(5_000) {
        assert_eq!(relay::<AllRules>(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn each_mutant_of_an_entry_gateway_is_killed() {
    for (rule, expected) in [
        (Rule::ForwardInOrder, "reordered"),
        (Rule::ForwardResendsSafely, "duplicated"),
        (Rule::EntryNamesOldest, "skipped"),
        (Rule::RelayLinkFirst, "a late request ended a transaction"),
        (Rule::RelayKeepsClient, "an ACL was bypassed"),
    ] {
        let kills = |seed| without(rule, || relay::<OneBroken>(seed)) == Err(expected);
        assert!((0..1_000).any(kills), "{rule:?} survived");
    }
}
