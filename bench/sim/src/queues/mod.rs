//! The queue machine of one partition under fault injection: rules S1-S17 of `deploy/docs/SAFETY.md`.
//!
//! The production machine, its scanner and its formats run against models of the data log, the state log, the forwarding targets
//! and the consumers. The cluster simulation covers the logs themselves. A run injects faults, then stops them and requires that
//! every record is processed.

mod consumers;
mod deliveries;
mod dispatcher;
mod host;
mod log;
mod timers;

use std::collections::BTreeMap;

use esker_gateway_core::queue::{
    Config, Filter, Limits, Mode, Request, Settings, SubscriptionSpec, TimerSettings, retention_limit,
};
use esker_types::random::Rng;
use esker_types::{Offset, Rules};

use self::consumers::Consumer;
use self::deliveries::Deliveries;
use self::dispatcher::Targets;
use self::host::{Asked, Failure, Host};
use self::log::DataLog;

/// The wall clock at the start of a run, in milliseconds.
const EPOCH_MS: i64 = 1_700_000_000_000;
const SUBSCRIPTION: &str = "billing";
/// Steps with faults, and the most rounds after them.
const STEPS: usize = 700;
const HEALING_ROUNDS: usize = 4_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub rule: &'static str,
    pub text: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub violation: Option<Violation>,
    /// How often notable things happened, to show that the runs reach them.
    pub seen: BTreeMap<&'static str, u64>,
}

/// What a seed chooses before the run.
#[derive(Clone, Debug)]
struct Plan {
    /// None: a timer topic.
    settings: Option<Settings>,
    limits: Limits,
    /// Consumers use the requests of share groups.
    pulls: bool,
    keys: u64,
    /// Records with key 0 are nacked for days.
    has_stuck_key: bool,
    loses_state: bool,
    deletes: bool,
}

struct World<R> {
    rules: std::marker::PhantomData<R>,
    rng: Rng,
    plan: Plan,
    /// Milliseconds since the start.
    now: u64,
    has_faults: bool,
    has_lost_state: bool,
    log: DataLog,
    host: Host,
    targets: Targets,
    consumers: Vec<Consumer>,
    members: u64,
    deliveries: Deliveries,
    report: Report,
}

/// Runs one seed. Every third one is a timer topic.
pub fn run<R: Rules>(seed: u64) -> Report {
    let mut rng = Rng::new(seed);
    let plan = Plan::new(&mut rng, seed % 3 == 2);
    let mut world = World::<R> {
        rules: std::marker::PhantomData,
        rng,
        plan,
        now: 0,
        has_faults: true,
        has_lost_state: false,
        log: DataLog::default(),
        host: Host::default(),
        targets: Targets::default(),
        consumers: Vec::new(),
        members: 0,
        deliveries: Deliveries::default(),
        report: Report::default(),
    };
    world.run();
    world.report
}

impl Plan {
    fn new(rng: &mut Rng, has_timers: bool) -> Self {
        let mode =
            rng.pick(&[Mode::Shared, Mode::Shared, Mode::Key, Mode::Key, Mode::Key, Mode::Failover, Mode::Exclusive]);
        let settings = Settings {
            mode,
            filter: rng.chance(200).then(|| Filter::parse("tag in (a, b)").expect("a valid filter").into()),
            read_committed: rng.chance(700),
            delivery_limit: rng.pick(&[2, 4, 50]),
            backoff_ms: rng.pick(&[0, 10]),
            backoff_max_ms: 100,
            lease_ms: rng.pick(&[100, 400]),
            in_flight_max: rng.pick(&[4, 12, 1_000]),
            key_in_flight_max: rng.pick(&[1, 3]),
            dead_letter_copy: rng.chance(800),
            ..Settings::native("orders")
        };
        let limits = Limits {
            waiting: if has_timers { 1_000 } else { rng.pick(&[8, 1_000]) },
            blocked_keys: rng.pick(&[2, 1_000]),
            read_ahead_bytes: rng.pick(&[1, 2_000, 1 << 20]),
            pass_offsets: rng.pick(&[3, 1_000]),
            fast_records: rng.pick(&[1, 256]),
            forward_records: rng.range(1, 4),
            resident_timers: rng.pick(&[6, 6, 1_000]),
            block_timers: 2,
            decisions: rng.pick(&[5, 1_000]),
            snapshot_bytes: rng.pick(&[200, 1 << 20]),
            ..Limits::default()
        };
        Self {
            settings: (!has_timers).then_some(settings),
            limits,
            pulls: rng.chance(400),
            keys: rng.pick(&[2, 5, 30]),
            has_stuck_key: !has_timers && mode == Mode::Key && rng.chance(400),
            loses_state: rng.chance(200),
            deletes: rng.chance(400),
        }
    }

    fn config(&self) -> Config {
        let spec = |settings: &Settings| SubscriptionSpec {
            name: SUBSCRIPTION.into(),
            id: 1,
            start: 0,
            settings: settings.clone(),
        };
        let timers = TimerSettings {
            check_topic: Some("checks".into()),
            check_interval_ms: 400,
            checks: 3,
            ..TimerSettings::new("orders", "due")
        };
        Config {
            topic: "orders".into(),
            partition: 0,
            topic_id: "1".into(),
            stores_blocked_records: true,
            as_of: 1,
            subscriptions: self.settings.iter().map(spec).collect(),
            timers: self.settings.is_none().then_some(timers),
        }
    }
}

impl<R: Rules> World<R> {
    fn run(&mut self) {
        if self.plan.settings.is_some() {
            self.consumers = (0..self.rng.range(1, 4)).map(|_| self.new_consumer()).collect();
        }
        self.load(Failure::Crash);
        for _ in 0..STEPS {
            if self.report.violation.is_some() {
                return;
            }
            self.step();
        }
        self.heal();
    }

    fn step(&mut self) {
        match self.rng.below(200) {
            0..20 => self.produce(),
            20..24 => self.end_transaction(),
            24..40 => self.report_bounds(None),
            40..80 => self.run_job(),
            80..105 => self.commit(),
            105..160 if !self.consumers.is_empty() => {
                let consumer = self.rng.index(self.consumers.len());
                self.consume(consumer);
            }
            105..160 => self.run_job(),
            160..184 => {
                let ms = if self.rng.chance(50) { self.rng.below(600) } else { self.rng.below(20) };
                self.sleep(ms);
            }
            184..186 if self.plan.settings.is_some() => self.log.compact(&mut self.rng),
            186..188 => self.send(Request::Floor, Asked::Floor),
            188..191 if self.plan.deletes => self.apply_retention(),
            191 => self.send(Request::Copy, Asked::Copy),
            192 => self.send(Request::Describe { subscription: None }, Asked::Describe),
            193 => self.run_zombie(),
            194 | 195 => self.load(Failure::Crash),
            196 => self.load(Failure::InDoubt),
            197 if self.plan.loses_state => self.load(Failure::Loss),
            198 => self.move_leader(),
            _ => {}
        }
    }

    /// Without faults, every record must be processed in the end.
    fn heal(&mut self) {
        self.has_faults = false;
        self.end_transaction();
        let until = self.now + 3_600_000;
        for _ in 0..HEALING_ROUNDS {
            if self.report.violation.is_some() || self.now > until {
                break;
            }
            if self.log.bounds() != self.host.reported {
                self.report_bounds(None);
            }
            let mut is_busy = self.host.is_busy();
            self.run_job();
            self.commit();
            for consumer in 0..self.consumers.len() {
                is_busy |= self.consume(consumer);
            }
            if is_busy || self.host.is_busy() {
                continue;
            }
            // `Describe` also wakes the machine, so it must not be what keeps a run going.
            if self.unfinished().is_none() {
                self.send(Request::Describe { subscription: None }, Asked::Describe);
                if self.plan.has_stuck_key || self.host.backlog == Some(0) {
                    return;
                }
            }
            self.sleep(self.host.deadline_ms().saturating_sub(self.now).max(1));
        }
        self.host.backlog = None;
        self.send(Request::Describe { subscription: None }, Asked::Describe);
        self.commit();
        let (offset, status) = (self.unfinished(), self.host.status.take());
        match self.host.backlog {
            Some(0) => self.violate("lost", format!("offset {offset:?} counts as acked and was not processed")),
            _ => self.violate("stuck", format!("offset {offset:?} is not processed: {status:?}")),
        }
    }

    /// The first record that is still to be processed.
    fn unfinished(&self) -> Option<Offset> {
        let is_stuck = |record: &log::Record| self.plan.has_stuck_key && record.key == Some(0);
        let mut records = self.log.records.iter();
        records.find(|(offset, record)| !is_stuck(record) && self.is_needed(**offset)).map(|(offset, _)| *offset)
    }

    fn is_needed(&self, offset: Offset) -> bool {
        match self.plan.settings {
            Some(_) => {
                self.is_deliverable(offset)
                    && !self.deliveries.may_be_accepted(offset)
                    && !self.targets.dead.contains(&offset)
            }
            None => self.is_timer_pending(offset),
        }
    }

    /// Deletes all that the machine allows.
    fn apply_retention(&mut self) {
        let limit = retention_limit::<R>(true, self.host.floor).min(self.log.bounds().stable);
        if let Some(offset) = (self.log.start..limit).find(|offset| self.is_needed(*offset)) {
            self.violate("S14", format!("retention deletes offset {offset}, which was not processed"));
        }
        if limit > self.log.start {
            self.log.start = limit;
            self.note("retention");
        }
    }

    fn produce(&mut self) {
        let wall = self.wall();
        let records = (0..self.rng.range(1, 4)).map(|_| self.new_record()).collect();
        self.log.append(records, self.rng.chance(150), wall);
    }

    fn new_record(&mut self) -> log::Record {
        let timer = self.plan.settings.is_none().then(|| self.new_timer());
        let key = (timer.is_none() && self.rng.chance(950)).then(|| self.rng.below(self.plan.keys));
        log::Record { key, tag: self.rng.pick::<&str>(&["a", "b", "c"]), timer, ..log::Record::default() }
    }

    fn end_transaction(&mut self) {
        let wall = self.wall();
        self.log.end_transaction(self.rng.chance(500), wall);
    }

    fn wall(&self) -> i64 {
        EPOCH_MS + self.now.cast_signed()
    }

    fn note(&mut self, what: &'static str) {
        *self.report.seen.entry(what).or_default() += 1;
    }

    fn violate(&mut self, rule: &'static str, text: String) {
        self.report
            .violation
            .get_or_insert(Violation { rule, text: format!("at {} ms: {text}; {:?}", self.now, self.plan) });
    }
}
