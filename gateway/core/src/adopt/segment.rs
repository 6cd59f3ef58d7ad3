//! Reads from the replicas of one segment what a metadata row says about it.

use esker_bookie_core::owner::Totals;
use esker_types::entry::{CHAIN_START, NO_SNAPSHOT};
use esker_types::{Entry, EntryHeader, EntryId, EntryKind, Member, Offset, Quorum, SegmentId, SegmentPrologue};
use esker_wire::batch::BatchHeader;
use prost::Message;

use super::survey::Replica;
use super::{Bookies, ReadFailed};
use crate::partition::SnapshotPayload;

/// Methods return `Ok(None)` if no replica can provide an entry that they need.
#[derive(Clone, Copy)]
pub(super) struct SegmentReader<'a> {
    pub bookies: &'a dyn Bookies,
    pub segment: SegmentId,
    /// The longest first.
    pub replicas: &'a [Replica],
}

/// What entry 0 of a segment says.
#[derive(Clone, Debug)]
pub(super) struct Head {
    pub base_offset: Offset,
    pub quorum: Quorum,
    pub members: Vec<Member>,
    pub prologue: SegmentPrologue,
}

impl SegmentReader<'_> {
    pub fn header(&self, entry: EntryId) -> Result<Option<EntryHeader>, ReadFailed> {
        Ok(self.read(entry, entry.saturating_add(1))?.first().map(|entry| entry.header))
    }

    /// The last entry of the longest replica.
    pub fn last_header(&self) -> Result<Option<EntryHeader>, ReadFailed> {
        self.longest().checked_sub(1).map_or(Ok(None), |last| self.header(last))
    }

    pub fn head(&self) -> Result<Option<Head>, ReadFailed> {
        Ok(self.read(0, 1)?.first().and_then(|entry| {
            let prologue = snapshot_of(entry)?.prologue?;
            let quorum =
                Quorum { write: prologue.write_quorum.try_into().ok()?, ack: prologue.ack_quorum.try_into().ok()? };
            let members = prologue.members.iter().map(|member| member.to_member()).collect::<Option<_>>()?;
            quorum.is_valid().then_some(Head { base_offset: entry.header.base_offset, quorum, members, prologue })
        }))
    }

    /// The first entry that ends exactly at `end`.
    pub fn entry_ending_at(&self, end: Offset) -> Result<Option<EntryHeader>, ReadFailed> {
        let (mut low, mut high, mut found) = (0, self.longest(), None);
        while low < high {
            let middle = low + (high - low) / 2;
            let Some(header) = self.header(middle)? else { return Ok(None) };
            match header.end_offset() < end {
                true => low = middle + 1,
                false => (high, found) = (middle, Some(header)),
            }
        }
        Ok(found.filter(|header| header.end_offset() == end))
    }

    /// The bookies that have all entries up to `last`.
    pub fn holders(&self, last: EntryId) -> Vec<Member> {
        self.replicas.iter().filter(|replica| replica.entries > last).map(|replica| replica.member).collect()
    }

    /// Sums over the entries up to `last`. The last snapshot has those of the entries before it.
    pub fn totals(&self, last: &EntryHeader) -> Result<Option<Totals>, ReadFailed> {
        let mut totals = None;
        let complete = last.snap != NO_SNAPSHOT
            && self.scan(last.snap, last, |entry| {
                if entry.header.entry == last.snap {
                    totals = snapshot_of(entry).map(|SnapshotPayload { bytes, first_ts, max_ts, has_data, .. }| {
                        Totals { bytes, first_ts, max_ts, has_data }
                    });
                }
                if let Some(totals) = &mut totals {
                    totals.add(entry, first_timestamp(entry));
                }
            })?;
        Ok(totals.filter(|_| complete))
    }

    /// Of a compacted segment: its sums, and the digest that its entries have as those of the segment `sealed_as`.
    pub fn resealed(&self, last: &EntryHeader, sealed_as: SegmentId) -> Result<Option<(Totals, u64)>, ReadFailed> {
        let (mut totals, mut digest) = (Totals::default(), CHAIN_START);
        let complete = self.scan(0, last, |entry| {
            totals.add(entry, first_timestamp(entry));
            digest = EntryHeader { segment: sealed_as, ..entry.header }.sealed(digest).chain;
        })?;
        Ok(complete.then_some((totals, digest)))
    }

    /// Visits the entries from `from` to `last`. False: one is unreadable, or they do not form a chain.
    fn scan(&self, from: EntryId, last: &EntryHeader, mut visit: impl FnMut(&Entry)) -> Result<bool, ReadFailed> {
        let (mut next, mut previous) = (from, (from == 0).then_some(CHAIN_START));
        while next <= last.entry {
            let entries = self.read(next, last.entry.saturating_add(1))?;
            if entries.is_empty() {
                return Ok(false);
            }
            for entry in entries.iter().take_while(|entry| entry.header.entry <= last.entry) {
                if entry.header.entry != next || previous.is_some_and(|chain| !entry.header.follows(chain)) {
                    return Ok(false);
                }
                visit(entry);
                (next, previous) = (next + 1, Some(entry.header.chain));
            }
        }
        Ok(previous == Some(last.chain))
    }

    /// Empty, or starting with entry `from`. A replica in limbo may have entries beyond its first hole.
    fn read(&self, from: EntryId, to: EntryId) -> Result<Vec<Entry>, ReadFailed> {
        for replica in self.replicas.iter().filter(|replica| replica.entries > from || replica.limbo) {
            let entries = self.bookies.read(replica.member, self.segment, from, to)?;
            if entries.first().is_some_and(|entry| (entry.header.segment, entry.header.entry) == (self.segment, from)) {
                return Ok(entries);
            }
        }
        Ok(Vec::new())
    }

    fn longest(&self) -> u64 {
        self.replicas.first().map_or(0, |replica| replica.entries)
    }
}

fn snapshot_of(entry: &Entry) -> Option<SnapshotPayload> {
    SnapshotPayload::decode(entry.payload()).ok().filter(|_| entry.header.kind == EntryKind::Snapshot)
}

fn first_timestamp(entry: &Entry) -> i64 {
    BatchHeader::parse(&entry.payload()).map_or(entry.header.max_ts, |header| header.base_ts)
}
