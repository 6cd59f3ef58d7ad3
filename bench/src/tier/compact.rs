//! Compaction of more keys than a pass has memory for: what stays, what is moved for it, and what readers feel of it.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use esker_cache::testing::payload;
use esker_client::{Client, Delivery, ProducerConfig, Record, Start};
use esker_types::random::Rng;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::history::copies;
use super::world::{Setup, World};
use crate::cluster::metrics;
use crate::cpu;
use crate::load::stats::median;

const TOPIC: &str = "compacted";
/// Records under way of each producer.
const PIPELINE: usize = 1 << 16;
/// Different values.
const VARIANTS: u64 = 4_096;
/// A prime above any number of keys: steps of it come by each key once.
const STEP: u64 = (1 << 31) - 1;
/// Of one measurement of reading, and of one of looking up.
const WINDOW: Duration = Duration::from_secs(3);
/// Measurements when nothing is cleaned any more.
const ROUNDS_AT_REST: usize = 5;
/// Nothing was read for compaction in so long a time: it is at rest.
const REST: Duration = Duration::from_secs(15);
const PATIENCE: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug)]
pub struct Plan {
    pub setup: Setup,
    pub keys: u64,
    /// How often each key is written.
    pub rounds: u64,
    pub record_bytes: usize,
    pub partitions: u32,
    pub segment_bytes: u64,
    /// For the keys of all passes: `gateway.objects.clean-memory`.
    pub memory: u64,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    pub keys: u64,
    pub written_records: u64,
    /// Records that are still there when compaction is at rest.
    pub left_records: u64,
    /// Of record batches as they were written.
    pub written_bytes: u64,
    pub left_bytes: u64,
    pub passes: u64,
    /// What compaction read from the bucket and wrote to it, by bytes written by producers.
    pub read_ratio: f64,
    pub rewritten_ratio: f64,
    pub seconds_to_write: f64,
    /// From the last record until compaction was at rest.
    pub seconds_to_rest: f64,
    /// Most that the gateway held while passes ran.
    pub gateway_bytes: u64,
    /// Medians while passes ran, and at rest.
    pub beside: Reading,
    pub at_rest: Reading,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Reading {
    /// Reading from the start, all partitions at once.
    pub bytes_per_second: f64,
    /// From an offset that was chosen at random to its record.
    pub lookup_ms: f64,
}

/// # Errors
/// A step fails, or the newest record of a key is not there.
pub async fn run(plan: &Plan, mut tell: impl FnMut(&str)) -> Result<Report> {
    ensure!((1..=255).contains(&plan.rounds) && plan.partitions > 0, "1 to 255 rounds, and a partition at least");
    ensure!((1..STEP).contains(&plan.keys_of_one()), "each partition needs 1 to 2^31 - 2 keys");
    let mut world = World::new(plan.setup.clone());
    let measured = measure(plan, &mut world, &mut tell).await;
    world.stop().await?;
    measured
}

async fn measure(plan: &Plan, world: &mut World, tell: &mut impl FnMut(&str)) -> Result<Report> {
    let client = world.restart(&[format!("gateway.objects.clean-memory={}", plan.memory)]).await?;
    let segment = plan.segment_bytes.to_string();
    let settings = [("cleanup.policy", "compact"), ("segment.bytes", segment.as_str()), ("local.retention.ms", "0")];
    let settings = [&settings[..], &copies(plan.setup.bookies)].concat();
    client.admin().create_topic(TOPIC, plan.partitions, &settings).await?;

    let began = Instant::now();
    for round in 0..plan.rounds {
        tell(&format!("round {} of writing", round + 1));
        write(&client, plan, round).await?;
    }
    let keys = plan.keys_of_one() * u64::from(plan.partitions);
    let mut report = Report { keys, written_records: keys * plan.rounds, ..Report::default() };
    report.seconds_to_write = began.elapsed().as_secs_f64();

    tell("reading beside compaction");
    let (written, mut beside, mut moved) = (Instant::now(), Vec::new(), (Instant::now(), 0.0));
    loop {
        let seen = counted(world, "compaction_read_bytes").await?;
        if seen != moved.1 {
            moved = (Instant::now(), seen);
            beside.push(reading(&client, plan).await?);
        } else if moved.0.elapsed() > REST && counted(world, "offload_backlog_segments").await? == 0.0 {
            break;
        } else {
            sleep(WINDOW / 10).await;
        }
        let gateways = world.pids().remove("gateway").unwrap_or_default();
        let held = gateways.into_iter().filter_map(cpu::resident_bytes).max().unwrap_or(0);
        report.gateway_bytes = report.gateway_bytes.max(held);
        ensure!(written.elapsed() < PATIENCE, "compaction does not come to rest");
    }
    report.seconds_to_rest = (moved.0 - written).as_secs_f64();
    tell("reading at rest");
    let mut at_rest = Vec::new();
    for _ in 0..ROUNDS_AT_REST {
        at_rest.push(reading(&client, plan).await?);
    }
    (report.beside, report.at_rest) = (typical(&beside), typical(&at_rest));

    tell("looking for the newest record of each key");
    (report.left_records, report.left_bytes) = verify(&client, plan).await?;
    report.written_bytes = counted(world, "appended_bytes").await? as u64;
    report.passes = counted(world, "compactions").await? as u64;
    report.read_ratio = counted(world, "compaction_read_bytes").await? / report.written_bytes as f64;
    report.rewritten_ratio = counted(world, "compaction_written_bytes").await? / report.written_bytes as f64;
    Ok(report)
}

/// A counter or gauge of the gateway.
async fn counted(world: &World, name: &str) -> Result<f64> {
    let text = world.gateway().await?;
    let (gauge, counter) = (format!("esker_gateway_{name}"), format!("esker_gateway_{name}_total"));
    metrics::sum(&text, &gauge).or_else(|| metrics::sum(&text, &counter)).with_context(|| format!("no metric {gauge}"))
}

/// Writes each key once, in an order of its own.
async fn write(client: &Client, plan: &Plan, round: u64) -> Result<()> {
    let mut producers = JoinSet::new();
    for partition in 0..plan.partitions {
        producers.spawn(write_partition(client.clone(), plan.clone(), partition, round));
    }
    while let Some(done) = producers.join_next().await {
        done??;
    }
    Ok(())
}

async fn write_partition(client: Client, plan: Plan, partition: u32, round: u64) -> Result<()> {
    let config = ProducerConfig { batch_bytes: 512 << 10, linger: Duration::from_millis(2), ..Default::default() };
    let producer = client.producer(config)?;
    let count = plan.keys_of_one();
    let filler = |variant| payload(plan.record_bytes.saturating_sub(16), variant, true);
    let fillers: Vec<Vec<u8>> = (0..VARIANTS).map(filler).collect();
    let mut open = VecDeque::<Delivery>::new();
    for number in 0..count {
        let key = (number * STEP + round * 7) % count;
        let value = [&round.to_be_bytes(), &fillers[(key % VARIANTS) as usize][..]].concat();
        let record = Record { key: Some(Bytes::copy_from_slice(&key.to_be_bytes())), ..Record::value(value) };
        open.push_back(producer.send(TOPIC, Some(partition), record).await?);
        if open.len() >= PIPELINE
            && let Some(oldest) = open.pop_front()
        {
            oldest.await?;
        }
    }
    for delivery in open {
        delivery.await?;
    }
    producer.close().await;
    Ok(())
}

/// One measurement.
async fn reading(client: &Client, plan: &Plan) -> Result<Reading> {
    let (began, until) = (Instant::now(), Instant::now() + WINDOW);
    let mut readers = JoinSet::new();
    for partition in 0..plan.partitions {
        let mut reader = client.reader(TOPIC, partition, Start::Earliest);
        readers.spawn(async move {
            let mut bytes = 0;
            while let Ok(Some(fetched)) = timeout_at(until, reader.next()).await {
                bytes += fetched?.batch().bytes().len();
            }
            Ok::<_, anyhow::Error>(bytes)
        });
    }
    let mut bytes = 0;
    while let Some(read) = readers.join_next().await {
        bytes += read??;
    }
    let bytes_per_second = bytes as f64 / began.elapsed().as_secs_f64();

    let mut rng = Rng::stream(bytes as u64, 0);
    let (mut took, until) = (Vec::new(), Instant::now() + WINDOW);
    while Instant::now() < until {
        let partition = u32::try_from(rng.below(plan.partitions.into()))?;
        // Compaction leaves offsets as they are.
        let offset = rng.below(plan.keys_of_one() * plan.rounds);
        let began = Instant::now();
        let mut reader = client.reader(TOPIC, partition, Start::Offset(offset.cast_signed()));
        reader.next().await.context("there is a record behind it")??;
        took.push(began.elapsed().as_secs_f64() * 1e3);
    }
    Ok(Reading { bytes_per_second, lookup_ms: median(&took) })
}

fn typical(all: &[Reading]) -> Reading {
    let of = |figure: fn(&Reading) -> f64| median(&all.iter().map(figure).collect::<Vec<_>>());
    Reading { bytes_per_second: of(|reading| reading.bytes_per_second), lookup_ms: of(|reading| reading.lookup_ms) }
}

/// Reads all of it: the newest record of each key is there, once, and none comes behind a newer one. Gives records and bytes.
async fn verify(client: &Client, plan: &Plan) -> Result<(u64, u64)> {
    let (mut records, mut bytes) = (0, 0);
    for partition in 0..plan.partitions {
        let mut reader = client.reader(TOPIC, partition, Start::Earliest);
        reader.open().await?;
        reader.set_end(Some(reader.high_watermark()));
        // By key, the last round in which it was seen.
        let mut seen = vec![None; usize::try_from(plan.keys_of_one())?];
        while let Some(fetched) = reader.next().await {
            let fetched = fetched?;
            bytes += fetched.batch().bytes().len() as u64;
            for record in fetched.records()? {
                let record = record?;
                let number = |bytes: &Bytes| bytes.first_chunk().map(|bytes| u64::from_be_bytes(*bytes));
                let (key, round) = (record.key.as_ref().and_then(number), record.value.as_ref().and_then(number));
                let (key, round) = key.zip(round).context("a record that nobody wrote")?;
                let last: &mut Option<u8> = seen.get_mut(usize::try_from(key)?).context("a key that nobody wrote")?;
                let round = u8::try_from(round)?;
                ensure!(
                    last.is_none_or(|last| last < round),
                    "partition {partition}: key {key} came back to an older value"
                );
                *last = Some(round);
                records += 1;
            }
        }
        let newest = u8::try_from(plan.rounds - 1)?;
        if let Some(key) = seen.iter().position(|last| *last != Some(newest)) {
            bail!("partition {partition}: the newest record of key {key} is not there");
        }
    }
    Ok((records, bytes))
}

impl Plan {
    /// Keys of each partition.
    fn keys_of_one(&self) -> u64 {
        self.keys / u64::from(self.partitions)
    }
}
