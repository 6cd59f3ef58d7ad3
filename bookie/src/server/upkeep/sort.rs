//! Sorts closed journal files by segment, so that catch-up reads, offload and repair read long runs.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::Instant;

use esker_bookie_core::journal::block::BlockWrite;
use esker_bookie_core::journal::sort::{Sort, Sorted};
use esker_bookie_core::journal::{FileId, Lsn};
use esker_metadata_core::{Answer, ClusterQuery, Query, feature};
use esker_threads::patiently;

use super::Upkeep;
use super::pace::Paced;
use crate::disk::{AlignedBuf, DiskFile, OpenMode, dir};
use crate::random;

/// Sources that may wait for the next journal file to begin. With more to sort, the current file is ended early.
pub(super) const REPLACED_MAX: usize = 4;

impl Upkeep {
    pub(super) async fn sort_files(&self) {
        let window_bytes = self.config.upkeep.sort_bytes.0;
        if window_bytes == 0 {
            return;
        }
        let mut skipped = BTreeSet::new();
        let mut written = (*self.journal.durable().borrow(), Instant::now());
        let mut has_sorted = false;
        while std::mem::take(&mut has_sorted) || self.sleep(self.config.upkeep.gc_interval.0).await.is_ok() {
            if !self.has_capacity_to_sort(&mut written) {
                continue;
            }
            let Some(file) = self.journal.look(|state| state.next_to_sort(window_bytes, &skipped)) else { continue };
            if self.cancel.run_until_cancelled(self.cluster_version()).await.flatten() < Some(feature::SORTED_FILES) {
                continue;
            }
            if self.journal.look(|state| state.replaced_files()) >= REPLACED_MAX {
                self.journal.change(|state| state.roll());
                continue;
            }
            let Some(sort) = self.journal.look(|state| state.plan_sort(file, window_bytes)) else { continue };
            match self.sort_file(sort).await {
                Ok(()) => has_sorted = true,
                Err(_) if self.cancel.is_cancelled() => return,
                // Garbage collection may have freed it meanwhile.
                Err(_) if !self.counts(file) => {}
                Err(error) => {
                    tracing::warn!(%file, %error, "sorting a journal file failed; it stays unsorted until the next start");
                    skipped.retain(|skipped| self.counts(*skipped));
                    skipped.insert(file);
                }
            }
        }
    }

    fn counts(&self, file: FileId) -> bool {
        self.journal.look(|state| state.file_uses().iter().any(|used| used.id == file))
    }

    /// Sorting takes no space from new entries. If the journal grew faster than sorting may run since the last call, sorting
    /// could not keep up, and would only slow the producers down.
    fn has_capacity_to_sort(&self, written: &mut (Lsn, Instant)) -> bool {
        let now = (*self.journal.durable().borrow(), Instant::now());
        let (lsn, at) = std::mem::replace(written, now);
        let allowed = self.config.upkeep.gc_bytes_per_second.0 as f64 * at.elapsed().as_secs_f64();
        now.0.0.saturating_sub(lsn.0) as f64 <= allowed && self.has_space_to_sort()
    }

    pub(super) fn has_space_to_sort(&self) -> bool {
        self.room.usage().for_entries >= 2 * self.config.journal.file_bytes.0
    }

    pub(super) async fn cluster_version(&self) -> Option<u32> {
        match self.store.read(Query::Cluster(ClusterQuery {})).await {
            Ok(Answer::Cluster(answer)) => answer.cluster.map(|cluster| cluster.version),
            _ => None,
        }
    }

    pub(super) async fn sort_file(&self, sort: Sort) -> io::Result<()> {
        let (source, journal, config) = (sort.source(), self.journal.clone(), self.config.clone());
        let target = FileId { seq: source.seq, uuid: random::bytes()? };
        // Every byte is read and written.
        let rate = config.upkeep.gc_bytes_per_second.0.saturating_mul(2);
        let files = Paced::new(self.verifying_files(), rate, self.cancel.clone());
        let sorting = tokio::task::spawn_blocking(move || -> io::Result<()> {
            // A restart removes or reuses a spare, whatever it holds. A file with a journal file's name is complete.
            let temporary = config.data_dir.join(format!("spare-sort-{:032x}", u128::from_be_bytes(target.uuid)));
            let path = journal.files().path(target);
            let written = patiently(|| write(&sort, &files, target, &temporary, config.journal.direct_io));
            let result = written.and_then(|sorted| {
                std::fs::rename(&temporary, &path)?;
                dir::sync(&config.data_dir)?;
                journal.change(|state| state.on_sorted(sorted)).map_err(io::Error::other)
            });
            if result.is_err() {
                // At most one of them exists. The next start removes a file that is left.
                let _ = std::fs::remove_file(&temporary).or_else(|_| std::fs::remove_file(&path));
            }
            result
        });
        sorting.await.map_err(io::Error::other)??;
        self.metrics.file_sorted();
        tracing::debug!(%source, %target, "sorted a journal file");
        Ok(())
    }
}

/// The file at `path` is durable on return.
fn write(sort: &Sort, files: &Paced, target: FileId, path: &Path, direct: bool) -> io::Result<Sorted> {
    let file = DiskFile::open(path, OpenMode::Write, direct)?;
    let mut buffer = AlignedBuf::new(0);
    let mut write_block = |block: &BlockWrite| -> Result<(), String> {
        if block.len() > buffer.capacity() {
            buffer = AlignedBuf::new(block.len());
        }
        let bytes = &mut buffer.as_bytes_mut()[..block.len()];
        block.copy_to(bytes);
        file.write_at(block.offset(), bytes).map_err(|error| error.to_string())?;
        files.wait(block.len())
    };
    let sorted = sort.run(files, target, &mut write_block).map_err(io::Error::other)?;
    file.sync()?;
    Ok(sorted)
}
