//! Followers: gateways that serve a partition which they do not lead. They have no role in replication, and nothing waits for them.
//!
//! ```text
//!   leader ── MARKS ──> follower ── TAIL ──> the bookie of its zone
//!                          └── tail cache, then News ──> fetches
//! ```
//! The rules are in [`esker_gateway_core::follow`].

pub mod leader;
mod link;
mod pull;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use esker_gateway_core::follow::wire::{AbortedList, ListAborted};
use esker_gateway_core::follow::{Follower, SILENCE_MAX};
use esker_gateway_core::partition::Location;
use esker_metadata_core::PartitionRecord;
use esker_types::error::ErrorInfo;
use esker_types::transactions::Aborted;
use esker_types::{AllRules, ErrorCode, Offset, PartitionId, ProducerId, SessionId, TopicId, opcode};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::link::Link;
use super::{ReadError, ReadPath};
use crate::cluster::{Leader, LeaderApi};
use crate::storage::partition::News;
use crate::telemetry::usage::Counters;

const ABORTED: LeaderApi = LeaderApi::new(opcode::gateway::ABORTED, SILENCE_MAX);

/// The partitions that this gateway follows, by leader.
pub struct Followers {
    links: Mutex<HashMap<SessionId, Arc<Link>>>,
    /// Counts down through values that no partition id has.
    cache_keys: AtomicU64,
    tasks: TaskTracker,
    cancel: CancellationToken,
}

/// One partition under one leader.
pub struct Followed {
    pub id: PartitionId,
    pub topic: TopicId,
    /// Its own, so that its entries never mix with those of another leader's term, or of this gateway's.
    pub(super) cache_key: PartitionId,
    pub(super) news: watch::Sender<News>,
    pub(super) counters: OnceLock<Arc<Counters>>,
    core: Mutex<Follower<AllRules>>,
    link: Arc<Link>,
    /// It was fetched since the last check for idle partitions.
    is_used: AtomicBool,
}

impl Followers {
    pub fn new(tasks: TaskTracker, cancel: CancellationToken) -> Self {
        Self { links: Mutex::default(), cache_keys: AtomicU64::new(u64::MAX), tasks, cancel }
    }
}

/// Starts to follow the partition if necessary. None: it has no leader on another gateway.
pub fn follow(path: &Arc<ReadPath>, record: &PartitionRecord) -> Option<Arc<Followed>> {
    let Ok(Leader::Remote(leader)) = path.cluster.leader(record.id) else { return None };
    let link = path.followers.links.lock().entry(leader).or_insert_with(|| Link::start(path, leader)).clone();
    link.get_or_add(record.id, || Followed {
        id: record.id,
        topic: record.topic,
        cache_key: PartitionId(path.followers.cache_keys.fetch_sub(1, Ordering::Relaxed)),
        news: watch::Sender::new(News::IDLE),
        counters: OnceLock::new(),
        core: Mutex::default(),
        link: link.clone(),
        is_used: AtomicBool::new(true),
    })
}

impl Followed {
    pub fn on_fetch(&self, offset: Offset) {
        self.is_used.store(true, Ordering::Relaxed);
        self.core.lock().on_fetch(offset);
    }

    /// `epoch` is the leader epoch that the client knows.
    pub fn needs_fresh_mark(&self, offset: Offset, epoch: i32) -> bool {
        let core = self.core.lock();
        core.needs_fresh_mark(offset) || core.mark().is_none_or(|mark| i64::from(epoch) > i64::from(mark.epoch))
    }

    /// Requests a mark now. The future ends when the bounds are at least as new as this call, or show that the leader is gone.
    pub fn refresh(&self) -> impl Future<Output = ()> + use<> {
        self.link.refresh()
    }

    pub(super) async fn locate(&self, path: &ReadPath, offset: Offset) -> Result<Location, ReadError> {
        let view = &path.cluster.view;
        let found = async {
            loop {
                let (revision, info) = (view.revision(), view.read(|state| state.partition_info(self.id)));
                let info = info.filter(|info| offset >= info.record.log_start)?;
                if let Some(location) = self.core.lock().locate(&info, offset) {
                    return Some(location);
                }
                view.changed(revision).await;
            }
        };
        let found = tokio::time::timeout(Duration::from_secs(1), found).await;
        found.ok().flatten().ok_or_else(|| path.cluster.not_owner(self.id, ErrorCode::NotOwner))
    }

    pub(super) async fn aborted(&self, path: &ReadPath, from: Offset, to: Offset) -> Result<Vec<Aborted>, ReadError> {
        if !self.core.lock().needs_aborted(from) {
            return Ok(Vec::new());
        }
        let news = *self.news.borrow();
        // Otherwise each partition of a fetch would wait for the same timeout.
        if news.gone {
            return Err(path.cluster.not_owner(self.id, ErrorCode::NotOwner));
        }
        let request = ListAborted { partition: self.id.0, epoch: news.epoch.0, from, to };
        let response = path.cluster.call_leader(self.link.leader, ABORTED, &request, Vec::new()).await?;
        let list = AbortedList::decode(response.payload_bytes()).map_err(|error| {
            ErrorInfo::new(ErrorCode::Internal, format!("cannot parse the aborted transactions: {error}"))
        })?;
        let all = list.producers.into_iter().map(ProducerId).zip(list.firsts).zip(list.markers);
        Ok(all.map(|((producer, first), marker)| Aborted { producer, first, marker }).collect())
    }
}
