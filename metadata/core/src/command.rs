//! What may be asked of the state machine. Each command checks its precondition when it is applied, never before.
//!
//! A time-out on any of them means *unknown*: propose the same again, or decide by a linearizable read.

mod batch;
mod name;

use std::sync::Arc;

use esker_types::{
    BookieId, BootId, ClusterId, EntryId, Epoch, GatewayId, InstanceId, Member, Offset, PartitionId, Quorum, SegmentId,
    SessionId, TopicId,
};

pub use self::batch::CommandBatch;
use crate::bucket::{BeginTenure, NoteBucketAhead, StoreClaim};
use crate::change::Change;
use crate::queues::{CreateSubscription, DeleteSubscription, ResetSubscription};
use crate::read_only::FollowSource;
use crate::records::{
    Cleaned, CredentialRecord, GatewayAddresses, Mechanism, NodeRef, ObjectPlace, QuotaFor, QuotaKind, Rate, RootPlace,
    Secret,
};
use crate::rights::{Acl, AclFilter};
use crate::trash::{PurgeTopic, TrashTopic, UndeleteTopic};

/// Commands that may travel as one raft entry.
pub const COMMANDS_MAX: usize = 1_000;
/// Version of the command encoding that this build writes, and the newest that it reads.
pub const COMMAND_VERSION: u32 = 1;

crate::messages! {
    /// The birth of the cluster. Again with the same id: accepted, changes nothing.
    pub struct InitCluster {
        1 id: ClusterId = [bytes = "vec"],
        /// Default quorums of topics: 1/1 with one bookie, else 3/2.
        2 quorum: Quorum = [message, required],
        3 auto_create_topics: bool = [bool],
        /// 1..=10,000.
        4 default_partitions: u32 = [uint32],
        /// `cluster.version` to be born at; 0 from releases that named none, which means 2. Not whatever the voter knows: an
        /// old log is applied anew by later releases, and must come to the same end.
        5 version: u32 = [uint32],
    }

    /// Lets newer formats be written. Requires every registered node to know `version`.
    pub struct FinalizeVersion {
        1 version: u32 = [uint32],
    }

    /// One topic setting by Kafka's name. None takes the setting back to its default.
    pub struct Setting {
        1 name: String = [string],
        2 value: Option<String> = [string, optional],
    }

    pub struct CreateTopic {
        /// Random, made by the proposer: a second try with the same id and name is answered like the first.
        1 id: TopicId = [bytes = "vec"],
        2 name: String = [string],
        /// 0 = the cluster's default.
        3 partitions: u32 = [uint32],
        /// Write quorum; None = the cluster's default.
        4 replication: Option<u32> = [uint32, optional],
        5 settings: Vec<Setting> = [message, repeated],
        /// Set by Esker itself only; requires a name that begins with `__`.
        6 internal: bool = [bool],
        /// Check everything, change nothing.
        7 validate_only: bool = [bool],
    }

    pub struct AlterTopic {
        1 topic: TopicId = [bytes = "vec"],
        2 settings: Vec<Setting> = [message, repeated],
        3 validate_only: bool = [bool],
    }

    /// Changes the settings of a consumer group.
    pub struct AlterGroup {
        1 name: String = [string],
        2 settings: Vec<Setting> = [message, repeated],
        3 validate_only: bool = [bool],
    }

    /// Changes the settings of one gateway, or of all.
    pub struct AlterBroker {
        /// [`CLUSTER_WIDE`](crate::CLUSTER_WIDE): of all.
        1 gateway: GatewayId = [uint64],
        2 settings: Vec<Setting> = [message, repeated],
        3 validate_only: bool = [bool],
    }

    /// Who asks for a change of users or rules. It is judged once more where it is applied: a gateway that has not yet heard that
    /// somebody lost a right can't use it. None: whoever reaches the gateway may do everything.
    pub struct Asker {
        /// As rules name it.
        1 name: String = [string],
        2 host: String = [string],
    }

    /// Again: accepted, changes nothing.
    pub struct CreateAcl {
        1 by: Option<Asker> = [message, optional],
        2 acl: Acl = [message, required],
    }

    /// Deletes all rules that the filter means when it is applied, and answers with them.
    pub struct DeleteAcls {
        1 by: Option<Asker> = [message, optional],
        2 filter: AclFilter = [message, required],
    }

    /// Makes a user, or changes one. A user of which nothing is left is gone.
    pub struct AlterUser {
        1 by: Option<Asker> = [message, optional],
        2 name: String = [string],
        3 admin: Option<bool> = [bool, optional],
        4 disabled: Option<bool> = [bool, optional],
        /// New ones, or those in place of old ones.
        5 credentials: Vec<CredentialRecord> = [message, repeated],
        /// Must be there.
        6 without: Vec<Mechanism> = [uint32, repeated],
        /// Whoever is logged in as the user is out.
        7 log_out: bool = [bool],
        /// Removes the user. From `cluster.version` 8 on a tombstone remains.
        8 delete: bool = [bool],
        /// Random, kept from the first such command: what unknown users seem to have is made of it, by every gateway alike.
        9 decoy: Secret = [bytes = "vec"],
        /// Empty: none any more.
        10 tenant: Option<String> = [string, optional],
        /// In place of those it had.
        11 groups: Option<Groups> = [message, optional],
    }

    pub struct Groups {
        1 names: Vec<String> = [string, repeated],
    }

    /// None: not bounded any more.
    pub struct QuotaValue {
        1 kind: QuotaKind = [uint32],
        2 rate: Option<Rate> = [double, optional],
    }

    pub struct AlterQuota {
        1 by: Option<Asker> = [message, optional],
        2 whom: QuotaFor = [message, required],
        3 values: Vec<QuotaValue> = [message, repeated],
        4 validate_only: bool = [bool],
    }

    /// Raises the number of partitions. A count that is there already is answered like a first success.
    pub struct AddPartitions {
        1 topic: TopicId = [bytes = "vec"],
        /// New total.
        2 total: u32 = [uint32],
        3 validate_only: bool = [bool],
    }

    pub struct DeleteTopic {
        1 topic: TopicId = [bytes = "vec"],
    }

    /// Maps the name to an id and opens a session. Refused while another boot's session of that name lives.
    pub struct RegisterGateway {
        1 name: String = [string],
        2 boot: BootId = [bytes = "vec"],
        3 addresses: GatewayAddresses = [message, required],
        4 zone: String = [string],
        5 version: u32 = [uint32],
    }

    /// Maps the name to an id, claims the instance for this boot and opens a session. The newest boot of an instance
    /// wins; a running process learns that it lost from its number, which is no longer the record's.
    pub struct RegisterBookie {
        1 name: String = [string],
        2 instance: InstanceId = [bytes = "vec"],
        3 boot: BootId = [bytes = "vec"],
        /// The record's `boot_no` as read just before; 0 for an instance that was never registered.
        4 expect_boot_no: u64 = [uint64],
        5 durable_lsn: u64 = [uint64],
        6 address: String = [string],
        7 zone: String = [string],
        8 version: u32 = [uint32],
        /// Operator's word that the name's former instance is gone (`--new-instance`): it becomes LOST for ever.
        9 replaces: Option<InstanceId> = [bytes = "vec", optional],
    }

    /// News from a running bookie. Refused when a later boot has registered: the sender must stop.
    pub struct ReportBookie {
        1 bookie: BookieId = [uint64],
        2 instance: InstanceId = [bytes = "vec"],
        3 boot_no: u64 = [uint64],
        4 durable_lsn: u64 = [uint64],
        5 read_only: bool = [bool],
        6 disk_total: u64 = [uint64],
        7 disk_used: u64 = [uint64],
    }

    /// A new session for a registered process whose old one ended while it lived. Again: the same session.
    pub struct OpenSession {
        1 node: NodeRef = [message, required],
        2 boot: BootId = [bytes = "vec"],
    }

    /// Proposed by the leader's controller only. Travels in one entry with the `Assign`s of what it leaves behind.
    pub struct ExpireSession {
        1 session: SessionId = [uint64],
    }

    pub struct DrainGateway {
        1 gateway: GatewayId = [uint64],
        2 draining: bool = [bool],
    }

    pub struct DrainBookie {
        1 bookie: BookieId = [uint64],
        2 draining: bool = [bool],
    }

    /// Operator's word that an instance will never come back. Final.
    pub struct LoseBookie {
        1 bookie: BookieId = [uint64],
        2 instance: InstanceId = [bytes = "vec"],
    }

    /// The node will not come back: it leaves all lists. A name that comes back all the same gets a new id. Refused while the
    /// node lives, and while it may have what is on too few others.
    pub struct ForgetNode {
        1 node: NodeRef = [message, required],
    }

    /// Reserves ids for a gateway to hand out.
    pub struct AllocProducerIds {
        /// 1..=1,000,000.
        1 count: u32 = [uint32],
    }

    /// Gives a partition to a session (R1). The new owner must recover before it writes.
    pub struct Assign {
        1 partition: PartitionId = [uint64],
        2 expect_epoch: Epoch = [uint32],
        3 session: SessionId = [uint64],
    }

    /// The owner gives up: it can't go on and wants another owner, or itself anew, to recover. The epoch stays; the next
    /// `Assign` raises it.
    pub struct Release {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 session: SessionId = [uint64],
    }

    /// A segment to be opened.
    pub struct NextSegment {
        1 n: u64 = [uint64],
        2 quorum: Quorum = [message, required],
        3 members: Vec<Member> = [message, repeated],
    }

    pub struct Open {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        /// The record's `tail_n()`.
        3 prev: Option<u64> = [uint64, optional],
        4 next: NextSegment = [message, required],
    }

    /// How an open segment ends. `last`, `end_offset` and `digest` must be the same in every try.
    pub struct Close {
        1 n: u64 = [uint64],
        /// None: the segment holds no entry at all.
        2 last: Option<EntryId> = [uint64, optional],
        /// Equal to the segment's base offset if it holds no record: then it is dropped from the chain.
        3 end_offset: Offset = [int64],
        4 digest: u64 = [fixed64],
        5 bytes: u64 = [uint64],
        6 first_ts: i64 = [int64],
        7 max_ts: i64 = [int64],
        8 holders: Vec<Member> = [message, repeated],
    }

    /// Closes the tail, and opens the next segment if one is given (R2).
    pub struct Roll {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 close: Close = [message, required],
        4 next: Option<NextSegment> = [message, optional],
    }

    /// As `Roll`, and in the same step gives the partition, at the next epoch, to `to_session` (R2).
    pub struct Handover {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        /// None: the partition has no open segment.
        3 close: Option<Close> = [message, optional],
        4 to_session: SessionId = [uint64],
        5 next: Option<NextSegment> = [message, optional],
    }

    /// Operator's way out when coverage is gone for good: closes at what is readable, declares
    /// [end_offset, next multiple of 2^40) lost, and goes on behind it. `close.holders` may be fewer than Qa, not none.
    pub struct ForceClose {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 close: Close = [message, required],
    }

    /// Declares offsets [from, to) of closed segments lost.
    pub struct DataLoss {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 from: Offset = [int64],
        4 to: Offset = [int64],
        90 principal: String = [string],
    }

    /// Blocks garbage collection of a copy in the making (R13). The segment may be closed (`ver` counts) or open
    /// (`epoch` counts). Again: the longer of both times.
    pub struct PutIntent {
        1 segment: SegmentId = [message, required],
        2 ver: u32 = [uint32],
        3 epoch: Epoch = [uint32],
        4 member: Member = [message, required],
        /// Milliseconds, 1..=86,400,000.
        5 ttl_ms: u32 = [uint32],
    }

    /// Names `new` in place of `old` on a closed segment. Requires a live intent for `new` (R13).
    pub struct ReplaceMember {
        1 segment: SegmentId = [message, required],
        2 ver: u32 = [uint32],
        3 old: Member = [message, required],
        4 new: Member = [message, required],
    }

    /// Names `member` as one more holder of a closed segment. Requires a live intent for it (R13).
    pub struct AddCopy {
        1 segment: SegmentId = [message, required],
        2 ver: u32 = [uint32],
        3 member: Member = [message, required],
    }

    /// Lets bookies drop their copies of segments below `upto_n`, exclusive. Never past the tail.
    pub struct DropBookieCopies {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 upto_n: u64 = [uint64],
    }

    /// Raises the log start, without a grace period (R16). From `cluster.version` 11 on leaders propose a `Trim` instead.
    pub struct DeleteBegin {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 log_start: Offset = [int64],
    }

    /// Second phase: forgets segments below `upto_n`, exclusive, whose records lie below the log start and whose
    /// copies were given up.
    pub struct DeleteDone {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 upto_n: u64 = [uint64],
    }

    /// A segment as it was when something that is to take its place was made of it.
    pub struct Replaced {
        1 n: u64 = [uint64],
        2 digest: u64 = [fixed64],
    }

    /// Puts what compaction left of neighbours in their place, where bookies alone have them.
    pub struct Rewrite {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        /// In order: all that the chain has from the first to the last of them.
        3 of: Vec<Replaced> = [message, repeated],
        /// See [`SegmentId::rewritten`].
        4 stored_n: u64 = [uint64],
        /// Last entry, inclusive.
        5 last: EntryId = [uint64],
        /// As `ClosedSegment` has it, and as `Rewritten` does.
        6 digest: u64 = [fixed64],
        7 stored_digest: u64 = [fixed64],
        8 bytes: u64 = [uint64],
        9 max_ts: i64 = [int64],
        /// Instances that durably hold all of it. Each needs a live intent for it.
        10 holders: Vec<Member> = [message, repeated],
    }

    /// Notes how far compaction came, where there is no manifest that could.
    pub struct NoteCleaned {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        /// In place of those before.
        3 cleaned: Vec<Cleaned> = [message, repeated],
    }

    /// Points the row of a folded segment at the object that compaction made of it, and releases its replicas on bookies. The
    /// manifest is updated afterwards, so a row never names an object that waits for deletion.
    pub struct ReplaceObject {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 of: Replaced = [message, required],
        /// Last entry of the new object, inclusive.
        4 last: EntryId = [uint64],
        5 digest: u64 = [fixed64],
        6 bytes: u64 = [uint64],
        7 max_ts: i64 = [int64],
        8 place: ObjectPlace = [message, required],
    }

    /// A closed segment is safe in the bucket: written, read back and found whole (R12). The loser of two attempts is
    /// refused; its object is left to the sweep.
    pub struct OffloadCommit {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 n: u64 = [uint64],
        /// The segment's, as the object's footer says it.
        4 digest: u64 = [fixed64],
        5 end_offset: Offset = [int64],
        6 place: ObjectPlace = [message, required],
    }

    /// Puts a new version of the manifest in place of version `expect_ver`, 0 for the first one. All segments up to
    /// `root.folded_to` must be in objects, or below the log start.
    pub struct SetRoot {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        3 expect_ver: u64 = [uint64],
        4 root: RootPlace = [message, required],
        /// Readers are refused below it from now on, as by `DeleteBegin`.
        5 log_start: Option<Offset> = [int64, optional],
    }

    /// Keeps what version `root_ver` of the manifest reaches from being deleted. Of the current version, or of one that
    /// `id` holds already.
    pub struct Pin {
        1 partition: PartitionId = [uint64],
        2 id: u64 = [uint64],
        3 root_ver: u64 = [uint64],
        /// Milliseconds, up to 7 days; renew it in time.
        4 ttl_ms: u32 = [uint32],
    }

    pub struct Unpin {
        1 partition: PartitionId = [uint64],
        2 id: u64 = [uint64],
    }

    /// A piece of what was rebuilt from a backup, into a state machine without a cluster; the cluster's own record comes
    /// with the last piece. Pieces follow each other by the hash of the rows, so that one that comes twice, or one of
    /// another backup, is seen.
    pub struct Restore {
        /// Rows put; none is removed.
        1 rows: Vec<Change> = [message, repeated],
        /// `State::rows_hash` before and after.
        2 before: u64 = [fixed64],
        3 after: u64 = [fixed64],
        /// Only removes the rows of an unfinished restore.
        4 discard: bool = [bool],
    }
}

crate::union! {
    /// One command.
    pub enum Command {
        1 InitCluster(InitCluster),
        2 FinalizeVersion(FinalizeVersion),
        100 BeginTenure(BeginTenure),
        101 StoreClaim(StoreClaim),
        102 NoteBucketAhead(NoteBucketAhead),
        3 CreateTopic(CreateTopic),
        4 AlterTopic(AlterTopic),
        5 AddPartitions(AddPartitions),
        6 DeleteTopic(DeleteTopic),
        7 AlterGroup(AlterGroup),
        8 AlterBroker(AlterBroker),
        68 SetRecoveryPoint(crate::apply::SetRecoveryPoint),
        10 RegisterGateway(RegisterGateway),
        11 RegisterBookie(RegisterBookie),
        12 ReportBookie(ReportBookie),
        13 OpenSession(OpenSession),
        14 ExpireSession(ExpireSession),
        15 DrainGateway(DrainGateway),
        16 DrainBookie(DrainBookie),
        17 LoseBookie(LoseBookie),
        18 AllocProducerIds(AllocProducerIds),
        19 ForgetNode(ForgetNode),
        20 CreateAcl(CreateAcl),
        21 DeleteAcls(DeleteAcls),
        22 AlterUser(AlterUser),
        23 AlterQuota(AlterQuota),
        30 Assign(Assign),
        31 Open(Open),
        32 Roll(Roll),
        33 Handover(Handover),
        34 ForceClose(ForceClose),
        35 DataLoss(DataLoss),
        36 Release(Release),
        40 PutIntent(PutIntent),
        41 ReplaceMember(ReplaceMember),
        42 DropBookieCopies(DropBookieCopies),
        43 DeleteBegin(DeleteBegin),
        90 Trim(crate::deletion::Trim),
        91 ReleaseRecords(crate::deletion::ReleaseRecords),
        92 UndeleteRecords(crate::deletion::UndeleteRecords),
        93 BeginCompaction(crate::deletion::BeginCompaction),
        94 AcknowledgeDeletions(crate::deletion::AcknowledgeDeletions),
        95 ForgetPurged(crate::deletion::ForgetPurged),
        96 AdvanceClock(crate::deletion::AdvanceClock),
        44 DeleteDone(DeleteDone),
        45 AddCopy(AddCopy),
        /// Shared, for it is larger than all others, and those are many.
        46 Rewrite(Arc<Rewrite>),
        47 NoteCleaned(NoteCleaned),
        48 ReplaceObject(ReplaceObject),
        50 OffloadCommit(OffloadCommit),
        51 SetRoot(SetRoot),
        52 Pin(Pin),
        53 Unpin(Unpin),
        80 CreateMirror(crate::mirror::CreateMirror),
        81 SetMirror(crate::mirror::SetMirror),
        82 NoteMirrored(crate::mirror::NoteMirrored),
        105 NoteTimers(crate::mirror::NoteTimers),
        60 Restore(Restore),
        70 CreateSubscription(CreateSubscription),
        71 DeleteSubscription(DeleteSubscription),
        72 ResetSubscription(ResetSubscription),
        61 TrashTopic(TrashTopic),
        62 UndeleteTopic(UndeleteTopic),
        63 PurgeTopic(PurgeTopic),
        64 FollowSource(FollowSource),
    }
}

impl From<Rewrite> for Command {
    fn from(command: Rewrite) -> Self {
        Self::Rewrite(Arc::new(command))
    }
}
