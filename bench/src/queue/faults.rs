//! Acknowledgements through a crash, leases through moves, and dead letters through a redrive.

use std::time::Duration;

use anyhow::{Context, Result};
use esker_client::{Message, Record, RedriveOptions};
use tokio::time::{Instant, timeout};

use super::workers::{Tally, Workers};
use super::{Bar, Figure, PATIENCE, Rig, parse, produce, value};

const PARTITIONS: u32 = 4;
const NAME: &str = "worker";
const RECORDS_PER_MOVE: u64 = 200;

fn record(number: u64) -> Record {
    Record::key_value(number.to_string(), value(number, 0, 100))
}

async fn filled(rig: &Rig, topic: &str, partitions: u32, records: u64) -> Result<()> {
    rig.client.admin().create_topic(topic, partitions, &[]).await?;
    rig.subscription(topic, NAME, &[]).await?;
    produce(&rig.client, topic, records, Duration::ZERO, record).await
}

/// Every second record is acknowledged, which gives the state its largest number of ranges. Then the leader is killed.
pub async fn crash(rig: &mut Rig, unacked: u64) -> Result<Vec<Figure>> {
    let (topic, records) = ("crash", 2 * unacked);
    // A partition has at most 20,000 records in flight.
    filled(rig, topic, PARTITIONS.max(unacked.div_ceil(15_000) as u32), records).await?;
    let mut subscriber = rig.client.subscribe(topic, NAME).await?;
    let (mut held, mut receipts) = (Vec::<Message>::new(), Vec::new());
    for _ in 0..records {
        let message = timeout(PATIENCE, subscriber.next()).await?.context("the subscriber has stopped")??;
        match parse(message.record())?.0 {
            number if number % 2 == 0 => receipts.push((number, message.ack())),
            _ => held.push(message),
        }
    }
    let tally = Tally::new(records);
    for (number, receipt) in receipts {
        receipt.await?;
        tally.see(number);
    }
    rig.crash_leader(topic).await?;
    held.into_iter().for_each(|message| drop(message.release()));
    subscriber.close().await?;
    let workers = Workers::acking(std::slice::from_ref(&rig.client), (topic, NAME), &tally).await?;
    tally.reach(records, || false).await;
    if tally.missing() == 0 {
        timeout(PATIENCE, rig.client.admin().wait_until_acked(topic, NAME)).await??;
    }
    workers.finish(&rig.client, &tally, records).await?;
    Ok(vec![
        Figure::violations("acknowledged records delivered again", tally.duplicates()),
        Figure::violations("unacknowledged records lost", tally.missing()),
    ])
}

/// A partition changes its leader again and again, while records are produced and consumed.
pub async fn moves(rig: &Rig, moves: u64) -> Result<Vec<Figure>> {
    let (topic, records, gateways) = ("moves", moves * RECORDS_PER_MOVE, rig.cluster.ids("gateway"));
    filled(rig, topic, 1, 0).await?;
    let (tally, admin) = (Tally::new(records), rig.client.admin());
    let workers = Workers::acking(&rig.clients(4).await?, (topic, NAME), &tally).await?;
    for step in 0..moves {
        let first = step * RECORDS_PER_MOVE;
        let moving = async {
            tally.reach(first + RECORDS_PER_MOVE / 4, || false).await;
            let leader = rig.leader(topic, 0).await?;
            let other = gateways.iter().find(|gateway| **gateway != leader).context("it needs two gateways")?;
            anyhow::Ok(admin.move_partition(topic, 0, other).await?)
        };
        let producing =
            produce(&rig.client, topic, RECORDS_PER_MOVE, Duration::from_millis(200), |n| record(first + n));
        tokio::try_join!(producing, moving)?;
    }
    let drained = timeout(PATIENCE, admin.wait_until_acked(topic, NAME)).await.ok().transpose()?;
    workers.finish(&rig.client, &tally, records).await?;
    Ok(vec![
        Figure::violations("records delivered twice", tally.duplicates()),
        Figure::violations("records lost", tally.missing()),
        Figure::violations("subscriptions whose backlog did not drain", drained.is_none().into()),
    ])
}

/// All records are rejected, then redriven while a consumer acknowledges them.
pub async fn redrive(rig: &Rig, records: u64) -> Result<Vec<Figure>> {
    let (topic, admin, clients) = ("redrive", rig.client.admin(), rig.clients(2).await?);
    filled(rig, topic, PARTITIONS, records).await?;
    let rejected = Tally::new(records);
    let counting = rejected.clone();
    let workers = Workers::start(&clients, (topic, NAME), move |message| {
        counting.see(parse(message.record())?.0);
        message.reject("not yet");
        Ok(())
    });
    workers.await?.finish(&rig.client, &rejected, records).await?;
    timeout(PATIENCE, admin.wait_until_acked(topic, NAME)).await.context("dead letters are not written")??;

    let (tally, began) = (Tally::new(records), Instant::now());
    let workers = Workers::acking(&clients, (topic, NAME), &tally).await?;
    let first = timeout(5 * PATIENCE, admin.redrive(topic, NAME, RedriveOptions::default())).await??;
    workers.finish(&rig.client, &tally, records).await?;
    let seconds = began.elapsed().as_secs_f64();
    let second = timeout(PATIENCE, admin.redrive(topic, NAME, RedriveOptions::default())).await??;
    Ok(vec![
        Figure::new("seconds until all were delivered again", seconds, Bar::AtMost(30.0)),
        Figure::violations("difference between dead letters redriven and records", first.redriven.abs_diff(records)),
        Figure::violations("records lost", tally.missing()),
        Figure::violations("records delivered twice", tally.duplicates()),
        Figure::violations("dead letters found by a second redrive", second.redriven + second.gone),
    ])
}
