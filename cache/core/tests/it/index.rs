//! The segment index gives the same results as a plain list of all segments, however they are split between manifest and rows.

use std::sync::Arc;

use esker_cache_core::manifest::{Edit, LeafEntry, LoadedPages, Need, Page, PageRef, segment_at_time};
use esker_metadata_core::index::{NeedsManifest, NoManifest, Retention, SegmentIndex};
use esker_metadata_core::{ClosedSegment, LostRange, OpenSegment, PartitionInfo, PartitionRecord};
use esker_types::testing::{OneBroken, without};
use esker_types::*;

use crate::samples::{Bucket, leaf_entry};

const PARTITION: PartitionId = PartitionId(7);
const QUORUM: Quorum = Quorum { write: 1, ack: 1 };
const CLOSED: WallMs = WallMs(1_000_000);

/// Closed segments of ten offsets each, from ordinal 1 and offset 10 on, and an open one of five.
struct Log {
    segments: Vec<LeafEntry>,
    bucket: Bucket,
    folded: usize,
}

impl Log {
    /// One segment for each largest timestamp. The first `folded` are in the manifest.
    fn new(timestamps: impl IntoIterator<Item = i64>, folded: usize) -> Self {
        let segment = |(n, max_ts): (u64, i64)| LeafEntry {
            max_ts,
            closed: CLOSED,
            bytes: 100 + n % 7,
            seg_epoch: Epoch(2 * (n as u32 / 300) + 1),
            ..leaf_entry(n)
        };
        let segments: Vec<LeafEntry> = (1..).zip(timestamps).map(segment).collect();
        let mut bucket = Bucket::new();
        bucket.edit(&Edit { append: segments[..folded].to_vec(), folded_to: folded as u64, ..Edit::default() });
        Self { segments, bucket, folded }
    }

    fn closed_end(&self) -> Offset {
        self.segments.last().unwrap().end_offset
    }

    /// The segments after the first `dropped` are rows, and on bookies.
    fn index(&self, dropped: usize, log_start: Offset, lost: &[(Offset, Offset)]) -> SegmentIndex {
        let (n, base_offset) = (self.segments.len() as u64 + 1, self.closed_end());
        let (seg_epoch, session, members) = (Epoch(99), SessionId(1), Vec::new());
        let record = PartitionRecord {
            log_start,
            next_offset: base_offset,
            open: Some(OpenSegment { n, seg_epoch, session, quorum: QUORUM, members, base_offset, opened: CLOSED }),
            copies_from: dropped as u64 + 1,
            root: self.bucket.root.clone(),
            lost: lost.iter().map(|(from, to)| LostRange { from: *from, to: *to }).collect(),
            ..PartitionRecord::born(PARTITION, TopicId([1; 16]), 0, 0)
        };
        let chain = self.segments[dropped..].iter().map(|entry| row(entry, entry.n <= self.folded as u64)).collect();
        let index = SegmentIndex::from(PartitionInfo { record: Arc::new(record), chain });
        index.with_bounds(log_start, base_offset + 5).with_open_bytes(n, 50)
    }

    /// Loads the pages that the lookup needs into `pages`.
    fn lookup<T>(&self, pages: &mut LoadedPages, find: impl Fn(&LoadedPages) -> Result<T, Need>) -> T {
        loop {
            match find(pages) {
                Ok(found) => return found,
                Err(Need(of)) => assert!(pages.insert(of.key, self.bucket.get(&of).unwrap())),
            }
        }
    }
}

fn row(entry: &LeafEntry, is_offloaded: bool) -> Arc<ClosedSegment> {
    let LeafEntry { n, seg_epoch, base_offset, end_offset, last, digest, bytes, first_ts, max_ts, closed, .. } = *entry;
    let members = vec![Member { bookie: BookieId(1), instance: InstanceId([1; 16]) }];
    Arc::new(ClosedSegment {
        segment: SegmentId { partition: PARTITION, n },
        seg_epoch,
        quorum: QUORUM,
        holders: members.clone(),
        members,
        base_offset,
        end_offset,
        last,
        digest,
        bytes,
        first_ts,
        max_ts,
        opened: closed,
        closed,
        ver: 0,
        object: is_offloaded.then(|| entry.place.clone()),
        rewritten: None,
    })
}

/// Retention as Kafka applies it to a list of segments.
fn retained_from(live: &[LeafEntry], retention: Retention) -> Option<Offset> {
    let mut left = 50 + live.iter().map(|segment| segment.bytes).sum::<u64>();
    let is_deleted = |segment: &&LeafEntry| {
        left -= segment.bytes;
        let newest = if segment.max_ts < 0 { segment.closed } else { WallMs(segment.max_ts) };
        retention.keep_bytes.is_some_and(|keep| left >= keep) || retention.before.is_some_and(|before| newest < before)
    };
    live.iter().take_while(is_deleted).last().map(|segment| segment.end_offset)
}

#[test]
fn every_lookup_agrees_with_a_list_of_all_segments() {
    // In no order, some missing, and the largest in the first leaf.
    let timestamp = |n: i64| match n {
        20 => 90_000,
        _ if n % 701 == 0 => -1,
        _ => n * 10 + n * 7_919 % 5_000,
    };
    let log = Log::new((1..=2_300).map(timestamp), 2_200);
    let pages = &mut LoadedPages::default();
    for dropped in [0, 1_500, 2_048, 2_200] {
        for log_start in [10, 205, 210, 10_250, 14_999, 21_995, 22_500, 23_010] {
            let (index, case) = (log.index(dropped, log_start, &[]), format!("{dropped} dropped, start {log_start}"));
            let live = &log.segments[log.segments.partition_point(|s| s.end_offset <= log_start)..];
            let first = |is_it: &dyn Fn(&LeafEntry) -> bool| live.iter().find(|s| is_it(s)).map_or(2_301, |s| s.n);
            for offset in [0, 209, 10_249, 10_250, 15_010, 22_009, 22_010, 23_014] {
                let found = log.lookup(pages, |pages| index.segment_from(offset, pages)).unwrap();
                assert_eq!(found.n, first(&|s| s.end_offset > offset), "{case}, offset {offset}");
            }
            for time in [0, 4_000, 16_000, 26_500, 50_000, 90_001] {
                let found = log.lookup(pages, |pages| index.segment_at_time(time, 0, pages)).unwrap();
                assert_eq!(found.n, first(&|s| s.max_ts >= time), "{case}, time {time}");
            }
            for epoch in [0, 1, 2, 9, 13, 15, 98].map(Epoch) {
                let found = log.lookup(pages, |pages| index.epoch_boundary(epoch, pages));
                let after = live.iter().find(|s| s.seg_epoch > epoch).map_or(log.closed_end(), |s| s.base_offset);
                let previous = live.iter().map(|s| s.seg_epoch).rfind(|of| *of <= epoch);
                assert_eq!((found.previous, found.offset), (previous, after.max(log_start)), "{case}, {epoch:?}");
            }
            let max = log.lookup(pages, |pages| index.max_timestamp(pages));
            let known = live.iter().filter(|s| s.base_offset >= log_start).map(|s| s.max_ts).max();
            let cut = live.first().filter(|s| s.base_offset < log_start && Some(s.max_ts) > known);
            let to_read = cut.map(|s| log_start..s.end_offset).into_iter().chain(std::iter::once(23_010..23_015));
            assert_eq!((max.known, max.to_read), (known, to_read.collect::<Vec<_>>()), "{case}");
            for before in [None, Some(0), Some(9_000), Some(30_000), Some(100_000), Some(2_000_000)] {
                for keep_bytes in [None, Some(0), Some(5_000), Some(40_000), Some(200_000), Some(1 << 30)] {
                    let retention = Retention { before: before.map(WallMs), keep_bytes };
                    let expected = retained_from(live, retention);
                    let found = log.lookup(pages, |pages| index.retained_from::<AllRules, _>(retention, pages));
                    assert_eq!(found, expected, "{case}, {retention:?}");
                    let of_rows = index.retained_from::<AllRules, _>(retention, &NoManifest);
                    assert!(of_rows == Ok(expected) || of_rows == Err(NeedsManifest), "{case}, {retention:?}");
                }
            }
            let listed = log.lookup(pages, |pages| index.closed_from_ordinal(1_030, 1_200, pages));
            let stored =
                log.segments.iter().filter(|s| s.n >= 1_030 && (s.end_offset > log_start || s.n > dropped as u64));
            assert!(listed.iter().map(|s| s.n).eq(stored.take(1_200).map(|s| s.n)), "{case}");
            assert_eq!(index.local_start(), log.segments[dropped].base_offset.max(log_start), "{case}");
            assert_eq!(index.tiered_end(), Some(22_010).filter(|end| *end > log_start), "{case}");
        }
    }
}

#[test]
fn an_unexpired_segment_in_the_manifest_protects_expired_rows() {
    let log = Log::new([900_000, 5, 5, 5], 2);
    let index = log.index(1, 10, &[]);
    let retention = Retention { before: Some(WallMs(1_000)), keep_bytes: None };
    assert_eq!(index.retained_from::<AllRules, _>(retention, &NoManifest), Err(NeedsManifest));
    assert_eq!(log.lookup(&mut LoadedPages::default(), |p| index.retained_from::<AllRules, _>(retention, p)), None);
    let of_rows = without(Rule::RetentionSeesManifest, || index.retained_from::<OneBroken, _>(retention, &NoManifest));
    assert_eq!(of_rows, Ok(Some(50)));
}

#[test]
fn retention_by_size_needs_no_bucket_while_the_rows_exceed_it() {
    let log = Log::new([900_000, 900_000, 900_000, 900_000], 2);
    let retention = Retention { before: Some(WallMs(1_000)), keep_bytes: Some(150) };
    let index = log.index(2, 10, &[]);
    assert_eq!(index.retained_from::<AllRules, _>(retention, &NoManifest), Ok(Some(40)));
    let stale = index.with_open_bytes(4, 1 << 20);
    assert!(stale.retained_from::<AllRules, _>(retention, &NoManifest).is_err(), "segment 4 counts once, as a row");
}

#[test]
fn a_lookup_reads_few_pages_of_a_long_history() {
    let log = Log::new((1..=8_200).map(|n| n * 10), 8_199);
    let index = log.index(8_199, 15, &[]);
    let retention = Retention { before: Some(WallMs(100)), keep_bytes: Some(400_000) };
    let count = |find: &dyn Fn(&LoadedPages) -> Result<(), Need>| {
        let mut pages = LoadedPages::default();
        log.lookup(&mut pages, find);
        pages.count()
    };
    assert_eq!(count(&|pages| index.segment_from(40_000, pages).map(drop)), 2, "the root and a leaf");
    assert_eq!(count(&|pages| index.segment_from(82_000, pages).map(drop)), 0);
    assert_eq!(count(&|pages| index.max_timestamp(pages).map(drop)), 2, "the root and the leaf with the log start");
    assert_eq!(count(&|pages| index.segment_at_time(40_000, 0, pages).map(drop)), 3);
    assert_eq!(count(&|pages| index.retained_from::<AllRules, _>(retention, pages).map(drop)), 3);
}

#[test]
fn a_deleted_segment_with_a_late_timestamp_does_not_hide_later_leaves() {
    let log = Log::new((1..=1_100).map(|n| if n == 1 { 9_000 } else { n }), 1_100);
    let Page::Root(root) = &*log.bucket.root() else { panic!("no root page") };
    let found = segment_at_time(root, 1_050, 20, &|of: &PageRef| log.bucket.get(of));
    assert_eq!(found.unwrap().map(|entry| entry.n), Some(1_050));
}

#[test]
fn lost_ranges_are_not_counted_and_their_timestamps_not_trusted() {
    let log = Log::new([5, 900, 7, 8], 3);
    let index = log.index(3, 12, &[(20, 30), (44, 46)]);
    assert_eq!([0, 12, 25, 30, 45, 55, 99].map(|offset| index.count_from(offset)), [31, 31, 23, 23, 9, 0, 0]);
    assert_eq!([0, 19, 20, 29, 44].map(|offset| index.skip_gaps(offset)), [12, 19, 30, 30, 46]);
    let max = log.lookup(&mut LoadedPages::default(), |pages| index.max_timestamp(pages));
    assert_eq!((max.known, max.to_read), (Some(7), vec![20..30, 40..50, 50..55]));
}

#[test]
fn a_leaf_whose_offsets_are_all_lost_is_not_read() {
    let mut log = Log::new(1..=2_100, 2_099);
    let Page::Root(root) = &*log.bucket.root() else { panic!("no root page") };
    let leaf = &root.children[0];
    log.bucket.stored.remove(&leaf.key);
    let (index, pages) = (log.index(2_099, 15, &[(15, leaf.end_offset)]), &mut LoadedPages::default());
    assert_eq!(log.lookup(pages, |pages| index.segment_at_time(0, 0, pages)).unwrap().n, 1_025);
    let retention = Retention { before: Some(WallMs(1_030)), keep_bytes: None };
    assert_eq!(log.lookup(pages, |pages| index.retained_from::<AllRules, _>(retention, pages)), Some(10_300));
}
