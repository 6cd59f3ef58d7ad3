//! One table of errors for both doors and for the links between nodes. Codes are on the wire: never renumber one.

/// What the caller should do. Sent with every error, so that old clients can treat new codes right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum ErrorClass {
    /// The same request will fail again. Fix it or report it.
    Fatal = 0,
    /// The request was not executed. Retry it after a backoff.
    Retry = 1,
    /// The request was not executed. Look up the partition's leader, and retry there.
    RefreshMetadata = 2,
    /// The request may have been executed. Retry it only if it is idempotent.
    UnknownOutcome = 3,
}

macro_rules! error_table {
    ($($(#[$doc:meta])* $name:ident = $code:literal, $class:ident, kafka $kafka:literal;)*) => {
        /// A stable error code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        pub enum ErrorCode { $($(#[$doc])* $name = $code,)* }

        impl ErrorCode {
            pub const ALL: &'static [ErrorCode] = &[$(ErrorCode::$name,)*];

            pub fn from_u16(code: u16) -> Option<Self> {
                match code { $($code => Some(Self::$name),)* _ => None }
            }

            pub fn class(self) -> ErrorClass {
                match self { $(Self::$name => ErrorClass::$class,)* }
            }

            /// The code that a Kafka client is given.
            pub fn kafka(self) -> i16 {
                match self { $(Self::$name => $kafka,)* }
            }

            /// The name in logs, JSON and documents.
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }
        }
    };
}

error_table! {
    /// An internal error, or a protocol violation by a peer.
    Internal = 1, Fatal, kafka -1;
    /// The request is malformed or invalid; the message says why.
    InvalidRequest = 2, Fatal, kafka 42;
    /// The gateway does not support this request; it may be an older release.
    UnknownOpcode = 3, Fatal, kafka 35;
    /// The client, the gateway or `cluster.version` is too old for this request.
    UnsupportedVersion = 4, Fatal, kafka 35;
    /// The peer belongs to another cluster.
    WrongCluster = 5, Fatal, kafka 104;
    /// Authentication failed, or no ACL allows the request.
    NotAuthorized = 6, Fatal, kafka 29;
    /// The request timed out before it started.
    TimedOutBefore = 7, Retry, kafka 7;
    /// The request timed out while it was in progress.
    TimedOutUnknown = 8, UnknownOutcome, kafka 7;
    /// A limit was reached; the message names its configuration key.
    Overloaded = 9, Retry, kafka 89;
    /// The gateway is shutting down, or the session has expired.
    ShuttingDown = 10, RefreshMetadata, kafka 6;
    /// The metadata quorum is unavailable.
    MetadataUnavailable = 11, Retry, kafka 15;
    /// This metadata node is not the leader.
    NotLeader = 12, RefreshMetadata, kafka 41;

    /// The topic does not exist.
    UnknownTopic = 20, Fatal, kafka 3;
    /// The topic has no such partition.
    UnknownPartition = 21, Fatal, kafka 3;
    /// A topic with this name already exists.
    TopicExists = 22, Fatal, kafka 36;
    /// The topic name is invalid or reserved.
    InvalidTopicName = 23, Fatal, kafka 17;
    /// A config is unknown or has an invalid value.
    InvalidConfig = 24, Fatal, kafka 40;
    /// The number of partitions is out of range, or lower than the current one.
    InvalidPartitions = 25, Fatal, kafka 37;
    /// The replication factor is out of range, or exceeds the number of bookies.
    InvalidReplicationFactor = 26, Fatal, kafka 38;
    /// No topic has this id; the topic may have been recreated.
    UnknownTopicId = 27, RefreshMetadata, kafka 100;
    /// The topic was deleted.
    TopicDeleted = 28, Fatal, kafka 3;
    /// A topic config forbids the request; the message names it.
    PolicyViolation = 29, Fatal, kafka 44;
    /// There is no such user, or it has no password of that kind.
    UnknownUser = 30, Fatal, kafka 91;
    /// The SCRAM credential's user name, iteration count or keys are invalid.
    UnacceptableCredential = 31, Fatal, kafka 93;

    /// This gateway is not the partition's leader.
    NotOwner = 40, RefreshMetadata, kafka 6;
    /// The partition moved during the request. Retry at the new leader, which detects duplicates.
    Moved = 41, UnknownOutcome, kafka 6;
    /// The leader is still recovering the partition.
    Recovering = 42, Retry, kafka 5;
    /// Too few bookies are available for the ack quorum. The batch may still be stored when they return.
    NotEnoughBookies = 43, UnknownOutcome, kafka 20;
    /// The request's leader epoch is older than the current one.
    FencedEpoch = 44, RefreshMetadata, kafka 74;
    /// The request's leader epoch is newer than the one that this gateway knows.
    UnknownEpoch = 45, Retry, kafka 75;
    /// The offset is below the log start or above the high watermark.
    OffsetOutOfRange = 46, Fatal, kafka 1;
    /// The offset exists or will, but this gateway can't serve it now.
    OffsetNotAvailable = 47, Retry, kafka 78;
    /// The records in the named range are permanently lost. Consumers can choose to skip them.
    DataLoss = 48, Fatal, kafka 56;

    /// A batch failed its checksum, or an object in the bucket is missing or corrupt.
    CorruptBatch = 60, Fatal, kafka 2;
    /// The batch exceeds the topic's `max.message.bytes`.
    BatchTooLarge = 61, Fatal, kafka 10;
    /// The batch is malformed, or the topic does not accept one of its records.
    InvalidBatch = 62, Fatal, kafka 87;
    /// A record's timestamp is invalid or too far in the future.
    InvalidTimestamp = 63, Fatal, kafka 32;
    /// The compression codec is not supported.
    UnsupportedCompression = 64, Fatal, kafka 76;
    /// A sequence gap: an earlier batch of this producer is missing.
    OutOfOrderSequence = 65, Fatal, kafka 45;
    /// A newer epoch of this producer exists.
    ProducerFenced = 66, Fatal, kafka 90;
    /// The producer epoch is not the current one.
    InvalidProducerEpoch = 67, Fatal, kafka 47;
    /// The producer's state is not in the log any more; its first batch here must carry sequence 0.
    UnknownProducer = 68, Fatal, kafka 59;
    /// The producer table of the partition is full of live producers.
    TooManyProducers = 69, Retry, kafka 89;
    /// An earlier batch of this producer failed, so this one was not tried.
    EarlierBatchFailed = 70, Retry, kafka 45;
    /// The transaction's state does not allow this request.
    InvalidTransactionState = 71, Fatal, kafka 48;
    /// The producer id is not that of the transactional id.
    InvalidProducerMapping = 72, Fatal, kafka 49;
    /// Another transaction of this transactional id is being ended.
    ConcurrentTransactions = 73, Retry, kafka 51;
    /// The transaction timeout is not between 1 ms and `gateway.transactions.timeout-max`.
    InvalidTransactionTimeout = 74, Fatal, kafka 50;
    /// The transactional id does not exist.
    UnknownTransactionalId = 75, Fatal, kafka 105;
    /// The transaction cannot be committed. Abort it and begin a new one.
    TransactionAbortable = 76, Fatal, kafka 120;
    /// An offset of this group is pending in an open transaction.
    UnstableOffset = 77, Retry, kafka 88;

    /// A bookie has seen a higher epoch for the partition.
    Fenced = 80, RefreshMetadata, kafka 6;
    /// The bookie's disk is not the instance that the request names.
    WrongInstance = 81, RefreshMetadata, kafka -1;
    /// The bookie rejects writes because its disk is full.
    ReadOnly = 82, Retry, kafka 56;
    /// The bookie may have lost entries of this segment.
    Limbo = 83, Retry, kafka 56;
    /// The bookie holds different bytes for this entry. This is an internal error.
    Conflict = 84, Fatal, kafka -1;
    /// An earlier entry is missing; the response names the last one that the bookie holds.
    Gap = 85, Retry, kafka -1;
    /// The bookie does not hold this entry.
    NoSuchEntry = 86, Fatal, kafka -1;
    /// The entry was held and can't be read back.
    Damaged = 87, Retry, kafka 56;

    /// The group id is empty.
    InvalidGroupId = 120, Fatal, kafka 24;
    /// This gateway does not coordinate the group.
    NotCoordinator = 121, RefreshMetadata, kafka 16;
    /// The coordinator has not read the group's state yet.
    CoordinatorLoading = 122, Retry, kafka 14;
    /// The coordinator is temporarily unavailable.
    CoordinatorUnavailable = 123, Retry, kafka 15;
    /// The group does not exist.
    UnknownGroup = 124, Fatal, kafka 69;
    /// The request requires a group without members.
    GroupNotEmpty = 125, Fatal, kafka 68;
    /// The group has reached `gateway.groups.members-max`.
    GroupFull = 126, Fatal, kafka 81;
    /// Another kind of group uses the name, or no protocol is known to all members.
    InconsistentGroupProtocol = 127, Fatal, kafka 23;
    /// The member is not in the group, and must rejoin.
    UnknownMember = 128, Fatal, kafka 25;
    /// Join again with the member id in the response.
    MemberIdRequired = 129, Retry, kafka 79;
    /// The group generation is not the current one.
    IllegalGeneration = 130, Fatal, kafka 22;
    /// The group is rebalancing, and the member must rejoin.
    RebalanceInProgress = 131, Retry, kafka 27;
    /// The session timeout is outside the range that `gateway.groups` allows.
    InvalidSessionTimeout = 132, Fatal, kafka 26;
    /// A newer member uses the same instance id.
    FencedInstance = 133, Fatal, kafka 82;
    /// The member of this instance id has not left.
    UnreleasedInstance = 134, Fatal, kafka 111;
    /// The member was fenced, and must release its partitions and rejoin.
    FencedMemberEpoch = 135, Fatal, kafka 110;
    /// The member epoch is out of date. Retry after the next heartbeat.
    StaleMemberEpoch = 136, Fatal, kafka 113;
    /// The server-side assignor is not supported.
    UnsupportedAssignor = 137, Fatal, kafka 112;
    /// The subscription pattern is invalid.
    InvalidRegex = 138, Fatal, kafka 128;
    /// The metadata of the offset exceeds `gateway.groups.offset-metadata-max`.
    OffsetMetadataTooLarge = 139, Fatal, kafka 12;
    /// The offsets cannot be deleted while the group is subscribed to the topic.
    GroupSubscribed = 140, Fatal, kafka 86;

    /// A precondition of a metadata command did not hold; the message says which.
    Precondition = 100, Fatal, kafka 42;
    /// The node's metadata session has expired.
    NoSuchSession = 101, RefreshMetadata, kafka -1;
    /// Another live process uses this node name.
    NameInUse = 102, Retry, kafka -1;
    /// The node does not exist or does not respond.
    UnknownNode = 103, Fatal, kafka 102;
    /// The data directory or the cluster has a newer version than this binary supports.
    NewerVersion = 104, Fatal, kafka 35;
}

/// The control part of an error answer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ErrorInfo {
    #[prost(uint32, tag = "1")]
    pub code: u32,
    #[prost(enumeration = "ErrorClass", tag = "2")]
    pub class: i32,
    /// A one-line description of the error and its remedy.
    #[prost(string, tag = "3")]
    pub message: String,
    /// The partition's owner as this side knows it, with `NotOwner`, `Moved` and `FencedEpoch`.
    #[prost(message, optional, tag = "4")]
    pub owner: Option<OwnerHint>,
    /// Suggested wait before the next try; 0 = the caller's own back-off.
    #[prost(uint32, tag = "5")]
    pub retry_after_ms: u32,
    /// `DataLoss`: [from, to); `OffsetOutOfRange`: [log start, high watermark].
    #[prost(int64, tag = "6")]
    pub from: i64,
    #[prost(int64, tag = "7")]
    pub to: i64,
}

/// Who owns a partition. A higher epoch is newer news.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OwnerHint {
    #[prost(uint32, tag = "1")]
    pub epoch: u32,
    /// Gateway id, 0 = nobody at the moment.
    #[prost(uint64, tag = "2")]
    pub gateway: u64,
    /// `host:port` of the gateway's native listener, in order of preference.
    #[prost(string, repeated, tag = "3")]
    pub addresses: Vec<String>,
}

impl ErrorInfo {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code: (code as u16).into(), class: code.class() as i32, message: message.into(), ..Self::default() }
    }

    /// None: a newer peer sent a code that this build does not know; `class` still tells what to do.
    pub fn error_code(&self) -> Option<ErrorCode> {
        u16::try_from(self.code).ok().and_then(ErrorCode::from_u16)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_round_trip_and_are_unique() {
        let mut codes: Vec<u16> = ErrorCode::ALL.iter().map(|c| *c as u16).collect();
        assert!(ErrorCode::ALL.iter().all(|c| ErrorCode::from_u16(*c as u16) == Some(*c)));
        codes.dedup();
        assert_eq!(codes.len(), ErrorCode::ALL.len());
    }
}
