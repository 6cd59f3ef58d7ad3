//! Order per key while consumers join and leave, and the latency of other keys while one is never acknowledged.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use esker_client::{Client, Message, Record};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::workers::{Tally, Workers};
use super::{Bar, Figure, Rig, now_us, p99_ms, parse, produce, value};
use crate::load::stats::median;

const RECORDS_PER_KEY: u64 = 4;
const CHURN_INTERVAL: Duration = Duration::from_millis(200);
/// One record in so many has the stuck key.
const STUCK_EVERY: u64 = 100;
const STUCK: &str = "stuck";

#[derive(Default)]
struct Observed {
    /// By key: the number of its last record.
    last: Vec<Option<u64>>,
    out_of_order: u64,
    latencies_us: Vec<u64>,
    held: Vec<Message>,
}

#[derive(Clone, Copy, PartialEq)]
enum Load {
    Churn,
    Steady,
    StuckKey,
}

/// One run with churn, then `rounds` pairs of runs with and without a stuck key. Each run takes `time`.
pub async fn run(rig: &Rig, keys: u64, consumers: usize, time: Duration, rounds: u32) -> Result<Vec<Figure>> {
    let clients = rig.clients(consumers).await?;
    let (mut out_of_order, mut lost, mut twice) = (0, 0, 0);
    let mut p99 = async |name: &str, round: u32, load: Load| {
        let (observed, tally) = one(rig, &clients, &format!("{name}-{round}"), load, (keys, time)).await?;
        out_of_order += observed.out_of_order;
        lost += tally.missing();
        twice += tally.duplicates();
        let latency = p99_ms(observed.latencies_us);
        eprintln!("round {round}, {name}: p99 {latency:.1} ms");
        anyhow::Ok(latency)
    };
    let churn = p99("churn", 1, Load::Churn).await?;
    let (mut steady, mut stuck) = (Vec::new(), Vec::new());
    for round in 1..=rounds {
        let mut runs = [("steady", Load::Steady, &mut steady), ("stuck-key", Load::StuckKey, &mut stuck)];
        runs.rotate_left(round as usize % 2);
        for (name, load, latencies) in runs {
            latencies.push(p99(name, round, load).await?);
        }
    }
    let ratios: Vec<f64> = stuck.iter().zip(&steady).map(|(stuck, steady)| stuck / steady).collect();
    Ok(vec![
        Figure::violations("records out of order", out_of_order),
        Figure::violations("records lost", lost),
        Figure::new("records delivered twice", twice as f64, Bar::None),
        Figure::new("ms p99 latency with churn", churn, Bar::None),
        Figure::new("ms p99 latency, steady", median(&steady), Bar::None),
        Figure::new("ms p99 latency with a stuck key", median(&stuck), Bar::None),
        Figure::new("p99 with a stuck key / steady", median(&ratios), Bar::AtMost(1.1)),
    ])
}

async fn one(
    rig: &Rig,
    clients: &[Client],
    topic: &str,
    load: Load,
    (keys, time): (u64, Duration),
) -> Result<(Observed, Arc<Tally>)> {
    rig.client.admin().create_topic(topic, 4, &[]).await?;
    rig.subscription(topic, "ordered", &[("esker.mode", "key")]).await?;
    let (records, tally) = (keys * RECORDS_PER_KEY, Tally::new(keys * RECORDS_PER_KEY));
    let observed = Arc::new(Mutex::new(Observed { last: vec![None; keys as usize], ..Observed::default() }));
    let (counting, observing) = (tally.clone(), observed.clone());
    let mut workers = Workers::start(clients, (topic, "ordered"), move |message| {
        let (number, sent_us) = parse(message.record())?;
        let mut observed = observing.lock();
        if message.record().key.as_deref() == Some(STUCK.as_bytes()) {
            match load {
                Load::StuckKey => observed.held.push(message),
                Load::Churn | Load::Steady => drop(message.ack()),
            }
            return Ok(());
        }
        let before = observed.last[(number / RECORDS_PER_KEY) as usize].replace(number);
        observed.out_of_order +=
            u64::from(number % RECORDS_PER_KEY > before.map_or(0, |last| last % RECORDS_PER_KEY + 1));
        observed.latencies_us.push(now_us().saturating_sub(sent_us));
        counting.see(number);
        message.ack();
        Ok(())
    })
    .await?;
    // The records of a key directly follow each other, so that they are in flight together.
    let record = |number: u64| Record::key_value((number / RECORDS_PER_KEY).to_string(), value(number, now_us(), 100));
    // The steady run has the second producer too, so that it differs only in the missing acknowledgements.
    let stuck = if load == Load::Churn { 0 } else { records.div_ceil(STUCK_EVERY) };
    let producing = async {
        let others = produce(&rig.client, topic, records, time, record);
        tokio::try_join!(
            others,
            produce(&rig.client, topic, stuck, time, |_| Record::key_value(STUCK, value(0, 0, 100)))
        )
    };
    let churning = async {
        let steps = if load == Load::Churn { time.as_millis() / CHURN_INTERVAL.as_millis() / 2 } else { 0 };
        for client in clients.iter().cycle().take(steps as usize) {
            sleep(CHURN_INTERVAL).await;
            workers.join(client).await?;
            sleep(CHURN_INTERVAL).await;
            workers.leave().await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(producing, churning)?;
    workers.finish(&rig.client, &tally, records).await?;
    let observed = std::mem::take(&mut *observed.lock());
    Ok((observed, tally))
}
