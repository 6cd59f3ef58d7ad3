//! mimalloc, except for very large blocks.
//!
//! mimalloc keeps freed blocks resident for reuse. With batches of tens of megabytes, that multiplies the memory of the process.

use std::alloc::{GlobalAlloc, Layout, System};

use mimalloc::MiMalloc;

/// Above the default size of upload parts, which are worth reusing.
const LARGE: usize = 12 << 20;

pub struct Allocator;

/// Makes the system's allocator unmap each large block when it is freed.
#[allow(unsafe_code)]
pub(crate) fn configure() {
    // SAFETY: sets an integer under the allocator's lock.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE as libc::c_int);
    }
}

// SAFETY: a block's size selects the allocator, so each block is resized and freed by the one that allocated it.
#[allow(unsafe_code)]
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's contract is passed on.
        unsafe { if layout.size() < LARGE { MiMalloc.alloc(layout) } else { System.alloc(layout) } }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        unsafe { if layout.size() < LARGE { MiMalloc.alloc_zeroed(layout) } else { System.alloc_zeroed(layout) } }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { if layout.size() < LARGE { MiMalloc.dealloc(block, layout) } else { System.dealloc(block, layout) } }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that `size` is valid for this alignment. The two blocks are distinct, and both hold the
        // bytes that are copied.
        unsafe {
            match (layout.size() < LARGE, size < LARGE) {
                (true, true) => MiMalloc.realloc(block, layout, size),
                (false, false) => System.realloc(block, layout, size),
                _ => {
                    let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                    if !moved.is_null() {
                        moved.copy_from_nonoverlapping(block, layout.size().min(size));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contents_survive_a_move_between_the_allocators() {
        let mut bytes = b"esker".to_vec();
        for size in [LARGE - 1, LARGE, 2 * LARGE, LARGE - 1, 5] {
            bytes.reserve_exact(size - bytes.len());
            bytes.shrink_to(size);
            assert_eq!((bytes.capacity(), &bytes[..]), (size, &b"esker"[..]));
        }
    }
}
