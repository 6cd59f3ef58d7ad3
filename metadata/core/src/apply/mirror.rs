//! The states of mirror topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use esker_types::{ErrorCode, PartitionId};

use super::Tx;
use crate::feature;
use crate::mirror::{
    CreateMirror, MirrorChange, MirrorSource, MirrorState, NoteMirrored, NoteTimers, PartitionMirror,
    SOURCE_CLUSTER_MAX, SetMirror, TopicMirror,
};
use crate::records::{PartitionRecord, TopicRecord};
use crate::reply::{CommandResult, Reject, Reply};

const WHAT: &str = "mirror topics need";
const ARCHIVES: &str = "storing keep-history with a topic needs";

impl Tx<'_> {
    pub(super) fn create_mirror(&mut self, c: &CreateMirror) -> CommandResult {
        self.since(feature::MIRRORS, WHAT)?;
        if c.archive {
            self.since(feature::CHECKED_DELETION, ARCHIVES)?;
        }
        check_source(&c.source)?;
        check_ordinary(&c.topic.name, c.topic.internal)?;
        // A retry must not undo a promotion.
        let existed = self.state.topic(c.topic.id).is_some();
        let reply = self.create_topic(&c.topic)?;
        if let Some(topic) = self.state.topic(c.topic.id).filter(|_| !existed).cloned() {
            self.enter(&topic, Some((MirrorState::Following, c.source.clone())), c.archive);
        }
        Ok(reply)
    }

    pub(super) fn set_mirror(&mut self, c: &SetMirror) -> CommandResult {
        self.since(feature::MIRRORS, WHAT)?;
        let (mut named, mut planned) = (BTreeSet::new(), Vec::new());
        for change in &c.changes {
            let topic = self.state.live_topic(change.topic).cloned();
            let topic = topic
                .ok_or_else(|| Reject::new(ErrorCode::UnknownTopicId, format!("there is no topic {}", change.topic)))?;
            if !named.insert(topic.id) {
                return Err(invalid(format!("the request names topic {:?} twice", topic.name)));
            }
            let next = next_state(&topic, change)?;
            if change.archive.is_some() {
                self.since(feature::CHECKED_DELETION, ARCHIVES)?;
            }
            let old = topic.mirror.as_ref();
            let was_archive = old.is_some_and(|mirror| mirror.archive);
            let archive = change.archive.unwrap_or(was_archive);
            if archive != was_archive || next != old.map(|mirror| (mirror.state, mirror.source.clone())) {
                planned.push((topic, next, archive));
            }
        }
        if !c.validate_only {
            planned.into_iter().for_each(|(topic, next, archive)| self.enter(&topic, next, archive));
        }
        Ok(Reply::DONE)
    }

    pub(super) fn note_mirrored(&mut self, c: &NoteMirrored) -> CommandResult {
        self.since(feature::MIRRORS, WHAT)?;
        let mut partition = self.partition_at(c.partition, c.epoch)?;
        let promoted =
            |mirror: &&mut PartitionMirror| !mirror.state.accepts_mirror() && mirror.promotion == c.promotion;
        let Some(mirror) = partition.mirror.as_mut().filter(promoted) else {
            return Err(Reject::precondition(format!("the mirror state of partition {} has changed", c.partition)));
        };
        if mirror.mirrored_to.is_none() {
            mirror.mirrored_to = Some(c.end);
            self.put(Arc::new(partition));
        }
        Ok(Reply::DONE)
    }

    pub(super) fn note_timers(&mut self, c: &NoteTimers) -> CommandResult {
        self.since(feature::CHECKED_DELETION, "mirrored timers need")?;
        let topic = self.topic(c.topic)?;
        if !topic.mirror.as_ref().is_some_and(|mirror| mirror.state.accepts_mirror()) {
            return Err(Reject::precondition(format!("topic {:?} does not follow a source", topic.name)));
        }
        for done in &c.partitions {
            if done.index as usize >= topic.partitions.len() || !(0..=done.next).contains(&done.start) {
                return Err(invalid(format!("the timers of {}/{} are out of range", topic.name, done.index)));
            }
        }
        for done in &c.partitions {
            let id = topic.partitions[done.index as usize];
            let known = self.state.partition(id).and_then(|record| record.mirror.as_ref()?.timers.as_deref());
            // Requests of two mirror processes can overtake each other.
            if known.is_none_or(|known| known != done && known.start <= done.start) {
                let timers = Some(Arc::new(done.clone()));
                self.update_mirrors(&[id], |old| Some(PartitionMirror { timers: timers.clone(), ..old?.clone() }));
            }
        }
        Ok(Reply::DONE)
    }

    /// Gives the new partitions of a topic its state. Those added after a promotion have no mirrored records.
    pub(super) fn inherit_mirror(&mut self, topic: &TopicRecord, added: &[PartitionId]) {
        let Some(TopicMirror { state, archive, .. }) = topic.mirror else { return };
        let mirrored_to = (!state.accepts_mirror()).then_some(0);
        self.update_mirrors(added, |_| {
            Some(PartitionMirror { state, promotion: 0, mirrored_to, archive, timers: None })
        });
    }

    fn enter(&mut self, topic: &TopicRecord, next: Option<(MirrorState, MirrorSource)>, archive: bool) {
        let (since, revision) = (self.state.wall(), self.state.revision());
        let state = next.as_ref().map(|(state, _)| *state);
        let mirror = next.map(|(state, source)| TopicMirror { state, source, since, archive });
        self.put(Arc::new(TopicRecord { mirror, ..topic.clone() }));
        self.update_mirrors(&topic.partitions, |old| {
            let timers = old.and_then(|old| old.timers.clone());
            Some(match (state?, old.filter(|old| !old.state.accepts_mirror())) {
                (state, _) if state.accepts_mirror() => {
                    PartitionMirror { state, promotion: 0, mirrored_to: None, archive, timers }
                }
                (state, Some(promoted)) => PartitionMirror { state, archive, ..promoted.clone() },
                (state, None) => PartitionMirror { state, promotion: revision, mirrored_to: None, archive, timers },
            })
        });
    }

    fn update_mirrors(
        &mut self,
        partitions: &[PartitionId],
        next: impl Fn(Option<&PartitionMirror>) -> Option<PartitionMirror>,
    ) {
        for id in partitions {
            if let Some(old) = self.state.partition(*id).cloned() {
                let mirror = next(old.mirror.as_ref());
                self.put(Arc::new(PartitionRecord { mirror, ..PartitionRecord::clone(&old) }));
            }
        }
    }
}

fn next_state(topic: &TopicRecord, change: &MirrorChange) -> Result<Option<(MirrorState, MirrorSource)>, Reject> {
    use MirrorState::{Following, Promoted, Promoting, ReadOnly};

    check_ordinary(&topic.name, topic.internal)?;
    change.source.iter().try_for_each(check_source)?;
    let (name, from, to) = (&topic.name, MirrorState::name(change.from), MirrorState::name(change.to));
    let is_allowed = change.from == change.to
        || matches!(
            (change.from, change.to),
            (_, None | Some(Following))
                | (Some(Following), Some(Promoting | Promoted))
                | (Some(Promoting | ReadOnly), Some(Promoted))
                | (Some(Promoted), Some(ReadOnly))
        );
    if !is_allowed {
        return Err(invalid(format!("topic {name:?} cannot change from {from:?} to {to:?}")));
    }
    if change.source.is_some() && change.to != Some(Following) {
        return Err(invalid(format!("the source of topic {name:?} can only be set with the state \"following\"")));
    }
    let (state, known) = topic.mirror.as_ref().map(|mirror| (mirror.state, &mirror.source)).unzip();
    let is_retry = state == change.to && change.source.as_ref().is_none_or(|source| Some(source) == known);
    if state != change.from && !is_retry {
        return Err(Reject::precondition(format!("topic {name:?} is {}; expected: {from}", MirrorState::name(state))));
    }
    let Some(state) = change.to else { return Ok(None) };
    let source = change.source.as_ref().or(known);
    let source = source.ok_or_else(|| invalid(format!("topic {name:?} needs a source to become a mirror")))?;
    Ok(Some((state, source.clone())))
}

fn check_ordinary(name: &str, internal: bool) -> Result<(), Reject> {
    if internal { Err(invalid(format!("internal topic {name:?} cannot be a mirror"))) } else { Ok(()) }
}

fn check_source(source: &MirrorSource) -> Result<(), Reject> {
    if source.cluster.len() > SOURCE_CLUSTER_MAX || source.cluster.chars().any(char::is_control) {
        let reason = format!("the source's cluster id must be printable and at most {SOURCE_CLUSTER_MAX} bytes long");
        return Err(invalid(reason));
    }
    Ok(())
}

fn invalid(reason: String) -> Reject {
    Reject::new(ErrorCode::InvalidRequest, reason)
}
