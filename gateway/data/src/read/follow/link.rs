//! A follower's connection to one leader. If it fails, its partitions end, and the next fetch starts a new one.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use esker_gateway_core::follow::wire::{Follow, Marks, PARTITIONS_MAX};
use esker_gateway_core::follow::{HEARTBEAT, Mark, has_expired};
use esker_net::{FrameReceiver, FrameSender};
use esker_types::{AllRules, Frame, PartitionId, Role, SessionId, Time, opcode};
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::Followed;
use super::pull::Puller;
use crate::cluster::Leader;
use crate::read::ReadPath;
use crate::write::shard::transfers::internal_address;

/// A partition ends if it has no fetch during one such interval.
const IDLE: Duration = Duration::from_secs(60);
/// After a failure, fetches are rejected at once for this long.
const RETRY: Duration = Duration::from_millis(500);

pub(super) struct Link {
    pub leader: SessionId,
    state: Mutex<State>,
    has_request: Notify,
    /// The last request whose marks are applied. `u64::MAX`: the link has ended.
    confirmed: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    partitions: HashMap<PartitionId, Arc<Followed>>,
    /// Not sent yet.
    request: Follow,
    has_ended: bool,
}

impl Link {
    pub fn start(path: &Arc<ReadPath>, leader: SessionId) -> Arc<Self> {
        let state = Mutex::new(State { request: Follow { sequence: 1, ..Follow::default() }, ..State::default() });
        let link = Arc::new(Self { leader, state, has_request: Notify::new(), confirmed: watch::Sender::new(0) });
        path.followers.tasks.spawn(link.clone().run(path.clone()));
        link
    }

    pub fn get_or_add(&self, id: PartitionId, create: impl FnOnce() -> Followed) -> Option<Arc<Followed>> {
        let State { partitions, request, has_ended: false } = &mut *self.state.lock() else { return None };
        let followed = partitions.entry(id).or_insert_with(|| {
            request.add.push(id.0);
            Arc::new(create())
        });
        Some(followed.clone())
    }

    pub fn refresh(&self) -> impl Future<Output = ()> + use<> {
        let (sequence, mut confirmed) = (self.state.lock().request.sequence, self.confirmed.subscribe());
        self.has_request.notify_one();
        async move { drop(confirmed.wait_for(|confirmed| *confirmed >= sequence).await) }
    }

    async fn run(self: Arc<Self>, path: Arc<ReadPath>) {
        let cancel = &path.followers.cancel;
        cancel.run_until_cancelled(self.serve(&path)).await;
        self.state.lock().has_ended = true;
        self.end_if(&path, |_| true);
        self.confirmed.send_replace(u64::MAX);
        cancel.run_until_cancelled(tokio::time::sleep(RETRY)).await;
        path.followers.links.lock().remove(&self.leader);
    }

    async fn serve(&self, path: &ReadPath) -> Option<()> {
        let address = internal_address(&path.cluster.view, self.leader)?;
        let mut connection = path.cluster.peers.network().connect(&address, Role::Gateway).await.ok()?;
        tokio::select! {
            ended = self.send_requests(&connection.tx) => ended,
            ended = self.receive_marks(path, &mut connection.rx) => ended,
        }
    }

    async fn send_requests(&self, tx: &FrameSender) -> Option<()> {
        loop {
            let Follow { sequence, remove, add } = {
                let request = &mut self.state.lock().request;
                std::mem::replace(request, Follow { sequence: request.sequence + 1, ..Follow::default() })
            };
            let removals =
                remove.chunks(PARTITIONS_MAX).map(|ids| Follow { remove: ids.to_vec(), ..Follow::default() });
            let additions = add.chunks(PARTITIONS_MAX).map(|ids| Follow { add: ids.to_vec(), ..Follow::default() });
            let mut parts: Vec<Follow> = removals.chain(additions).collect();
            let last = Follow { sequence, ..parts.pop().unwrap_or_default() };
            for part in parts.into_iter().chain([last]) {
                tx.send(Frame::new(opcode::gateway::FOLLOW, 0, &part)).await.ok()?;
            }
            self.has_request.notified().await;
        }
    }

    async fn receive_marks(&self, path: &ReadPath, rx: &mut FrameReceiver) -> Option<()> {
        let (started, mut puller, mut revision) = (Instant::now(), Puller::default(), 0);
        let (mut heard, mut checked, mut swept) = (started, started, started);
        puller.prepare(path).await;
        loop {
            if let Ok(frame) = tokio::time::timeout(HEARTBEAT / 4, rx.recv()).await {
                heard = Instant::now();
                // Marks that have piled up share one read. An end stays, because the leader has forgotten that partition.
                let (mut marks, mut sequence, mut next) = (BTreeMap::<u64, Mark>::new(), 0, Some(frame));
                while let Some(frame) = next {
                    let received: Marks =
                        frame.filter(|frame| frame.opcode == opcode::gateway::MARKS)?.decode_control().ok()?;
                    for mark in received.marks {
                        let newest = marks.entry(mark.partition).or_insert(mark);
                        *newest = if newest.epoch == 0 { *newest } else { mark };
                    }
                    (sequence, next) = (received.sequence, rx.recv().now_or_never());
                }
                self.apply(path, &mut puller, Time::ZERO + started.elapsed(), marks).await;
                self.confirmed.send_if_modified(|confirmed| std::mem::replace(confirmed, sequence) != sequence);
            } else if has_expired::<AllRules>(heard.elapsed()) {
                return None;
            }
            // A leader that is cut off from the metadata quorum does not know that it was replaced.
            if checked.elapsed() >= HEARTBEAT && revision != path.cluster.view.revision() {
                (checked, revision) = (Instant::now(), path.cluster.view.revision());
                self.end_if(path, |followed| {
                    path.cluster.leader(followed.id).ok() != Some(Leader::Remote(self.leader))
                });
            }
            if swept.elapsed() >= IDLE {
                swept = Instant::now();
                // A fetch session waits for a quiet partition without fetching it.
                self.end_if(path, |followed| {
                    !followed.is_used.swap(false, Ordering::Relaxed) && followed.news.receiver_count() == 0
                });
            }
        }
    }

    async fn apply(&self, path: &ReadPath, puller: &mut Puller, now: Time, marks: BTreeMap<u64, Mark>) {
        let marks: Vec<(Arc<Followed>, Mark)> = {
            let partitions = &self.state.lock().partitions;
            marks
                .into_values()
                .filter_map(|mark| Some((partitions.get(&PartitionId(mark.partition))?.clone(), mark)))
                .collect()
        };
        let ranges =
            marks.iter().filter_map(|(followed, mark)| Some((followed.cache_key, followed.core.lock().pull(mark)?)));
        let ranges = ranges.collect();
        puller.pull(path, ranges).await;
        for (followed, mark) in marks {
            if mark.epoch == 0 {
                self.end(path, &followed);
                continue;
            }
            // Under the lock, so that a fetch that the mark admits also sees its bounds.
            let mut core = followed.core.lock();
            path.storage.tail.trim(followed.cache_key, core.apply(now, mark));
            followed.news.send_if_modified(|news| std::mem::replace(news, mark.into()) != *news);
        }
    }

    fn end_if(&self, path: &ReadPath, is_over: impl Fn(&Followed) -> bool) {
        let all: Vec<_> = self.state.lock().partitions.values().cloned().collect();
        all.iter().filter(|followed| is_over(followed)).for_each(|followed| self.end(path, followed));
    }

    fn end(&self, path: &ReadPath, followed: &Followed) {
        let mut state = self.state.lock();
        state.partitions.remove(&followed.id);
        state.request.remove.push(followed.id.0);
        self.has_request.notify_one();
        followed.news.send_modify(|news| news.gone = true);
        path.storage.tail.forget(followed.cache_key);
    }
}
