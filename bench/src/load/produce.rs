//! Producers that send records of one size and measure each until its acknowledgement.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use esker_client::{Client, Delivery, ProducerConfig, Record};
use hdrhistogram::Histogram;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::pace::Pace;
use super::stats::{self, Latency};
use crate::record;

#[derive(Clone, Debug)]
pub struct Plan {
    pub topic: String,
    /// Producer `i` writes to partition `i` modulo this.
    pub partitions: u32,
    /// Each record goes to the next partition instead.
    pub round_robin: bool,
    pub producers: u32,
    pub record_bytes: usize,
    /// Records per second, all producers together; None = as fast as it goes.
    pub rate: Option<u64>,
    /// Time measured, after `warm_up` of the same load.
    pub duration: Duration,
    /// Ends the measurement when so many are acknowledged, all producers together, if that is before `duration` is over.
    pub records: Option<u64>,
    pub warm_up: Duration,
    pub producer: ProducerConfig,
}

#[derive(Clone, Debug, Serialize)]
pub struct Outcome {
    pub records: u64,
    pub megabytes: f64,
    pub seconds: f64,
    pub records_per_second: f64,
    pub megabytes_per_second: f64,
    pub latency: Latency,
}

/// What one producer saw in the measured time.
struct Seen {
    records: u64,
    latencies: Histogram<u64>,
    /// When the last one was acknowledged.
    last: Instant,
}

impl Seen {
    fn nothing(begin: Instant) -> Self {
        Self { records: 0, latencies: stats::histogram(), last: begin }
    }
}

/// Runs the plan; `measuring` is called when the warm-up is over.
pub async fn run(client: &Client, plan: &Plan, measuring: impl FnOnce()) -> Result<Outcome> {
    let begin = Instant::now() + plan.warm_up;
    let end = begin + plan.duration;
    let mut producers = JoinSet::new();
    for number in 0..plan.producers {
        producers.spawn(produce(client.clone(), plan.clone(), number, begin, end));
    }
    sleep_until(begin).await;
    measuring();
    let mut total = Seen::nothing(begin);
    while let Some(seen) = producers.join_next().await {
        let seen = seen.context("a producer's task failed")??;
        total.records += seen.records;
        total.latencies.add(seen.latencies)?;
        total.last = total.last.max(seen.last);
    }
    let measured = if plan.records.is_some() { total.last - begin } else { plan.duration };
    let (seconds, megabytes) = (measured.as_secs_f64(), (total.records * plan.record_bytes as u64) as f64 / 1e6);
    Ok(Outcome {
        records: total.records,
        megabytes,
        seconds,
        records_per_second: total.records as f64 / seconds,
        megabytes_per_second: megabytes / seconds,
        latency: Latency::of(&total.latencies),
    })
}

/// Counts what is acknowledged between `begin` and `end`.
async fn produce(client: Client, plan: Plan, number: u32, begin: Instant, end: Instant) -> Result<Seen> {
    let producer = client.producer(plan.producer.clone())?;
    let mut seen = Seen::nothing(begin);
    let mut open: VecDeque<(Instant, Delivery)> = VecDeque::new();
    let payloads = payloads(number, plan.record_bytes);
    let mut left = plan.records.map(|all| share(all, number, plan.producers));
    let mut sent = 0u32;
    let mut now = Instant::now();
    let mut pace = match plan.rate {
        Some(rate) => {
            let interval = Duration::from_secs_f64(f64::from(plan.producers) / rate as f64);
            // Producers take turns.
            Some(Pace::new(now + interval * number / plan.producers, interval)?)
        }
        None => None,
    };
    while now < end && left != Some(0) {
        // With a rate, latency counts from the moment a record was due: a stall is not hidden by sending less.
        let due = match &mut pace {
            Some(pace) => {
                let due = pace.due();
                until_due(pace, &mut open, &mut seen, begin, end).await?;
                due
            }
            None => now,
        };
        let payload = payloads[sent as usize % payloads.len()].clone();
        let partition = number.wrapping_add(if plan.round_robin { sent } else { 0 }) % plan.partitions;
        let delivery = producer.send(&plan.topic, Some(partition), Record::value(payload)).await?;
        open.push_back((due, delivery));
        sent = sent.wrapping_add(1);
        left = left.map(|left| left - 1);
        now = Instant::now();
        settle(&mut open, &mut seen, begin, end)?;
    }
    while let Some((due, delivery)) = open.pop_front() {
        delivery.await?;
        count(&mut seen, due, begin, end);
    }
    producer.close().await;
    Ok(seen)
}

/// What the producer of this number sends of `records`.
fn share(records: u64, number: u32, producers: u32) -> u64 {
    records / u64::from(producers) + u64::from(u64::from(number) < records % u64::from(producers))
}

/// Until the next record is due, waits for outcomes, so that each is noticed when it happens.
async fn until_due(
    pace: &mut Pace,
    open: &mut VecDeque<(Instant, Delivery)>,
    seen: &mut Seen,
    begin: Instant,
    end: Instant,
) -> Result<()> {
    while let Some((since, delivery)) = open.front_mut() {
        tokio::select! {
            biased;
            waited = pace.wait() => return Ok(waited?),
            outcome = delivery => {
                outcome?;
                count(seen, *since, begin, end);
                open.pop_front();
            }
        }
    }
    Ok(pace.wait().await?)
}

/// Takes the outcomes that are there.
fn settle(open: &mut VecDeque<(Instant, Delivery)>, seen: &mut Seen, begin: Instant, end: Instant) -> Result<()> {
    while let Some(outcome) = open.front().and_then(|(_, delivery)| delivery.peek()) {
        outcome?;
        if let Some((since, _)) = open.pop_front() {
            count(seen, since, begin, end);
        }
    }
    Ok(())
}

fn count(seen: &mut Seen, since: Instant, begin: Instant, end: Instant) {
    let now = Instant::now();
    if now >= begin && now <= end {
        seen.records += 1;
        seen.last = now;
        stats::observe(&mut seen.latencies, now - since);
    }
}

/// Some different records, made before the clock starts.
fn payloads(producer: u32, bytes: usize) -> Vec<Bytes> {
    let mut buffer = Vec::with_capacity(bytes);
    let one = |sequence| {
        record::fill(&mut buffer, producer.into(), sequence, bytes.max(record::HEAD));
        Bytes::copy_from_slice(&buffer)
    };
    (0..256).map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producers_share_the_records_and_leave_none() {
        assert_eq!((0..4).map(|number| share(10, number, 4)).collect::<Vec<_>>(), [3, 3, 2, 2]);
        assert_eq!((0..4).map(|number| share(2, number, 4)).collect::<Vec<_>>(), [1, 1, 0, 0]);
    }
}
