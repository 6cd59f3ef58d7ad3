//! The log's file. A full disk makes it wait, not fail: redb gives up a database after its first error.

use std::fs::File;
use std::io;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redb::backends::FileBackend;
use redb::{BackendError, DatabaseError, StorageBackend};

/// Between two tries to write on a full disk.
const RETRY: Duration = Duration::from_millis(250);
/// Tries between two lines about it: half a minute.
const TRIES_PER_LINE: u64 = 120;

#[derive(Debug)]
pub struct PatientFile {
    file: FileBackend,
    /// Nobody waits any more.
    stop: Arc<AtomicBool>,
}

impl PatientFile {
    pub fn new(file: File, stop: Arc<AtomicBool>) -> Result<Self, DatabaseError> {
        Ok(Self { file: FileBackend::new(file)?, stop })
    }

    /// Nothing of a write that found no room counts until a sync has returned, so the same is written again. A sync that fails
    /// is another matter: it is never tried again.
    fn with_room(&self, write: impl Fn() -> io::Result<()>) -> io::Result<()> {
        for tries in 0u64.. {
            match write() {
                Err(error) if lacks_room(&error) && !self.stop.load(Ordering::Acquire) => {
                    if tries.is_multiple_of(TRIES_PER_LINE) {
                        tracing::warn!(%error, "the metadata disk is full: changes are blocked until space is free");
                    }
                    std::thread::sleep(RETRY);
                }
                other => return other,
            }
        }
        Ok(())
    }
}

fn lacks_room(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

type Locked<T> = Result<T, BackendError>;

impl StorageBackend for PatientFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.with_room(|| self.file.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.with_room(|| self.file.write(offset, data))
    }

    fn close(&self) -> io::Result<()> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Locked<bool> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Locked<bool> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Locked<()> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Locked<()> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Locked<()> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Locked<bool> {
        self.file.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;

    #[test]
    fn a_write_waits_for_room_and_for_nothing_else() {
        let stop = Arc::new(AtomicBool::new(false));
        let file = PatientFile::new(tempfile::tempfile().expect("temp"), stop.clone()).expect("new");
        let tries = AtomicU32::new(0);
        let fails = |kind: io::ErrorKind, times: u32| {
            tries.store(0, Ordering::Relaxed);
            let failed = file.with_room(|| match tries.fetch_add(1, Ordering::Relaxed) < times {
                true => Err(kind.into()),
                false => Ok(()),
            });
            (failed.map_err(|error| error.kind()), tries.load(Ordering::Relaxed))
        };
        assert_eq!(fails(io::ErrorKind::StorageFull, 2), (Ok(()), 3));
        assert_eq!(fails(io::ErrorKind::QuotaExceeded, 1), (Ok(()), 2));
        assert_eq!(fails(io::ErrorKind::Other, 1), (Err(io::ErrorKind::Other), 1), "the disk failed");
        stop.store(true, Ordering::Release);
        assert_eq!(fails(io::ErrorKind::StorageFull, 2), (Err(io::ErrorKind::StorageFull), 1), "a stop does not wait");
    }
}
