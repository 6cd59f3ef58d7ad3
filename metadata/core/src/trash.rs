//! Deleted topics in their grace period. Such a topic has no name that clients can use, but its partitions are ordinary ones:
//! they have leaders, receive transaction markers, and are offloaded and repaired. The purge removes them.

use std::sync::Arc;

use esker_types::ids::ID_INCARNATION_SHIFT;
use esker_types::{InstanceId, PartitionId, Rule, Rules, TopicId, WallMs, first_id};

use crate::deletion::PURGED_ROWS_KEPT;
use crate::feature;
use crate::records::{CLUSTER_WIDE, TopicRecord, Trashed};
use crate::settings::{EffectiveSettings, SettingValue, Source, Synonym};
use crate::state::State;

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
/// The row of a purged partition stays for at least a week.
const PURGED_ROW_MS: i64 = 7 * 86_400_000;
/// Rows that one command drops.
const FORGET_MAX: usize = 10_000;

crate::messages! {
    /// Deletes a topic and starts its grace period. Without a grace period, or if the topic was never written, it is purged.
    pub struct TrashTopic {
        1 topic: TopicId = [bytes = "vec"],
        90 principal: String = [string],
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
        90 reason: PurgeReason = [uint32],
        /// The principal that requested the purge, or else the deletion.
        91 principal: String = [string],
    }

    /// The record of a purged topic.
    pub struct Purge {
        1 name: String = [string],
        2 reason: PurgeReason = [uint32],
        3 principal: String = [string],
    }
}

crate::codes! {
    /// Why a topic is purged.
    pub enum PurgeReason {
        #[default]
        Request = 0,
        Expired = 1,
        TooManyPartitions = 2,
        DiskSpace = 3,
    }
}

impl PurgeReason {
    pub fn text(self) -> &'static str {
        match self {
            Self::Request => "a client requested it",
            Self::Expired => "its grace period has ended",
            Self::TooManyPartitions => "deleted topics hold too many partitions",
            Self::DiskSpace => "a bookie's disk has reached objects.evict-from",
        }
    }
}

impl TopicRecord {
    /// None: the topic is not deleted.
    pub fn purge(&self) -> Option<PurgeTopic> {
        self.trashed.as_ref().map(|trashed| PurgeTopic {
            topic: self.id,
            deletion: trashed.revision,
            reason: PurgeReason::Request,
            principal: trashed.principal.clone(),
        })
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
        // The source can keep records beyond its limits: in a large segment, or for a subscription or a timer.
        if topic.follows_log_start() && self.supports(feature::CHECKED_DELETION) && R::holds(Rule::MirrorHasNoRetention)
        {
            (settings.retention_ms, settings.retention_bytes) = (-1, -1);
        }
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

    /// The end of a deleted topic's grace period, which a restore or an outage extends (R74).
    pub fn purge_time(&self, trashed: &Trashed) -> WallMs {
        let wait = self.deletion_wait().filter(|wait| wait.follows(trashed.at));
        wait.map_or(trashed.until, |wait| wait.until(self.cluster_records_undelete_ms()).max(trashed.until))
    }

    /// Whether the partition existed and was purged. This stays true after its row is dropped: an incarnation assigns ids in
    /// order, so every lower id of that incarnation has existed.
    pub fn is_purged(&self, id: PartitionId) -> bool {
        let covers =
            |highest: &u64| id.0 <= *highest && id.0 >> ID_INCARNATION_SHIFT == highest >> ID_INCARNATION_SHIFT;
        let is_covered = self.cluster().is_some_and(|cluster| cluster.forgotten_partitions.iter().any(covers));
        self.deleted(id).is_some() || (is_covered && self.partition(id).is_none())
    }

    /// Purged partitions whose rows can be dropped. Those of earlier incarnations stay, because a restore can lack some of their
    /// ids.
    pub fn forgettable_partitions(&self, backed_up: u64) -> Vec<PartitionId> {
        let own_from = first_id(self.cluster().map_or(0, |cluster| cluster.incarnation));
        let mut rows: Vec<_> = self.deleted_partitions().collect();
        rows.sort_by_key(|row| row.deleted);
        rows.truncate(rows.len().saturating_sub(PURGED_ROWS_KEPT));
        let before = WallMs(self.wall().0.saturating_sub(PURGED_ROW_MS));
        let old =
            rows.into_iter().filter(|row| row.id.0 >= own_from && row.deleted <= before && row.revision <= backed_up);
        old.map(|row| row.id).take(FORGET_MAX).collect()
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
        let kept = trashed.iter().filter(|(_, trashed)| self.purge_time(trashed) > now);
        let mut partitions: usize = kept.map(|(topic, _)| topic.partitions.len()).sum();
        let (mut due, mut freed) = (Vec::new(), false);
        for (topic, trashed) in trashed {
            if self.purge_time(trashed) <= now {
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
