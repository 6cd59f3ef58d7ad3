//! Sorts closed journal files in the steps of a real bookie. Other events and crashes occur between the steps.

use esker_bookie_core::journal::FileId;
use esker_bookie_core::journal::block::BlockWrite;
use esker_bookie_core::journal::sort::{Sort, Sorted};
use esker_types::Rules;

use super::Journaled;
use crate::plan::Fault;
use crate::sometimes::Case;
use crate::world::{What, World};

/// The background sorter and an erasure can each have a sort in progress.
const SORTS_MAX: usize = 2;

/// The last completed step of a sort.
pub(super) enum SortStep {
    Planned(Sort),
    /// The sorted file has its name, but the directory is not synced.
    Renamed(FileId, Sorted),
    Durable(FileId, Sorted),
}

impl<R: Rules> World<R> {
    /// Chooses any closed file, as an erasure does: simulated files are too small for the sorter's thresholds.
    pub(super) fn begin_sort(&mut self, b: usize) {
        let bookie = &self.bookies[b];
        if !self.plan.sorts || bookie.sorts.len() >= SORTS_MAX || !self.rng.one_in(if self.healed { 30 } else { 2 }) {
            return;
        }
        let Some(state) = &bookie.state else { return };
        let files = state.file_uses();
        let Some(file) = files.get(self.rng.index(files.len())) else { return };
        if let Some(sort) = state.plan_sort(file.id, self.rng.pick(&[1, 12 << 10, 1 << 20])) {
            self.schedule_sort(b, SortStep::Planned(sort));
        }
    }

    fn schedule_sort(&mut self, b: usize, step: SortStep) {
        let mean_us = if self.rng.one_in(4) { self.plan.upkeep_us() } else { self.plan.disk_us };
        let (boot, after) = (self.bookies[b].boot, self.rng.latency_ns(mean_us));
        self.bookies[b].sorts.push_back(step);
        self.queue.after_ns(after, What::Journaled { bookie: b, boot, done: Journaled::SortStep });
    }

    pub(super) fn continue_sort(&mut self, b: usize) {
        match self.bookies[b].sorts.pop_front() {
            Some(SortStep::Planned(sort)) => self.write_sorted(b, &sort),
            Some(SortStep::Renamed(target, sorted)) => {
                self.bookies[b].disk.sync_directory();
                self.schedule_sort(b, SortStep::Durable(target, sorted));
            }
            Some(SortStep::Durable(target, sorted)) => self.use_sorted(b, target, sorted),
            None => {}
        }
        if self.plan.faults.has(Fault::BookieCrash) && !self.healed && self.rng.one_in(12) {
            self.crash_bookie(b, None);
            self.plan_bookie_return(b);
        }
    }

    fn write_sorted(&mut self, b: usize, sort: &Sort) {
        let (source, mut bytes) = (sort.source(), Vec::new());
        let target = FileId { uuid: self.rng.uuid(), ..source };
        let disk = &mut self.bookies[b].disk;
        let result = sort.run(&*disk, target, &mut |block: &BlockWrite| {
            let at = block.offset() as usize;
            bytes.resize(at + block.len(), 0);
            block.copy_to(&mut bytes[at..]);
            Ok(())
        });
        let (now, error) = (self.queue.now(), result.as_ref().err());
        self.trace.note(now, &[0x5027, b as u64], || format!("bookie {b} sorts {source} into {target}: {error:?}"));
        match result {
            Ok(sorted) if disk.link(target, bytes).is_ok() => self.schedule_sort(b, SortStep::Renamed(target, sorted)),
            _ => self.cases.hit(Case::SortFailed),
        }
    }

    fn use_sorted(&mut self, b: usize, target: FileId, sorted: Sorted) {
        let Some(state) = &mut self.bookies[b].state else { return };
        let result = state.on_sorted(sorted);
        self.trace.note(self.queue.now(), &[0x5028, b as u64], || format!("bookie {b} uses {target}: {result:?}"));
        if result.is_ok() {
            self.cases.hit(Case::FileSorted);
            self.check_intact_disk(b);
        } else {
            self.cases.hit(Case::SortOutdated);
            self.bookies[b].disk.unlink(target);
        }
    }

    pub(super) fn abandon_sorts(&mut self, b: usize) {
        let bookie = &mut self.bookies[b];
        if bookie.sorts.drain(..).any(|step| !matches!(step, SortStep::Planned(_))) {
            self.cases.hit(Case::CrashWhileSorting);
        }
        if bookie.state.as_ref().is_some_and(|state| state.replaced_files() > 0) {
            self.cases.hit(Case::CrashBeforeSourceFreed);
        }
    }

    /// Without a disk fault, a bookie can read every entry that it has acknowledged or counts as durable. The checks of
    /// the whole log would miss such a loss, because other replicas have the entry.
    pub(super) fn check_intact_disk(&mut self, b: usize) {
        let bookie = &self.bookies[b];
        let Some(state) = bookie.state.as_ref().filter(|_| bookie.is_serving() && !bookie.disturbed) else { return };
        let durable = |segment| state.segment(segment).map_or(0, |(_, durable, _)| durable);
        let mut entries = state.segment_ids().flat_map(|segment| (0..durable(segment)).map(move |n| (segment, n)));
        if let Some((segment, entry)) = entries.find(|(segment, entry)| self.read_own(b, *segment, *entry).is_none()) {
            self.oracle.fail("I10", format!("bookie {b} cannot read entry {entry} of {segment} from an intact disk"));
        }
        if let Some(segment) = self.oracle.fallen_short(bookie.instance, durable).first() {
            self.oracle.fail("I10", format!("bookie {b} lost acknowledged entries of {segment} on an intact disk"));
        }
    }
}
