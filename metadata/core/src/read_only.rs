//! A read-only cluster serves the bucket of another cluster, its source, which may still be running.
//!
//! The source deletes objects and manifest pages only after one of its backups no longer needs them (R29, R55). A read-only
//! cluster that adopts the manifests and log starts of the newest backup therefore refers to nothing that is deleted.
//!
//! ```text
//! [ inherited from the source ]( gap: a lost range )[ written to this cluster, on its bookies ...
//! ```
//! Newer segments in the source's manifest fall into the gap and stay invisible. In a compacted topic they become visible,
//! because they can have replaced older records.

use std::sync::Arc;

use esker_types::{Offset, PartitionId, WallMs};

use crate::change::Change;
use crate::command::Command;
use crate::feature;
use crate::records::{ClusterRecord, LostRange, PartitionRecord, ReadOnly, RootPlace};
use crate::restore::Bump;
use crate::state::State;

crate::messages! {
    /// The state of a partition in a newer backup of the source.
    pub struct FollowSource {
        1 partition: PartitionId = [uint64],
        /// `Offset::MAX`: the source has purged the topic.
        2 log_start: Offset = [int64],
        3 root: Option<RootPlace> = [message, optional],
        4 lost: Vec<LostRange> = [message, repeated],
        5 compacted: bool = [bool],
    }
}

impl State {
    pub fn is_read_only(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.read_only.is_some())
    }

    /// Marks a restored state as read-only. The version rises too: an older release would ignore the mark.
    pub fn into_read_only(self, follows: Option<u8>) -> Self {
        let mark = |row| match row {
            Change::Cluster(cluster) => Change::Cluster(Arc::new(ClusterRecord {
                version: cluster.version.max(feature::READ_ONLY),
                read_only: Some(ReadOnly { follows }),
                ..ClusterRecord::clone(&cluster)
            })),
            other => other,
        };
        Self::from_rows(0, WallMs(0), self.rows().map(mark))
    }

    /// The commands that bring this read-only cluster in line with a backup of its source.
    pub fn follow(&self, source: &Self) -> Vec<Command> {
        let command = |own: &Arc<PartitionRecord>| {
            let command = match source.partition(own.id).filter(|record| record.topic == own.topic) {
                Some(record) => FollowSource {
                    partition: own.id,
                    log_start: record.log_start,
                    root: record.root.clone(),
                    lost: record.lost.clone(),
                    compacted: source.topic(record.topic)?.settings.compaction().is_some(),
                },
                None => {
                    let is_purged =
                        source.deleted(own.id).map_or(source.is_purged(own.id), |row| row.topic == own.topic);
                    if !is_purged {
                        return None;
                    }
                    let (partition, lost) = (own.id, Vec::new());
                    FollowSource { partition, log_start: Offset::MAX, root: None, lost, compacted: false }
                }
            };
            (command.applied_to(own) != **own).then(|| command.into())
        };
        self.partitions().filter_map(command).collect()
    }
}

impl FollowSource {
    pub(crate) fn applied_to(&self, own: &PartitionRecord) -> PartitionRecord {
        let mut record = own.clone();
        let own_from = Bump::life_began(own.next_offset);
        // Without a gap, retention has removed all inherited records.
        let Some(gap) = record.lost.iter_mut().find(|lost| lost.to == own_from) else { return record };
        // After a force-close the source's offsets can overlap those of this cluster.
        let is_newer = |root: &&RootPlace| root.ver > own.root_ver() && root.end_offset < own_from;
        if let Some(root) = self.root.as_ref().filter(is_newer) {
            if self.compacted {
                gap.from = gap.from.max(root.end_offset);
            }
            record.root = Some(root.clone());
        }
        let inherited_to = gap.from;
        if self.log_start == Offset::MAX {
            record.root = None;
        }
        let log_start = own.log_start.max(self.log_start.min(inherited_to));
        let declared = self.lost.iter().filter(|lost| lost.from < inherited_to);
        let declared = declared.map(|lost| LostRange { from: lost.from, to: lost.to.min(inherited_to) });
        let lost = record.lost.iter().cloned().chain(declared).filter(|lost| lost.to > log_start);
        record.lost = crate::apply::merged_all(lost);
        record.release_to(log_start);
        record
    }
}
