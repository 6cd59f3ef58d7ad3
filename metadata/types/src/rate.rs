//! A limit on bytes per second.

use std::ops::{Add, Range, Sub};
use std::time::Duration;

/// Assigns each transfer a time slot, in the order of the calls. Idle time is not saved up. `T` is the caller's instant type.
#[derive(Debug)]
pub struct RateLimiter<T> {
    bytes_per_second: u64,
    /// The end of the last slot.
    next: Option<T>,
}

impl<T: Copy + Ord + Add<Duration, Output = T> + Sub<Duration, Output = T>> RateLimiter<T> {
    /// 0 means no limit.
    pub fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, next: None }
    }

    /// Reserves the first free slot from `earliest` on. An `earliest` in the past allows a burst of that length.
    pub fn reserve(&mut self, earliest: T, bytes: u64) -> Range<T> {
        let start = self.next.map_or(earliest, |next| next.max(earliest));
        let end = start + self.cost(bytes);
        self.next = Some(end);
        start..end
    }

    /// Returns an unused reservation. Later reservations keep their slots; the next one starts earlier.
    pub fn refund(&mut self, bytes: u64) {
        self.next = self.next.map(|next| next - self.cost(bytes));
    }

    fn cost(&self, bytes: u64) -> Duration {
        match self.bytes_per_second {
            0 => Duration::ZERO,
            rate => Duration::from_secs_f64(bytes as f64 / rate as f64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);

    #[test]
    fn slots_follow_each_other_and_idle_time_is_not_saved_up() {
        let mut limiter = RateLimiter::new(1000);
        assert_eq!(limiter.reserve(S, 2000), S..3 * S);
        assert_eq!(limiter.reserve(S, 1000), 3 * S..4 * S);
        limiter.refund(1000);
        assert_eq!(limiter.reserve(S, 500), 3 * S..3 * S + S / 2);
        assert_eq!(limiter.reserve(60 * S, 1000), 60 * S..61 * S);
    }

    #[test]
    fn zero_is_no_limit() {
        assert_eq!(RateLimiter::new(0).reserve(S, u64::MAX), S..S);
    }
}
