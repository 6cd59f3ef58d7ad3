//! One pool: memory over SSD over the store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::block::{BLOCK_MAX, Block, Want};
use super::budget::Budget;
use super::disk::Folder;
use super::failures::Failures;
use super::flight::{Flights, Lead, Pending};
use super::metrics::{Counters, From, PoolMetrics};
use super::pace::Pace;
use super::tiers::{Tiers, guarded};
use super::writer::Writer;
use crate::config::{Config, PoolConfig};
use crate::store::{Error, Kind};

/// Where the blocks of one object come from, and how to tell that they are whole.
pub trait Source: Send + Sync + 'static {
    /// Whether `bytes` are what `want` names. Called on every hit and after every fetch, so it must not block.
    fn check(&self, want: &Want, bytes: &Bytes) -> bool;

    /// Fetches neighbouring blocks, in order and each in memory of its own, in one request where possible.
    fn load(&self, wants: Vec<Want>) -> BoxFuture<'static, Result<Vec<Bytes>, Error>>;
}

/// A cache for blocks with its own bounds. Cheap to clone.
#[derive(Clone)]
pub struct Pool {
    inner: Arc<Inner>,
}

struct Inner {
    name: &'static str,
    config: PoolConfig,
    tiers: Arc<Tiers>,
    /// None: no SSD tier is configured.
    writer: Option<Writer>,
    flights: Flights,
    failures: Failures,
    /// One permit for each KiB on its way from the store.
    fetch: Semaphore,
    ssd_reads: Semaphore,
    read_ahead: Budget,
    pace: Pace,
    counters: Counters,
    /// Held by each sequential reader, and here.
    scans: Arc<()>,
    /// Keeps other processes out of the SSD folder.
    _folder: Option<Arc<Folder>>,
}

impl std::fmt::Debug for Pool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Pool({})", self.inner.name)
    }
}

/// Longest wait for the SSD. Slower than this, the store is the better place.
const SSD_PATIENCE: Duration = Duration::from_secs(1);
/// Concurrent reads from the SSD: each occupies a thread.
const SSD_READS: usize = 16;
/// Longest wait for one of these.
const SSD_QUEUE_PATIENCE: Duration = Duration::from_secs(5);
/// Fetches of one block whose bytes fail their check, before the object itself counts as damaged: a bit may flip on
/// the way.
const FETCHES_MAX: usize = 3;

impl Pool {
    pub(super) async fn open(
        name: &'static str,
        config: PoolConfig,
        shared: &Config,
        folder: Option<Arc<Folder>>,
        metrics: &PoolMetrics,
    ) -> Result<Self, Error> {
        let (tiers, dir) = Tiers::open(name, &config, shared, folder.as_ref()).await?;
        let permits = usize::try_from(config.fetch_bytes.0 >> 10).unwrap_or(usize::MAX);
        let counters = metrics.of(name);
        let has_writer = dir.is_some() || tiers.failure().is_some();
        let inner = Inner {
            name,
            writer: has_writer.then(|| Writer::start(tiers.clone(), dir, counters.skipped.clone())),
            tiers,
            flights: Flights::default(),
            failures: Failures::default(),
            fetch: Semaphore::new(permits.clamp(1, Semaphore::MAX_PERMITS)),
            ssd_reads: Semaphore::new(SSD_READS),
            read_ahead: Budget::new(config.read_ahead_total.as_usize()),
            pace: Pace::new(config.bytes_per_second.0),
            counters,
            scans: Arc::default(),
            config,
            _folder: folder,
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    pub fn config(&self) -> &PoolConfig {
        &self.inner.config
    }

    /// `read-ahead-total`.
    pub fn read_ahead(&self) -> &Budget {
        &self.inner.read_ahead
    }

    /// Counts a sequential reader for as long as it holds this.
    pub(crate) fn join_scans(&self) -> Arc<()> {
        self.inner.scans.clone()
    }

    /// Bytes that each of the sequential readers there are may hold.
    pub(crate) fn share_of_scan(&self) -> usize {
        self.inner.read_ahead.speculative_limit() / (Arc::strong_count(&self.inner.scans) - 1).max(1)
    }

    /// Bytes of blocks in memory, and what each takes beside them.
    pub fn memory_bytes(&self) -> usize {
        self.inner.tiers.cache().memory().usage()
    }

    /// Whether there is an SSD tier.
    pub fn has_ssd(&self) -> bool {
        self.inner.tiers.cache().is_hybrid()
    }

    /// The directory and the cause, while the configured SSD tier takes no writes.
    pub fn ssd_failure(&self) -> Option<String> {
        self.inner.tiers.failure()
    }

    /// Blocks served so far from memory, SSD and store.
    pub fn served(&self) -> [u64; 3] {
        self.inner.counters.totals()
    }

    /// Blocks that were not written to the SSD so far.
    pub fn skipped(&self) -> u64 {
        self.inner.counters.skipped.get()
    }

    /// Blocks that failed their check so far, in memory, on SSD and from the store.
    pub fn bad(&self) -> [u64; 3] {
        self.inner.counters.bad_totals()
    }

    /// Whether a block was recently found missing or corrupt in the store.
    pub fn has_recent_loss(&self) -> bool {
        self.inner.failures.any_recent(Instant::now())
    }

    /// One block.
    ///
    /// # Errors
    /// As [`Pending::wait`].
    pub async fn get(&self, want: Want, source: Arc<dyn Source>) -> Result<Bytes, Error> {
        let mut pending = self.request(vec![want], source);
        match pending.pop() {
            Some(mut pending) => pending.wait().await,
            None => Err(Error::new(Kind::Invalid, "read", "a block", "none asked for")),
        }
    }

    /// Asks for blocks of one object, in the order of their positions, without waiting. Blocks that no tier has are
    /// fetched with one request for each gapless run of them; the fetch goes on when the result is dropped, for others
    /// that joined it and for the cache.
    ///
    /// Must be called inside a runtime.
    pub fn request(&self, wants: Vec<Want>, source: Arc<dyn Source>) -> Vec<Pending> {
        let inner = &self.inner;
        let (mut pending, mut leads) = (Vec::with_capacity(wants.len()), Vec::new());
        for want in wants {
            let held = inner.tiers.cache().memory().get(&want.key).map(|entry| entry.value().0.clone());
            let mut fresh = false;
            if let Some(bytes) = held {
                if source.check(&want, &bytes) {
                    inner.counters.served(From::Memory, bytes.len());
                    pending.push(Pending::ready(bytes));
                    continue;
                }
                inner.counters.bad(From::Memory);
                // The SSD holds the same bytes. Only the store has better ones, and they replace these.
                fresh = true;
            }
            if let Some(error) = inner.failures.backing_off(&want.key, Instant::now()) {
                pending.push(Pending::failed(error));
                continue;
            }
            let (waiting, lead) = inner.flights.join(want.key);
            pending.push(waiting);
            match lead {
                Some(lead) => leads.push(Job { want, lead, fresh }),
                None => drop(inner.counters.joined.inc()),
            }
        }
        if !leads.is_empty() {
            let pool = self.clone();
            tokio::spawn(async move { pool.serve(leads, source).await });
        }
        pending
    }

    async fn serve(&self, jobs: Vec<Job>, source: Arc<dyn Source>) {
        let bytes: u64 = jobs.iter().map(|job| job.want.length as u64).sum();
        self.pass(bytes).await;
        let found = join_all(jobs.into_iter().map(|job| self.look_on_ssd(job, &source))).await;
        let missing: Vec<Job> = found.into_iter().flatten().collect();
        join_all(runs(missing, self.run_max()).into_iter().map(|run| self.fetch(run, &source))).await;
        self.inner.counters.memory.set(self.memory_bytes() as i64);
    }

    /// Waits until `bytes` that came from elsewhere may pass: the pool's bound on bytes per second counts them too.
    pub async fn pass(&self, bytes: u64) {
        self.inner.pace.pass(bytes).await;
    }

    /// Most bytes of one request: four of them share the budget, or latency hides the line.
    fn run_max(&self) -> u64 {
        (self.inner.config.fetch_bytes.0 / 4).clamp(1 << 20, BLOCK_MAX as u64)
    }

    /// Finishes the job from the SSD, or gives it back.
    async fn look_on_ssd(&self, job: Job, source: &Arc<dyn Source>) -> Option<Job> {
        let inner = &self.inner;
        let cache = inner.tiers.cache();
        if job.fresh || !cache.is_hybrid() || !cache.storage().may_contains(&job.want.key) {
            return Some(job);
        }
        let Ok(Ok(_permit)) = tokio::time::timeout(SSD_QUEUE_PATIENCE, inner.ssd_reads.acquire()).await else {
            inner.counters.faults.inc();
            return Some(job);
        };
        match tokio::time::timeout(SSD_PATIENCE, cache.get(&job.want.key)).await {
            Ok(Ok(Some(entry))) => {
                let bytes = entry.value().0.clone();
                if source.check(&job.want, &bytes) {
                    inner.counters.served(From::Ssd, bytes.len());
                    job.lead.finish(Ok(bytes));
                    return None;
                }
                inner.counters.bad(From::Ssd);
            }
            Ok(Ok(None)) => {}
            Ok(Err(error)) => {
                inner.counters.faults.inc();
                tracing::debug!(pool = inner.name, %error, "SSD cache failed, served from the store");
            }
            Err(_) => drop(inner.counters.faults.inc()),
        }
        Some(job)
    }

    /// Fetches neighbours from the store and keeps them.
    async fn fetch(&self, jobs: Vec<Job>, source: &Arc<dyn Source>) {
        let inner = &self.inner;
        let wants: Vec<Want> = jobs.iter().map(|job| job.want).collect();
        let bytes: usize = wants.iter().map(|want| want.length).sum();
        let all = u32::try_from(inner.config.fetch_bytes.0 >> 10).unwrap_or(u32::MAX);
        let permits = u32::try_from(bytes.div_ceil(1 << 10)).unwrap_or(u32::MAX).clamp(1, all.max(1));
        let Ok(_permits) = inner.fetch.acquire_many(permits).await else { return };
        inner.counters.fetching.inc_by(bytes as i64);
        let result = source.load(wants.clone()).await;
        let mut blocks = match result {
            Ok(blocks) => blocks.into_iter(),
            Err(error) => {
                inner.counters.fetching.dec_by(bytes as i64);
                for job in jobs {
                    inner.failures.note(job.want.key, Some(&error), Instant::now());
                    job.lead.finish(Err(error.clone()));
                }
                return;
            }
        };
        for job in jobs {
            let result = self.good(&job.want, blocks.next().unwrap_or_default(), source).await;
            if let Ok(block) = &result {
                inner.counters.served(From::Store, block.len());
                inner.tiers.cache().memory().insert(job.want.key, Block(block.clone()));
                if let Some(writer) = &inner.writer {
                    writer.write(job.want.key, block);
                }
            }
            inner.failures.note(job.want.key, result.as_ref().err(), Instant::now());
            job.lead.finish(result);
        }
        inner.counters.fetching.dec_by(bytes as i64);
    }

    /// The block if it passes its check, or as it comes when it is fetched again, alone: the others of its run may be
    /// good.
    async fn good(&self, want: &Want, mut block: Bytes, source: &Arc<dyn Source>) -> Result<Bytes, Error> {
        for fetch in 1.. {
            if block.len() == want.length && source.check(want, &block) {
                return Ok(block);
            }
            self.inner.counters.bad(From::Store);
            if fetch == FETCHES_MAX {
                break;
            }
            block = source.load(vec![*want]).await?.into_iter().next().unwrap_or_default();
        }
        let detail = format!("bytes {}..{} fail their check", want.start, want.end());
        Err(Error::new(Kind::Damaged, "read", "a block", detail))
    }

    /// Waits until the SSD has what was given to it so far.
    pub async fn settle(&self) {
        if let Some(writer) = &self.inner.writer {
            writer.flush().await;
        }
    }

    pub(super) async fn close(&self) {
        self.settle().await;
        let cache = self.inner.tiers.cache();
        if let Err(error) = guarded(async { cache.close().await.map_err(std::io::Error::other) }).await {
            tracing::warn!(pool = self.inner.name, %error, "the cache did not close cleanly; some cached blocks are lost");
        }
    }
}

/// A block that this task must find.
struct Job {
    want: Want,
    lead: Lead,
    /// The caches hold something wrong under this key.
    fresh: bool,
}

/// Splits into gapless runs of at most `most` bytes, or one block.
fn runs(jobs: Vec<Job>, most: u64) -> Vec<Vec<Job>> {
    let mut runs: Vec<Vec<Job>> = Vec::new();
    for job in jobs {
        let joins = runs.last().and_then(|run| Some((run.first()?, run.last()?))).is_some_and(|(first, last)| {
            last.want.end() == job.want.start && job.want.end().saturating_sub(first.want.start) <= most
        });
        match runs.last_mut() {
            Some(run) if joins => run.push(job),
            _ => runs.push(vec![job]),
        }
    }
    runs
}
