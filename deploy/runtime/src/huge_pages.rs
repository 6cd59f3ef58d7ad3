//! Transparent huge pages, only where they pay.
//!
//! They make bulk traffic about a tenth cheaper. But one live allocation keeps a whole huge page resident, so after a burst of
//! short-lived allocations, such as the recovery of thousands of partitions, they double the memory of a quiet process.

use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(100);
/// Per interval: 20 MB/s.
const BUSY_BYTES: u64 = 2_000_000;
/// Intervals without that much traffic after which huge pages are disabled again.
const QUIET_INTERVALS: u32 = 300;

/// Huge pages are disabled for this process. Dropping it changes nothing.
pub struct Disabled {
    /// The parent process had not disabled them.
    may_enable: bool,
}

pub fn disable() -> Disabled {
    Disabled { may_enable: set_enabled(false) }
}

impl Disabled {
    /// Enables huge pages while the `traffic` counter, in bytes, grows quickly.
    pub async fn enable_under_load(self, traffic: impl Fn() -> u64) {
        if !self.may_enable {
            return;
        }
        let mut load = Load { bytes: traffic(), intervals_left: 0 };
        loop {
            tokio::time::sleep(INTERVAL).await;
            if let Some(is_busy) = load.update(traffic()) {
                set_enabled(is_busy);
            }
        }
    }
}

struct Load {
    bytes: u64,
    intervals_left: u32,
}

impl Load {
    /// Whether the process is busy, if that has changed.
    fn update(&mut self, bytes: u64) -> Option<bool> {
        let (was_busy, moved) = (self.intervals_left > 0, bytes.wrapping_sub(self.bytes));
        self.bytes = bytes;
        self.intervals_left = if moved >= BUSY_BYTES { QUIET_INTERVALS } else { self.intervals_left.saturating_sub(1) };
        (was_busy != (self.intervals_left > 0)).then_some(!was_busy)
    }
}

/// Returns whether they were enabled. Pages that exist stay as they are.
#[cfg(target_os = "linux")]
fn set_enabled(enabled: bool) -> bool {
    let was_disabled = rustix::thread::transparent_huge_pages_are_disabled();
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(!enabled) {
        tracing::debug!(%error, enabled, "cannot switch transparent huge pages");
    }
    was_disabled == Ok(false)
}

#[cfg(not(target_os = "linux"))]
fn set_enabled(_: bool) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_high_rate_enables_huge_pages_and_short_pauses_keep_them() {
        let mut load = Load { bytes: 0, intervals_left: 0 };
        let step = |interval: u32| {
            let moved = if [50, 200].contains(&interval) { BUSY_BYTES } else { BUSY_BYTES - 1 };
            Some((interval, load.update(load.bytes + moved)?))
        };
        assert_eq!((0..1_000).filter_map(step).collect::<Vec<_>>(), [(50, true), (500, false)]);
    }
}
