//! What went through a partition at this gateway.

use std::sync::atomic::{AtomicU64, Ordering};

use esker_types::load::Traffic;

/// Totals since the handle was made. They order nothing: each is read alone.
#[derive(Debug, Default)]
pub struct Passed {
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    requests: AtomicU64,
}

impl Passed {
    /// A batch of so many bytes was taken.
    pub fn taken(&self, bytes: usize) {
        self.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
        self.requests.fetch_add(1, Ordering::Relaxed);
    }

    /// So many bytes were given to a reader.
    pub fn given(&self, bytes: usize) {
        self.bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
        self.requests.fetch_add(1, Ordering::Relaxed);
    }

    pub fn total(&self) -> Traffic {
        Traffic {
            bytes_in: self.bytes_in.load(Ordering::Relaxed),
            bytes_out: self.bytes_out.load(Ordering::Relaxed),
            requests: self.requests.load(Ordering::Relaxed),
        }
    }
}
