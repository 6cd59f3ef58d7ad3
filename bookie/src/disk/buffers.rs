//! Read buffers that all threads share. The allocator keeps free memory for each thread and size, which multiplies it.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::AlignedBuf;

const IDLE_BYTES_MAX: usize = 32 << 20;
const SMALL_MAX: usize = 256 << 10;
/// Larger buffers are rare, and are not kept.
const BUFFER_MAX: usize = 5 << 20;

#[derive(Default)]
pub(super) struct Buffers(Arc<Mutex<Idle>>);

#[derive(Default)]
struct Idle {
    /// The most recently used is last.
    buffers: VecDeque<AlignedBuf>,
    bytes: usize,
}

/// Holds the bytes of an earlier read until it is filled. Dropping it returns it.
pub(super) struct Buffer {
    pub pages: AlignedBuf,
    idle: Arc<Mutex<Idle>>,
}

impl Buffers {
    /// A buffer of at least `bytes`. Few sizes mean few idle buffers, but large ones should not waste much.
    pub fn take(&self, bytes: usize) -> Buffer {
        let step = match bytes {
            0..=SMALL_MAX => bytes.next_power_of_two(),
            _ if bytes <= BUFFER_MAX => bytes.next_power_of_two() / 8,
            _ => 0,
        };
        let capacity = bytes.next_multiple_of(step.max(super::PAGE));
        let found = {
            let mut idle = self.0.lock();
            let at = idle.buffers.iter().rposition(|buffer| buffer.capacity() == capacity);
            at.and_then(|at| idle.buffers.remove(at)).inspect(|_| idle.bytes -= capacity)
        };
        Buffer { pages: found.unwrap_or_else(|| AlignedBuf::new(capacity)), idle: self.0.clone() }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self.pages.as_bytes()
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if !(1..=BUFFER_MAX).contains(&self.pages.capacity()) {
            return;
        }
        let Idle { buffers, bytes } = &mut *self.idle.lock();
        *bytes += self.pages.capacity();
        buffers.push_back(std::mem::replace(&mut self.pages, AlignedBuf::new(0)));
        while let Some(oldest) = buffers.pop_front_if(|_| *bytes > IDLE_BYTES_MAX) {
            *bytes -= oldest.capacity();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_reused_and_idle_memory_is_limited() {
        let buffers = Buffers::default();
        buffers.take(270_000).pages.as_bytes_mut()[0] = 7;
        let (first, second) = (buffers.take(300_000), buffers.take(300_000));
        assert_eq!((first.as_ref()[0], second.as_ref()[0], first.as_ref().len()), (7, 0, 320 << 10));
        drop((first, second, buffers.take(BUFFER_MAX + 1)));
        assert_eq!(buffers.0.lock().bytes, 640 << 10);
        drop((0..40).map(|_| buffers.take(1 << 20)).collect::<Vec<_>>());
        assert_eq!(buffers.0.lock().buffers.len(), IDLE_BYTES_MAX >> 20);
    }
}
