//! Reads a partition and writes what it reads to another topic; records and how far it has read count together. It dies at random,
//! and begins anew where its group says.

use anyhow::{Context, Result, bail};
use esker_client::native::CommittedOffset;
use esker_client::{Client, ErrorCode, Reader, Record, Start, TransactionalProducer};
use esker_types::random::Rng;
use tokio::sync::watch;

use super::{ACCOUNTS, COPIES, Setup, producer};

const GROUP: &str = "copiers";
/// It dies in one of so many transactions.
const DEATH: u64 = 50;

/// Ends when all before `end` is copied, once that is known. Gives how often it began anew.
pub async fn run(
    client: Client,
    setup: Setup,
    partition: u32,
    mut end: watch::Receiver<Option<Vec<i64>>>,
) -> Result<u64> {
    let mut rng = Rng::stream(setup.seed, 1000 + u64::from(partition));
    let mut lives = 0;
    loop {
        lives += 1;
        // Whoever had the name before is shut out, and what it left open is settled: the group's offset is the truth.
        let mut producer = producer(&client, &format!("copier-{partition}")).await?;
        let from = position(&client, partition).await?;
        let mut reader = client.reader(ACCOUNTS, partition, Start::Offset(from));
        if life(&mut reader, &mut producer, partition, &mut end, &mut rng).await? {
            producer.close().await;
            return Ok(lives);
        }
    }
}

/// True when all is copied.
async fn life(
    reader: &mut Reader,
    producer: &mut TransactionalProducer,
    partition: u32,
    end: &mut watch::Receiver<Option<Vec<i64>>>,
    rng: &mut Rng,
) -> Result<bool> {
    loop {
        let known = end.borrow().as_ref().map(|ends| ends[partition as usize]);
        reader.set_end(known);
        let fetched = tokio::select! {
            fetched = reader.next() => fetched,
            _ = end.changed(), if known.is_none() => continue,
        };
        let fetched = match fetched {
            None => return Ok(true),
            Some(Ok(fetched)) => fetched,
            Some(Err(error)) if error.retryable() => return Ok(false),
            Some(Err(error)) => return Err(error).context("a copier can't read"),
        };
        let Ok(mut transaction) = producer.begin().await else { return Ok(false) };
        for record in fetched.records()? {
            let value = record?.value.unwrap_or_default();
            drop(transaction.send(COPIES, Some(partition), Record::value(value)).await);
        }
        let done = CommittedOffset {
            topic: ACCOUNTS.to_owned(),
            partition: partition.cast_signed(),
            offset: fetched.end_offset(),
            leader_epoch: -1,
            metadata: String::new(),
        };
        let pending = transaction.commit_offsets_of(GROUP, vec![done]).await;
        if rng.one_in(DEATH) || pending.is_err() || transaction.commit().await.is_err() {
            return Ok(false);
        }
    }
}

async fn position(client: &Client, partition: u32) -> Result<i64> {
    let of_us = |at: &&CommittedOffset| at.partition == partition.cast_signed();
    for _ in 0..20 {
        match client.admin().describe_group(GROUP).await {
            Ok(group) => return Ok(group.offsets.iter().find(of_us).map_or(0, |at| at.offset)),
            Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => return Ok(0),
            Err(error) if error.retryable() => {}
            Err(error) => return Err(error).context("a copier can't ask for its offset"),
        }
    }
    bail!("the group's coordinator does not answer")
}
