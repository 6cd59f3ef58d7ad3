//! Gives memory that is free back to the system, on a thread of its own.
//!
//! The allocator would do that now and then inside of some allocation: whoever makes it waits until thousands of pages are
//! unmapped, 10 ms and more where a replay has just freed its buffers.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use libmimalloc_sys::{mi_collect, mi_option_set, mi_option_t};

/// How long memory that was just freed waits for its next use at most. Less would have the system clear the same pages again
/// and again.
const EVERY: Duration = Duration::from_secs(10);
/// `mi_option_purge_delay` of mimalloc.h, in milliseconds. The bindings do not name it.
const PURGE_DELAY: mi_option_t = 15;
/// So long that no allocation ever finds it over; not "never", which would also forget what there is to give back.
const NEVER_MS: libc::c_long = 1 << 30;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

static LIMIT: AtomicU64 = AtomicU64::new(0);

/// Above two thirds of `bytes`, free memory is returned without delay.
pub fn set_limit(bytes: u64) {
    LIMIT.store(bytes, Ordering::Relaxed);
}

/// From now on, until the process ends.
///
/// # Errors
/// There is no thread to be had.
pub fn return_in_background() -> io::Result<()> {
    keep();
    crate::allocator::configure();
    std::thread::Builder::new().name("esker-memory".to_owned()).spawn(|| {
        let mut returned = Instant::now();
        loop {
            std::thread::sleep(CHECK_INTERVAL);
            let limit = LIMIT.load(Ordering::Relaxed);
            if returned.elapsed() >= EVERY || (limit > 0 && esker_threads::resident_bytes() > Some(limit / 3 * 2)) {
                give_back();
                returned = Instant::now();
            }
        }
    })?;
    Ok(())
}

/// No allocation gives memory back any more.
#[allow(unsafe_code)]
fn keep() {
    // SAFETY: sets an integer that the allocator reads atomically.
    unsafe { mi_option_set(PURGE_DELAY, NEVER_MS) };
}

#[allow(unsafe_code)]
fn give_back() {
    // SAFETY: may be called on any thread at any time.
    unsafe { mi_collect(true) };
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    const BLOCK: usize = 1 << 20;
    const BLOCKS: usize = 256;

    fn resident() -> usize {
        esker_bench::cpu::resident_bytes(std::process::id()).expect("Linux tells it") as usize
    }

    #[allow(unsafe_code)]
    fn use_and_free() {
        let blocks: Vec<_> = (0..BLOCKS)
            .map(|_| {
                // SAFETY: `BLOCK` bytes are written to a block of as many.
                unsafe {
                    let block = libmimalloc_sys::mi_malloc(BLOCK);
                    block.cast::<u8>().write_bytes(1, BLOCK);
                    block
                }
            })
            .collect();
        // SAFETY: each comes from `mi_malloc` and is not used any more.
        blocks.into_iter().for_each(|block| unsafe { libmimalloc_sys::mi_free(block) });
    }

    #[test]
    fn memory_that_is_free_goes_back_when_told() {
        keep();
        let before = resident();
        use_and_free();
        let freed = resident();
        assert!(freed > before + BLOCK * BLOCKS / 2, "{before} bytes, then {freed}: it went back at once");
        give_back();
        let after = resident();
        assert!(after < freed - BLOCK * BLOCKS / 2, "{freed} bytes, then {after}: it stays");
    }
}
