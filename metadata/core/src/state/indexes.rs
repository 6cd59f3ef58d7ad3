//! Indexes for work that repeats, so that its cost does not grow with the number of partitions. They derive from the rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use esker_types::{PartitionId, SegmentId, SessionId, TopicId};

use super::State;
use crate::records::{ClosedSegment, PartitionRecord, TopicRecord};

#[derive(Clone, Debug, Default)]
pub(super) struct Indexes {
    /// Partitions by the session of their leader.
    led: BTreeMap<Option<SessionId>, BTreeSet<PartitionId>>,
    mirrored: BTreeSet<PartitionId>,
    compacted: BTreeSet<TopicId>,
    /// The name of each subscription with its data topic.
    subscribed: BTreeSet<(String, TopicId)>,
    without_object: BTreeSet<SegmentId>,
}

impl Indexes {
    pub fn topic(&mut self, old: Option<&TopicRecord>, new: Option<&TopicRecord>) {
        for (row, is_new) in rows(old, new) {
            mark(&mut self.compacted, row.id, is_new && row.settings.compaction().is_some());
            if let Some(follows) = &row.follows {
                for subscription in &follows.subscriptions {
                    mark(&mut self.subscribed, (subscription.name.clone(), follows.topic), is_new);
                }
            }
        }
    }

    pub fn partition(&mut self, old: Option<&PartitionRecord>, new: Option<&PartitionRecord>) {
        for (row, is_new) in rows(old, new) {
            mark(&mut self.mirrored, row.id, is_new && row.mirror.is_some());
            let session = row.owner.as_ref().map(|owner| owner.session);
            let led = self.led.entry(session).or_default();
            mark(led, row.id, is_new);
            if led.is_empty() {
                self.led.remove(&session);
            }
        }
    }

    pub fn segment(&mut self, id: SegmentId, new: Option<&ClosedSegment>) {
        mark(&mut self.without_object, id, new.is_some_and(|row| row.object.is_none()));
    }
}

fn rows<T>(old: Option<T>, new: Option<T>) -> impl Iterator<Item = (T, bool)> {
    old.map(|row| (row, false)).into_iter().chain(new.map(|row| (row, true)))
}

fn mark<T: Ord>(set: &mut BTreeSet<T>, key: T, is_member: bool) {
    _ = if is_member { set.insert(key) } else { set.remove(&key) };
}

impl State {
    /// The number of partitions that a session leads.
    pub fn led_by(&self, session: SessionId) -> usize {
        self.indexes.led.get(&Some(session)).map_or(0, BTreeSet::len)
    }

    /// The partitions that have no live leader once the sessions of `ending` have ended.
    pub fn leaderless(&self, ending: &[SessionId]) -> impl Iterator<Item = &Arc<PartitionRecord>> {
        let is_dead = move |id| self.session(id).is_none() || ending.contains(&id);
        let ids = self.indexes.led.iter().filter(move |(session, _)| session.is_none_or(is_dead));
        ids.flat_map(|(_, ids)| ids).filter_map(|id| self.partition(*id))
    }

    /// Including promoted mirrors.
    pub fn mirrored_partitions(&self) -> impl Iterator<Item = &Arc<PartitionRecord>> {
        self.indexes.mirrored.iter().filter_map(|id| self.partition(*id))
    }

    /// Without deleted topics.
    pub fn compacted_topics(&self) -> impl Iterator<Item = &Arc<TopicRecord>> {
        self.indexes.compacted.iter().filter_map(|id| self.live_topic(*id))
    }

    /// The topics that have a subscription of this name, including deleted ones in their grace period.
    pub fn subscribed_topics<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<TopicRecord>> + use<'a> {
        let range = (name.to_owned(), TopicId([0; 16]))..=(name.to_owned(), TopicId([0xff; 16]));
        self.indexes.subscribed.range(range).filter_map(|(_, id)| self.topic(*id))
    }

    /// Closed segments that are not offloaded.
    pub fn segments_without_object(&self) -> impl Iterator<Item = &Arc<ClosedSegment>> {
        self.indexes.without_object.iter().filter_map(|id| self.segment(*id))
    }
}
