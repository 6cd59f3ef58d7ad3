//! Offsets whose objects are missing or corrupt. A gateway of an older version returns `UnknownOpcode`.

use std::ops::Range;

use esker_types::Offset;
use esker_types::opcode::client as op;
use esker_wire::native::{DeclareLost, DeclaredLost, PartitionName, UnreadableRange};

use crate::admin::Admin;
use crate::call::Call;
use crate::error::Error;

impl Admin {
    /// Has the leader read all objects of these offsets from the bucket, and returns the ranges that are unreadable.
    pub async fn find_unreadable(
        &self,
        topic: &str,
        partition: u32,
        offsets: Range<Offset>,
    ) -> Result<Vec<UnreadableRange>, Error> {
        self.check_objects(topic, partition, offsets, false).await
    }

    /// Like [`Admin::find_unreadable`], and declares the unreadable ranges lost, so that consumers read past them. This cannot
    /// be undone.
    pub async fn declare_lost(
        &self,
        topic: &str,
        partition: u32,
        offsets: Range<Offset>,
    ) -> Result<Vec<UnreadableRange>, Error> {
        self.check_objects(topic, partition, offsets, true).await
    }

    async fn check_objects(
        &self,
        topic: &str,
        partition: u32,
        mut offsets: Range<Offset>,
        accept_data_loss: bool,
    ) -> Result<Vec<UnreadableRange>, Error> {
        let name = PartitionName { topic: topic.to_owned(), topic_id: Vec::new(), partition };
        let mut ranges = Vec::new();
        loop {
            let request = DeclareLost::new(name.clone(), offsets.clone(), accept_data_loss);
            let call = Call::new("check objects", op::CALL_DECLARE_LOST, &request);
            let call = if accept_data_loss { call.once() } else { call };
            let response: DeclaredLost = self.client.cluster.call_owner(topic, partition, call).await?;
            ranges.extend(response.ranges);
            match response.next {
                Some(next) => offsets.start = next,
                None => return Ok(ranges),
            }
        }
    }
}
