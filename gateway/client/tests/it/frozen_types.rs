//! The exhaustive public types of release 8a2876d, re-exports included. Programs may build and match them exhaustively, so a new field
//! or variant breaks those programs, and this file then fails to compile. Do not change an entry: add a method or a
//! `#[non_exhaustive]` type instead. `esker-replay` has no exhaustive public type.

/// Builds each struct and variant from exactly these fields, and matches each enum without a wildcard.
macro_rules! frozen {
    (@struct $name:ident $($field:ident: $type:ty),*) => {
        const _: fn($($type),*) -> $name = |$($field),*| $name { $($field),* };
    };
    (@enum $name:ident $($variant:ident $(($($part:ty),*))? $({ $($field:ident: $type:ty),* })?),*) => {
        const _: fn($name) = |value| match value { $($name::$variant { .. } => {})* };
        $(
            $(const _: fn($($part),*) -> $name = $name::$variant;)?
            $(const _: fn($($type),*) -> $name = |$($field),*| $name::$variant { $($field),* };)?
        )*
    };
    ($($kind:tt $name:ident { $($body:tt)* })*) => { $(frozen!(@$kind $name $($body)*);)* };
}

mod client {
    use std::path::PathBuf;
    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;
    use esker_client::*;
    use esker_types::ProducerId;
    use esker_types::error::OwnerHint;

    frozen! {
        struct ClientConfig { servers: Vec<String>, trust: Trust, name: String, connect_timeout: Duration, call_timeout:
            Duration, connections_per_gateway: usize, mtu_max: u16, stream_window: u32, gso: bool }
        enum Trust { CaFile(PathBuf), CaPem(Vec<u8>), Insecure }
        enum Error { Config(String), Certificate(String), Unreachable(String), Refused(RemoteError), Interrupted { what:
            &'static str, reason: String, may_have_applied: bool }, Protocol { server: String, reason: String }, Closed
            }
        enum ReadError { OutOfRange { offset: Offset, log_start: Offset, high_watermark: Offset }, DataLoss { from:
            Offset, to: Offset }, Corrupt { offset: Offset, reason: String }, Refused(RemoteError), Client(Error) }
        struct RemoteError { code: Option<ErrorCode>, class: ErrorClass, message: String, owner: Option<OwnerHint>,
            retry_after: Duration, range: (Offset, Offset) }
        enum SendError { UnknownPartition(String), TooLarge { bytes: usize, max: usize }, Refused(RemoteError), TimedOut
            { after: Duration, may_be_stored: bool, last: String }, EarlierFailed { reason: String, may_be_stored: bool
            }, Closed { may_be_stored: bool }, Client(Error) }
        enum Identity { Password(Login), Tokens(Tokens), Certificate { chain: PathBuf, key: PathBuf } }
        struct Login { user: String, password: String }
        struct Delivered { partition: u32, offset: Offset }
        struct ProducerConfig { compression: Compression, batch_bytes: usize, linger: Duration, buffer_bytes: usize,
            delivery_timeout: Duration, idempotent: bool, in_flight: usize, acks: bool }
        struct Record { key: Option<Bytes>, value: Option<Bytes>, headers: Vec<Header>, timestamp_ms: Option<i64> }
        struct ReaderConfig { start: Start, end: Option<Offset>, skip_lost: bool, push_bytes: u32, near: Option<String>,
            history: Option<Arc<dyn History>>, decode: DecodeLimits }
        enum Start { Earliest, Latest, Offset(Offset), TimeMs(i64) }
        struct Membership { tenant: Option<String>, groups: Option<Vec<String>> }
        struct UserChange { password: Option<String>, admin: Option<bool>, disabled: Option<bool>, log_out: bool }
        struct TransactionConfig { producer: ProducerConfig, timeout: Duration }
        enum TransactionError { TakenBack(SendError), Fenced(String), Unknown(Error), Client(Error) }
        struct Aborted { producer: ProducerId, first: Offset, marker: Offset }
        enum ErrorClass { Fatal, Retry, RefreshMetadata, UnknownOutcome }
        enum Compression { None, Gzip, Snappy, Lz4, Zstd }
        struct DecodeLimits { bytes_max: usize }
        struct Header { key: Bytes, value: Option<Bytes> }
        struct StoredRecord { offset: Offset, timestamp_ms: i64, key: Option<Bytes>, value: Option<Bytes>, headers:
            Vec<Header> }
        enum ErrorCode { Internal, InvalidRequest, UnknownOpcode, UnsupportedVersion, WrongCluster, NotAuthorized,
            TimedOutBefore, TimedOutUnknown, Overloaded, ShuttingDown, MetadataUnavailable, NotLeader, UnknownTopic,
            UnknownPartition, TopicExists, InvalidTopicName, InvalidConfig, InvalidPartitions, InvalidReplicationFactor,
            UnknownTopicId, TopicDeleted, PolicyViolation, UnknownUser, UnacceptableCredential, NotOwner, Moved,
            Recovering, NotEnoughBookies, FencedEpoch, UnknownEpoch, OffsetOutOfRange, OffsetNotAvailable, DataLoss,
            CorruptBatch, BatchTooLarge, InvalidBatch, InvalidTimestamp, UnsupportedCompression, OutOfOrderSequence,
            ProducerFenced, InvalidProducerEpoch, UnknownProducer, TooManyProducers, EarlierBatchFailed,
            InvalidTransactionState, InvalidProducerMapping, ConcurrentTransactions, InvalidTransactionTimeout,
            UnknownTransactionalId, TransactionAbortable, UnstableOffset, Fenced, WrongInstance, ReadOnly, Limbo,
            Conflict, Gap, NoSuchEntry, Damaged, InvalidGroupId, NotCoordinator, CoordinatorLoading,
            CoordinatorUnavailable, UnknownGroup, GroupNotEmpty, GroupFull, InconsistentGroupProtocol, UnknownMember,
            MemberIdRequired, IllegalGeneration, RebalanceInProgress, InvalidSessionTimeout, FencedInstance,
            UnreleasedInstance, FencedMemberEpoch, StaleMemberEpoch, UnsupportedAssignor, InvalidRegex,
            OffsetMetadataTooLarge, GroupSubscribed, Precondition, NoSuchSession, NameInUse, UnknownNode, NewerVersion }
        struct OwnerHint { epoch: u32, gateway: u64, addresses: Vec<String> }
    }
}

mod native {
    use esker_client::native::*;
    use esker_types::ConditionInfo;
    use esker_types::about::AskAbout;
    use esker_types::usage::Flow;

    frozen! {
        struct InitTransactions { transactional_id: String, timeout_ms: u32 }
        struct EndTransaction { transactional_id: String, producer_id: u64, epoch: u32, commit: bool }
        struct CommitInTransaction { transactional_id: String, producer_id: u64, epoch: u32, commit:
            Option<CommitOffsets> }
        struct ProduceOpen { partition: Option<PartitionName>, transactional_id: String }
        struct ProduceOpened { topic_id: Vec<u8>, epoch: u32, batch_bytes_max: u32, window_bytes: u32 }
        struct Produce {}
        struct Produced { base_offset: i64, append_time_ms: i64, log_start: i64, duplicate: bool }
        struct InitProducer { producer_id: u64, epoch: u32 }
        struct InitializedProducer { producer_id: u64, epoch: u32 }
        struct Login { mechanism: String, token: Vec<u8> }
        struct LoginAnswer { token: Vec<u8>, done: bool, lifetime_ms: u64 }
        struct AlterUser { name: String, admin: Option<bool>, disabled: Option<bool>, credentials: Vec<UserCredential>,
            log_out: bool, delete: bool, tenant: Option<String>, groups: Option<GroupNames> }
        struct GroupNames { names: Vec<String> }
        struct UserCredential { mechanism: u32, iterations: u32, salt: Vec<u8>, stored_key: Vec<u8>, server_key: Vec<u8>
            }
        struct ListUsers { after: String }
        struct ListedUsers { users: Vec<UserInfo>, more: bool }
        struct UserInfo { name: String, admin: bool, disabled: bool, mechanisms: Vec<String>, tenant: String, groups:
            Vec<String> }
        struct AclInfo { resource: u32, pattern: u32, name: String, principal: String, host: String, operation: u32,
            permission: u32 }
        struct CreateAcls { acls: Vec<AclInfo> }
        struct FilterAcls { resource: Option<u32>, pattern: Option<u32>, name: Option<String>, principal:
            Option<String>, operation: Option<u32>, skip: u32 }
        struct ListedAcls { acls: Vec<AclInfo>, more: bool }
        struct QuotaInfo { user: Option<String>, client: Option<String>, address: Option<String>, tenant:
            Option<String>, rates: Vec<QuotaRate> }
        struct QuotaRate { key: String, rate: Option<f64> }
        struct AlterQuota { quota: Option<QuotaInfo> }
        struct ListQuotas { skip: u32 }
        struct ListedQuotas { quotas: Vec<QuotaInfo>, more: bool }
        struct GetMetadata { topics: Vec<String>, internal: bool, from: Option<MetadataCursor>, revision_min: u64 }
        struct MetadataCursor { topic: String, partition: u32 }
        struct Metadata { cluster_id: Vec<u8>, revision: u64, gateways: Vec<GatewayInfo>, topics: Vec<TopicInfo>, next:
            Option<MetadataCursor> }
        struct GatewayInfo { id: u64, name: String, addresses: Vec<String>, zone: String, live: bool, draining: bool }
        struct TopicInfo { name: String, id: Vec<u8>, internal: bool, partition_count: u32, partitions:
            Vec<PartitionInfo>, settings: Vec<KeyValue>, error: u32 }
        struct PartitionInfo { index: u32, id: u64, epoch: u32, owner: u64, log_start: i64, segments: u32 }
        enum Position { Offset(i64), TimeMs(i64), Earliest(bool), Latest(bool) }
        struct ReadOpen { partition: Option<PartitionName>, start: Option<Position>, end_offset: i64, push_bytes_max:
            u32, skip_lost: bool, any_gateway: bool, transactions: bool, committed: bool }
        struct ReadOpened { topic_id: Vec<u8>, epoch: u32, start_offset: i64, log_start: i64, high_watermark: i64 }
        struct ReadBatches { high_watermark: i64, log_start: i64, last_stable: i64, next_offset: i64, lost:
            Option<OffsetRange>, aborted: Vec<AbortedTransaction>, compacted: bool }
        struct AbortedTransaction { producer: u64, first: i64, marker: i64 }
        struct OffsetRange { from: i64, to: i64 }
        struct ListOffsets { partition: Option<PartitionName>, at: Option<Position> }
        struct ListedOffsets { offset: i64, timestamp_ms: i64, log_start: i64, high_watermark: i64, epoch: u32 }
        struct Locate { partition: Option<PartitionName>, offset: i64 }
        struct Located { cluster_id: Vec<u8>, topic_id: Vec<u8>, partition_id: u64, segments: Vec<StoredSegment>, lost:
            Option<OffsetRange> }
        struct StoredSegment { n: u64, base_offset: i64, end_offset: i64, object: String, size: u64, position: u64, len:
            u64, footer_position: u64, footer_len: u32, footer_crc: u32 }
        struct GetClusterStatus {}
        struct ClusterStatus { cluster_id: Vec<u8>, version: u32, revision: u64, metadata: Vec<MetadataNodeStatus>,
            bookies: Vec<BookieStatus>, gateways: Vec<GatewayStatus>, topics: u64, partitions: u64, ownerless: u64,
            bookie_bytes: u64, object_bytes: u64, degraded_segments: u64, warnings: Vec<String>, conditions:
            Vec<ConditionInfo>, checked: bool }
        struct GetPlan {}
        struct Check {}
        struct Checked { conditions: Vec<ConditionInfo> }
        struct MetadataNodeStatus { id: u64, name: String, address: String, leader: bool, voter: bool, live: bool }
        struct BookieStatus { id: u64, name: String, address: String, zone: String, state: String, segments: u64,
            disk_total: u64, disk_used: u64, version: u32, full_in_seconds: Option<u64> }
        struct GatewayStatus { id: u64, name: String, addresses: Vec<String>, zone: String, live: bool, draining: bool,
            partitions: u64, kafka: String, version: u32 }
        struct DrainNode { name: String, cancel: bool }
        struct Drained { revision: u64, remaining: u64, remaining_bytes: u64, stuck: u64, thin: u64 }
        struct ForceClose { partition: Option<PartitionName>, accept_data_loss: bool }
        struct ForceClosed { epoch: u32, lost_from: i64, lost_to: i64 }
        struct PlanForceClose { partition: Option<PartitionName> }
        struct ForceClosePlan { open_from: Option<i64>, open_missing: Vec<String>, closed: Vec<GivenUp> }
        struct GivenUp { from: i64, to: i64, bookies: Vec<String> }
        struct ForgetNode { name: String }
        struct GetAboutNode { name: String, role: String, ask: AskAbout }
        struct GetEvents {}
        struct ListedEvents { events: Vec<EventInfo> }
        enum UsageBy { Topic, Partition, Client, Gateway }
        struct GetUsage { by: i32, internal: bool, after: Option<UsageName> }
        struct UsageName { name: String, partition: u32, client: String }
        struct Usage { rows: Vec<UsageRow>, more: bool, silent: Vec<String> }
        struct UsageRow { name: UsageName, flow: Flow, gateway: String, partitions: u32, bookie_bytes: u64,
            object_bytes: u64, lag_records: Option<u64> }
        struct ListGroups { partition: u32, after: String }
        struct ListedGroups { groups: Vec<GroupInfo>, more: bool }
        struct GroupInfo { name: String, state: String, kind: String, protocol_type: String, members: Option<u32>,
            lag_records: Option<u64>, lag_seconds: Option<u64> }
        struct DescribeGroup { group: String, after_member: String, after_offset: Option<GroupPartition> }
        struct GroupPartition { topic: String, partition: i32 }
        struct DescribedGroup { group: Option<GroupInfo>, assignor: String, members: Vec<GroupMember>, offsets:
            Vec<CommittedOffset>, more: bool }
        struct GroupMember { id: String, instance: Option<String>, client_id: String, host: String, assigned:
            Vec<AssignedTopic>, assigned_count: u32 }
        struct AssignedTopic { topic: String, partitions: Vec<i32> }
        struct CommittedOffset { topic: String, partition: i32, offset: i64, leader_epoch: i32, metadata: String }
        struct ResetOffsets { group: String, offsets: Vec<CommittedOffset> }
        struct GroupBeat { group: String, member: String, epoch: i32, topics: Vec<String>, held: Vec<AssignedTopic>,
            rebalance_ms: u32 }
        struct GroupBeaten { epoch: i32, next_ms: u32, assigned: Vec<AssignedTopic> }
        struct CommitOffsets { group: String, member: String, epoch: i32, offsets: Vec<CommittedOffset> }
        struct ReplaceBookie { name: String, force: bool }
        struct ListVoters {}
        struct AddVoter { address: String }
        struct RemoveVoter { member: String }
        struct ListedVoters { members: Vec<QuorumMember> }
        struct Finalize { version_min: u32 }
        struct Finalized { version: u32 }
        struct GetBill { after: String }
        struct Bill { rows: Vec<BillRow>, more: bool, silent: Vec<String>, prices: Option<Prices>, measured_seconds: u64
            }
        struct BillRow { topic: String, amounts: Amounts }
        struct Amounts { disk_bytes: u64, bucket_bytes: u64, bucket_writes: u64, bucket_reads: u64, cross_zone_bytes:
            u64 }
        struct Prices { currency: String, disk_gib_month: f64, bucket_gib_month: f64, thousand_writes: f64,
            thousand_reads: f64, cross_zone_gib: f64 }
        struct Costs { disks: f64, bucket: f64, requests: f64, zones: f64 }
        struct Done { revision: u64 }
        struct CreateTopic { name: String, partitions: u32, settings: Vec<KeyValue>, topic_id: Vec<u8> }
        struct CreatedTopic { topic_id: Vec<u8>, partitions: u32, revision: u64 }
        struct DeleteTopic { name: String, topic_id: Vec<u8> }
        struct AlterTopic { name: String, partitions: u32, set: Vec<KeyValue>, reset: Vec<String> }
        struct DeleteRecords { partition: Option<PartitionName>, before_offset: i64 }
        struct DeletedRecords { log_start: i64 }
        struct ListSegments { topic: String, partition: Option<u32>, from: Option<SegmentCursor> }
        struct SegmentCursor { partition: u32, n: u64 }
        struct ListedSegments { segments: Vec<SegmentInfo>, next: Option<SegmentCursor> }
        enum SegmentState { Open, Closed, Lost }
        struct SegmentInfo { partition: u32, n: u64, state: i32, epoch: u32, base_offset: i64, end_offset: i64, bytes:
            u64, bookies: Vec<String>, in_objects: bool, write_quorum: u32, ack_quorum: u32, first_ts_ms: i64,
            max_ts_ms: i64, opened_ms: i64, closed_ms: i64, object: String }
        struct SweepBucket { after: String, dry_run: bool }
        struct SweptBucket { listed: u64, listed_bytes: u64, leaked: u64, leaked_bytes: u64, names: Vec<String>, next:
            String }
        struct MovePartition { partition: Option<PartitionName>, to: String }
        struct MovedPartition { epoch: u32, pause_us: u64, from: String, to: String }
        struct KeyValue { key: String, value: String }
        struct PartitionName { topic: String, topic_id: Vec<u8>, partition: u32 }
        struct EventInfo { age_ms: u64, kind: String, what: String, node: String }
        struct QuorumMember { node: u64, name: String, address: String, voter: bool, leader: bool, behind: Option<u64> }
        struct ConditionInfo { code: String, severity: i32, subject: String, age_ms: u64, title: String, what: String,
            harm: String, next: String, node: String }
        struct AskAbout { metrics: bool, events: bool }
        struct Flow { bytes_in: u64, records_in: u64, bytes_out: u64, records_out: u64 }
    }
}
