//! Transactions under kills and pauses of every role: tellers write the same record to several partitions, copiers read, write and
//! commit what they have read, and in the end readers of both tiers see each transaction whole or not at all.

mod copier;
mod faults;
mod judge;
mod teller;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use esker_client::{Client, ClientConfig, ReaderConfig, Start, TransactionConfig, TransactionalProducer, Trust};
use esker_replay::Bucket;
use esker_types::ByteCount;
use esker_types::random::Rng;
use serde::Serialize;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub use self::judge::Verdict;
use self::judge::{Records, Tellers};
use crate::cluster::{Cluster, Spec};
use crate::record;

const ACCOUNTS: &str = "accounts";
const COPIES: &str = "copies";
/// Of transactions.
const TIMEOUT: Duration = Duration::from_secs(10);
/// For the cluster to come to rest when nobody disturbs it any more.
const PATIENCE: Duration = Duration::from_secs(180);
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Debug)]
pub struct Setup {
    /// Everything is below it. Empty or new.
    pub folder: PathBuf,
    pub esker: PathBuf,
    pub metadata: usize,
    pub bookies: usize,
    pub gateways: usize,
    pub partitions: u32,
    pub tellers: u64,
    pub record_bytes: usize,
    pub time: Duration,
    pub seed: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub verdict: Verdict,
    /// Kills and pauses by role.
    pub hits: BTreeMap<String, u64>,
    /// How often copiers began anew.
    pub copier_lives: u64,
    /// Segments that were read from the bucket as well.
    pub stored_segments: u64,
    /// From the last fault until no transaction was open.
    pub settled_after_ms: u64,
}

/// # Errors
/// The cluster fails, or does not come to rest, or copies differ, or the tiers do.
pub async fn run(setup: Setup) -> Result<Report> {
    let bucket = format!("file://{}", setup.folder.join("bucket").display());
    std::fs::create_dir_all(setup.folder.join("bucket"))?;
    let spec = Spec {
        metadata: setup.metadata,
        bookies: setup.bookies,
        gateways: setup.gateways,
        data: setup.folder.join("cluster"),
        esker: setup.esker.clone(),
        settings: vec![format!("gateway.objects.url={bucket}"), "gateway.objects.share-below=0".to_owned()],
    };
    let mut cluster = Cluster::start(spec).await?;
    let client = Client::connect(ClientConfig::new(cluster.servers(), Trust::CaFile(cluster.ca()))).await?;
    for topic in [ACCOUNTS, COPIES] {
        client.admin().create_topic(topic, setup.partitions, &[("segment.bytes", "262144")]).await?;
    }

    let (stop, stopped) = watch::channel(false);
    let mut telling = JoinSet::new();
    for number in 0..setup.tellers {
        let (client, setup, stopped) = (client.clone(), setup.clone(), stopped.clone());
        telling.spawn(async move { Ok((number, teller::run(client, setup, number, stopped).await?)) });
    }
    let (end, until) = watch::channel(None);
    let mut copying = JoinSet::new();
    for partition in 0..setup.partitions {
        copying.spawn(copier::run(client.clone(), setup.clone(), partition, until.clone()));
    }

    let mut rng = Rng::stream(setup.seed, u64::MAX);
    let hits = faults::run(&mut cluster, &mut rng, Instant::now() + setup.time).await?;
    stop.send_replace(true);
    let tellers: Tellers = all(&mut telling).await.context("a teller")?.into_iter().collect();
    let healed = Instant::now();
    end.send_replace(Some(at_rest(&client, ACCOUNTS, setup.partitions).await?));
    let settled_after_ms = u64::try_from(healed.elapsed().as_millis())?;
    let copier_lives = all(&mut copying).await.context("a copier")?.into_iter().sum();
    at_rest(&client, COPIES, setup.partitions).await?;

    let read = read_both(&client, ACCOUNTS, setup.partitions, &bucket).await?;
    let copies = read_both(&client, COPIES, setup.partitions, &bucket).await?;
    for (partition, (read, copies)) in read.iter().zip(&copies).enumerate() {
        let differ = read.iter().zip(copies).position(|(a, b)| a != b);
        ensure!(
            read == copies,
            "partition {partition}: {} records and {} copies, of which the first that differ are number {differ:?}",
            read.len(),
            copies.len()
        );
    }
    let stored_segments = stored(&client, setup.partitions).await?;
    let verdict = judge::judge(&tellers, &read);
    ensure!(verdict.committed > 0, "no transaction was committed, so the run checked nothing");
    cluster.stop_all().await?;
    Ok(Report { verdict, hits, copier_lives, stored_segments, settled_after_ms })
}

async fn all<T: 'static>(tasks: &mut JoinSet<Result<T>>) -> Result<Vec<T>> {
    let mut done = Vec::new();
    while let Some(ended) = tasks.join_next().await {
        done.push(ended??);
    }
    Ok(done)
}

/// Shuts out whoever had the name before. A cluster in trouble takes its time.
async fn producer(client: &Client, name: &str) -> Result<TransactionalProducer> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let config = TransactionConfig { timeout: TIMEOUT, ..TransactionConfig::default() };
        match client.transactional_producer(name, config).await {
            Ok(producer) => return Ok(producer),
            Err(error) if error.retryable() && Instant::now() < deadline => sleep(PAUSE).await,
            Err(error) => return Err(error).with_context(|| format!("no producer for {name}")),
        }
    }
}

/// Waits until no transaction is open any more, and gives the end of each partition.
async fn at_rest(client: &Client, topic: &str, partitions: u32) -> Result<Vec<i64>> {
    let deadline = Instant::now() + PATIENCE;
    let mut ends = Vec::new();
    for partition in 0..partitions {
        let end = loop {
            let seen = ends_of(client, topic, partition).await;
            match seen {
                Ok((written, decided)) if written == decided => break written,
                seen if Instant::now() > deadline => bail!("{topic}/{partition} does not come to rest: {seen:?}"),
                _ => sleep(PAUSE).await,
            }
        };
        ends.push(end);
    }
    Ok(ends)
}

/// The high watermark, and up to where it is decided what counts.
async fn ends_of(client: &Client, topic: &str, partition: u32) -> Result<(i64, i64)> {
    let written = client.admin().list_offsets(topic, partition, Start::Latest).await?.high_watermark;
    let mut reader = client.reader(topic, partition, Start::Latest);
    reader.open().await?;
    Ok((written, reader.high_watermark()))
}

/// The committed records of a topic by partition, from the gateways or straight from the bucket as far as that goes.
async fn read(client: &Client, topic: &str, partitions: u32, bucket: Option<&Bucket>) -> Result<Vec<Records>> {
    let mut all = Vec::new();
    for partition in 0..partitions {
        let mut config = ReaderConfig::new(Start::Earliest);
        config.history = bucket.map(|bucket| Arc::new(bucket.clone()) as _);
        config.end = Some(ends_of(client, topic, partition).await?.0);
        let mut reader = client.reader_with(topic, partition, config);
        let mut records = Records::new();
        while let Some(fetched) = reader.next().await {
            for record in fetched?.records()? {
                let record = record?;
                let known = record::verify(record.value.as_deref().unwrap_or_default());
                records
                    .push(known.with_context(|| format!("{topic}/{partition} at {}: not one of ours", record.offset))?);
            }
        }
        all.push(records);
    }
    Ok(all)
}

/// Reads through the gateways and from the bucket, and sees to it that both say the same.
async fn read_both(client: &Client, topic: &str, partitions: u32, bucket: &str) -> Result<Vec<Records>> {
    let bucket = Bucket::open(bucket, ByteCount(0)).await?;
    let read_through = read(client, topic, partitions, None).await?;
    let read_directly = read(client, topic, partitions, Some(&bucket)).await?;
    for (partition, (through, directly)) in read_through.iter().zip(&read_directly).enumerate() {
        ensure!(through == directly, "{topic}/{partition}: {} and {} records", through.len(), directly.len());
    }
    Ok(read_through)
}

async fn stored(client: &Client, partitions: u32) -> Result<u64> {
    let mut stored = 0;
    for partition in 0..partitions {
        let segments = client.admin().list_segments(ACCOUNTS, Some(partition)).await?;
        stored += segments.iter().filter(|segment| segment.in_objects).count() as u64;
    }
    Ok(stored)
}
