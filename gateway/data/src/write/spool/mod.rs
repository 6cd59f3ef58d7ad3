//! Brings records to the nodes that will need them, without crossing zones over the network.
//!
//! ```text
//!   batches ──> buffer ── PUT ──> bucket ── GET ──> a gateway of each other zone ── STAGE ──> its bookie
//!      └── appended afterwards; the ADDs leave out what is staged
//! ```
//! The bucket is never the only copy. After any failure the records travel in the ADD.

mod deliver;
mod flush;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use esker_bookie_core::wire::{Stage, StageId};
use esker_gateway_core::spool::{Breaker, Staged, records_of};
use esker_metadata_client::View;
use esker_metadata_core::State;
use esker_net::{Network, Pool};
use esker_types::{BookieId, PartitionId, SessionId};
use esker_wire::batch::Batch;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use crate::clock::Clock;
use crate::config::{AppendConfig, Config};
use crate::registration::Registration;
use crate::storage::Storage;
use crate::telemetry::metrics::Metrics;

/// The prefix of spool objects in the bucket.
pub const PREFIX: &str = "spool/";

/// Ends when the batch can be appended. An error means that nothing is staged.
pub type Staging = oneshot::Receiver<Staged>;

pub struct Spool {
    zone: String,
    config: AppendConfig,
    clock: Clock,
    view: View,
    registration: watch::Receiver<Registration>,
    gateways: Pool,
    storage: Arc<Storage>,
    metrics: Metrics,
    /// For STAGE requests, which are large.
    peers: Pool,
    numbers: AtomicU64,
    buffer: Mutex<flush::Buffer>,
    breaker: Mutex<Breaker>,
    last_failure: Mutex<String>,
    /// For the objects that are being written or read.
    memory: Arc<Semaphore>,
    memory_max: usize,
    /// Records for the partitions that this gateway leads.
    pub stage: Mutex<Stage>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Node {
    Bookie(BookieId),
    Leader(SessionId),
}

struct Item {
    records: Bytes,
    /// With their zones.
    nodes: Vec<(String, Node)>,
    staged: Staged,
    reply: oneshot::Sender<Staged>,
    _memory: OwnedSemaphorePermit,
}

impl Spool {
    pub fn new(
        config: &Config,
        clock: Clock,
        view: View,
        registration: watch::Receiver<Registration>,
        network: &Network,
        storage: Arc<Storage>,
        metrics: Metrics,
    ) -> Self {
        // Waiting batches also count in `append.total-inflight`, and must leave some of it to other topics.
        let memory_max = config.append.total_inflight.as_usize() / 2;
        Self {
            zone: config.zone.clone(),
            config: config.append.clone(),
            clock,
            peers: Pool::new(network.clone()),
            gateways: Pool::new(network.clone()),
            view,
            registration,
            storage,
            metrics,
            numbers: AtomicU64::new(1),
            buffer: Mutex::default(),
            breaker: Mutex::default(),
            last_failure: Mutex::default(),
            memory: Arc::new(Semaphore::new(memory_max)),
            memory_max,
            stage: Mutex::new(Stage::new(memory_max)),
        }
    }

    /// Starts to stage a batch in this zone and, with `through_bucket`, in the others. None: that would save nothing.
    pub fn begin(self: &Arc<Self>, partition: PartitionId, batch: &Batch, through_bucket: bool) -> Option<Staging> {
        if self.zone.is_empty() || batch.bytes().len() < self.config.spool_batch_min.as_usize() {
            return None;
        }
        let mut nodes = self.view.read(|state| self.nodes(state, partition))?;
        let uses_bucket = through_bucket && nodes.iter().any(|(zone, _)| *zone != self.zone) && self.is_bucket_usable();
        nodes.retain(|(zone, _)| uses_bucket || *zone == self.zone);
        if nodes.is_empty() {
            return None;
        }
        let id = StageId { session: self.session()?.0, number: self.numbers.fetch_add(1, Ordering::Relaxed) };
        let (records, (reply, staging)) = (records_of(batch), oneshot::channel());
        let _memory = self.memory.clone().try_acquire_many_owned(u32::try_from(records.len()).ok()?).ok()?;
        let item = Item { records, nodes, staged: Staged { id, ..Staged::default() }, reply, _memory };
        match uses_bucket {
            true => self.buffer(item),
            false => drop(tokio::spawn(self.clone().flush(vec![item]))),
        }
        Some(staging)
    }

    /// The nodes that would otherwise receive a batch of this partition from another zone.
    fn nodes(&self, state: &State, partition: PartitionId) -> Option<Vec<(String, Node)>> {
        let record = state.partition(partition)?;
        let owner = record.owner.as_ref()?;
        let leader_zone = Some(&state.gateway(owner.gateway)?.zone).filter(|zone| !zone.is_empty())?;
        let remote = state.newest_bookies(partition).filter(|bookie| {
            !bookie.zone.is_empty() && bookie.zone != *leader_zone && !self.storage.bookies.is_down(bookie.id)
        });
        let leader = (*leader_zone != self.zone).then(|| (leader_zone.clone(), Node::Leader(owner.session)));
        Some(remote.map(|bookie| (bookie.zone.clone(), Node::Bookie(bookie.id))).chain(leader).collect())
    }

    fn session(&self) -> Option<SessionId> {
        self.registration.borrow().session
    }

    fn is_bucket_usable(&self) -> bool {
        let is_writable = self
            .storage
            .bucket
            .as_ref()
            .is_some_and(|bucket| !bucket.store.is_read_only() && !bucket.guard.lacks_claim());
        is_writable && !self.breaker.lock().bypasses(self.clock.now())
    }

    /// The last failure, while the bucket is bypassed.
    pub fn bypassed(&self) -> Option<String> {
        let bypasses = self.breaker.lock().bypasses(self.clock.now());
        bypasses.then(|| self.last_failure.lock().clone())
    }

    pub fn memory_bytes(&self) -> usize {
        self.memory_max - self.memory.available_permits() + self.stage.lock().bytes()
    }
}
