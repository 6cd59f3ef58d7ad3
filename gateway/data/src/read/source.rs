//! The ways in which a gateway can read a partition.

use std::sync::Arc;

use esker_gateway_core::partition::Phase;
use esker_metadata_core::PartitionRecord;
use esker_types::{Epoch, Offset, PartitionId, TopicId};
use tokio::sync::watch;

use super::ReadPath;
use super::aborted::{closed_end, decided_end};
use super::follow::Followed;
use crate::storage::partition::{Handle, News};
use crate::telemetry::usage::{Counters, Usage};

#[derive(Clone)]
pub enum ReadSource {
    /// This gateway leads the partition: the whole log is readable, and grows.
    Leader(Arc<Handle>),
    /// The same, as far as the leader has reported it.
    Follower(Arc<Followed>),
    /// Another gateway leads it. Reads use only the metadata, the bookies and the bucket.
    ClosedSegments(Arc<ClosedSegments>),
}

/// A fixed range of a partition, according to this gateway's copy of the metadata.
pub struct ClosedSegments {
    partition: PartitionId,
    topic: TopicId,
    epoch: Epoch,
    log_start: Offset,
    /// Exclusive.
    end: Offset,
}

/// Follows the bounds of a source.
#[derive(Clone)]
pub enum BoundsWatch {
    Live(watch::Receiver<News>),
    Fixed(News),
}

impl ReadSource {
    pub fn leader(handle: &Arc<Handle>) -> Self {
        Self::Leader(handle.clone())
    }

    /// None if no segment is closed. For committed reads the source ends with the offloaded segments if they hold the offset
    /// `needed`: finding the decided end of the others costs a read from bookies.
    pub async fn closed_segments(
        path: &ReadPath,
        record: &PartitionRecord,
        committed: bool,
        needed: Offset,
    ) -> Option<Self> {
        let end = match path.cluster.view.read(|state| closed_end(state, record, committed))? {
            end if committed && needed >= end => decided_end(path, record).await?,
            end => end,
        };
        let PartitionRecord { id: partition, topic, epoch, log_start, .. } = *record;
        Some(Self::ClosedSegments(Arc::new(ClosedSegments { partition, topic, epoch, log_start, end })))
    }

    pub fn partition(&self) -> PartitionId {
        match self {
            Self::Leader(handle) => handle.id,
            Self::Follower(followed) => followed.id,
            Self::ClosedSegments(closed) => closed.partition,
        }
    }

    pub fn topic(&self) -> TopicId {
        match self {
            Self::Leader(handle) => handle.topic,
            Self::Follower(followed) => followed.topic,
            Self::ClosedSegments(closed) => closed.topic,
        }
    }

    /// The key of its entries in the tail cache.
    pub fn cache_key(&self) -> Option<PartitionId> {
        match self {
            Self::Leader(handle) => Some(handle.id),
            Self::Follower(followed) => Some(followed.cache_key),
            Self::ClosedSegments(_) => None,
        }
    }

    /// Whether the partition's shard is on this gateway.
    pub fn is_leader(&self) -> bool {
        matches!(self, Self::Leader(_))
    }

    /// Whether the source's end is the end of the log. If not, a consumer that reaches it must continue at the leader.
    pub fn reaches_log_end(&self) -> bool {
        match self {
            Self::Leader(_) | Self::Follower(_) => true,
            Self::ClosedSegments(_) => false,
        }
    }

    /// Whether a reader of `earlier`, a source of the same partition, can continue with this one.
    pub fn continues(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::Leader(now), Self::Leader(earlier)) => Arc::ptr_eq(now, earlier),
            (Self::Follower(now), Self::Follower(earlier)) => Arc::ptr_eq(now, earlier),
            (Self::ClosedSegments(_), Self::ClosedSegments(_)) => true,
            _ => false,
        }
    }

    pub fn bounds(&self) -> News {
        match self {
            Self::Leader(handle) => handle.news(),
            Self::Follower(followed) => *followed.news.borrow(),
            Self::ClosedSegments(closed) => News {
                phase: Phase::Ready { epoch: closed.epoch },
                epoch: closed.epoch,
                high_watermark: closed.end,
                last_stable: closed.end,
                decided: closed.end,
                // Only the leader could rule that out.
                has_aborted: true,
                log_start: closed.log_start,
                ..News::IDLE
            },
        }
    }

    pub fn watch(&self) -> BoundsWatch {
        match self {
            Self::Leader(handle) => BoundsWatch::Live(handle.follow()),
            Self::Follower(followed) => BoundsWatch::Live(followed.news.subscribe()),
            Self::ClosedSegments(_) => BoundsWatch::Fixed(self.bounds()),
        }
    }

    /// Adds bytes that were sent to the leader's load, and returns the partition's usage counters.
    pub fn count_sent(&self, usage: &Usage, bytes: usize) -> Arc<Counters> {
        match self {
            Self::Leader(handle) => {
                handle.passed.given(bytes);
                handle.counters(usage).clone()
            }
            Self::Follower(followed) => {
                followed.counters.get_or_init(|| usage.of_partition(followed.topic, followed.id)).clone()
            }
            Self::ClosedSegments(closed) => usage.of_partition(closed.topic, closed.partition),
        }
    }
}

impl BoundsWatch {
    /// Also marks the bounds as seen.
    pub fn update(&mut self) -> News {
        match self {
            Self::Live(receiver) => *receiver.borrow_and_update(),
            Self::Fixed(bounds) => *bounds,
        }
    }

    /// Waits for bounds that were not seen. Cancel-safe.
    pub async fn changed(&mut self) {
        match self {
            // The sender is in the handle, which the source holds.
            Self::Live(receiver) => _ = receiver.changed().await,
            Self::Fixed(_) => std::future::pending().await,
        }
    }
}
