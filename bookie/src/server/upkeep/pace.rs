//! Background work at a bounded rate.

use std::time::Duration;

use esker_types::rate::RateLimiter;
use tokio::time::Instant;

#[derive(Debug)]
pub(super) struct Pace(RateLimiter<Instant>);

impl Pace {
    pub fn new(bytes_per_second: u64) -> Self {
        Self(RateLimiter::new(bytes_per_second.max(1)))
    }

    /// Accounts for `bytes` that were just moved; how long to wait before more.
    pub fn after(&mut self, bytes: u64) -> Duration {
        let now = Instant::now();
        self.0.reserve(now, bytes).end - now
    }
}
