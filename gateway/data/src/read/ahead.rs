//! Reads of one segment from bookies that are in flight ahead of their consumer.

use std::collections::VecDeque;

use bytes::Bytes;
use esker_bookie_client::{ReadFailure, ReadRange};
use esker_cache::Reservation;
use esker_types::{EntryId, Member};
use tokio_util::task::AbortOnDropHandle;

use crate::storage::Storage;

const DEPTH_MAX: usize = 4;

/// Dropping it cancels the reads.
#[derive(Default)]
pub(super) struct ReadAhead {
    reads: VecDeque<Read>,
    /// Reads beyond the first. It grows while the consumer has to wait.
    extra: usize,
}

struct Read {
    range: ReadRange,
    task: AbortOnDropHandle<Result<Vec<Bytes>, ReadFailure>>,
    _reserved: Reservation,
}

impl ReadAhead {
    /// The first entry that is requested.
    pub fn start(&self) -> Option<EntryId> {
        self.reads.front().map(|read| read.range.from)
    }

    /// The result of the read that begins at `entry`. None: there is none.
    pub async fn take(&mut self, entry: EntryId) -> Option<Result<Vec<Bytes>, ReadFailure>> {
        let Some(mut read) = self.reads.pop_front_if(|read| read.range.from == entry) else {
            // The last read was shorter than planned.
            self.extra /= 2;
            return None;
        };
        self.extra = (self.extra + usize::from(!read.task.is_finished())).min(DEPTH_MAX - 1);
        (&mut read.task).await.ok()
    }

    /// Starts reads of `rest`, each of which reserves `bytes`. `step` is the number of entries that will probably fit into one.
    /// Without it, a read begins only when the end of the previous one is known.
    pub fn fill(&mut self, storage: &Storage, replicas: &[Member], rest: ReadRange, step: Option<u64>, bytes: usize) {
        let step = step.filter(|_| self.extra > 0).unwrap_or(u64::MAX).max(1);
        while self.reads.len() <= self.extra {
            let from = self.reads.back().map_or(rest.from, |read| read.range.to);
            let reserved = (from < rest.to).then(|| storage.read_ahead.reserve_speculative(bytes));
            let Some(_reserved) = reserved.flatten() else { return };
            let range = ReadRange { from, to: from.saturating_add(step).min(rest.to), ..rest };
            let (bookies, replicas) = (storage.bookies.clone(), replicas.to_vec());
            let task = AbortOnDropHandle::new(tokio::spawn(async move { bookies.read(&replicas, range).await }));
            self.reads.push_back(Read { range, task, _reserved });
        }
    }
}
