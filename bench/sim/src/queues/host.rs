//! The host of the machine and its state log: appends, crashes, loads and responses.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use esker_gateway_core::machine::{KeyedRecord, Machine, Running, Step, Ticket};
use esker_gateway_core::queue::{Event, JobId, LogBounds, QueueMachine, Request, Response, Status};
use esker_types::{Epoch, Offset, Rule, Rules, Time};

use super::World;
use super::deliveries::Submitted;

#[derive(Default)]
pub struct Host {
    running: Option<Running<QueueMachine>>,
    /// The state log: one batch for each offset from `start` on.
    batches: Vec<Vec<KeyedRecord>>,
    start: usize,
    /// Records before the first batch are lost.
    has_gap: bool,
    under_way: Option<Vec<KeyedRecord>>,
    asked: BTreeMap<Ticket, Asked>,
    tickets: Ticket,
    pub jobs: Vec<Event>,
    /// Appends of earlier leaders that can still reach their target.
    pub zombies: Vec<Event>,
    pub reported: LogBounds,
    pub floor: Option<Offset>,
    copy: Option<Bytes>,
    pub status: Option<Status>,
    pub backlog: Option<u64>,
}

/// What a response is for.
pub enum Asked {
    Nothing,
    Events,
    Floor,
    Copy,
    Describe,
    Join(usize),
    Acquire(usize),
    Ack(Submitted),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// Another leader fences the log: the append in progress is in it or never will be.
    Crash,
    /// The same leader loads again, and its append in progress can still arrive.
    InDoubt,
    /// All disks are lost.
    Loss,
}

impl Host {
    pub fn is_busy(&self) -> bool {
        self.under_way.is_some() || !self.jobs.is_empty()
    }

    pub fn deadline_ms(&self) -> u64 {
        self.running.as_ref().map_or(0, |running| running.deadline().0.div_ceil(1_000_000))
    }
}

impl<R: Rules> World<R> {
    /// Replaces the machine.
    pub(super) fn load(&mut self, failure: Failure) {
        let host = &mut self.host;
        let mut late = host.under_way.take().filter(|_| self.rng.chance(600));
        if failure != Failure::InDoubt || R::holds(Rule::QueueLoadsToBarrier) {
            host.batches.extend(late.take());
        }
        if failure == Failure::Loss {
            (host.start, host.has_gap, self.has_lost_state) = (host.batches.len(), true, true);
            self.log.lose_blocks(&mut self.rng);
        }
        host.zombies
            .extend(host.jobs.drain(..).filter(|job| matches!(job, Event::Forward { .. } | Event::Index { .. })));
        host.asked.clear();
        (host.floor, host.backlog, host.running) = (None, None, None);

        let mut machine = QueueMachine::with_rules::<R>(self.plan.limits);
        if host.has_gap {
            machine.on_loss();
        }
        let mut records = host.batches[host.start..].iter().flatten();
        let mut loaded = records.try_for_each(|record| machine.replay(&record.key, record.value.as_deref()));
        if let Some(copy) = host.copy.as_ref().filter(|_| machine.needs_copy()) {
            loaded = loaded.and(machine.restore(copy));
        }
        host.batches.extend(late);
        if let Err(error) = loaded {
            return self.violate("S3", format!("the state log does not load: {error}"));
        }
        machine.start(Time::from_millis(self.now), Epoch(1));
        self.host.running = Some(Running::new(machine, Duration::from_millis(5)));
        self.deliveries.on_load(failure == Failure::Loss);
        self.disconnect_all();
        self.note(if failure == Failure::Loss { "state lost" } else { "load" });
        self.send(Request::Events, Asked::Events);
        self.report_bounds(None);
        self.send(Request::Configure(self.plan.config()), Asked::Nothing);
    }

    /// A planned move loses nothing.
    pub(super) fn move_leader(&mut self) {
        self.send(Request::Drain, Asked::Nothing);
        while self.host.under_way.is_some() {
            self.commit();
        }
        self.load(Failure::Crash);
    }

    pub(super) fn report_bounds(&mut self, probe: Option<JobId>) {
        self.host.reported = self.log.bounds();
        self.send(Request::Log { bounds: self.host.reported, probe }, Asked::Nothing);
    }

    pub(super) fn send(&mut self, request: Request, asked: Asked) {
        self.submit(request, asked);
        self.carry_out();
    }

    fn submit(&mut self, request: Request, asked: Asked) {
        let (now, wall) = (Time::from_millis(self.now), self.wall());
        let Some(running) = &mut self.host.running else { return };
        self.host.tickets += 1;
        self.host.asked.insert(self.host.tickets, asked);
        running.machine.request(now, wall, self.host.tickets, request);
    }

    pub(super) fn commit(&mut self) {
        let host = &mut self.host;
        if let (Some(running), Some(batch)) = (&mut host.running, host.under_way.take()) {
            running.appended(host.batches.len() as Offset);
            host.batches.push(batch);
            self.carry_out();
        }
    }

    pub(super) fn sleep(&mut self, ms: u64) {
        self.now += ms;
        let (now, wall) = (Time::from_millis(self.now), self.wall());
        for ticks in 0.. {
            let Some(running) = self.host.running.as_mut().filter(|running| running.deadline() <= now) else { return };
            running.machine.tick(now, wall, wall);
            self.carry_out();
            if ticks == 10 {
                return self.violate("spin", "the machine asks for ticks without time passing".to_owned());
            }
        }
    }

    fn carry_out(&mut self) {
        while let Some(step) = self.host.running.as_mut().and_then(|running| running.poll(Time::from_millis(self.now)))
        {
            match step {
                Step::Append(appends) => {
                    self.host.under_way = Some(appends.into_iter().flat_map(|append| append.records).collect());
                }
                Step::LogStart(offset) => {
                    (self.host.start, self.host.has_gap) = (offset as usize, false);
                    self.note("snapshot");
                }
                Step::Answer { ticket, response } => {
                    let asked = self.host.asked.remove(&ticket).expect("each request is answered once");
                    self.on_response(asked, response);
                }
                Step::Ask { .. } => unreachable!("the queue machine asks by events"),
            }
        }
    }

    fn on_response(&mut self, asked: Asked, response: Response) {
        match (asked, response) {
            (Asked::Events, Response::Events(events)) => {
                events.into_iter().for_each(|event| self.on_event(event));
                self.submit(Request::Events, Asked::Events);
            }
            (Asked::Floor, Response::Floor(floor)) => self.host.floor = Some(floor),
            (Asked::Copy, Response::Copy { bytes, .. }) => self.host.copy = Some(bytes),
            (Asked::Describe, Response::Described(mut all)) => {
                let status = all.pop();
                if let (Some(status), Some(settings)) = (&status, &self.plan.settings)
                    && (status.in_flight > u64::from(settings.in_flight_max)
                        || status.blocked_keys > self.plan.limits.blocked_keys as u64)
                {
                    self.violate("limit", format!("{status:?}"));
                }
                if status.as_ref().is_some_and(|status| status.blocked_keys > 0) {
                    self.note("blocked keys");
                }
                (self.host.backlog, self.host.status) = (status.as_ref().map(|status| status.backlog), status);
            }
            (Asked::Join(consumer), response) => {
                self.consumers[consumer].is_joined = matches!(response, Response::Done)
            }
            (Asked::Acquire(consumer), Response::Acquired(Ok(delivery))) => self.on_delivery(consumer, &delivery),
            (Asked::Acquire(consumer), Response::Acquired(Err(_))) => self.consumers[consumer].is_waiting = true,
            (Asked::Ack(submitted), response) => self.on_acked(&submitted, &response),
            _ => {}
        }
    }
}
