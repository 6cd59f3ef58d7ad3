use std::sync::Arc;

use esker_gateway_core::transactions::{Config, Coordinator};
use esker_gateway_data::gateway::Gateway;
use esker_types::error::ErrorInfo;
use esker_types::{AllRules, PartitionId};

use super::TOPIC;
use crate::coordinators::host::Guest;

/// Coordinators of transactions as guests of this gateway.
pub struct TransactionGuest {
    pub gateway: Arc<Gateway>,
}

impl Guest for TransactionGuest {
    type Machine = Coordinator<AllRules>;

    const WHAT: &'static str = "transactions";

    fn partitions(&self) -> Vec<PartitionId> {
        TOPIC.partitions(&self.gateway)
    }

    fn machine(&self) -> Self::Machine {
        Coordinator::new(Config { timeout_max: self.gateway.config.transactions.timeout_max.0, ..Config::default() })
    }

    async fn prepare(&self, _: PartitionId, _: &mut Self::Machine) -> Result<(), ErrorInfo> {
        Ok(())
    }

    fn size(machine: &Self::Machine) -> (usize, usize) {
        (machine.ids(), machine.bytes())
    }
}
