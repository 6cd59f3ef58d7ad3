use std::collections::BTreeSet;

use esker_types::{AllRules, Epoch, PartitionId};

use super::*;
use crate::journal::restart::{Evidence, Verdict};
use crate::journal::scan::newer_format;
use crate::journal::sort::SortError;
use crate::testing::{IDS, MemDisk, Node, entry_bytes, seg};
use crate::wire::Read;

const PARTITIONS: u64 = 8;
const ENTRIES: u64 = 20;
const WINDOW: u64 = 48 << 10;

/// Adds one block per entry number, with an entry of each partition.
fn interleave(node: &mut Node<AllRules>, partitions: u64) {
    for entry in 0..ENTRIES {
        (1..=partitions).for_each(|partition| node.add(seg(partition, 1), entry, 3));
        node.pump();
    }
}

fn roll(node: &mut Node<AllRules>) {
    node.state.roll();
    node.pump();
}

/// A bookie with one closed file of interleaved entries and a fence.
fn fragmented() -> (Node<AllRules>, FileId) {
    let mut node = Node::fresh(Limits::default());
    node.fence(seg(1, 1), 3);
    interleave(&mut node, PARTITIONS);
    roll(&mut node);
    let file = next_to_sort(&node).expect("it is fragmented");
    (node, file)
}

fn next_to_sort(node: &Node<AllRules>) -> Option<FileId> {
    node.state.next_to_sort(WINDOW, &BTreeSet::new())
}

fn sort(node: &mut Node<AllRules>, file: FileId) -> FileId {
    let (target, sorted) = node.write_sorted(file, WINDOW).unwrap();
    node.state.on_sorted(sorted).unwrap();
    target
}

fn restarted(disk: &MemDisk) -> (Node<AllRules>, Verdict) {
    assert_eq!(newer_format(disk, IDS), None);
    let (node, restored) = Node::boot(disk.clone(), Limits::default(), BootFacts::default(), &Evidence::default());
    (node, restored.verdict)
}

#[track_caller]
fn assert_holds(node: &mut Node<AllRules>, partitions: impl IntoIterator<Item = u64>) {
    for segment in partitions.into_iter().map(|partition| seg(partition, 1)) {
        let expected: Vec<_> = (0..ENTRIES).map(|entry| entry_bytes(segment, entry)).collect();
        assert_eq!(node.read(segment, 0, u64::MAX).entries, expected, "{segment}");
    }
}

#[test]
fn a_crash_at_any_step_of_a_sort_loses_nothing() {
    let (mut node, source) = fragmented();
    let check = |disk: &MemDisk, used: FileId, unused: FileId| {
        let (mut node, verdict) = restarted(disk);
        assert_eq!((verdict, node.state.max_epoch(PartitionId(1))), (Verdict::Clean, Epoch(3)));
        assert!(node.disk.files.contains_key(&used) && !node.disk.files.contains_key(&unused));
        assert_holds(&mut node, 1..=PARTITIONS);
    };
    let (target, sorted) = node.write_sorted(source, WINDOW).unwrap();
    check(&node.disk, source, target);
    node.state.on_sorted(sorted).unwrap();
    node.pump();
    assert_holds(&mut node, 1..=PARTITIONS);
    check(&node.disk, source, target);
    node.state.roll();
    for (used, unused) in [(source, target), (target, source)] {
        // The footer of the current file, then the header of the next.
        let block = node.state.next_write().unwrap();
        node.poll();
        assert!(node.unlinked.is_empty());
        node.disk.write(&block);
        check(&node.disk, used, unused);
        node.state.on_written(block.head.lsn);
    }
    node.poll();
    assert!(node.unlinked.contains(&source));
    check(&node.disk, target, source);
}

#[test]
fn a_header_that_was_built_before_the_sort_ended_does_not_free_the_source() {
    let (mut node, source) = fragmented();
    let (_, sorted) = node.write_sorted(source, WINDOW).unwrap();
    node.state.roll();
    let footer = node.state.next_write().unwrap();
    node.disk.write(&footer);
    node.state.on_written(footer.head.lsn);
    assert!(node.state.plan_sort(footer.file(), WINDOW).is_none(), "no later header is durable");
    let header = node.state.next_write().unwrap();
    node.state.on_sorted(sorted).unwrap();
    node.disk.write(&header);
    node.state.on_written(header.head.lsn);
    node.pump();
    assert!(!node.unlinked.contains(&source));
    assert_eq!(restarted(&node.disk).1, Verdict::Clean);
}

#[test]
fn a_segment_has_one_run_per_window_and_no_file_is_sorted_twice() {
    let (mut node, source) = fragmented();
    assert_eq!(node.state.next_to_sort(WINDOW, &BTreeSet::from([source])), None);
    let (_, sorted) = node.write_sorted(source, WINDOW).unwrap();
    assert!(sorted.footer.segments.values().all(|runs| runs.len() == 2), "{:?}", sorted.footer);
    node.state.on_sorted(sorted).unwrap();
    assert_eq!(next_to_sort(&node), None);
    roll(&mut node);
    assert_eq!(next_to_sort(&restarted(&node.disk).0), None);
}

#[test]
fn a_file_of_few_partitions_is_not_sorted() {
    let mut node = Node::fresh(Limits::default());
    interleave(&mut node, 3);
    roll(&mut node);
    assert_eq!(next_to_sort(&node), None);
}

#[test]
fn a_file_without_a_footer_is_sorted_too() {
    let mut node = Node::fresh(Limits::default());
    interleave(&mut node, PARTITIONS);
    let (mut node, _) = restarted(&node.disk);
    let source = next_to_sort(&node).unwrap();
    sort(&mut node, source);
    roll(&mut node);
    assert!(node.unlinked.contains(&source));
    assert_holds(&mut node, 1..=PARTITIONS);
    assert_holds(&mut restarted(&node.disk).0, 1..=PARTITIONS);
}

#[test]
fn a_segment_that_is_dropped_during_the_sort_stays_dropped() {
    let (mut node, source) = fragmented();
    let (_, sorted) = node.write_sorted(source, WINDOW).unwrap();
    node.state.drop_segment(seg(1, 1)).unwrap();
    node.pump();
    node.state.on_sorted(sorted).unwrap();
    roll(&mut node);
    let (mut node, _) = restarted(&node.disk);
    assert_eq!(node.state.segment(seg(1, 1)), None);
    assert_holds(&mut node, 2..=PARTITIONS);
}

#[test]
fn a_file_in_which_a_segment_was_dropped_and_stored_again_is_not_sorted() {
    let mut node = Node::fresh(Limits::default());
    interleave(&mut node, PARTITIONS);
    node.state.drop_segment(seg(1, 1)).unwrap();
    node.pump();
    node.add(seg(1, 1), 0, 3);
    node.pump();
    roll(&mut node);
    assert_eq!(next_to_sort(&node), None);
    let source = node.state.file_uses()[0].id;
    let (_, sorted) = node.write_sorted(source, WINDOW).unwrap();
    assert_eq!(node.state.on_sorted(sorted), Err(SortError::Mismatch));
}

#[test]
fn a_damaged_source_or_an_incomplete_result_replaces_nothing() {
    let (mut node, source) = fragmented();
    let (_, mut sorted) = node.write_sorted(source, WINDOW).unwrap();
    sorted.footer.segments.get_mut(&seg(2, 1)).unwrap().pop();
    assert_eq!(node.state.on_sorted(sorted), Err(SortError::Mismatch));
    // The first entry of the third block.
    node.disk.files.get_mut(&source).unwrap()[2 * 4096 + 500] ^= 1;
    assert_eq!(node.write_sorted(source, WINDOW).err(), Some(SortError::Unreadable(2 * 4096)));
}

#[test]
fn a_read_that_was_planned_before_the_sort_reports_no_damage() {
    let (mut node, source) = fragmented();
    let read = Read { instance: IDS.instance, segment: seg(1, 1), from: 0, to: 1, max_bytes: 1 };
    let ReadPlan::Fetch(fetch) = node.state.plan_read(&read) else { panic!("it is in a file") };
    sort(&mut node, source);
    roll(&mut node);
    let damage = fetch.run(&node.disk).damage.expect("the source is gone");
    assert!(!node.state.on_damage(damage));
}

/// Whichever headers are lost, the entries stay readable and the loss is detected without any other evidence.
#[test]
fn a_lost_live_set_is_a_loss_but_costs_no_entry() {
    for (is_source_freed, lost_files) in [(false, 2), (true, 1), (true, 2)] {
        let (mut node, source) = fragmented();
        // Keeps the second file, whose header names the source.
        node.add(seg(99, 1), 0, 1);
        node.pump();
        sort(&mut node, source);
        if is_source_freed {
            roll(&mut node);
        }
        for file in node.started[1..].iter().rev().take(lost_files) {
            node.disk.files.remove(file);
        }
        let (mut node, verdict) = restarted(&node.disk);
        assert!(matches!(verdict, Verdict::Loss { unknown: true, .. }), "{is_source_freed} {lost_files}: {verdict:?}");
        assert_holds(&mut node, 1..=PARTITIONS);
        assert_holds(&mut restarted(&node.disk).0, 1..=PARTITIONS);
    }
}
