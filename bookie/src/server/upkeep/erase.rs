//! Removes the bytes of dropped segments from the data directory, however little space that frees.
//!
//! A pass replaces every file that exists when it begins, except sorted files without dead entries. Live entries are sorted in
//! place: at the end of the journal they would mix with short-lived ones, and the next pass would copy them again.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, SystemTime};

use esker_bookie_core::bookie::FileUse;
use esker_bookie_core::journal::FileId;
use esker_metadata_core::feature;
use esker_threads::patiently;

use super::pace::Pace;
use super::sort::REPLACED_MAX;
use super::{Stopping, Upkeep};
use crate::disk::JournalFiles;

/// An empty file. It was last modified when the last complete pass began, so that restarts do not postpone the next one.
const STAMP: &str = "erased";
/// A pause is this part of the interval: one hour of a day.
const PAUSES: u32 = 24;
/// One roll frees all unused files, unless the disk stalls or a file cannot be deleted.
const ROLLS_MAX: usize = 30;
const CHECK_PAUSE: Duration = Duration::from_millis(100);
const WINDOW_BYTES_MIN: u64 = 1 << 20;

#[derive(Debug, thiserror::Error)]
enum Incomplete {
    #[error("the bookie is stopping")]
    Stopping,
    #[error("the disk has no space for two more journal files")]
    NoSpace,
    #[error("the live entries of {0} journal files cannot be copied; check `esker cluster check` for damaged replicas")]
    Uncopied(usize),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<Stopping> for Incomplete {
    fn from(_: Stopping) -> Self {
        Self::Stopping
    }
}

impl Upkeep {
    pub(super) async fn erase_periodically(&self) {
        let interval = self.config.upkeep.erase_interval.0;
        if interval.is_zero() {
            return;
        }
        let (pause, mut last) = (interval / PAUSES, self.stamp(None).await);
        // A stamp in the future proves nothing.
        while self.sleep(interval.saturating_sub(last.elapsed().unwrap_or(interval)).max(pause)).await.is_ok() {
            if self.cancel.run_until_cancelled(self.cluster_version()).await.flatten() < Some(feature::SORTED_FILES) {
                continue;
            }
            let began = SystemTime::now();
            let result = self.erase(pause).await;
            self.journal.space().recycle_from(None);
            match result {
                Ok(rewritten) => {
                    last = self.stamp(Some(began)).await;
                    tracing::info!(rewritten, "erasure pass over the journal is complete");
                }
                Err(Incomplete::Stopping) => return,
                Err(error) => tracing::warn!(%error, "erasure pass over the journal is incomplete; retrying"),
            }
        }
    }

    /// Creates the stamp if it is missing, sets it to `time` if that is given, and returns its time.
    async fn stamp(&self, time: Option<SystemTime>) -> SystemTime {
        let path = self.config.data_dir.join(STAMP);
        let stamped = blocking(move || {
            let file = std::fs::File::options().create(true).append(true).open(path)?;
            time.map_or_else(|| file.metadata()?.modified(), |time| file.set_modified(time).map(|()| time))
        });
        stamped.await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot record the time of the last erasure pass in the data directory");
            time.unwrap_or_else(SystemTime::now)
        })
    }

    /// Returns the number of files that were rewritten.
    async fn erase(&self, pause: Duration) -> Result<usize, Incomplete> {
        self.check_space()?;
        // Recycling stops first: the file that is being created right now can still be a recycled one.
        self.journal.space().recycle_from(Some(u64::MAX));
        let fresh = self.journal.look(|state| state.next_file_seq()) + 1;
        self.journal.space().recycle_from(Some(fresh));
        // Meanwhile a busy bookie frees most files, because their segments are offloaded.
        self.sleep(pause).await?;
        // A file has begun when its successor has been prepared.
        while self.journal.look(|state| state.next_file_seq()) <= fresh + 1 {
            self.roll().await?;
        }
        let old = self.journal.look(|state| state.file_uses()).into_iter().filter(|file| file.id.seq < fresh);
        let (mut rewritten, mut uncopied) = (0, 0);
        for file in old {
            // Each check walks the index under the lock that every entry needs.
            self.sleep(CHECK_PAUSE).await?;
            match self.erase_file(file.id.seq).await {
                Ok(is_rewritten) => rewritten += usize::from(is_rewritten),
                Err(Incomplete::Uncopied(files)) => uncopied += files,
                Err(error) => return Err(error),
            }
        }
        self.free_below(fresh).await?;
        if uncopied == 0 { Ok(rewritten) } else { Err(Incomplete::Uncopied(uncopied)) }
    }

    /// Returns false if the file needed no rewrite.
    async fn erase_file(&self, seq: u64) -> Result<bool, Incomplete> {
        let upkeep = &self.config.upkeep;
        let window_bytes = upkeep.sort_bytes.0.max(WINDOW_BYTES_MIN);
        while let Some(file) = self.live_file(seq) {
            self.check_space()?;
            if self.journal.look(|state| state.replaced_files()) >= REPLACED_MAX {
                self.roll().await?;
                continue;
            }
            let Some(sort) = self.journal.look(|state| state.plan_sort(file.id, window_bytes)) else {
                self.sleep(upkeep.gc_interval.0).await?;
                continue;
            };
            let (files, planned) = (self.verifying_files(), sort.clone());
            if blocking(move || Ok(patiently(|| planned.has_only_live(&files)))).await? {
                break;
            }
            let Err(error) = self.sort_file(sort).await else { return Ok(true) };
            if self.cancel.is_cancelled() {
                return Err(Incomplete::Stopping);
            }
            // Otherwise it was sorted or freed meanwhile.
            if self.live_file(seq).is_some_and(|now| now.id == file.id) {
                tracing::debug!(file = %file.id, %error, "cannot sort a journal file; copying it forward");
                self.copy_forward(file, &Pace::new(upkeep.gc_bytes_per_second.0)).await?;
                self.durable(self.journal.look(|state| state.seqs().0)).await?;
                return self.live_file(seq).map_or(Ok(true), |_| Err(Incomplete::Uncopied(1)));
            }
        }
        Ok(false)
    }

    /// Waits until the files below `seq` that are unused now have been deleted.
    async fn free_below(&self, seq: u64) -> Result<(), Incomplete> {
        let mut left = self.unused_files().await?;
        left.retain(|file| file.seq < seq);
        for _ in 0..ROLLS_MAX {
            if left.is_empty() {
                return Ok(());
            }
            self.roll().await?;
            left = &left & &self.unused_files().await?;
        }
        Err(io::Error::other(format!("{} unused journal files were not deleted", left.len())).into())
    }

    /// The files in the directory, without the closed ones that have live entries.
    async fn unused_files(&self) -> io::Result<BTreeSet<FileId>> {
        let dir = self.config.data_dir.clone();
        let listed = blocking(move || JournalFiles::list(&dir)).await?.files;
        let uses = self.journal.look(|state| state.file_uses());
        let live: BTreeSet<FileId> = uses.iter().filter(|file| file.live > 0).map(|file| file.id).collect();
        Ok(listed.into_iter().map(|(file, _)| file).filter(|file| !live.contains(file)).collect())
    }

    fn live_file(&self, seq: u64) -> Option<FileUse> {
        self.journal.look(|state| state.file_uses()).into_iter().find(|file| file.id.seq == seq && file.live > 0)
    }

    /// Ends the current file. The next one's LiveSet frees the files that are unused.
    async fn roll(&self) -> Result<(), Incomplete> {
        self.check_space()?;
        self.journal.change(|state| state.roll());
        Ok(self.sleep(self.config.upkeep.gc_interval.0).await?)
    }

    /// On a full disk the spares are needed for fences.
    fn check_space(&self) -> Result<(), Incomplete> {
        if self.has_space_to_sort() { Ok(()) } else { Err(Incomplete::NoSpace) }
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}
