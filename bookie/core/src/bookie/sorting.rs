//! Which file to sort, and when the sorted file takes its place.
//!
//! Reads use the sorted file from [`BookieState::on_sorted`] on. A restart uses the source until the next file's LiveSet names
//! the sorted one, and only then is the source freed.

use std::collections::{BTreeMap, BTreeSet};

use esker_types::{PartitionId, Rule, Rules, SegmentId};

use super::files::Phase;
use super::index::Index;
use super::{Action, BookieState};
use crate::journal::files::RetainedFile;
use crate::journal::sort::{Sort, SortError, Sorted};
use crate::journal::{FileId, Lsn};

/// With fewer partitions in a file, each one's reads are nearly sequential anyway.
const PARTITIONS_MIN: usize = 4;
/// Runs of this average size need no sorting: they cost 32 reads per MiB.
const RUN_BYTES_ENOUGH: u64 = 32 << 10;
/// Sorting must divide the number of runs by this at least.
const GAIN_MIN: u64 = 4;
/// A block of a sorted file that does not end with its segment holds more than this.
const SORTED_BLOCK_BYTES_MIN: u64 = 120 << 10;

/// What still counts in one file.
#[derive(Default)]
struct Contents {
    partitions: usize,
    last_partition: Option<PartitionId>,
    segments: u64,
    runs: u64,
    bytes: u64,
    is_ambiguous: bool,
}

impl Contents {
    /// False for a file that was sorted with this window.
    fn needs_sorting(&self, file: &RetainedFile, window_bytes: u64) -> bool {
        let windows = file.valid_len.div_ceil(window_bytes.max(1));
        let runs_after = self.segments.saturating_mul(windows).saturating_add(self.bytes / SORTED_BLOCK_BYTES_MIN);
        self.partitions >= PARTITIONS_MIN
            && self.bytes < self.runs * RUN_BYTES_ENOUGH
            && self.runs / GAIN_MIN >= runs_after
    }
}

impl<R: Rules> BookieState<R> {
    /// The newest closed file that consists of small runs of many partitions, except those in `skipped`.
    pub fn next_to_sort(&self, window_bytes: u64, skipped: &BTreeSet<FileId>) -> Option<FileId> {
        let mut all: BTreeMap<u64, Contents> = BTreeMap::new();
        for (segment, state) in &self.segments {
            for (seq, place) in state.index.places() {
                let Some(file) = self.files.get(&seq) else { continue };
                let of = all.entry(seq).or_default();
                of.partitions += usize::from(of.last_partition.replace(segment.partition) != Some(segment.partition));
                (of.segments, of.runs, of.bytes) = (of.segments + 1, of.runs + place.run_count, of.bytes + place.bytes);
                of.is_ambiguous |= self.is_dropped_after(*segment, file.base);
            }
        }
        let is_due = |file: &&RetainedFile| {
            let contents = all.get(&file.id.seq).filter(|of| !of.is_ambiguous);
            file.holes.is_empty()
                && !skipped.contains(&file.id)
                && contents.is_some_and(|of| of.needs_sorting(file, window_bytes))
        };
        self.files.values().rev().find(is_due).map(|file| file.id)
    }

    /// None: the file is not a closed one that counts, or the journal is between two files.
    pub fn plan_sort(&self, file: FileId, window_bytes: u64) -> Option<Sort> {
        // A later file's header is durable: a restart relies on that when it finds a sorted file.
        let source = self.files.get(&file.seq).filter(|source| source.id == file && self.phase == Phase::Open)?.clone();
        let ranges = self.segments.iter().map(|(segment, state)| (*segment, state.index.ranges_in(file.seq).to_vec()));
        let live = ranges.filter(|(_, ranges)| !ranges.is_empty()).collect();
        Some(Sort { ids: self.ids, source, live, window_bytes })
    }

    /// The sorted file is durable under its name. After an error it is not used, and the caller removes it.
    pub fn on_sorted(&mut self, sorted: Sorted) -> Result<(), SortError> {
        let Sorted { source, file, footer } = sorted;
        let (seq, end) = (source.seq, Lsn(file.base.0 + file.valid_len));
        // Padding can make the file longer than its source. Drops that are not durable yet must lie after its end.
        let is_usable = self.files.get(&seq).is_some_and(|held| held.id == source) && end <= self.writer.durable();
        if !is_usable || self.poisoned || self.recovering {
            return Err(SortError::Mismatch);
        }
        let mut places = BTreeMap::new();
        for (segment, state) in self.segments.iter().filter(|(_, state)| state.index.holds_in(seq).is_some()) {
            let mut index = Index::default();
            footer.segments.get(segment).into_iter().flatten().for_each(|run| index.add(*run, false));
            if index.ranges_in(seq) != state.index.ranges_in(seq) || self.is_dropped_after(*segment, file.base) {
                return Err(SortError::Mismatch);
            }
            places.insert(*segment, index);
        }
        // A segment that was dropped during the sort must stay dropped as a whole.
        let is_split =
            |segment: &SegmentId| self.tombstones.get(segment).is_some_and(|at| file.base < *at && *at < end);
        if footer.segments.keys().any(is_split) {
            return Err(SortError::Mismatch);
        }
        for (segment, index) in places {
            if let Some(state) = self.segments.get_mut(&segment) {
                state.index.replace(index);
            }
        }
        self.files.insert(seq, file);
        match R::holds(Rule::SortKeepsSource) {
            true => self.replaced.push(source),
            false => self.actions.push_back(Action::Unlink(source)),
        }
        Ok(())
    }

    /// Sources of sorted files that take up space until the next file begins.
    pub fn replaced_files(&self) -> usize {
        self.replaced.len()
    }

    /// A restart compares an entry's position with its segment's drop. Sorting could move the entry to before the drop.
    fn is_dropped_after(&self, segment: SegmentId, base: Lsn) -> bool {
        self.tombstones.get(&segment).is_some_and(|at| *at > base)
    }
}
