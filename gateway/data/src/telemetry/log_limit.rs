//! Rate limit for warnings that any client can cause.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const WINDOW: Duration = Duration::from_secs(60);

/// Admits each key once per minute, and a bounded number of keys.
#[derive(Debug)]
pub struct LogLimit {
    keys_max: usize,
    window: Mutex<(Instant, BTreeSet<String>)>,
}

impl LogLimit {
    pub fn new(keys_max: usize) -> Self {
        Self { keys_max, window: Mutex::new((Instant::now(), BTreeSet::new())) }
    }

    pub fn admits(&self, key: &str, now: Instant) -> bool {
        let (start, keys) = &mut *self.window.lock();
        if now.saturating_duration_since(*start) >= WINDOW {
            *start = now;
            keys.clear();
        }
        keys.len() < self.keys_max && keys.insert(key.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_and_excess_keys_wait_for_the_next_window() {
        let now = Instant::now();
        let limit = LogLimit::new(2);
        assert_eq!(["a", "a", "b", "c"].map(|key| limit.admits(key, now)), [true, false, true, false]);
        assert!(limit.admits("a", now + WINDOW * 2));
    }
}
