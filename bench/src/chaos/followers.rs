//! Readers that follow the end of each partition all the time, and what they saw held against the log as it is in the end: nobody may
//! have been given a record that is not there, or another one at the same offset.

use anyhow::{Context, Result};
use esker_client::{Client, ReadError, Start};
use serde::Serialize;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::pager::Progress;
use crate::check::Fault;
use crate::record;

/// Offset, producer and sequence of each record, in the order in which they were read. No producer: bytes that nobody sent.
pub type Log = Vec<(i64, Option<(u64, u64)>)>;

pub struct Followers {
    stop: watch::Sender<bool>,
    tasks: JoinSet<(u32, Result<Log, ReadError>)>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Verdict {
    pub followed: u64,
    /// Read, and not in the log.
    pub vanished: Fault,
    /// Another record is at this offset now.
    pub changed: Fault,
    /// The same reader was given an offset again, or an earlier one.
    pub backwards: Fault,
    /// A reader skipped records of the log, or received none at all.
    pub skipped: Fault,
    /// A reader received corrupt data, or an error that cannot be retried.
    pub failed: Fault,
}

impl Followers {
    pub fn start(client: &Client, topic: &str, partitions: u32, progress: &Progress) -> Self {
        let (stop, mut tasks) = (watch::Sender::new(false), JoinSet::new());
        for partition in 0..partitions {
            let (client, topic, stopped) = (client.clone(), topic.to_owned(), stop.subscribe());
            let progress = progress.clone();
            tasks.spawn(async move { (partition, follow(client, topic, partition, progress, stopped).await) });
        }
        Self { stop, tasks }
    }

    /// By partition.
    pub async fn stop(mut self) -> Result<Vec<Result<Log, ReadError>>> {
        self.stop.send_replace(true);
        let mut logs = Vec::new();
        while let Some(done) = self.tasks.join_next().await {
            logs.push(done.context("a reader's task failed")?);
        }
        logs.sort_by_key(|(partition, _)| *partition);
        Ok(logs.into_iter().map(|(_, log)| log).collect())
    }
}

async fn follow(
    client: Client,
    topic: String,
    partition: u32,
    progress: Progress,
    mut stopped: watch::Receiver<bool>,
) -> Result<Log, ReadError> {
    let (mut log, mut reader) = (Log::new(), client.reader(&topic, partition, Start::Offset(0)));
    loop {
        let next = tokio::select! {
            next = reader.next() => next,
            _ = stopped.changed() => None,
        };
        match next {
            None => return Ok(log),
            Some(Ok(fetched)) => {
                for record in fetched.records()? {
                    let record = record?;
                    progress.note(partition);
                    log.push((record.offset, record::verify(record.value.as_deref().unwrap_or_default())));
                }
            }
            // The injected faults make a partition unavailable, but never corrupt data.
            Some(Err(error)) if error.retryable() && !matches!(error, ReadError::Corrupt { .. }) => {
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
            Some(Err(error)) => return Err(error),
        }
    }
}

/// `log` is the partition as it is in the end, in the order of its offsets.
pub fn judge(verdict: &mut Verdict, partition: usize, seen: &Log, log: &Log) {
    if seen.is_empty() {
        verdict.skipped.add(|| format!("partition {partition}: no record was received"));
    }
    let mut next = 0;
    for (offset, value) in seen {
        verdict.followed += 1;
        let at = || format!("partition {partition} offset {offset}");
        if *offset < next {
            verdict.backwards.add(at);
        }
        if log.get(log.partition_point(|(stored, _)| *stored < next)).is_some_and(|(due, _)| due < offset) {
            verdict.skipped.add(|| format!("before {}", at()));
        }
        next = offset + 1;
        match log.binary_search_by_key(offset, |(offset, _)| *offset) {
            Err(_) => verdict.vanished.add(|| format!("{}: {value:?}", at())),
            Ok(found) if log[found].1 != *value => {
                verdict.changed.add(|| format!("{}: {value:?}, now {:?}", at(), log[found].1));
            }
            Ok(_) => {}
        }
    }
}

impl Verdict {
    pub fn faults(&self) -> [(&'static str, &Fault); 5] {
        [
            ("vanished", &self.vanished),
            ("changed", &self.changed),
            ("read backwards", &self.backwards),
            ("skipped by a reader", &self.skipped),
            ("reader failed", &self.failed),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(seen: &[(i64, u64)]) -> [u64; 5] {
        let log =
            |of: &[(i64, u64)]| of.iter().map(|(offset, sequence)| (*offset, Some((1, *sequence)))).collect::<Log>();
        let mut verdict = Verdict::default();
        judge(&mut verdict, 0, &log(seen), &log(&[(0, 0), (1, 1), (2, 2), (7, 3)]));
        verdict.faults().map(|(_, fault)| fault.count)
    }

    #[test]
    fn what_readers_saw_must_still_be_there() {
        assert_eq!(found(&[(0, 0), (1, 1), (2, 2), (7, 3)]), [0; 5], "a gap that a reader skips is one of the log's");
        assert_eq!(found(&[(0, 0), (1, 1), (2, 2), (3, 9)]), [1, 0, 0, 0, 0]);
        assert_eq!(found(&[(0, 0), (1, 2)]), [0, 1, 0, 0, 0]);
        assert_eq!(found(&[(0, 0), (1, 1), (1, 1)]), [0, 0, 1, 0, 0]);
        assert_eq!(found(&[(0, 0), (2, 2)]), [0, 0, 0, 1, 0]);
        assert_eq!(found(&[]), [0, 0, 0, 1, 0]);
    }
}
