//! Lookups by offset, ordinal, timestamp, leader epoch and tier.

use std::ops::Range;

use esker_types::{Epoch, Offset};

use super::{Manifest, Node, Segment, SegmentIndex, Source, Visit};
use crate::records::ClosedSegment;

/// What the index knows of the largest timestamp from the log start on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MaxTimestamp {
    /// Of the closed segments whose records are all readable. None: there is no such segment.
    pub known: Option<i64>,
    /// Offsets that can hold a larger one and must be read: the open segment, and segments that are partly deleted or lost.
    pub to_read: Vec<Range<Offset>>,
}

/// Where the batches up to some leader epoch end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochBoundary {
    /// Epoch of the last segment before `offset`. None: there is none.
    pub previous: Option<Epoch>,
    /// No batch before it has a higher epoch.
    pub offset: Offset,
    /// The batch at `offset` has a higher epoch, or the log ends there. If false, compaction may have merged batches of several
    /// epochs into the segments from `offset` on, and only the batches show the boundary.
    pub is_exact: bool,
}

impl SegmentIndex {
    /// The segment that holds `offset`. If the offset is in a gap or below the log start, the first segment after it.
    pub fn segment_from<M: Manifest>(&self, offset: Offset, manifest: &M) -> Result<Option<Segment>, M::Miss> {
        Ok(self.segments(offset..Offset::MAX, 1, manifest)?.pop())
    }

    /// The oldest segment that is known without the manifest. It is the oldest of the log only if nothing was folded.
    pub fn first_after_manifest(&self) -> Option<Segment> {
        self.rows_from(self.log_start).first().map(Segment::from).or_else(|| self.open())
    }

    /// Up to `limit` segments that hold offsets of the range, oldest first.
    pub fn segments<M: Manifest>(
        &self,
        offsets: Range<Offset>,
        limit: usize,
        manifest: &M,
    ) -> Result<Vec<Segment>, M::Miss> {
        let mut found = Vec::new();
        if limit == 0 || offsets.is_empty() {
            return Ok(found);
        }
        self.walk(offsets.start, manifest, |node| {
            if node.offsets().start >= offsets.end {
                return Visit::Stop;
            }
            if let Node::Segment(segment) = node {
                found.push(segment);
            }
            if found.len() < limit { Visit::Enter } else { Visit::Stop }
        })?;
        Ok(found)
    }

    /// Up to `limit` closed segments from ordinal `n` on, for operators. Rows below the log start are included, because they
    /// still use disk space.
    pub fn closed_from_ordinal<M: Manifest>(
        &self,
        n: u64,
        limit: usize,
        manifest: &M,
    ) -> Result<Vec<Segment>, M::Miss> {
        let deleted = self.rows.iter().take_while(|row| row.end_offset <= self.log_start);
        let mut found: Vec<Segment> = deleted.filter(|row| row.segment.n >= n).take(limit).map(Segment::from).collect();
        let from = if n > self.record.folded_to() { self.rows_begin() } else { self.log_start };
        self.walk(from, manifest, |node| match node {
            _ if found.len() == limit => Visit::Stop,
            Node::Page(page) if page.last_n >= n => Visit::Enter,
            Node::Segment(segment) if segment.n >= n && !segment.is_open() => {
                found.push(segment);
                Visit::Skip
            }
            _ => Visit::Skip,
        })?;
        Ok(found)
    }

    /// The first segment that ends above `from` and can hold a record with a timestamp of at least `timestamp`. That record can
    /// be deleted or lost: the caller then repeats the lookup from the end of the segment.
    pub fn segment_at_time<M: Manifest>(
        &self,
        timestamp: i64,
        from: Offset,
        manifest: &M,
    ) -> Result<Option<Segment>, M::Miss> {
        let mut found = None;
        self.walk(from, manifest, |node| match node {
            Node::Page(page) if page.max_ts >= timestamp => Visit::Enter,
            Node::Segment(segment) if segment.max_ts >= timestamp => {
                found = Some(segment);
                Visit::Stop
            }
            _ => Visit::Skip,
        })?;
        Ok(found)
    }

    pub fn max_timestamp<M: Manifest>(&self, manifest: &M) -> Result<MaxTimestamp, M::Miss> {
        let (mut known, mut partial) = (None, Vec::new());
        self.walk(self.log_start, manifest, |node| {
            let offsets = node.offsets();
            match node {
                Node::Page(page) => known = known.max(Some(page.max_ts)),
                Node::Segment(s) if s.is_open() || offsets.start < self.log_start || self.has_lost(&offsets) => {
                    partial.push((s.max_ts, offsets.start.max(self.log_start)..offsets.end));
                }
                Node::Segment(segment) => known = known.max(Some(segment.max_ts)),
            }
            Visit::Skip
        })?;
        let larger = partial.into_iter().filter(|(max_ts, _)| Some(*max_ts) > known);
        Ok(MaxTimestamp { known, to_read: larger.map(|(_, offsets)| offsets).collect() })
    }

    /// Where the batches with leader epochs up to `epoch` end.
    pub fn epoch_boundary<M: Manifest>(&self, epoch: Epoch, manifest: &M) -> Result<EpochBoundary, M::Miss> {
        // The epochs of batches never fall. Those of segments are upper bounds, so `low` only passes batches up to `epoch`.
        let row = self.rows_from(self.log_start).iter().rfind(|row| row.seg_epoch <= epoch);
        let mut previous = row.map(|row| row.seg_epoch);
        let (mut low, mut high) = (row.map_or(self.log_start, |row| row.end_offset), self.end);
        let mut boundary = (self.end, true);
        while low < high {
            let middle = low + (high - low) / 2;
            match self.segment_from(middle, manifest)? {
                Some(segment) if segment.epoch <= epoch => (previous, low) = (Some(segment.epoch), segment.end_offset),
                Some(segment) => {
                    high = middle.min(segment.base_offset);
                    boundary = (segment.base_offset.max(self.log_start), self.is_as_written(&segment));
                }
                None => high = middle,
            }
        }
        Ok(EpochBoundary { previous, offset: boundary.0, is_exact: boundary.1 })
    }

    /// Compaction has not rewritten it. That is recorded only while bookies hold the segment.
    fn is_as_written(&self, segment: &Segment) -> bool {
        match &segment.source {
            Source::Manifest(_) => false,
            Source::Row(row) => row.rewritten.is_none() && is_on_bookies(row, self.record.copies_from),
            Source::Open => true,
        }
    }

    /// The offset from which all records are on bookies.
    pub fn local_start(&self) -> Offset {
        let rows = self.rows_from(self.log_start).iter().rev();
        let first = rows.take_while(|row| is_on_bookies(row, self.record.copies_from)).last();
        first.map_or(self.record.next_offset, |row| row.base_offset).max(self.log_start)
    }

    /// The offset below which all records are in the bucket. None: the record at the log start is not.
    pub fn tiered_end(&self) -> Option<Offset> {
        let rows = self.rows_from(self.log_start).iter().take_while(|row| row.object.is_some());
        let folded = self.record.root.as_ref().map(|root| root.end_offset);
        rows.last().map(|row| row.end_offset).max(folded).filter(|end| *end > self.log_start)
    }

    /// `offset`, or the next one that is neither deleted nor in a lost range.
    pub fn skip_gaps(&self, offset: Offset) -> Offset {
        let lost = self.record.lost.iter();
        lost.fold(offset.max(self.log_start), |at, lost| if (lost.from..lost.to).contains(&at) { lost.to } else { at })
    }

    /// The number of offsets from `offset` to the end that are neither deleted nor in a lost range.
    pub fn count_from(&self, offset: Offset) -> i64 {
        let from = offset.max(self.log_start).min(self.end);
        let lost = self.record.lost.iter().map(|lost| (lost.to.min(self.end) - lost.from.max(from)).max(0));
        self.end - from - lost.sum::<i64>()
    }
}

/// After a restore the newest row has no holders, although the bookies were never told to drop it.
pub(super) fn is_on_bookies(row: &ClosedSegment, copies_from: u64) -> bool {
    row.segment.n >= copies_from && !row.holders.is_empty()
}
