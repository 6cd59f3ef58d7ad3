//! What gateways are asked by the controller and by each other (opcodes in [`crate::opcode::gateway`]).

/// `MOVE`, to the owner: hand the partition over to a live session. Answered when it is done, or by an error:
/// `NotOwner` (with the owner, if known), `Recovering` (try again), `TimedOutUnknown` (the record will tell).
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct MoveRequest {
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    /// Epoch under which the receiver is thought to own it; 0 = whatever it is.
    #[prost(uint32, tag = "2")]
    pub epoch: u32,
    #[prost(uint64, tag = "3")]
    pub to_session: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct MoveAnswer {
    /// The partition's epoch under the new owner.
    #[prost(uint32, tag = "1")]
    pub epoch: u32,
    /// How long the partition took no appends: from the old owner's freeze until the new owner was ready.
    #[prost(uint64, tag = "2")]
    pub pause_us: u64,
}

/// `STATE_TRANSFER`, from the old owner to the new one: what the new owner needs to start at once. The payload holds
/// the chunks of the producer snapshot one behind the other. Only a hint: used if the digest is the record's.
/// Answered by [`TransferAnswer`] when the new owner is ready, or after a short while in any case.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TransferRequest {
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    /// The new owner's session: a process that has another one ignores the transfer.
    #[prost(uint64, tag = "2")]
    pub to_session: u64,
    /// Of the segment that the handover closed.
    #[prost(fixed64, tag = "3")]
    pub digest: u64,
    #[prost(int64, tag = "4")]
    pub end_offset: i64,
    #[prost(uint32, repeated, tag = "5")]
    pub chunk_lens: Vec<u32>,
    #[prost(fixed32, tag = "6")]
    pub payload_crc: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TransferAnswer {
    /// The receiver owns the partition and takes appends.
    #[prost(bool, tag = "1")]
    pub ready: bool,
    #[prost(uint32, tag = "2")]
    pub epoch: u32,
}

/// `OPEN_BYTES`, to another gateway: how large are the open segments of these partitions, which it owns, and where do their logs end?
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OpenBytesRequest {
    #[prost(uint64, repeated, tag = "1")]
    pub partitions: Vec<u64>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OpenBytesAnswer {
    /// In the order of the question; 0 also for what it does not own.
    #[prost(uint64, repeated, tag = "1")]
    pub bytes: Vec<u64>,
    /// The offset after the end, so that 0 says nothing. Gateways of earlier releases have none of it.
    #[prost(uint64, repeated, tag = "2")]
    pub ends: Vec<u64>,
}

/// `NEXT_RECORDS`, to the leader of these partitions: which record does a consumer receive next at each of these offsets?
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NextRecordsRequest {
    #[prost(uint64, repeated, tag = "1")]
    pub partitions: Vec<u64>,
    /// One for each item of `partitions`.
    #[prost(int64, repeated, tag = "2")]
    pub offsets: Vec<i64>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NextRecordsAnswer {
    /// In the order of the request.
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<NextRecord>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct NextRecord {
    /// From the requested offset up to this one there are only transaction markers, aborted records and gaps.
    #[prost(int64, tag = "1")]
    pub offset: i64,
    /// A record is at `offset`. If false, the search ended there and can be continued later.
    #[prost(bool, tag = "2")]
    pub found: bool,
}

/// `NOTE`: events for the audit's topic, as a record batch. Answered when they are stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NoteEvents {
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub batch: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct NotedEvents {}
