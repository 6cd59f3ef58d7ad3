//! Subscriptions and timer topics. A topic that has either has a state topic with as many partitions. Partition `i` of both
//! always has the same leader: apply moves the state partition with its data partition, and planners place only the latter.

use core::net::IpAddr;
use std::fmt;
use std::sync::Arc;

use esker_types::{Offset, PartitionId, TopicId, WallMs, first_id};

use crate::records::{PartitionRecord, TopicRecord};
use crate::state::State;

/// The name of a state topic is this prefix and the id of its data topic.
pub const STATE_TOPIC_PREFIX: &str = "__esker_queue_";
/// The subscription that forwards the records of a timer topic.
pub const TIMERS: &str = "__esker_timers";
/// Per topic.
pub const SUBSCRIPTIONS_MAX: usize = 1_000;
/// Bytes.
pub const SUBSCRIPTION_NAME_MAX: usize = 255;
/// Start offsets of all subscriptions of a topic. They are one row of the metadata.
pub const STARTS_MAX: usize = 300_000;

crate::codes! {
    /// The kind decides the defaults of a subscription's settings.
    pub enum SubscriptionKind {
        #[default]
        Native = 0,
        /// A Kafka share group. It does not hold back retention.
        Share = 1,
        /// See [`TIMERS`].
        Timers = 2,
    }
}

crate::messages! {
    /// What makes a topic a state topic.
    pub struct Follows {
        /// The data topic.
        1 topic: TopicId = [bytes = "vec"],
        /// In order of names. Never empty: the state topic is removed with its last subscription.
        2 subscriptions: Vec<Arc<SubscriptionRecord>> = [message, repeated],
        /// Above every generation that was given out.
        3 next_generation: u64 = [uint64],
    }

    pub struct SubscriptionRecord {
        /// A group id: the group's configs apply.
        1 name: String = [string],
        2 kind: SubscriptionKind = [uint32],
        /// Distinguishes it from earlier subscriptions of the same name.
        3 generation: u64 = [uint64],
        /// The creator, as a [`Forwarder`].
        4 owner: String = [string],
        5 created: WallMs = [int64],
        /// By partition index. A partition beyond the list starts at 0.
        6 starts: Vec<Offset> = [int64, repeated],
        /// By partition index: the generation of the last reset. 0 or beyond the list: never reset.
        7 resets: Vec<u64> = [uint64, repeated],
    }

    /// Succeeds without a change if the subscription exists with this kind.
    pub struct CreateSubscription {
        1 topic: TopicId = [bytes = "vec"],
        2 name: String = [string],
        3 kind: SubscriptionKind = [uint32],
        4 owner: String = [string],
        5 starts: Vec<Offset> = [int64, repeated],
    }

    /// Succeeds without a change if there is no such subscription.
    pub struct DeleteSubscription {
        1 topic: TopicId = [bytes = "vec"],
        2 name: String = [string],
    }

    /// Discards a subscription's state in some partitions and starts it again.
    pub struct ResetSubscription {
        1 topic: TopicId = [bytes = "vec"],
        2 name: String = [string],
        3 starts: Vec<PartitionStart> = [message, repeated],
    }

    pub struct PartitionStart {
        1 index: u32 = [uint32],
        2 offset: Offset = [int64],
    }
}

impl Follows {
    pub fn subscription(&self, name: &str) -> Option<&Arc<SubscriptionRecord>> {
        self.position(name).ok().map(|at| &self.subscriptions[at])
    }

    pub(crate) fn position(&self, name: &str) -> Result<usize, usize> {
        self.subscriptions.binary_search_by(|subscription| subscription.name.as_str().cmp(name))
    }

    /// The next generation. A restored cluster gives out none that the lost one may have used.
    pub fn generation_after(&self, incarnation: u8) -> u64 {
        self.next_generation.max(first_id(incarnation))
    }
}

impl SubscriptionRecord {
    /// The generation of the subscription in one partition, and its first offset there.
    pub fn start(&self, index: u32) -> (u64, Offset) {
        let reset = self.resets.get(index as usize).copied().unwrap_or(0);
        (self.generation.max(reset), self.starts.get(index as usize).copied().unwrap_or(0))
    }
}

/// The principal whose permissions and quotas a forward uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forwarder {
    /// As ACLs name it.
    pub principal: String,
    /// Where it connected from. None: its listener did not enforce ACLs.
    pub host: Option<IpAddr>,
}

impl Forwarder {
    /// The inverse of `to_string`.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, principal) = text.split_once(' ')?;
        let host = if host == "-" { None } else { Some(host.parse().ok()?) };
        Some(Self { principal: principal.to_owned(), host })
    }
}

impl fmt::Display for Forwarder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host {
            Some(host) => write!(f, "{host} {}", self.principal),
            None => write!(f, "- {}", self.principal),
        }
    }
}

impl State {
    /// The subscriptions of a data topic, [`TIMERS`] included, in order of names.
    pub fn subscriptions(&self, topic: TopicId) -> &[Arc<SubscriptionRecord>] {
        self.follows(topic).map_or(&[], |follows| follows.subscriptions.as_slice())
    }

    pub fn subscription(&self, topic: TopicId, name: &str) -> Option<&Arc<SubscriptionRecord>> {
        self.follows(topic)?.subscription(name)
    }

    pub fn follows(&self, topic: TopicId) -> Option<&Follows> {
        self.state_topic(topic)?.follows.as_ref()
    }

    /// The data topic of a state topic. It can be deleted and in its grace period.
    pub fn data_topic(&self, state_topic: &TopicRecord) -> Option<&Arc<TopicRecord>> {
        self.topic(state_topic.follows.as_ref()?.topic)
    }

    /// None: the partition's topic has no state topic.
    pub fn state_partition(&self, data: &PartitionRecord) -> Option<&Arc<PartitionRecord>> {
        self.partition(*self.state_topic(data.topic)?.partitions.get(data.index as usize)?)
    }

    /// None: this is not a state partition.
    pub fn data_partition(&self, state: &PartitionRecord) -> Option<&Arc<PartitionRecord>> {
        self.partition(*self.data_topic(self.topic(state.topic)?)?.partitions.get(state.index as usize)?)
    }

    /// The partition that must be moved to move this one.
    pub fn placed_with(&self, id: PartitionId) -> PartitionId {
        self.partition(id).and_then(|record| self.data_partition(record)).map_or(id, |data| data.id)
    }

    /// All partitions except state partitions.
    pub fn placed_partitions(&self) -> impl Iterator<Item = &Arc<PartitionRecord>> {
        let has_queues = self.state_topics().next().is_some();
        self.partitions().filter(move |record| !has_queues || self.data_partition(record).is_none())
    }
}
