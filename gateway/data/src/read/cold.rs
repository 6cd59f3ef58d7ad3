use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use bytes::Bytes;
use esker_bookie_client::{ReadFailure, ReadRange};
use esker_bookie_core::wire::READ_BYTES_MAX;
use esker_cache::{For, Reservation};
use esker_gateway_core::partition::{Location, SegmentPlace, locate_closed};
use esker_metadata_core::{ClosedSegment, RootPlace};
use esker_types::entry::ENTRY_HEADER_LEN;
use esker_types::error::ErrorInfo;
use esker_types::{EntryHeader, EntryId, EntryKind, ErrorCode, Member, Offset, PartitionId, TopicId};
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

use super::bucket::BucketCursor;
use super::damage::{one_entry, read_error};
use super::{Chunk, Origin, ReadError};
use super::{ReadPath, ReadSource};
use crate::storage::tail::CachedEntry;
use crate::write::shard::Control;

/// Reads one partition from bookies and the bucket, forward, and keeps reads ahead of its client.
pub struct ColdReader {
    path: Arc<ReadPath>,
    source: ReadSource,
    cursor: Option<Cursor>,
    bucket: Option<BucketCursor>,
    /// Of what was read last.
    origin: Origin,
    /// A further limit on one read from bookies, beside `read.ahead-bytes`.
    pub(super) bookie_bytes_max: usize,
}

/// Where reading goes on.
struct Cursor {
    place: SegmentPlace,
    next: EntryId,
    /// Offset that `next` begins at or before.
    offset: Offset,
    ahead: Option<Ahead>,
    /// The last read was short, because the entries lie far apart in a journal file that is not sorted yet.
    is_scattered: bool,
}

/// The next read from bookies. Dropping it cancels the read.
struct Ahead {
    task: AbortOnDropHandle<Result<Vec<Bytes>, ReadFailure>>,
    _reserved: Reservation,
}

/// Closed segments with more entries than this are searched by halves before they are read.
const SCAN_MAX: u64 = 2;

impl ColdReader {
    pub fn new(path: Arc<ReadPath>, source: ReadSource) -> Self {
        Self { path, source, cursor: None, bucket: None, origin: Origin::Bookies, bookie_bytes_max: usize::MAX }
    }

    /// Where what was read last came from.
    pub fn origin(&self) -> Origin {
        self.origin
    }

    /// What is stored at `offset`, as far as it is acked. Reading on where the last chunk ended costs no search.
    pub async fn read(&mut self, offset: Offset) -> Result<Chunk, ReadError> {
        // One of the places where the offset should be did not give it: the next one is the last that is asked.
        let mut missed = false;
        self.path.storage.pace.on_read();
        loop {
            if let Some(mut bucket) = self.bucket.take().filter(|bucket| bucket.offset == offset) {
                let partition = self.source.partition();
                let read = async move {
                    let found = bucket.read(partition).await;
                    (bucket, found)
                };
                let Some((bucket, found)) = self.path.storage.replay_threads.run(read).await else {
                    return Err(ErrorInfo::new(ErrorCode::OffsetNotAvailable, "the read was cancelled"));
                };
                match found {
                    Ok(found) if !found.is_empty() => {
                        (self.bucket, self.origin) = (Some(bucket), Origin::Bucket);
                        return Ok(Chunk::Entries(found));
                    }
                    // A manifest and an object that do not agree: asking again would not end.
                    Ok(_) if !bucket.has_begun() => {
                        let message = format!(
                            "no object of partition {} holds offset {offset}, where one should",
                            self.source.partition()
                        );
                        return Err(ErrorInfo::new(ErrorCode::Internal, message));
                    }
                    Ok(_) => {}
                    // The object may have moved since: metadata is asked once more (R15).
                    Err(error) if missed => return Err(error),
                    Err(_) => missed = true,
                }
            }
            let mut cursor =
                match self.cursor.take().filter(|cursor| cursor.offset == offset && cursor.next < cursor.place.entries)
                {
                    Some(cursor) => cursor,
                    None => match self.locate(offset).await? {
                        Location::End => return Ok(Chunk::End),
                        Location::Lost { from, to } => return Ok(Chunk::Lost { from, to }),
                        Location::Folded(root) => {
                            self.bucket = self.folded(offset, &root).await?;
                            continue;
                        }
                        Location::Segment(place)
                            if place.copies.is_empty() || (self.stays_in_bucket(&place) && !missed) =>
                        {
                            self.bucket = Some(self.object(offset, &place)?);
                            continue;
                        }
                        Location::Segment(place) => self.seek(place, offset).await?,
                    },
                };
            let entries = match (self.fetch(&mut cursor).await, &cursor.place.object) {
                (Ok(entries), object) => {
                    // Who reads what is in the bucket already replays: the budget of replays holds for it here too.
                    self.origin = if object.is_some() { Origin::Copies } else { Origin::Bookies };
                    if let (Some(_), Some(bucket)) = (object, &self.path.storage.bucket) {
                        bucket.reader.pass(For::Scan, entries.iter().map(|entry| entry.len() as u64).sum()).await;
                    }
                    entries
                }
                (Err(_), Some(_)) if !missed && self.path.storage.bucket.is_some() => {
                    (self.bucket, missed) = (Some(self.object(offset, &cursor.place)?), true);
                    continue;
                }
                // Compaction has put something in its place since.
                (Err(_), None) if !missed && self.has_moved(&cursor.place) => {
                    missed = true;
                    continue;
                }
                (Err(error), _) => return Err(error),
            };
            if let Some(found) = self.go_on(cursor, &entries, offset)? {
                return Ok(Chunk::Entries(found));
            }
        }
    }

    /// Moves the cursor behind the entries that it gave. None: they were only snapshots, or lie before the offset.
    fn go_on(
        &mut self,
        mut cursor: Cursor,
        entries: &[Bytes],
        offset: Offset,
    ) -> Result<Option<Vec<CachedEntry>>, ReadError> {
        cursor.next += entries.len() as u64;
        let bytes: usize = entries.iter().map(Bytes::len).sum();
        cursor.is_scattered = bytes < self.range(&cursor).bytes_max as usize / 2;
        let place = &cursor.place;
        let found = readable(entries, offset, place.end_offset, place.stored != place.segment)?;
        if let Some(last) = found.last() {
            cursor.offset = last.end_offset;
            self.read_ahead(&mut cursor);
            self.cursor = Some(cursor);
            return Ok(Some(found));
        }
        if cursor.next < cursor.place.entries {
            self.cursor = Some(cursor);
        } else if cursor.place.end_offset > offset {
            let message = format!("segment {} does not hold offset {offset}", cursor.place.segment);
            return Err(ErrorInfo::new(ErrorCode::Internal, message));
        }
        Ok(None)
    }

    /// Bookies keep copies of the newest segments that are in the bucket already. A replay that gets there leaves them to
    /// those who read nothing older: it would take gigabytes through the same processes as live traffic.
    fn stays_in_bucket(&self, place: &SegmentPlace) -> bool {
        self.origin == Origin::Bucket && place.object.is_some()
    }

    fn has_moved(&self, place: &SegmentPlace) -> bool {
        let stored = |row: &Arc<ClosedSegment>| row.stored();
        !place.open
            && self.path.cluster.view.read(|state| state.segment(place.segment).map(stored)) != Some(place.stored)
    }

    fn object(&self, offset: Offset, place: &SegmentPlace) -> Result<BucketCursor, ReadError> {
        let Some(object) = place.object.clone() else {
            let message = format!("segment {} has neither replicas nor an object", place.segment);
            return Err(ErrorInfo::new(ErrorCode::OffsetNotAvailable, message));
        };
        BucketCursor::at_object(&self.path, offset, place.segment, object, place.end_offset)
    }

    /// A manifest without the offset is an older one than the record that pointed to it: never "not there".
    async fn folded(&self, offset: Offset, root: &RootPlace) -> Result<Option<BucketCursor>, ReadError> {
        match BucketCursor::at_root(&self.path, offset, self.source.partition(), root).await? {
            Some(cursor) => Ok(Some(cursor)),
            None => {
                let message =
                    format!("offset {offset} is not in the manifest of partition {}", self.source.partition());
                Err(ErrorInfo::new(ErrorCode::OffsetNotAvailable, message))
            }
        }
    }

    /// Asks the partition's owner core, which knows what may be served.
    async fn locate(&self, offset: Offset) -> Result<Location, ReadError> {
        if !self.source.is_leader() {
            let info = self.path.cluster.view.read(|state| state.partition_info(self.source.partition()));
            let readable = info.as_ref().filter(|info| offset >= info.record.log_start);
            let found = readable.and_then(|info| locate_closed(info, offset));
            return found.ok_or_else(|| self.path.cluster.not_owner(self.source.partition(), ErrorCode::NotOwner));
        }
        let (reply, answer) = oneshot::channel();
        self.path
            .shards
            .tell(self.source.partition(), Control::Locate { partition: self.source.partition(), offset, reply })
            .await;
        match answer.await {
            Ok(Ok(location)) => Ok(location),
            Ok(Err(refusal)) => Err(ErrorInfo::new(refusal.code, refusal.reason)),
            Err(_) => Err(self.path.cluster.not_owner(self.source.partition(), ErrorCode::NotOwner)),
        }
    }

    /// Finds an entry at or shortly before the one that holds `offset`: the last whose base offset is not above it.
    async fn seek(&self, place: SegmentPlace, offset: Offset) -> Result<Cursor, ReadError> {
        let (mut low, mut high) = (place.from_entry, place.entries);
        // Invariant: entry `low` begins at or below the offset, entry `high` above it (or there is none).
        'search: while offset > place.base_offset && high - low > SCAN_MAX {
            let middle = low + (high - low) / 2;
            // Damaged entries must not hide the others. If the offset is in one, the read that follows fails.
            let mut probe = middle;
            let entry = loop {
                match self.path.storage.bookies.read(&place.copies, one_entry(place.stored, probe)).await {
                    Ok(entry) => break entry,
                    Err(failure) if failure.is_denial() && probe + 1 < high => {
                        probe = (2 * probe - middle + 1).min(high - 1);
                    }
                    Err(failure) if !failure.is_denial() && place.object.is_none() => {
                        return Err(Box::pin(read_error(&self.path, place.stored, probe, &failure)).await);
                    }
                    // The read tries the bucket next.
                    Err(failure) if !failure.is_denial() => break 'search,
                    Err(_) => {
                        high = middle;
                        continue 'search;
                    }
                }
            };
            let base = entry.first().and_then(|bytes| EntryHeader::decode(bytes).ok()).map(|header| header.base_offset);
            match base {
                Some(base) if base <= offset => low = probe,
                Some(_) => high = middle,
                None => return Err(ErrorInfo::new(ErrorCode::Internal, "an entry came back empty")),
            }
        }
        Ok(Cursor { place, next: low, offset, ahead: None, is_scattered: false })
    }

    async fn fetch(&self, cursor: &mut Cursor) -> Result<Vec<Bytes>, ReadError> {
        self.path.metrics.bookie_reads.inc();
        let read = match cursor.ahead.take() {
            Some(mut ahead) => match (&mut ahead.task).await {
                Ok(read) => read,
                Err(_) => Err(ReadFailure::Failed {
                    segment: cursor.place.stored,
                    reason: "the read was cancelled".to_owned(),
                }),
            },
            None => {
                let copies = self.copies(cursor);
                self.path.storage.bookies.read(&copies, self.range(cursor)).await
            }
        };
        match read {
            Ok(entries) => Ok(entries),
            // Boxed, so that the futures of ordinary reads stay small.
            Err(failure) => Err(Box::pin(read_error(&self.path, cursor.place.stored, cursor.next, &failure)).await),
        }
    }

    /// Starts the next read of the same segment, so that it is there when the client has taken what we have.
    fn read_ahead(&self, cursor: &mut Cursor) {
        if cursor.next < cursor.place.entries {
            let (bookies, copies, range) = (self.path.storage.bookies.clone(), self.copies(cursor), self.range(cursor));
            let Some(_reserved) = self.path.storage.read_ahead.reserve_speculative(range.bytes_max as usize) else {
                return;
            };
            let task = AbortOnDropHandle::new(tokio::spawn(async move { bookies.read(&copies, range).await }));
            cursor.ahead = Some(Ahead { task, _reserved });
        }
    }

    fn copies(&self, cursor: &Cursor) -> Vec<Member> {
        read_order(&cursor.place.copies, self.source.topic(), self.source.partition(), cursor.is_scattered)
    }

    fn range(&self, cursor: &Cursor) -> ReadRange {
        let bytes_max = self.path.config.read.ahead_bytes.as_usize().min(self.bookie_bytes_max);
        let bytes_max = u32::try_from(bytes_max).unwrap_or(u32::MAX).min(READ_BYTES_MAX);
        ReadRange { segment: cursor.place.stored, from: cursor.next, to: cursor.place.entries, bytes_max }
    }
}

/// Replicas in an order that differs by partition, so that readers spread over bookies. Scattered entries are read
/// along with those of other partitions, so a topic's partitions then prefer the same bookie: otherwise every bookie
/// reads its whole journal.
fn read_order(replicas: &[Member], topic: TopicId, partition: PartitionId, is_scattered: bool) -> Vec<Member> {
    let mut replicas = replicas.to_vec();
    if is_scattered {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        replicas.sort_by_cached_key(|replica| hasher.hash_one((topic, replica.bookie)));
    } else if !replicas.is_empty() {
        let by = (partition.0 % replicas.len() as u64) as usize;
        replicas.rotate_left(by);
    }
    replicas
}

/// The entries with records that end behind `offset` and may be served.
pub(super) fn readable(
    entries: &[Bytes],
    offset: Offset,
    end: Offset,
    compacted: bool,
) -> Result<Vec<CachedEntry>, ReadError> {
    let mut found = Vec::with_capacity(entries.len());
    for bytes in entries {
        let header = EntryHeader::decode(bytes)
            .map_err(|e| ErrorInfo::new(ErrorCode::Internal, format!("an entry does not parse: {e}")))?;
        let end_offset = header.end_offset();
        let has_records = header.kind == EntryKind::Data && header.count > 0;
        if has_records && end_offset > offset && end_offset <= end {
            let entry = CachedEntry::new(&header, bytes.slice(ENTRY_HEADER_LEN..));
            found.push(CachedEntry { compacted: compacted || entry.compacted, ..entry });
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use esker_types::{BookieId, InstanceId};

    use super::*;

    fn order(bookies: &[u64], topic: u8, partition: u64, is_scattered: bool) -> Vec<u64> {
        let member = |id: &u64| Member { bookie: BookieId(*id), instance: InstanceId::NIL };
        let replicas: Vec<Member> = bookies.iter().map(member).collect();
        let ordered = read_order(&replicas, TopicId([topic; 16]), PartitionId(partition), is_scattered);
        ordered.iter().map(|replica| replica.bookie.0).collect()
    }

    #[test]
    fn scattered_reads_of_a_topic_prefer_one_bookie_and_other_reads_spread() {
        let spread = [0, 1, 2].map(|partition| order(&[1, 2, 3], 1, partition, false));
        assert_eq!(spread, [[1, 2, 3], [2, 3, 1], [3, 1, 2]]);

        let preferred = order(&[1, 2, 3], 1, 0, true);
        assert_eq!(BTreeSet::from_iter(preferred.clone()), BTreeSet::from([1, 2, 3]), "every replica is tried");
        for partition in 0..12 {
            for bookies in [[1, 2, 3], [2, 3, 1], [3, 2, 1]] {
                assert_eq!(order(&bookies, 1, partition, true), preferred, "partition {partition} on {bookies:?}");
            }
        }

        let first: BTreeSet<u64> = (0..64).map(|topic| order(&[1, 2, 3], topic, 0, true)[0]).collect();
        assert_eq!(first, BTreeSet::from([1, 2, 3]), "topics spread over bookies");
    }
}
