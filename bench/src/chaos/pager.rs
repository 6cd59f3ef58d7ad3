//! Checks that the cluster reports what its clients experience. If a partition cannot be written or read for 15 s, a paging
//! condition must name it. 60 s after the last fault, no paging condition may be left.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use esker_client::{Client, ClientConfig, Trust};
use esker_metadata_core::conditions::names_partition;
use esker_types::{ConditionInfo, Severity};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::check::Fault;
use crate::cluster::Cluster;

pub const PAGE_WITHIN: Duration = Duration::from_secs(15);
const CLEAR_WITHIN: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// For one gateway to connect and to collect the conditions of all nodes.
const RESPONSE: Duration = Duration::from_secs(4);
/// The same when all gateways are running. Only a busy machine delays them then, and that is no anomaly.
const RESPONSE_WHEN_HEALED: Duration = Duration::from_secs(60);

/// When the consumer of each partition last received a record. It follows a steady producer, so it stalls if either is stopped.
#[derive(Clone)]
pub struct Progress(Arc<Mutex<Vec<Instant>>>);

impl Progress {
    pub fn new(partitions: u32) -> Self {
        Self(Arc::new(Mutex::new(vec![Instant::now(); partitions as usize])))
    }

    pub fn note(&self, partition: u32) {
        self.0.lock()[partition as usize] = Instant::now();
    }

    fn all(&self) -> Vec<Instant> {
        self.0.lock().clone()
    }
}

/// Runs `cluster check` on every gateway, because a fault can take any of them away.
#[derive(Clone)]
pub struct Pages {
    gateways: Vec<ClientConfig>,
}

impl Pages {
    pub fn of(cluster: &Cluster) -> Self {
        let config = |server: String| ClientConfig::new([server], Trust::CaFile(cluster.ca()));
        Self { gateways: cluster.servers().into_iter().map(config).collect() }
    }

    /// None: no gateway responds.
    async fn now(&self, patience: Duration) -> Option<Vec<ConditionInfo>> {
        let requests: Vec<_> = self.gateways.iter().map(|config| timeout(patience, check(config.clone()))).collect();
        let responses = join_all(requests).await;
        let responses: Vec<_> = responses.into_iter().filter_map(|response| response.ok().flatten()).collect();
        let responded = !responses.is_empty();
        let all = responses.into_iter().flatten();
        responded.then(|| all.filter(|condition| condition.severity() == Severity::Page).collect())
    }

    /// Waits until nothing pages. `healed` is the end of the last fault.
    pub async fn clear(&self, healed: Instant) -> Fault {
        let mut fault = Fault::default();
        loop {
            let is_late = healed.elapsed() >= CLEAR_WITHIN;
            match self.now(RESPONSE_WHEN_HEALED).await {
                Some(pages) if pages.is_empty() => return fault,
                pages if is_late => {
                    fault.add(|| describe(pages.as_deref()));
                    return fault;
                }
                _ => sleep(LOOK_EVERY).await,
            }
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// Stalls of 15 s or more that a paging condition named.
    pub paged: u64,
    pub unpaged: Fault,
}

/// Judges every long stall once, while faults run.
pub struct Pager {
    stop: CancellationToken,
    task: JoinHandle<Verdict>,
}

impl Pager {
    pub fn start(pages: Pages, topic: &'static str, progress: Progress) -> Self {
        let stop = CancellationToken::new();
        Self { task: tokio::spawn(watch(pages, topic, progress, stop.clone())), stop }
    }

    pub async fn stop(self) -> Result<Verdict> {
        self.stop.cancel();
        self.task.await.context("the task that checks conditions failed")
    }
}

async fn watch(pages: Pages, topic: &str, progress: Progress, stop: CancellationToken) -> Verdict {
    let (mut verdict, mut judged) = (Verdict::default(), Vec::new());
    while stop.run_until_cancelled(sleep(LOOK_EVERY)).await.is_some() {
        let is_due = |stall: &(u32, Instant)| stall.1.elapsed() >= PAGE_WITHIN && !judged.contains(stall);
        let stalls: Vec<(u32, Instant)> = (0..).zip(progress.all()).filter(is_due).collect();
        if stalls.is_empty() {
            continue;
        }
        // Without a response nothing is known about the conditions: the stall is judged by the next one.
        let Some(found) = pages.now(RESPONSE).await else { continue };
        let after = progress.all();
        // A stall that has ended during the request need not be in its response.
        for (partition, since) in stalls.into_iter().filter(|(partition, since)| after[*partition as usize] == *since) {
            judged.push((partition, since));
            match found.iter().any(|page| names_partition(&page.what, topic, partition)) {
                true => verdict.paged += 1,
                false => verdict.unpaged.add(|| format!("{topic}/{partition}: {}", describe(Some(found.as_slice())))),
            }
        }
    }
    verdict
}

async fn check(config: ClientConfig) -> Option<Vec<ConditionInfo>> {
    let client = Client::connect(config).await.ok()?;
    let checked = client.admin().check().await;
    tokio::spawn(async move { client.close().await });
    Some(checked.ok()?.conditions)
}

fn describe(pages: Option<&[ConditionInfo]>) -> String {
    match pages {
        None => "no gateway responds".to_owned(),
        Some([]) => "nothing pages".to_owned(),
        Some(pages) => pages.iter().map(ToString::to_string).collect::<Vec<_>>().join(" | "),
    }
}
