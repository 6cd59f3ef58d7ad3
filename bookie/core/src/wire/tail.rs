//! TAIL: the newest entries of several segments, from memory. A missing entry says nothing about what the bookie stores.
//!
//! The payload of the response is the entries, in the order of the request.

use std::ops::Range;

use bytes::Bytes;
use esker_types::entry::{ENTRY_HEADER_LEN, EntryError};
use esker_types::{Entry, EntryHeader, EntryId, SegmentId};

use super::WireError;

/// Ranges in one request.
pub const TAIL_RANGES_MAX: usize = 8_192;

#[derive(Clone, PartialEq, prost::Message)]
pub struct TailRequest {
    #[prost(message, repeated, tag = "1")]
    pub ranges: Vec<TailRange>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TailRange {
    #[prost(uint64, tag = "1")]
    pub partition: u64,
    #[prost(uint64, tag = "2")]
    pub n: u64,
    #[prost(uint64, tag = "3")]
    pub from: u64,
    /// Exclusive.
    #[prost(uint64, tag = "4")]
    pub to: u64,
}

impl TailRange {
    pub fn segment(&self) -> SegmentId {
        SegmentId::new(self.partition, self.n)
    }

    pub fn entries(&self) -> Range<EntryId> {
        self.from..self.to
    }
}

/// Splits a payload into entries, and verifies each.
pub fn split_entries(mut rest: Bytes) -> Result<Vec<Entry>, WireError> {
    let mut entries = Vec::new();
    while !rest.is_empty() {
        let need = ENTRY_HEADER_LEN + EntryHeader::decode(&rest)?.len as usize;
        if rest.len() < need {
            return Err(EntryError::Truncated { have: rest.len(), need }.into());
        }
        entries.push(Entry::parse(rest.split_to(need))?);
    }
    Ok(entries)
}
