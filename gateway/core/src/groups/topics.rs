use std::time::Duration;

use esker_types::{PartitionId, TopicId};

use super::api::Subscriber;

/// Settings of one group of the consumer protocol; None: as the coordinator's [`Config`](super::Config) says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Times {
    pub session_timeout: Option<Duration>,
    pub heartbeat_interval: Option<Duration>,
}

/// What groups need to know of topics and settings, as this gateway's copy of the metadata has it.
pub trait Topics {
    /// Id and number of partitions.
    fn topic(&self, name: &str) -> Option<(TopicId, u32)>;
    fn name(&self, id: TopicId) -> Option<String>;
    /// The partition that has this place now. A topic that is made anew under an old name has other ones.
    fn partition(&self, topic: &str, index: i32) -> Option<PartitionId>;
    /// Whether the partition was there and is no more. False for one that is younger than our copy of the metadata.
    fn is_gone(&self, partition: PartitionId) -> bool;
    /// Whether the partition exists, but not under this topic name: its topic is deleted, or was undeleted under another name.
    /// Its offsets are kept and not returned.
    fn is_hidden(&self, _topic: &str, _partition: PartitionId) -> bool {
        false
    }
    /// Whether the partition's topic is deleted and can still be undeleted.
    fn is_trashed(&self, _partition: PartitionId) -> bool {
        false
    }
    /// About when the partition was first written to, milliseconds since the epoch. None: never, or nobody knows any more.
    fn first_written(&self, partition: PartitionId) -> Option<i64>;
    /// Calls `f` with every topic that is not internal, in the order of names.
    fn each(&self, f: &mut dyn FnMut(&str, TopicId, u32));
    /// Whether the subscriber has the Describe permission on the topic.
    fn may_describe(&self, subscriber: &Subscriber, topic: &str) -> bool;
    /// Changes whenever a result of [`Topics::may_describe`] can change.
    fn acls_hash(&self) -> u64;
    /// Grows whenever topics or ACLs change.
    fn revision(&self) -> u64;
    /// Whether every gateway of the cluster understands groups whose members speak both protocols.
    fn protocols_mix(&self) -> bool;
    /// Whether every gateway of the cluster maintains the assignment epochs of members.
    fn stores_assignment_epochs(&self) -> bool {
        true
    }
    /// What the owner of a group chose for it.
    fn times(&self, group: &str) -> Times;
    /// The same for a share group.
    fn share_times(&self, group: &str) -> Times {
        self.times(group)
    }
    /// Whether the metadata lists a subscription of the share group to this topic. None: to any topic.
    fn shares(&self, _group: &str, _topic: Option<TopicId>) -> bool {
        false
    }
}
