//! Which segments a pass of compaction covers, and what it records.

use std::sync::Arc;

use esker_cache_core::clean::*;
use esker_cache_core::manifest::{Cleaned, LeafEntry};
use esker_cache_core::object::SegmentFacts;
use esker_metadata_core::settings::Compaction;
use esker_metadata_core::{ClosedSegment, LostRange, ObjectPlace, PASSES_MAX, PartitionInfo, RootPlace};
use esker_types::*;

use crate::clean::info_of;
use crate::samples::object_key;

const WANTS: Compaction =
    Compaction { dirty_ppm: 0, min_lag_ms: 0, max_lag_ms: 1_000, tombstones_ms: 10_000, segment_bytes: 1 << 20 };
const EARLY: WallMs = WallMs(500);
const LATE: WallMs = WallMs(1_100);

/// Segment `n` has the offsets from `10 * (n - 1)` on. All records are from time 100.
fn object(n: u64) -> LeafEntry {
    let facts = SegmentFacts {
        segment: SegmentId::new(7, n),
        seg_epoch: Epoch(2),
        quorum: Quorum { write: 1, ack: 1 },
        base_offset: 10 * (n as i64 - 1),
        end_offset: 10 * n as i64,
        last: 1,
        digest: n,
        bytes: 100,
        first_ts: 100,
        max_ts: 100,
        opened: WallMs(100),
        closed: WallMs(100),
    };
    let place = ObjectPlace {
        key: object_key(n),
        position: 0,
        len: 1,
        footer_position: 1,
        footer_len: 1,
        footer_crc: 0,
        size: 2,
    };
    LeafEntry::new(&facts, place)
}

/// Segments `1..=objects` are in the manifest, the others up to `newest` on bookies alone.
struct Partition {
    info: PartitionInfo,
    objects: u64,
    rows_upto: Option<Offset>,
    version: u32,
}

impl Partition {
    fn new(objects: u64, newest: u64) -> Self {
        let mut info = info_of(&object(newest));
        if objects < newest {
            let row =
                |n| Arc::new(ClosedSegment { object: None, ..ClosedSegment::clone(&info_of(&object(n)).chain[0]) });
            info.chain = (objects + 1..=newest).map(row).collect();
        }
        let record = Arc::make_mut(&mut info.record);
        record.copies_from = newest.min(objects + 1);
        let key = PageKey { incarnation: 0, partition: record.id, epoch: record.epoch, seq: 1 };
        let (folded_to, segments, end_offset) = (objects, objects, 10 * objects as i64);
        record.root =
            Some(RootPlace { key, ver: 1, len: 1, crc: 0, folded_to, segments, bytes: 1, base_offset: 0, end_offset });
        Self { info, objects, rows_upto: Some(Offset::MAX), version: 8 }
    }

    fn history(&self, now: WallMs) -> History {
        let manifest = Some(Manifest { entries: (1..=self.objects).map(object).collect(), cleaned: Vec::new() });
        History::new::<AllRules>(
            Scope { info: &self.info, manifest, rows_upto: self.rows_upto, version: self.version },
            now,
            &WANTS,
        )
    }

    /// The first and last segment of each run, whether it is an anchor, and the offset that the note claims.
    fn pass(&self, now: WallMs) -> (Vec<(u64, u64, bool)>, Offset) {
        let history = self.history(now);
        finish(&mut begin(&history, now), &history, now)
    }
}

fn begin(history: &History, now: WallMs) -> Cleaner<AllRules> {
    Cleaner::new(history.due::<AllRules>(now, &WANTS).expect("due"), &WANTS, Keys::with_room(10, 1))
}

fn finish(cleaner: &mut Cleaner<AllRules>, history: &History, now: WallMs) -> (Vec<(u64, u64, bool)>, Offset) {
    let mut runs = Vec::new();
    loop {
        match cleaner.next(history, now) {
            Job::Learn(segment) => cleaner.learned(&segment),
            Job::Rewrite(run) => {
                runs.push((run.first().n, run.last().n, run.is_anchor));
                cleaner.left(&run, Kept::default());
            }
            Job::Note(note) => return (runs, note.upto),
        }
    }
}

#[test]
fn the_newest_segment_is_compacted_at_its_deadline() {
    for objects in [0, 3] {
        let mut partition = Partition::new(objects, 3);
        assert_eq!(partition.pass(EARLY), (vec![(1, 2, false)], 20));
        assert_eq!(partition.pass(LATE), (vec![(1, 2, false), (3, 3, true)], 30));
        partition.version = 7;
        assert_eq!(partition.pass(LATE), (vec![(1, 2, false)], 20));
    }
    assert_eq!(Partition::new(1, 1).history(EARLY).due::<AllRules>(EARLY, &WANTS), Err(Some(LATE)));
}

#[test]
fn a_pass_covers_the_manifest_and_then_the_rows() {
    let mut partition = Partition::new(3, 6);
    assert_eq!(partition.pass(EARLY), (vec![(1, 2, false), (3, 3, true), (4, 5, false)], 50));
    partition.rows_upto = Some(45);
    assert_eq!(partition.pass(EARLY).1, 40, "a transaction is open in segment 5");
    partition.rows_upto = None;
    assert_eq!(partition.pass(EARLY), (vec![(1, 2, false)], 20), "the rows wait for their offload");
}

#[test]
fn rows_are_never_compacted_without_the_objects_before_them() {
    let mut partition = Partition::new(3, 6);
    let scope = Scope { info: &partition.info, manifest: None, rows_upto: Some(Offset::MAX), version: 8 };
    assert_eq!(History::new::<AllRules>(scope, LATE, &WANTS).due::<AllRules>(LATE, &WANTS), Err(None));
    Arc::make_mut(&mut partition.info.record).copies_from = 3;
    assert_eq!(partition.pass(LATE), (vec![(1, 2, false)], 20), "bookies still serve segment 3");
}

#[test]
fn deleted_and_lost_segments_are_skipped() {
    let mut partition = Partition::new(6, 6);
    let record = Arc::make_mut(&mut partition.info.record);
    (record.log_start, record.lost) = (15, vec![LostRange { from: 30, to: 40 }]);
    assert_eq!(partition.pass(EARLY), (vec![(2, 3, false), (5, 5, false)], 50));
}

#[test]
fn a_note_claims_only_what_was_done_if_the_history_shrinks() {
    for jobs in [0, 5] {
        let mut partition = Partition::new(3, 6);
        let history = partition.history(EARLY);
        let mut cleaner = begin(&history, EARLY);
        for _ in 0..jobs {
            let Job::Learn(segment) = cleaner.next(&history, EARLY) else { panic!("five segments are dirty") };
            cleaner.learned(&segment);
        }
        partition.rows_upto = None;
        assert_eq!(finish(&mut cleaner, &partition.history(EARLY), EARLY).1, 20);
    }
}

#[test]
fn tombstones_expire_however_frequent_passes_are() {
    let (info, mut cleaned) = (info_of(&object(1)), Vec::<Cleaned>::new());
    // A thousand passes within `delete.retention.ms`; the offset of each is its time.
    for now in (0..5 * WANTS.tombstones_ms).step_by(10) {
        let manifest = Some(Manifest { entries: Vec::new(), cleaned });
        let history =
            History::new::<AllRules>(Scope { info: &info, manifest, rows_upto: None, version: 8 }, WallMs(now), &WANTS);
        cleaned = history.noted(Cleaned { upto: now, at: WallMs(now), tombstones: 1 }, &WANTS);
        assert!(cleaned.len() <= PASSES_MAX);
        let expired = cleaned.iter().map(|note| note.upto).filter(|at| at + WANTS.tombstones_ms <= now).max();
        assert!(now - expired.unwrap_or(0) <= WANTS.tombstones_ms * 11 / 10, "at {now} only up to {expired:?}");
    }
}
