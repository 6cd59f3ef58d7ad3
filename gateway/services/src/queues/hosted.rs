//! One data partition and its state partition, for as long as this gateway leads both.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use esker_cache::Budget;
use esker_gateway_core::machine::Machine;
use esker_gateway_core::queue::{Name, QueueMachine};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::storage::partition::{Handle, News};
use esker_types::error::ErrorInfo;
use esker_types::{Epoch, ErrorCode, Offset};
use parking_lot::Mutex;
use tokio::sync::{SemaphorePermit, watch};
use tokio::time::Instant;

use super::dispatcher::{Dispatcher, Mailbox};
use super::plan::Plan;
use super::reader::Cursors;
use super::{Shared, backup};
use crate::coordinators::host::{LoadError, read_log};

/// Between attempts to read a log that is unavailable.
const RETRY: Duration = Duration::from_millis(200);
/// Between attempts to read a log that does not parse, and between warnings.
const BROKEN_RETRY: Duration = Duration::from_secs(10);
const LOADING: &str = "they are loading";

pub struct Hosted {
    pub data: Arc<Handle>,
    /// The state partition.
    pub log: Arc<Handle>,
    pub index: u32,
    pub plan: watch::Receiver<Arc<Plan>>,
    /// This partition's part of the gateway's read-ahead. It only counts.
    pub read_ahead: Budget,
    pub cursors: Cursors,
    /// By subscription: its oldest unacked offset when last asked, and that record's timestamp.
    pub oldest: Mutex<HashMap<Name, (Offset, i64)>>,
    /// Epoch and hash of the last backup.
    pub backed_up: Mutex<Option<(Epoch, [u64; 2])>>,
    /// The error says why no machine serves.
    mailbox: Mutex<Result<Mailbox, String>>,
}

impl Hosted {
    pub fn new(data: Arc<Handle>, log: Arc<Handle>, index: u32, plan: watch::Receiver<Arc<Plan>>) -> Self {
        Self {
            data,
            log,
            index,
            plan,
            read_ahead: Budget::new(usize::MAX),
            cursors: Cursors::default(),
            oldest: Mutex::default(),
            backed_up: Mutex::default(),
            mailbox: Mutex::new(Err(LOADING.to_owned())),
        }
    }

    pub fn is_gone(&self) -> bool {
        self.data.news().gone || self.log.news().gone
    }

    pub fn plan(&self) -> Arc<Plan> {
        self.plan.borrow().clone()
    }

    pub fn mailbox(&self) -> Result<Mailbox, String> {
        self.mailbox.lock().clone()
    }

    /// The error for a request whose machine has stopped.
    pub fn stopped(&self, gateway: &Gateway) -> ErrorInfo {
        match gateway.cluster.is_ours(self.data.id) {
            true => {
                let message = format!("the subscriptions of partition {} are reloading; retry", self.data.id);
                ErrorInfo::new(ErrorCode::Recovering, message)
            }
            false => gateway.cluster.not_owner(self.data.id, ErrorCode::NotOwner),
        }
    }

    /// Loads, serves, and loads again after a failed append. Ends when either partition leaves this gateway.
    pub(super) async fn run(self: Arc<Self>, shared: &Arc<Shared>) {
        let (mut sent_before, mut warned) = (false, Instant::now());
        // Without its plan the state topic is deleted.
        while let Some(news) = self.until_ready().await.filter(|_| self.plan.has_changed().is_ok()) {
            let Ok(permit) = shared.loads.acquire().await else { return };
            if self.log.news() != news {
                continue;
            }
            // Boxed, so that the tasks of loaded partitions stay small.
            let loaded = Box::pin(self.load(&shared.gateway, news, sent_before, permit)).await;
            let error = match loaded {
                Ok(machine) => {
                    shared.metrics.loads.inc();
                    let (dispatcher, mailbox) = Dispatcher::new(shared.clone(), self.clone(), machine);
                    *self.mailbox.lock() = Ok(mailbox);
                    let why = dispatcher.run().await;
                    *self.mailbox.lock() = Err(LOADING.to_owned());
                    self.cursors.clear();
                    tracing::debug!(partition = %self.data.id, why, "the subscriptions of a partition stopped");
                    sent_before = true;
                    continue;
                }
                Err(error) => error,
            };
            let is_broken = matches!(error, LoadError::Log(_));
            if is_broken || warned.elapsed() >= BROKEN_RETRY {
                warned = Instant::now();
                tracing::warn!(partition = %self.data.id, state = %self.log.id, %error, "cannot load subscriptions");
            }
            *self.mailbox.lock() = Err(format!("their state cannot be loaded: {error}"));
            tokio::time::sleep(if is_broken { BROKEN_RETRY } else { RETRY }).await;
        }
    }

    /// The news of the state partition. None: one of the two has left.
    async fn until_ready(&self) -> Option<News> {
        let (mut data, mut log) = (self.data.follow(), self.log.follow());
        loop {
            let (of_data, of_log) = (*data.borrow_and_update(), *log.borrow_and_update());
            if of_data.gone || of_log.gone {
                return None;
            }
            if of_data.is_ready() && !of_data.deleted && of_log.is_ready() {
                return Some(of_log);
            }
            tokio::select! {
                changed = data.changed() => changed.ok()?,
                changed = log.changed() => changed.ok()?,
            }
        }
    }

    async fn load(
        &self,
        gateway: &Arc<Gateway>,
        news: News,
        sent_before: bool,
        permit: SemaphorePermit<'_>,
    ) -> Result<QueueMachine, LoadError> {
        let mut machine = QueueMachine::new(gateway.config.retention.queue_limits());
        read_log(&mut machine, "subscriptions", gateway, &self.log, news, sent_before).await?;
        // A bucket that hangs must not delay the partitions that do not need it.
        drop(permit);
        // A restored log never ends at 0, so a new subscription does not depend on the bucket.
        if machine.needs_copy() && news.high_watermark > 0 {
            let restored = backup::restore(gateway, self.log.id, &mut machine).await;
            restored.map_err(|error| LoadError::Read(ErrorInfo::new(ErrorCode::Recovering, error)))?;
        }
        machine.start(gateway.clock.now(), news.epoch);
        Ok(machine)
    }
}
