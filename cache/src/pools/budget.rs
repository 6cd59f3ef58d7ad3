//! The memory budget for records that were read but not yet delivered.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// A byte limit that all readers of a process share. Cheap to clone.
///
/// Nothing waits here. A reader that is refused reads less far ahead, so a stalled reader cannot block another.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    limit: usize,
    used: AtomicUsize,
    refused: AtomicBool,
}

/// Bytes of a [`Budget`], returned on drop.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    bytes: usize,
}

impl Budget {
    pub fn new(limit: usize) -> Self {
        Self(Arc::new(Inner { limit, used: AtomicUsize::new(0), refused: AtomicBool::new(false) }))
    }

    pub fn limit(&self) -> usize {
        self.0.limit
    }

    /// The limit for speculative reads. The last quarter is kept for records that a consumer has requested.
    pub fn speculative_limit(&self) -> usize {
        self.0.limit / 4 * 3
    }

    pub fn used(&self) -> usize {
        self.0.used.load(Ordering::Relaxed)
    }

    /// Whether a reservation was refused since the last call.
    pub fn take_refused(&self) -> bool {
        self.0.refused.swap(false, Ordering::Relaxed)
    }

    /// For records that a consumer has requested.
    pub fn reserve(&self, bytes: usize) -> Option<Reservation> {
        self.reserve_within(bytes, self.limit())
    }

    /// For records that a consumer will probably request.
    pub fn reserve_speculative(&self, bytes: usize) -> Option<Reservation> {
        self.reserve_within(bytes, self.speculative_limit())
    }

    /// Succeeds even above the limit: for the one read without which a consumer makes no progress.
    pub fn overdraw(&self, bytes: usize) -> Reservation {
        self.0.used.fetch_add(bytes, Ordering::Relaxed);
        Reservation { budget: self.clone(), bytes }
    }

    fn reserve_within(&self, bytes: usize, limit: usize) -> Option<Reservation> {
        let add = |used: usize| used.checked_add(bytes).filter(|used| *used <= limit);
        if self.0.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
            self.0.refused.store(true, Ordering::Relaxed);
            return None;
        }
        Some(Reservation { budget: self.clone(), bytes })
    }
}

impl Reservation {
    /// Replaces an estimate with the real size. The memory is in use already, so this cannot be refused.
    pub fn resize(&mut self, bytes: usize) {
        let used = &self.budget.0.used;
        match bytes.checked_sub(self.bytes) {
            Some(more) => used.fetch_add(more, Ordering::Relaxed),
            None => used.fetch_sub(self.bytes - bytes, Ordering::Relaxed),
        };
        self.bytes = bytes;
    }

    /// Moves up to `bytes` into a reservation of their own.
    pub(crate) fn split(&mut self, bytes: usize) -> Self {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Self { budget: self.budget.clone(), bytes }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn speculative_reads_leave_a_quarter_and_every_byte_returns() {
        let budget = Budget::new(100);
        let mut ahead = budget.reserve_speculative(75).expect("fits");
        assert!(budget.reserve_speculative(1).is_none());
        assert!(budget.take_refused() && !budget.take_refused());
        let requested = budget.reserve(25).expect("fits");
        assert!(budget.reserve(1).is_none() && budget.reserve(usize::MAX).is_none());
        let mut forced = budget.overdraw(10);
        forced.resize(4);
        drop(ahead.split(70));
        assert_eq!(budget.used(), 5 + 25 + 4);
        drop((ahead, requested, forced));
        assert_eq!(budget.used(), 0);
    }
}
