//! Changed rows: what apply produces, what watchers are sent, and what snapshots are made of.

use std::sync::Arc;

use esker_types::{BookieId, GatewayId, InstanceId, PartitionId, SegmentId, SessionId, TopicId, WallMs};

use crate::records::{
    BookieRecord, BrokerRecord, ClosedSegment, ClusterRecord, CredentialRecord, DeletedPartition, GatewayRecord,
    GroupRecord, IntentRecord, Mechanism, PartitionRecord, QuotaFor, QuotaRecord, SessionRecord, TopicRecord,
    UserRecord,
};
use crate::rights::Acl;

crate::messages! {
    /// Key of an intent.
    pub struct IntentKey {
        1 segment: SegmentId = [message, required],
        2 instance: InstanceId = [bytes = "vec"],
    }

    pub struct TopicKey { 1 id: TopicId = [bytes = "vec"] }
    pub struct PartitionKey { 1 id: PartitionId = [uint64] }
    pub struct DeletedKey { 1 id: PartitionId = [uint64] }
    pub struct SegmentKey { 1 id: SegmentId = [message, required] }
    pub struct GatewayKey { 1 id: GatewayId = [uint64] }
    pub struct BookieKey { 1 id: BookieId = [uint64] }
    pub struct SessionKey { 1 id: SessionId = [uint64] }
    pub struct GroupKey { 1 name: String = [string] }
    pub struct BrokerKey { 1 gateway: GatewayId = [uint64] }
    pub struct UserKey { 1 name: String = [string] }
    pub struct CredentialKey {
        1 user: String = [string],
        2 mechanism: Mechanism = [uint32],
    }
    pub struct AclKey { 1 acl: Arc<Acl> = [message, required] }
    pub struct QuotaKey { 1 whom: QuotaFor = [message, required] }
}

crate::union! {
    /// One row put (inserted or replaced) or removed. Replaying changes in order rebuilds the state.
    pub enum Change {
        1 Cluster(Arc<ClusterRecord>),
        2 Topic(Arc<TopicRecord>),
        3 TopicGone(TopicKey),
        4 Partition(Arc<PartitionRecord>),
        5 PartitionGone(PartitionKey),
        6 Segment(Arc<ClosedSegment>),
        7 SegmentGone(SegmentKey),
        8 Gateway(Arc<GatewayRecord>),
        9 GatewayGone(GatewayKey),
        10 Bookie(Arc<BookieRecord>),
        11 BookieGone(BookieKey),
        12 Session(Arc<SessionRecord>),
        13 SessionGone(SessionKey),
        14 Intent(Arc<IntentRecord>),
        15 IntentGone(IntentKey),
        16 Deleted(Arc<DeletedPartition>),
        90 DeletedGone(DeletedKey),
        17 Group(Arc<GroupRecord>),
        18 GroupGone(GroupKey),
        19 Broker(Arc<BrokerRecord>),
        20 BrokerGone(BrokerKey),
        21 User(Arc<UserRecord>),
        22 UserGone(UserKey),
        23 Credential(Arc<CredentialRecord>),
        24 CredentialGone(CredentialKey),
        25 Acl(Arc<Acl>),
        26 AclGone(AclKey),
        27 Quota(Arc<QuotaRecord>),
        28 QuotaGone(QuotaKey),
    }
}

impl Change {
    /// The change that removes this row. None for a removal, and for the cluster's record.
    pub(crate) fn removal(&self) -> Option<Self> {
        Some(match self {
            Self::Topic(row) => Self::TopicGone(TopicKey { id: row.id }),
            Self::Partition(row) => Self::PartitionGone(PartitionKey { id: row.id }),
            Self::Segment(row) => Self::SegmentGone(SegmentKey { id: row.segment }),
            Self::Gateway(row) => Self::GatewayGone(GatewayKey { id: row.id }),
            Self::Bookie(row) => Self::BookieGone(BookieKey { id: row.id }),
            Self::Session(row) => Self::SessionGone(SessionKey { id: row.id }),
            Self::Intent(row) => Self::IntentGone(IntentKey { segment: row.segment, instance: row.member.instance }),
            Self::Deleted(row) => Self::DeletedGone(DeletedKey { id: row.id }),
            Self::Group(row) => Self::GroupGone(GroupKey { name: row.name.clone() }),
            Self::Broker(row) => Self::BrokerGone(BrokerKey { gateway: row.gateway }),
            Self::User(row) => Self::UserGone(UserKey { name: row.name.clone() }),
            Self::Credential(row) => {
                Self::CredentialGone(CredentialKey { user: row.user.clone(), mechanism: row.mechanism })
            }
            Self::Acl(row) => Self::AclGone(AclKey { acl: row.clone() }),
            Self::Quota(row) => Self::QuotaGone(QuotaKey { whom: row.whom.clone() }),
            Self::Cluster(_)
            | Self::TopicGone(_)
            | Self::PartitionGone(_)
            | Self::SegmentGone(_)
            | Self::GatewayGone(_)
            | Self::BookieGone(_)
            | Self::SessionGone(_)
            | Self::IntentGone(_)
            | Self::DeletedGone(_)
            | Self::GroupGone(_)
            | Self::BrokerGone(_)
            | Self::UserGone(_)
            | Self::CredentialGone(_)
            | Self::AclGone(_)
            | Self::QuotaGone(_) => return None,
        })
    }
}

crate::messages! {
    /// All that one applied batch changed.
    pub struct Delta {
        /// The state's revision after it. Each delta is exactly one above the one before.
        1 revision: u64 = [uint64],
        /// The state's wall clock after it. Never falls.
        2 wall: WallMs = [int64],
        3 changes: Vec<Change> = [message, repeated],
    }
}
