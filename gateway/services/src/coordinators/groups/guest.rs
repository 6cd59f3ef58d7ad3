use std::sync::Arc;

use esker_gateway_core::groups::{Coordinator, GroupMachine};
use esker_gateway_data::gateway::Gateway;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, PartitionId};
use prometheus_client::metrics::counter::Counter;

use super::copy::take_over;
use super::topic::{self, TOPIC, ViewTopics};
use crate::coordinators::host::Guest;

/// Coordinators of groups as guests of this gateway.
pub struct GroupGuest {
    pub gateway: Arc<Gateway>,
    pub expired_offsets: Counter,
}

impl Guest for GroupGuest {
    type Machine = GroupMachine<ViewTopics>;

    const WHAT: &'static str = "consumer groups";

    fn partitions(&self) -> Vec<PartitionId> {
        TOPIC.partitions(&self.gateway)
    }

    fn machine(&self) -> Self::Machine {
        let config = self.gateway.config.groups.core();
        GroupMachine::new(Coordinator::new(config), ViewTopics(self.gateway.cluster.view.clone()))
    }

    /// What the log has lost comes from a copy; and topics are to be known as new as they can be had.
    async fn prepare(&self, partition: PartitionId, machine: &mut Self::Machine) -> Result<(), ErrorInfo> {
        if machine.coordinator.lacks_records() {
            let taken = take_over(&self.gateway, partition, &mut machine.coordinator).await;
            taken.map_err(|e| ErrorInfo::new(ErrorCode::CoordinatorLoading, e.to_string()))?;
        }
        topic::catch_up(&self.gateway).await;
        Ok(())
    }

    fn count(&self, machine: &mut Self::Machine) {
        self.expired_offsets.inc_by(machine.coordinator.take_expired_offsets());
    }

    fn size(machine: &Self::Machine) -> (usize, usize) {
        (machine.coordinator.groups(), machine.coordinator.bytes())
    }
}
