//! Reads everything again within the scrub interval, so that damage is found while other copies exist.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use esker_bookie_core::bookie::FileUse;
use esker_bookie_core::journal::FileId;
use esker_bookie_core::journal::scan::{Piece, ScanLimits, scan_file};
use esker_bookie_core::journal::storage::{ReadAt, ReadFault};
use esker_threads::patiently;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::pace::Pace;
use super::{Stopping, Upkeep};
use crate::disk::JournalFiles;

/// With nothing to read, look again after this long at most.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// A file at a bounded rate: at full speed it would take the disk and a core from the journal.
struct Paced {
    files: JournalFiles,
    pace: Mutex<Pace>,
    cancel: CancellationToken,
}

impl ReadAt for Paced {
    fn files(&self) -> Vec<(FileId, u64)> {
        self.files.files()
    }

    /// Blocks until the rate allows more: for a thread that may, inside a runtime.
    fn read_at(&self, file: FileId, offset: u64, len: usize) -> Result<Bytes, ReadFault> {
        if self.cancel.is_cancelled() {
            return Err(ReadFault { file, offset, len, reason: "the bookie is stopping".to_owned() });
        }
        let read = self.files.read_at(file, offset, len)?;
        let wait = self.pace.lock().after(read.len() as u64);
        // Ends with the bookie, however low the rate.
        Handle::current().block_on(self.cancel.run_until_cancelled(tokio::time::sleep(wait)));
        Ok(read)
    }
}

impl Upkeep {
    /// One file after another, spread evenly over the interval.
    pub(super) async fn scrub(&self) {
        let mut done: BTreeSet<FileId> = BTreeSet::new();
        loop {
            let files = self.journal.look(|state| state.file_uses());
            let count = u32::try_from(files.len()).unwrap_or(u32::MAX).max(1);
            let interval = self.config.upkeep.scrub_interval.0;
            let pause = if files.is_empty() { interval.min(PAUSE_MAX) } else { interval / count };
            if self.sleep(pause).await.is_err() {
                return;
            }
            done.retain(|id| files.iter().any(|file| file.id == *id));
            let next = files.iter().find(|file| !done.contains(&file.id));
            let Some(file) = next.or(files.first()) else { continue };
            if next.is_none() {
                done.clear();
            }
            done.insert(file.id);
            if self.scrub_file(*file).await.is_err() {
                return;
            }
        }
    }

    /// Verifies every block of a file; where one is not as it was written, every entry that counts in the file.
    async fn scrub_file(&self, file: FileUse) -> Result<(), Stopping> {
        let (files, ids) = (self.verifying_files(), self.ids);
        let pace = Mutex::new(Pace::new(self.config.upkeep.gc_bytes_per_second.0));
        let storage = Paced { files: files.clone(), pace, cancel: self.cancel.clone() };
        let limits = ScanLimits { valid_len: Some(file.len), ..ScanLimits::default() };
        let scan = tokio::task::spawn_blocking(move || {
            let len = std::fs::metadata(storage.files.path(file.id)).map_or(0, |meta| meta.len());
            patiently(|| scan_file(&storage, ids, file.id, len, &limits))
        });
        let scan = scan.await.map_err(|_| Stopping)?;
        if self.cancel.is_cancelled() {
            return Err(Stopping);
        }
        let sound = |piece: &Piece| matches!(piece, Piece::Block(block) if block.whole && block.linked);
        let mut damaged = 0;
        if !scan.pieces.iter().all(sound) {
            damaged = self.scrub_entries(&files, file.id).await?;
        }
        self.metrics.scrubbed(file.len, damaged);
        if damaged > 0 {
            tracing::error!(file = %file.id, damaged, "the scrub found damaged entries: they will be repaired from other replicas");
        }
        Ok(())
    }

    async fn scrub_entries(&self, files: &crate::disk::JournalFiles, file: FileId) -> Result<u64, Stopping> {
        let mut damaged = 0;
        for (segment, _) in self.journal.look(|state| state.segments_in(file.seq)) {
            for (from, to) in self.journal.look(|state| state.entries_in(segment, file.seq)) {
                let mut at = from;
                while at < to {
                    if self.cancel.is_cancelled() {
                        return Err(Stopping);
                    }
                    let (response, damage) = self.read_local(files, segment, at, to).await;
                    at = response.next.max(at);
                    match damage {
                        Some(damage) => {
                            damaged += u64::from(self.journal.damaged(damage));
                            at = damage.entry + 1;
                        }
                        // Known already, or dropped in the meantime.
                        None if response.entries.is_empty() => at += 1,
                        None => {}
                    }
                }
            }
        }
        Ok(damaged)
    }
}
