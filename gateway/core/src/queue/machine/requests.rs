//! Passes each request to its subscription, and keeps the list of subscriptions.

use std::collections::BTreeSet;

use esker_types::{Offset, Rule};

use super::{Queue, QueueMachine};
use crate::machine::{Effect, Ticket};
use crate::queue::api::{Config, Name, Refusal, Request, Response, SubscriptionSpec};
use crate::queue::context::Context;
use crate::queue::event::JobId;
use crate::queue::forward::Forwarder;
use crate::queue::record;
use crate::queue::state::State;
use crate::queue::status::Counters;
use crate::queue::subscription::Subscription;
use crate::queue::timer::Timers;

/// How long deliveries stop for a planned move, in case it is called off.
const DRAIN_MS: i64 = 5_000;

type Outcome = Result<Response, Refusal>;

impl QueueMachine {
    pub(super) fn handle(&mut self, ticket: Ticket, request: Request) {
        let waits_for_commit = match &request {
            Request::Ack(_) => self.cx.holds(Rule::QueueAckAfterCommit),
            Request::Leave { .. } | Request::Skip { .. } | Request::Redrive { .. } => true,
            Request::Describe { .. } | Request::Configure(_) | Request::Floor | Request::Copy | Request::Drain => true,
            Request::Events => {
                if let Some(ticket) = self.listener.replace(ticket) {
                    self.out.at_once(Effect::Answer { ticket, response: Response::Events(Vec::new()) });
                }
                return;
            }
            _ => false,
        };
        match self.respond(request) {
            Ok(response) if waits_for_commit => self.out.answer(ticket, response),
            outcome => self.out.at_once(Effect::Answer { ticket, response: outcome.unwrap_or_else(Response::Refused) }),
        }
    }

    fn respond(&mut self, request: Request) -> Outcome {
        let done = |()| Response::Done;
        match request {
            Request::Join { subscription, member, session } => {
                self.with(&subscription, |cx, queue| queue.join(cx, &member, session).map(done))
            }
            Request::Credit { subscription, member, session, records, bytes } => {
                self.with(&subscription, |cx, queue| queue.credit(cx, &member, session, records, bytes).map(done))
            }
            Request::Leave { subscription, member, session, leases } => self.with(&subscription, |cx, queue| {
                queue.leave(cx, &member, session, leases);
                Ok(Response::Done)
            }),
            Request::Throttle { subscription, member, duration } => self.with(&subscription, |cx, queue| {
                queue.throttle(cx, &member, duration);
                Ok(Response::Done)
            }),
            Request::Acquire(acquire) => {
                let (cx, queue) = self.subscription(&acquire.subscription)?;
                let outcome = queue.acquire(cx, &acquire);
                self.settle(&acquire.subscription);
                outcome.map(Response::Acquired)
            }
            Request::Ack(ack) => self.with(&ack.subscription, |cx, queue| queue.ack(cx, &ack)),
            Request::Skip { subscription, span } => self.with(&subscription, |cx, queue| queue.skip(cx, span)),
            Request::Redrive { subscription, spans } => self.with(&subscription, |cx, queue| queue.redrive(cx, spans)),
            Request::Describe { subscription } => self.describe(subscription.as_ref()),
            Request::Floor => self.floor(),
            Request::Copy if !self.is_configured => Err(Refusal::Loading),
            Request::Copy => {
                self.write_changes();
                let states: Vec<_> = self.queues.iter().map(|(name, slot)| (name, slot.queue.state())).collect();
                Ok(Response::Copy { bytes: record::backup(&states), changes: self.out.appended })
            }
            request => {
                self.notice(request);
                Ok(Response::Done)
            }
        }
    }

    /// The dispatcher's requests that have no result.
    fn notice(&mut self, request: Request) {
        match request {
            Request::Configure(config) => self.configure(config),
            Request::Drain => {
                self.cx.moving_until = self.cx.clock + DRAIN_MS;
                self.pump_all(|_| true);
                self.write_changes();
            }
            Request::Log { bounds, probe } => {
                // Reports can overtake each other, and no bound moves back in one epoch of the data partition.
                let known = &mut self.cx.bounds;
                known.start = known.start.max(bounds.start);
                known.stable = known.stable.max(bounds.stable);
                known.high_watermark = known.high_watermark.max(bounds.high_watermark);
                if let Some(job) = probe.filter(|job| self.cx.jobs.remove(job).is_some())
                    && let Some(Queue::Timers(timers)) = self.queues.get_mut("").map(|slot| &mut slot.queue)
                {
                    timers.on_probed(&self.cx, job);
                }
                self.pump_all(|_| true);
            }
            Request::Read(chunk) => self.on_job(chunk.job, |cx, queue| match queue {
                Queue::Subscription(subscription) => subscription.on_read(cx, chunk),
                Queue::Timers(timers) => timers.on_read(cx, chunk),
                Queue::Unconfigured(_) => {}
            }),
            Request::Routed { job, target } => self.on_job(job, |cx, queue| {
                if let Some((forwarder, ..)) = forwarder(queue, job) {
                    forwarder.on_routed(cx, target);
                }
            }),
            Request::Forwarded { job, outcome } => self.on_job(job, |cx, queue| {
                if let Some((forwarder, state, counters)) = forwarder(queue, job) {
                    forwarder.on_forwarded(cx, state, counters, outcome);
                }
            }),
            Request::Indexed { job, offset } => self.on_job(job, |cx, queue| {
                if let Queue::Timers(timers) = queue {
                    timers.index.on_written(cx, &mut timers.state, job, offset);
                }
            }),
            _ => {}
        }
    }

    fn subscription(&mut self, name: &str) -> Result<(&mut Context, &mut Subscription), Refusal> {
        match self.queues.get_mut(name).map(|slot| &mut slot.queue) {
            _ if !self.is_configured => Err(Refusal::Loading),
            Some(Queue::Subscription(subscription)) => Ok((&mut self.cx, subscription.as_mut())),
            Some(Queue::Unconfigured(_)) => Err(Refusal::Loading),
            Some(Queue::Timers(_)) | None => Err(Refusal::UnknownSubscription),
        }
    }

    fn with(&mut self, name: &Name, act: impl FnOnce(&mut Context, &mut Subscription) -> Outcome) -> Outcome {
        let (cx, subscription) = self.subscription(name)?;
        let outcome = act(cx, subscription);
        self.pump(name);
        outcome
    }

    fn on_job(&mut self, job: JobId, act: impl FnOnce(&Context, &mut Queue)) {
        let Some(name) = self.cx.jobs.remove(&job) else { return };
        if let Some(slot) = self.queues.get_mut(&name) {
            act(&self.cx, &mut slot.queue);
            self.pump(&name);
        }
    }

    fn describe(&mut self, only: Option<&Name>) -> Outcome {
        match only {
            Some(name) => {
                self.subscription(name)?;
                self.pump(name);
            }
            None if self.is_configured => self.pump_all(|_| true),
            None => return Err(Refusal::Loading),
        }
        let slots = self.queues.iter().filter(|(name, _)| only.is_none_or(|only| only == *name));
        let status = slots.filter_map(|(_, slot)| match &slot.queue {
            Queue::Subscription(subscription) => Some(subscription.status(&self.cx)),
            Queue::Timers(timers) => Some(timers.status(&self.cx)),
            Queue::Unconfigured(_) => None,
        });
        Ok(Response::Described(status.collect()))
    }

    fn floor(&mut self) -> Outcome {
        if !self.is_configured {
            return Err(Refusal::Loading);
        }
        self.write_changes();
        let floors = self.queues.values().map(|slot| match &slot.queue {
            Queue::Subscription(subscription) => subscription.floor(&self.cx),
            Queue::Timers(timers) => timers.floor(&self.cx),
            Queue::Unconfigured(state) => state.floor(),
        });
        Ok(Response::Floor(floors.fold(Offset::MAX, Offset::min)))
    }

    fn configure(&mut self, config: Config) {
        (self.cx.topic, self.cx.topic_id, self.cx.partition) = (config.topic, config.topic_id, config.partition);
        let listed: BTreeSet<&Name> = config.subscriptions.iter().map(|spec| &spec.name).collect();
        let deleted = self.queues.iter().filter(|(name, slot)| match name.is_empty() {
            true => config.timers.is_none(),
            false => !listed.contains(name) && slot.queue.state().id <= config.as_of,
        });
        for name in deleted.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.remove(&name);
            self.out.put_raw(record::deleted(&name));
        }
        self.flush();
        for spec in config.subscriptions.into_iter().filter(|spec| !spec.name.is_empty()) {
            self.configure_subscription(spec, config.as_of);
        }
        if let Some(settings) = config.timers {
            let start = settings.done.as_ref().map_or(0, |done| done.start);
            let fresh = State::new(0, start, self.cx.clock);
            let timers = match self.remove("") {
                // The source of this mirror is ahead of the state.
                Some(old) if old.state().start() < start => {
                    Box::new(Timers::new(State { changes: old.state().changes, ..fresh }, settings))
                }
                Some(Queue::Timers(mut timers)) => {
                    timers.settings = settings;
                    timers
                }
                Some(Queue::Unconfigured(state)) => Box::new(Timers::new(*state, settings)),
                _ => Box::new(Timers::new(fresh, settings)),
            };
            self.insert("".into(), Queue::Timers(timers));
        }
        for slot in self.queues.values_mut() {
            slot.queue.state_mut().blocked.stores_records = config.stores_blocked_records;
        }
        self.pump_all(|_| true);
        // The snapshot trims the log past the loss. It must wait until every subscription has state again.
        self.needs_snapshot = self.has_lost && !self.is_configured;
        self.is_configured = true;
    }

    fn configure_subscription(&mut self, spec: SubscriptionSpec, as_of: u64) {
        match self.queues.get(&spec.name).map(|slot| slot.queue.state().id) {
            // This view of the metadata is older than the state.
            Some(id) if id > spec.id && id > as_of => {}
            // A higher id that this view covers: the metadata was restored from before a reset.
            Some(id) if id >= spec.id => {
                let subscription = match self.remove(&spec.name) {
                    Some(Queue::Subscription(mut subscription)) => {
                        subscription.configure(spec.settings);
                        subscription
                    }
                    Some(Queue::Unconfigured(state)) => {
                        Box::new(Subscription::new(&self.cx, spec.name.clone(), *state, spec.settings))
                    }
                    _ => return,
                };
                self.insert(spec.name, Queue::Subscription(subscription));
            }
            _ => self.create(spec),
        }
    }

    /// Gives a subscription new state. After a reset, its consumers must attach again.
    fn create(&mut self, spec: SubscriptionSpec) {
        let skips = self.has_lost && !self.cx.holds(Rule::QueueLossRestarts);
        let start = if skips { self.cx.bounds.high_watermark } else { spec.start.max(0) };
        let state = State::new(spec.id, start, self.cx.clock);
        let mut subscription = Box::new(Subscription::new(&self.cx, spec.name.clone(), state, spec.settings));
        if let Some(Queue::Subscription(old)) = self.remove(&spec.name) {
            subscription.counters = old.counters;
        }
        self.insert(spec.name, Queue::Subscription(subscription));
    }
}

/// The forwarder that waits for `job`, and what it works on.
fn forwarder(queue: &mut Queue, job: JobId) -> Option<(&mut Forwarder, &mut State, &mut Counters)> {
    match queue {
        Queue::Subscription(subscription) => {
            let Subscription { dead_letters, state, counters, .. } = &mut **subscription;
            dead_letters.expects(job).then_some((dead_letters, state, counters))
        }
        Queue::Timers(timers) => {
            let Timers { forwarders, state, counters, .. } = &mut **timers;
            Some((forwarders.iter_mut().find(|forwarder| forwarder.expects(job))?, state, counters))
        }
        Queue::Unconfigured(_) => None,
    }
}
