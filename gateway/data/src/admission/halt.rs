//! Rejects all batches while the bucket is ahead of the metadata: they would get offsets that other records have (R78).

use std::sync::atomic::{AtomicBool, Ordering};

use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use parking_lot::Mutex;

#[derive(Default)]
pub struct Halt {
    /// Keeps the lock off the write path.
    is_set: AtomicBool,
    reason: Mutex<Option<String>>,
}

impl Halt {
    pub fn set(&self, reason: Option<String>) {
        self.is_set.store(reason.is_some(), Ordering::Relaxed);
        *self.reason.lock() = reason;
    }

    pub fn check(&self) -> Result<(), ErrorInfo> {
        let reason = if self.is_set.load(Ordering::Relaxed) { self.reason.lock().clone() } else { None };
        reason.map_or(Ok(()), |reason| Err(ErrorInfo::new(ErrorCode::PolicyViolation, reason)))
    }
}
