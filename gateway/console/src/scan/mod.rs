//! Reads and searches the partitions of a topic together, in steps that are bounded in records, bytes and time.
//!
//! The server keeps nothing between steps: each returns a [`Cursor`] with the offsets that are left. A search is
//! cancelled by not requesting its next step.

mod cursor;
mod hit;
mod partition;

use std::time::Duration;

use axum::http::StatusCode;
use esker_client::{Client, Start};
use futures_util::{StreamExt, stream};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

pub use cursor::{Cursor, PARTITIONS_MAX, Span};
pub use esker_display::filter::Filter;
pub use hit::{Hit, Part};
use partition::Partition;

use crate::trouble::Trouble;

/// Steps that run at once, for all users. Each decodes one batch at a time.
static STEPS: Semaphore = Semaphore::const_new(4);
/// Partitions whose offsets are looked up at once, and partitions that are read at once.
const LOOKUPS: usize = 32;
const READS: usize = 8;
/// Together less than the time for a response.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(4);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(8);
/// A search starts no further read after this time, and reports its progress.
const SEARCH_STEP: Duration = Duration::from_secs(1);
const SHARE_MIN: u64 = 1 << 20;

#[derive(Clone, Debug)]
pub struct Scan {
    pub topic: String,
    pub filter: Filter,
    /// Bounds for the spans that have none yet. An offset in `to` is inclusive, a time is exclusive.
    pub from: Option<Start>,
    pub to: Option<Start>,
    pub newest_first: bool,
    /// Records that a step returns at most.
    pub limit: usize,
    /// Stored bytes after which a search step starts no further read. Without a filter every partition is read.
    pub bytes_max: u64,
}

#[derive(Debug, Default)]
pub struct Step {
    /// By timestamp, and within a partition always by offset.
    pub hits: Vec<Hit>,
    /// What is left. The partitions that this step did not read come first.
    pub rest: Cursor,
    /// Everything after the scanned range, for a live tail.
    pub tail: Cursor,
    /// Stored bytes that were read.
    pub bytes: u64,
    /// Offsets that this step covered, and offsets in `rest`.
    pub covered: u64,
    pub remaining: u64,
    /// Partitions that failed. Their offsets stay in `rest`.
    pub failures: Vec<(u32, String)>,
    /// Batches that cannot be decoded, and were skipped.
    pub skipped: Vec<String>,
}

impl Scan {
    pub async fn step(&self, client: &Client, cursor: Cursor) -> Result<Step, Trouble> {
        let busy = || Trouble::new(StatusCode::SERVICE_UNAVAILABLE, "too many searches are running; try again");
        let turn = tokio::time::timeout(QUEUE_TIMEOUT, STEPS.acquire()).await;
        let _turn = turn.map_err(|_| busy())?.map_err(|_| busy())?;
        let mut step = Step::default();
        let (partitions, unresolved) = self.resolve(client, cursor, &mut step).await?;
        let before: u64 = partitions.iter().map(Partition::remaining).sum();
        let mut partitions = self.read(client, partitions, &mut step).await?;
        partitions.sort_by_key(|partition| partition.was_read);
        for partition in &partitions {
            step.remaining += partition.remaining();
            step.rest.0.extend(partition.rest());
            step.tail.0.push(partition.tail());
        }
        step.rest.0.extend(&unresolved);
        step.tail.0.extend(unresolved.iter().map(|span| Span { to: None, ..*span }));
        step.covered = before.saturating_sub(step.remaining);
        Ok(step)
    }

    /// Turns each span into offsets of the current log. Also returns the spans for which that failed.
    async fn resolve(
        &self,
        client: &Client,
        cursor: Cursor,
        step: &mut Step,
    ) -> Result<(Vec<Partition>, Vec<Span>), Trouble> {
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        let lookup = |span: Span| async move {
            let resolved = timeout_at(deadline, Partition::resolve(client, self, span)).await;
            (span, resolved.unwrap_or_else(|_| Err(timed_out())))
        };
        let results: Vec<_> = stream::iter(cursor.0).map(lookup).buffered(LOOKUPS).collect().await;
        let (mut partitions, mut unresolved) = (Vec::new(), Vec::new());
        for (span, result) in results {
            match result {
                Ok(partition) => partitions.push(partition),
                Err(trouble) => {
                    step.fail(span.partition, trouble)?;
                    unresolved.push(span);
                }
            }
        }
        Ok((partitions, unresolved))
    }

    async fn read(
        &self,
        client: &Client,
        partitions: Vec<Partition>,
        step: &mut Step,
    ) -> Result<Vec<Partition>, Trouble> {
        let is_search = !self.filter.is_empty();
        let started = Instant::now();
        let (deadline, pause) = (started + READ_TIMEOUT, started + if is_search { SEARCH_STEP } else { READ_TIMEOUT });
        let (mut waiting, mut done): (Vec<_>, Vec<_>) = partitions.into_iter().partition(|p| p.remaining() > 0);
        let share = if is_search { self.bytes_max / waiting.len().max(1) as u64 } else { u64::MAX };
        let read = |mut partition: Partition| async move {
            let result = timeout_at(deadline, partition.read(client, self, share.max(SHARE_MIN), pause)).await;
            (partition, result)
        };
        waiting.reverse();
        let mut running = stream::FuturesUnordered::new();
        loop {
            let is_spent = is_search && (step.bytes >= self.bytes_max || Instant::now() >= pause);
            // Each read can take its whole share, so a small budget allows fewer at once.
            let width = if is_search { (self.bytes_max / SHARE_MIN).clamp(1, READS as u64) as usize } else { READS };
            while !is_spent && running.len() < width {
                let Some(partition) = waiting.pop() else { break };
                running.push(read(partition));
            }
            let Some((mut partition, result)) = running.next().await else { break };
            match result {
                Ok(Ok(())) => {}
                Ok(Err(trouble)) => step.fail(partition.index, trouble)?,
                // It continues in the next step.
                Err(_) if partition.was_read => {}
                Err(_) => step.fail(partition.index, timed_out())?,
            }
            step.bytes += partition.bytes;
            step.skipped.append(&mut partition.skipped);
            step.hits.append(&mut partition.hits);
            done.push(partition);
            self.keep_first(&mut step.hits, &mut done);
        }
        done.extend(waiting.into_iter().rev());
        Ok(done)
    }

    /// Keeps `limit` hits, and returns the others to their partitions for the next step.
    fn keep_first(&self, hits: &mut Vec<Hit>, partitions: &mut [Partition]) {
        hits.sort_by_key(|hit| (hit.rank, hit.partition));
        for hit in hits.drain(self.limit.min(hits.len())..) {
            if let Some(partition) = partitions.iter_mut().rev().find(|partition| partition.index == hit.partition) {
                partition.put_back(hit.offset, self.newest_first);
            }
        }
    }
}

impl Step {
    /// Notes the failure of one partition. An error that applies to the whole topic ends the step.
    fn fail(&mut self, partition: u32, trouble: Trouble) -> Result<(), Trouble> {
        if matches!(trouble.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) {
            return Err(trouble);
        }
        self.failures.push((partition, trouble.message));
        Ok(())
    }
}

fn timed_out() -> Trouble {
    Trouble::new(StatusCode::GATEWAY_TIMEOUT, "the read timed out")
}
