//! The memory for responses from the source.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Of the 256 MiB that a process may buffer, the rest is left to the connections to the target.
const BUDGET: usize = 192 << 20;
/// A full fetch response plus the largest batch that Esker stores fit into this.
pub const RESPONSE_BYTES_MAX: usize = 96 << 20;

#[derive(Clone, Debug)]
pub struct Buffers(Arc<Semaphore>);

/// Capacity that returns to the budget when the last slice of its buffer is dropped.
pub struct Reserved {
    pub bytes: Vec<u8>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Default for Buffers {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BUDGET)))
    }
}

impl Buffers {
    /// Waits until `len` bytes, at most [`RESPONSE_BYTES_MAX`], are free. Callers are served in order.
    pub async fn reserve(&self, len: usize) -> Reserved {
        let permit = self.0.clone().acquire_many_owned(len.min(RESPONSE_BYTES_MAX) as u32).await;
        Reserved { bytes: Vec::with_capacity(len), _permit: permit.ok() }
    }

    pub fn used(&self) -> usize {
        BUDGET - self.0.available_permits()
    }
}

impl Reserved {
    /// For a response that is decoded and dropped at once. It must not wait for capacity that only it can free.
    pub fn outside_budget(len: usize) -> Self {
        Self { bytes: Vec::with_capacity(len), _permit: None }
    }

    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn capacity_returns_with_the_last_slice() {
        let buffers = Buffers::default();
        let mut first = buffers.reserve(RESPONSE_BYTES_MAX).now_or_never().expect("free");
        first.bytes.extend_from_slice(b"ab");
        let slice = first.freeze().slice(1..);
        let _second = buffers.reserve(RESPONSE_BYTES_MAX).now_or_never().expect("free");
        assert_eq!(buffers.used(), BUDGET);
        assert!(buffers.reserve(1).now_or_never().is_none());
        drop(slice);
        assert!(buffers.reserve(1).now_or_never().is_some());
    }
}
