//! What the index returns, and how it reads a manifest.

use std::ops::Range;
use std::sync::Arc;

use esker_types::{Epoch, Offset, WallMs};

use crate::records::{ClosedSegment, ObjectPlace, RootPlace};

/// One segment, wherever it is described.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    pub n: u64,
    /// No batch in it has a higher leader epoch. After compaction, batches can have lower ones.
    pub epoch: Epoch,
    pub base_offset: Offset,
    /// Exclusive.
    pub end_offset: Offset,
    /// Of all entries, before compression in the bucket.
    pub bytes: u64,
    pub first_ts: i64,
    /// Includes records below the log start. -1: no record has a timestamp. `i64::MAX` while the segment is open.
    pub max_ts: i64,
    /// `i64::MAX` while the segment is open.
    pub closed: WallMs,
    pub source: Source,
}

/// Where a segment is described.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// Only in the manifest; this object is its only copy.
    Manifest(ObjectPlace),
    /// In the metadata. It can be on bookies, in the bucket, or both.
    Row(Arc<ClosedSegment>),
    /// Only its leader knows its size and timestamps.
    Open,
}

impl From<&Arc<ClosedSegment>> for Segment {
    fn from(row: &Arc<ClosedSegment>) -> Self {
        let ClosedSegment { segment, seg_epoch, base_offset, end_offset, bytes, first_ts, max_ts, closed, .. } = **row;
        let source = Source::Row(row.clone());
        Self { n: segment.n, epoch: seg_epoch, base_offset, end_offset, bytes, first_ts, max_ts, closed, source }
    }
}

impl Segment {
    /// Its place in the bucket. None: it is not offloaded.
    pub fn object(&self) -> Option<&ObjectPlace> {
        match &self.source {
            Source::Manifest(place) => Some(place),
            Source::Row(row) => row.object.as_ref(),
            Source::Open => None,
        }
    }

    pub fn is_open(&self) -> bool {
        self.source == Source::Open
    }
}

/// The totals of all segments below one page of a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageSummary {
    pub last_n: u64,
    pub base_offset: Offset,
    /// Exclusive.
    pub end_offset: Offset,
    pub bytes: u64,
    pub max_ts: i64,
}

#[derive(Clone, Debug)]
pub enum Node {
    Page(PageSummary),
    Segment(Segment),
}

impl Node {
    pub(super) fn offsets(&self) -> Range<Offset> {
        match self {
            Self::Page(page) => page.base_offset..page.end_offset,
            Self::Segment(segment) => segment.base_offset..segment.end_offset,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Page(page) => page.bytes,
            Self::Segment(segment) => segment.bytes,
        }
    }
}

/// How a walk continues after a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visit {
    /// With the children of this page. After a segment it is the same as `Skip`.
    Enter,
    /// With the next node that is not below this one.
    Skip,
    Stop,
}

/// Read access to the pages of manifests.
pub trait Manifest {
    /// Names a page that is not loaded. The caller loads it and repeats the lookup.
    type Miss;

    /// Visits the nodes below `root` depth first, in offset order. Returns `Ok` only if no node was left out other than by
    /// `visit`'s choice.
    fn walk(&self, root: &RootPlace, visit: &mut dyn FnMut(Node) -> Visit) -> Result<(), Self::Miss>;
}

/// For callers that cannot wait for the bucket: a lookup succeeds only if the rows decide it.
#[derive(Clone, Copy, Debug)]
pub struct NoManifest;

/// The result depends on segments that only the manifest lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NeedsManifest;

impl Manifest for NoManifest {
    type Miss = NeedsManifest;

    fn walk(&self, _: &RootPlace, _: &mut dyn FnMut(Node) -> Visit) -> Result<(), NeedsManifest> {
        Err(NeedsManifest)
    }
}
