//! Background work at a bounded rate.

use std::time::Duration;

use bytes::Bytes;
use esker_bookie_core::journal::FileId;
use esker_bookie_core::journal::storage::{ReadAt, ReadFault};
use esker_types::rate::RateLimiter;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::disk::JournalFiles;

#[derive(Debug)]
pub(super) struct Pace(Mutex<RateLimiter<Instant>>);

impl Pace {
    pub fn new(bytes_per_second: u64) -> Self {
        Self(Mutex::new(RateLimiter::new(bytes_per_second.max(1))))
    }

    /// Accounts for `bytes` that were just moved; how long to wait before more.
    pub fn after(&self, bytes: u64) -> Duration {
        let now = Instant::now();
        self.0.lock().reserve(now, bytes).end - now
    }
}

/// Files at a bounded rate: at full speed they would take the disk and a core from the journal. For a thread that may block,
/// inside a runtime.
pub(super) struct Paced {
    pub files: JournalFiles,
    pace: Pace,
    cancel: CancellationToken,
}

const STOPPING: &str = "the bookie is stopping";

impl Paced {
    pub fn new(files: JournalFiles, bytes_per_second: u64, cancel: CancellationToken) -> Self {
        Self { files, pace: Pace::new(bytes_per_second), cancel }
    }

    /// Accounts for `bytes`, and blocks until the rate allows more. Fails when the bookie stops, however low the rate.
    pub fn wait(&self, bytes: usize) -> Result<(), String> {
        let wait = self.pace.after(bytes as u64);
        let slept = Handle::current().block_on(self.cancel.run_until_cancelled(tokio::time::sleep(wait)));
        slept.ok_or_else(|| STOPPING.to_owned())
    }
}

impl ReadAt for Paced {
    fn files(&self) -> Vec<(FileId, u64)> {
        self.files.files()
    }

    fn read_at(&self, file: FileId, offset: u64, len: usize) -> Result<Bytes, ReadFault> {
        let fault = |reason| ReadFault { file, offset, len, reason };
        if self.cancel.is_cancelled() {
            return Err(fault(STOPPING.to_owned()));
        }
        let read = self.files.read_at(file, offset, len)?;
        self.wait(read.len()).map_err(fault)?;
        Ok(read)
    }
}
