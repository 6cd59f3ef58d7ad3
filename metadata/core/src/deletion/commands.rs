//! The commands that delete, undelete and release records.

use esker_types::{Epoch, Offset, PartitionId, TopicId};

use super::{Limits, Reason};
use crate::command::{Command, DeleteBegin};
use crate::feature;
use crate::state::State;

/// Purged partitions that keep their row, however old they are.
pub const PURGED_ROWS_KEPT: usize = 1_000;

crate::messages! {
    /// Raises the log start (R70).
    pub struct Trim {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 to: Offset = [int64],
        4 reason: Reason = [message, required],
        5 high_watermark: Offset = [int64],
        /// The leader has a bucket in which the records can spend their grace period.
        6 has_bucket: bool = [bool],
    }

    /// Ends the grace period of the deleted offsets below `to`, as far as it is over (R71).
    pub struct ReleaseRecords {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 to: Offset = [int64],
        /// A disk needs the space: the grace period ends early (R73).
        4 for_space: bool = [bool],
    }

    /// Lowers the log start of all these partitions, or of none, and raises their epochs (R72).
    pub struct UndeleteRecords {
        1 topic: TopicId = [bytes = "vec"],
        2 starts: Vec<NewStart> = [message, repeated],
        3 principal: String = [string],
    }

    pub struct NewStart {
        1 partition: PartitionId = [uint64],
        2 log_start: Offset = [int64],
    }

    /// Precedes each rewrite of offsets below `to`. It is rejected unless the topic is still compacted.
    pub struct BeginCompaction {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 to: Offset = [int64],
    }

    /// An operator has seen the topic's losses and warnings.
    pub struct AcknowledgeDeletions {
        1 topic: TopicId = [bytes = "vec"],
    }

    /// Drops old rows of purged partitions: see [`State::is_purged`].
    pub struct ForgetPurged {
        /// Revision of the newest metadata backup (R55).
        1 backed_up: u64 = [uint64],
    }

    /// Advances the clock of an idle cluster, so that idle time is not taken for an outage (R74).
    pub struct AdvanceClock {}
}

impl State {
    pub fn records_deletions(&self) -> bool {
        self.supports(feature::CHECKED_DELETION)
    }

    /// The form of a trim that this cluster's version accepts. None: it fails the checks that older voters do not make.
    pub fn trim_command(&self, trim: Trim) -> Option<Command> {
        if self.records_deletions() {
            return Some(trim.into());
        }
        let topic = self.topic(self.partition(trim.partition)?.topic)?;
        let is_current = trim.reason.limits.is_none_or(|limits| limits == Limits::of(&self.effective(topic)));
        is_current.then(|| DeleteBegin { partition: trim.partition, epoch: trim.epoch, log_start: trim.to }.into())
    }
}
