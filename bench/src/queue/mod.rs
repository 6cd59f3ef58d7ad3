//! Benchmarks of subscriptions and timer topics, on a cluster of real processes. Each one checks its own result.

pub mod delay;
pub mod faults;
pub mod keys;
pub mod throughput;
mod workers;

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result};
use esker_client::{Client, ClientConfig, Delivery, ProducerConfig, Record, Start, Trust};
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use crate::cluster::{Cluster, RoleInfo, Signal, Spec};

/// Without any progress for this long, a run fails.
const PATIENCE: Duration = Duration::from_secs(120);

/// One result.
#[derive(Clone, Debug, Serialize)]
pub struct Figure {
    pub name: String,
    pub value: f64,
    pub bar: Bar,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Bar {
    None,
    /// A count of violations. It does not depend on the machine's speed.
    Zero,
    AtLeast(f64),
    AtMost(f64),
}

impl Figure {
    fn new(name: impl Into<String>, value: f64, bar: Bar) -> Self {
        Self { name: name.into(), value, bar }
    }

    fn violations(name: impl Into<String>, count: u64) -> Self {
        Self::new(name, count as f64, Bar::Zero)
    }

    pub fn is_violation(&self) -> bool {
        self.bar == Bar::Zero && !self.passes()
    }

    pub fn passes(&self) -> bool {
        match self.bar {
            Bar::None => true,
            Bar::Zero => self.value == 0.0,
            Bar::AtLeast(least) => self.value >= least,
            Bar::AtMost(most) => self.value <= most,
        }
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let decimals = if self.value.fract() == 0.0 || self.value >= 100.0 { 0 } else { 2 };
        write!(f, "{:>12.decimals$}  {}", self.value, self.name)?;
        match self.bar {
            Bar::AtLeast(least) => write!(f, " (at least {least})")?,
            Bar::AtMost(most) => write!(f, " (at most {most})")?,
            Bar::None | Bar::Zero => {}
        }
        if self.passes() { Ok(()) } else { f.write_str("  FAILED") }
    }
}

/// A cluster and a client. Each benchmark has topics of its own, so they can share one.
pub struct Rig {
    pub cluster: Cluster,
    pub client: Client,
}

impl Rig {
    pub async fn start(spec: Spec) -> Result<Self> {
        let cluster = Cluster::start(spec).await?;
        Ok(Self { client: connect(&cluster).await?, cluster })
    }

    /// Clients with connections of their own.
    async fn clients(&self, count: usize) -> Result<Vec<Client>> {
        let mut clients = Vec::new();
        for _ in 0..count {
            clients.push(connect(&self.cluster).await?);
        }
        Ok(clients)
    }

    async fn subscription(&self, topic: &str, name: &str, configs: &[(&str, &str)]) -> Result<()> {
        self.client.admin().create_subscription(topic, name, Start::Earliest, configs).await?;
        Ok(())
    }

    /// The name of the gateway that leads the partition.
    async fn leader(&self, topic: &str, partition: u32) -> Result<String> {
        let metadata = self.client.admin().metadata(&[topic], false).await?;
        let leader =
            metadata.topics.first().and_then(|topic| topic.partitions.get(partition as usize)).map(|p| p.owner);
        let gateway = metadata.gateways.into_iter().find(|gateway| Some(gateway.id) == leader);
        Ok(gateway.with_context(|| format!("{topic}/{partition} has no leader"))?.name)
    }

    /// `kill -9` of the leader of partition 0, and its restart.
    async fn crash_leader(&mut self, topic: &str) -> Result<()> {
        let leader = self.leader(topic, 0).await?;
        self.cluster.signal(&leader, Signal::Kill).await?;
        self.cluster.restart(&leader).await
    }

    fn processes(&self) -> Vec<RoleInfo> {
        self.cluster.describe().roles
    }
}

async fn connect(cluster: &Cluster) -> Result<Client> {
    Ok(Client::connect(ClientConfig::new(cluster.servers(), Trust::CaFile(cluster.ca()))).await?)
}

/// A value with the record's number and a time.
fn value(number: u64, time: u64, bytes: usize) -> Vec<u8> {
    let mut value = [number.to_be_bytes(), time.to_be_bytes()].concat();
    value.resize(bytes.max(value.len()), b'q');
    value
}

fn parse(record: &esker_client::StoredRecord) -> Result<(u64, u64)> {
    let field = |at: usize| Some(u64::from_be_bytes(*record.value.as_ref()?.get(at..)?.first_chunk()?));
    field(0).zip(field(8)).with_context(|| format!("the record at offset {} is not one of this run", record.offset))
}

/// Microseconds since the Unix epoch.
fn now_us() -> u64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_micros() as u64)
}

/// Produces `count` records, evenly over `time`, and waits for their acknowledgements.
async fn produce(
    client: &Client,
    topic: &str,
    count: u64,
    time: Duration,
    record: impl Fn(u64) -> Record,
) -> Result<()> {
    let (producer, began) = (client.producer(ProducerConfig::default())?, Instant::now());
    let mut deliveries: Vec<Delivery> = Vec::new();
    for number in 0..count {
        let due = began + time.mul_f64(number as f64 / count as f64);
        if !time.is_zero() && due > Instant::now() {
            sleep_until(due).await;
        }
        deliveries.push(producer.send(topic, None, record(number)).await?);
    }
    for delivery in deliveries {
        delivery.await?;
    }
    producer.close().await;
    Ok(())
}

/// The 99th percentile of microseconds, in milliseconds.
fn p99_ms(mut micros: Vec<u64>) -> f64 {
    micros.sort_unstable();
    micros.get(micros.len() * 99 / 100).map_or(0.0, |us| *us as f64 / 1e3)
}
