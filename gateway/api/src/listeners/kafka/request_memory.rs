//! How much larger a request gets when it is worked on. A topic is named once for all its partitions, but refusals, lookups and
//! answers keep the name with each of them.

use esker_kafka::Request;

/// The limit for one request: about 290,000 partitions of topics with usual names.
pub const WORKING_BYTES_MAX: usize = 64 << 20;
/// What is kept of a partition until its request is answered, without the topic's name. About.
const PARTITION: usize = 200;

/// Bytes that the partitions of a request take together while it is answered.
#[deny(clippy::wildcard_enum_match_arm, reason = "every API needs a memory bound")]
pub fn working_bytes(request: &Request) -> usize {
    match request {
        Request::Produce(r) => sum(r.topic_data.iter().map(|t| (&t.name, t.partition_data.len()))),
        Request::Fetch(r) => sum(r.topics.iter().map(|t| (&t.topic, t.partitions.len()))),
        Request::ListOffsets(r) => sum(r.topics.iter().map(|t| (&t.name, t.partitions.len()))),
        Request::OffsetCommit(r) => sum(r.topics.iter().map(|t| (&t.name, t.partitions.len()))),
        Request::OffsetFetch(r) => {
            let topics = r.topics.iter().chain(r.groups.iter().filter_map(|group| group.topics.as_ref())).flatten();
            sum(topics.map(|t| (&t.name, t.partition_indexes.len())))
        }
        Request::OffsetDelete(r) => sum(r.topics.iter().map(|t| (&t.name, t.partitions.len()))),
        Request::DescribeLogDirs(r) => sum(r.topics.iter().flatten().map(|t| (&t.topic, t.partitions.len()))),
        Request::ElectLeaders(r) => sum(r.topic_partitions.iter().flatten().map(|t| (&t.topic, t.partitions.len()))),
        Request::AlterPartitionReassignments(r) => sum(r.topics.iter().map(|t| (&t.name, t.partitions.len()))),
        Request::ShareFetch(r) => 2 * PARTITION * r.topics.iter().map(|t| t.partitions.len()).sum::<usize>(),
        Request::ShareAcknowledge(r) => 2 * PARTITION * r.topics.iter().map(|t| t.partitions.len()).sum::<usize>(),
        Request::AlterShareGroupOffsets(r) => sum(r.topics.iter().map(|t| (&t.topic_name, t.partitions.len()))),
        Request::DescribeShareGroupOffsets(r) => {
            let topics = r.groups.iter().filter_map(|group| group.topics.as_ref()).flatten();
            sum(topics.map(|t| (&t.topic_name, t.partitions.len())))
        }
        Request::TxnOffsetCommit(r) => sum(r.topics.iter().map(|t| (&t.name, t.partitions.len()))),
        Request::AddPartitionsToTxn(r) => sum(r.v3_and_below_topics.iter().map(|t| (&t.name, t.partitions.len()))),
        Request::DescribeProducers(r) => sum(r.topics.iter().map(|t| (&t.name, t.partition_indexes.len()))),
        Request::WriteTxnMarkers(r) => {
            sum(r.markers.iter().flat_map(|marker| &marker.topics).map(|t| (&t.name, t.partition_indexes.len())))
        }
        // These keep no name for longer than one partition's turn, so the decoder's limits bound them.
        Request::Metadata(_)
        | Request::FindCoordinator(_)
        | Request::JoinGroup(_)
        | Request::Heartbeat(_)
        | Request::LeaveGroup(_)
        | Request::SyncGroup(_)
        | Request::DescribeGroups(_)
        | Request::ListGroups(_)
        | Request::SaslHandshake(_)
        | Request::ApiVersions(_)
        | Request::CreateTopics(_)
        | Request::DeleteTopics(_)
        | Request::DeleteRecords(_)
        | Request::InitProducerId(_)
        | Request::OffsetForLeaderEpoch(_)
        | Request::AddOffsetsToTxn(_)
        | Request::EndTxn(_)
        | Request::DescribeAcls(_)
        | Request::CreateAcls(_)
        | Request::DeleteAcls(_)
        | Request::DescribeConfigs(_)
        | Request::AlterConfigs(_)
        | Request::AlterReplicaLogDirs(_)
        | Request::SaslAuthenticate(_)
        | Request::CreatePartitions(_)
        | Request::DeleteGroups(_)
        | Request::IncrementalAlterConfigs(_)
        | Request::ListPartitionReassignments(_)
        | Request::DescribeClientQuotas(_)
        | Request::AlterClientQuotas(_)
        | Request::DescribeUserScramCredentials(_)
        | Request::AlterUserScramCredentials(_)
        | Request::DescribeQuorum(_)
        | Request::DescribeCluster(_)
        | Request::DescribeTransactions(_)
        | Request::ListTransactions(_)
        | Request::ConsumerGroupHeartbeat(_)
        | Request::ConsumerGroupDescribe(_)
        | Request::ListConfigResources(_)
        | Request::DescribeTopicPartitions(_)
        | Request::ShareGroupHeartbeat(_)
        | Request::ShareGroupDescribe(_)
        | Request::DeleteShareGroupOffsets(_) => 0,
    }
}

/// The same for topics, each with its number of partitions.
pub fn sum(topics: impl Iterator<Item = (impl AsRef<str>, usize)>) -> usize {
    topics
        .map(|(name, partitions)| (quoted(name.as_ref()) + PARTITION).saturating_mul(partitions))
        .fold(0, usize::saturating_add)
}

/// Refusals quote names, which makes six bytes of one that can't be printed.
fn quoted(name: &str) -> usize {
    name.escape_debug().map(char::len_utf8).sum()
}

#[cfg(test)]
mod tests {
    use esker_kafka::{offset_fetch, produce, txn_offset_commit};

    use super::*;

    #[test]
    fn a_name_counts_with_each_partition() {
        let topic = |name: &str, partitions| produce::RequestTopic {
            name: name.to_owned(),
            partition_data: vec![produce::RequestPartition::default(); partitions],
            ..Default::default()
        };
        let topic_data = vec![topic("four", 3), topic("\u{7f}", 1), topic("none", 0)];
        let request = Request::Produce(produce::Request { topic_data, ..Default::default() });
        assert_eq!(working_bytes(&request), 3 * (4 + PARTITION) + 6 + PARTITION);
    }

    #[test]
    fn a_transactional_commit_counts_like_any_other() {
        let topic =
            txn_offset_commit::RequestTopic { name: "n".repeat(32_000), partitions: vec![Default::default(); 3_000] };
        let request = txn_offset_commit::Request { topics: vec![topic], ..Default::default() };
        assert!(working_bytes(&Request::TxnOffsetCommit(request)) > WORKING_BYTES_MAX);
    }

    #[test]
    fn topics_of_all_groups_count() {
        let topics = Some(vec![offset_fetch::RequestTopic { name: "four".to_owned(), partition_indexes: vec![0, 1] }]);
        let group = offset_fetch::RequestGroup { topics, ..Default::default() };
        let request = offset_fetch::Request { groups: vec![group.clone(), group], ..Default::default() };
        assert_eq!(working_bytes(&Request::OffsetFetch(request)), 4 * (4 + PARTITION));
    }
}
