//! Deleting, undeleting and releasing records.

use std::ops::Range;
use std::sync::Arc;

use esker_types::{ErrorCode, Offset, PartitionId, Rule, Rules, WallMs};

use super::Tx;
use super::ownership::next_epoch;
use crate::command::{Command, DeleteBegin};
use crate::deletion::{
    AcknowledgeDeletions, BeginCompaction, Cause, Deletion, DeletionWait, GAP_MS, Limits, Reason, ReleaseRecords, Trim,
    UndeleteRecords,
};
use crate::feature;
use crate::records::{ClusterRecord, PartitionRecord, TopicRecord, TopicSettings};
use crate::reply::{CommandResult, Reject, Reply};

/// Trims within this time after a limit was lowered are attributed to that change.
const LOWERED_RECENTLY_MS: i64 = 3_600_000;

impl Tx<'_> {
    pub(super) fn trim<R: Rules>(&mut self, c: &Trim) -> CommandResult {
        self.since(feature::CHECKED_DELETION, "recorded deletions need")?;
        let mut partition = self.partition_at(c.partition, c.epoch)?;
        let (cause, now) = (c.reason.cause, self.state.wall());
        if c.to <= partition.log_start && cause != Cause::Purge {
            return Ok(Reply::DONE);
        }
        let topic = self.topic_of(&partition)?;
        check_end(&partition, c.to)?;
        if R::holds(Rule::TrimChecksTopic) {
            self.check_trim(&topic, &partition, &c.reason)?;
        }
        let from = if cause == Cause::Purge { partition.kept_from() } else { partition.log_start };
        partition.record(Deletion::new(from..c.to, c.reason.clone(), now));
        if cause == Cause::Retention {
            self.warn_of_large_trim(&topic, &mut partition, c.high_watermark);
        }
        let grace_ms = self.state.records_undelete_ms(&topic).unwrap_or(0);
        if cause == Cause::Purge || (cause == Cause::Request && grace_ms == 0) {
            partition.release_to(c.to);
            partition.purged = now;
        } else if self.state.grace_ends::<R>(&partition, now) > now
            && (c.has_bucket || self.has_used_bucket(&partition))
        {
            partition.trim_to(c.to, now, grace_ms);
        } else {
            partition.release_to(c.to);
        }
        self.put(Arc::new(partition));
        if cause == Cause::Purge {
            self.request_backup(topic);
        }
        Ok(Reply::DONE)
    }

    /// The trim of versions before 11.
    pub(super) fn delete_begin(&mut self, c: &DeleteBegin) -> CommandResult {
        let mut partition = self.partition_at(c.partition, c.epoch)?;
        if c.log_start > partition.log_start {
            check_end(&partition, c.log_start)?;
            partition.release_to(c.log_start);
            self.put(Arc::new(partition));
        }
        Ok(Reply::DONE)
    }

    fn check_trim(&self, topic: &TopicRecord, partition: &PartitionRecord, reason: &Reason) -> Result<(), Reject> {
        let why = match reason.cause {
            Cause::Retention if reason.limits != Some(Limits::of(&self.state.effective(topic))) => {
                "its retention has changed"
            }
            Cause::Mirror if partition.is_archive() => "it is an archive",
            Cause::Mirror if partition.mirror.is_none() => "it is not a mirror",
            _ => return Ok(()),
        };
        Err(Reject::precondition(format!("cannot delete records of topic {:?}: {why}", topic.name)))
    }

    /// A leader that was started without `objects.url` by mistake must not make a deletion final.
    fn has_used_bucket(&self, partition: &PartitionRecord) -> bool {
        partition.kept.is_some() || self.cluster().claim.is_some()
    }

    /// Marks the newest entry when a lowered limit has removed more than half of the partition.
    fn warn_of_large_trim(&self, topic: &TopicRecord, partition: &mut PartitionRecord, end: Offset) {
        let lowered = topic.settings.retention_lowered.max(self.cluster().retention_lowered);
        let recently = lowered.filter(|at| self.state.wall().0.saturating_sub(at.0) <= LOWERED_RECENTLY_MS);
        let (Some(lowered), Some(mut entry)) = (recently, partition.deletions.last().cloned()) else { return };
        let exceeds_half = |to: Offset| partition.count(entry.from..to) > partition.count(to..end);
        if entry.first >= lowered && exceeds_half(entry.to) && !exceeds_half(partition.log_start) {
            entry.unacknowledged = true;
            partition.record(entry);
        }
    }

    pub(super) fn release_records<R: Rules>(&mut self, c: &ReleaseRecords) -> CommandResult {
        self.since(feature::CHECKED_DELETION, "a grace period for deleted records needs")?;
        let (mut partition, now) = (self.partition_at(c.partition, c.epoch)?, self.state.wall());
        let due = self.state.releasable_to::<R>(&partition, now);
        let to = c.to.min(if c.for_space || !R::holds(Rule::ReleaseAfterGrace) { partition.log_start } else { due });
        if to > partition.kept_from() {
            if c.for_space {
                partition.record(Deletion::new(due..to, Cause::DiskSpace, now));
                partition.purged = now;
            }
            partition.release_to(to);
            self.put(Arc::new(partition));
        }
        Ok(Reply::DONE)
    }

    pub(super) fn undelete_records<R: Rules>(&mut self, c: &UndeleteRecords) -> CommandResult {
        self.since(feature::CHECKED_DELETION, "undeleting records needs")?;
        let (topic, mut changed) = (self.topic(c.topic)?, Vec::new());
        for start in &c.starts {
            let mut partition = self.partition(start.partition)?;
            if partition.topic != c.topic {
                return Err(Reject::precondition(format!("partition {} is of another topic", partition.id)));
            }
            if start.log_start < partition.kept_from() {
                let (name, index, kept_from) = (&topic.name, partition.index, partition.kept_from());
                let reason = format!(
                    "the records of {name}/{index} before offset {kept_from} are permanently deleted: undelete from there"
                );
                return Err(Reject::precondition(reason));
            }
            if start.log_start >= partition.log_start {
                continue;
            }
            if R::holds(Rule::UndeleteRaisesEpoch) {
                partition.epoch = next_epoch(&partition)?;
            }
            partition.deletions.iter_mut().for_each(|entry| entry.unacknowledged = entry.is_new_loss());
            let reason = Reason::by(Cause::Undelete, &c.principal);
            partition.record(Deletion::new(start.log_start..partition.log_start, reason, self.state.wall()));
            partition.undelete_from(start.log_start);
            changed.push(partition);
        }
        changed.into_iter().for_each(|partition| self.put(Arc::new(partition)));
        self.request_backup(Arc::new(topic));
        Ok(Reply::DONE)
    }

    pub(super) fn begin_compaction(&mut self, c: &BeginCompaction) -> CommandResult {
        self.since(feature::CHECKED_DELETION, "recorded deletions need")?;
        let mut partition = self.partition_at(c.partition, c.epoch)?;
        let topic = self.topic_of(&partition)?;
        if topic.settings.compaction().is_none() {
            return Err(Reject::precondition(format!("topic {:?} is not compacted", topic.name)));
        }
        partition.record(Deletion::new(0..c.to, Cause::Compaction, self.state.wall()));
        self.put(Arc::new(partition));
        Ok(Reply::DONE)
    }

    pub(super) fn acknowledge_deletions(&mut self, c: &AcknowledgeDeletions) -> CommandResult {
        self.since(feature::CHECKED_DELETION, "recorded deletions need")?;
        let topic = self.topic(c.topic)?;
        for id in &topic.partitions {
            let mut partition = self.partition(*id)?;
            if partition.deletions.iter().any(|entry| entry.unacknowledged) {
                partition.deletions.iter_mut().for_each(|entry| entry.unacknowledged = false);
                self.put(Arc::new(partition));
            }
        }
        self.request_backup(Arc::new(topic));
        Ok(Reply::DONE)
    }

    /// Records offsets that an operator has declared lost.
    pub(super) fn record_loss(&self, partition: &mut PartitionRecord, offsets: Range<Offset>, principal: &str) {
        if self.state.records_deletions() {
            let unacknowledged = offsets.end > partition.log_start;
            partition.record(Deletion {
                unacknowledged,
                ..Deletion::new(offsets, Reason::by(Cause::Lost, principal), self.state.wall())
            });
        }
    }

    /// Notes the time of a config change that deletes records of a written topic.
    pub(super) fn note_destructive_configs(&self, topic: &TopicRecord, new: &mut TopicSettings) {
        if !self.state.records_deletions() || !self.was_written(topic) {
            return;
        }
        let limits = |settings: &TopicSettings| Limits::of(&settings.effective(self.state.topic_defaults(topic)));
        if limits(new).is_lower_than(limits(&topic.settings)) {
            new.retention_lowered = Some(self.state.wall());
        }
        if new.compaction().is_some() && topic.settings.compaction().is_none() {
            new.compacted_since = Some(self.state.wall());
        }
    }

    pub(super) fn was_written(&self, topic: &TopicRecord) -> bool {
        let mut partitions = topic.partitions.iter().filter_map(|id| self.state.partition(*id));
        partitions.any(|record| record.open.is_some() || record.next_offset > 0)
    }

    /// Starts or extends the wait of R74, before the commands of a batch. `previous` is the time of the last batch.
    pub(super) fn note_gap(&mut self, previous: WallMs, commands: &[Command]) {
        let (now, wait) = (self.state.wall(), self.state.deletion_wait());
        let gap = now.0.saturating_sub(previous.0);
        let is_due = gap > GAP_MS || wait.is_some_and(|wait| wait.started.is_none());
        // A repeated piece of a restore is recognised by the hash of the rows.
        if !is_due || !self.state.records_deletions() || commands.iter().any(|c| matches!(c, Command::Restore(_))) {
            return;
        }
        let running =
            wait.and_then(|wait| wait.started).filter(|_| self.state.deletions_wait_until(previous).is_some());
        let started = Some(running.map_or(now, |started| WallMs(started.0.saturating_add(gap))));
        let cluster = ClusterRecord::clone(&self.cluster());
        let wait = DeletionWait { started, next_partition: PartitionId(cluster.next_partition) };
        self.put(Arc::new(ClusterRecord { deletion_wait: Some(wait), ..cluster }));
    }

    fn topic_of(&self, partition: &PartitionRecord) -> Result<Arc<TopicRecord>, Reject> {
        let deleted =
            || Reject::new(ErrorCode::TopicDeleted, format!("the topic of partition {} is deleted", partition.id));
        self.state.live_topic(partition.topic).cloned().ok_or_else(deleted)
    }

    /// A change of a topic's row causes a metadata backup. A restore cannot tell a purge or an undelete from the objects.
    fn request_backup(&mut self, topic: Arc<TopicRecord>) {
        self.put(topic);
    }
}

/// Only the leader knows how far an open segment reaches.
fn check_end(partition: &PartitionRecord, to: Offset) -> Result<(), Reject> {
    if partition.open.is_some() || to <= partition.next_offset {
        return Ok(());
    }
    let reason = format!("partition {} ends at {}, before {to}", partition.id, partition.next_offset);
    Err(Reject::new(ErrorCode::OffsetOutOfRange, reason))
}
