//! Subscriptions beside plain reads of the same records: rate with a backlog, and CPU time with many quiet partitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use esker_client::{Client, Record, Start};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::workers::{Tally, Workers};
use super::{Bar, Figure, Rig, now_us, parse, produce, value};
use crate::cluster::metrics;
use crate::cpu;

pub const CONSUMERS: usize = 8;
const RECORD_BYTES: usize = 1_000;
const KEYS: u64 = 100_000;
const QUIET_RECORDS_PER_SECOND: u64 = 100;

/// Eight consumers drain a backlog of 1 KB records. The three ways are interleaved, and the median round counts.
pub async fn backlog(rig: &Rig, records: u64, rounds: usize) -> Result<Vec<Figure>> {
    let topic = "throughput";
    rig.client.admin().create_topic(topic, CONSUMERS as u32, &[]).await?;
    let record = |number: u64| Record::key_value((number % KEYS).to_string(), value(number, 0, RECORD_BYTES));
    produce(&rig.client, topic, records, Duration::ZERO, record).await?;
    let clients = rig.clients(CONSUMERS).await?;
    // Warms the caches.
    read(&clients, topic, records).await?;
    let (mut rates, mut missing, mut duplicates) = ([const { Vec::new() }; 3], 0, 0);
    let mut sent = [0.0; 2];
    for round in 0..rounds {
        let began = Instant::now();
        read(&clients, topic, records).await?;
        rates[0].push(records as f64 / began.elapsed().as_secs_f64());
        for ((mode, rates), sent) in ["shared", "key"].into_iter().zip(&mut rates[1..]).zip(&mut sent) {
            let (name, tally) = (format!("{mode}-{round}"), Tally::new(records));
            rig.subscription(topic, &name, &[("esker.mode", mode)]).await?;
            // Waits until the partitions have loaded it.
            rig.client.admin().subscription_status(topic, &name).await?;
            let (before, began) = (client_bytes(rig).await?, Instant::now());
            Workers::acking(&clients, (topic, &name), &tally).await?.finish(&rig.client, &tally, records).await?;
            rates.push(records as f64 / began.elapsed().as_secs_f64());
            *sent += (client_bytes(rig).await? - before) / (records as f64 * (RECORD_BYTES * rounds) as f64);
            (missing, duplicates) = (missing + tally.missing(), duplicates + tally.duplicates());
        }
    }
    let [plain, shared, key] = rates.map(|mut rates: Vec<f64>| {
        rates.sort_by(f64::total_cmp);
        rates[rates.len() / 2]
    });
    Ok(vec![
        Figure::new("records/s, plain read", plain, Bar::None),
        Figure::new("records/s, shared", shared, Bar::None),
        Figure::new("records/s, key", key, Bar::None),
        Figure::new("shared / plain read", shared / plain, Bar::AtLeast(0.8)),
        Figure::new("key / plain read", key / plain, Bar::AtLeast(0.5)),
        Figure::new("bytes sent / bytes of values, shared", sent[0], Bar::None),
        Figure::new("bytes sent / bytes of values, key", sent[1], Bar::None),
        Figure::violations("records lost", missing),
        Figure::violations("records delivered twice", duplicates),
    ])
}

/// Records per second that eight consumers of a new shared subscription take from a topic, whatever its records hold.
pub async fn shared(rig: &Rig, topic: &str, records: u64) -> Result<f64> {
    let (clients, tally, seen) = (rig.clients(CONSUMERS).await?, Tally::new(records), AtomicU64::new(0));
    rig.subscription(topic, "shared", &[]).await?;
    rig.client.admin().subscription_status(topic, "shared").await?;
    let (began, counted) = (Instant::now(), tally.clone());
    let workers = Workers::start(&clients, (topic, "shared"), move |message| {
        counted.see(seen.fetch_add(1, Ordering::Relaxed));
        message.ack();
        Ok(())
    });
    workers.await?.finish(&rig.client, &tally, records).await?;
    ensure!(tally.missing() == 0, "{} records were not delivered", tally.missing());
    Ok(records as f64 / began.elapsed().as_secs_f64())
}

/// A batch that several consumers share is sent to each of them.
async fn client_bytes(rig: &Rig) -> Result<f64> {
    let mut bytes = 0.0;
    for gateway in rig.processes().iter().filter(|role| role.role == "gateway") {
        let text = metrics::scrape(&gateway.addresses["http"]).await?;
        bytes += metrics::sum(&text, "esker_client_bytes_total").unwrap_or(0.0);
    }
    Ok(bytes)
}

async fn read(clients: &[Client], topic: &str, records: u64) -> Result<()> {
    let tally = Tally::new(records);
    let _readers = readers(clients, topic, CONSUMERS as u32, &tally).await?;
    tally.reach(records, || false).await;
    ensure!(tally.missing() == 0, "a plain read missed {} records", tally.missing());
    Ok(())
}

/// They run until the set is dropped.
async fn readers(clients: &[Client], topic: &str, partitions: u32, tally: &Arc<Tally>) -> Result<JoinSet<Result<()>>> {
    let mut readers = JoinSet::new();
    for (partition, client) in (0..partitions).zip(clients.iter().cycle()) {
        let (mut reader, tally) = (client.reader(topic, partition, Start::Earliest), tally.clone());
        reader.open().await?;
        readers.spawn(async move {
            while let Some(fetched) = reader.next().await {
                for record in fetched?.records()? {
                    tally.see(parse(&record?)?.0);
                }
            }
            Ok(())
        });
    }
    Ok(readers)
}

/// The CPU time of all servers while 100 records per second go to many partitions.
pub async fn quiet(rig: &Rig, partitions: u32, time: Duration) -> Result<Vec<Figure>> {
    let (records, clients) = (QUIET_RECORDS_PER_SECOND * time.as_secs().max(1), rig.clients(CONSUMERS).await?);
    let used = || rig.processes().iter().filter_map(|role| cpu::seconds(role.pid)).sum::<f64>();
    // The first records open the segments of all partitions, and are not measured.
    let warm_up = u64::from(partitions) * 5;
    let measure = async |topic: &str, tally: &Tally| {
        let record = |number: u64| Record::key_value(number.to_string(), value(number, now_us(), RECORD_BYTES));
        produce(&rig.client, topic, warm_up, Duration::ZERO, record).await?;
        tally.reach(warm_up, || false).await;
        let before = used();
        produce(&rig.client, topic, records, time, |number| record(warm_up + number)).await?;
        tally.reach(warm_up + records, || false).await;
        anyhow::Ok(used() - before)
    };
    let (read, acked) = (Tally::new(warm_up + records), Tally::new(warm_up + records));
    rig.client.admin().create_topic("quiet-read", partitions, &[]).await?;
    let readers = readers(&clients, "quiet-read", partitions, &read).await?;
    let plain = measure("quiet-read", &read).await?;
    drop(readers);
    rig.client.admin().delete_topic("quiet-read").await?;
    rig.client.admin().create_topic("quiet", partitions, &[]).await?;
    rig.subscription("quiet", "quiet", &[]).await?;
    let workers = Workers::acking(&clients, ("quiet", "quiet"), &acked).await?;
    let shared = measure("quiet", &acked).await?;
    workers.finish(&rig.client, &acked, warm_up + records).await?;
    Ok(vec![
        Figure::new("server CPU seconds, plain read", plain, Bar::None),
        Figure::new("server CPU seconds, shared", shared, Bar::None),
        Figure::new("shared / plain read", shared / plain, Bar::AtMost(1.5)),
        Figure::violations("records lost", read.missing() + acked.missing()),
        Figure::violations("records delivered twice", acked.duplicates()),
    ])
}
