//! Requests about consumer groups. A group's coordinator is the leader of one partition of [`GROUP_TOPIC`]. Other
//! gateways redirect the client to it, as for any partition.

/// The internal topic that holds the state of groups. It is created when a client first looks up a coordinator.
pub const GROUP_TOPIC: &str = "__consumer_offsets";

/// The partition of [`GROUP_TOPIC`] that a group belongs to, as Kafka computes it: Java's `String.hashCode`, its sign bit
/// cleared, modulo the partition count.
///
/// # Panics
/// If there are no partitions.
pub fn coordinating_partition(group: &str, partitions: u32) -> u32 {
    let hash = group.encode_utf16().fold(0u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(u32::from(unit)));
    (hash & 0x7fff_ffff) % partitions
}

/// `CALL_LIST_GROUPS`: the groups of one partition of [`GROUP_TOPIC`]. Only its leader serves it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListGroups {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// Only groups after this one, by name; empty = from the first.
    #[prost(string, tag = "2")]
    pub after: String,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListedGroups {
    /// In the order of names.
    #[prost(message, repeated, tag = "1")]
    pub groups: Vec<GroupInfo>,
    /// Request another page.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupInfo {
    #[prost(string, tag = "1")]
    pub name: String,
    /// As Kafka calls it: `Empty`, `Stable`, `PreparingRebalance`, `Assigning`, ...
    #[prost(string, tag = "2")]
    pub state: String,
    /// `classic`, `consumer` or `share`: which group protocol its members speak.
    #[prost(string, tag = "3")]
    pub kind: String,
    /// What the members are, `consumer` for consumers; empty for a group that only has offsets.
    #[prost(string, tag = "4")]
    pub protocol_type: String,
    /// In lists: how many members it has. None from gateways of older versions.
    #[prost(uint32, optional, tag = "5")]
    pub members: Option<u32>,
    /// In lists: the lag of all its partitions, in records. None: nothing is committed, or not measured yet.
    #[prost(uint64, optional, tag = "6")]
    pub lag_records: Option<u64>,
    /// The age of the oldest of those records.
    #[prost(uint64, optional, tag = "7")]
    pub lag_seconds: Option<u64>,
}

/// `CALL_DESCRIBE_GROUP`. Only the coordinator serves it. The response lists members, then offsets, in pages.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DescribeGroup {
    #[prost(string, tag = "1")]
    pub group: String,
    /// Only members after this one, by id; empty = from the first.
    #[prost(string, tag = "2")]
    pub after_member: String,
    /// Only offsets after this one, by topic and partition; absent = from the first.
    #[prost(message, optional, tag = "3")]
    pub after_offset: Option<GroupPartition>,
}

/// `CALL_DESCRIBE_GROUP` with all its fields. The first three are those of [`DescribeGroup`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct DescribeGroupRequest {
    #[prost(string, tag = "1")]
    pub group: String,
    #[prost(string, tag = "2")]
    pub after_member: String,
    #[prost(message, optional, tag = "3")]
    pub after_offset: Option<GroupPartition>,
    /// The request fails with `UnstableOffset` while an open transaction holds an offset of one of these partitions. Older gateways
    /// ignore this field.
    #[prost(message, repeated, tag = "4")]
    pub stable: Vec<GroupPartition>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupPartition {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(int32, tag = "2")]
    pub partition: i32,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DescribedGroup {
    #[prost(message, optional, tag = "1")]
    pub group: Option<GroupInfo>,
    /// The assignor that the members chose, or the coordinator's. Empty if there is none yet.
    #[prost(string, tag = "2")]
    pub assignor: String,
    #[prost(message, repeated, tag = "3")]
    pub members: Vec<GroupMember>,
    #[prost(message, repeated, tag = "4")]
    pub offsets: Vec<CommittedOffset>,
    /// Request another page, after the last member and the last offset of this one.
    #[prost(bool, tag = "5")]
    pub more: bool,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupMember {
    #[prost(string, tag = "1")]
    pub id: String,
    /// The name of a static member.
    #[prost(string, optional, tag = "2")]
    pub instance: Option<String>,
    #[prost(string, tag = "3")]
    pub client_id: String,
    #[prost(string, tag = "4")]
    pub host: String,
    /// Empty also if the members assign in a form of their own. Ends after [`ASSIGNED_MAX`] partitions.
    #[prost(message, repeated, tag = "5")]
    pub assigned: Vec<AssignedTopic>,
    /// How many partitions it holds, whether or not all of them are listed.
    #[prost(uint32, tag = "6")]
    pub assigned_count: u32,
}

/// The most partitions of one member in a response, which must fit a frame.
pub const ASSIGNED_MAX: usize = 20_000;

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AssignedTopic {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(int32, repeated, tag = "2")]
    pub partitions: Vec<i32>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CommittedOffset {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// The committed offset: that of the next record to consume.
    #[prost(int64, tag = "3")]
    pub offset: i64,
    /// -1 = not known.
    #[prost(int32, tag = "4")]
    pub leader_epoch: i32,
    #[prost(string, tag = "5")]
    pub metadata: String,
}

/// `CALL_RESET_OFFSETS`: sets a group's offsets atomically, and creates the group if necessary. Only the coordinator
/// serves it, and only while the group has no members. The response is [`super::Done`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResetOffsets {
    #[prost(string, tag = "1")]
    pub group: String,
    #[prost(message, repeated, tag = "2")]
    pub offsets: Vec<CommittedOffset>,
}

/// `CALL_DELETE_GROUP`: deletes a group that has no members, with its committed offsets. Only the coordinator responds, with
/// [`super::Done`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct DeleteGroup {
    #[prost(string, tag = "1")]
    pub group: String,
}

impl DeleteGroup {
    pub fn new(group: impl Into<String>) -> Self {
        Self { group: group.into() }
    }
}

/// `CALL_GROUP_BEAT`: the heartbeat of the consumer protocol (KIP-848), which also joins and leaves. It holds the
/// member's whole state, so a lost response is harmless. Only the coordinator serves it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupBeat {
    #[prost(string, tag = "1")]
    pub group: String,
    /// Chosen by the member and never reused, for example 32 random hexadecimal digits.
    #[prost(string, tag = "2")]
    pub member: String,
    /// From the last response; 0 = join, -1 = leave.
    #[prost(int32, tag = "3")]
    pub epoch: i32,
    #[prost(string, repeated, tag = "4")]
    pub topics: Vec<String>,
    /// The partitions that it consumes. A partition is reassigned only after its member has released it.
    #[prost(message, repeated, tag = "5")]
    pub held: Vec<AssignedTopic>,
    /// The rebalance timeout: the time to release partitions, in milliseconds.
    #[prost(uint32, tag = "6")]
    pub rebalance_ms: u32,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupBeaten {
    #[prost(int32, tag = "1")]
    pub epoch: i32,
    /// When the next one is due, in milliseconds.
    #[prost(uint32, tag = "2")]
    pub next_ms: u32,
    /// All that the member may read now.
    #[prost(message, repeated, tag = "3")]
    pub assigned: Vec<AssignedTopic>,
}

/// `CALL_COMMIT_OFFSETS`. Only the coordinator serves it, with [`super::Done`]. It requires the member's current epoch,
/// so a member that was removed cannot overwrite newer offsets.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CommitOffsets {
    #[prost(string, tag = "1")]
    pub group: String,
    #[prost(string, tag = "2")]
    pub member: String,
    #[prost(int32, tag = "3")]
    pub epoch: i32,
    #[prost(message, repeated, tag = "4")]
    pub offsets: Vec<CommittedOffset>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_hash_as_in_java() {
        // "hello".hashCode() == 99162322, "polygenelubricants".hashCode() == Integer.MIN_VALUE.
        assert_eq!(coordinating_partition("hello", 50), 99_162_322 % 50);
        assert_eq!(coordinating_partition("polygenelubricants", 50), 0);
        assert_eq!(coordinating_partition("", 50), 0);
        // A character outside the basic plane counts as its two surrogates: 0xd83d * 31 + 0xde00.
        assert_eq!(coordinating_partition("\u{1f600}", 1 << 30), 0xd83d * 31 + 0xde00);
    }
}
