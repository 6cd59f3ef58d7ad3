//! Delayed records through a timer topic, with `kill -9` of a leader when half of them have arrived.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use esker_client::{Header, Record, Start};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::workers::Tally;
use super::{Bar, Figure, PATIENCE, Rig, now_us, p99_ms, parse, produce, value};
use crate::cluster::metrics;
use crate::cpu;

const PARTITIONS: u32 = 4;
const RECORD_BYTES: usize = 100;
/// A server returns free memory to the system within this time.
const MEMORY_RETURN: Duration = Duration::from_secs(12);
const BURST: Duration = Duration::from_secs(1);
/// A prime above any record count. It shuffles the due times, so that the time index has to sort them.
const SHUFFLE: u128 = 1_000_000_007;

/// Arrival and due time of each record, in microseconds.
type Arrivals = Vec<(u64, u64)>;

/// Two runs: the records are due evenly over `spread`, then all within one second.
pub async fn run(rig: &mut Rig, records: u64, spread: Duration) -> Result<Vec<Figure>> {
    // Allocates the buffers that any produced records need, and shows how long producing takes.
    rig.client.admin().create_topic("undelayed", PARTITIONS, &[]).await?;
    let began = now_us();
    produce(&rig.client, "undelayed", records, Duration::ZERO, |number| record(number, began)).await?;
    let lead = Duration::from_micros(now_us().saturating_sub(began) * 3) + Duration::from_secs(1);

    // Memory is sampled after a pause, before and after producing, so that freed buffers do not count.
    let pause = spread.min(MEMORY_RETURN);
    sleep(pause).await;
    let before = memory(rig).await?;
    rig.client.admin().create_topic("control", PARTITIONS, &[]).await?;
    produce(&rig.client, "control", records, Duration::ZERO, |number| record(number, began)).await?;
    sleep(pause).await;
    let control = memory(rig).await? - before;

    let mut figures = Vec::new();
    let (arrivals, growth) = one(rig, "spread", records, (lead + pause, spread), &mut figures).await?;
    let late = arrivals.iter().map(|(arrived, due)| arrived.saturating_sub(*due)).collect();
    figures.push(Figure::new("ms p99 lateness, spread", p99_ms(late), Bar::AtMost(100.0)));
    figures.push(Figure::new(
        "MiB more in the gateways while all are pending, without tail caches",
        growth / f64::from(1 << 20),
        Bar::AtMost(64.0),
    ));
    figures.push(Figure::new(
        "the same for these records in an ordinary topic",
        control / f64::from(1 << 20),
        Bar::None,
    ));

    figures.extend(burst(rig, records, lead).await?);
    Ok(figures)
}

/// All records are due within one second, which begins `lead` after the first is produced.
pub async fn burst(rig: &mut Rig, records: u64, lead: Duration) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    let (mut arrivals, _) = one(rig, "burst", records, (lead, BURST), &mut figures).await?;
    arrivals.sort_unstable();
    let gaps: Vec<u64> = arrivals.windows(2).map(|pair| pair[1].0 - pair[0].0).collect();
    let busy_us = gaps.iter().sum::<u64>() - gaps.iter().max().unwrap_or(&0);
    let rate = records as f64 * 1e6 / busy_us.max(1) as f64;
    figures.push(Figure::new("records/s without the longest pause, burst", rate, Bar::AtLeast(100_000.0)));
    Ok(figures)
}

fn record(number: u64, due_us: u64) -> Record {
    let due_ms = due_us / 1_000;
    let headers = vec![Header { key: "esker.deliver.at".into(), value: Some(due_ms.to_string().into()) }];
    Record { headers, ..Record::key_value(number.to_string(), value(number, due_ms * 1_000, RECORD_BYTES)) }
}

/// The gateways' resident bytes without their tail caches, which any produced records fill.
async fn memory(rig: &Rig) -> Result<f64> {
    let mut bytes = 0.0;
    for gateway in rig.processes().iter().filter(|role| role.role == "gateway") {
        let text = metrics::scrape(&gateway.addresses["http"]).await?;
        bytes += cpu::resident_bytes(gateway.pid).unwrap_or(0) as f64;
        bytes -= metrics::sum(&text, "esker_gateway_tail_cache_bytes").unwrap_or(0.0);
    }
    Ok(bytes)
}

/// Also returns the growth of [`memory`].
async fn one(
    rig: &mut Rig,
    topic: &str,
    records: u64,
    (lead, spread): (Duration, Duration),
    figures: &mut Vec<Figure>,
) -> Result<(Arrivals, f64)> {
    let (timers, admin) = (format!("{topic}.later"), rig.client.admin());
    admin.create_topic(topic, PARTITIONS, &[]).await?;
    admin.create_topic(&timers, PARTITIONS, &[("esker.forward.to", topic)]).await?;
    let (tally, arrivals) = (Tally::new(records), Arc::new(Mutex::new(Arrivals::new())));
    let mut readers = JoinSet::<Result<()>>::new();
    for partition in 0..PARTITIONS {
        let (mut reader, tally, arrivals) =
            (rig.client.reader(topic, partition, Start::Earliest), tally.clone(), arrivals.clone());
        readers.spawn(async move {
            while let Some(fetched) = reader.next().await {
                let (fetched, now) = match fetched {
                    Err(error) if error.retryable() => continue,
                    fetched => (fetched?, now_us()),
                };
                for record in fetched.records()? {
                    let (number, due) = parse(&record?)?;
                    arrivals.lock().push((now, due));
                    tally.see(number);
                }
            }
            Ok(())
        });
    }
    let (before, first_due) = (memory(rig).await?, now_us() + lead.as_micros() as u64);
    let due = |number: u64| {
        first_due
            + (u128::from(number) * SHUFFLE % u128::from(records) * spread.as_micros() / u128::from(records)) as u64
    };
    produce(&rig.client, &timers, records, Duration::ZERO, |number| record(number, due(number))).await?;
    sleep(Duration::from_micros(first_due.saturating_sub(now_us()))).await;
    let growth = memory(rig).await? - before;
    tally.reach(records / 2, || false).await;
    rig.crash_leader(&timers).await?;
    tally.reach(records, || false).await;
    // A duplicate can follow the last record.
    let drained = timeout(PATIENCE, admin.wait_until_acked(&timers, "__esker_timers")).await.ok().transpose()?;
    figures.push(Figure::violations(format!("timer topics that did not drain, {topic}"), drained.is_none().into()));
    let mut stored = 0;
    for partition in 0..PARTITIONS {
        stored += admin.list_offsets(topic, partition, Start::Latest).await?.high_watermark as u64;
    }
    if let Some(ended) = readers.try_join_next() {
        ended??;
    }
    let arrivals = std::mem::take(&mut *arrivals.lock());
    let early = arrivals.iter().filter(|(arrived, due)| arrived < due).count() as u64;
    figures.push(Figure::violations(format!("records early, {topic}"), early));
    figures.push(Figure::violations(format!("records lost, {topic}"), tally.missing()));
    figures
        .push(Figure::violations(format!("records forwarded twice, {topic}"), stored.saturating_sub(tally.distinct())));
    Ok((arrivals, growth))
}
