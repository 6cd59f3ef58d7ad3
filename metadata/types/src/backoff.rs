//! Exponential backoff for retries.

use std::time::Duration;

/// The delay after `retries` earlier retries: `first`, doubled each time, at most `max`.
pub fn delay(first: Duration, max: Duration, retries: u32) -> Duration {
    first.saturating_mul(2u32.saturating_pow(retries)).min(max)
}

/// Shortens a delay by up to half, so that many clients do not retry in step.
pub fn jittered(delay: Duration, random: u64) -> Duration {
    delay - delay.mul_f64((random >> 40) as f64 / (1u64 << 25) as f64)
}

/// Counts the retries of one operation.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    retries: u32,
}

impl Backoff {
    pub fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, retries: 0 }
    }

    /// What [`Self::take`] returns next.
    pub fn peek(&self) -> Duration {
        delay(self.first, self.max, self.retries)
    }

    pub fn take(&mut self) -> Duration {
        let delay = self.peek();
        self.retries = self.retries.saturating_add(1);
        delay
    }

    pub fn reset(&mut self) {
        self.retries = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn delays_double_up_to_the_limit() {
        let mut backoff = Backoff::new(20 * MS, 1000 * MS);
        assert_eq!([(); 8].map(|()| backoff.take().as_millis()), [20, 40, 80, 160, 320, 640, 1000, 1000]);
        backoff.reset();
        assert_eq!(backoff.peek(), 20 * MS);
        assert_eq!(delay(MS, 1000 * MS, u32::MAX), 1000 * MS);
    }

    #[test]
    fn jitter_takes_at_most_half() {
        assert_eq!(jittered(1000 * MS, 0), 1000 * MS);
        assert_eq!(jittered(1000 * MS, u64::MAX).as_millis(), 500);
    }
}
