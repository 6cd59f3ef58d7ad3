//! Messages about recovery points: between the gateway that takes them and the others (`CUT` and `RECOVERY_POINT` in
//! [`crate::opcode::gateway`]), and from clients (`CALL_RECOVERY_POINT`).

/// What a gateway is asked to do with some of its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum CutAction {
    /// Delay transaction commits for `hold_ms`. 0 releases them.
    Hold = 0,
    /// Report the [`Commits`] of transaction coordinators.
    Commits = 1,
    /// Report the committed offsets of group coordinators.
    Offsets = 2,
    /// Report the high watermarks and open transactions of data partitions.
    Ends = 3,
    /// Close the open segments.
    Roll = 4,
    /// Offload small segments without waiting for `objects.share-wait`.
    Offload = 5,
    /// Back up the committed offsets of group coordinators.
    BackUpOffsets = 6,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CutRequest {
    #[prost(enumeration = "CutAction", tag = "1")]
    pub action: i32,
    #[prost(uint64, repeated, tag = "2")]
    pub partitions: Vec<u64>,
    #[prost(uint64, tag = "3")]
    pub hold_ms: u64,
}

/// The response. It travels as the frame's payload, because committed offsets can exceed the limit of the control part.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CutReports {
    #[prost(message, repeated, tag = "1")]
    pub reports: Vec<CutReport>,
}

/// One partition, as its leader reports it. Only the fields of the requested action are set.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CutReport {
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    /// The leader epoch.
    #[prost(uint32, tag = "2")]
    pub epoch: u32,
    #[prost(message, optional, tag = "3")]
    pub commits: Option<Commits>,
    /// In the format of an offset backup.
    #[prost(bytes = "vec", tag = "4")]
    pub offsets: Vec<u8>,
    /// The high watermark.
    #[prost(int64, tag = "5")]
    pub end: i64,
    #[prost(message, repeated, tag = "6")]
    pub open: Vec<OpenTransaction>,
}

/// Two equal values of one leader epoch prove that the coordinator decided no commit between them.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Commits {
    /// When the coordinator was loaded, in nanoseconds of its gateway's monotonic clock.
    #[prost(uint64, tag = "1")]
    pub loaded: u64,
    /// Commits decided since then.
    #[prost(uint64, tag = "2")]
    pub decided: u64,
    /// A commit is decided, and not all of its markers are acked.
    #[prost(bool, tag = "3")]
    pub in_flight: bool,
}

/// A transaction with records and no marker in a partition. Stored in recovery points: never renumber a field.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OpenTransaction {
    #[prost(uint64, tag = "1")]
    pub producer: u64,
    /// Offset of its first record.
    #[prost(int64, tag = "2")]
    pub first: i64,
}

/// Reads the status, and optionally sets the bound or starts a flush.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct PointRequest {
    /// 0 removes the bound.
    #[prost(uint64, optional, tag = "1")]
    pub max_age_ms: Option<u64>,
    #[prost(bool, tag = "2")]
    pub flush: bool,
    /// From an earlier response: continues that flush instead of starting one.
    #[prost(message, optional, tag = "3")]
    pub ticket: Option<FlushTicket>,
}

/// Identifies the first cut that starts after a flush request.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FlushTicket {
    /// Of the gateway that takes the recovery points.
    #[prost(uint64, tag = "1")]
    pub session: u64,
    #[prost(uint64, tag = "2")]
    pub cut: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PointStatus {
    /// 0: no bound.
    #[prost(uint64, tag = "1")]
    pub max_age_ms: u64,
    /// When the newest recovery point was taken, ms since the Unix epoch.
    #[prost(int64, optional, tag = "2")]
    pub taken_ms: Option<i64>,
    #[prost(uint64, optional, tag = "3")]
    pub age_ms: Option<u64>,
    /// Of a flush that is not complete.
    #[prost(message, optional, tag = "4")]
    pub ticket: Option<FlushTicket>,
    /// What the recovery point in progress waits for. Empty: none is in progress.
    #[prost(string, tag = "5")]
    pub waits_for: String,
}
