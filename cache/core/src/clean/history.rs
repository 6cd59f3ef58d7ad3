use std::sync::Arc;

use esker_metadata_core::settings::Compaction;
use esker_metadata_core::{ClosedSegment, PASSES_MAX, PartitionInfo, PartitionRecord, feature};
use esker_types::{Offset, Rule, Rules, WallMs};

use super::pass::Expiry;
use crate::manifest::{Cleaned, LeafEntry};

/// The segments that compaction may touch: a prefix of the log, so that a tombstone never goes before the records it deletes.
#[derive(Clone, Debug)]
pub struct History {
    /// From the log start on, in order: objects first, then rows. Segments that were declared lost are left out.
    pub(super) segments: Vec<Segment>,
    /// The segments from which producer state is recovered (R28): the newest closed one, and the newest in the bucket.
    anchors: Vec<u64>,
    /// When an anchor that was left out reaches `max.compaction.lag.ms`.
    anchor_due: Option<WallMs>,
    cleaned: Vec<Cleaned>,
    kept_from: Offset,
    newest_from: Offset,
    version: u32,
}

/// Where a partition's segments are listed.
#[derive(Debug)]
pub struct Scope<'a> {
    pub info: &'a PartitionInfo,
    /// None: it was not read. The history is then empty if the manifest lists a record above the log start.
    pub manifest: Option<Manifest>,
    /// The last stable offset, if segments stay on bookies. None: they are compacted after they have been offloaded.
    pub rows_upto: Option<Offset>,
    /// `cluster.version`.
    pub version: u32,
}

/// All entries of a manifest, and the passes that it records.
#[derive(Debug, Default)]
pub struct Manifest {
    pub entries: Vec<LeafEntry>,
    pub cleaned: Vec<Cleaned>,
}

/// A closed segment, in the bucket or on bookies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Segment {
    Object(LeafEntry),
    Row(Arc<ClosedSegment>),
}

/// What both kinds of [`Segment`] have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    pub n: u64,
    pub base_offset: Offset,
    /// Exclusive.
    pub end_offset: Offset,
    pub bytes: u64,
    /// Changes when the segment is rewritten.
    pub digest: u64,
    pub first_ts: i64,
    pub max_ts: i64,
    pub closed: WallMs,
}

/// A pass that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due {
    pub from: Offset,
    /// Exclusive.
    pub to: Offset,
    pub expiry: Expiry,
}

impl History {
    pub fn new<R: Rules>(scope: Scope<'_>, now: WallMs, wants: &Compaction) -> Self {
        let Scope { info: PartitionInfo { record, chain }, manifest, rows_upto, version } = scope;
        let mut is_complete = manifest.is_some() || !Self::has_objects(record);
        let Manifest { entries, cleaned } =
            manifest.unwrap_or_else(|| Manifest { entries: Vec::new(), cleaned: record.cleaned.clone() });
        let newest = record.last.as_ref().map_or(0, |last| last.n);
        let is_live = |segment: &Segment| segment.summary().is_readable(record);

        let mut segments: Vec<Segment> = entries.into_iter().map(Segment::Object).filter(is_live).collect();
        let mut anchors: Vec<u64> = segments.last().map(|last| last.summary().n).into_iter().chain([newest]).collect();
        // Consumers would still get the records from bookies. Only the newest segment stays there for long.
        let has_replicas = |n: u64| n >= record.copies_from && n != newest;
        if let Some(at) = segments.iter().position(|segment| has_replicas(segment.summary().n)) {
            segments.truncate(at);
            is_complete = false;
        }
        if let Some(stable) = rows_upto.filter(|_| is_complete) {
            let rows = chain.iter().filter(|row| row.segment.n > record.folded_to());
            let is_ready =
                |segment: &Segment| segment.row().is_some_and(|row| row.object.is_none() && row.end_offset <= stable);
            segments.extend(rows.cloned().map(Segment::Row).filter(is_live).take_while(is_ready));
        }
        if !R::holds(Rule::NewestStays) {
            anchors.clear();
        }
        // An anchor at the end is rewritten only to meet the deadline, for it is usually followed by another segment soon.
        let mut anchor_due = None;
        while let Some(last) = segments.last().map(Segment::summary).filter(|last| anchors.contains(&last.n)) {
            if last.n != newest || version >= feature::COMPACT_NEWEST {
                let due = later(last.oldest(), wants.max_lag_ms);
                if due <= now {
                    break;
                }
                anchor_due = anchor_due.into_iter().chain([due]).min();
            }
            segments.pop();
        }
        let newest_from = chain.last().filter(|row| row.segment.n == newest).map_or(Offset::MAX, |row| row.base_offset);
        Self { segments, anchors, anchor_due, cleaned, kept_from: record.kept_from(), newest_from, version }
    }

    /// Whether the manifest lists a record above the log start.
    pub fn has_objects(record: &PartitionRecord) -> bool {
        record.root.as_ref().is_some_and(|root| root.end_offset > record.kept_from())
    }

    pub(super) fn is_anchor(&self, n: u64) -> bool {
        self.anchors.contains(&n)
    }

    pub(super) fn summaries(&self) -> impl Iterator<Item = Summary> {
        self.segments.iter().map(Segment::summary)
    }

    /// The pass that is due now; else when one may be, if nothing is written until then.
    pub fn due<R: Rules>(&self, now: WallMs, wants: &Compaction) -> Result<Due, Option<WallMs>> {
        let from = self.cleaned.last().map_or(0, |last| last.upto).max(self.kept_from);
        let old = |at: WallMs, ms: i64| later(at, ms) <= now;
        let clean_bytes: u64 = self.summaries().filter(|e| e.end_offset <= from).map(|e| e.bytes).sum();
        let (mut to, mut dirty_bytes, mut oldest, mut next) = (from, 0, None, self.anchor_due);
        for entry in self.summaries().filter(|entry| entry.end_offset > from) {
            let newest = WallMs::of_segment(entry.max_ts, entry.closed);
            // Clocks of clients may be ahead: without a lag nobody waits for them.
            if wants.min_lag_ms > 0 && !old(newest, wants.min_lag_ms) {
                next = Some(later(newest, wants.min_lag_ms));
                break;
            }
            (to, dirty_bytes) = (entry.end_offset, dirty_bytes + entry.bytes);
            oldest = oldest.into_iter().chain([entry.oldest()]).min();
        }
        let of_all = |part: u64| u128::from(part) * 1_000_000;
        let much = of_all(dirty_bytes) > u128::from(clean_bytes + dirty_bytes) * u128::from(wants.dirty_ppm);
        let late = oldest.is_some_and(|at| old(at, wants.max_lag_ms));
        let last = self.cleaned.last().filter(|last| last.tombstones > 0);
        let buried = last.is_some_and(|last| old(last.at, wants.tombstones_ms));
        if !much && !late && !buried {
            let times = [
                next,
                oldest.map(|at| later(at, wants.max_lag_ms)),
                last.map(|last| later(last.at, wants.tombstones_ms)),
            ];
            return Err(times.into_iter().flatten().min());
        }
        let seen = self.cleaned.iter().filter(|note| old(note.at, wants.tombstones_ms)).map(|note| note.upto).max();
        let expiry = Expiry {
            tombstones_upto: if R::holds(Rule::TombstonesStay) { seen.unwrap_or(0) } else { to },
            keep_from: self.newest_from,
            retention_ms: wants.tombstones_ms,
            now,
            sets_horizons: self.version >= feature::COMPACT_NEWEST,
        };
        Ok(Due { from, to, expiry })
    }

    /// The notes with one more.
    pub fn noted(&self, note: Cleaned, wants: &Compaction) -> Vec<Cleaned> {
        let (mut notes, now) = (self.cleaned.clone(), note.at);
        notes.push(note);
        // Of those that are old enough for tombstones to go the newest says it all.
        let old = notes.iter().filter(|note| later(note.at, wants.tombstones_ms) <= now).count();
        notes.drain(..old.saturating_sub(1));
        if notes.len() > PASSES_MAX {
            // The tombstones of a removed note expire with those of the next. Thinning out evenly lets every part of them grow old.
            let gap = |at: &usize| notes[at + 1].at.0.saturating_sub(notes[at - 1].at.0);
            let densest = (1..notes.len() - 1).min_by_key(gap).unwrap_or(1);
            notes.remove(densest);
        }
        notes
    }
}

impl Segment {
    pub fn summary(&self) -> Summary {
        match self {
            Self::Object(entry) => {
                let LeafEntry { n, base_offset, end_offset, bytes, digest, first_ts, max_ts, closed, .. } = *entry;
                Summary { n, base_offset, end_offset, bytes, digest, first_ts, max_ts, closed }
            }
            Self::Row(row) => {
                let ClosedSegment { segment, base_offset, end_offset, bytes, digest, first_ts, max_ts, closed, .. } =
                    **row;
                Summary { n: segment.n, base_offset, end_offset, bytes, digest, first_ts, max_ts, closed }
            }
        }
    }

    pub fn object(&self) -> Option<&LeafEntry> {
        if let Self::Object(entry) = self { Some(entry) } else { None }
    }

    pub fn row(&self) -> Option<&Arc<ClosedSegment>> {
        if let Self::Row(row) = self { Some(row) } else { None }
    }
}

impl Summary {
    /// The time from which `max.compaction.lag.ms` counts. A producer's clock that is ahead does not postpone it beyond the close.
    fn oldest(&self) -> WallMs {
        WallMs::of_segment(self.first_ts, self.closed).min(self.closed)
    }

    /// It has offsets above the log start that were not declared lost.
    fn is_readable(&self, record: &PartitionRecord) -> bool {
        let from = self.base_offset.max(record.kept_from());
        from < self.end_offset && !record.lost.iter().any(|lost| lost.from <= from && self.end_offset <= lost.to)
    }
}

fn later(at: WallMs, ms: i64) -> WallMs {
    WallMs(at.0.saturating_add(ms))
}
