use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use esker_types::Offset;
use esker_wire::batch::Record;
use esker_wire::native::CommittedOffset;

use crate::error::{Error, ReadError};

/// A partition of a topic. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's number, from 0.
    pub index: u32,
}

impl TopicPartition {
    /// Partition `index` of `topic`.
    pub fn new(topic: impl Into<Arc<str>>, index: u32) -> Self {
        Self { topic: topic.into(), index }
    }

    pub(super) fn at(&self, offset: Offset) -> CommittedOffset {
        let (topic, partition) = (self.topic.to_string(), self.index.cast_signed());
        CommittedOffset { topic, partition, offset, leader_epoch: -1, metadata: String::new() }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic, self.index)
    }
}

/// A record and its partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerRecord {
    /// Where the record is stored.
    pub partition: TopicPartition,
    /// Offset, timestamp, key, value and headers.
    pub record: Record,
}

/// What a [`Consumer`](crate::Consumer) returns.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum ConsumerEvent {
    /// The next record of a partition.
    Record(ConsumerRecord),
    /// These partitions were added to the assignment. A seek now takes effect before their first record.
    Assigned(Vec<TopicPartition>),
    /// These partitions go to another member when the application asks for the next event. It has 60 seconds to commit them.
    Revoking(Vec<TopicPartition>),
    /// The group removed this consumer, and other members may already read these partitions. It joins again at the next call.
    Lost(Vec<TopicPartition>),
    /// Retention deleted records before they were consumed, or they were declared lost and `skip_lost` is set.
    Skipped {
        /// Where the records were.
        partition: TopicPartition,
        /// Their offsets.
        offsets: Range<Offset>,
    },
    /// A request has kept failing for a while. The consumer retries it.
    Retrying(ConsumerError),
}

/// Why a [`Consumer`](crate::Consumer) failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ConsumerError {
    /// A partition cannot be read at its position.
    #[error("{partition}: {error}")]
    Read {
        /// The partition that failed.
        partition: TopicPartition,
        /// The reason.
        error: ReadError,
    },
    /// A seek named a partition that this consumer does not read.
    #[error("{0} is not assigned to this consumer")]
    NotAssigned(TopicPartition),
    /// A commit was rejected.
    #[error("the offsets were not committed because the group has removed this consumer")]
    NotMember,
    /// A request to the group's coordinator failed.
    #[error(transparent)]
    Client(#[from] Error),
}
