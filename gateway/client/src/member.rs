use std::collections::BTreeSet;
use std::time::Duration;

use esker_types::{ErrorCode, opcode::client as op};
use esker_wire::native::{AssignedTopic, CommitOffsets, CommittedOffset, Done, GroupBeat, GroupBeaten};

use crate::admin::Admin;
use crate::call::Call;
use crate::client::Client;
use crate::error::Error;

/// How long a member may take to let partitions go before the group goes on without it.
const REBALANCE_MS: u32 = 60_000;
/// The epochs of who joins and of who leaves.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;

/// A member of a consumer group. The caller reads the assigned partitions, commits offsets and sends heartbeats:
///
/// ```no_run
/// # async fn example(client: esker_client::Client) -> Result<(), esker_client::Error> {
/// let mut member = client.member("billing", ["invoices"]);
/// let mut held = esker_client::Held::new();
/// loop {
///     // The first one joins.
///     let assigned = member.beat(&held).await?.unwrap_or_default();
///     // Here: stops reading what is no longer assigned, and commits its offsets.
///     held = assigned;
///     tokio::time::sleep(member.interval()).await; // and reads meanwhile
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct Member {
    admin: Admin,
    group: String,
    topics: Vec<String>,
    id: String,
    epoch: i32,
    interval: Duration,
}

/// Partitions by topic and index.
pub type Held = BTreeSet<(String, u32)>;

impl Client {
    /// Creates a member, which joins `group` with its first [`Member::beat`].
    pub fn member<T: Into<String>>(&self, group: &str, topics: impl IntoIterator<Item = T>) -> Member {
        Member {
            admin: self.admin(),
            group: group.to_owned(),
            topics: topics.into_iter().map(Into::into).collect(),
            id: self.random_id().iter().map(|byte| format!("{byte:02x}")).collect(),
            epoch: JOIN,
            interval: Duration::ZERO,
        }
    }
}

impl Member {
    /// The heartbeat interval. A member that misses heartbeats for the session timeout is removed from the group.
    pub fn interval(&self) -> Duration {
        self.interval
    }

    /// Sends a heartbeat with the partitions that the member holds, and returns its assignment. The member must release
    /// partitions that are no longer assigned and send another heartbeat: only then are they reassigned.
    ///
    /// `None`: the member was removed from the group. It must release all partitions, and rejoins with its next
    /// heartbeat.
    pub async fn beat(&mut self, held: &Held) -> Result<Option<Held>, Error> {
        let nothing = Held::new();
        let held = if self.epoch == JOIN { &nothing } else { held };
        let answer = match self.tell(self.epoch, held).await {
            Err(error) if self.epoch != JOIN && is_out(&error) => {
                self.epoch = JOIN;
                return Ok(None);
            }
            answer => answer?,
        };
        self.epoch = answer.epoch;
        self.interval = Duration::from_millis(answer.next_ms.into());
        let each = answer.assigned.into_iter().flat_map(|AssignedTopic { topic, partitions }| {
            partitions.into_iter().filter_map(move |index| Some((topic.clone(), u32::try_from(index).ok()?)))
        });
        Ok(Some(each.collect()))
    }

    /// Commits offsets. Returns `false`, and commits nothing, if the member was removed from the group.
    pub async fn commit(&self, offsets: Vec<CommittedOffset>) -> Result<bool, Error> {
        let request = self.to_commit(offsets);
        let call = Call::new("commit offsets", op::CALL_COMMIT_OFFSETS, &request);
        match self.admin.ask_coordinator_of::<Done>(&self.group, call).await {
            Ok(_) => Ok(true),
            Err(error) if is_out(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn to_commit(&self, offsets: Vec<CommittedOffset>) -> CommitOffsets {
        CommitOffsets { group: self.group.clone(), member: self.id.clone(), epoch: self.epoch, offsets }
    }

    /// Leaves the group, so that the member's partitions are reassigned at once.
    pub async fn leave(mut self) -> Result<(), Error> {
        self.leave_in_place().await
    }

    /// The next heartbeat joins again.
    pub(crate) async fn leave_in_place(&mut self) -> Result<(), Error> {
        match std::mem::replace(&mut self.epoch, JOIN) {
            JOIN => Ok(()),
            _ => self.tell(LEAVE, &Held::new()).await.map(drop),
        }
    }

    async fn tell(&self, epoch: i32, held: &Held) -> Result<GroupBeaten, Error> {
        let mut by_topic: Vec<AssignedTopic> = Vec::new();
        for (topic, index) in held {
            let index = i32::try_from(*index).unwrap_or(i32::MAX);
            match by_topic.last_mut().filter(|last| last.topic == *topic) {
                Some(last) => last.partitions.push(index),
                None => by_topic.push(AssignedTopic { topic: topic.clone(), partitions: vec![index] }),
            }
        }
        let request = GroupBeat {
            group: self.group.clone(),
            member: self.id.clone(),
            epoch,
            topics: self.topics.clone(),
            held: by_topic,
            rebalance_ms: REBALANCE_MS,
        };
        self.admin.ask_coordinator_of(&self.group, Call::new("join a group", op::CALL_GROUP_BEAT, &request)).await
    }
}

fn is_out(error: &Error) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::UnknownMember
                | ErrorCode::FencedMemberEpoch
                | ErrorCode::StaleMemberEpoch
                | ErrorCode::UnknownGroup
        )
    )
}
