use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use esker_bookie_client::ReadRange;
use esker_bookie_core::wire::READ_BYTES_MAX;
use esker_cache::{Budget, For, Reservation};
use esker_cache_core::object::BLOCK_TARGET;
use esker_gateway_core::partition::{Location, SegmentPlace, locate_closed};
use esker_metadata_core::{ClosedSegment, RootPlace};
use esker_types::entry::ENTRY_HEADER_LEN;
use esker_types::error::ErrorInfo;
use esker_types::{EntryHeader, EntryId, EntryKind, ErrorCode, Member, Offset, PartitionId, TopicId};
use tokio::sync::oneshot;

use super::ahead::ReadAhead;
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
    /// The limit in effect.
    read_bytes: usize,
    /// See [`super::PartitionReader::charge_memory`].
    pub(super) is_charged: bool,
}

/// Where reading goes on.
struct Cursor {
    place: SegmentPlace,
    next: EntryId,
    /// Offset that `next` begins at or before.
    offset: Offset,
    ahead: ReadAhead,
    /// The last read was short, because the entries lie far apart in a journal file that is not sorted yet.
    is_scattered: bool,
}

/// The size of reads from bookies while half of their memory is in use.
const SHORT_READ_BYTES: usize = 1 << 20;
/// Charged for each entry beside its batches.
const ENTRY_OVERHEAD: usize = 256;
/// Closed segments with more entries than this are searched before they are read.
const SCAN_MAX: u64 = 2;
/// The first steps of a search interpolate. Later ones bisect, in case the entries differ widely.
const INTERPOLATIONS: u32 = 4;

impl ColdReader {
    pub fn new(path: Arc<ReadPath>, source: ReadSource) -> Self {
        Self {
            path,
            source,
            cursor: None,
            bucket: None,
            origin: Origin::Bookies,
            bookie_bytes_max: usize::MAX,
            read_bytes: 0,
            is_charged: false,
        }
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
        let budget = &self.path.storage.memory.bookie_reads;
        let allowed = if budget.used() > budget.limit() / 2 { SHORT_READ_BYTES } else { READ_BYTES_MAX as usize };
        self.read_bytes = self.path.config.read.ahead_bytes.as_usize().min(self.bookie_bytes_max).min(allowed);
        loop {
            if let Some(mut bucket) = self.bucket.take().filter(|bucket| bucket.offset == offset) {
                let partition = self.source.partition();
                let reserved = self.reserve(&self.path.storage.memory.bucket_reads, BLOCK_TARGET).await;
                let read = async move {
                    let found = bucket.read(partition).await;
                    (bucket, found)
                };
                let Some((bucket, found)) = self.path.storage.replay_threads.run(read).await else {
                    return Err(ErrorInfo::new(ErrorCode::OffsetNotAvailable, "the read was cancelled"));
                };
                match found {
                    Ok(found) if !found.is_empty() => {
                        let bytes = bucket.block_bytes;
                        (self.bucket, self.origin) = (Some(bucket), Origin::Bucket);
                        return Ok(charged(found, reserved, bytes));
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
            let mut reserved = None;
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
                        Location::Segment(place) => {
                            reserved = self.reserve(&self.path.storage.memory.bookie_reads, self.read_bytes).await;
                            self.seek(place, offset).await?
                        }
                    },
                };
            if reserved.is_none() {
                reserved = self.reserve(&self.path.storage.memory.bookie_reads, self.read_bytes).await;
            }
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
                return Ok(charged(found, reserved, entries.iter().map(Bytes::len).sum()));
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
            self.read_ahead(&mut cursor, entries.len(), bytes);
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
        if let ReadSource::Follower(followed) = &self.source {
            return followed.locate(&self.path, offset).await;
        }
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
        let (mut offsets, mut steps) = (place.base_offset..place.end_offset, 0);
        let replicas = self.path.nearest_first(place.stored, place.copies.clone());
        // Invariant: entry `low` begins at or below the offset, entry `high` above it (or there is none).
        'search: while offset > place.base_offset && high - low > SCAN_MAX {
            steps += 1;
            let middle = match steps <= INTERPOLATIONS {
                true => interpolate(low..high, offsets.clone(), offset),
                false => low + (high - low) / 2,
            };
            // Damaged entries must not hide the others. If the offset is in one, the read that follows fails.
            let mut probe = middle;
            let entry = loop {
                match self.path.storage.bookies.read(&replicas, one_entry(place.stored, probe)).await {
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
            match entry.first().and_then(|bytes| EntryHeader::decode(bytes).ok()) {
                Some(header) if header.base_offset > offset => (high, offsets.end) = (middle, header.base_offset),
                Some(header) if header.end_offset() >= offset => (low, high) = (probe, probe),
                Some(header) => (low, offsets.start) = (probe, header.base_offset),
                None => return Err(ErrorInfo::new(ErrorCode::Internal, "an entry came back empty")),
            }
        }
        Ok(Cursor { place, next: low, offset, ahead: ReadAhead::default(), is_scattered: false })
    }

    async fn fetch(&self, cursor: &mut Cursor) -> Result<Vec<Bytes>, ReadError> {
        self.path.metrics.bookie_reads.inc();
        let read = match cursor.ahead.take(cursor.next).await {
            Some(read) => read,
            None => {
                let range =
                    ReadRange { to: cursor.ahead.start().unwrap_or(cursor.place.entries), ..self.range(cursor) };
                self.path.storage.bookies.read(&self.copies(cursor), range).await
            }
        };
        match read {
            Ok(entries) => Ok(entries),
            // Boxed, so that the futures of ordinary reads stay small.
            Err(failure) => Err(Box::pin(read_error(&self.path, cursor.place.stored, cursor.next, &failure)).await),
        }
    }

    /// Starts the next reads of the segment. The last one returned `count` entries with `bytes` together.
    fn read_ahead(&self, cursor: &mut Cursor, count: usize, bytes: usize) {
        let (replicas, rest) = (self.copies(cursor), self.range(cursor));
        let step = (!cursor.is_scattered).then(|| (count * self.read_bytes / bytes.max(1)) as u64);
        cursor.ahead.fill(&self.path.storage, &replicas, rest, step, self.estimate(self.read_bytes));
    }

    /// A read returns at least one entry, however large.
    fn estimate(&self, bytes: usize) -> usize {
        let largest = match &self.source {
            ReadSource::Leader(handle) => Some(handle.rules().bytes_max),
            ReadSource::Follower(_) | ReadSource::ClosedSegments(_) => self
                .path
                .cluster
                .view
                .read(|state| Some(state.effective(state.topic(self.source.topic())?).max_message_bytes)),
        };
        bytes.max(largest.unwrap_or(0) as usize)
    }

    /// Waits for the memory of a read of `bytes`.
    async fn reserve(&self, budget: &Budget, bytes: usize) -> Option<Reservation> {
        if self.is_charged { Some(budget.acquire(self.estimate(bytes)).await) } else { None }
    }

    fn copies(&self, cursor: &Cursor) -> Vec<Member> {
        let spread =
            read_order(&cursor.place.copies, self.source.topic(), self.source.partition(), cursor.is_scattered);
        self.path.nearest_first(cursor.place.stored, spread)
    }

    fn range(&self, cursor: &Cursor) -> ReadRange {
        let bytes_max = self.read_bytes as u32;
        ReadRange { segment: cursor.place.stored, from: cursor.next, to: cursor.place.entries, bytes_max }
    }
}

/// Replaces the estimate with the `bytes` that were read, and keeps them reserved while one of the entries is in memory.
fn charged(mut entries: Vec<CachedEntry>, reserved: Option<Reservation>, bytes: usize) -> Chunk {
    if let Some(mut reserved) = reserved {
        reserved.resize(bytes + entries.len() * ENTRY_OVERHEAD);
        reserved.attach(entries.iter_mut().map(|entry| &mut entry.batches));
    }
    Chunk::Entries(entries)
}

/// The entry after the first of `entries` that holds `offset` if all hold equally many of `offsets`.
fn interpolate(entries: Range<EntryId>, offsets: Range<Offset>, offset: Offset) -> EntryId {
    let part = offset.abs_diff(offsets.start) as f64 / offsets.end.abs_diff(offsets.start).max(1) as f64;
    let count = entries.end - entries.start;
    entries.start + ((count as f64 * part) as u64).clamp(1, count - 1)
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
