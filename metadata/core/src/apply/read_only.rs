//! A read-only cluster adopts what its source has done in the bucket.

use std::sync::Arc;

use esker_types::first_id;

use super::Tx;
use crate::change::{Change, SegmentKey};
use crate::read_only::FollowSource;
use crate::reply::{CommandResult, Reject, Reply};

impl Tx<'_> {
    pub(super) fn follow_source(&mut self, c: &FollowSource) -> CommandResult {
        if !self.state.is_read_only() {
            return Err(Reject::precondition("only a read-only cluster follows the backups of another one"));
        }
        let record = c.applied_to(&self.partition(c.partition)?);
        // The source may delete the objects that these rows name.
        let own_from = first_id(self.cluster().incarnation);
        let inherited = self.state.chain(c.partition).take_while(|row| row.segment.n < own_from);
        let stale = inherited.filter(|row| row.segment.n <= record.folded_to() || row.end_offset <= record.log_start);
        let keys: Vec<SegmentKey> = stale.map(|row| SegmentKey { id: row.segment }).collect();
        self.put(Arc::new(record));
        keys.into_iter().for_each(|key| self.put(Change::SegmentGone(key)));
        Ok(Reply::DONE)
    }
}
