//! Consumer lag and offset reset.

use std::collections::{BTreeMap, BTreeSet};

use esker_wire::native::{CommittedOffset, DescribedGroup, GroupMember, LogOffsets};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::{Admin, Error, ErrorCode, Start};

/// Concurrent offset lookups.
const ASKED: usize = 32;

/// A group's progress in one partition.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PartitionLag {
    pub topic: String,
    pub partition: i32,
    /// For a share group, its start offset.
    pub committed: Option<CommittedOffset>,
    /// The start and end of the log. `None` if the partition no longer exists.
    pub log: Option<LogOffsets>,
    /// The assigned member, as an index into [`DescribedGroup::members`].
    pub member: Option<usize>,
    /// The unacknowledged records of a share group.
    backlog: Option<u64>,
}

impl PartitionLag {
    /// Records after the committed offset, without deleted and lost ones. None: nothing is committed.
    /// For a share group, its unacknowledged records.
    pub fn lag(&self) -> Option<i64> {
        let (committed, log) = (self.committed.as_ref()?, self.log.as_ref()?);
        Some(self.backlog.map_or_else(|| log.lag(committed.offset), u64::cast_signed))
    }
}

fn held(member: &GroupMember) -> impl Iterator<Item = (&str, i32)> {
    member.assigned.iter().flat_map(|of| of.partitions.iter().map(|partition| (of.topic.as_str(), *partition)))
}

async fn at(admin: &Admin, topic: &str, partition: i32, start: Start) -> Result<Option<LogOffsets>, Error> {
    let Ok(index) = u32::try_from(partition) else { return Ok(None) };
    match admin.log_offsets(topic, index, start).await {
        Ok(listed) => Ok(Some(listed)),
        Err(error) if matches!(error.code(), Some(ErrorCode::UnknownTopic | ErrorCode::UnknownPartition)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// An offset that a reset changes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetChange {
    pub topic: String,
    pub partition: i32,
    /// None: nothing was committed.
    pub from: Option<i64>,
    pub to: i64,
}

/// What a reset does.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResetPlan {
    pub moves: Vec<OffsetChange>,
    /// Partitions that the group has offsets of and that no longer exist.
    pub gone: Vec<(String, i32)>,
}

/// Why offsets cannot be reset.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ResetError {
    #[error("group {group} has {members} members: stop them, or wait for their sessions to end, and try again")]
    HasMembers { group: String, members: usize },
    #[error("group {0} has no offsets yet: name the topics or partitions that are meant")]
    NoOffsets(String),
    #[error("there is no partition {0}/{1}")]
    NoPartition(String, i32),
    #[error("none of the partitions of group {0} exists any more")]
    AllGone(String),
    #[error("{name} is a subscription, not a consumer group: run `esker subscription reset {topic}/{name}`")]
    IsSubscription { topic: String, name: String },
    #[error("timers cannot be reset: to cancel one, produce a record with the header esker.cancels")]
    Timers,
    #[error("a consumer group has the id of share group {0}: delete it with `esker group delete`, and try again")]
    IdTaken(String),
    #[error(transparent)]
    Client(#[from] Error),
}

/// The offset that a starting point means in a partition, held within the log; None if there is no such partition.
async fn target(admin: &Admin, topic: &str, partition: i32, to: Start) -> Result<Option<i64>, Error> {
    // An offset that is not in the log would be refused.
    let asked = if let Start::Offset(_) = to { Start::Latest } else { to };
    let Some(found) = at(admin, topic, partition, asked).await? else { return Ok(None) };
    Ok(Some(match to {
        Start::Offset(offset) => offset.clamp(found.log_start, found.high_watermark.max(found.log_start)),
        _ => found.offset,
    }))
}

impl OffsetChange {
    /// Sets a partition's offset to `to`, whatever is committed now.
    pub fn new(topic: impl Into<String>, partition: i32, to: i64) -> Self {
        Self { topic: topic.into(), partition, from: None, to }
    }

    fn committed(&self) -> CommittedOffset {
        let (topic, partition) = (self.topic.clone(), self.partition);
        CommittedOffset { topic, partition, offset: self.to, leader_epoch: -1, metadata: String::new() }
    }
}

impl Admin {
    /// The lag of a group from [`Admin::describe_group`], for each partition that has a committed offset or is assigned, in order.
    pub async fn group_lag(&self, group: &DescribedGroup) -> Result<Vec<PartitionLag>, Error> {
        let positions = self.positions(group).await?;
        let mut found: BTreeMap<(&str, i32), PartitionLag> = BTreeMap::new();
        let empty = |topic: &str, partition| PartitionLag {
            topic: topic.to_owned(),
            partition,
            committed: None,
            log: None,
            member: None,
            backlog: None,
        };
        for (at, backlog) in &positions {
            let place = found.entry((&at.topic, at.partition)).or_insert_with(|| empty(&at.topic, at.partition));
            (place.committed, place.backlog) = (Some(at.clone()), *backlog);
        }
        for (number, member) in group.members.iter().enumerate() {
            for (topic, partition) in held(member) {
                found.entry((topic, partition)).or_insert_with(|| empty(topic, partition)).member = Some(number);
            }
        }
        let ended = found.into_values().map(|place| async move {
            let log = at(self, &place.topic, place.partition, Start::Latest).await?;
            Ok(PartitionLag { log, ..place })
        });
        stream::iter(ended).buffered(ASKED).try_collect().await
    }

    /// The committed offsets, or the start offsets of a share group with their backlog.
    async fn positions(&self, group: &DescribedGroup) -> Result<Vec<(CommittedOffset, Option<u64>)>, Error> {
        let mut positions: Vec<_> = group.offsets.iter().map(|at| (at.clone(), None)).collect();
        let Some(shared) = group.group.as_ref().filter(|info| info.kind == "share") else { return Ok(positions) };
        let mut subscriptions = self.list_subscriptions(None).await?;
        subscriptions.retain(|info| info.name == shared.name && info.kind == "share");
        for info in subscriptions {
            for status in self.available_status(&info.topic, &info.name).await? {
                let start = OffsetChange::new(&info.topic, status.partition.cast_signed(), status.start_offset);
                positions.push((start.committed(), Some(status.backlog)));
            }
        }
        Ok(positions)
    }

    /// Computes an offset reset and changes nothing. `topics` holds `TOPIC` or `TOPIC/PARTITION`. If it is empty, the reset covers every
    /// existing partition for which the group has an offset. An offset outside the log is replaced by the nearest one inside.
    pub async fn plan_offset_reset(&self, group: &str, to: Start, topics: &[String]) -> Result<ResetPlan, ResetError> {
        let described = match self.describe_group(group).await {
            Ok(described) => described,
            Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => {
                self.check_not_subscription(group, topics).await?;
                // With topics named, the reset may create the group.
                if topics.is_empty() {
                    return Err(error.into());
                }
                DescribedGroup::default()
            }
            Err(error) => return Err(error.into()),
        };
        if !described.members.is_empty() {
            return Err(ResetError::HasMembers { group: group.to_owned(), members: described.members.len() });
        }
        let positions = self.positions(&described).await?;
        let committed = positions.iter().map(|(at, _)| ((at.topic.as_str(), at.partition), at.offset)).collect();
        self.plan_moves(group, to, topics, committed).await
    }

    async fn check_not_subscription(&self, name: &str, topics: &[String]) -> Result<(), ResetError> {
        let all = match self.list_subscriptions(None).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownOpcode) => return Ok(()),
            listed => listed?,
        };
        let is_meant =
            |topic: &str| topics.is_empty() || topics.iter().any(|named| named.split('/').next() == Some(topic));
        match all.into_iter().find(|info| info.name == name && is_meant(&info.topic)) {
            Some(info) => Err(ResetError::IsSubscription { topic: info.topic, name: info.name }),
            None => Ok(()),
        }
    }

    pub(crate) async fn plan_moves(
        &self,
        group: &str,
        to: Start,
        topics: &[String],
        committed: BTreeMap<(&str, i32), i64>,
    ) -> Result<ResetPlan, ResetError> {
        let mut wanted: BTreeSet<(String, i32)> = BTreeSet::new();
        for name in topics {
            match name.rsplit_once('/').and_then(|(topic, index)| Some((topic, index.parse::<i32>().ok()?))) {
                Some((topic, index)) => _ = wanted.insert((topic.to_owned(), index)),
                None => {
                    let count = self.describe_topic(name).await?.partition_count;
                    wanted.extend((0..count).map(|index| (name.clone(), index.cast_signed())));
                }
            }
        }
        if topics.is_empty() {
            wanted.extend(committed.keys().map(|(topic, partition)| ((*topic).to_owned(), *partition)));
        }
        if wanted.is_empty() {
            return Err(ResetError::NoOffsets(group.to_owned()));
        }
        let targets = wanted.into_iter().map(|(topic, partition)| async move {
            let to = target(self, &topic, partition, to).await?;
            Ok::<_, Error>((topic, partition, to))
        });
        let targets: Vec<_> = stream::iter(targets).buffered(ASKED).try_collect().await?;
        let mut plan = ResetPlan { moves: Vec::with_capacity(targets.len()), gone: Vec::new() };
        for (topic, partition, to) in targets {
            let from = committed.get(&(topic.as_str(), partition)).copied();
            match to {
                Some(to) => plan.moves.push(OffsetChange { topic, partition, from, to }),
                // Offsets of a topic that was deleted: there is nothing to go back to.
                None if topics.is_empty() => plan.gone.push((topic, partition)),
                None => return Err(ResetError::NoPartition(topic, partition)),
            }
        }
        if plan.moves.is_empty() { Err(ResetError::AllGone(group.to_owned())) } else { Ok(plan) }
    }

    /// Commits the offsets of a [`ResetPlan`], all or none. The group must have no members. A share group is reset
    /// topic by topic.
    pub async fn apply_offset_reset(&self, group: &str, moves: &[OffsetChange]) -> Result<(), Error> {
        self.reset_offsets(group, moves.iter().map(OffsetChange::committed).collect()).await.map(drop)
    }
}
