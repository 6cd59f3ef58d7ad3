//! Topics: create, alter, grow, delete.

use std::sync::Arc;

use esker_types::{ErrorCode, PartitionId, Quorum, TopicId};

use super::{PARTITIONS_PER_TOPIC_MAX, TOPIC_NAME_MAX, Tx};
use crate::change::{IntentKey, PartitionKey, SegmentKey, TopicKey};
use crate::command::{AddPartitions, AlterTopic, CreateTopic, DeleteTopic, Setting};
use crate::records::{
    CleanupPolicy, ClusterRecord, CompressionType, DeletedPartition, PartitionRecord, TimestampType, TopicRecord,
    TopicSettings,
};
use crate::reply::{CommandResult, Reject, Reply, TopicReply};
use crate::trash::{PROTECTION, Purge, PurgeReason};
use crate::{feature, settings};

impl Tx<'_> {
    pub(super) fn create_topic(&mut self, c: &CreateTopic) -> CommandResult {
        self.check_name(&c.name, c.internal)?;
        self.require_versions(&c.settings, settings::version_for)?;
        if c.id.is_nil() {
            return Err(Reject::new(ErrorCode::InvalidRequest, "a topic needs an id"));
        }
        if let Some(topic) = self.state.topic_by_name(&c.name) {
            // The same creation proposed again after an unknown outcome.
            if topic.id == c.id {
                return Ok(reply(topic));
            }
            return Err(Reject::new(ErrorCode::TopicExists, format!("topic {:?} exists", c.name)));
        }
        if self.state.topic_was_deleted(c.id) || self.state.is_trashed(c.id) {
            return Err(Reject::new(ErrorCode::TopicDeleted, format!("topic {} was deleted", c.id)));
        }
        if self.state.topic(c.id).is_some() {
            return Err(Reject::new(ErrorCode::InvalidRequest, format!("topic id {} has another name", c.id)));
        }
        let cluster = self.cluster();
        let count = if c.partitions == 0 { cluster.default_partitions } else { c.partitions };
        check_count(count)?;
        let settings = starting_settings(c, &cluster)?;
        self.takes(settings.max_message_bytes)?;
        self.cleans(&settings)?;
        self.check_compaction_lags(&c.settings, &settings)?;
        self.check_timers(&c.name, c.internal, &settings)?;
        self.check_bookies(settings.quorum)?;
        if c.validate_only {
            return Ok(Reply::Topic(TopicReply { topic: c.id, partitions: Vec::new() }));
        }
        let partitions = self.make_partitions(c.id, 0, count)?;
        let topic = TopicRecord {
            id: c.id,
            name: c.name.clone(),
            partitions,
            settings,
            internal: c.internal,
            mirror: None,
            trashed: None,
            follows: None,
        };
        let answer = reply(&topic);
        self.follow_topic(&topic)?;
        self.put(Arc::new(topic));
        Ok(answer)
    }

    pub(super) fn alter_topic(&mut self, c: &AlterTopic) -> CommandResult {
        let mut topic = self.topic(c.topic)?;
        let cluster = self.cluster();
        self.require_versions(&c.settings, settings::version_for)?;
        let mut settings = remembered(topic.settings.with(&c.settings, cluster.quorum)?, &cluster);
        self.takes(settings.max_message_bytes)?;
        self.cleans(&settings)?;
        self.check_compaction_lags(&c.settings, &settings)?;
        self.check_timers(&topic.name, topic.internal, &settings)?;
        let only_quorum = TopicSettings {
            quorum: settings.quorum,
            min_insync_replicas: settings.min_insync_replicas,
            kept: settings.kept.clone(),
            ..topic.settings.clone()
        };
        if topic.internal && settings != only_quorum {
            let reason = format!("{:?} is an internal topic: only its quorums can be changed", topic.name);
            return Err(Reject::new(ErrorCode::InvalidConfig, reason));
        }
        if settings.quorum != topic.settings.quorum {
            self.check_bookies(settings.quorum)?;
        }
        let answer = reply(&topic);
        if !c.validate_only && settings != topic.settings {
            self.note_destructive_configs(&topic, &mut settings);
            topic.settings = settings;
            self.follow_topic(&topic)?;
            self.put(Arc::new(topic));
        }
        Ok(answer)
    }

    pub(super) fn add_partitions(&mut self, c: &AddPartitions) -> CommandResult {
        let mut topic = self.topic(c.topic)?;
        let now = topic.partitions.len() as u32;
        let refuse = |reason| Err(Reject::new(ErrorCode::InvalidPartitions, reason));
        if topic.internal {
            return refuse(format!("the partition count of {:?} is fixed", topic.name));
        }
        if c.total < now {
            return refuse(format!("topic {:?} has {now} partitions; it can't shrink to {}", topic.name, c.total));
        }
        check_count(c.total)?;
        if !c.validate_only && c.total > now {
            topic.partitions.extend(self.make_partitions(topic.id, now, c.total)?);
            self.inherit_mirror(&topic, &topic.partitions[now as usize..]);
            self.follow_topic(&topic)?;
            self.put(Arc::new(topic.clone()));
        }
        Ok(reply(&topic))
    }

    pub(super) fn delete_topic(&mut self, c: &DeleteTopic) -> CommandResult {
        if self.state.topic_was_deleted(c.topic) {
            return Ok(Reply::DONE);
        }
        let topic = self.deletable(c.topic)?;
        self.remove_topic(&topic);
        Ok(Reply::DONE)
    }

    pub(super) fn deletable(&self, id: TopicId) -> Result<TopicRecord, Reject> {
        let topic = self.topic(id)?;
        if topic.internal {
            return Err(Reject::new(ErrorCode::NotAuthorized, format!("{:?} belongs to the cluster", topic.name)));
        }
        if topic.settings.deletion_protection == Some(true) {
            let reason = format!("topic {:?} is protected from deletion: set {PROTECTION}=false first", topic.name);
            return Err(Reject::new(ErrorCode::PolicyViolation, reason));
        }
        Ok(topic)
    }

    pub(super) fn remove_topic(&mut self, topic: &TopicRecord) {
        self.purge_for(topic, PurgeReason::Request, "");
    }

    pub(super) fn purge_for(&mut self, topic: &TopicRecord, reason: PurgeReason, principal: &str) {
        let purge = || Purge { name: topic.name.clone(), reason, principal: principal.to_owned() };
        let mut purge = (self.state.records_deletions() && !topic.internal).then(purge);
        if let Some(state_topic) = self.state.state_topic(topic.id).cloned() {
            self.remove_topic(&state_topic);
        }
        self.put(crate::Change::TopicGone(TopicKey { id: topic.id }));
        for id in &topic.partitions {
            self.delete_partition(topic.id, *id, purge.take());
        }
    }

    /// From here on bookies may forget the partition, its fences included (I8).
    fn delete_partition(&mut self, topic: TopicId, id: PartitionId, purge: Option<Purge>) {
        let intents: Vec<IntentKey> = self
            .state
            .intents_of(id)
            .map(|intent| IntentKey { segment: intent.segment, instance: intent.member.instance })
            .collect();
        let segments: Vec<SegmentKey> = self.state.chain(id).map(|s| SegmentKey { id: s.segment }).collect();
        intents.into_iter().for_each(|key| self.put(crate::Change::IntentGone(key)));
        segments.into_iter().for_each(|key| self.put(crate::Change::SegmentGone(key)));
        self.put(crate::Change::PartitionGone(PartitionKey { id }));
        let cluster = self.cluster();
        let (incarnation, revision) = if cluster.version >= feature::TOPIC_UNDELETE {
            (cluster.incarnation, self.state.revision())
        } else {
            (0, 0)
        };
        self.put(Arc::new(DeletedPartition { id, topic, deleted: self.state.wall(), incarnation, revision, purge }));
    }

    pub(super) fn make_partitions(&mut self, topic: TopicId, from: u32, to: u32) -> Result<Vec<PartitionId>, Reject> {
        let first = self.take_ids(|cluster| &mut cluster.next_partition, u64::from(to - from))?;
        let incarnation = self.cluster().incarnation;
        let mut ids = Vec::new();
        for (id, index) in (first..).zip(from..to) {
            let id = PartitionId(id);
            self.put(Arc::new(PartitionRecord::born(id, topic, index, incarnation)));
            ids.push(id);
        }
        Ok(ids)
    }

    /// Nodes of versions before know of no other policy than to delete.
    fn cleans(&self, settings: &TopicSettings) -> Result<(), Reject> {
        match settings.cleanup_policy.0 {
            None | Some(CleanupPolicy::Delete) => Ok(()),
            Some(CleanupPolicy::Keep) => self.since(feature::CHECKED_DELETION, "an empty cleanup.policy needs"),
            Some(_) => self.since(feature::KAFKA_CONFIGS, "cleanup.policy=compact needs"),
        }
    }

    /// Earlier versions accepted contradicting lags. A topic that has them can still be altered in other respects.
    fn check_compaction_lags(&self, changes: &[Setting], settings: &TopicSettings) -> Result<(), Reject> {
        let changed = changes.iter().any(|change| change.name.ends_with(".compaction.lag.ms"));
        match changed && self.cluster().version >= feature::COMPACT_NEWEST {
            true => settings.check_compaction_lags(),
            false => Ok(()),
        }
    }

    pub(super) fn topic(&self, id: TopicId) -> Result<TopicRecord, Reject> {
        match self.state.live_topic(id) {
            Some(topic) => Ok(TopicRecord::clone(topic)),
            None => Err(Reject::new(ErrorCode::UnknownTopicId, format!("there is no topic {id}"))),
        }
    }

    /// More copies than there are bookies can't be made.
    fn check_bookies(&self, quorum: Quorum) -> Result<(), Reject> {
        let bookies = self.state.registered_bookies();
        if usize::from(quorum.write) <= bookies {
            return Ok(());
        }
        let reason = format!("replication factor {} exceeds the {bookies} registered bookies", quorum.write);
        Err(Reject::new(ErrorCode::InvalidReplicationFactor, reason))
    }
}

fn starting_settings(c: &CreateTopic, cluster: &ClusterRecord) -> Result<TopicSettings, Reject> {
    let quorum = match c.replication {
        None => cluster.quorum,
        Some(n) => {
            let write = u8::try_from(n).ok().filter(|n| (1..=Quorum::WRITE_MAX).contains(n)).ok_or_else(|| {
                let reason = format!("replication factor {n}; it must be 1 to {}", Quorum::WRITE_MAX);
                Reject::new(ErrorCode::InvalidReplicationFactor, reason)
            })?;
            Quorum { write, ack: settings::ack_for(write, cluster.quorum) }
        }
    };
    let settings = TopicSettings::new(quorum).with(&c.settings, cluster.quorum)?;
    if c.replication.is_some() && settings.quorum.write != quorum.write {
        let reason = format!(
            "replication factor {} and esker.write.quorum {} contradict each other",
            quorum.write, settings.quorum.write
        );
        return Err(Reject::new(ErrorCode::InvalidConfig, reason));
    }
    Ok(remembered(settings, cluster))
}

/// Before its version a cluster has no word for a code that was chosen although it is the default, nor for the least copies that
/// a producer wants: those were held against the quorum, and forgotten.
fn remembered(mut settings: TopicSettings, cluster: &ClusterRecord) -> TopicSettings {
    if cluster.version < feature::BROKER_CONFIGS {
        settings.timestamp_type.0 = settings.timestamp_type.0.filter(|code| *code != TimestampType::default());
        settings.compression_type.0 = settings.compression_type.0.filter(|code| *code != CompressionType::default());
    }
    if cluster.version < feature::KAFKA_CONFIGS {
        settings.min_insync_replicas = None;
        settings.cleanup_policy.0 = settings.cleanup_policy.0.filter(|policy| *policy != CleanupPolicy::default());
    }
    settings
}

pub(super) fn reply(topic: &TopicRecord) -> Reply {
    Reply::Topic(TopicReply { topic: topic.id, partitions: topic.partitions.clone() })
}

fn check_count(count: u32) -> Result<(), Reject> {
    if (1..=PARTITIONS_PER_TOPIC_MAX).contains(&count) {
        return Ok(());
    }
    let reason = format!("{count} partitions; a topic can have 1 to {PARTITIONS_PER_TOPIC_MAX}");
    Err(Reject::new(ErrorCode::InvalidPartitions, reason))
}

/// Names of what the cluster keeps for itself, here or in Kafka. Others that begin with `__` are ordinary topics.
const RESERVED: [&str; 4] = ["__cluster_metadata", "__consumer_offsets", "__share_group_state", "__transaction_state"];
/// Begins the names of what Esker may want to keep some day.
const RESERVED_PREFIX: &str = "__esker";

/// True for names that no client may give to a topic, or write to.
pub fn is_reserved(name: &str) -> bool {
    RESERVED.contains(&name) || name.starts_with(RESERVED_PREFIX)
}

impl Tx<'_> {
    /// Kafka's rule for topic names.
    pub(super) fn check_name(&self, name: &str, internal: bool) -> Result<(), Reject> {
        let shown: String = name.chars().take(64).collect();
        let refuse = |why: &str| Err(Reject::new(ErrorCode::InvalidTopicName, format!("topic name {shown:?} {why}")));
        if name.is_empty() || name == "." || name == ".." {
            return refuse("is empty, \".\" or \"..\"");
        }
        if name.len() > TOPIC_NAME_MAX {
            return refuse("is longer than 249 characters");
        }
        if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
            return refuse("contains characters other than letters, digits, '.', '_' and '-'");
        }
        match (name.starts_with("__"), internal) {
            (true, false) if is_reserved(name) => refuse("is reserved for the cluster itself"),
            (true, false) => self.since(feature::KAFKA_CONFIGS, "topic names that begin with \"__\" need"),
            (false, true) => refuse("is not one for an internal topic: it must begin with \"__\""),
            _ => Ok(()),
        }
    }
}
