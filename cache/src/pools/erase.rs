//! Empties a pool's SSD tier at an interval. Without that, a block stays until its space is needed, long after its records
//! were deleted.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use foyer::HybridCache;
use tokio::time::Instant;

use super::block::{Block, BlockKey};

pub(super) struct Eraser {
    dir: PathBuf,
    /// An empty file that was last modified at the last erasure, so that restarts do not postpone the next one.
    stamp: PathBuf,
    interval: Duration,
    /// None: never.
    due: Option<Instant>,
}

impl Eraser {
    pub fn new(pool: &str, dir: PathBuf, interval: Duration) -> Self {
        let stamp = dir.with_file_name(format!("erased-{pool}"));
        let last = open(&stamp).and_then(|file| file.metadata()?.modified());
        let age = last.ok().and_then(|last| last.elapsed().ok()).unwrap_or(interval);
        let due = Instant::now().checked_add(interval.saturating_sub(age)).filter(|_| !interval.is_zero());
        Self { dir, stamp, interval, due }
    }

    pub async fn due(&self) {
        match self.due {
            Some(due) if due <= Instant::now() => {}
            Some(due) => tokio::time::sleep_until(due).await,
            None => std::future::pending().await,
        }
    }

    /// No block may be submitted meanwhile. A concurrent read fails its checksum, and is served from the bucket.
    pub async fn erase(&mut self, cache: &HybridCache<BlockKey, Block>) -> io::Result<()> {
        let (dir, stamp) = (self.dir.clone(), self.stamp.clone());
        // This forgets the blocks, but overwrites only the first page of each file.
        cache.storage().destroy().await.map_err(io::Error::other)?;
        tokio::task::spawn_blocking(move || zero(&dir, &stamp)).await.map_err(io::Error::other)??;
        tracing::info!(dir = %self.dir.display(), "erasure pass over the SSD cache is complete");
        self.due = Instant::now().checked_add(self.interval);
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).open(path)
}

/// The library keeps the files open, so they are truncated and not deleted.
fn zero(dir: &Path, stamp: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let file = open(&entry?.path())?;
        let len = file.metadata()?.len();
        file.set_len(0)?;
        file.set_len(len)?;
        file.sync_all()?;
    }
    open(stamp)?.set_modified(SystemTime::now())
}
