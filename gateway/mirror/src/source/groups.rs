//! Consumer groups and their committed offsets.

use std::collections::{BTreeMap, BTreeSet};

use esker_client::native::MirroredTimers;
use esker_kafka::{
    code, describe_groups, describe_share_group_offsets, find_coordinator, list_groups, member_assignment,
    offset_commit, offset_fetch,
};
use esker_types::Offset;
use futures_util::future::join_all;

use super::Source;
use super::error::{SourceError, accepted, printable};
use super::layout::address;

/// The longest string that every version of the protocol can encode.
const NAME_BYTES_MAX: usize = i16::MAX as usize;

#[derive(Clone, Debug)]
pub struct SourceGroup {
    pub name: String,
    pub coordinator: String,
    /// `consumer`, `connect`, `share` or `streams`; empty for a group that has only offsets.
    pub protocol_type: String,
    pub has_members: bool,
}

/// Offset and metadata string, by topic and partition.
pub type Committed = BTreeMap<(String, u32), (Offset, String)>;

impl SourceGroup {
    pub fn is_share(&self) -> bool {
        self.protocol_type == "share"
    }
}

impl Source {
    /// The groups of the brokers that respond, and the first error of the others.
    pub async fn groups(&self) -> (Vec<SourceGroup>, Option<SourceError>) {
        let layout = self.layout();
        let (mut groups, mut failure) = (Vec::new(), None);
        for listed in join_all(layout.brokers.values().map(|address| self.groups_at(address))).await {
            match listed {
                Ok(listed) => groups.extend(listed),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        (groups, failure)
    }

    /// None: the group does not exist.
    pub async fn group(&self, name: &str) -> Result<Option<SourceGroup>, SourceError> {
        // DescribeGroups would not do: its older versions report a group of the consumer protocol as dead.
        let groups = self.groups_at(&self.coordinator(name).await?).await?;
        Ok(groups.into_iter().find(|group| group.name == name))
    }

    async fn groups_at(&self, broker: &str) -> Result<Vec<SourceGroup>, SourceError> {
        let response = self.call(broker, list_groups::Request::default()).await?;
        accepted(response.error_code, None, || format!("ListGroups at {broker}"))?;
        let groups = response.groups.into_iter().filter(|group| group.group_id.len() <= NAME_BYTES_MAX);
        let groups = groups.map(|group| SourceGroup {
            has_members: !["Empty", "Dead"].iter().any(|state| group.group_state.eq_ignore_ascii_case(state)),
            name: group.group_id,
            coordinator: broker.to_owned(),
            protocol_type: printable(&group.protocol_type),
        });
        Ok(groups.collect())
    }

    async fn coordinator(&self, group: &str) -> Result<String, SourceError> {
        let what = || format!("FindCoordinator of group {}", printable(group));
        if group.len() > NAME_BYTES_MAX {
            return Err(SourceError::rejected(what(), code::INVALID_GROUP_ID));
        }
        let found = self.call_any(find_coordinator::Request { key: group.to_owned(), ..Default::default() }).await?;
        accepted(found.error_code, found.error_message.as_deref(), what)?;
        address(&found.host, found.port).ok_or_else(|| SourceError::rejected(what(), code::COORDINATOR_NOT_AVAILABLE))
    }

    pub(super) async fn describe_group(&self, group: &str) -> Result<describe_groups::Group, SourceError> {
        let what = || format!("DescribeGroups of {}", printable(group));
        let request = describe_groups::Request { groups: vec![group.to_owned()], include_authorized_operations: true };
        let found = self.call(&self.coordinator(group).await?, request).await?.groups.pop();
        let found = found.ok_or_else(|| SourceError::rejected(what(), code::COORDINATOR_NOT_AVAILABLE))?;
        accepted(found.error_code, None, what)?;
        Ok(found)
    }

    /// The topics that are assigned to the members of a classic consumer group.
    pub async fn assigned_topics(&self, group: &str) -> Result<BTreeSet<String>, SourceError> {
        let members = self.describe_group(group).await?.members.into_iter();
        let assigned = members.flat_map(|member| member_assignment(member.member_assignment).unwrap_or_default());
        Ok(assigned.map(|(topic, _)| topic).collect())
    }

    /// The start offsets of a share group: it has acknowledged all records below them.
    pub async fn share_offsets(&self, group: &SourceGroup) -> Result<Committed, SourceError> {
        let what = || format!("DescribeShareGroupOffsets of {}", printable(&group.name));
        let groups = vec![describe_share_group_offsets::RequestGroup { group_id: group.name.clone(), topics: None }];
        let mut starts = Committed::new();
        for found in self.call(&group.coordinator, describe_share_group_offsets::Request { groups }).await?.groups {
            accepted(found.error_code, found.error_message.as_deref(), what)?;
            for topic in found.topics.into_iter().filter(|topic| crate::names::is_topic_name(&topic.topic_name)) {
                for partition in topic.partitions {
                    accepted(partition.error_code, partition.error_message.as_deref(), what)?;
                    if let (Ok(index), 0..) = (u32::try_from(partition.partition_index), partition.start_offset) {
                        starts.insert((topic.topic_name.clone(), index), (partition.start_offset, String::new()));
                    }
                }
            }
        }
        Ok(starts)
    }

    /// The stable offsets of a group, and the topics in which an open transaction hides others.
    pub async fn committed(&self, group: &SourceGroup) -> Result<(Committed, BTreeSet<String>), SourceError> {
        let what = || format!("OffsetFetch of group {}", printable(&group.name));
        let group_id = group.name.clone();
        let request = offset_fetch::Request { group_id, topics: None, require_stable: true, groups: Vec::new() };
        let response = self.call(&group.coordinator, request).await?;
        accepted(response.error_code, None, what)?;
        let (mut committed, mut unstable) = (Committed::new(), BTreeSet::new());
        for topic in response.topics.into_iter().filter(|topic| crate::names::is_topic_name(&topic.name)) {
            for partition in topic.partitions {
                if partition.error_code == code::UNSTABLE_OFFSET_COMMIT {
                    unstable.insert(topic.name.clone());
                    continue;
                }
                accepted(partition.error_code, None, what)?;
                if let (Ok(index), 0..) = (u32::try_from(partition.partition_index), partition.committed_offset) {
                    let metadata = partition.metadata.unwrap_or_default();
                    committed.insert((topic.name.clone(), index), (partition.committed_offset, metadata));
                }
            }
        }
        Ok((committed, unstable))
    }

    /// The progress of a timer topic, which any Esker gateway returns as the offsets of a reserved group. Empty if the source
    /// is of an older release.
    pub async fn timers(&self, topic: &str) -> Result<Vec<MirroredTimers>, SourceError> {
        let topics = Some(vec![offset_fetch::RequestTopic { name: topic.to_owned(), partition_indexes: Vec::new() }]);
        let request = offset_fetch::Request {
            group_id: "__esker_timers".to_owned(),
            topics,
            require_stable: false,
            groups: Vec::new(),
        };
        let partitions = self.call_any(request).await?.topics.into_iter().flat_map(|topic| topic.partitions);
        let parse = |found: offset_fetch::Partition| {
            let (next, due_before) = found.metadata.as_deref()?.split_once(' ')?;
            let mut timers = MirroredTimers::default();
            (timers.partition, timers.start) = (found.partition_index.try_into().ok()?, found.committed_offset);
            (timers.next, timers.due_before_ms) = (next.parse().ok()?, due_before.parse().ok()?);
            Some(timers)
        };
        Ok(partitions.filter_map(parse).collect())
    }

    /// Commits for a group without members.
    pub async fn commit(&self, group: &str, offsets: &Committed) -> Result<(), SourceError> {
        let mut by_topic: BTreeMap<String, Vec<offset_commit::RequestPartition>> = BTreeMap::new();
        for ((topic, index), (offset, metadata)) in offsets {
            by_topic.entry(topic.clone()).or_default().push(offset_commit::RequestPartition {
                partition_index: index.cast_signed(),
                committed_offset: *offset,
                committed_metadata: Some(metadata.clone()).filter(|text| text.len() <= NAME_BYTES_MAX),
                ..Default::default()
            });
        }
        let topics = by_topic.into_iter().map(|(name, partitions)| offset_commit::RequestTopic { name, partitions });
        let request =
            offset_commit::Request { group_id: group.to_owned(), topics: topics.collect(), ..Default::default() };
        let response = self.call(&self.coordinator(group).await?, request).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|one| accepted(one.error_code, None, || format!("OffsetCommit of group {group}")))
    }
}
