//! The SSD tier's folder. What is in it belongs to the cache and may be thrown away.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

/// Raise it when what is stored under a key changes.
const FORMAT: u32 = 1;
/// The library's format on disk changes without notice, also between minor versions.
const FOYER: &str = "0.22.6";
const PREFIX: &str = "esker-cache-";

/// The configured directory. From its first use until it is dropped, other processes cannot use it.
#[derive(Debug)]
pub(super) struct Folder {
    pub root: PathBuf,
    /// The subdirectory of this format.
    path: PathBuf,
    lock: Mutex<Option<File>>,
}

impl Folder {
    pub(super) fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            path: root.join(format!("{PREFIX}{FORMAT}-foyer-{FOYER}")),
            lock: Mutex::default(),
        }
    }

    /// Takes the lock and deletes other formats, once.
    fn acquire(&self) -> io::Result<()> {
        let (dir, mut held) = (&self.root, self.lock.lock());
        if held.is_some() {
            return Ok(());
        }
        std::fs::create_dir_all(dir)?;
        let lock = File::options().create(true).truncate(false).write(true).open(dir.join("lock"))?;
        lock.try_lock().map_err(|_| io::Error::other("another process uses it"))?;
        for found in std::fs::read_dir(dir)?.flatten() {
            let other = found.file_name();
            if other.to_string_lossy().starts_with(PREFIX) && found.path() != self.path {
                std::fs::remove_dir_all(found.path())?;
            }
        }
        *held = Some(lock);
        Ok(())
    }

    /// The directory of one pool. Deletes what an earlier size of the pool left. None: the pool has no SSD tier.
    pub(super) fn pool(&self, name: &str, files: Files) -> io::Result<Option<PathBuf>> {
        self.acquire()?;
        let dir = (files.count > 0).then(|| self.path.join(format!("{name}-{}", files.bytes)));
        // What cannot be deleted only takes space.
        for other in listed(&self.path) {
            let is_of_pool = other.file_name().is_some_and(|other| other.to_string_lossy().starts_with(name));
            if is_of_pool && Some(&other) != dir.as_ref() {
                let _ = std::fs::remove_dir_all(other);
            }
        }
        let Some(dir) = dir else { return Ok(None) };
        // The library panics if it cannot create the directory.
        std::fs::create_dir_all(&dir)?;
        // The library numbers the files from 0, with leading zeros.
        for file in listed(&dir).into_iter().skip(files.count) {
            let _ = std::fs::remove_file(file);
        }
        Ok(Some(dir))
    }
}

/// The free bytes of the file system, if they are fewer than `reserve` and the sparse files in `dir` can outgrow them.
pub(super) fn low_space(dir: &Path, reserve: u64) -> Option<u64> {
    let stats = rustix::fs::statvfs(dir).ok().filter(|stats| stats.f_blocks > 0)?;
    let free = stats.f_bavail.saturating_mul(stats.f_frsize);
    let unallocated = || -> u64 {
        listed(dir).iter().flat_map(std::fs::metadata).map(|file| file.len().saturating_sub(file.blocks() * 512)).sum()
    };
    (free < reserve && free < unallocated()).then_some(free)
}

/// Deletes a pool's files. They are truncated first, because the library may still have them open.
pub(super) fn discard(dir: &Path) -> io::Result<()> {
    listed(dir).iter().try_for_each(|file| File::create(file).and_then(|_| std::fs::remove_file(file)))
}

/// In the order of their names.
fn listed(dir: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// How a pool's SSD tier is divided into sparse files. Space is freed a file at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Files {
    pub count: usize,
    pub bytes: usize,
}

impl Files {
    /// Every file is opened and read at the start and stays open, so a larger tier gets larger files: at most 64 up to 64 GiB.
    pub(super) fn of(capacity: usize) -> Self {
        let bytes = capacity.div_ceil(64).next_power_of_two().clamp(16 << 20, 1 << 30);
        Self { count: capacity / bytes, bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folder_is_named_by_the_locked_version_of_the_library() {
        let lock = Path::new(env!("CARGO_MANIFEST_DIR")).join("../Cargo.lock");
        let text = std::fs::read_to_string(lock).expect("the workspace has a lock file");
        assert!(text.contains(&format!("name = \"foyer\"\nversion = \"{FOYER}\"\n")), "raise FOYER with the library");
    }

    #[test]
    fn a_large_tier_has_few_files_and_a_smaller_one_frees_the_rest() {
        let counts = [0, 64 << 20, 14 << 30, 64 << 30, 1 << 40].map(|capacity| Files::of(capacity).count);
        assert_eq!(counts, [0, 4, 56, 64, 1_024]);
        let root = tempfile::tempdir().expect("temporary directory");
        let folder = Folder::new(root.path());
        let pool = |name, files| folder.pool(name, files).expect("usable");
        let dir = pool("scan", Files::of(128 << 20)).expect("created");
        (0..8).for_each(|n| std::fs::write(dir.join(format!("file-{n:08}")), "x").expect("writable"));
        assert_eq!(pool("scan", Files::of(64 << 20)), Some(dir.clone()));
        assert_eq!(listed(&dir).last(), Some(&dir.join("file-00000003")));
        assert!(pool("tail", Files::of(0)).is_none() && dir.exists());
        assert!(pool("scan", Files::of(1 << 40)).is_some() && !dir.exists());
    }

    #[test]
    fn other_formats_are_deleted_other_files_stay_and_a_second_process_is_kept_out() {
        let dir = tempfile::tempdir().expect("temporary folder");
        let old = dir.path().join("esker-cache-0-foyer-0.1.0/tail");
        std::fs::create_dir_all(&old).expect("writable");
        std::fs::write(dir.path().join("mine.txt"), "x").expect("writable");
        let folder = Folder::new(dir.path());
        folder.acquire().expect("usable");
        assert!(!old.exists() && dir.path().join("mine.txt").exists());
        assert!(Folder::new(dir.path()).acquire().is_err(), "one process at a time");
        drop(folder);
        assert!(Folder::new(dir.path()).acquire().is_ok());
    }
}
