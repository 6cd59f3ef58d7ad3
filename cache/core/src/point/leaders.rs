//! The partitions that a cut covers.

use std::collections::BTreeMap;

use esker_metadata_core::rights::AUDIT_TOPIC;
use esker_metadata_core::{State, TopicRecord, feature};
use esker_types::{Epoch, PartitionId};
use esker_wire::native::{GROUP_TOPIC, TRANSACTION_TOPIC};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The log of a transaction coordinator.
    Transactions,
    /// The log of a group coordinator.
    Groups,
    /// A data partition of a compacted topic.
    Compacted,
    /// Any other data partition.
    Plain,
}

/// The role and the leader epoch of each partition, at one revision of the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leaders(pub BTreeMap<PartitionId, (Role, Epoch)>);

impl Leaders {
    pub fn of(state: &State) -> Self {
        let mut all = BTreeMap::new();
        for topic in state.all_topics() {
            let role = match topic.name.as_str() {
                TRANSACTION_TOPIC if topic.internal => Role::Transactions,
                GROUP_TOPIC if topic.internal => Role::Groups,
                _ if !is_offloaded(state, topic) => continue,
                _ if !state.effective(topic).cleanup_policy.compacts() => Role::Plain,
                _ => Role::Compacted,
            };
            let records = topic.partitions.iter().filter_map(|id| state.partition(*id));
            all.extend(records.map(|record| (record.id, (role, record.epoch))));
        }
        Self(all)
    }

    pub fn with(&self, role: Role) -> Vec<PartitionId> {
        self.0.iter().filter(|(_, (has, _))| *has == role).map(|(id, _)| *id).collect()
    }
}

/// Whether the topic's closed segments go to the bucket. Coordinator logs do not: they are short, and each new leader reads
/// them whole.
pub fn is_offloaded(state: &State, topic: &TopicRecord) -> bool {
    let has_points = state.supports(feature::RECOVERY_POINTS);
    state.effective(topic).offload && (!topic.internal || (has_points && topic.name == AUDIT_TOPIC))
}
