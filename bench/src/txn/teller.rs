//! Writes the same record to several partitions in each transaction, and remembers what it was told.

use std::time::Duration;

use anyhow::Result;
use esker_client::{Client, Record, TransactionError, TransactionalProducer};
use esker_types::random::Rng;
use tokio::sync::watch;

use super::judge::{End, Told};
use super::{ACCOUNTS, Setup, producer};
use crate::record;

/// One transaction in so many is taken back on purpose, is dropped, or is left open for longer than it may be.
const ABORTED: u64 = 8;
const DROPPED: u64 = 16;
const FORGOTTEN: u64 = 400;

pub async fn run(client: Client, setup: Setup, number: u64, stopped: watch::Receiver<bool>) -> Result<Vec<Told>> {
    let name = format!("teller-{number}");
    let mut rng = Rng::stream(setup.seed, number);
    let mut told = Vec::new();
    let mut mine: Option<TransactionalProducer> = None;
    while !*stopped.borrow() {
        let mut producer = match mine.take() {
            Some(producer) => producer,
            None => producer(&client, &name).await?,
        };
        let first = rng.below(setup.partitions.into());
        let count = 1 + rng.below(setup.partitions.into());
        let partitions: Vec<u32> =
            (first..first + count).map(|p| u32::try_from(p).unwrap_or(0) % setup.partitions).collect();
        let mut value = Vec::new();
        record::fill(&mut value, number, told.len() as u64, setup.record_bytes);
        let (end, usable) = transaction(&mut producer, &partitions, &value, &mut rng).await;
        told.push(Told { partitions, end });
        if usable {
            mine = Some(producer);
        }
    }
    if let Some(producer) = mine {
        producer.close().await;
    }
    Ok(told)
}

/// How it ended, and whether the producer can go on.
async fn transaction(
    producer: &mut TransactionalProducer,
    partitions: &[u32],
    value: &[u8],
    rng: &mut Rng,
) -> (End, bool) {
    let transaction = match producer.begin().await {
        Ok(transaction) => transaction,
        // Of this one nothing was sent yet.
        Err(error) => return (End::TakenBack, usable(&error)),
    };
    for partition in partitions {
        // A record that fails shows at the end of its transaction.
        drop(transaction.send(ACCOUNTS, Some(*partition), Record::value(value.to_vec())).await);
    }
    if rng.one_in(DROPPED) {
        return (End::TakenBack, true);
    }
    if rng.one_in(FORGOTTEN) {
        tokio::time::sleep(super::TIMEOUT + Duration::from_secs(3)).await;
    }
    let (commit, ended) = match rng.one_in(ABORTED) {
        true => (false, transaction.abort().await),
        false => (true, transaction.commit().await),
    };
    match ended {
        Ok(()) if commit => (End::Committed, true),
        Err(error @ TransactionError::Unknown(_)) if commit => (End::Unknown, usable(&error)),
        Ok(()) => (End::TakenBack, true),
        Err(error) => (End::TakenBack, usable(&error)),
    }
}

fn usable(error: &TransactionError) -> bool {
    matches!(error, TransactionError::TakenBack(_))
}
