//! Many seeds on a few threads. Each seed is alone on its thread; the sum does not depend on how they were spread.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use esker_types::AllRules;

use crate::plan::{Plan, WITH_ROLLBACKS};
use crate::run::{Report, run};
use crate::show::number;
use crate::sometimes::Sometimes;

/// Seeds per kind of run. A larger offset would select a run of the next kind.
const OFFSETS: u64 = WITH_ROLLBACKS;

/// Splits `count` runs into fixed and fresh ones, as offsets from the first seed of a kind. The fixed ones start at
/// `ESKER_SIM_FIRST`. If `ESKER_SIM_FRESH` is set, half of the runs derive from that number.
pub fn offsets(count: u64) -> [Range<u64>; 2] {
    let (first, fresh) = (number("ESKER_SIM_FIRST").unwrap_or(0), number("ESKER_SIM_FRESH"));
    let fresh = fresh.map(|n| OFFSETS / 4 + n % (OFFSETS / 2)).map_or(0..0, |start| start..start + count / 2);
    let fixed = first..first + count - (fresh.end - fresh.start);
    assert!(fixed.end.max(fresh.end) <= OFFSETS, "ESKER_SIM_FIRST plus ESKER_SIM_SEEDS must not exceed {OFFSETS}");
    [fixed, fresh]
}

/// What a campaign showed.
#[derive(Debug, Default)]
pub struct Outcome {
    pub seeds: u64,
    pub events: u64,
    pub acks: u64,
    pub beyond_model: u64,
    /// Seeds that were run twice.
    pub repeated: u64,
    pub cases: Sometimes,
    /// The failing seed with the lowest number.
    pub failure: Option<(u64, String)>,
}

impl Outcome {
    fn take(&mut self, seed: u64, report: &Report) {
        self.seeds += 1;
        self.events += report.events;
        self.acks += report.acks;
        self.beyond_model += u64::from(report.beyond_model);
        self.cases.merge(&report.cases);
        if let Some(violation) = &report.violation {
            self.fail(seed, format!("{}: {}", violation.rule, violation.text));
        }
    }

    fn fail(&mut self, seed: u64, text: String) {
        if self.failure.as_ref().is_none_or(|(first, _)| seed < *first) {
            self.failure = Some((seed, text));
        }
    }

    fn merge(&mut self, other: Self) {
        self.seeds += other.seeds;
        self.events += other.events;
        self.acks += other.acks;
        self.beyond_model += other.beyond_model;
        self.repeated += other.repeated;
        self.cases.merge(&other.cases);
        if let Some((seed, text)) = other.failure {
            self.fail(seed, text);
        }
    }
}

/// Runs `count` seeds from `first` on `ESKER_SIM_THREADS` threads (default 2) and stops early after a failure.
/// Every hundredth seed runs twice: a difference is a failure, since then no seed names its run.
pub fn campaign(first: u64, count: u64) -> Outcome {
    let next = AtomicU64::new(first);
    let stop = first + count;
    let work = || {
        let mut outcome = Outcome::default();
        while outcome.failure.is_none() {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= stop {
                break;
            }
            let plan = Plan::from_seed(seed);
            let report = run::<AllRules>(&plan, false);
            outcome.take(seed, &report);
            if seed.is_multiple_of(100) {
                outcome.repeated += 1;
                if run::<AllRules>(&plan, false).trace_hash != report.trace_hash {
                    outcome.fail(seed, "two runs of the same seed differ".into());
                }
            }
        }
        if outcome.failure.is_some() {
            next.store(stop, Ordering::Relaxed);
        }
        outcome
    };
    let mut total = Outcome::default();
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..number("ESKER_SIM_THREADS").unwrap_or(2)).map(|_| scope.spawn(work)).collect();
        for worker in workers {
            total.merge(worker.join().expect("runs catch panics of the code under test"));
        }
    });
    total
}
