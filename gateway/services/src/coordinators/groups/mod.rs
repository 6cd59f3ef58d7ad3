//! Consumer groups at this gateway: who coordinates which group, and the way there. The coordinators live in [`crate::coordinators::host`], one
//! for each partition of the internal topic that this gateway owns.

mod behind;
mod copied;
mod copy;
mod guest;
mod lag;
mod lag_meter;
mod late;
mod metrics;
mod topic;

use std::collections::BTreeMap;
use std::sync::Arc;

use esker_gateway_core::groups::{Listed, Request, Response};
use esker_net::BoxFuture;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, GatewayId, PartitionId};
use esker_wire::native::coordinating_partition;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::behind::Lag;
pub use self::copy::committed;
use self::guest::GroupGuest;
pub use self::metrics::GroupMetrics;
use self::topic::TOPIC;
pub use self::topic::catch_up;
pub use self::topic::{is_shared, shared_topics};
use esker_gateway_data::gateway::Gateway;

use crate::coordinators::host::{HostLimits, Hosts};

/// The way to the coordinators. Cheap to clone.
#[derive(Clone)]
pub struct Groups {
    shared: Arc<Shared>,
}

pub struct Shared {
    pub gateway: Arc<Gateway>,
    pub metrics: GroupMetrics,
    hosts: Hosts<GroupGuest>,
    /// The epoch and checksum of this gateway's last offset backup of each partition.
    copied: tokio::sync::Mutex<BTreeMap<PartitionId, (esker_types::Epoch, u32)>>,
    cancel: CancellationToken,
}

impl Groups {
    pub fn new(gateway: Arc<Gateway>, metrics: GroupMetrics, tasks: TaskTracker, cancel: CancellationToken) -> Self {
        let config = &gateway.config.groups;
        let limits = HostLimits { linger: config.append_linger.0, queue_bytes: config.queue_bytes.as_usize() };
        let guest = GroupGuest { gateway: gateway.clone(), expired_offsets: metrics.expired_offsets.clone() };
        let hosts = Hosts::new(guest, gateway.clone(), limits, metrics.host.clone(), tasks, cancel.clone());
        Self { shared: Arc::new(Shared { gateway, metrics, hosts, copied: Default::default(), cancel }) }
    }

    /// Keeps a coordinator for every partition that is ours, until cancelled.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.shared.hosts.run().await;
        })
    }

    /// Who coordinates the group. Makes the internal topic if there is none yet.
    pub async fn coordinator_of(&self, group: &str) -> Result<GatewayId, ErrorCode> {
        let gateway = &self.shared.gateway;
        if TOPIC.partitions(gateway).is_empty() {
            TOPIC.create(gateway).await?;
        }
        let partition = self.partition(group)?;
        gateway.cluster.owner_of(partition).ok_or(ErrorCode::CoordinatorUnavailable)
    }

    /// Asks the group's coordinator, if it is here.
    pub async fn call(&self, request: Request) -> Response {
        self.shared.metrics.requests.inc();
        let partition = match request.group().map(|group| self.partition(group)) {
            Some(Ok(partition)) => partition,
            Some(Err(code)) => return self.refuse(&request, code),
            None => return self.refuse(&request, ErrorCode::InvalidRequest),
        };
        if matches!(request, Request::Fetch(_)) {
            self.catch_up().await;
        }
        match self.send(partition, request).await {
            Ok(response) => response,
            Err((request, code)) => self.refuse(&request, code),
        }
    }

    /// Brings what is known of topics here up to date, before offsets are set for them.
    pub async fn catch_up(&self) {
        topic::catch_up(&self.shared.gateway).await;
    }

    /// The groups of one coordinator, by its partition's index, in the order of names.
    pub async fn list_one(&self, index: u32) -> Result<Vec<Listed>, ErrorCode> {
        let partitions = TOPIC.partitions(&self.shared.gateway);
        let partition = usize::try_from(index).ok().and_then(|index| partitions.get(index).copied());
        let partition = partition.ok_or(ErrorCode::UnknownPartition)?;
        match self.send(partition, Request::List(Default::default())).await {
            Ok(Response::List(listed)) => Ok(listed),
            Ok(_) => Err(ErrorCode::Internal),
            Err((_, code)) => Err(code),
        }
    }

    /// How far the groups of the coordinators here are behind.
    pub async fn behind(&self) -> Arc<BTreeMap<String, Lag>> {
        self.shared.metrics.behind.of_groups().await
    }

    /// Which partition of the internal topic a group belongs to. None: the topic is not there yet, nor is any group.
    pub fn index_of(&self, group: &str) -> Option<u32> {
        let count = u32::try_from(TOPIC.partitions(&self.shared.gateway).len()).ok().filter(|count| *count > 0)?;
        Some(coordinating_partition(group, count))
    }

    /// An error for whoever asked the wrong gateway: it says where the coordinator is.
    pub fn not_here(&self, index: u32) -> ErrorInfo {
        let partitions = TOPIC.partitions(&self.shared.gateway);
        match usize::try_from(index).ok().and_then(|index| partitions.get(index)) {
            Some(partition) => self.shared.gateway.cluster.not_owner(*partition, ErrorCode::NotOwner),
            None => ErrorInfo::new(ErrorCode::CoordinatorUnavailable, "the group coordinator is not available yet"),
        }
    }

    /// The groups of all coordinators here that pass the filter.
    pub async fn list(&self, filter: &esker_gateway_core::groups::List) -> Result<Vec<Listed>, ErrorCode> {
        let mut found = Vec::new();
        for partition in TOPIC.partitions(&self.shared.gateway) {
            match self.send(partition, Request::List(filter.clone())).await {
                Ok(Response::List(listed)) => found.extend(listed),
                // It has just become ours, and nothing of it is here yet.
                Err((_, ErrorCode::NotCoordinator)) if self.shared.gateway.cluster.is_ours(partition) => {
                    return Err(ErrorCode::CoordinatorLoading);
                }
                Ok(_) | Err((_, ErrorCode::NotCoordinator)) => {}
                // A list with a hole in it would look like groups that are gone.
                Err((_, code)) => return Err(code),
            }
        }
        Ok(found)
    }

    async fn send(&self, partition: PartitionId, request: Request) -> Result<Response, (Request, ErrorCode)> {
        let weight = request.weight();
        self.shared.hosts.send(partition, request, weight).await
    }

    fn refuse(&self, request: &Request, code: ErrorCode) -> Response {
        self.shared.metrics.refusals.inc();
        request.refuse(code)
    }

    /// Whether the partition is the log of a coordinator of groups.
    pub fn keeps(&self, partition: PartitionId) -> bool {
        TOPIC.partitions(&self.shared.gateway).contains(&partition)
    }

    /// Asks the coordinator of a partition, if it is here.
    pub async fn ask(&self, partition: PartitionId, request: Request) -> Result<Response, ErrorCode> {
        self.send(partition, request).await.map_err(|(_, code)| code)
    }

    /// The partition of the internal topic that has the group.
    pub fn partition(&self, group: &str) -> Result<PartitionId, ErrorCode> {
        let partitions = TOPIC.partitions(&self.shared.gateway);
        let count = u32::try_from(partitions.len()).unwrap_or(u32::MAX);
        match count {
            0 => Err(ErrorCode::CoordinatorUnavailable),
            count => Ok(partitions[coordinating_partition(group, count) as usize]),
        }
    }
}
