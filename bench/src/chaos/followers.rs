//! Readers that follow the end of each partition all the time, and what they saw held against the log as it is in the end: nobody may
//! have been given a record that is not there, or another one at the same offset.

use anyhow::{Context, Result};
use esker_client::{Client, Start};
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
    tasks: JoinSet<(u32, Log)>,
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
    pub async fn stop(mut self) -> Result<Vec<Log>> {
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
) -> Log {
    let mut log = Log::new();
    while !*stopped.borrow() {
        let from = log.last().map_or(0, |(offset, _)| offset + 1);
        let mut reader = client.reader(&topic, partition, Start::Offset(from));
        loop {
            let next = tokio::select! {
                next = reader.next() => next,
                _ = stopped.changed() => return log,
            };
            // Whatever ended it: it begins anew where it was.
            let Some(Ok(fetched)) = next else { break };
            let Ok(records) = fetched.records() else { break };
            for record in records.flatten() {
                progress.note(partition);
                log.push((record.offset, record::verify(record.value.as_deref().unwrap_or_default())));
            }
        }
        // A cluster in trouble is not asked in a circle.
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    log
}

/// `log` is the partition as it is in the end, in the order of its offsets.
pub fn judge(verdict: &mut Verdict, partition: usize, seen: &Log, log: &Log) {
    let mut next = 0;
    for (offset, value) in seen {
        verdict.followed += 1;
        let at = || format!("partition {partition} offset {offset}");
        if *offset < next {
            verdict.backwards.add(at);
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
    pub fn faults(&self) -> [(&'static str, &Fault); 3] {
        [("vanished", &self.vanished), ("changed", &self.changed), ("read backwards", &self.backwards)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(seen: &[(i64, u64)]) -> [u64; 3] {
        let log =
            |of: &[(i64, u64)]| of.iter().map(|(offset, sequence)| (*offset, Some((1, *sequence)))).collect::<Log>();
        let mut verdict = Verdict::default();
        judge(&mut verdict, 0, &log(seen), &log(&[(0, 0), (1, 1), (2, 2), (7, 3)]));
        verdict.faults().map(|(_, fault)| fault.count)
    }

    #[test]
    fn what_readers_saw_must_still_be_there() {
        assert_eq!(found(&[(0, 0), (1, 1), (7, 3)]), [0, 0, 0], "a gap that a reader skips is one of the log's");
        assert_eq!(found(&[(0, 0), (3, 9)]), [1, 0, 0]);
        assert_eq!(found(&[(0, 0), (1, 2)]), [0, 1, 0]);
        assert_eq!(found(&[(0, 0), (1, 1), (1, 1)]), [0, 0, 1]);
    }
}
