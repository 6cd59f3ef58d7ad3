//! Drives one queue machine: appends its state, does the IO that it asks for, and routes its events to consumers. Dropping the
//! dispatcher cancels its jobs and ends its attachments, so nothing of one machine reaches the next.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::machine::{Append, Machine, Running, Step, Ticket, batch};
use esker_gateway_core::queue::{Event, JobId, Leaving, LogBounds, Member, Name, QueueMachine, Request, Response};
use esker_gateway_data::storage::partition::{News, QueueLink};
use esker_types::error::ErrorInfo;
use esker_types::{Clocks, Epoch, ErrorCode, Offset};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::consumer::Attachment;
use super::hosted::Hosted;
use super::plan::Plan;
use super::{Pushed, Shared, forward, reader};
use crate::coordinators::host::{Outcome, append, committed, let_go, trim};

/// Messages that wait for one dispatcher. When it is full, senders wait.
const MAILBOX: usize = 1_024;
/// Messages handled before their effects are carried out.
const TURN: usize = 64;
/// The retention floor is refreshed this long after a change of state.
const FLOOR_AFTER_CHANGE: Duration = Duration::from_secs(1);
/// And this long after any other activity.
const FLOOR_INTERVAL: Duration = Duration::from_secs(10);
/// Without activity too: a subscription stops holding it after `retention.abandoned-after`.
const FLOOR_IDLE: Duration = Duration::from_secs(600);

/// Reaches one machine, never its successor.
pub type Mailbox = mpsc::Sender<Message>;
pub type Reply = oneshot::Sender<Response>;
/// A consumer of a subscription.
pub type Key = (Name, Member);

/// A reply is dropped unanswered if the machine stops.
pub enum Message {
    Request(Request, Option<Reply>),
    /// Replaces an earlier attachment of this consumer.
    Attach(Key, Attachment, Reply),
    /// Ignored unless the attachment with this session is the current one.
    Leave(Key, u64, Leaving, Option<Reply>),
}

enum Waiter {
    Caller(Reply),
    Events,
    Floor,
}

pub struct Dispatcher {
    shared: Arc<Shared>,
    hosted: Arc<Hosted>,
    running: Running<QueueMachine>,
    inbox: mpsc::Receiver<Message>,
    moves: mpsc::Receiver<oneshot::Sender<()>>,
    link: Arc<QueueLink>,
    plan: watch::Receiver<Arc<Plan>>,
    appending: Option<BoxFuture<'static, Outcome>>,
    /// Each yields its result for the machine.
    jobs: JoinSet<Option<Request>>,
    waiting: HashMap<Ticket, Waiter>,
    ticket: Ticket,
    attached: HashMap<Key, Attachment>,
    floor_due: Instant,
    /// Epoch and log start of the data partition, as the machine knows them.
    reported: Option<(Epoch, Offset)>,
}

impl Dispatcher {
    pub(super) fn new(shared: Arc<Shared>, hosted: Arc<Hosted>, machine: QueueMachine) -> (Self, Mailbox) {
        let (mailbox, inbox) = mpsc::channel(MAILBOX);
        let (link, moves) = QueueLink::new();
        hosted.data.queue.set(&link);
        shared.metrics.partitions.inc();
        let dispatcher = Self {
            running: Running::new(machine, shared.gateway.config.groups.append_linger.0),
            plan: hosted.plan.clone(),
            shared,
            hosted,
            inbox,
            moves,
            link,
            appending: None,
            jobs: JoinSet::new(),
            waiting: HashMap::new(),
            ticket: 0,
            attached: HashMap::new(),
            floor_due: Instant::now(),
            reported: None,
        };
        (dispatcher, mailbox)
    }

    /// Returns why it stopped.
    pub async fn run(mut self) -> String {
        let clock = self.shared.gateway.clock;
        let (mut data, mut log) = (self.hosted.data.follow(), self.hosted.log.follow());
        let mut messages = Vec::new();
        if !self.send_bounds(None) {
            return "the data partition is not ready".to_owned();
        }
        self.configure();
        self.request(Request::Events, Some(Waiter::Events));
        loop {
            self.on_time();
            self.carry_out();
            let wake = clock.instant(self.running.deadline()).min(self.floor_due);
            // Cancel-safe: each branch takes its item only when it completes, and the append in flight stays in `self`.
            tokio::select! {
                biased;
                _ = let_go(&mut log) => return "the state partition is not ready".to_owned(),
                outcome = committed(&mut self.appending) => match outcome {
                    Ok(base_offset) => {
                        self.running.appended(base_offset);
                        self.floor_due = self.floor_due.min(Instant::now() + FLOOR_AFTER_CHANGE);
                    }
                    Err(refusal) => return format!("an append failed: {refusal}"),
                },
                changed = self.plan.changed() => match changed {
                    Ok(()) => self.configure(),
                    Err(_) => return "the state topic was deleted".to_owned(),
                },
                Some(done) = self.moves.recv() => self.drain(done),
                Some(result) = self.jobs.join_next() => match result {
                    Ok(Some(request)) => self.request(request, None),
                    Ok(None) => {}
                    Err(error) => return format!("a job failed: {error}"),
                },
                _ = data.changed() => match self.send_bounds(None) {
                    true => self.floor_due = self.floor_due.min(Instant::now() + FLOOR_INTERVAL),
                    false => return "the data partition is not ready".to_owned(),
                },
                _ = self.inbox.recv_many(&mut messages, TURN) => self.on_messages(&mut messages),
                () = tokio::time::sleep_until(wake) => {}
            }
        }
    }

    /// Runs on every turn, so that a busy mailbox cannot delay the expiry of leases.
    fn on_time(&mut self) {
        let now = self.shared.gateway.clock.now();
        if self.running.machine.deadline() <= now {
            let (wall, ages) = self.walls();
            self.running.machine.tick(now, wall, ages);
            self.floor_due = self.floor_due.min(Instant::now() + FLOOR_INTERVAL);
        }
        if self.floor_due <= Instant::now() {
            let longest = if self.hosted.cursors.expire() { FLOOR_IDLE } else { FLOOR_INTERVAL };
            let idle = self.shared.gateway.config.retention.abandoned_after.0 / 100;
            self.floor_due = Instant::now() + idle.clamp(FLOOR_INTERVAL, longest);
            self.request(Request::Floor, Some(Waiter::Floor));
        }
    }

    fn on_messages(&mut self, messages: &mut Vec<Message>) {
        // The sender may have refreshed the plan just before it sent its message.
        if self.plan.has_changed().unwrap_or(false) {
            self.configure();
        }
        for message in messages.drain(..) {
            match message {
                Message::Request(request, reply) => {
                    // The caller may have produced a record just before, and expects it to count.
                    if matches!(request, Request::Describe { .. } | Request::Skip { .. }) {
                        self.send_bounds(None);
                    }
                    self.request(request, reply.map(Waiter::Caller));
                }
                Message::Attach(key, attachment, reply) => self.attach(key, attachment, reply),
                Message::Leave(key, session, leases, reply) => {
                    let is_current = self.attached.get(&key).is_some_and(|current| current.session == session);
                    if is_current && let Some(attachment) = self.attached.remove(&key) {
                        let ((subscription, member), session) = (key, attachment.machine_session());
                        let leave = Request::Leave { subscription, member, session, leases };
                        self.request(leave, reply.map(Waiter::Caller));
                    }
                }
            }
        }
    }

    fn attach(&mut self, key: Key, attachment: Attachment, reply: Reply) {
        let session = attachment.machine_session();
        let plan = self.plan.borrow().clone();
        if let Some(error) = outdated(&plan, self.hosted.index, &key.0, &attachment) {
            return attachment.end(error);
        }
        if let Some(former) = self.attached.insert(key.clone(), attachment) {
            former.end(ErrorInfo::new(ErrorCode::FencedInstance, "another consumer has attached with this member id"));
        }
        let (subscription, member) = key;
        match session {
            0 => _ = reply.send(Response::Done),
            _ => self.request(Request::Join { subscription, member, session }, Some(Waiter::Caller(reply))),
        }
    }

    fn configure(&mut self) {
        let (plan, index) = (self.plan.borrow_and_update().clone(), self.hosted.index);
        let ended: Vec<_> = self
            .attached
            .extract_if(|(name, _), attachment| {
                outdated(&plan, index, name, attachment).map(|error| attachment.end(error)).is_some()
            })
            .collect();
        self.hosted.oldest.lock().retain(|name, _| plan.subscription(name).is_some());
        // A new start offset can be above the bounds that the machine has seen.
        self.send_bounds(None);
        self.request(Request::Configure(plan.config(index)), None);
        // The machine keeps its consumers if the plan's generation is older than its state.
        for ((subscription, member), attachment) in ended {
            let session = attachment.machine_session();
            self.request(Request::Leave { subscription, member, session, leases: Leaving::Release }, None);
        }
        self.floor_due = Instant::now();
    }

    /// False: the data partition cannot be read any more.
    fn send_bounds(&mut self, probe: Option<JobId>) -> bool {
        let news = self.hosted.data.news();
        // An undelete lowers the log start. The machine must then load again: it has cached those offsets as gaps.
        let continues = self.reported.is_none_or(|(epoch, start)| epoch == news.epoch && start <= news.log_start);
        let is_readable = news.is_ready() && !news.deleted && continues;
        if is_readable {
            self.reported = Some((news.epoch, news.log_start));
            self.request(Request::Log { bounds: bounds(news), probe }, None);
        }
        is_readable
    }

    /// Appends the leases before a planned move, so that the next leader delivers nothing twice.
    fn drain(&mut self, done: oneshot::Sender<()>) {
        let (reply, drained) = oneshot::channel();
        self.request(Request::Drain, Some(Waiter::Caller(reply)));
        self.jobs.spawn(async move {
            let _ = drained.await;
            let _ = done.send(());
            None
        });
    }

    fn request(&mut self, request: Request, waiter: Option<Waiter>) {
        if !matches!(request, Request::Floor | Request::Describe { .. } | Request::Copy | Request::Log { .. }) {
            self.floor_due = self.floor_due.min(Instant::now() + FLOOR_INTERVAL);
        }
        self.ticket += 1;
        if let Some(waiter) = waiter {
            self.waiting.insert(self.ticket, waiter);
        }
        let (now, (wall, _)) = (self.shared.gateway.clock.now(), self.walls());
        self.running.machine.request(now, wall, self.ticket, request);
    }

    /// The time for dating records, and the time that does not follow a clock that jumps forward.
    fn walls(&self) -> (i64, i64) {
        let gateway = &self.shared.gateway;
        let Clocks { records, metadata } = gateway.cluster.ages.now();
        (gateway.clock.wall_ms().max(metadata.0), records.0)
    }

    fn carry_out(&mut self) {
        while let Some(step) = self.running.poll(self.shared.gateway.clock.now()) {
            match step {
                Step::Append(appends) => self.append(&appends),
                Step::Answer { ticket, response } => self.on_response(ticket, response),
                Step::LogStart(before) => {
                    self.shared.tasks.spawn(trim(self.shared.gateway.clone(), self.hosted.log.id, before));
                }
                // This machine asks through its events.
                Step::Ask { .. } => {}
            }
        }
    }

    fn append(&mut self, appends: &[Append]) {
        let gateway = &self.shared.gateway;
        self.shared.metrics.appends.inc();
        let batch = batch(gateway.clock.wall_ms(), appends.iter().flat_map(|append| &append.records));
        self.appending = Some(append(gateway.clone(), self.hosted.log.clone(), batch).boxed());
    }

    fn on_response(&mut self, ticket: Ticket, response: Response) {
        match (self.waiting.remove(&ticket), response) {
            (Some(Waiter::Caller(reply)), response) => _ = reply.send(response),
            (Some(Waiter::Floor), Response::Floor(floor)) => self.link.set_floor(floor),
            (Some(Waiter::Events), Response::Events(events)) => {
                events.into_iter().for_each(|event| self.on_event(event));
                self.request(Request::Events, Some(Waiter::Events));
            }
            _ => {}
        }
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Deliver { subscription, member, session, delivery } => {
                self.push(&(subscription, member), session, Pushed::Delivery(delivery));
            }
            Event::Revoked { subscription, member, session, delivery, span } => {
                self.push(&(subscription, member), session, Pushed::Revoked { delivery, span });
            }
            Event::Ready { subscription, member } => {
                if let Some(attachment) = self.attached.get(&(subscription, member)) {
                    attachment.wake();
                }
            }
            Event::Probe { job } => _ = self.send_bounds(Some(job)),
            Event::Read(read) => {
                self.spawn(|shared, hosted| async move { Request::Read(reader::read(&shared, &hosted, read).await) })
            }
            Event::Route { job, subscription, purpose, topic } => self.spawn(|shared, hosted| async move {
                let target = forward::route(&shared.gateway, &hosted, subscription.as_deref(), purpose, &topic).await;
                Request::Routed { job, target }
            }),
            Event::Forward { job, subscription, purpose, partition, batch } => {
                self.spawn(|shared, hosted| async move {
                    let sent =
                        forward::send(&shared.gateway, &hosted, subscription.as_deref(), purpose, partition, batch);
                    Request::Forwarded { job, outcome: sent.await }
                })
            }
            Event::Index { job, batch } => self.spawn(|shared, hosted| async move {
                Request::Indexed { job, offset: forward::append_index(&shared.gateway, &hosted.data, batch).await }
            }),
        }
    }

    fn push(&self, key: &Key, session: u64, pushed: Pushed) {
        if let Some(attachment) = self.attached.get(key).filter(|attachment| attachment.session == session) {
            attachment.push(pushed);
        }
    }

    fn spawn<F: Future<Output = Request> + Send + 'static>(&mut self, job: impl FnOnce(Arc<Shared>, Arc<Hosted>) -> F) {
        self.jobs.spawn(job(self.shared.clone(), self.hosted.clone()).map(Some));
    }
}

impl Drop for Dispatcher {
    fn drop(&mut self) {
        self.shared.metrics.partitions.dec();
    }
}

fn bounds(news: News) -> LogBounds {
    let start = news.log_start.min(news.high_watermark);
    LogBounds { start, stable: news.last_stable.clamp(start, news.high_watermark), high_watermark: news.high_watermark }
}

/// Why an attachment cannot continue under this plan.
fn outdated(plan: &Plan, index: u32, name: &str, attachment: &Attachment) -> Option<ErrorInfo> {
    let (code, what) = match plan.subscription(name) {
        Some(record) if record.start(index).0 == attachment.generation => return None,
        Some(_) => (ErrorCode::Recovering, "was reset; subscribe again"),
        None => (ErrorCode::UnknownGroup, "was deleted"),
    };
    Some(ErrorInfo::new(code, format!("subscription {name:?} of topic {:?} {what}", plan.topic.name)))
}
