//! Deleting a topic with a grace period, undeleting it, and purging it.

use std::sync::Arc;

use esker_types::{ErrorCode, Rule, Rules, TopicId, WallMs, first_id};

use super::Tx;
use super::topic::reply;
use crate::change::DeletedKey;
use crate::deletion::ForgetPurged;
use crate::feature;
use crate::records::{ClusterRecord, TopicRecord, Trashed};
use crate::reply::{CommandResult, Reject, Reply};
use crate::trash::{PurgeReason, PurgeTopic, TrashTopic, UndeleteTopic};

impl Tx<'_> {
    pub(super) fn trash_topic(&mut self, c: &TrashTopic) -> CommandResult {
        self.since(feature::TOPIC_UNDELETE, "a grace period for deleted topics needs")?;
        if self.state.topic_was_deleted(c.topic) || self.state.is_trashed(c.topic) {
            return Ok(Reply::DONE);
        }
        let topic = self.deletable(c.topic)?;
        let (at, grace_ms) = (self.state.wall(), self.state.undelete_ms());
        if grace_ms == 0 || !self.was_written(&topic) {
            self.purge_for(&topic, PurgeReason::Request, &c.principal);
            return Ok(Reply::DONE);
        }
        let principal = if self.state.records_deletions() { c.principal.clone() } else { String::new() };
        let trashed =
            Trashed { at, until: WallMs(at.0.saturating_add(grace_ms)), revision: self.state.revision(), principal };
        self.put(Arc::new(TopicRecord { trashed: Some(trashed), ..topic }));
        Ok(Reply::DONE)
    }

    pub(super) fn undelete_topic(&mut self, c: &UndeleteTopic) -> CommandResult {
        self.since(feature::TOPIC_UNDELETE, "undeleting topics needs")?;
        let topic = self.unpurged(c.topic)?;
        match self.state.topic_by_name(&c.name) {
            // A retry after an unknown outcome.
            Some(live) if live.id == c.topic => return Ok(reply(live)),
            Some(_) => {
                let reason = format!("topic {:?} exists: delete it, or undelete under another name with --as", c.name);
                return Err(Reject::new(ErrorCode::TopicExists, reason));
            }
            None if topic.trashed.is_none() => return Err(not_deleted(c.topic)),
            None => self.check_name(&c.name, false)?,
        }
        let topic = TopicRecord { name: c.name.clone(), trashed: None, ..topic };
        let answer = reply(&topic);
        self.put(Arc::new(topic));
        Ok(answer)
    }

    pub(super) fn purge_topic<R: Rules>(&mut self, c: &PurgeTopic) -> CommandResult {
        self.since(feature::TOPIC_UNDELETE, "purging topics needs")?;
        if self.state.topic_was_deleted(c.topic) {
            return Ok(Reply::DONE);
        }
        let topic = self.unpurged(c.topic)?;
        if topic.purge().is_none_or(|purge| purge.deletion != c.deletion) && R::holds(Rule::PurgeNamesDeletion) {
            return Err(not_deleted(c.topic));
        }
        self.purge_for(&topic, c.reason, &c.principal);
        Ok(Reply::DONE)
    }

    pub(super) fn forget_purged(&mut self, c: &ForgetPurged) -> CommandResult {
        self.since(feature::CHECKED_DELETION, "dropping the rows of purged partitions needs")?;
        let ids = self.state.forgettable_partitions(c.backed_up);
        let Some(highest) = ids.iter().map(|id| id.0).max() else { return Ok(Reply::DONE) };
        let mut cluster = ClusterRecord::clone(&self.cluster());
        let own_from = first_id(cluster.incarnation);
        let previous = cluster.forgotten_partitions.pop_if(|id| *id >= own_from);
        cluster.forgotten_partitions.push(highest.max(previous.unwrap_or(0)));
        self.put(Arc::new(cluster));
        ids.into_iter().for_each(|id| self.put(DeletedKey { id }));
        Ok(Reply::DONE)
    }

    fn unpurged(&self, id: TopicId) -> Result<TopicRecord, Reject> {
        let topic = self.state.topic(id).map(|topic| TopicRecord::clone(topic));
        topic.ok_or_else(|| Reject::new(ErrorCode::UnknownTopicId, format!("topic {id} was purged or never existed")))
    }
}

fn not_deleted(id: TopicId) -> Reject {
    Reject::new(ErrorCode::UnknownTopicId, format!("topic {id} was undeleted in the meantime"))
}
