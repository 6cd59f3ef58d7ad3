//! Long lists a piece at a time, for those who show them.

use esker_types::opcode::client as op;
use esker_wire::native::{ListSegments, ListedSegments, SegmentCursor};

use crate::admin::Admin;
use crate::call::Call;
use crate::error::Error;

impl Admin {
    /// Returns one page of a partition's segments, about 2,000, from number `n` on. `next` is set if there are more.
    pub async fn segments_from(&self, topic: &str, partition: u32, n: u64) -> Result<ListedSegments, Error> {
        let from = Some(SegmentCursor { partition, n });
        let request = ListSegments { topic: topic.to_owned(), partition: Some(partition), from };
        self.any(Call::new("list segments", op::CALL_LIST_SEGMENTS, &request)).await
    }
}
