//! Deleted topics in their grace period. Such a topic has no name that clients can use, but its partitions are ordinary ones:
//! they have leaders, receive transaction markers, and are offloaded and repaired. The purge removes them.

use std::sync::Arc;

use esker_types::{InstanceId, PartitionId, Rule, Rules, TopicId, WallMs};

use crate::records::{CLUSTER_WIDE, TopicRecord, Trashed};
use crate::settings::{EffectiveSettings, SettingValue, Source, Synonym};
use crate::state::State;

/// From this `cluster.version` on topics can be undeleted and protected from deletion.
pub const UNDELETE_VERSION: u32 = 9;
/// The cluster-wide broker config that sets the grace period.
pub const UNDELETE_MS: &str = "esker.topic.undelete.ms";
/// The topic config that protects a topic from deletion.
pub const PROTECTION: &str = "esker.deletion.protection";
/// The grace period of new clusters: 24 hours.
pub(crate) const UNDELETE_MS_DEFAULT: i64 = 86_400_000;
/// Above this number of partitions the oldest deleted topics are purged early.
const TRASHED_PARTITIONS_MAX: usize = 100_000;
/// A deleted topic receives only transaction markers. Its segments close soon, so that all of it is offloaded.
const TRASHED_SEGMENT_MS: u64 = 1_000;

crate::messages! {
    /// Deletes a topic and starts its grace period. Without a grace period, or if the topic was never written, it is purged.
    pub struct TrashTopic {
        1 topic: TopicId = [bytes = "vec"],
    }

    /// Restores a deleted topic under `name`, which must be free.
    pub struct UndeleteTopic {
        1 topic: TopicId = [bytes = "vec"],
        2 name: String = [string],
    }

    /// Permanently removes a deleted topic.
    pub struct PurgeTopic {
        1 topic: TopicId = [bytes = "vec"],
        /// [`Trashed::revision`] of the deletion that the proposer saw (R56).
        2 deletion: u64 = [uint64],
    }
}

/// Why a deleted topic is purged without a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PurgeReason {
    Expired,
    TooManyPartitions,
    DiskSpace,
}

pub(crate) fn is_setting(name: &str) -> bool {
    name == UNDELETE_MS || name == PROTECTION
}

impl TopicRecord {
    /// None: the topic is not deleted.
    pub fn purge(&self) -> Option<PurgeTopic> {
        self.trashed.as_ref().map(|trashed| PurgeTopic { topic: self.id, deletion: trashed.revision })
    }
}

impl State {
    /// The topic as clients see it: None if it is deleted.
    pub fn live_topic(&self, id: TopicId) -> Option<&Arc<TopicRecord>> {
        self.topic(id).filter(|topic| topic.trashed.is_none())
    }

    pub fn is_trashed(&self, id: TopicId) -> bool {
        self.topic(id).is_some_and(|topic| topic.trashed.is_some())
    }

    /// Every topic that has partitions: [`State::topics`], then [`State::trashed_topics`].
    pub fn all_topics(&self) -> impl Iterator<Item = &Arc<TopicRecord>> {
        self.topics().chain(self.trashed_topics())
    }

    /// Whether the partition exists and clients cannot reach it under this topic name: its topic is deleted, or was undeleted
    /// under another name.
    pub fn is_hidden(&self, name: &str, partition: PartitionId) -> bool {
        let topic = self.partition(partition).and_then(|record| self.topic(record.topic));
        topic.is_some_and(|topic| topic.trashed.is_some() || topic.name != name)
    }

    /// The grace period of a topic that is deleted now, milliseconds.
    pub fn undelete_ms(&self) -> i64 {
        self.undelete_ms_set().unwrap_or_else(|| self.undelete_ms_default())
    }

    /// [`UNDELETE_MS`] for DescribeConfigs.
    pub fn describe_undelete_ms(&self) -> SettingValue {
        let synonym = |ms: i64, source| Synonym { name: UNDELETE_MS, value: ms.to_string(), source };
        let set = self.undelete_ms_set().map(|ms| synonym(ms, Source::Cluster));
        SettingValue::of(UNDELETE_MS, set, synonym(self.undelete_ms_default(), Source::Default))
    }

    fn undelete_ms_set(&self) -> Option<i64> {
        self.broker(CLUSTER_WIDE)?.defaults.undelete_ms
    }

    fn undelete_ms_default(&self) -> i64 {
        self.cluster().map_or(0, |cluster| cluster.undelete_ms_default)
    }

    /// [`State::effective`] with a choice of safety rules.
    pub fn effective_under<R: Rules>(&self, topic: &TopicRecord) -> EffectiveSettings {
        let mut settings = topic.settings.effective(self.topic_defaults(topic));
        settings.offload &= !self.is_read_only();
        if topic.trashed.is_some() && R::holds(Rule::TrashPausesRetention) {
            (settings.retention_ms, settings.retention_bytes) = (-1, -1);
            settings.segment_ms = Some(TRASHED_SEGMENT_MS);
        }
        settings
    }

    /// Whether this bookie holds a closed segment of the topic.
    pub fn has_replica_on(&self, topic: &TopicRecord, instance: InstanceId) -> bool {
        let mut records = topic.partitions.iter().filter_map(|id| self.partition(*id));
        records
            .any(|record| self.chain(record.id).any(|row| row.segment.n >= record.copies_from && row.names(instance)))
    }

    /// The deleted topics to purge now, oldest first. If `frees_disks` accepts topics that are not due, the oldest of them is
    /// included.
    pub fn due_purges(
        &self,
        now: WallMs,
        frees_disks: impl Fn(&TopicRecord) -> bool,
    ) -> Vec<(Arc<TopicRecord>, PurgeReason)> {
        let mut trashed: Vec<(&Arc<TopicRecord>, &Trashed)> =
            self.trashed_topics().filter_map(|topic| Some((topic, topic.trashed.as_ref()?))).collect();
        trashed.sort_by_key(|(_, trashed)| (trashed.at, trashed.revision));
        let kept = trashed.iter().filter(|(_, trashed)| trashed.until > now);
        let mut partitions: usize = kept.map(|(topic, _)| topic.partitions.len()).sum();
        let (mut due, mut freed) = (Vec::new(), false);
        for (topic, trashed) in trashed {
            if trashed.until <= now {
                due.push((topic.clone(), PurgeReason::Expired));
            } else if partitions > TRASHED_PARTITIONS_MAX {
                partitions -= topic.partitions.len();
                due.push((topic.clone(), PurgeReason::TooManyPartitions));
            } else if !freed && frees_disks(topic) {
                freed = true;
                due.push((topic.clone(), PurgeReason::DiskSpace));
            }
        }
        due
    }
}
