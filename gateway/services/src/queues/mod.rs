//! Subscriptions and timers. The leader of a data partition runs one queue machine for it, whose log is the state partition.
//!
//! ```text
//!  listeners ── Consumer ──> Dispatcher: QueueMachine ── appends ──> state partition ── backups ──> bucket
//!  metadata ──── Plan ─────>      │
//!                                 ├── reads ──> data partition, in any tier
//!                                 └── forwards ──> leader of the target partition
//! ```
//! The machine ([`esker_gateway_core::queue`]) makes all decisions. Listeners authorize consumers and apply their quotas.

mod api;
mod backup;
mod consumer;
mod dispatcher;
mod follow;
mod forward;
mod hosted;
mod leader;
mod metrics;
mod peers;
mod plan;
mod reader;
mod subscriptions;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use esker_cache::Budget;
use esker_metadata_core::{State, TopicRecord};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, PartitionId, TopicId};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::api::{Pending, Pushed, Requeued, Start, Status};
pub use self::consumer::Consumer;
use self::dispatcher::Mailbox;
pub use self::forward::forwarder;
use self::hosted::Hosted;
pub use self::metrics::QueueMetrics;
use esker_gateway_data::gateway::Gateway;

use self::plan::Plan;

/// Bounds the memory of a gateway that takes over thousands of partitions.
const LOADS_MAX: usize = 256;
/// How often a request checks whether its partition has loaded.
const LOAD_CHECK: Duration = Duration::from_millis(5);

/// The queue service of this gateway. Cheap to clone.
#[derive(Clone)]
pub struct Queues {
    shared: Arc<Shared>,
}

struct Shared {
    gateway: Arc<Gateway>,
    metrics: QueueMetrics,
    read_ahead: Budget,
    local: Mutex<Local>,
    /// Numbers the attachments of consumers, from 1.
    sessions: AtomicU64,
    /// One permit for each machine that reads its log.
    loads: Semaphore,
    tasks: TaskTracker,
    cancel: CancellationToken,
}

#[derive(Default)]
struct Local {
    /// By state topic.
    plans: HashMap<TopicId, watch::Sender<Arc<Plan>>>,
    /// By data partition.
    partitions: HashMap<PartitionId, Arc<Hosted>>,
}

impl Queues {
    pub fn new(gateway: Arc<Gateway>, metrics: QueueMetrics, tasks: TaskTracker, cancel: CancellationToken) -> Self {
        let (read_ahead, sessions) =
            (Budget::new(gateway.config.read.subscriptions_total.as_usize()), AtomicU64::new(1));
        Self {
            shared: Arc::new(Shared {
                gateway,
                metrics,
                read_ahead,
                local: Mutex::default(),
                sessions,
                loads: Semaphore::new(LOADS_MAX),
                tasks,
                cancel,
            }),
        }
    }

    /// Starts the machine of a partition unless it runs. None: this gateway does not lead both the data and the state partition.
    fn host(&self, local: &mut Local, state: &State, topic: &Arc<TopicRecord>, index: usize) -> Option<Arc<Hosted>> {
        let handle = |id: &PartitionId| self.shared.gateway.storage.handles.get(*id).filter(|h| !h.news().gone);
        let log = handle(topic.partitions.get(index)?)?;
        let data = handle(state.data_topic(topic)?.partitions.get(index)?)?;
        let is_current = |hosted: &&Arc<Hosted>| Arc::ptr_eq(&hosted.data, &data) && Arc::ptr_eq(&hosted.log, &log);
        if let Some(hosted) = local.partitions.get(&data.id).filter(is_current) {
            return Some(hosted.clone());
        }
        let plan = match local.plans.get(&topic.id) {
            Some(plan) => plan.subscribe(),
            None => {
                let (sender, plan) = watch::channel(Arc::new(Plan::new(state, topic)?));
                local.plans.insert(topic.id, sender);
                plan
            }
        };
        let hosted = Arc::new(Hosted::new(data, log, index as u32, plan));
        local.partitions.insert(hosted.data.id, hosted.clone());
        let (shared, running) = (self.shared.clone(), hosted.clone());
        self.shared.tasks.spawn(async move {
            shared.cancel.run_until_cancelled(running.clone().run(&shared)).await;
            shared.local.lock().remove(&running);
        });
        Some(hosted)
    }

    /// The machine of a data partition that this gateway leads. It handles a request with metadata at least as new as the view is now.
    async fn serving(&self, partition: PartitionId, patience: Duration) -> Result<(Arc<Hosted>, Mailbox), ErrorInfo> {
        let (cluster, until) = (&self.shared.gateway.cluster, Instant::now() + patience);
        loop {
            if cluster.owned(partition).await?.news().deleted {
                return Err(ErrorInfo::new(ErrorCode::UnknownTopic, "the topic was deleted"));
            }
            let hosted = {
                let mut local = self.shared.local.lock();
                cluster.view.read(|state| {
                    let record = state.partition(partition)?;
                    let topic = state.state_topic(record.topic)?;
                    local.refresh(state, topic);
                    self.host(&mut local, state, topic, record.index as usize)
                })
            };
            let why = match hosted.map(|hosted| (hosted.mailbox(), hosted)) {
                Some((Ok(mailbox), hosted)) => return Ok((hosted, mailbox)),
                Some((Err(why), _)) => why,
                None => "their state partition has no leader yet".to_owned(),
            };
            if Instant::now() >= until {
                let message = format!("the subscriptions of partition {partition} are not available: {why}");
                return Err(ErrorInfo::new(ErrorCode::Recovering, message));
            }
            tokio::time::sleep(LOAD_CHECK).await;
        }
    }

    fn all_hosted(&self) -> Vec<Arc<Hosted>> {
        self.shared.local.lock().partitions.values().cloned().collect()
    }
}

impl Local {
    /// After its machine has ended. A successor stays.
    fn remove(&mut self, ended: &Arc<Hosted>) {
        if self.partitions.get(&ended.data.id).is_some_and(|hosted| Arc::ptr_eq(hosted, ended)) {
            self.partitions.remove(&ended.data.id);
        }
        if self.plans.get(&ended.log.topic).is_some_and(|plan| plan.receiver_count() == 1)
            && ended.plan.has_changed().is_ok()
        {
            self.plans.remove(&ended.log.topic);
        }
    }

    fn refresh(&self, state: &State, topic: &Arc<TopicRecord>) {
        let Some(sender) = self.plans.get(&topic.id) else { return };
        let is_current = sender.borrow().is_current(state, topic);
        if !is_current && let Some(plan) = Plan::new(state, topic) {
            sender.send_replace(Arc::new(plan));
        }
    }
}
