//! The open segment while it is written: its entries, the snapshots between them, and where an offset is.

use esker_bookie_core::owner::{Draft, Owner, OwnerEffect};
use esker_metadata_core::OpenSegment;
use esker_types::entry::NO_SNAPSHOT;
use esker_types::segment::MemberRecord;
use esker_types::{EntryId, Epoch, Offset, Rule, Rules, SegmentPrologue, Time};

use super::roll_policy::SegmentFacts;
use crate::partition::common::Common;
use crate::partition::read::SegmentPlace;
use crate::partition::snapshot::SnapshotPayload;
use crate::producers::ProducerTable;

/// One index mark for so many entries.
const INDEX_STEP: u64 = 64;

pub(super) struct Writing<R: Rules> {
    /// Sends entries to the members and counts their answers. Entries come in by [`Writing::append`], effects go out by
    /// [`Writing::poll`].
    pub owner: Owner<R>,
    opened_at: Time,
    /// Narrower than the topic wants, or a member has restarted: to be replaced when enough bookies are running.
    degraded: bool,
    /// `Zones::starts_of` its members when it opened.
    member_starts: u64,
    /// One zone holds an ack quorum of its members.
    misplaced: bool,
    /// First entry of the last complete snapshot.
    snap: EntryId,
    /// Segment size at which the next snapshot is due.
    snapshot_at: u64,
    /// Some (base offset, entry) pairs, ascending: where to begin to look for an offset.
    index: Vec<(Offset, EntryId)>,
    /// Retention waits for its close: none of its records is to be kept.
    expired: bool,
    /// A recovery point waits for its close.
    flushed: bool,
    /// Until the next ack.
    quorum_lost: bool,
}

impl<R: Rules> Writing<R> {
    /// Begins with entry 0. `patience`: how many times longer than usual a member may be silent.
    pub fn start(
        now: Time,
        common: &mut Common,
        open: &OpenSegment,
        epoch: Epoch,
        patience: u32,
        producers: &ProducerTable<R>,
    ) -> Self {
        common.note_start(open.n);
        let mut limits = common.config.owner;
        limits.member_timeout *= patience;
        let mut writing = Self {
            owner: Owner::start(common.spec(open), epoch, limits),
            opened_at: now,
            degraded: false,
            member_starts: common.zones.starts_of(&open.members),
            misplaced: false,
            snap: NO_SNAPSHOT,
            snapshot_at: 0,
            index: Vec::new(),
            expired: false,
            flushed: false,
            quorum_lost: false,
        };
        writing.check_placement(common);
        writing.snapshot(now, producers, common, Some(prologue(common, open)));
        writing
    }

    /// Compares the members with the zones as they are now.
    pub fn check_placement(&mut self, common: &Common) {
        let spec = self.owner.spec();
        self.degraded = spec.quorum.write < common.full_width();
        // Recovery does not trust a restarted member (R83). If a zone is lost next, it would wait for that zone's member.
        self.degraded |= common.zones.is_enforced() && common.zones.starts_of(&spec.members) != self.member_starts;
        self.misplaced = common.zones.is_misplaced(spec.quorum, &spec.members) && R::holds(Rule::MisplacedRolls);
        self.misplaced |= common.zones.blocks_drain(spec.quorum, &spec.members);
    }

    /// A record in it is acked. Only then is there anything to close.
    pub fn has_data(&self) -> bool {
        self.owner.acked_end() > self.owner.spec().base_offset
    }

    /// Acked or not.
    pub fn has_records(&self) -> bool {
        self.owner.next_offset() > self.owner.spec().base_offset
    }

    /// Nothing is acked any more.
    pub fn is_quorum_lost(&self) -> bool {
        self.quorum_lost
    }

    pub fn set_expired(&mut self, expired: bool) {
        self.expired = expired;
    }

    /// Makes the segment due to be closed, unless it has no acked record.
    pub fn flush(&mut self) {
        self.flushed |= self.has_data();
    }

    /// `is_last`: no more records will come. `is_crowded`: with transactions that were taken back.
    pub fn facts<'a>(&self, common: &'a Common, is_last: bool, is_crowded: bool) -> SegmentFacts<'a> {
        let is_lagging = self.owner.abandoned() > 0;
        SegmentFacts {
            config: &common.config,
            settings: &common.settings,
            opened_at: self.opened_at,
            spread: common.spread(self.owner.segment().n),
            has_data: self.has_data(),
            bytes: self.owner.bytes(),
            acked_bytes: self.owner.acked_bytes(),
            // If a zone is lost next, recovery copies all that the abandoned member missed before the partition is writable.
            is_degraded: self.degraded || (is_lagging && common.zones.is_enforced()),
            is_lagging,
            is_misplaced: self.misplaced,
            is_expired: self.expired || self.flushed,
            is_last,
            is_crowded,
            is_quorum_lost: self.quorum_lost,
        }
    }

    pub fn poll(&mut self) -> Option<OwnerEffect> {
        let effect = self.owner.poll()?;
        match &effect {
            OwnerEffect::Acked(_) => self.quorum_lost = false,
            OwnerEffect::QuorumLost => self.quorum_lost = true,
            _ => {}
        }
        Some(effect)
    }

    pub fn append(&mut self, now: Time, mut draft: Draft) {
        draft.snap = self.snap;
        let base_offset = draft.base_offset;
        let entry = self.owner.append(now, draft);
        if entry.is_multiple_of(INDEX_STEP) || self.index.is_empty() {
            self.index.push((base_offset, entry));
        }
    }

    /// Writes producer state as of here, so that whoever comes next has little to read.
    pub fn snapshot_if_due(&mut self, now: Time, producers: &ProducerTable<R>, common: &Common) {
        if self.owner.bytes() >= self.snapshot_at {
            self.snapshot(now, producers, common, None);
        }
    }

    fn snapshot(
        &mut self,
        now: Time,
        producers: &ProducerTable<R>,
        common: &Common,
        mut prologue: Option<SegmentPrologue>,
    ) {
        let upto = self.owner.next_offset();
        let first = self.owner.assigned();
        let chunks = producers.snapshot_at(upto);
        let last = chunks.len() - 1;
        for (i, chunk) in chunks.into_iter().enumerate() {
            let before = self.owner.assigned_totals();
            let draft = SnapshotPayload::draft(prologue.take(), chunk, before, upto);
            if i == last {
                self.snap = first; // complete as of this entry
            }
            self.append(now, draft);
        }
        self.snapshot_at = self.owner.bytes() + common.config.snapshot_bytes;
    }

    /// Where an acked record is.
    pub fn locate(&self, offset: Offset) -> Option<SegmentPlace> {
        let (spec, end_offset) = (self.owner.spec(), self.owner.acked_end());
        if !(spec.base_offset..end_offset).contains(&offset) {
            return None;
        }
        let before = self.index.partition_point(|(base, _)| *base <= offset);
        Some(SegmentPlace {
            stored: self.owner.segment(),
            segment: spec.segment,
            seg_epoch: spec.seg_epoch,
            copies: spec.members.clone(),
            object: None,
            base_offset: spec.base_offset,
            end_offset,
            entries: self.owner.lac(),
            from_entry: before.checked_sub(1).map_or(0, |i| self.index[i].1),
            open: true,
        })
    }
}

/// What entry 0 says of the chain before the segment.
fn prologue(common: &Common, open: &OpenSegment) -> SegmentPrologue {
    let last = common.last();
    SegmentPrologue {
        write_quorum: open.quorum.write.into(),
        ack_quorum: open.quorum.ack.into(),
        members: open.members.iter().map(|m| MemberRecord::from(*m)).collect(),
        epoch: open.seg_epoch.0,
        prev_n: last.as_ref().map_or(0, |last| last.n),
        prev_last: last.as_ref().map_or(0, |last| last.last),
        prev_end_offset: last.as_ref().map_or(0, |last| last.end_offset),
        prev_digest: last.as_ref().map_or(0, |last| last.digest),
    }
}
