use std::collections::HashMap;
use std::sync::Arc;

use esker_gateway_core::ask::Answer;
use esker_gateway_core::machine::{Append, Machine, Running, Step, Tag, Ticket, batch};
use esker_gateway_core::partition::Refusal;
use esker_gateway_data::storage::partition::{Handle, News};
use esker_types::{Clocks, ErrorCode, Offset};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::{mpsc, oneshot, watch};

use super::append::{Outcome, append, trim};
use super::readiness::Readiness;
use super::{Guest, Job, Response, Shared};

/// Requests handled before what they ask for is carried out.
const TURN: usize = 64;

/// A machine that serves, and who waits for it.
pub struct Serving<G: Guest> {
    shared: Arc<Shared<G>>,
    handle: Arc<Handle>,
    standing: Arc<Readiness>,
    running: Running<G::Machine>,
    under_way: Option<BoxFuture<'static, Outcome>>,
    /// What the machine asks of others.
    asking: FuturesUnordered<BoxFuture<'static, (Tag, Option<Answer>)>>,
    /// Dropped with the rest: then nobody waits in vain.
    waiting: HashMap<Ticket, oneshot::Sender<Response<G>>>,
    next: Ticket,
    /// What it has added to the gauges, and takes back when it ends.
    things: i64,
    bytes: i64,
}

/// How serving ended.
pub enum Ended {
    /// The partition is gone.
    Gone,
    /// An append failed: what is in the log is not what the machine thinks.
    Unsure(Refusal),
}

impl<G: Guest> Serving<G> {
    pub fn new(shared: Arc<Shared<G>>, handle: Arc<Handle>, standing: Arc<Readiness>, machine: G::Machine) -> Self {
        shared.metrics.coordinators.inc();
        standing.serving();
        Self {
            running: Running::new(machine, shared.limits.linger),
            shared,
            handle,
            standing,
            under_way: None,
            asking: FuturesUnordered::new(),
            waiting: HashMap::new(),
            next: 0,
            things: 0,
            bytes: 0,
        }
    }

    pub async fn run(mut self, inbox: &mut mpsc::Receiver<Job<G>>, news: &mut watch::Receiver<News>) -> Ended {
        let clock = self.shared.gateway.clock;
        let mut jobs = Vec::with_capacity(TURN);
        loop {
            self.carry_out();
            self.show();
            let wake = clock.instant(self.running.deadline());
            // Cancel-safe: jobs are taken only when `recv_many` returns, and the batch under way stays with us.
            tokio::select! {
                biased;
                gone = let_go(news) => return Ended::of(gone),
                outcome = committed(&mut self.under_way) => match outcome {
                    Ok(base_offset) => self.running.appended(base_offset),
                    Err(refusal) => return Ended::Unsure(refusal),
                },
                Some((tag, answer)) = self.asking.next() => self.answered(tag, answer),
                _ = inbox.recv_many(&mut jobs, TURN) => self.take(&mut jobs),
                () = tokio::time::sleep_until(wake) => self.tick(),
            }
        }
    }

    fn take(&mut self, jobs: &mut Vec<Job<G>>) {
        let (now, (wall, _)) = (self.shared.gateway.clock.now(), self.walls());
        for Job { request, reply, .. } in jobs.drain(..) {
            self.next += 1;
            self.waiting.insert(self.next, reply);
            self.running.machine.request(now, wall, self.next, request);
        }
    }

    /// None: the gateway is stopping.
    fn answered(&mut self, tag: Tag, answer: Option<Answer>) {
        if let Some(answer) = answer {
            let (now, (wall, _)) = (self.shared.gateway.clock.now(), self.walls());
            self.running.machine.answered(now, wall, tag, answer);
        }
    }

    fn tick(&mut self) {
        let (wall, ages) = self.walls();
        self.running.machine.tick(self.shared.gateway.clock.now(), wall, ages);
    }

    /// What records are dated by, and what they expire by: the largest of all clocks and the smallest, so that a wrong one
    /// forgets nothing.
    fn walls(&self) -> (i64, i64) {
        let gateway = &self.shared.gateway;
        let Clocks { records, metadata } = gateway.cluster.ages.now();
        (gateway.clock.wall_ms().max(metadata.0), records.0)
    }

    fn carry_out(&mut self) {
        while let Some(step) = self.running.poll(self.shared.gateway.clock.now()) {
            match step {
                Step::Append(appends) => self.append(&appends),
                Step::Answer { ticket, response } => {
                    if let Some(reply) = self.waiting.remove(&ticket) {
                        // The client is gone: nobody wants to know.
                        let _ = reply.send(response);
                    }
                }
                Step::Ask { tag, question } => {
                    let asks = self.shared.gateway.write.asks.clone();
                    self.asking.push(async move { (tag, asks.ask(question).await) }.boxed());
                }
                Step::LogStart(before) => self.log_start(before),
            }
        }
    }

    fn append(&mut self, appends: &[Append]) {
        let Shared { gateway, metrics, .. } = &*self.shared;
        metrics.appends.inc();
        metrics.changes.inc_by(appends.len() as u64);
        let batch = batch(gateway.clock.wall_ms(), appends.iter().flat_map(|append| &append.records));
        self.under_way = Some(append(gateway.clone(), self.handle.clone(), batch).boxed());
    }

    /// A try that fails is made good by the next snapshot.
    fn log_start(&self, before: Offset) {
        self.shared.metrics.snapshots.inc();
        self.shared.tasks.spawn(trim(self.shared.gateway.clone(), self.handle.id, before));
    }

    fn show(&mut self) {
        self.shared.guest.count(&mut self.running.machine);
        let (things, bytes) = G::size(&self.running.machine);
        let now = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        let (things, bytes) = (now(things), now(bytes));
        self.shared.metrics.things.inc_by(things - self.things);
        self.shared.metrics.state_bytes.inc_by(bytes - self.bytes);
        (self.things, self.bytes) = (things, bytes);
    }
}

impl<G: Guest> Drop for Serving<G> {
    fn drop(&mut self) {
        self.standing.loading();
        self.shared.metrics.coordinators.dec();
        self.shared.metrics.things.dec_by(self.things);
        self.shared.metrics.state_bytes.dec_by(self.bytes);
    }
}

/// Waits for the batch under way, for ever if there is none. Cancel-safe: the batch stays where it is until its outcome is taken.
pub async fn committed(under_way: &mut Option<BoxFuture<'static, Outcome>>) -> Outcome {
    let Some(batch) = under_way else { return std::future::pending().await };
    let outcome = batch.await;
    *under_way = None;
    outcome
}

/// Waits until the partition is not ready any more. True: it is gone for good.
pub async fn let_go(news: &mut watch::Receiver<News>) -> bool {
    news.wait_for(|news| !news.is_ready()).await.map_or(true, |news| news.gone)
}

impl Ended {
    /// A partition that recovers again under the same handle is read again.
    fn of(gone: bool) -> Self {
        let reason = || "the partition is not ready any more".to_owned();
        match gone {
            true => Ended::Gone,
            false => Ended::Unsure(Refusal { code: ErrorCode::Recovering, reason: reason() }),
        }
    }
}
