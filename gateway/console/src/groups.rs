//! How far consumer groups are, and setting them back.

use std::collections::{BTreeMap, BTreeSet};

use esker_client::native::{CommittedOffset, DescribedGroup, GroupMember, LogOffsets};
use esker_client::{Admin, Error, ErrorCode, Start};
use futures_util::{StreamExt, TryStreamExt, stream};

/// Partitions that are asked for their ends at once.
const ASKED: usize = 32;

/// One partition that a group has to do with.
#[derive(Clone, Debug)]
pub struct Place {
    pub topic: String,
    pub partition: i32,
    pub committed: Option<CommittedOffset>,
    /// Where the log begins and ends. None: the topic or partition is no more.
    pub log: Option<LogOffsets>,
    /// Who reads it, by its place among the group's members.
    pub member: Option<usize>,
}

impl Place {
    /// Records after the committed offset, without deleted and lost ones. None: nothing is committed.
    pub fn lag(&self) -> Option<i64> {
        let (committed, log) = (self.committed.as_ref()?, self.log.as_ref()?);
        Some(log.lag(committed.offset))
    }
}

/// Partitions with offsets and those that members hold, in order.
pub async fn places(admin: &Admin, group: &DescribedGroup) -> Result<Vec<Place>, Error> {
    let mut found: BTreeMap<(&str, i32), Place> = BTreeMap::new();
    let empty =
        |topic: &str, partition| Place { topic: topic.to_owned(), partition, committed: None, log: None, member: None };
    for at in &group.offsets {
        let place = found.entry((&at.topic, at.partition)).or_insert_with(|| empty(&at.topic, at.partition));
        place.committed = Some(at.clone());
    }
    for (number, member) in group.members.iter().enumerate() {
        for (topic, partition) in held(member) {
            found.entry((topic, partition)).or_insert_with(|| empty(topic, partition)).member = Some(number);
        }
    }
    let ended = found.into_values().map(|place| async move {
        let log = ends(admin, &place.topic, place.partition).await?;
        Ok(Place { log, ..place })
    });
    stream::iter(ended).buffered(ASKED).try_collect().await
}

fn held(member: &GroupMember) -> impl Iterator<Item = (&str, i32)> {
    member.assigned.iter().flat_map(|of| of.partitions.iter().map(|partition| (of.topic.as_str(), *partition)))
}

/// Where a partition begins and ends; None if it is no more.
pub async fn ends(admin: &Admin, topic: &str, partition: i32) -> Result<Option<LogOffsets>, Error> {
    at(admin, topic, partition, Start::Latest).await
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
pub struct Move {
    pub topic: String,
    pub partition: i32,
    /// None: nothing was committed.
    pub from: Option<i64>,
    pub to: i64,
}

/// What a reset does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub moves: Vec<Move>,
    /// Partitions that the group has offsets of and that are no more.
    pub gone: Vec<(String, i32)>,
}

/// Why there is nothing to reset.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ResetError {
    #[error("group {group} has {members} members: stop them, or wait for their sessions to end, and try again")]
    HasMembers { group: String, members: usize },
    #[error("group {0} has no offsets yet: name the topics or partitions that are meant")]
    NoOffsets(String),
    #[error("there is no partition {0}/{1}")]
    NoPartition(String, i32),
    #[error("none of the partitions of group {0} exists any more")]
    AllGone(String),
    #[error(transparent)]
    Client(#[from] Error),
}

/// What a reset would do. `topics` holds `TOPIC` or `TOPIC/PARTITION`; without any it is about all partitions that the group has
/// offsets of, but those that are no more.
pub async fn plan(admin: &Admin, group: &str, to: Start, topics: &[String]) -> Result<Plan, ResetError> {
    let described = match admin.describe_group(group).await {
        Ok(described) => described,
        // With topics named, a group may be born of this.
        Err(error) if error.code() == Some(ErrorCode::UnknownGroup) && !topics.is_empty() => DescribedGroup::default(),
        Err(error) => return Err(error.into()),
    };
    if !described.members.is_empty() {
        return Err(ResetError::HasMembers { group: group.to_owned(), members: described.members.len() });
    }
    let mut wanted: BTreeSet<(String, i32)> = BTreeSet::new();
    for name in topics {
        match name.rsplit_once('/').and_then(|(topic, index)| Some((topic, index.parse::<i32>().ok()?))) {
            Some((topic, index)) => _ = wanted.insert((topic.to_owned(), index)),
            None => {
                let count = admin.describe_topic(name).await?.partition_count;
                wanted.extend((0..count).map(|index| (name.clone(), index.cast_signed())));
            }
        }
    }
    let committed: BTreeMap<(&str, i32), i64> =
        described.offsets.iter().map(|at| ((at.topic.as_str(), at.partition), at.offset)).collect();
    if topics.is_empty() {
        wanted.extend(committed.keys().map(|(topic, partition)| ((*topic).to_owned(), *partition)));
    }
    if wanted.is_empty() {
        return Err(ResetError::NoOffsets(group.to_owned()));
    }
    let targets = wanted.into_iter().map(|(topic, partition)| async move {
        let to = target(admin, &topic, partition, to).await?;
        Ok::<_, Error>((topic, partition, to))
    });
    let targets: Vec<_> = stream::iter(targets).buffered(ASKED).try_collect().await?;
    let mut plan = Plan { moves: Vec::with_capacity(targets.len()), gone: Vec::new() };
    for (topic, partition, to) in targets {
        let from = committed.get(&(topic.as_str(), partition)).copied();
        match to {
            Some(to) => plan.moves.push(Move { topic, partition, from, to }),
            // Offsets of a topic that was deleted: there is nothing to go back to.
            None if topics.is_empty() => plan.gone.push((topic, partition)),
            None => return Err(ResetError::NoPartition(topic, partition)),
        }
    }
    if plan.moves.is_empty() { Err(ResetError::AllGone(group.to_owned())) } else { Ok(plan) }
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

/// Does what [`plan`] found.
pub async fn reset(admin: &Admin, group: &str, moves: &[Move]) -> Result<(), Error> {
    let offsets = moves.iter().map(|m| CommittedOffset {
        topic: m.topic.clone(),
        partition: m.partition,
        offset: m.to,
        leader_epoch: -1,
        metadata: String::new(),
    });
    admin.reset_offsets(group, offsets.collect()).await.map(drop)
}
