//! What stands in a copy of committed offsets: record batches, with one record for each group.

use esker_gateway_core::groups::Fetched;
use esker_types::PartitionId;

/// The value of a record. Its fields are on disk: never renumber one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CopiedGroup {
    #[prost(string, tag = "1")]
    group: String,
    #[prost(message, repeated, tag = "2")]
    offsets: Vec<CopiedOffset>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct CopiedOffset {
    #[prost(string, tag = "1")]
    topic: String,
    #[prost(int32, tag = "2")]
    partition: i32,
    #[prost(int64, tag = "3")]
    offset: i64,
    #[prost(int32, tag = "4")]
    leader_epoch: i32,
    #[prost(string, tag = "5")]
    metadata: String,
    /// Of which partition it is, whatever has the name by the time the copy is read. 0: made when topics were known by name
    /// alone.
    #[prost(uint64, tag = "6")]
    partition_id: u64,
}

impl CopiedGroup {
    pub fn new(group: String, offsets: Vec<Fetched>) -> Self {
        let copied = |Fetched { topic, partition, offset, leader_epoch, metadata, id, .. }| CopiedOffset {
            topic,
            partition,
            offset,
            leader_epoch,
            metadata,
            partition_id: id.0,
        };
        Self { group, offsets: offsets.into_iter().map(copied).collect() }
    }

    /// With the group's name.
    pub fn offsets(self) -> (String, Vec<Fetched>) {
        let found = |CopiedOffset { topic, partition, offset, leader_epoch, metadata, partition_id }| Fetched {
            topic,
            partition,
            offset,
            leader_epoch,
            metadata,
            id: PartitionId(partition_id),
            unstable: false,
        };
        (self.group, self.offsets.into_iter().map(found).collect())
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn copies_of_builds_that_knew_topics_by_name_alone_are_read() {
        let at = |id| Fetched {
            topic: "t".to_owned(),
            partition: 3,
            offset: 5,
            leader_epoch: 2,
            metadata: "x".to_owned(),
            id: PartitionId(id),
            unstable: false,
        };
        let named = b"\x0a\x01g\x12\x0c\x0a\x01t\x10\x03\x18\x05\x20\x02\x2a\x01x";
        let read = CopiedGroup::decode(&named[..]).expect("it parses");
        assert_eq!(read.offsets(), ("g".to_owned(), vec![at(0)]));
        let known = b"\x0a\x01g\x12\x0f\x0a\x01t\x10\x03\x18\x05\x20\x02\x2a\x01x\x30\xac\x02";
        assert_eq!(CopiedGroup::new("g".to_owned(), vec![at(300)]).encode_to_vec(), known);
    }
}
