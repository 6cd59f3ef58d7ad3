use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::storage::partition::Handle;
use esker_types::{ErrorCode, PartitionId};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::life::Host;
use super::readiness::Readiness;
use super::{Guest, HostLimits, HostMetrics, Job, Request, Response, Shared};

/// Requests that wait for one host; what they weigh is bounded by [`HostLimits::queue_bytes`].
const MAILBOX: usize = 4096;
/// How often new partitions are looked for when no news came. Requests look for themselves.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// News of metadata come in bursts.
const NEWS_PAUSE: Duration = Duration::from_millis(20);

/// All hosts of one guest at this gateway.
pub struct Hosts<G: Guest> {
    shared: Arc<Shared<G>>,
    links: Mutex<HashMap<PartitionId, Link<G>>>,
    /// Bytes of requests that wait for a host.
    queue: Arc<Semaphore>,
    cancel: CancellationToken,
}

/// A host as others see it.
struct Link<G: Guest> {
    handle: Arc<Handle>,
    jobs: mpsc::Sender<Job<G>>,
    standing: Arc<Readiness>,
}

impl<G: Guest> Hosts<G> {
    pub fn new(
        guest: G,
        gateway: Arc<Gateway>,
        limits: HostLimits,
        metrics: HostMetrics,
        tasks: TaskTracker,
        cancel: CancellationToken,
    ) -> Self {
        let queue = Arc::new(Semaphore::new(limits.queue_bytes.min(Semaphore::MAX_PERMITS)));
        let shared = Arc::new(Shared { guest, gateway, limits, metrics, tasks });
        Self { shared, links: Mutex::default(), queue, cancel }
    }

    /// Keeps a host for every partition that is ours, until cancelled.
    pub async fn run(&self) {
        let view = &self.shared.gateway.cluster.view;
        let mut seen = 0;
        loop {
            self.shared.guest.partitions().iter().for_each(|id| _ = self.link(*id));
            self.links.lock().retain(|_, host| !host.jobs.is_closed());
            let pause = async {
                let revision = tokio::time::timeout(LOOK_INTERVAL, view.changed(seen)).await;
                tokio::time::sleep(NEWS_PAUSE).await;
                revision.unwrap_or(seen)
            };
            match self.cancel.run_until_cancelled(pause).await {
                Some(revision) => seen = revision,
                None => return,
            }
        }
    }

    /// Asks the machine of a partition, if it is here. `weight` is about how many bytes the request holds while it waits.
    ///
    /// # Errors
    /// No machine here took the request, or it was thrown away with it. The request comes back.
    pub async fn send(
        &self,
        partition: PartitionId,
        request: Request<G>,
        weight: usize,
    ) -> Result<Response<G>, (Request<G>, ErrorCode)> {
        let Some(host) = self.link(partition) else {
            return Err((request, ErrorCode::NotCoordinator));
        };
        if let Some(code) = host.standing.refusal() {
            return Err((request, code));
        }
        let weight = u32::try_from(weight.min(self.shared.limits.queue_bytes)).unwrap_or(u32::MAX);
        // Waiting here stops the reading of this client's connection, and of no other.
        let Ok(room) = self.queue.clone().acquire_many_owned(weight).await else {
            return Err((request, ErrorCode::NotCoordinator));
        };
        let (reply, answer) = oneshot::channel();
        let echo = request.clone();
        if host.jobs.send(Job { request, reply, _room: room }).await.is_err() {
            return Err((echo, ErrorCode::NotCoordinator));
        }
        match answer.await {
            Ok(response) => Ok(response),
            Err(_) if host.jobs.is_closed() => Err((echo, ErrorCode::NotCoordinator)),
            Err(_) => Err((echo, ErrorCode::CoordinatorLoading)),
        }
    }

    /// The host of a partition, started if the partition has just come to us. None: it is not ours.
    fn link(&self, partition: PartitionId) -> Option<Link<G>> {
        let handle = self.shared.gateway.storage.handles.get(partition).filter(|handle| !handle.news().gone)?;
        let mut links = self.links.lock();
        if let Some(link) = links.get(&partition).filter(|link| Arc::ptr_eq(&link.handle, &handle)) {
            return Some(link.clone());
        }
        let (jobs, inbox) = mpsc::channel(MAILBOX);
        let link = Link { handle: handle.clone(), jobs, standing: Arc::default() };
        let (shared, standing, news) = (self.shared.clone(), link.standing.clone(), handle.follow());
        let host = Host { shared, handle, inbox, standing, news };
        let cancel = self.cancel.clone();
        self.shared.tasks.spawn(async move {
            cancel.run_until_cancelled(host.run()).await;
        });
        links.insert(partition, link.clone());
        Some(link)
    }
}

impl<G: Guest> Clone for Link<G> {
    fn clone(&self) -> Self {
        Self { handle: self.handle.clone(), jobs: self.jobs.clone(), standing: self.standing.clone() }
    }
}
