use std::time::Instant;

use esker_sim::campaign::{campaign, offsets};
use esker_sim::plan::{
    Plan, WITH_BUCKET, WITH_EXPIRY, WITH_FOLLOWERS, WITH_MACHINES, WITH_MIRROR, WITH_REWRITES, WITH_ROLLBACKS,
    WITH_TRANSACTIONS, WITH_ZONES,
};
use esker_sim::run::run;
use esker_sim::show::{number, show};
use esker_sim::shrink::shrink;
use esker_sim::sometimes::Sometimes;
use esker_types::AllRules;

/// Seeds of the log that a release build runs with `ESKER_LONG=1`.
const SEEDS: u64 = 100_000;
/// The fixed half of a default run must reach every case.
const SEEDS_FOR_ALL_CASES: u64 = 5_000;

/// Each kind of run, its first seed, and the number of seeds of the log per seed of this kind.
const KINDS: [(&str, u64, u64); 10] = [
    ("of the log", 0, 1),
    ("with rolled-back disks", WITH_ROLLBACKS, 20),
    ("with a bucket", WITH_BUCKET, 10),
    ("with retention by time", WITH_EXPIRY, 20),
    ("with a mirror", WITH_MIRROR, 20),
    ("with zones", WITH_ZONES, 200),
    ("with followers and staging", WITH_FOLLOWERS, 40),
    ("of machines", WITH_MACHINES, 10),
    ("with transactions", WITH_TRANSACTIONS, 20),
    ("with rewritten segments", WITH_REWRITES, 10),
];

/// Many seeds, no broken promise, and every case that matters was met. By default a tenth of them, in a dev build a hundredth.
#[test]
fn many_seeds() {
    let share = match std::env::var_os("ESKER_LONG") {
        _ if cfg!(debug_assertions) => 100,
        Some(_) => 1,
        None => 10,
    };
    let count = number("ESKER_SIM_SEEDS").unwrap_or(SEEDS / share);
    let (mut cases, mut failures) = (Sometimes::default(), Vec::new());
    for (what, base, divisor) in KINDS {
        for (range, is_fixed) in offsets(count / divisor).into_iter().zip([true, false]) {
            if range.is_empty() {
                continue;
            }
            let (first, count, start) = (base + range.start, range.end - range.start, Instant::now());
            let outcome = campaign(first, count);
            println!("{} seeds {what} from {first} in {:.1} s", outcome.seeds, start.elapsed().as_secs_f64());
            println!(
                "{} events, {} acks, {} seeds beyond the fault model, {} seeds run twice",
                outcome.events, outcome.acks, outcome.beyond_model, outcome.repeated
            );
            if let Some((seed, text)) = outcome.failure {
                failures.push(explain(seed, &text));
                continue;
            }
            assert_eq!(outcome.seeds, count);
            assert!(outcome.repeated >= count / 100, "1 % of the seeds run twice");
            if is_fixed {
                cases.merge(&outcome.cases);
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    println!("{cases}");
    let (never, [fixed, _]) = (cases.never_met(), offsets(count));
    if !never.is_empty() {
        assert!(fixed.start > 0 || fixed.end < SEEDS_FOR_ALL_CASES, "no run reached these cases: {never:?}");
        println!("SKIP cases that these seeds did not reach: {never:?}");
    }
}

/// What a person needs of a failing seed: why, the smallest plan that still fails, and the line that shows it.
fn explain(seed: u64, text: &str) -> String {
    let plan = Plan::from_seed(seed);
    let report = run::<AllRules>(&plan, false);
    let (small, report) = shrink(&plan, report, run::<AllRules>, 300);
    let violation = report.violation.map(|v| format!("{}: {}", v.rule, v.text)).unwrap_or_default();
    format!(
        "seed {seed} breaks a promise\n  {text}\nshrunk to {:?}, {} acts\n  {violation}\nrerun: {}\n",
        small.faults,
        small.acts,
        small.rerun_line()
    )
}

/// Shows one seed, line by line, if the environment names one.
#[test]
fn one_seed() {
    show(run::<AllRules>);
}

/// Few enough for a dev build. `ESKER_SIM_SEEDS` runs more.
#[test]
fn zones_are_lost_in_turn() {
    let (first, count) = (number("ESKER_SIM_FIRST").unwrap_or(0), number("ESKER_SIM_SEEDS").unwrap_or(20));
    let outcome = campaign(WITH_ZONES + first, count);
    println!("{} seeds, {} events, {} acks", outcome.seeds, outcome.events, outcome.acks);
    if let Some((seed, text)) = outcome.failure {
        panic!("{}", explain(seed, &text));
    }
}
