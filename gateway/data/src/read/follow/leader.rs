//! The leader's side: it pushes marks to each follower, and lists aborted transactions for it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::follow::wire::{AbortedList, Follow, ListAborted, Marks, PARTITIONS_MAX};
use esker_gateway_core::follow::{HEARTBEAT, Mark};
use esker_net::FrameSender;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame, PartitionId, opcode};
use futures_util::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{mpsc, watch};
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep_until};

use crate::read::aborted::aborted;
use crate::read::{ReadPath, ReadSource};
use crate::storage::partition::{Handles, News};

/// The least time between messages that the follower has not requested.
const INTERVAL: Duration = Duration::from_millis(2);

type Watched = (PartitionId, watch::Receiver<News>);

/// The partitions of one follower. The cost follows their changes, not their number.
#[derive(Default)]
struct Feed {
    watches: HashMap<PartitionId, AbortHandle>,
    changes: FuturesUnordered<Abortable<BoxFuture<'static, Watched>>>,
    /// These get a mark in the next message. None: this gateway does not lead the partition.
    changed: BTreeMap<PartitionId, Option<watch::Receiver<News>>>,
    sequence: u64,
}

/// Pushes marks until the returned sender is dropped.
pub fn feed(path: &ReadPath, tx: FrameSender) -> mpsc::Sender<Follow> {
    let (sender, requests) = mpsc::channel(16);
    let feeding = Feed::default().run(path.storage.handles.clone(), requests, tx);
    path.followers.tasks.spawn(path.followers.cancel.clone().run_until_cancelled_owned(feeding));
    sender
}

impl Feed {
    async fn run(mut self, handles: Arc<Handles>, mut requests: mpsc::Receiver<Follow>, tx: FrameSender) -> Option<()> {
        let mut sent = Instant::now();
        loop {
            let request = tokio::select! {
                biased;
                request = requests.recv() => Some(request?),
                () = self.until_due(sent) => None,
            };
            // Unconstrained, because a request confirms every change that preceded it.
            while let Some(Some(change)) = unconstrained(self.changes.next()).now_or_never() {
                self.changed.extend(change.map(|(id, news)| (id, Some(news))));
            }
            let confirmed = self.sequence;
            request.into_iter().for_each(|request| self.on_request(&handles, &request));
            let mut marks = self.take_marks();
            while marks.len() > PARTITIONS_MAX {
                let part = Marks { sequence: confirmed, marks: marks.split_off(marks.len() - PARTITIONS_MAX) };
                tx.send(Frame::new(opcode::gateway::MARKS, 0, &part)).await.ok()?;
            }
            tx.send(Frame::new(opcode::gateway::MARKS, 0, &Marks { sequence: self.sequence, marks })).await.ok()?;
            sent = Instant::now();
        }
    }

    /// Cancel-safe.
    async fn until_due(&mut self, sent: Instant) {
        tokio::select! {
            Some(change) = self.changes.next() => self.changed.extend(change.map(|(id, news)| (id, Some(news)))),
            () = sleep_until(sent + HEARTBEAT) => {}
        }
        // Even a sleep that is over lasts until the timer's next millisecond.
        if sent.elapsed() < INTERVAL {
            sleep_until(sent + INTERVAL).await;
        }
    }

    fn on_request(&mut self, handles: &Handles, request: &Follow) {
        for id in request.remove.iter().chain(&request.add).copied().map(PartitionId) {
            self.watches.remove(&id).iter().for_each(AbortHandle::abort);
            self.changed.remove(&id);
        }
        let added = request.add.iter().copied().map(PartitionId);
        self.changed.extend(added.map(|id| (id, handles.get(id).map(|handle| handle.follow()))));
        self.sequence = self.sequence.max(request.sequence);
    }

    fn take_marks(&mut self) -> Vec<Mark> {
        let mut marks = Vec::with_capacity(self.changed.len());
        for (id, mut news) in std::mem::take(&mut self.changed) {
            let live = news.as_mut().filter(|news| news.has_changed().is_ok());
            let mark = live.map_or(News::IDLE, |news| *news.borrow_and_update()).mark(id);
            marks.push(mark);
            let Some(mut news) = news.filter(|_| mark.epoch > 0) else {
                self.watches.remove(&id);
                continue;
            };
            let change = async move {
                _ = unconstrained(news.changed()).await;
                (id, news)
            };
            let (change, watch) = abortable(change.boxed());
            self.changes.push(change);
            self.watches.insert(id, watch);
        }
        marks
    }
}

pub async fn list_aborted(path: &Arc<ReadPath>, request: ListAborted) -> Result<AbortedList, ErrorInfo> {
    let id = PartitionId(request.partition);
    let handle = path.storage.handles.get(id).filter(|handle| handle.news().mark(id).epoch >= request.epoch);
    let handle = handle.ok_or_else(|| path.cluster.not_owner(id, ErrorCode::NotOwner))?;
    let all = aborted(path, &ReadSource::Leader(handle), request.from, request.to).await?;
    let (producers, firsts, markers) = all.into_iter().map(|one| (one.producer.0, one.first, one.marker)).collect();
    Ok(AbortedList { producers, firsts, markers })
}
