//! A compacted partition whose segments come with records, tombstones and transactions, while passes of compaction die at any step and
//! what they wrote is committed or not. Consumers build a table from what they read, some of them slowly: each must have the table
//! that the log says. Each mutant breaks one rule and must be found.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use esker_cache_core::clean::*;
use esker_cache_core::manifest::*;
use esker_cache_core::object::{Encoder, EncoderOptions, Footer, Identity, SegmentFacts, decode_block};
use esker_metadata_core::settings::Compaction;
use esker_metadata_core::{ClosedSegment, LastClosed, PartitionInfo, PartitionRecord, VERSION_MAX};
use esker_types::entry::{CHAIN_START, NO_SNAPSHOT};
use esker_types::random::Rng;
use esker_types::transactions::Aborted;
use esker_types::*;
use esker_wire::batch::{Batch, BatchBuilder, Compression, DecodeLimits, Left, Marker, ProducerStamp, split};

use crate::samples::{Bucket, CLUSTER, index, object_key};

const KEYS: u64 = 12;
const PRODUCERS: u64 = 3;
const WANTS: Compaction =
    Compaction { dirty_ppm: 300_000, min_lag_ms: 0, max_lag_ms: 5_000, tombstones_ms: 400, segment_bytes: 3_000 };

/// What a key says, by the offset that said it.
type Table = BTreeMap<u8, Offset>;

/// A consumer that reads a segment's worth now and then.
struct Reader {
    began: i64,
    at: Offset,
    table: Table,
}

struct World<R: Rules> {
    dice: Rng,
    wall: i64,
    wants: Compaction,
    bucket: Bucket,
    objects: BTreeMap<ObjectKey, Bytes>,
    /// By offset: key and whether it is a tombstone, of records that count in the end.
    truth: BTreeMap<Offset, (u8, bool)>,
    /// Open transactions by producer, with what they wrote.
    open: BTreeMap<u64, Vec<(Offset, u8, bool)>>,
    aborted: Vec<Aborted>,
    /// By the offset of a commit marker: the offsets of its records, and when one of them was last seen in the log.
    commits: BTreeMap<Offset, (Vec<Offset>, i64)>,
    next_n: u64,
    next_offset: Offset,
    cleaner: Option<Cleaner<R>>,
    readers: Vec<Reader>,
    attempts: u64,
    passes: u64,
    dropped: u64,
    finished: u64,
}

impl<R: Rules> World<R> {
    fn new(seed: u64) -> Self {
        Self {
            dice: Rng::new(seed),
            wall: 1_000,
            // With the short deadline the newest segment is compacted while producers write.
            wants: Compaction { max_lag_ms: if seed.is_multiple_of(2) { WANTS.max_lag_ms } else { 150 }, ..WANTS },
            bucket: Bucket::new(),
            objects: BTreeMap::new(),
            truth: BTreeMap::new(),
            open: BTreeMap::new(),
            aborted: Vec::new(),
            commits: BTreeMap::new(),
            next_n: 1,
            next_offset: 0,
            cleaner: None,
            readers: Vec::new(),
            attempts: 10,
            passes: 0,
            dropped: 0,
            finished: 0,
        }
    }

    fn records(&mut self, producer: Option<u64>) -> Batch {
        let compression = if self.dice.below(4) == 0 { Compression::Zstd } else { Compression::None };
        let mut builder = BatchBuilder::new(compression, 100);
        for _ in 0..=self.dice.below(3) {
            let (key, is_tombstone) = (self.dice.below(KEYS) as u8, self.dice.below(4) == 0);
            builder.push(self.wall, Some(&[key]), (!is_tombstone).then_some(&b"value"[..]), &[]);
            let (offset, said) = (self.next_offset, (key, is_tombstone));
            self.next_offset += 1;
            match producer {
                Some(producer) => self.open.entry(producer).or_default().push((offset, said.0, said.1)),
                None => drop(self.truth.insert(offset, said)),
            }
        }
        let stamp = producer.map(|id| ProducerStamp { id: id as i64, epoch: 0, base_sequence: 0 });
        let mut batch = builder.build(stamp);
        if producer.is_some() {
            batch.set_transactional();
        }
        batch
    }

    fn end(&mut self, producer: u64) -> Option<Batch> {
        let wrote = self.open.remove(&producer)?;
        let commit = self.dice.below(2) == 0;
        match commit {
            true => {
                self.truth.extend(wrote.iter().map(|(offset, key, dead)| (*offset, (*key, *dead))));
                self.commits.insert(self.next_offset, (wrote.iter().map(|(offset, ..)| *offset).collect(), self.wall));
            }
            false => {
                let (producer, first, marker) = (ProducerId(producer), wrote[0].0, self.next_offset);
                self.aborted.push(Aborted { producer, first, marker });
            }
        }
        self.next_offset += 1;
        Some(Marker { commit, number: 1 }.batch(self.wall, producer as i64, 0))
    }

    /// A segment is closed, and goes to the bucket when all in it is decided.
    fn write(&mut self) {
        let (segment, base_offset) = (SegmentId::new(7, self.next_n), self.next_offset);
        self.next_n += 1;
        let mut payloads: Vec<(Offset, Bytes)> = vec![(base_offset, Bytes::from_static(b"who has written"))];
        let entries = 1 + self.dice.below(3);
        for entry in 0..entries {
            let mut payload = BytesMut::new();
            for _ in 0..=self.dice.below(2) {
                let from = self.next_offset;
                let producer = self.dice.below(PRODUCERS * 2);
                let made = match producer {
                    producer if producer >= PRODUCERS => Some(self.records(None)),
                    producer if self.dice.below(2) == 0 => self.end(producer),
                    producer => Some(self.records(Some(producer))),
                };
                if let Some(batch) = made {
                    batch.copy_assigned(&mut payload, from, 1);
                }
            }
            if entry + 1 == entries {
                // Its end has to be decided.
                for producer in 0..PRODUCERS {
                    let from = self.next_offset;
                    if let Some(batch) = self.end(producer) {
                        batch.copy_assigned(&mut payload, from, 1);
                    }
                }
            }
            if !payload.is_empty() {
                payloads.push((self.next_offset, payload.freeze()));
            }
        }
        if payloads.len() == 1 {
            self.next_n -= 1;
            return;
        }
        let (mut chain, mut from, mut entries) = (CHAIN_START, base_offset, Vec::new());
        for (number, (to, payload)) in payloads.iter().enumerate() {
            let header = EntryHeader {
                origin: esker_types::Origin::Local,
                kind: if number == 0 { EntryKind::Snapshot } else { EntryKind::Data },
                segment,
                seg_epoch: Epoch(2),
                entry: number as u64,
                base_offset: from,
                count: (to - from) as u32,
                max_ts: if number == 0 { -1 } else { self.wall },
                snap: NO_SNAPSHOT,
                len: payload.len() as u32,
                payload_crc: checksum::crc32c(payload),
                chain: 0,
            };
            let header = header.sealed(chain);
            (chain, from) = (header.chain, *to);
            entries.push(Entry::assemble(header, payload).bytes);
        }
        let facts = SegmentFacts {
            segment,
            seg_epoch: Epoch(2),
            quorum: Quorum { write: 1, ack: 1 },
            base_offset,
            end_offset: self.next_offset,
            last: entries.len() as u64 - 1,
            digest: chain,
            bytes: entries.iter().map(|entry| entry.len() as u64).sum(),
            first_ts: self.wall,
            max_ts: self.wall,
            opened: WallMs(self.wall),
            closed: WallMs(self.wall),
        };
        let key = object_key(segment.n);
        let mut encoder = Encoder::new(Identity { cluster: CLUSTER, key }, EncoderOptions::default());
        encoder.begin(facts).unwrap();
        let touches = |a: &&Aborted| a.marker >= facts.base_offset && a.first < facts.end_offset;
        encoder.set_aborted(self.aborted.iter().filter(touches).copied().collect());
        entries.iter().for_each(|entry| encoder.push(entry).unwrap());
        encoder.end().unwrap();
        let append = vec![self.stored(encoder, &facts, key)];
        self.bucket.edit(&Edit { append, folded_to: segment.n, ..Edit::default() });
    }

    fn stored(&mut self, mut encoder: Encoder, facts: &SegmentFacts, key: ObjectKey) -> LeafEntry {
        let finished = encoder.finish();
        let mut object = BytesMut::new();
        while let Some(chunk) = encoder.take() {
            object.extend_from_slice(&chunk);
        }
        assert!(self.objects.insert(key, object.freeze()).is_none(), "a name is given out once");
        LeafEntry::new(facts, finished.parts[0].place(key, finished.len))
    }

    fn listed(&self) -> (Vec<LeafEntry>, Vec<Cleaned>) {
        if self.bucket.root.is_none() {
            return (Vec::new(), Vec::new());
        }
        let Page::Root(root) = &*self.bucket.root() else { panic!("no root") };
        let get = |of: &PageRef| self.bucket.get(of);
        (overlapping(root, 0, Offset::MAX, usize::MAX, &get).unwrap(), root.cleaned.clone())
    }

    /// All entries of a segment, read through its footer.
    fn read(&self, entry: &LeafEntry) -> (Vec<Entry>, Footer) {
        let object = &self.objects[&entry.place.key];
        let (trailer, _, mut footers) = index(object).unwrap();
        let footer = footers.remove(0);
        let mut entries = Vec::new();
        for (number, info) in (0..).zip(&footer.blocks) {
            let stored = object.slice(info.position as usize..info.position as usize + info.stored as usize);
            let block = decode_block(&trailer.identity, footer.facts.segment, number, info, &stored).unwrap();
            entries.extend(block.entries().map(Result::unwrap));
        }
        (entries, footer)
    }

    /// What a reader of committed records gets.
    fn committed(&self, entry: &LeafEntry) -> Vec<(Offset, u8, bool)> {
        let (entries, footer) = self.read(entry);
        let (mut found, mut at) = (Vec::new(), entry.base_offset);
        for entry in entries {
            assert_eq!(entry.header.base_offset, at, "entries follow each other");
            at = entry.header.end_offset();
            if entry.header.kind != EntryKind::Data {
                continue;
            }
            for batch in split(entry.payload(), true).map(Result::unwrap) {
                let header = *batch.header();
                assert!(header.end_offset() <= at);
                if header.is_control() || batch.is_taken_back(&footer.aborted) {
                    continue;
                }
                for record in batch.records(DecodeLimits::default()).unwrap().map(Result::unwrap) {
                    found.push((record.offset, record.key.unwrap()[0], record.value.is_none()));
                }
            }
            // The end of an entry is the end of a batch: a fetch can't get stuck behind it.
            let last = split(entry.payload(), false).last().unwrap().unwrap();
            assert_eq!(last.header().end_offset(), at);
        }
        assert_eq!(at, entry.end_offset);
        found
    }

    fn table(&self, upto: Offset) -> Table {
        let mut table = Table::new();
        for (offset, (key, is_tombstone)) in self.truth.range(..upto) {
            match is_tombstone {
                true => drop(table.remove(key)),
                false => drop(table.insert(*key, *offset)),
            }
        }
        table
    }

    /// A reader takes the next segment, as the manifest has it now.
    fn read_on(&mut self, index: usize) -> Result<(), String> {
        let (entries, _) = self.listed();
        let at = self.readers[index].at;
        let Some(entry) = entries.iter().find(|entry| entry.end_offset > at) else {
            let reader = self.readers.swap_remove(index);
            // Who takes longer than tombstones stay may miss one.
            if self.wall - reader.began > WANTS.tombstones_ms {
                return Ok(());
            }
            self.finished += 1;
            let expected = self.table(reader.at);
            return match reader.table == expected {
                true => Ok(()),
                false => Err(format!("a consumer has {:?}, the log says {expected:?}", reader.table)),
            };
        };
        let (records, end) = (self.committed(entry), entry.end_offset);
        let reader = &mut self.readers[index];
        for (offset, key, is_tombstone) in records.into_iter().filter(|(offset, ..)| *offset >= at) {
            if self.truth.get(&offset) != Some(&(key, is_tombstone)) {
                return Err(format!("offset {offset} has another record now"));
            }
            match is_tombstone {
                true => drop(reader.table.remove(&key)),
                false => drop(reader.table.insert(key, offset)),
            }
        }
        reader.at = end;
        Ok(())
    }

    /// Offsets of all records and markers in the log.
    fn offsets(&self) -> BTreeSet<Offset> {
        let entries = self.listed().0.iter().flat_map(|entry| self.read(entry).0).collect::<Vec<_>>();
        let data = entries.iter().filter(|entry| entry.header.kind == EntryKind::Data);
        let batches = data.flat_map(|entry| split(entry.payload(), false)).map(Result::unwrap);
        batches
            .flat_map(|batch| batch.records(DecodeLimits::default()).unwrap())
            .map(|record| record.unwrap().offset)
            .collect()
    }

    /// A commit marker outlives the last record of its transaction by `delete.retention.ms`.
    fn markers_stay(&mut self) -> Result<(), String> {
        let offsets = self.offsets();
        for (marker, (records, seen)) in &mut self.commits {
            if records.iter().any(|offset| offsets.contains(offset)) {
                *seen = self.wall;
            }
            if !offsets.contains(marker) && self.wall < *seen + WANTS.tombstones_ms {
                return Err(format!("marker {marker} was removed {} ms after its records", self.wall - *seen));
            }
        }
        Ok(())
    }

    /// One job of compaction. Its outcome may be lost, and so may the whole pass.
    fn clean(&mut self) -> Result<(), String> {
        let (entries, cleaned) = self.listed();
        let Some(newest) = entries.last() else { return Ok(()) };
        let (info, now, wants) = (info_of(newest), WallMs(self.wall), self.wants);
        let scope =
            Scope { info: &info, manifest: Some(Manifest { entries, cleaned }), rows_upto: None, version: VERSION_MAX };
        let history = History::new::<R>(scope, now, &wants);
        if self.dice.below(40) == 0 {
            self.cleaner = None;
        }
        if self.cleaner.is_none() {
            let Ok(due) = history.due::<R>(now, &wants) else { return Ok(()) };
            let keys = Keys::with_room(1 + self.dice.below(KEYS) as usize, 5);
            self.cleaner = Some(Cleaner::new(due, &wants, keys));
        }
        let mut cleaner = self.cleaner.take().unwrap();
        match cleaner.next(&history, now) {
            Job::Learn(segment) => {
                let (entries, footer) = self.read(segment.object().unwrap());
                for entry in entries.iter().filter(|entry| entry.header.kind == EntryKind::Data) {
                    cleaner.pass.learn(entry.payload(), &footer.aborted).unwrap();
                }
                cleaner.learned(&segment);
            }
            Job::Rewrite(run) => {
                let (by, kept) = self.rewrite(&cleaner, &run);
                cleaner.written(&run, by.digest, kept);
                if self.dice.below(5) > 0 {
                    self.markers_stay()?;
                    let replace = Some(Replace { first_n: run.first().n, by });
                    self.bucket.edit(&Edit { replace, ..Edit::default() });
                    self.markers_stay()?;
                }
            }
            Job::Note(note) => {
                let cleaned = Some(history.noted(note, &wants));
                self.bucket.edit(&Edit { cleaned, ..Edit::default() });
                self.passes += 1;
                return Ok(());
            }
        }
        self.cleaner = Some(cleaner);
        Ok(())
    }

    fn rewrite(&mut self, cleaner: &Cleaner<R>, run: &Run) -> (LeafEntry, Kept) {
        let objects: Vec<&LeafEntry> = run.segments.iter().filter_map(Segment::object).collect();
        let last = objects.last().unwrap();
        let segment = SegmentId::new(7, last.n);
        let (_, footer) = self.read(last);
        let facts = SegmentFacts { base_offset: run.first().base_offset, ..footer.facts };
        self.attempts += 1;
        let key = ObjectKey { attempt: self.attempts, ..object_key(last.n) };
        let mut encoder = Encoder::new(Identity { cluster: CLUSTER, key }, EncoderOptions::default());
        encoder.begin_new(facts, run.first().n).unwrap();
        let mut writer = Rewriter::new(segment, facts.seg_epoch, facts.base_offset);
        let mut kept = run.kept.clone();
        for entry in objects {
            let (entries, footer) = self.read(entry);
            for entry in entries.iter().filter(|entry| entry.header.kind == EntryKind::Data) {
                for batch in split(entry.payload(), false).map(Result::unwrap) {
                    match cleaner.pass.clean(&batch, &footer.aborted, &mut kept).unwrap() {
                        Left::All => writer.push(&batch),
                        Left::Some(batch) => writer.push(&batch),
                        Left::Nothing => self.dropped += 1,
                    }
                }
            }
        }
        writer.finish(facts.end_offset);
        if run.is_anchor {
            writer.append_snapshot(&[Bytes::from_static(b"producer"), Bytes::from_static(b"state")]);
        }
        while let Some(entry) = writer.take() {
            encoder.push(&entry.bytes).unwrap();
        }
        let facts = encoder.end_new().unwrap();
        (self.stored(encoder, &facts, key), kept)
    }

    /// A restore reads producer state from the newest segment, starting at the snapshot that its last entry points to.
    fn newest_is_whole(&self) -> Result<(), String> {
        let (entries, _) = self.listed();
        let Some(newest) = entries.last() else { return Ok(()) };
        let (entries, _) = self.read(newest);
        let snap = Some(entries.last().unwrap().header.snap).filter(|snap| *snap != NO_SNAPSHOT);
        match entries[snap.unwrap_or(0) as usize].header.kind {
            EntryKind::Snapshot => Ok(()),
            _ => Err("nobody knows any more who has written".to_owned()),
        }
    }

    fn live(&mut self) -> Result<(), String> {
        for _ in 0..150 {
            self.wall += self.dice.below(60) as i64;
            match self.dice.below(10) {
                0..=1 => self.write(),
                2..=5 => self.clean()?,
                6 if self.readers.len() < 4 => {
                    self.readers.push(Reader { began: self.wall, at: 0, table: Table::new() });
                }
                _ if !self.readers.is_empty() => {
                    let index = self.dice.below(self.readers.len() as u64) as usize;
                    self.read_on(index)?;
                }
                _ => {}
            }
            self.newest_is_whole()?;
        }
        Ok(())
    }

    /// Long after all is written the partition holds what its keys say, and next to nothing else.
    fn settle(&mut self) -> Result<(), String> {
        for _ in 0..200 {
            self.wall += WANTS.max_lag_ms / 20;
            self.clean()?;
        }
        self.readers = vec![Reader { began: self.wall, at: 0, table: Table::new() }];
        while !self.readers.is_empty() {
            self.read_on(0)?;
        }
        let (entries, _) = self.listed();
        let left: Vec<_> = entries.iter().flat_map(|entry| self.committed(entry)).collect();
        let keys: BTreeSet<u8> = left.iter().map(|(_, key, _)| *key).collect();
        // The newest segment keeps its tombstones and markers.
        let (newest_from, offsets) = (entries.last().map_or(0, |newest| newest.base_offset), self.offsets());
        let tombstones = left.iter().filter(|(offset, _, is_tombstone)| *is_tombstone && *offset < newest_from).count();
        let is_stale = |(marker, (records, _)): &(&Offset, &(Vec<Offset>, i64))| {
            offsets.contains(*marker) && !records.iter().any(|offset| offsets.contains(offset))
        };
        let aborts =
            self.aborted.iter().filter(|aborted| aborted.marker < newest_from && offsets.contains(&aborted.marker));
        let markers = self.commits.range(..newest_from).filter(is_stale).count() + aborts.count();
        match (left.len() - keys.len(), tombstones, markers) {
            (0, 0, 0) => Ok(()),
            left => Err(format!("replaced records, tombstones and markers that are left: {left:?}")),
        }
    }
}

/// The metadata of a partition whose only row is that of its newest segment.
pub fn info_of(newest: &LeafEntry) -> PartitionInfo {
    let LeafEntry { n, last, base_offset, end_offset, digest, bytes, first_ts, max_ts, closed, .. } = *newest;
    let mut record = PartitionRecord::born(PartitionId(7), TopicId([1; 16]), 0, 0);
    (record.last, record.copies_from) = (Some(LastClosed { n, last, end_offset, digest }), n);
    let row = ClosedSegment {
        segment: SegmentId::new(7, n),
        seg_epoch: Epoch(2),
        quorum: Quorum { write: 1, ack: 1 },
        members: Vec::new(),
        holders: Vec::new(),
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
        object: Some(newest.place.clone()),
        rewritten: None,
    };
    PartitionInfo { record: record.into(), chain: vec![row.into()] }
}

fn life<R: Rules>(seed: u64) -> (World<R>, Result<(), String>) {
    let mut world = World::new(seed);
    let ended = world.live();
    let ended = ended.and_then(|()| world.settle());
    (world, ended)
}

#[test]
fn every_consumer_builds_the_table_that_the_log_says() {
    let (mut passes, mut dropped, mut finished) = (0, 0, 0);
    let seeds = std::env::var("ESKER_CLEAN_SEEDS").map_or(400, |n| n.parse().expect("a number"));
    for seed in 0..seeds {
        let (world, ended) = life::<AllRules>(seed);
        assert_eq!(ended, Ok(()), "seed {seed}");
        (passes, dropped, finished) = (passes + world.passes, dropped + world.dropped, finished + world.finished);
    }
    println!("{passes} passes dropped {dropped} batches under {finished} consumers");
    assert!(passes > 1_000 && dropped > 10_000 && finished > 500, "nothing was tried");
}

macro_rules! mutants {
    ($($name:ident)*) => { $(
        #[derive(Clone, Copy, Debug, Default)]
        struct $name;

        impl Rules for $name {
            const NAME: &'static str = stringify!($name);
            fn holds(rule: Rule) -> bool {
                rule != Rule::$name
            }
        }
    )* };
}

mutants!(AbortedReplaceNothing TombstonesStay NewestStays);

fn dies<R: Rules>() {
    let found = (0..5_000).find_map(|seed| life::<R>(seed).1.err().map(|why| (seed, why)));
    let (seed, why) = found.unwrap_or_else(|| panic!("{} survives", R::NAME));
    println!("{} dies at seed {seed}: {why}", R::NAME);
}

#[test]
fn each_mutant_dies() {
    dies::<AbortedReplaceNothing>();
    dies::<TombstonesStay>();
    dies::<NewestStays>();
}
