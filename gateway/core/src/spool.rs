//! Replication through the bucket: which records an ADD can leave out, and when the bucket is bypassed.

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use esker_bookie_core::owner::Add;
use esker_bookie_core::wire::StageId;
use esker_types::entry::ENTRY_HEADER_LEN;
use esker_types::{EntryKind, Rule, Rules, Time};
use esker_wire::batch::{BATCH_HEADER_LEN, Batch, split};

const FAILURES_MAX: u32 = 3;
const BYPASS: Duration = Duration::from_secs(30);

/// The nodes that have confirmed a batch's records.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Staged {
    #[prost(message, required, tag = "1")]
    pub id: StageId,
    #[prost(uint64, repeated, tag = "2")]
    pub bookies: Vec<u64>,
    /// The session of a gateway. 0: none.
    #[prost(uint64, tag = "3")]
    pub leader: u64,
}

/// UNSPOOL.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Unspool {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(uint32, tag = "2")]
    pub length: u32,
    #[prost(uint32, tag = "3")]
    pub crc: u32,
    /// Of the ids.
    #[prost(uint64, tag = "4")]
    pub session: u64,
    #[prost(message, repeated, tag = "5")]
    pub deliveries: Vec<Delivery>,
}

/// The parts of a spool object for one node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Delivery {
    /// 0: they are for a gateway.
    #[prost(uint64, tag = "1")]
    pub bookie: u64,
    /// The session of that gateway.
    #[prost(uint64, tag = "2")]
    pub leader: u64,
    #[prost(uint64, repeated, tag = "3")]
    pub numbers: Vec<u64>,
    #[prost(uint32, repeated, tag = "4")]
    pub starts: Vec<u32>,
    #[prost(uint32, repeated, tag = "5")]
    pub lengths: Vec<u32>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Unspooled {
    /// For each delivery.
    #[prost(bool, repeated, tag = "1")]
    pub confirmed: Vec<bool>,
}

/// The part of a batch that is staged. The leader changes only the header.
pub fn records_of(batch: &Batch) -> Bytes {
    batch.bytes().slice(BATCH_HEADER_LEN..)
}

/// The staged batches of one partition that are in flight at its leader. They are recognized by their bytes, so the partition's
/// core does not know about staging.
#[derive(Default)]
pub struct StagedBatches<R> {
    batches: VecDeque<(Bytes, Staged)>,
    rules: PhantomData<R>,
}

impl<R: Rules> StagedBatches<R> {
    pub fn push(&mut self, batch: &Batch, staged: Staged) {
        if !staged.bookies.is_empty() {
            self.batches.push_back((records_of(batch), staged));
        }
    }

    /// Forgets the oldest if there are more than the partition has batches in flight.
    pub fn limit(&mut self, in_flight: usize) {
        self.batches.drain(..self.batches.len().saturating_sub(in_flight));
    }

    /// The ranges of the entry that the bookie has. Each is returned once, so a resend is whole.
    pub fn take(&mut self, add: &Add) -> Vec<(Range<usize>, StageId)> {
        let (mut ranges, mut end, bookie) = (Vec::new(), ENTRY_HEADER_LEN, add.member.bookie.0);
        if self.batches.is_empty() || add.entry.header.kind != EntryKind::Data {
            return ranges;
        }
        for batch in split(add.entry.payload(), false).map_while(Result::ok) {
            let records = records_of(&batch);
            end += batch.bytes().len();
            let found =
                self.batches.iter_mut().find(|(bytes, staged)| staged.bookies.contains(&bookie) && *bytes == records);
            let Some((_, staged)) = found else { continue };
            staged.bookies.retain(|other| *other != bookie || !R::holds(Rule::ResendIsWhole));
            ranges.push((end - records.len()..end, staged.id));
        }
        while self.batches.pop_front_if(|(_, staged)| staged.bookies.is_empty()).is_some() {}
        ranges
    }
}

/// Bypasses the bucket after several failures in a row.
#[derive(Default)]
pub struct Breaker {
    failures: u32,
    until: Time,
}

impl Breaker {
    pub fn on_result(&mut self, now: Time, is_ok: bool) {
        self.failures = if is_ok { 0 } else { self.failures.saturating_add(1) };
        if self.failures >= FAILURES_MAX {
            self.until = now + BYPASS;
        }
    }

    pub fn bypasses(&self, now: Time) -> bool {
        now < self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_failures_in_a_row_bypass_the_bucket_and_one_more_renews_that() {
        let mut breaker = Breaker::default();
        let mut after = |now, is_ok| {
            breaker.on_result(now, is_ok);
            breaker.bypasses(now)
        };
        assert_eq!([false, false, true, false, false].map(|is_ok| after(Time::ZERO, is_ok)), [false; 5]);
        assert!(after(Time::ZERO, false) && after(Time::ZERO + BYPASS, false));
        assert!(!after(Time::ZERO + 2 * BYPASS, true));
    }
}
