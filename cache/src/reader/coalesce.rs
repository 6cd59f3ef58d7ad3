//! Merges reads of neighbouring ranges of a shared object into one GET.
//!
//! A shared object holds the segments of many partitions side by side, and then their footers side by side. A consumer of
//! these partitions requests all of them at about the same time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::store::{Class, Error, Kind, Store};

/// How long the first read of an object waits for others. Small against the latency of a GET.
const GATHER: Duration = Duration::from_millis(2);
/// Every merged read waits for the whole response.
const MERGED_MAX: u64 = 4 << 20;
/// Bytes between the ranges that a GET may always include. Beyond that, a sixteenth of the requested bytes.
const GAPS_FREE: u64 = 4 << 10;

type Gathering = HashMap<(String, Class), Vec<Read>>;

/// Reads ranges from a store. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Coalescer {
    pub store: Store,
    /// Bounded by the pools' `fetch-bytes` and the read-ahead budget.
    gathering: Arc<Mutex<Gathering>>,
}

#[derive(Debug)]
struct Read {
    start: u64,
    lengths: Vec<usize>,
    reply: oneshot::Sender<Result<Vec<Bytes>, Error>>,
}

impl Read {
    fn bytes(&self) -> u64 {
        self.lengths.iter().map(|length| *length as u64).sum()
    }

    fn end(&self) -> u64 {
        self.start.saturating_add(self.bytes())
    }
}

impl Coalescer {
    pub fn new(store: Store) -> Self {
        Self { store, gathering: Arc::default() }
    }

    /// Like [`Store::read_parts`], in one request with concurrent reads of neighbouring ranges.
    pub async fn read(&self, key: &str, start: u64, lengths: Vec<usize>, class: Class) -> Result<Vec<Bytes>, Error> {
        let (reply, result) = oneshot::channel();
        let is_first = {
            let mut gathering = self.gathering.lock();
            let reads = gathering.entry((key.to_owned(), class)).or_default();
            reads.push(Read { start, lengths, reply });
            reads.len() == 1
        };
        if is_first {
            // A task of its own: the first caller can be cancelled.
            tokio::spawn(Batch { coalescer: self.clone(), object: (key.to_owned(), class), is_taken: false }.run());
        }
        result.await.unwrap_or_else(|_| Err(Error::new(Kind::Shutdown, "read", key, "")))
    }
}

/// The duty to answer the reads that gather for one object.
struct Batch {
    coalescer: Coalescer,
    object: (String, Class),
    is_taken: bool,
}

impl Batch {
    async fn run(mut self) {
        tokio::time::sleep(GATHER).await;
        let mut reads = self.take();
        reads.retain(|read| !read.reply.is_closed());
        join_all(merge(reads).into_iter().map(|run| self.get(run))).await;
    }

    fn take(&mut self) -> Vec<Read> {
        self.is_taken = true;
        self.coalescer.gathering.lock().remove(&self.object).unwrap_or_default()
    }

    async fn get(&self, run: Vec<Read>) {
        let Some(start) = run.first().map(|first| first.start) else { return };
        // Each read is preceded by its gap, which is mostly empty.
        let (mut lengths, mut end) = (Vec::new(), start);
        for read in &run {
            lengths.push((read.start - end) as usize);
            lengths.extend_from_slice(&read.lengths);
            end = read.end();
        }
        match self.parts(start, &lengths).await {
            Ok(parts) => {
                let mut parts = parts.into_iter();
                for read in run {
                    let _ = read.reply.send(Ok(parts.by_ref().skip(1).take(read.lengths.len()).collect()));
                }
            }
            // A truncated object can still hold some of the ranges.
            Err(error) if error.kind == Kind::Damaged && run.len() > 1 => {
                let alone = run.into_iter().map(|read| async move {
                    let result = self.parts(read.start, &read.lengths).await;
                    let _ = read.reply.send(result);
                });
                join_all(alone).await;
            }
            Err(error) => run.into_iter().for_each(|read| drop(read.reply.send(Err(error.clone())))),
        }
    }

    async fn parts(&self, start: u64, lengths: &[usize]) -> Result<Vec<Bytes>, Error> {
        self.coalescer.store.read_parts(&self.object.0, start, lengths, self.object.1).await
    }
}

impl Drop for Batch {
    /// If the runtime stops first, the reads fail instead of waiting for ever.
    fn drop(&mut self) {
        if !self.is_taken {
            self.take();
        }
    }
}

/// Groups reads into runs that are one GET each. The reads of a run are in order and do not overlap.
fn merge(mut reads: Vec<Read>) -> Vec<Vec<Read>> {
    reads.sort_by_key(|read| read.start);
    let (mut runs, mut useful): (Vec<Vec<Read>>, u64) = (Vec::new(), 0);
    for read in reads {
        let joins = runs.last().and_then(|run| run.first().zip(run.last())).is_some_and(|(first, last)| {
            let (span, useful) = (read.end() - first.start, useful + read.bytes());
            last.end() <= read.start && span <= MERGED_MAX && span.saturating_sub(useful) <= GAPS_FREE.max(useful / 16)
        });
        useful = read.bytes() + if joins { useful } else { 0 };
        match runs.last_mut() {
            Some(run) if joins => run.push(read),
            _ => runs.push(vec![read]),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn starts(ranges: &[(u64, usize)]) -> Vec<Vec<u64>> {
        let read = |&(start, length): &(u64, usize)| Read { start, lengths: vec![length], reply: oneshot::channel().0 };
        let runs = merge(ranges.iter().map(read).collect());
        runs.iter().map(|run| run.iter().map(|read| read.start).collect()).collect()
    }

    #[test]
    fn neighbours_merge_but_not_across_wide_gaps_overlaps_or_the_size_limit() {
        assert_eq!(starts(&[(200, 100), (0, 100), (100, 100), (1_000, 1)]), [[0, 100, 200, 1_000]]);
        assert_eq!(starts(&[(0, 100_000), (200_000, 100_000)]), [[0], [200_000]], "a third would be wasted");
        assert_eq!(starts(&[(0, 100_000), (110_000, 100_000)]), [[0, 110_000]]);
        assert_eq!(starts(&[(0, 100), (50, 100)]), [[0], [50]]);
        assert_eq!(starts(&[(0, 3 << 20), (3 << 20, 3 << 20)]), [[0], [3 << 20]]);
        assert_eq!(starts(&[(u64::MAX - 1, 100), (0, 1)]), [[0], [u64::MAX - 1]]);
    }
}
