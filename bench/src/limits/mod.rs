//! What a machine allows, measured without a broker, and, by turns in the same run, what a cluster on it makes of that.

mod cpu;
mod disk;
mod quic;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use esker_client::{Client, ProducerConfig, Record, Start};
use serde::Serialize;

use crate::load::stats::median;
use crate::load::{consume, produce};

pub use cpu::Cpu;
pub use disk::Disk;
pub use quic::Quic;

/// Copies of each record, on bookies that share the disk.
const COPIES: usize = 3;
/// Of a journal that has much to do, and of one that has little.
const GROUPS: [usize; 3] = [4 << 10, 64 << 10, 1 << 20];
const PARTITIONS: u32 = 4;
const RECORD_BYTES: usize = 1024;
/// Read again and again: few enough for a gateway's memory.
const READ_BYTES: usize = 32 << 20;

pub struct Plan {
    /// On the disk that is meant. Emptied at the end.
    pub folder: PathBuf,
    /// Of each measurement.
    pub time: Duration,
    pub rounds: usize,
    pub mtu_max: u16,
    pub connections: usize,
    /// Measured in each round, too.
    pub cluster: Option<Client>,
}

#[derive(Debug, Serialize)]
pub struct Report {
    pub disk: Vec<Disk>,
    pub quic: Quic,
    pub cpu: Cpu,
    pub cluster: Vec<Round>,
}

/// MB/s of a cluster, and of the machine in the same seconds.
#[derive(Clone, Debug, Serialize)]
pub struct Round {
    pub written: f64,
    /// A third of what three journals write together.
    pub disk: f64,
    pub read: f64,
    pub quic: f64,
}

impl Report {
    /// Medians of what the cluster wrote and read, as shares of the limits.
    pub fn shares(&self) -> Option<(f64, f64)> {
        let share = |of: fn(&Round) -> f64| median(&self.cluster.iter().map(of).collect::<Vec<_>>());
        (!self.cluster.is_empty()).then(|| (share(|r| r.written / r.disk), share(|r| r.read / r.quic)))
    }
}

pub async fn measure(plan: &Plan) -> Result<Report> {
    let journals = disk::Journals::make(&plan.folder, COPIES)?;
    let write = |count, bytes| tokio::task::block_in_place(|| journals.write(count, bytes, plan.time));
    let mut disk = Vec::new();
    for (journals, bytes) in [1, COPIES].into_iter().flat_map(|count| GROUPS.map(|bytes| (count, bytes))) {
        disk.push(write(journals, bytes)?);
    }
    let quic = quic::measure(plan.mtu_max, plan.connections, plan.time).await?;
    let cpu = tokio::task::block_in_place(|| cpu::measure(plan.mtu_max, plan.time / 4))?;
    let mut cluster = Vec::new();
    if let Some(client) = &plan.cluster {
        for _ in 0..plan.rounds {
            let written = written(client, plan.time).await?;
            let disk = write(COPIES, GROUPS[2])?.megabytes_per_second / COPIES as f64;
            let read = read(client, plan.time).await?;
            let quic = quic::measure(plan.mtu_max, plan.connections, plan.time).await?.megabytes_per_second;
            cluster.push(Round { written, disk, read, quic });
        }
    }
    Ok(Report { disk, quic, cpu, cluster })
}

/// What a cluster's producers get acknowledged.
async fn written(client: &Client, time: Duration) -> Result<f64> {
    let topic = format!("limits-write-{}", std::process::id());
    client.admin().create_topic(&topic, PARTITIONS, &[]).await?;
    let plan = produce::Plan {
        round_robin: false,
        topic: topic.clone(),
        partitions: PARTITIONS,
        producers: PARTITIONS,
        record_bytes: RECORD_BYTES,
        rate: None,
        duration: time,
        records: None,
        warm_up: time / 2,
        producer: ProducerConfig { batch_bytes: 1 << 20, ..ProducerConfig::default() },
    };
    let outcome = produce::run(client, &plan, || {}).await?;
    purge(client, &topic).await?;
    Ok(outcome.megabytes_per_second)
}

/// What its readers get of records that were only just written.
async fn read(client: &Client, time: Duration) -> Result<f64> {
    let topic = format!("limits-read-{}", std::process::id());
    client.admin().create_topic(&topic, PARTITIONS, &[]).await?;
    let producer = client.producer(ProducerConfig::default())?;
    let mut open = Vec::new();
    for number in 0..(READ_BYTES / RECORD_BYTES) as u32 {
        let record = Record::value(vec![7; RECORD_BYTES]);
        open.push(producer.send(&topic, Some(number % PARTITIONS), record).await?);
    }
    for delivery in open {
        delivery.await?;
    }
    producer.close().await;
    let plan = consume::Plan {
        topic: topic.clone(),
        partitions: PARTITIONS,
        start: Start::Earliest,
        duration: time,
        again: true,
        history: None,
    };
    let outcome = consume::run(client, &plan).await?;
    purge(client, &topic).await?;
    Ok(outcome.megabytes_per_second)
}

/// In its grace period the topic would be offloaded during the next measurement.
async fn purge(client: &Client, topic: &str) -> Result<()> {
    let id = client.admin().describe_topic(topic).await?.id;
    client.admin().delete_topic(topic).await?;
    match client.admin().purge_topic(topic, Some(&id)).await {
        Err(error) if error.code() != Some(esker_client::ErrorCode::UnknownOpcode) => Err(error.into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_medians_of_rounds_and_not_of_sums() {
        let round = |written, disk, read, quic| Round { written, disk, read, quic };
        let none = Report {
            disk: Vec::new(),
            quic: Quic {
                mtu_max: 1452,
                connections: 1,
                megabytes_per_second: 1.0,
                echo: crate::load::stats::Latency::of(&crate::load::stats::histogram()),
            },
            cpu: Cpu { crc32c: 1.0, aes_128_gcm: 1.0, zstd: 1.0 },
            cluster: Vec::new(),
        };
        assert_eq!(none.shares(), None);
        let cluster =
            vec![round(50.0, 100.0, 90.0, 100.0), round(10.0, 100.0, 80.0, 100.0), round(90.0, 100.0, 10.0, 100.0)];
        assert_eq!(Report { cluster, ..none }.shares(), Some((0.5, 0.8)));
    }
}
