//! Reading entries back: from one member for recovery, from whichever answers for readers.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use esker_bookie_core::wire::{READ_BYTES_MAX, ReadMessage, ReadResponse, ReadStatus, TailRequest, split_entries};
use esker_types::{BookieId, Entry, EntryId, Member, Role, SegmentId, opcode};

use crate::client::BookieClient;

/// Entries `from..to` of a segment, as many as fit `bytes_max`, but at least one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRange {
    pub segment: SegmentId,
    pub from: EntryId,
    /// Exclusive.
    pub to: EntryId,
    pub bytes_max: u32,
}

/// No entries came.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadFailure {
    /// The copy is known whole and ends before `from`. Of a closed segment's holder this is never true: report it.
    #[error("segment {segment} has no entry {entry} there")]
    NoSuchEntry { segment: SegmentId, entry: EntryId },
    /// The bookie says itself that it can't give the entry: damaged, in limbo, or another instance's.
    #[error("segment {segment} can't be read: {reason}")]
    Denied { segment: SegmentId, reason: String },
    /// Unreachable, too late, or nonsense: another copy may have it, and so may this one.
    #[error("segment {segment} can't be read: {reason}")]
    Failed { segment: SegmentId, reason: String },
}

impl ReadFailure {
    /// The bookie has responded, and lacks the entry.
    pub fn is_denial(&self) -> bool {
        !matches!(self, Self::Failed { .. })
    }
}

impl BookieClient {
    /// Reads from one member. Every entry is verified, header and payload, and follows `from` without a hole.
    pub async fn read_from(&self, member: Member, range: ReadRange) -> Result<Vec<Bytes>, ReadFailure> {
        self.read_within(member, range, self.inner.config.read_timeout).await
    }

    /// Reads from the first of `members` that has the entries, in the order given; those without a connection come
    /// last, because they are likely down.
    pub async fn read(&self, members: &[Member], range: ReadRange) -> Result<Vec<Bytes>, ReadFailure> {
        let mut order: Vec<Member> = members.to_vec();
        order.sort_by_key(|member| !self.is_connected(member.bookie));
        let mut last = ReadFailure::Failed { segment: range.segment, reason: "it has no members".to_owned() };
        for member in order {
            match self.read_from(member, range).await {
                Ok(entries) => return Ok(entries),
                Err(failure) => {
                    tracing::debug!(bookie = %member.bookie, %failure, "trying another copy");
                    // A failure says more than an absence: the failed member may have what the other lacks.
                    if !matches!(
                        (&last, &failure),
                        (ReadFailure::Failed { .. } | ReadFailure::Denied { .. }, ReadFailure::NoSuchEntry { .. })
                    ) || members.len() == 1
                    {
                        last = failure;
                    }
                }
            }
        }
        Err(last)
    }

    /// The verified entries that the bookie has in memory. None: the request failed.
    pub async fn tail(&self, bookie: BookieId, request: &TailRequest) -> Option<Vec<Entry>> {
        let (inner, address) = (&self.inner, self.inner.directory.address(bookie)?);
        let called = inner.tails.call(
            &address,
            Role::Bookie,
            opcode::bookie::TAIL,
            request,
            Vec::new(),
            inner.config.read_timeout,
        );
        let entries = split_entries(called.await.ok()?.payload_bytes()).ok()?;
        for entry in &entries {
            inner.directory.on_read(bookie, entry.header.segment.partition, entry.bytes.len());
        }
        Some(entries)
    }

    async fn read_within(
        &self,
        member: Member,
        range: ReadRange,
        timeout: Duration,
    ) -> Result<Vec<Bytes>, ReadFailure> {
        let failed = |reason: String| ReadFailure::Failed { segment: range.segment, reason };
        let ReadRange { segment, from, to, bytes_max } = range;
        let inner = &self.inner;
        let _slot = inner.reads.acquire().await.map_err(|e| failed(e.to_string()))?;
        let address = inner
            .directory
            .address(member.bookie)
            .ok_or_else(|| failed(format!("bookie {} has no registered address", member.bookie)))?;
        let request = ReadMessage {
            instance: Bytes::copy_from_slice(&member.instance.0),
            partition: segment.partition.0,
            n: segment.n,
            from,
            to,
            max_bytes: bytes_max.min(READ_BYTES_MAX),
        };
        let read = opcode::bookie::READ;
        let pool = &inner.read_pools[inner.next_read.fetch_add(1, Ordering::Relaxed) % inner.read_pools.len()];
        let answer = pool.call(&address, Role::Bookie, read, &request, Vec::new(), timeout).await;
        let answer = answer.map_err(|e| failed(format!("bookie {}: {e}", member.bookie)))?;
        let response =
            ReadResponse::from_frame(&answer).map_err(|e| failed(format!("bookie {}: {e}", member.bookie)))?;
        inner.directory.on_read(member.bookie, segment.partition, answer.payload_len());
        check(member, range, response)
    }
}

fn check(member: Member, range: ReadRange, response: ReadResponse) -> Result<Vec<Bytes>, ReadFailure> {
    let ReadRange { segment, from, to, .. } = range;
    let failed = |reason: &str| ReadFailure::Failed { segment, reason: format!("bookie {}: {reason}", member.bookie) };
    if response.instance != member.instance || response.segment != segment {
        return Err(failed("the response is for another instance or segment"));
    }
    let denied = |reason: &str| ReadFailure::Denied { segment, reason: format!("bookie {}: {reason}", member.bookie) };
    match response.status {
        ReadStatus::Data => {}
        ReadStatus::NoSuchEntry => return Err(ReadFailure::NoSuchEntry { segment, entry: from }),
        ReadStatus::Damaged => return Err(denied("the entry is damaged")),
        ReadStatus::Limbo => return Err(denied("the replica may be incomplete and awaits repair")),
        ReadStatus::WrongInstance => return Err(denied("the instance is gone")),
    }
    let wanted = usize::try_from(to.saturating_sub(from)).unwrap_or(usize::MAX);
    if response.entries.is_empty() || response.entries.len() > wanted {
        return Err(failed("it returned entries that were not requested"));
    }
    for (entry, bytes) in (from..).zip(&response.entries) {
        let header = esker_types::EntryHeader::decode(bytes).map_err(|e| failed(&e.to_string()))?;
        if header.segment != segment || header.entry != entry {
            return Err(failed("it returned other entries than the requested ones"));
        }
    }
    Ok(response.entries)
}
