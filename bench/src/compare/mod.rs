//! The same load on Esker and on another broker, by turns in one run: only such figures can be compared, for a machine does not do as
//! much in every minute.

mod jars;
pub mod kafka;
mod native;
pub mod nats;
pub mod pulsar;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde::Serialize;
use tokio::process::Command;

use crate::cluster::Spec;
use crate::load::stats::median;

/// Copies of each record, in both.
const COPIES: usize = 3;
/// For one load of one broker.
const PATIENCE: Duration = Duration::from_secs(1_800);

/// The machine lacks something that this can't install.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Missing(String);

pub struct Plan {
    pub esker: PathBuf,
    /// For both brokers' data. Emptied at the end.
    pub folder: PathBuf,
    pub load: Load,
    pub gateways: usize,
    pub rounds: u32,
    /// Rounds that run first and do not count, so that a JVM has compiled its code.
    pub warm_up: u32,
    /// The peer has records on its disks before it acknowledges them, as Esker does.
    pub peer_synced: bool,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Load {
    pub record_bytes: u32,
    pub records: u64,
    pub partitions: u32,
    pub workload: Workload,
}

/// How Kafka clients are configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// Batches of 256 KiB and 64 MiB in flight
    Tuned,
    /// The client's default settings
    Defaults,
    /// Idempotent batches of four records, as keyed traffic over many partitions makes; requires --client librdkafka
    SmallBatches,
    /// One record at a time, from the producer to a consumer; requires --client kafka
    EndToEnd,
}

/// As the client tells it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Outcome {
    pub records_per_second: f64,
    pub megabytes_per_second: f64,
    /// From a record's sending to its acknowledgement, or a batch's where the client sends batches.
    #[serde(flatten)]
    pub latency: Option<Latency>,
    /// Records per second when they are read back, if the client does that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumed_per_second: Option<f64>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Latency {
    pub p50_ms: f64,
    pub p99_ms: f64,
}

impl Outcome {
    fn new(load: &Load, records_per_second: f64, latency: Option<Latency>) -> Self {
        let megabytes_per_second = records_per_second * f64::from(load.record_bytes) / 1e6;
        Self { records_per_second, megabytes_per_second, latency, consumed_per_second: None }
    }
}

#[derive(Debug, Serialize)]
pub struct Report {
    pub load: Load,
    /// Name and version.
    pub against: String,
    /// Esker always has.
    pub peer_synced: bool,
    pub esker: Vec<Outcome>,
    pub peer: Vec<Outcome>,
    /// Of the records per second in each round: least, median, most.
    pub ratio: [f64; 3],
    /// The same of the records consumed per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consume_ratio: Option<[f64; 3]>,
    /// The same of the p99 latency. Lower is better.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99_ratio: Option<[f64; 3]>,
}

/// Three bookies, two of which have a record on their disks when it is acknowledged.
fn esker(plan: &Plan) -> Spec {
    Spec {
        metadata: 1,
        bookies: COPIES,
        gateways: plan.gateways,
        data: plan.folder.join("esker"),
        esker: plan.esker.clone(),
        settings: Vec::new(),
    }
}

/// Loads both in each round, each time into a topic of this name that is new. `tell` hears of each load.
async fn by_turns(
    plan: &Plan,
    against: String,
    ours: impl AsyncFn(&str) -> Result<Outcome>,
    theirs: impl AsyncFn(&str) -> Result<Outcome>,
    tell: impl Fn(&str, &Outcome),
) -> Result<Report> {
    let (mut esker, mut peer) = (Vec::new(), Vec::new());
    for round in 0..plan.warm_up + plan.rounds {
        let topic = format!("round-{round}");
        // Whoever was first is second the next time.
        for ours_now in [round % 2 == 0, round % 2 == 1] {
            // What one has only in memory would be written while the other is measured.
            tokio::task::spawn_blocking(rustix::fs::sync).await?;
            if ours_now {
                let outcome = ours(&topic).await?;
                tell("Esker", &outcome);
                esker.push(outcome);
            } else {
                let outcome = theirs(&topic).await?;
                tell(&against, &outcome);
                peer.push(outcome);
            }
        }
    }
    let (esker, peer) = (esker.split_off(plan.warm_up as usize), peer.split_off(plan.warm_up as usize));
    let ratio = ratios(&esker, &peer, |outcome| Some(outcome.records_per_second)).context("no round ran")?;
    let consume_ratio = ratios(&esker, &peer, |outcome| outcome.consumed_per_second);
    let p99_ratio = ratios(&esker, &peer, |outcome| outcome.latency.as_ref().map(|latency| latency.p99_ms));
    Ok(Report { load: plan.load, against, peer_synced: plan.peer_synced, esker, peer, ratio, consume_ratio, p99_ratio })
}

/// The lowest, median and highest ratio of a figure, round by round. None: a side does not report it.
fn ratios(ours: &[Outcome], theirs: &[Outcome], figure: impl Fn(&Outcome) -> Option<f64>) -> Option<[f64; 3]> {
    let pairs = ours.iter().zip(theirs).map(|(ours, theirs)| Some(figure(ours)? / figure(theirs)?));
    let mut ratios = pairs.collect::<Option<Vec<f64>>>()?;
    ratios.sort_by(f64::total_cmp);
    Some([*ratios.first()?, median(&ratios), *ratios.last()?])
}

/// Runs a client to its end and reads its figures from what it prints.
async fn figures(name: &str, mut client: Command, read: impl Fn(&str) -> Option<Outcome>) -> Result<Outcome> {
    let done = tokio::time::timeout(PATIENCE, client.kill_on_drop(true).output());
    let done = done.await.with_context(|| format!("{name} is not done after {PATIENCE:?}: try fewer --records"))??;
    let said = String::from_utf8_lossy(&done.stdout);
    match read(&said) {
        Some(outcome) if done.status.success() => Ok(outcome),
        _ => bail!("{name} fails ({}): {said}{}", done.status, String::from_utf8_lossy(&done.stderr)),
    }
}
