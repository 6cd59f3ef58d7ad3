//! Backoff for blocks that the store reports missing or that fail their check. Without it every retry of every consumer would be
//! a request to the store.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::block::BlockKey;
use crate::store::Error;

const WAIT_MIN: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(30);
/// A failure that was not repeated for this long is forgotten.
const REMEMBERED: Duration = Duration::from_secs(120);
const BLOCKS_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct Failures(Mutex<HashMap<BlockKey, Failure>>);

#[derive(Debug)]
struct Failure {
    error: Error,
    at: Instant,
    wait: Duration,
}

impl Failures {
    /// The last error of a block that must not be fetched again yet.
    pub fn backing_off(&self, key: &BlockKey, now: Instant) -> Option<Error> {
        let failures = self.0.lock();
        failures.get(key).filter(|failure| now < failure.at + failure.wait).map(|failure| failure.error.clone())
    }

    pub fn any_recent(&self, now: Instant) -> bool {
        self.0.lock().values().any(|failure| now < failure.at + REMEMBERED)
    }

    /// Records the result of a fetch. The first retry is immediate; then the wait doubles.
    pub fn note(&self, key: BlockKey, error: Option<&Error>, now: Instant) {
        let mut failures = self.0.lock();
        let before = failures.remove(&key).filter(|failure| now < failure.at + REMEMBERED);
        let Some(error) = error.filter(|error| error.kind.is_loss()) else { return };
        if failures.len() >= BLOCKS_MAX
            && let Some(oldest) = failures.iter().min_by_key(|(_, failure)| failure.at).map(|(key, _)| *key)
        {
            failures.remove(&oldest);
        }
        let wait = before.map_or(Duration::ZERO, |before| (before.wait * 2).clamp(WAIT_MIN, WAIT_MAX));
        failures.insert(key, Failure { error: error.clone(), at: now, wait });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Kind;

    #[test]
    fn the_wait_doubles_up_to_its_limit_and_a_success_resets_it() {
        let (failures, key, start) = (Failures::default(), BlockKey::new("object", 0, 1), Instant::now());
        let missing = Error::new(Kind::NotFound, "read", "object", "");
        let mut fetched_at = Vec::new();
        for second in [0].into_iter().chain(0..100) {
            let now = start + Duration::from_secs(second);
            if failures.backing_off(&key, now).is_none() {
                failures.note(key, Some(&missing), now);
                fetched_at.push(second);
            }
        }
        assert_eq!(fetched_at, [0, 0, 1, 3, 7, 15, 31, 61, 91]);
        failures.note(key, None, start);
        assert!(!failures.any_recent(start));
    }

    #[test]
    fn an_outage_is_no_loss_and_the_table_is_bounded() {
        let (failures, now) = (Failures::default(), Instant::now());
        failures.note(BlockKey::new("object", 0, 1), Some(&Error::new(Kind::Timeout, "read", "object", "")), now);
        assert!(!failures.any_recent(now));
        let damaged = Error::new(Kind::Damaged, "read", "object", "");
        (0..BLOCKS_MAX as u64 + 5).for_each(|at| failures.note(BlockKey::new("object", at, 1), Some(&damaged), now));
        assert_eq!(failures.0.lock().len(), BLOCKS_MAX);
    }
}
