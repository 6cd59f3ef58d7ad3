//! Moves the closed segments of this gateway's partitions to the bucket, and old ones out of it.
//!
//! One task looks at the partitions that this gateway owns and starts what is due, a step at a time for each, a bounded
//! number at once. Nothing of it is on the way of an append: a bucket in trouble leaves segments on bookies.

mod agenda;
mod claim;
mod clean;
mod copies;
mod copy;
mod delete;
mod entries;
mod judge;
mod meter;
mod progress;
mod rebuild;
mod scrub;
mod share;
mod shared_object;
mod spell;
mod survey;
mod sweep;
mod work;

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use esker_cache_core::clean::History;
use esker_cache_core::steps::{Event, Evictions, Policy, Step, Tier};
use esker_metadata_client::{News, NewsEvent};
use esker_metadata_core::conditions::{Code, Failures};
use esker_metadata_core::{Change, PartitionInfo, State};
use esker_net::BoxFuture;
use esker_types::{AllRules, Offset, PartitionId, SessionId};
use futures_util::FutureExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use sweep::is_chosen;
pub use sweep::{Delete, Swept, sweep_page};

use esker_gateway_data::admission::backpressure::Backpressure;
use esker_gateway_data::admission::throttle;
pub use esker_gateway_data::config::ObjectsConfig;
use esker_gateway_data::gateway::Gateway;

use crate::coordinators::transactions::Transactions;
use agenda::Agenda;
use copies::Copies;
pub use esker_gateway_data::storage::bucket::Bucket;
use progress::Progress;
use spell::Spell;
use work::{Failed, Failure, Work};

use crate::tiering::compaction::Compactor;
use crate::tiering::compaction::passes::Passes;
use crate::tiering::stalls;

/// Least time between two looks without a finished step: news come in bursts.
const LOOK_MIN: Duration = Duration::from_millis(50);
/// Longest time: ages are reached without news.
const LOOK_MAX: Duration = Duration::from_secs(1);
/// Looks take at most one part of so many of the time.
const LOOK_SHARE: u32 = 20;
/// A partition that had nothing to do and whose record has not changed since is left alone for so long, or for a quarter of
/// the shortest time that decides when something is due.
const IDLE_MAX: Duration = Duration::from_secs(5);
/// Seconds over which the rate to the bucket is averaged.
const SMOOTHING: f64 = 10.0;
const RETRY_MIN: Duration = Duration::from_millis(100);
/// Reads from bookies in flight, of all segments together. Consumers keep at least half of `read.concurrency`.
const READS_PER_UPLOAD: usize = 4;
const READS_MIN: usize = 16;

/// A step to be done.
struct Due {
    partition: PartitionId,
    tier: Tier<AllRules>,
    info: PartitionInfo,
    step: Step,
    is_compacted: bool,
}

/// A step that is over; of several partitions if they wrote an object together.
struct Done {
    members: Vec<(PartitionId, Tier<AllRules>)>,
    /// The step used the bucket.
    stored: bool,
    /// The condition if the step keeps failing.
    stall: Code,
    failed: Option<Failed>,
}

struct Driver {
    gateway: Arc<Gateway>,
    work: Arc<Work>,
    tasks: TaskTracker,
    cancel: CancellationToken,
    places: Arc<Semaphore>,
    done: mpsc::Sender<Done>,
    partitions: HashMap<PartitionId, Box<Progress>>,
    /// Whether the segments that wait come before all else at the next look: neither may keep the other out for ever.
    sharing_first: bool,
    /// Finding shared objects takes time for each partition, so it is not repeated before this.
    share_from: Instant,
    /// Holds every partition with history that has no step in progress.
    agenda: Agenda,
    /// The session for which the agenda was filled.
    session: Option<SessionId>,
    spell: Spell,
    failures: Failures<PartitionId>,
    counted: Option<Instant>,
    /// Bytes that had gone to the bucket at the last count, and how many go in a second of late.
    drained: (u64, f64),
    backpressure: Backpressure,
    evictions: Evictions,
    /// Below which segment partitions give up their copies now, because bookies' disks fill up.
    evict_below: BTreeMap<PartitionId, u64>,
    /// Of the metadata, in the bucket.
    copies: Copies,
}

/// Runs until `cancel`.
pub fn run(
    gateway: Arc<Gateway>,
    bucket: Bucket,
    compactor: Arc<Compactor>,
    passes: Passes,
    tasks: TaskTracker,
    cancel: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let incarnation = gateway.cluster.incarnation();
        let places = Arc::new(Semaphore::new(gateway.config.objects.concurrency as usize));
        let reads_max = (READS_PER_UPLOAD * places.available_permits()).max(READS_MIN);
        let grace = gateway.config.objects.grave_grace.0;
        let (done, mut finished) = mpsc::channel::<Done>(places.available_permits());
        let work = Arc::new(Work {
            gateway: gateway.clone(),
            bucket: bucket.clone(),
            // Epochs repeat if the metadata is rolled back. Names must not (R77).
            names: AtomicU64::new(RandomState::new().hash_one(gateway.cluster.boot.0) >> 2),
            second_reads: Default::default(),
            incarnation,
            compactor,
            passes,
            reads: Arc::new(Semaphore::new((gateway.config.read.concurrency as usize / 2).clamp(1, reads_max))),
            meter: Default::default(),
            scrub_rate: AtomicU64::new(0),
        });
        let mut driver = Driver {
            gateway: gateway.clone(),
            work,
            tasks,
            cancel: cancel.clone(),
            places,
            done,
            partitions: HashMap::new(),
            sharing_first: false,
            share_from: Instant::now(),
            agenda: Agenda::default(),
            session: None,
            spell: Spell::default(),
            failures: Failures::default(),
            counted: None,
            drained: (0, 0.0),
            backpressure: Backpressure::new(gateway.config.objects.throttle_lag.0, gateway.config.objects.concurrency),
            evictions: Evictions::default(),
            evict_below: BTreeMap::new(),
            copies: Copies::default(),
        };
        driver.tasks.spawn(driver.copies.clone().follow(
            bucket.clone(),
            gateway.cluster.view.clone(),
            grace,
            cancel.clone(),
        ));
        let mut claiming = std::pin::pin!(claim::claimed(&gateway, &bucket));
        let (mut ours, mut news) = (false, gateway.cluster.view.news());
        loop {
            std::iter::from_fn(|| news.try_next()).for_each(|event| driver.on_metadata(&event));
            let pause = driver.look(ours && (bucket.store.is_read_only() || bucket.guard.may_write()));
            // Cancel-safe: nothing is taken from a wait that loses, and the claim goes on where it was.
            tokio::select! {
                biased;
                () = cancel.cancelled() => return,
                () = &mut claiming, if !ours => {
                    ours = true;
                    driver.tasks.spawn(claim::watch(gateway.clone(), bucket.clone(), cancel.clone()));
                    driver.tasks.spawn(sweep::recheck(gateway.clone(), bucket.clone(), cancel.clone()));
                    driver.tasks.spawn(sweep::run(gateway.clone(), bucket.clone(), cancel.clone()));
                    driver.tasks.spawn(clean::erase::run(driver.work.clone(), cancel.clone()));
                    driver.tasks.spawn(scrub::run(driver.work.clone(), cancel.clone()));
                }
                Some(one) = finished.recv() => driver.settle(one),
                event = changed(&mut news, pause) => event.iter().for_each(|event| driver.on_metadata(event)),
            }
        }
    })
}

async fn changed(news: &mut News, pause: Duration) -> Option<NewsEvent> {
    tokio::time::sleep(pause).await;
    tokio::time::timeout(LOOK_MAX, news.next()).await.ok()?
}

impl Driver {
    fn on_metadata(&mut self, event: &NewsEvent) {
        let NewsEvent::Delta(delta) = event else { return self.session = None };
        for change in &delta.changes {
            match change {
                Change::Partition(row) => self.agenda.add(row.id, Instant::now()),
                Change::PartitionGone(key) => self.agenda.add(key.id, Instant::now()),
                Change::Segment(row) => self.agenda.add(row.segment.partition, Instant::now()),
                _ => {}
            }
        }
    }

    /// Starts what is due, as far as there are places. Gives the time to wait before the next look.
    fn look(&mut self, ours: bool) -> Duration {
        let (gateway, began) = (self.gateway.clone(), Instant::now());
        let Some(session) = gateway.cluster.session() else {
            self.partitions.clear();
            self.session = None;
            return LOOK_MIN;
        };
        if self.session.replace(session) != Some(session) {
            let all = gateway.cluster.view.read(|state| survey::with_history(state, session));
            all.into_iter().for_each(|id| self.agenda.add(id, began));
        }
        if self.counted.is_none_or(|at| at.elapsed() >= LOOK_MAX) {
            self.count(session);
            self.work.bucket.points.urgent().into_iter().for_each(|id| self.agenda.add(id, began));
            self.failures.retain(|id| self.partitions.get(id).is_some_and(|progress| progress.idle_with.is_none()));
            stalls::report(&gateway, "offload", &self.failures);
        }
        if ours && self.places.available_permits() > 0 {
            self.start_due(session);
        }
        (began.elapsed() * LOOK_SHARE).max(LOOK_MIN)
    }

    /// What waits, how fast it goes, and whether producers must wait for it.
    fn count(&mut self, session: SessionId) {
        let (gateway, now) = (&self.gateway, Instant::now());
        let metrics = &gateway.telemetry.metrics;
        let seconds = self.counted.map_or(1.0, |at| now.duration_since(at).as_secs_f64());
        let drained = metrics.offloaded_bytes.get();
        let rate = (drained - self.drained.0) as f64 / seconds;
        self.drained = (drained, self.drained.1 + (rate - self.drained.1) / SMOOTHING);
        self.counted = Some(now);
        let wall = gateway.cluster.ages.now().metadata;
        let (marks, evictions) = (gateway.config.objects.evict_marks(), &mut self.evictions);
        let (partitions, has_transactions) = (&self.partitions, Transactions::are_served(gateway));
        let (backlog, used, evict_below) = gateway.cluster.view.read(|state| {
            let backlog = survey::backlog(state, session, wall.0, metrics, |record, end| {
                partitions.get(&record.id).is_none_or(|progress| progress.is_runnable(record))
                    && end <= decided_upto(gateway, has_transactions, record.id)
            });
            (backlog, throttle::disk_used(state), evictions.plan(gateway.clock.now(), state, marks))
        });
        if self.evict_below.is_empty() && !evict_below.is_empty() {
            let partitions = evict_below.len();
            tracing::info!(partitions, "bookies' disks are filling up: evicting the oldest offloaded segments");
        }
        self.evict_below = evict_below;
        gateway.admission.throttle.set(throttle::allowed(
            gateway.config.objects.marks(),
            used,
            backlog.all,
            self.drained.1 as u64,
        ));
        let limit = self.backpressure.update(seconds, self.work.meter.take(), backlog.runnable);
        gateway.admission.backpressure.set(limit.unwrap_or(u64::MAX));
        metrics.offload_produce_limit.set(limit.unwrap_or(0) as i64);
        metrics.offload_capacity.set(self.backpressure.capacity() as i64);
    }

    fn start_due(&mut self, session: SessionId) {
        let gateway = self.gateway.clone();
        // A partition that gets no more compaction steps would never return the memory of its pass.
        self.work.passes.keep(|id| {
            let wants = gateway.cluster.view.read(|state| {
                let record = state.partition(*id).filter(|record| survey::has_history(state, session, record))?;
                state.live_topic(record.topic).filter(|_| History::has_objects(record))?.settings.compaction()
            });
            wants.is_some()
        });
        let now = Instant::now();
        let shares = now >= self.share_from;
        self.sharing_first ^= shares;
        if shares && self.sharing_first {
            self.share(session);
        }
        while let Ok(permit) = self.places.clone().try_acquire_owned()
            && let Some(id) = self.agenda.pop(now)
        {
            let has_history =
                |state: &State| state.partition(id).is_some_and(|p| survey::has_history(state, session, p));
            if !gateway.cluster.view.read(has_history) {
                if self.partitions.get(&id).is_some_and(|progress| progress.tier.is_some()) {
                    self.partitions.remove(&id);
                }
                continue;
            }
            if let Some(due) = self.due(id, session) {
                match self.small(&due) {
                    Some(facts) => self.wait(due, &facts),
                    None => self.start(permit, vec![due]),
                }
            }
            if let Some(progress) = self.partitions.get(&id).filter(|progress| progress.tier.is_some()) {
                self.agenda.add(id, progress.not_before.max(now + LOOK_MIN));
            }
        }
        if shares {
            self.share(session);
        }
    }

    /// The next step of a partition, if it can be done now.
    fn due(&mut self, id: PartitionId, session: SessionId) -> Option<Due> {
        if let Some(progress) = self.partitions.get(&id)
            && (progress.tier.is_none() || Instant::now() < progress.not_before)
        {
            let unchanged = |progress: &Progress| {
                let record = self.gateway.cluster.view.read(|state| state.partition(id).cloned());
                progress.idle_with.as_ref().zip(record).is_some_and(|(seen, record)| Arc::ptr_eq(seen, &record))
            };
            // The end of a transaction makes a segment due, and does not change the record.
            let is_urgent = || progress.waits.is_none() && self.work.bucket.points.is_urgent(id);
            if progress.tier.is_none() || progress.idle_with.is_none() || (unchanged(progress) && !is_urgent()) {
                return None;
            }
        }
        self.next(id, session)
    }

    /// The next step of a partition, as metadata shows it now: what is named for it is named under an epoch that is ours.
    fn next(&mut self, id: PartitionId, session: SessionId) -> Option<Due> {
        let (gateway, now) = (&self.gateway, Instant::now());
        let objects = &gateway.config.objects;
        let evict_below = self.evict_below.get(&id).copied().unwrap_or(0);
        let decided_upto = decided_upto(gateway, Transactions::are_served(gateway), id);
        let copied = self.copies.revision();
        let (info, policy): (PartitionInfo, Policy) = gateway
            .cluster
            .view
            .read(|state| survey::of(state, session, objects, (evict_below, decided_upto, copied), id))?;
        let progress =
            self.partitions.entry(id).or_insert_with(|| Box::new(Progress::new(Tier::new(info.record.epoch), now)));
        let mut tier = progress.tier.take()?;
        progress.waits = None;
        if tier.epoch() != info.record.epoch {
            tier = Tier::new(info.record.epoch);
        }
        let inputs =
            policy.compacted.then(|| gateway.cluster.view.read(|state| survey::compaction_inputs(state, &info.record)));
        if std::mem::replace(&mut progress.compaction_inputs, inputs) != inputs {
            tier.recheck_compaction();
        }
        let step = match self.work.bucket.store.is_read_only() {
            true => tier.next_read_only(gateway.cluster.ages.now(), &info, &policy),
            false => tier.next(gateway.cluster.ages.now(), &info, &policy),
        };
        match step {
            Some(step) => {
                progress.idle_with = None;
                Some(Due { partition: id, tier, info, step, is_compacted: policy.compacted })
            }
            None => {
                progress.rest(tier, info.record, idle(objects));
                None
            }
        }
    }

    fn start(&self, permit: OwnedSemaphorePermit, due: Vec<Due>) {
        let (work, done, cancel) = (self.work.clone(), self.done.clone(), self.cancel.clone());
        let step = async move {
            let stored = due.iter().any(|due| !matches!(due.step, Step::Propose(_)));
            let compacts = due.iter().any(|due| matches!(due.step, Step::Clean { .. }));
            let stall = if compacts { Code::CompactionStalled } else { Code::OffloadStalled };
            let (mut members, mut steps) = (Vec::with_capacity(due.len()), Vec::with_capacity(due.len()));
            for Due { partition, tier, info, step, .. } in due {
                members.push((partition, tier));
                steps.push((info, step));
            }
            // A panic is a bug of ours; it must not keep the partition from its next try.
            let performing = AssertUnwindSafe(work.perform(steps)).catch_unwind();
            let Some(performed) = cancel.run_until_cancelled(performing).await else { return };
            let failed = match performed {
                Ok(Ok(events)) => {
                    // What was refused is due again at once: it must wait like what failed.
                    let refused = events.iter().any(|event| matches!(event, Some(Event::Rejected)));
                    for ((_, tier), event) in members.iter_mut().zip(events) {
                        event.into_iter().for_each(|event| tier.on(event));
                    }
                    refused.then(|| Failed {
                        by: None,
                        failure: Failure::other("the metadata quorum rejected the offload step"),
                    })
                }
                Ok(Err(failed)) => Some(failed),
                Err(_) => {
                    work.gateway.telemetry.metrics.alarms.inc();
                    Some(Failed { by: None, failure: Failure::other("a step panicked") })
                }
            };
            drop(permit);
            let _ = done.send(Done { members, stored, stall, failed }).await;
        };
        let threads = self.gateway.storage.offload_threads.clone();
        self.tasks.spawn(async move { threads.run(step).await });
    }

    fn settle(&mut self, done: Done) {
        let Done { members, stored, stall, failed } = done;
        members.iter().for_each(|(id, _)| self.agenda.add(*id, Instant::now()));
        let Some(first) = members.first().map(|(id, _)| *id) else { return };
        let Some(Failed { by, failure }) = failed else {
            for (id, tier) in members {
                self.partitions.entry(id).and_modify(|progress| progress.went_well(tier));
                self.failures.worked(&id);
            }
            if stored {
                self.spell.worked();
            }
            return;
        };
        self.gateway.telemetry.metrics.offload_failures.inc();
        let own = matches!(failure, Failure::Other(_));
        // Partitions that failed together do not come back together, but for those that share an object.
        let spread = self.gateway.clock.now().0.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ first.0;
        let most = self.gateway.config.objects.retry_max.0;
        let (mut culprit, mut tries) = (first, 0);
        for (at, (id, tier)) in members.into_iter().enumerate() {
            let Some(progress) = self.partitions.get_mut(&id) else { continue };
            progress.tier = Some(tier);
            if by.is_some_and(|by| by != at) {
                // Not its fault: it finds other company.
                progress.not_before = Instant::now();
                continue;
            }
            progress.failed(own, most, (spread % 1_000) as f64 / 1_000.0);
            self.failures.failed(self.gateway.clock.now(), id, stall, &failure);
            (culprit, tries) = (id, progress.failures);
        }
        match failure {
            Failure::Store(error) => {
                self.backpressure.bucket_failed();
                self.spell.failed(&error);
            }
            Failure::Other(reason) if tries >= 4 && tries.is_power_of_two() => {
                tracing::warn!(partition = %culprit, tries, reason, "cannot offload a partition; retrying");
                self.work.bucket.findings.doubt(culprit);
            }
            Failure::Other(reason) => {
                tracing::debug!(partition = %culprit, reason, "a step failed; it is tried again");
            }
        }
    }
}

/// How long a partition without work is left alone unless its record changes.
fn idle(objects: &ObjectsConfig) -> Duration {
    let shortest = objects.grave_grace.0.min(objects.retention_interval.0).min(objects.fold_age.0);
    (shortest / 4).clamp(LOOK_MIN, IDLE_MAX)
}

/// No transaction is open below this offset. In a cluster without transactions that holds for every offset, on any gateway.
fn decided_upto(gateway: &Gateway, has_transactions: bool, id: PartitionId) -> Offset {
    if !has_transactions {
        return Offset::MAX;
    }
    let news = gateway.storage.handles.get(id).map(|handle| handle.news()).filter(|news| news.is_ready());
    news.map_or(0, |news| news.decided)
}
