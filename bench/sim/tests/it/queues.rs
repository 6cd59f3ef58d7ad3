//! The queue machine under fault injection, with all rules and with each one broken. `ESKER_SIM_SEEDS` and `ESKER_SIM_FIRST`
//! choose other seeds.

use std::collections::BTreeMap;

use esker_sim::campaign::offsets;
use esker_sim::queues::run;
use esker_sim::show::number;
use esker_types::testing::{OneBroken, without};
use esker_types::{AllRules, Rule};

/// A broken rule, and the violations that count as its detection.
const MUTANTS: [(Rule, &[&str]); 18] = [
    (Rule::QueueAckNeedsLease, &["S1"]),
    (Rule::QueueAckAfterCommit, &["S2"]),
    (Rule::QueueLoadsToBarrier, &["S3", "S8", "lost", "order"]),
    (Rule::QueueStopsAtStable, &["S4"]),
    (Rule::QueueNextWithUnacked, &["lost"]),
    (Rule::QueueLoadKeepsOrder, &["S6"]),
    (Rule::QueueNackRevokes, &["S1", "order"]),
    (Rule::QueueIntentCommitted, &["S8"]),
    (Rule::QueueIntentRepeated, &["S8"]),
    (Rule::QueueAckAfterCopy, &["lost"]),
    (Rule::TimerBlockCommitted, &["lost"]),
    (Rule::TimerReadsFirst, &["S11"]),
    (Rule::QueueLeaseHasDeadline, &["stuck"]),
    (Rule::QueueBusyKeySkipped, &["stuck"]),
    (Rule::QueueRetentionWaits, &["S14"]),
    (Rule::QueueKeyAfterCommit, &["S15"]),
    (Rule::QueueGapIsAcked, &["stuck"]),
    (Rule::QueueLossRestarts, &["lost"]),
];

#[test]
fn many_runs_keep_every_guarantee() {
    let usual = if cfg!(debug_assertions) { 200 } else { 600 };
    let seeds =
        number("ESKER_SIM_SEEDS").unwrap_or(if std::env::var_os("ESKER_LONG").is_some() { 20_000 } else { usual });
    let (mut seen, mut failures) = (BTreeMap::new(), Vec::new());
    for seed in offsets(seeds).into_iter().flatten() {
        let report = run::<AllRules>(seed);
        if let Some(violation) = report.violation {
            let rerun = format!("ESKER_SIM_FIRST={seed} ESKER_SIM_SEEDS=1 cargo test --release -p esker-sim many_runs");
            failures.push(format!("seed {seed}: {}: {}\nrerun: {rerun}", violation.rule, violation.text));
        }
        for (what, count) in report.seen {
            *seen.entry(what).or_insert(0) += count;
        }
    }
    println!("{seen:?}");
    assert!(failures.is_empty(), "{} runs failed:\n{}", failures.len(), failures[..failures.len().min(8)].join("\n"));
    let expected = [
        "blocked keys",
        "check-back",
        "dead letter",
        "index block",
        "redelivery",
        "refused ack",
        "repeated intent",
        "retention",
        "revoked",
        "snapshot",
        "state lost",
        "timer",
    ];
    let missing: Vec<_> = expected.iter().filter(|what| !seen.contains_key(**what)).collect();
    assert!(seeds < 100 || missing.is_empty(), "no run reached {missing:?}");
}

/// A timer is cancelled while it is being forwarded, retention runs, and a new leader repeats the intent.
#[test]
fn retention_keeps_the_records_of_an_intent() {
    let report = run::<AllRules>(1_072_279_739);
    assert_eq!(report.violation, None);
    assert!(report.seen.contains_key("retention") && report.seen.contains_key("timer"));
}

#[test]
fn a_seed_gives_the_same_run() {
    for seed in 0..6 {
        assert_eq!(run::<AllRules>(seed), run::<AllRules>(seed));
    }
}

#[test]
fn every_broken_rule_is_detected() {
    let survives = |(rule, detections): &(Rule, &[&str])| {
        let kill = (0..1_000).find_map(|seed| {
            let violation = without(*rule, || run::<OneBroken>(seed)).violation?;
            let counts = detections.contains(&violation.rule) && run::<AllRules>(seed).violation.is_none();
            counts.then(|| {
                format!("seed {seed}: {}: {}", violation.rule, violation.text.split(';').next().unwrap_or_default())
            })
        });
        println!("{rule:?}: {}", kill.as_deref().unwrap_or("survived").chars().take(150).collect::<String>());
        kill.is_none()
    };
    let survivors: Vec<_> = MUTANTS.into_iter().filter(survives).collect();
    assert!(survivors.is_empty(), "{survivors:?}");
}
