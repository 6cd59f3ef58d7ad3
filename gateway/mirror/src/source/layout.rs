//! The brokers, topics and leaders of the source, from one Metadata response.

use std::collections::BTreeMap;

use esker_kafka::{Uuid, code, metadata};

use super::error::{SourceError, printable};
use crate::names::is_topic_name;

#[derive(Debug, Default)]
pub struct Layout {
    pub cluster_id: String,
    /// `HOST:PORT` by broker id.
    pub brokers: BTreeMap<i32, String>,
    /// Without the broker's internal topics.
    pub topics: BTreeMap<String, SourceTopic>,
}

#[derive(Debug)]
pub struct SourceTopic {
    /// Nil if the cluster has not assigned topic ids yet.
    pub id: Uuid,
    /// Broker id and leader epoch, by partition.
    pub leaders: Vec<(i32, i32)>,
    /// Bit n: the mirror's user may perform the ACL operation n. Negative: not reported.
    pub operations: i32,
}

/// Where to send requests about one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub topic: String,
    pub topic_id: Uuid,
    pub partition: i32,
    pub address: String,
    pub epoch: i32,
}

impl Layout {
    /// Leaves out what no Kafka cluster can have: invalid names and addresses, and gaps in partition numbers.
    pub fn new(response: metadata::Response) -> Self {
        let brokers =
            response.brokers.iter().filter_map(|broker| Some((broker.node_id, address(&broker.host, broker.port)?)));
        let topics = response.topics.into_iter().filter(|topic| !topic.is_internal).filter_map(|mut topic| {
            topic.partitions.sort_by_key(|partition| partition.partition_index);
            let is_dense = (0..).zip(&topic.partitions).all(|(index, found)| found.partition_index == index);
            let name = topic.name.filter(|name| is_topic_name(name) && is_dense && !topic.partitions.is_empty())?;
            let leaders = topic.partitions.iter().map(|found| (found.leader_id, found.leader_epoch)).collect();
            Some((name, SourceTopic { id: topic.topic_id, leaders, operations: topic.topic_authorized_operations }))
        });
        let cluster_id = printable(&response.cluster_id.unwrap_or_default());
        Self { cluster_id, brokers: brokers.collect(), topics: topics.collect() }
    }

    pub fn route(&self, topic: &str, partition: u32) -> Result<Route, SourceError> {
        let failed = |code| SourceError::rejected(format!("{topic}/{partition}"), code);
        let found = self.topics.get(topic).and_then(|found| Some((found.id, *found.leaders.get(partition as usize)?)));
        let (topic_id, (leader, epoch)) = found.ok_or_else(|| failed(code::UNKNOWN_TOPIC_OR_PARTITION))?;
        let address = self.brokers.get(&leader).ok_or_else(|| failed(code::LEADER_NOT_AVAILABLE))?.clone();
        Ok(Route { topic: topic.to_owned(), topic_id, partition: partition.cast_signed(), address, epoch })
    }

    /// Every partition of these topics.
    pub fn partitions<'a>(&self, topics: impl IntoIterator<Item = &'a str>) -> Vec<(String, u32)> {
        let count = |name: &str| self.topics.get(name).map_or(0, SourceTopic::partitions);
        topics.into_iter().flat_map(|name| (0..count(name)).map(move |index| (name.to_owned(), index))).collect()
    }
}

impl SourceTopic {
    pub fn partitions(&self) -> u32 {
        self.leaders.len() as u32
    }
}

impl std::fmt::Display for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.topic, self.partition)
    }
}

pub fn address(host: &str, port: i32) -> Option<String> {
    let is_host = (1..=255).contains(&host.len()) && host.bytes().all(|byte| byte.is_ascii_graphic());
    let port = u16::try_from(port).ok().filter(|_| is_host)?;
    Some(if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    })
}
