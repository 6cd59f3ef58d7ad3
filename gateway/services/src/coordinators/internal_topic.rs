//! Topics that the cluster keeps for itself: each of their partitions is the log of one machine.

use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::ids::random;
use esker_metadata_core::{Command, CreateTopic, Setting};
use esker_types::{ErrorCode, PartitionId, TopicId};
use esker_wire::native::coordinating_partition;

/// Fixed for the life of a cluster, as in Kafka: names hash to partitions.
const PARTITIONS: u32 = 50;

pub struct InternalTopic {
    pub name: &'static str,
    /// For people.
    pub what: &'static str,
    pub batch_bytes_max: u32,
}

impl InternalTopic {
    /// In order; none if there is no such topic yet.
    pub fn partitions(&self, gateway: &Gateway) -> Vec<PartitionId> {
        let ids =
            gateway.cluster.view.read(|state| state.topic_by_name(self.name).map(|topic| topic.partitions.clone()));
        ids.unwrap_or_default()
    }

    /// That a name hashes to. None: there is no such topic yet.
    pub fn partition_of(&self, gateway: &Gateway, name: &str) -> Option<PartitionId> {
        let partitions = self.partitions(gateway);
        let count = u32::try_from(partitions.len()).ok().filter(|count| *count > 0)?;
        partitions.get(coordinating_partition(name, count) as usize).copied()
    }

    /// Makes the topic. That another gateway was faster is fine.
    pub async fn create(&self, gateway: &Gateway) -> Result<(), ErrorCode> {
        let command = CreateTopic {
            id: TopicId::from_random(random().map_err(|_| ErrorCode::CoordinatorUnavailable)?),
            name: self.name.to_owned(),
            partitions: PARTITIONS,
            replication: None,
            settings: vec![Setting {
                name: "max.message.bytes".to_owned(),
                value: Some(self.batch_bytes_max.to_string()),
            }],
            internal: true,
            validate_only: false,
        };
        match gateway.cluster.propose_one(Command::CreateTopic(command)).await {
            Ok(_) => Ok(()),
            Err(error) if error.error_code() == Some(ErrorCode::TopicExists) => Ok(()),
            Err(error) => {
                tracing::warn!(reason = error.message, "cannot create the internal topic for {}", self.what);
                Err(ErrorCode::CoordinatorUnavailable)
            }
        }
    }
}
