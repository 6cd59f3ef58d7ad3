//! The ends of partitions.

use std::collections::BTreeMap;

use esker_kafka::{code, list_offsets};
use esker_types::Offset;
use futures_util::future::join_all;

use super::Source;
use super::error::{SourceError, accepted};
use super::fetch::OFFSET_MAX;
use super::layout::Route;

const CONSUMER: i32 = -1;
/// Kafka limits only a consumer to the high watermark. This id requires no other permission.
const DEBUGGING_REPLICA: i32 = -2;

#[derive(Clone, Copy, Debug)]
pub enum Bound {
    LogStart,
    LastStable,
    HighWatermark,
    /// Includes what the leader has not replicated yet. Esker returns its high watermark.
    LogEnd,
    /// The first record at or after this time, in milliseconds. -1 if there is none.
    Time(i64),
}

impl Source {
    /// One offset for each partition, in their order, from the leaders in the current [`Source::layout`].
    pub async fn offsets(&self, partitions: &[(String, u32)], bound: Bound) -> Vec<Result<Offset, SourceError>> {
        let layout = self.layout();
        let mut by_leader: BTreeMap<String, Vec<(usize, Route)>> = BTreeMap::new();
        let mut results = Vec::with_capacity(partitions.len());
        for (at, (topic, index)) in partitions.iter().enumerate() {
            let route = layout.route(topic, *index);
            results.push(
                route.map(|route| by_leader.entry(route.address.clone()).or_default().push((at, route))).map(|()| -1),
            );
        }
        let requests =
            by_leader.values().map(|routes| self.offsets_at(routes.iter().map(|(_, route)| route).collect(), bound));
        for (routes, found) in by_leader.values().zip(join_all(requests).await) {
            routes.iter().zip(found).for_each(|((at, _), offset)| results[*at] = offset);
        }
        results
    }

    /// Fails unless every partition has an offset.
    pub async fn all_offsets(&self, partitions: &[(String, u32)], bound: Bound) -> Result<Vec<Offset>, SourceError> {
        self.offsets(partitions, bound).await.into_iter().collect()
    }

    /// The last stable offset of each partition, and the offset that it will reach without another write.
    ///
    /// That is not the high watermark: a slow follower holds it still for up to `replica.lag.time.max.ms`, and the records above it
    /// are acknowledged afterwards, or with `acks=1` at once.
    pub async fn ends_to_drain(&self, partitions: &[(String, u32)]) -> Result<Vec<(Offset, Offset)>, SourceError> {
        let stable = self.all_offsets(partitions, Bound::LastStable).await?;
        Ok(stable.into_iter().zip(self.all_offsets(partitions, Bound::LogEnd).await?).collect())
    }

    /// Fails if the leader or its epoch has changed.
    pub async fn offset(&self, route: &Route, bound: Bound) -> Result<Offset, SourceError> {
        self.offsets_at(vec![route], bound).await.remove(0)
    }

    /// `routes` is not empty and has one leader.
    async fn offsets_at(&self, routes: Vec<&Route>, bound: Bound) -> Vec<Result<Offset, SourceError>> {
        let (timestamp, isolation_level) = match bound {
            Bound::LogStart => (-2, 0),
            Bound::LastStable => (-1, 1),
            Bound::HighWatermark | Bound::LogEnd => (-1, 0),
            Bound::Time(ms) => (ms, 0),
        };
        let mut by_topic: BTreeMap<&str, Vec<list_offsets::RequestPartition>> = BTreeMap::new();
        for route in &routes {
            let (partition_index, current_leader_epoch) = (route.partition, route.epoch);
            let partition = list_offsets::RequestPartition { partition_index, current_leader_epoch, timestamp };
            by_topic.entry(&route.topic).or_default().push(partition);
        }
        let topic = |(name, partitions): (&str, _)| list_offsets::RequestTopic { name: name.to_owned(), partitions };
        let topics = by_topic.into_iter().map(topic).collect();
        let replica_id = if matches!(bound, Bound::LogEnd) { DEBUGGING_REPLICA } else { CONSUMER };
        let request = list_offsets::Request { replica_id, isolation_level, topics, timeout_ms: 0 };
        let response = match self.call(&routes[0].address, request).await {
            Ok(response) => response,
            Err(error) => return vec![Err(error); routes.len()],
        };
        let mut found = BTreeMap::new();
        for topic in &response.topics {
            found.extend(topic.partitions.iter().map(|one| ((topic.name.as_str(), one.partition_index), one)));
        }
        let lowest = if timestamp < 0 { 0 } else { -1 };
        let offset = |route: &Route| {
            let what = || format!("ListOffsets of {route}");
            let unavailable = || SourceError::rejected(what(), code::OFFSET_NOT_AVAILABLE);
            let partition = found.get(&(route.topic.as_str(), route.partition)).ok_or_else(unavailable)?;
            accepted(partition.error_code, None, what)?;
            Some(partition.offset).filter(|offset| (lowest..OFFSET_MAX).contains(offset)).ok_or_else(unavailable)
        };
        routes.iter().map(|route| offset(route)).collect()
    }
}
