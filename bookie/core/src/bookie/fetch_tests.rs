use std::cell::{Cell, RefCell};

use bytes::Bytes;
use esker_types::{AllRules, Entry, EntryHeader, SegmentId, checksum};
use proptest::prelude::*;

use super::*;
use crate::journal::storage::{EXTENT_BYTES, ReadAt, ReadFault};
use crate::testing::{CONN, IDS, MemDisk, Node, add, entry_bytes, seg};
use crate::wire::{Add, Read, ReadStatus};

/// Counts the bytes that are read.
struct Counting<'a> {
    disk: &'a MemDisk,
    bytes: Cell<usize>,
}

impl ReadAt for Counting<'_> {
    fn files(&self) -> Vec<(FileId, u64)> {
        self.disk.files()
    }

    fn read_at(&self, file: FileId, offset: u64, len: usize) -> Result<Bytes, ReadFault> {
        let bytes = self.disk.read_at(file, offset, len)?;
        self.bytes.set(self.bytes.get() + bytes.len());
        Ok(bytes)
    }
}

/// An entry with so many bytes of payload.
fn sized(segment: SegmentId, entry: u64, len: usize) -> Bytes {
    let payload: Vec<u8> = (0..len).map(|i| (i as u64 * 31 + entry * 7 + segment.partition.0) as u8).collect();
    let header = EntryHeader::decode(&entry_bytes(segment, entry)).expect("a header");
    let header = EntryHeader { len: len as u32, payload_crc: checksum::crc32c(&payload), ..header };
    Entry::assemble(header.sealed(entry), &payload).bytes
}

fn give(node: &mut Node<AllRules>, segment: SegmentId, entry: u64, bytes: Bytes) {
    node.state.on_add(CONN, Add { crc: checksum::crc32c(&bytes), bytes, ..add(segment, entry, 1) });
}

fn node() -> Node<AllRules> {
    Node::fresh(Limits { group_bytes: 4 << 20, ..Limits::default() })
}

/// What comes back of a segment from an entry on, its status, and what was read for it.
fn fetch(node: &Node<AllRules>, segment: SegmentId, from: u64, max_bytes: u32) -> (Vec<Bytes>, ReadStatus, usize) {
    let read = Read { instance: IDS.instance, segment, from, to: u64::MAX, max_bytes };
    let ReadPlan::Fetch(fetch) = node.state.plan_read(&read) else { panic!("it is in a file") };
    let counting = Counting { disk: &node.disk, bytes: Cell::new(0) };
    let response = fetch.run(&counting).response;
    (response.entries, response.status, counting.bytes.get())
}

#[test]
fn one_of_many_in_a_block_costs_its_own_bytes() {
    const LEN: usize = 8 << 10;
    let mut node = node();
    (1..=200).for_each(|partition| give(&mut node, seg(partition, 1), 0, sized(seg(partition, 1), 0, LEN)));
    let write = node.state.next_write().expect("one group");
    assert!(write.len() > 200 * LEN, "all are in one block");
    node.disk.write(&write);
    node.state.on_written(write.head.lsn);
    for partition in [1, 2, 100, 200] {
        let (entries, _, read) = fetch(&node, seg(partition, 1), 0, u32::MAX);
        assert_eq!(entries, [sized(seg(partition, 1), 0, LEN)]);
        assert!(read < 4 * LEN, "{read} bytes were read for one entry of {LEN}");
    }
}

#[test]
fn a_short_read_of_a_large_block_costs_its_own_bytes() {
    const LEN: usize = 64 << 10;
    let (mut node, segment) = (node(), seg(1, 1));
    (0..40).for_each(|entry| give(&mut node, segment, entry, sized(segment, entry, LEN)));
    node.pump();
    for (from, max_bytes) in [(0, 1), (20, 1), (39, u32::MAX)] {
        let (entries, _, read) = fetch(&node, segment, from, max_bytes);
        assert_eq!(entries, [sized(segment, from, LEN)]);
        assert!(read < 2 * LEN, "{read} bytes were read for entry {from}");
    }
}

#[test]
fn bytes_that_do_not_verify_are_damage_of_that_entry_alone() {
    let mut node = node();
    let (one, other) = (seg(1, 1), seg(2, 1));
    for entry in 0..3 {
        give(&mut node, one, entry, sized(one, entry, 10_000));
        (0..10).for_each(|n| give(&mut node, other, entry * 10 + n, sized(other, entry * 10 + n, 10_000)));
    }
    let write = node.state.next_write().expect("one group");
    node.disk.write(&write);
    node.state.on_written(write.head.lsn);
    let place = write.head.placed(one, 1..2).remove(&1).expect("it is there");
    let file = node.disk.files.get_mut(&write.file()).expect("the file");
    file[write.offset() as usize + place.range.start + 5_000] ^= 1;
    assert_eq!(fetch(&node, one, 0, u32::MAX).0, [sized(one, 0, 10_000)]);
    assert_eq!(fetch(&node, one, 1, u32::MAX).1, ReadStatus::Damaged);
    assert_eq!(fetch(&node, one, 2, u32::MAX).0, [sized(one, 2, 10_000)]);
    assert_eq!(fetch(&node, other, 0, u32::MAX).0.len(), 30);
}

/// Records the hints, in order.
struct Hinted<'a>(&'a MemDisk, RefCell<Vec<(u64, usize)>>);

impl ReadAt for Hinted<'_> {
    fn files(&self) -> Vec<(FileId, u64)> {
        self.0.files()
    }

    fn read_at(&self, file: FileId, offset: u64, len: usize) -> Result<Bytes, ReadFault> {
        self.0.read_at(file, offset, len)
    }

    fn will_read(&self, _: FileId, offset: u64, reads: usize) {
        self.1.borrow_mut().push((offset, reads));
    }

    fn prefetch(&self, _: FileId, offset: u64, len: u64) {
        self.1.borrow_mut().push((offset, len as usize));
    }
}

#[test]
fn small_reads_are_announced_by_extent_and_a_response_covers_a_bounded_range() {
    let (mut node, one, other) = (node(), seg(1, 1), seg(2, 1));
    // Blocks of 512 KiB with one small entry each, after the header block: four begin in each extent.
    let large = sized(other, 0, 510 << 10);
    for entry in 0..70 {
        give(&mut node, one, entry, sized(one, entry, 100));
        give(&mut node, other, entry, large.clone());
        node.pump();
    }
    let read = |segment, from| {
        let read = Read { instance: IDS.instance, segment, from, to: u64::MAX, max_bytes: 1 << 20 };
        let ReadPlan::Fetch(fetch) = node.state.plan_read(&read) else { panic!("it is in a file") };
        let hinted = Hinted(&node.disk, RefCell::default());
        (fetch.run(&hinted).response.next, hinted.1.take())
    };
    let (next, hints) = read(one, 0);
    assert_eq!((next, &hints[..2]), (65, &[(0, 4), (EXTENT_BYTES, 4)][..]));
    assert_eq!(read(one, 65), (70, vec![(16 * EXTENT_BYTES, 3)]), "the last extent is still being written");
    assert_eq!(read(other, 0), (3, vec![]), "large reads need no hint");
}

#[test]
fn a_prefetch_loads_whole_blocks_only_for_the_segment_that_fills_them() {
    let (mut node, minor, major) = (node(), seg(1, 1), seg(2, 1));
    let (small, large) = (sized(minor, 0, 130 << 10), sized(major, 0, 300 << 10));
    for entry in 0..3 {
        give(&mut node, minor, entry, small.clone());
        give(&mut node, major, entry, large.clone());
        node.pump();
    }
    let plan = |segment, max_bytes| {
        let read = Read { instance: IDS.instance, segment, from: 1, to: u64::MAX, max_bytes };
        let ReadPlan::Fetch(fetch) = node.state.plan_read(&read) else { panic!("it is in a file") };
        fetch
    };
    let prefetched = |segment| {
        let hinted = Hinted(&node.disk, RefCell::default());
        plan(segment, u32::MAX).prefetch(&hinted);
        hinted.1.take()
    };
    let (block, head) = (432 << 10, 112 + 2 * 40);
    assert_eq!(prefetched(major), [(4096 + block, 2 * block as usize)]);
    assert_eq!(prefetched(minor), [1, 2].map(|number| (4096 + number * block + head, small.len())));
    let is_bulk = [1, 256 << 10, u32::MAX].map(|max_bytes| plan(major, max_bytes).run(&node.disk).is_bulk);
    assert_eq!(is_bulk, [false, true, false], "not for a single entry, nor at the end");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn each_segment_reads_its_own_whatever_shares_its_blocks(
        list in prop::collection::vec((1u64..5, 0usize..40_000), 1..120),
        groups in prop::collection::vec(any::<bool>(), 120),
        max_bytes in prop_oneof![Just(u32::MAX), 0u32..100_000],
    ) {
        let mut node = node();
        let mut expected: BTreeMap<SegmentId, Vec<Bytes>> = BTreeMap::new();
        for ((partition, len), ends) in list.into_iter().zip(groups) {
            let of = expected.entry(seg(partition, 1)).or_default();
            let bytes = sized(seg(partition, 1), of.len() as u64, len);
            give(&mut node, seg(partition, 1), of.len() as u64, bytes.clone());
            of.push(bytes);
            if ends {
                node.pump();
            }
        }
        node.pump();
        for (segment, entries) in expected {
            let mut found = Vec::new();
            while found.len() < entries.len() {
                let (more, status, _) = fetch(&node, segment, found.len() as u64, max_bytes);
                prop_assert_eq!(status, ReadStatus::Data);
                let bytes: usize = more.iter().rev().skip(1).map(Bytes::len).sum();
                prop_assert!(bytes <= max_bytes as usize, "it ends with the entry that reaches the bound");
                found.extend(more);
            }
            prop_assert_eq!(found, entries);
        }
    }
}
