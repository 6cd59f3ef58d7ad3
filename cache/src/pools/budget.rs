//! The memory budget for records that were read but not yet delivered.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use tokio::sync::{Mutex, Notify};

/// A byte limit that all readers of a process share. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    limit: usize,
    used: AtomicUsize,
    refused: AtomicBool,
    /// Held by the first of those that wait.
    queue: Mutex<()>,
    freed: Notify,
}

/// Bytes of a [`Budget`], returned on drop.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    bytes: usize,
}

impl Budget {
    pub fn new(limit: usize) -> Self {
        Self(Arc::new(Inner { limit, ..Inner::default() }))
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

    /// Waits in order of arrival. A request above the limit waits until nothing else is reserved. Cancel-safe.
    ///
    /// Holders of such a budget must release it when they stall and [`Budget::has_waiters`].
    pub async fn acquire(&self, bytes: usize) -> Reservation {
        let reserve = || self.reserve_within(bytes, self.limit().max(bytes));
        if let Some(reserved) = (!self.has_waiters()).then(reserve).flatten() {
            return reserved;
        }
        let _first = self.0.queue.lock().await;
        loop {
            match reserve() {
                Some(reserved) => return reserved,
                None => self.0.freed.notified().await,
            }
        }
    }

    pub fn has_waiters(&self) -> bool {
        self.0.queue.try_lock().is_err()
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
        if std::mem::replace(&mut self.bytes, bytes) > bytes {
            self.budget.0.freed.notify_one();
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Keeps the reservation until the last slice of `buffers` is dropped. One slice keeps its whole allocation in memory.
    pub fn attach<'a>(self, buffers: impl IntoIterator<Item = &'a mut Bytes>) {
        let reserved = Arc::new(self);
        for buffer in buffers {
            *buffer = Bytes::from_owner(Attached { bytes: std::mem::take(buffer), _reserved: reserved.clone() });
        }
    }

    /// Moves up to `bytes` into a reservation of their own.
    pub(crate) fn split(&mut self, bytes: usize) -> Self {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Self { budget: self.budget.clone(), bytes }
    }
}

struct Attached {
    bytes: Bytes,
    _reserved: Arc<Reservation>,
}

impl AsRef<[u8]> for Attached {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn waiters_are_served_in_order_when_the_last_slice_is_dropped() {
        let (budget, mut buffers) = (Budget::new(100), [Bytes::from_static(b"ab"), Bytes::from_static(b"cd")]);
        budget.acquire(60).now_or_never().expect("fits").attach(&mut buffers);
        let slice = buffers[1].slice(1..);
        drop(buffers);
        let (mut large, mut small) = (pin!(budget.acquire(500)), pin!(budget.acquire(1)));
        assert!((&mut large).now_or_never().is_none() && (&mut small).now_or_never().is_none());
        assert!(budget.has_waiters() && slice == "d");
        drop(slice);
        let alone = large.now_or_never().expect("nothing else is reserved");
        assert!((&mut small).now_or_never().is_none());
        drop(alone);
        assert!(small.now_or_never().is_some() && !budget.has_waiters());
    }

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
