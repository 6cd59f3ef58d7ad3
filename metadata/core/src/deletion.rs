//! Deletion of records: one checked command raises the log start, and the records stay in storage for a grace period.
//!
//! ```text
//!  0           kept_from                       log_start
//!  [ released ][ deleted, can be undeleted    ][ visible to clients ...
//! ```
//! [`Trim`] raises `log_start`, [`UndeleteRecords`] lowers it, and [`ReleaseRecords`] raises `kept_from`.

mod commands;
mod grace;
mod history;
mod release;
mod restored;

use esker_types::Offset;

pub use self::commands::*;
pub use self::grace::{DeletionWait, GAP_MS, RECORDS_UNDELETE_MS, TrimMark};
pub use self::history::{Cause, DELETIONS_MAX, Deletion, Limits, Reason};
pub use self::restored::subtract;
use crate::records::PartitionRecord;

impl PartitionRecord {
    /// The first offset that storage keeps. Clients see `log_start`, which is at least this.
    pub fn kept_from(&self) -> Offset {
        self.kept.unwrap_or(self.log_start)
    }

    /// Permanently deletes the offsets below `to`.
    pub fn release_to(&mut self, to: Offset) {
        let kept_from = self.kept_from().max(to);
        self.log_start = self.log_start.max(kept_from);
        self.kept = (kept_from < self.log_start).then_some(kept_from);
        self.trims.retain(|mark| mark.to > kept_from);
        self.lost.retain(|range| range.to > kept_from);
    }
}
