//! Transactions at this gateway: who coordinates which transactional id, and the way there. The coordinators live in [`crate::coordinators::host`],
//! one for each partition of the internal topic that this gateway owns; `routing` carries questions between them and partitions.

mod guest;
mod hanging;
mod hold;
mod routing;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use esker_gateway_core::transactions::{Listed, Request, Response};
use esker_metadata_core::feature;
use esker_net::BoxFuture;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, GatewayId, PartitionId};
use esker_wire::native::TRANSACTION_TOPIC;
use prometheus_client::registry::Registry;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::guest::TransactionGuest;
pub use self::hold::HOLD_MAX;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::write::asks::Asked;

use crate::coordinators::groups::Groups;
use crate::coordinators::host::{HostLimits, HostMetrics, Hosts};
use crate::coordinators::internal_topic::InternalTopic;

const TOPIC: InternalTopic =
    InternalTopic { name: TRANSACTION_TOPIC, what: "transactions", batch_bytes_max: (8 << 20) - 4096 };

/// The way to the coordinators, and from them to partitions. Cheap to clone.
#[derive(Clone)]
pub struct Transactions {
    shared: Arc<Shared>,
}

struct Shared {
    gateway: Arc<Gateway>,
    groups: Groups,
    hosts: Hosts<TransactionGuest>,
    tasks: TaskTracker,
    cancel: CancellationToken,
    /// The next [`Transactions::number`].
    connections: AtomicU64,
    /// Commits wait until then.
    held_until: watch::Sender<Instant>,
}

impl Transactions {
    pub fn new(
        gateway: Arc<Gateway>,
        groups: Groups,
        metrics: HostMetrics,
        tasks: TaskTracker,
        cancel: CancellationToken,
    ) -> Self {
        let config = &gateway.config.groups;
        let limits = HostLimits { linger: config.append_linger.0, queue_bytes: config.queue_bytes.as_usize() };
        let guest = TransactionGuest { gateway: gateway.clone() };
        let hosts = Hosts::new(guest, gateway.clone(), limits, metrics, tasks.clone(), cancel.clone());
        let (connections, held_until) = (AtomicU64::new(1), watch::Sender::new(Instant::now()));
        Self { shared: Arc::new(Shared { gateway, groups, hosts, tasks, cancel, connections, held_until }) }
    }

    /// What is counted about coordinators.
    pub fn metrics(registry: &mut Registry) -> HostMetrics {
        let registry = registry.sub_registry_with_prefix("esker_gateway_transactions");
        let metrics = HostMetrics::register(registry, "transactions");
        registry.register("ids", "Transactional ids that this gateway coordinates", metrics.things.clone());
        metrics
    }

    /// Keeps a coordinator for every partition that is ours, and carries questions, until cancelled.
    pub fn run(self, inbox: mpsc::Receiver<Asked>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::join!(self.shared.hosts.run(), routing::run(&self, inbox), hanging::run(&self));
        })
    }

    /// Whether the cluster has agreed to have transactions.
    pub fn are_served(gateway: &Gateway) -> bool {
        gateway.cluster.view.read(|state| state.supports(feature::TRANSACTIONS))
    }

    pub fn are_on(&self) -> bool {
        Self::are_served(&self.shared.gateway)
    }

    /// Numbers Kafka connections and native calls in order of arrival. A coordinator rejects a request whose number is below that
    /// of an earlier one for its id. Native calls are numbered one by one, because unrelated producers share a connection.
    pub fn number(&self) -> u64 {
        self.shared.connections.fetch_add(1, Ordering::Relaxed)
    }

    /// The log of the id's coordinator. None: no transaction has begun in this cluster yet.
    pub fn partition(&self, id: &str) -> Option<esker_types::PartitionId> {
        TOPIC.partition_of(&self.shared.gateway, id)
    }

    /// An error for whoever asked the wrong gateway: it says where the coordinator is.
    pub fn elsewhere(&self, id: &str, code: ErrorCode) -> ErrorInfo {
        match TOPIC.partition_of(&self.shared.gateway, id) {
            Some(partition) => self.shared.gateway.cluster.not_owner(partition, code),
            None => {
                ErrorInfo::new(ErrorCode::CoordinatorUnavailable, "the transaction coordinator is not available yet")
            }
        }
    }

    /// Who coordinates a transactional id. Makes the internal topic if there is none yet.
    pub async fn coordinator_of(&self, id: &str) -> Result<GatewayId, ErrorCode> {
        let gateway = &self.shared.gateway;
        if TOPIC.partitions(gateway).is_empty() {
            TOPIC.create(gateway).await?;
        }
        let partition = TOPIC.partition_of(gateway, id).ok_or(ErrorCode::CoordinatorUnavailable)?;
        gateway.cluster.owner_of(partition).ok_or(ErrorCode::CoordinatorUnavailable)
    }

    /// Asks the id's coordinator, if it is here.
    pub async fn call(&self, request: Request) -> Response {
        let partition = request.id().and_then(|id| TOPIC.partition_of(&self.shared.gateway, id));
        let Some(partition) = partition else { return request.refuse(ErrorCode::CoordinatorUnavailable) };
        self.send(partition, request).await.unwrap_or_else(|(request, code)| request.refuse(code))
    }

    /// The same, told apart from the coordinator's own refusals.
    pub async fn ask(&self, request: Request) -> Result<Response, ErrorCode> {
        let partition = request.id().and_then(|id| TOPIC.partition_of(&self.shared.gateway, id));
        let partition = partition.ok_or(ErrorCode::CoordinatorUnavailable)?;
        self.send(partition, request).await.map_err(|(_, code)| code)
    }

    /// Asks all coordinators here.
    pub async fn call_all(&self, request: &Request) -> Result<Vec<Response>, ErrorCode> {
        let mut responses = Vec::new();
        for partition in TOPIC.partitions(&self.shared.gateway) {
            match self.send(partition, request.clone()).await {
                Ok(response) => responses.push(response),
                // It has just become ours, and nothing of it is here yet.
                Err((_, ErrorCode::NotCoordinator)) if self.shared.gateway.cluster.is_ours(partition) => {
                    return Err(ErrorCode::CoordinatorLoading);
                }
                Err((_, ErrorCode::NotCoordinator)) => {}
                Err((_, code)) => return Err(code),
            }
        }
        Ok(responses)
    }

    /// The transactional ids of all coordinators here that pass the filter.
    pub async fn list(&self, filter: esker_gateway_core::transactions::List) -> Result<Vec<Listed>, ErrorCode> {
        let responses = self.call_all(&Request::List(filter)).await?;
        let listed = |response| if let Response::Listed(listed) = response { listed } else { Vec::new() };
        Ok(responses.into_iter().flat_map(listed).collect())
    }

    async fn send(&self, partition: PartitionId, request: Request) -> Result<Response, (Request, ErrorCode)> {
        if matches!(&request, Request::End(end) if end.commit) {
            self.until_commits_pass().await;
        }
        let weight = request.weight();
        self.shared.hosts.send(partition, request, weight).await
    }
}
