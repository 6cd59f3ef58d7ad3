//! How the system shares its cores among our threads: those that somebody waits for come first, and soon. A record passes a dozen
//! of them on its way to its acknowledgement, and on a busy machine each could wait for milliseconds behind work that nobody
//! waits for. All that asks the system for anything about this is here:
//!
//! | threads | have | by |
//! |---|---|---|
//! | of servers and clients, if nothing else is said | short slices | [`shorten_slices`] |
//! | of a bookie's journal | a higher priority, where that is allowed | [`go_first`] |
//! | of a bookie's upkeep, of the offload | long slices | [`lengthen_slice`], [`patiently`], [`Bulk::for_offload`] |
//! | of replays | the cores that nobody else wants | [`give_way`], [`Bulk::for_replays`] |
//!
//! [`treat_alike`] switches it off for a whole process, so that one can see what it is worth on a machine.
//!
//! Linux (EEVDF, 6.6 and later) lets the thread run that is owed time, and of those the one with the shortest slice. One that
//! has just had more than its share, as a thread has that was woken often, waits until the others have caught up. Only [`go_first`]
//! takes a permission. Where the rest has no effect (older kernels, other systems) threads are scheduled as all others are.

mod attributes;
mod bulk;
mod idle;
mod resident;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use bulk::Bulk;
pub use idle::{cpu_time, idle_time};
pub use resident::resident_bytes;

/// The shortest slice that Linux takes.
const SHORT: Duration = Duration::from_micros(100);
/// And the longest.
const LONG: Duration = Duration::from_millis(100);
/// The nice value of a thread that goes first.
const FIRST: i32 = -15;

static ALIKE: AtomicBool = AtomicBool::new(false);

/// From now on no thread of the process asks for a priority or a slice. What others have already is kept: call it before there
/// are any.
pub fn treat_alike() {
    ALIKE.store(true, Ordering::Relaxed);
}

fn alike() -> bool {
    ALIKE.load(Ordering::Relaxed)
}

/// The calling thread gets a core before others. Needs a right that a container may not have; false: it stays what it was, and a
/// busy machine can keep it off its core for a whole scheduler tick (4 ms measured) each time it has waited for a disk.
pub fn go_first() -> bool {
    !alike() && attributes::set_nice(FIRST)
}

/// Short slices for the calling thread and all that it starts from now on. A record passes a dozen threads between its producer
/// and its acknowledgement. On a busy machine each that wakes up waits until the one that runs there has had its time, which
/// usual kernels look at every 4 ms. A thread with a shorter slice than that goes first, and what runs now is interrupted after
/// a slice of the same length.
pub fn shorten_slices() {
    slice(SHORT);
}

/// False: the thread keeps what it has.
fn slice(length: Duration) -> bool {
    // Whoever started the process with another policy knows better.
    !alike() && attributes::policy() == Some(attributes::OTHER) && attributes::set(attributes::OTHER, length)
}

/// The calling thread gives way to all others from now on: it runs when nobody else wants the core (SCHED_IDLE, see sched(7)).
/// False: the system does not let it, as in some containers, and it stays what it was.
///
/// A nice value, however high, would keep the core to the end of a slice. With this policy the system mostly takes it back as
/// soon as somebody else wants it; for the rest see [`yielding`].
pub fn give_way() -> bool {
    if alike() {
        return false;
    }
    // The slice is what a thread forfeits that gives up the core. Those who wait are owed as much then: the longer, the sooner
    // it is their turn. It can be set for ordinary threads alone, and is kept.
    attributes::set(attributes::OTHER, LONG);
    attributes::set(attributes::IDLE, LONG)
}

/// Whether the calling thread gives way to all others.
pub fn gives_way() -> bool {
    attributes::policy() == Some(attributes::IDLE)
}

/// A long slice for the calling thread: whoever has a short one interrupts it. It still gets its full share of a busy core, so
/// that work goes on which nobody waits for but which must be done.
pub fn lengthen_slice() {
    slice(LONG);
}

/// Does `work` with a long slice, on a thread that others wait for now and then; see [`lengthen_slice`].
pub fn patiently<T>(work: impl FnOnce() -> T) -> T {
    /// A panic must not leave the thread as it is now.
    struct Short;
    impl Drop for Short {
        fn drop(&mut self) {
            slice(SHORT);
        }
    }
    let _short = slice(LONG).then_some(Short);
    work()
}

/// Gives up the core before each step of `work`. A thread that was woken may have had more than its share and would wait behind
/// whatever runs, be that of the lowest priority: the system looks again only after 4 ms, or when the core is given up.
pub async fn yielding<T>(work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    let yields = !alike();
    std::future::poll_fn(|context| {
        if yields {
            std::thread::yield_now();
        }
        work.as_mut().poll(context)
    })
    .await
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// Kernels without slices of threads, or without the file, show nothing.
    fn known_slice() -> Option<u64> {
        let text = std::fs::read_to_string("/proc/thread-self/sched").unwrap_or_default();
        text.lines().find_map(|line| line.strip_prefix("se.slice")?.split(':').nth(1)?.trim().parse().ok())
    }

    #[test]
    fn threads_that_are_started_later_have_short_slices_too() {
        let before = known_slice();
        shorten_slices();
        let after = std::thread::spawn(known_slice).join().unwrap();
        assert!(after <= before || before.is_none(), "{after:?} is longer than {before:?}");
    }

    #[test]
    fn long_work_has_a_long_slice_and_leaves_a_short_one() {
        let seen = std::thread::spawn(|| {
            shorten_slices();
            let before = known_slice();
            let during = patiently(known_slice);
            let panicked = std::panic::catch_unwind(|| patiently(|| panic!("on purpose")));
            (before, during, known_slice(), panicked.is_err())
        });
        let (before, during, after, panicked) = seen.join().unwrap();
        assert!(panicked && before == after, "{before:?} became {after:?}");
        assert!(during > before || before.is_none(), "{during:?} is not longer than {before:?}");
    }

    #[test]
    fn who_gives_way_is_known() {
        std::thread::spawn(|| {
            assert!(!gives_way());
            assert_eq!(give_way(), gives_way());
        })
        .join()
        .unwrap();
    }
}
