//! Finds the object or manifest page that makes an offset unreadable. The same check explains a consumer's failed read, drives the
//! scrub, and precedes the declaration of a lost range.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use esker_cache::{Error, For, Kind};
use esker_cache_core::manifest::{Need, Page, PageRef, first_at_or_after, root_ref};
use esker_cache_core::object::Footer;
use esker_metadata_core::{ObjectPlace, PartitionInfo, PartitionRecord};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Offset, PageKey, PartitionId, SegmentId};

use super::ReadPath;
use super::{ReadError, ReadSource};
use crate::storage::bucket::{Bucket, Unreadable};

/// Pages kept between steps: a few paths from the root to a leaf.
const PAGES_MAX: usize = 32;

/// What one step reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// One block through the caches, as a consumer does. Their backoff applies.
    Cached,
    /// One segment's footer from the store: finds missing and truncated objects.
    Footers,
    /// One block from the store.
    Blocks,
}

/// The result of one step.
#[derive(Debug)]
pub struct Checked {
    /// Where the next step begins.
    pub next: Offset,
    /// Read from the store.
    pub bytes: u64,
    pub unreadable: Option<Unreadable>,
}

/// Walks the objects of one partition. Each step uses the current metadata, so retention and compaction can run meanwhile.
pub struct Checker<'a> {
    path: &'a ReadPath,
    bucket: &'a Bucket,
    partition: PartitionId,
    depth: Depth,
    pages: BTreeMap<PageKey, Arc<Page>>,
    footer: Option<(ObjectPlace, Arc<Footer>)>,
}

/// A segment in the bucket.
struct Stored {
    n: u64,
    offsets: Range<Offset>,
    place: ObjectPlace,
    has_replicas: bool,
}

/// Replaces the retriable error of a failed read with a fatal one if the cause is a missing or corrupt object.
pub(super) async fn explain(path: &ReadPath, source: &ReadSource, offset: Offset, error: ReadError) -> ReadError {
    let suspect = error.error_code() == Some(ErrorCode::OffsetNotAvailable);
    let Some(bucket) = path.storage.bucket.as_ref().filter(|bucket| suspect && bucket.reader.has_recent_loss()) else {
        return error;
    };
    let checked = Checker::new(path, bucket, source.partition(), Depth::Cached).step(offset).await;
    let found = checked.ok().flatten().and_then(|checked| checked.unreadable);
    let Some(found) = found.filter(|found| !found.is_redundant && found.offsets.contains(&offset)) else {
        return error;
    };
    // This client continues at the leader, which reports it.
    if !source.reaches_log_end() {
        return path.cluster.not_owner(source.partition(), ErrorCode::NotOwner);
    }
    if !bucket.findings.confirms(&found, bucket.store.is_read_only()) {
        return error;
    }
    let error = ErrorInfo::new(ErrorCode::CorruptBatch, format!("{found}. {}", found.advice()));
    let error = ErrorInfo { from: found.offsets.start, to: found.offsets.end, ..error };
    // Only the leader checks the object again, and so can end the condition.
    if source.is_leader() {
        bucket.findings.add(found);
    }
    error
}

impl<'a> Checker<'a> {
    pub fn new(path: &'a ReadPath, bucket: &'a Bucket, partition: PartitionId, depth: Depth) -> Self {
        Self { path, bucket, partition, depth, pages: BTreeMap::new(), footer: None }
    }

    /// Checks the first offset from `offset` on that is in the bucket and not declared lost. None: there is none.
    ///
    /// # Errors
    /// Failures of the store that say nothing about the object.
    pub async fn step(&mut self, offset: Offset) -> Result<Option<Checked>, Error> {
        match self.attempt(offset).await? {
            // Bytes can be corrupted in transit, and the object can have been replaced since metadata was read.
            Some(Checked { unreadable: Some(_), .. }) => self.attempt(offset).await,
            checked => Ok(checked),
        }
    }

    async fn attempt(&mut self, offset: Offset) -> Result<Option<Checked>, Error> {
        let Some(info) = self.path.cluster.view.read(|state| state.partition_info(self.partition)) else {
            return Ok(None);
        };
        let record = &info.record;
        let offset = first_kept(record, offset);
        let in_manifest = record.root.as_ref().filter(|root| offset < root.end_offset.min(rows_from(&info)));
        let listed = match in_manifest {
            Some(root) => match self.listed(root_ref(root), offset).await {
                Ok(listed) => listed,
                Err((page, error)) if error.kind.is_loss() => {
                    let unreadable = self.unreadable_page(&info, &page, &error);
                    let next = page.end_offset.min(rows_from(&info));
                    return Ok(Some(Checked { next, bytes: 0, unreadable: Some(unreadable) }));
                }
                Err((_, error)) => return Err(error),
            },
            None => None,
        };
        let stored = listed.or_else(|| in_rows(&info, offset));
        if let Some(offsets) = hole(&info, offset, stored.as_ref()) {
            let (next, name, object) = (offsets.end, self.name(record), String::new());
            let hole = Unreadable {
                partition: record.id,
                name,
                object,
                is_page: false,
                is_missing: true,
                offsets,
                is_redundant: false,
            };
            return Ok(Some(Checked { next, bytes: 0, unreadable: Some(hole) }));
        }
        let Some(stored) = stored else { return Ok(None) };
        if stored.offsets.start > offset {
            return Ok(Some(Checked { next: stored.offsets.start, bytes: 0, unreadable: None }));
        }
        self.segment(record, &stored, offset).await.map(Some)
    }

    /// The first segment of the manifest that ends after `offset`, or the page that failed.
    async fn listed(&mut self, root: PageRef, offset: Offset) -> Result<Option<Stored>, (PageRef, Error)> {
        if self.pages.len() > PAGES_MAX {
            self.pages.clear();
        }
        loop {
            let at_hand = |of: &PageRef| self.pages.get(&of.key).cloned();
            let needed = match at_hand(&root).as_deref() {
                Some(Page::Root(top)) => match first_at_or_after(top, offset, &at_hand) {
                    Ok(entry) => {
                        return Ok(entry.map(|entry| Stored {
                            n: entry.n,
                            offsets: entry.base_offset..entry.end_offset,
                            place: entry.place,
                            has_replicas: false,
                        }));
                    }
                    Err(Need(of)) => of,
                },
                Some(_) => return Ok(None),
                None => root.clone(),
            };
            let page = match self.depth {
                Depth::Cached => self.bucket.reader.page(&needed, For::Scan).await,
                Depth::Footers | Depth::Blocks => self.bucket.reader.verify_page(&needed).await,
            };
            self.pages.insert(needed.key, page.map_err(|error| (needed.clone(), error))?);
        }
    }

    async fn segment(&mut self, record: &PartitionRecord, stored: &Stored, offset: Offset) -> Result<Checked, Error> {
        let mut offsets = stored.offsets.clone();
        let error = match self.read(stored, offset, &mut offsets).await {
            Ok(bytes) => return Ok(Checked { next: offsets.end, bytes, unreadable: None }),
            Err(error) if error.kind.is_loss() => error,
            Err(error) => return Err(error),
        };
        // Compaction, and a leader that recovers the last segment, cannot work with a part of a segment.
        let is_last = record.last.as_ref().is_some_and(|last| last.n == stored.n);
        let compaction = self.path.cluster.view.read(|state| state.topic(record.topic)?.settings.compaction());
        if is_last || compaction.is_some() {
            offsets = stored.offsets.clone();
        }
        let unreadable = Unreadable {
            partition: record.id,
            name: self.name(record),
            object: stored.place.key.to_string(),
            is_page: false,
            is_missing: error.kind == Kind::NotFound,
            offsets: first_kept(record, offsets.start)..offsets.end,
            is_redundant: stored.has_replicas,
        };
        Ok(Checked { next: offsets.end, bytes: 0, unreadable: Some(unreadable) })
    }

    /// Reads the footer and the block at `offset`, and narrows `offsets` to that block. Returns the bytes read.
    async fn read(&mut self, stored: &Stored, offset: Offset, offsets: &mut Range<Offset>) -> Result<u64, Error> {
        let (reader, place) = (&self.bucket.reader, &stored.place);
        let segment = SegmentId { partition: self.partition, n: stored.n };
        // Not kept after a failure, so that the second attempt can tell a missing object from a corrupt block.
        let footer = match self.footer.take().filter(|(known, _)| known == place) {
            Some((_, footer)) => footer,
            None if self.depth == Depth::Cached => reader.footer(segment, place, For::Scan).await?,
            None => reader.verify_footer(segment, place).await?,
        };
        let Some(number) = footer.block_of(offset).filter(|_| self.depth != Depth::Footers) else {
            return Ok(place.footer_len.into());
        };
        let read = match self.depth {
            Depth::Cached => reader.block(segment, place, &footer, number, For::Scan).await.map(|_| 0),
            Depth::Footers | Depth::Blocks => reader.verify_block(place, &footer, number).await,
        };
        if !read.as_ref().is_err_and(|error| error.kind == Kind::NotFound) {
            let base = |number: u32| footer.blocks.get(number as usize).map(|block| block.base_offset);
            *offsets = base(number).unwrap_or(offsets.start)..base(number + 1).unwrap_or(offsets.end);
        }
        let bytes = read?;
        self.footer = Some((place.clone(), footer));
        Ok(bytes as u64)
    }

    /// Segments that still have a row in metadata are found without the manifest.
    pub fn unreadable_page(&self, info: &PartitionInfo, page: &PageRef, error: &Error) -> Unreadable {
        let affected = first_kept(&info.record, page.base_offset)..page.end_offset.min(rows_from(info));
        Unreadable {
            partition: info.record.id,
            name: self.name(&info.record),
            object: page.key.to_string(),
            is_page: true,
            is_missing: error.kind == Kind::NotFound,
            is_redundant: affected.is_empty(),
            offsets: if affected.is_empty() { page.base_offset..page.end_offset } else { affected },
        }
    }

    fn name(&self, record: &PartitionRecord) -> String {
        let topic = self.path.cluster.view.read(|state| state.topic(record.topic).map(|topic| topic.name.clone()));
        format!("{}/{}", topic.unwrap_or_default(), record.index)
    }
}

/// The first offset from `offset` on that is neither deleted nor declared lost.
fn first_kept(record: &PartitionRecord, offset: Offset) -> Offset {
    let offset = offset.max(record.kept_from());
    record.lost.iter().find(|lost| (lost.from..lost.to).contains(&offset)).map_or(offset, |lost| lost.to)
}

/// The offsets from `offset` on that are neither in a segment nor in a lost range. `next` is the next segment in the bucket.
fn hole(info: &PartitionInfo, offset: Offset, next: Option<&Stored>) -> Option<Range<Offset>> {
    let row = info.chain.iter().find(|row| row.end_offset > offset).map(|row| row.base_offset);
    let lost = info.record.lost.iter().find(|lost| lost.to > offset).map(|lost| lost.from);
    let starts = [row, lost, next.map(|next| next.offsets.start)].into_iter().flatten();
    Some(offset..starts.fold(info.record.next_offset, Offset::min)).filter(|hole| !hole.is_empty())
}

fn rows_from(info: &PartitionInfo) -> Offset {
    info.chain.first().map_or(Offset::MAX, |row| row.base_offset)
}

fn in_rows(info: &PartitionInfo, offset: Offset) -> Option<Stored> {
    info.chain.iter().filter(|row| row.end_offset > offset).find_map(|row| {
        Some(Stored {
            n: row.segment.n,
            offsets: row.base_offset..row.end_offset,
            place: row.object.clone()?,
            has_replicas: row.segment.n >= info.record.copies_from && !row.holders.is_empty(),
        })
    })
}

#[cfg(test)]
mod tests {
    use esker_metadata_core::LostRange;
    use esker_types::TopicId;

    use super::*;

    #[test]
    fn closed_offsets_without_a_segment_or_a_lost_range_are_a_hole() {
        let (born, lost) =
            (PartitionRecord::born(PartitionId(1), TopicId::NIL, 0, 0), vec![LostRange { from: 20, to: 30 }]);
        let record = Arc::new(PartitionRecord { kept: Some(5), log_start: 10, next_offset: 40, lost, ..born });
        let info = PartitionInfo { record, chain: Vec::new() };
        let holes = [0, 20, 40].map(|offset| hole(&info, first_kept(&info.record, offset), None));
        assert_eq!(holes, [Some(5..20), Some(30..40), None]);
    }
}
