//! Share groups (KIP-932): the members, and which partitions each one fetches. The state of the records is kept by the leaders of
//! the partitions.
//!
//! Several members can fetch one partition, so nothing is revoked: a member takes its new assignment at its next heartbeat. The
//! assignment is a function of the members and of [`Share::topics`], and is not stored. The epoch grows when either changes.

mod api;
mod assign;
mod heartbeat;
mod store;

use std::collections::{BTreeMap, BTreeSet};

use esker_types::{Time, TopicId};

pub use self::api::{ShareHeartbeat, ShareHeartbeated};
use self::store::{ShareMemberValue, session_of};
use super::config::Config;
use super::out::Cx;

#[derive(Debug)]
pub struct Share {
    name: String,
    epoch: i32,
    /// When the epoch began, in milliseconds since 1970.
    since_ms: i64,
    /// The subscribed topics whose start offsets are committed, by name, with their partition counts. Only these are assigned.
    topics: BTreeMap<String, (TopicId, u32)>,
    /// The other subscribed topics that exist.
    unstarted: BTreeSet<String>,
    /// The revision of the metadata for which both were resolved.
    resolved_at: Option<u64>,
    /// The group's own session timeout. Stored, so that the next coordinator waits as long.
    session_ms: Option<u64>,
    members: BTreeMap<String, Member>,
    /// The header, and the members, whose stored value is out of date. Removed members are among them.
    dirty: bool,
    dirty_members: BTreeSet<String>,
    /// Encoded size of the header when last stored. 0: it is not stored.
    header_bytes: usize,
    member_bytes: usize,
}

#[derive(Debug, Default)]
struct Member {
    value: ShareMemberValue,
    /// When its session expires.
    deadline: Time,
    /// Encoded size when last stored.
    bytes: usize,
}

impl Share {
    pub fn new(name: &str, wall: i64) -> Self {
        Self {
            name: name.to_owned(),
            epoch: 0,
            since_ms: wall,
            topics: BTreeMap::new(),
            unstarted: BTreeSet::new(),
            resolved_at: None,
            session_ms: None,
            members: BTreeMap::new(),
            dirty: false,
            dirty_members: BTreeSet::new(),
            header_bytes: 0,
            member_bytes: 0,
        }
    }

    pub fn is_void(&self) -> bool {
        self.members.is_empty() && self.header_bytes == 0
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    pub fn state(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// Whether the group has had no member for the retention of offsets, and has start offsets in no topic.
    pub fn is_expired(&self, cx: &Cx<'_>) -> bool {
        let keep = i64::try_from(cx.config.offsets_retention.as_millis()).unwrap_or(i64::MAX);
        self.members.is_empty() && cx.wall.saturating_sub(self.since_ms) >= keep && !cx.topics.shares(&self.name, None)
    }

    pub fn deadline(&self) -> Option<Time> {
        self.members.values().map(|member| member.deadline).min()
    }

    /// The coordinator begins to serve: every member gets a full session.
    pub fn start(&mut self, now: Time, config: &Config) {
        let deadline = now + session_of(self.session_ms, config);
        self.members.values_mut().for_each(|member| member.deadline = deadline);
    }

    /// Removes the members whose sessions have expired.
    pub fn tick(&mut self, cx: &Cx<'_>) {
        let expired = self.members.iter().filter(|(_, member)| member.deadline <= cx.now);
        let expired: Vec<String> = expired.map(|(id, _)| id.clone()).collect();
        self.remove(cx, expired);
    }

    fn remove(&mut self, cx: &Cx<'_>, ids: Vec<String>) {
        if ids.is_empty() {
            return;
        }
        for id in ids {
            self.drop_member(&id);
            self.dirty_members.insert(id);
        }
        self.resolve(cx);
        self.bump(cx);
    }

    /// Looks the subscribed topics up. True: the assignment changes.
    fn resolve(&mut self, cx: &Cx<'_>) -> bool {
        self.resolved_at = Some(cx.topics.revision());
        self.unstarted.clear();
        let subscribed: BTreeSet<&String> = self.members.values().flat_map(|member| &member.value.topics).collect();
        let mut topics = BTreeMap::new();
        for name in subscribed {
            let Some((id, count)) = cx.topics.topic(name) else { continue };
            if cx.topics.shares(&self.name, Some(id)) {
                topics.insert(name.clone(), (id, count));
            } else {
                self.unstarted.insert(name.clone());
            }
        }
        std::mem::replace(&mut self.topics, topics) != self.topics
    }

    /// Begins a new epoch.
    pub fn bump(&mut self, cx: &Cx<'_>) {
        self.epoch = self.epoch.max(cx.config.initial_epoch).checked_add(1).unwrap_or(1);
        self.since_ms = cx.wall;
        self.dirty = true;
    }
}
