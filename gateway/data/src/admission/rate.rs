//! `append.rate-max`: so many bytes of batches a second, from all producers together.
//!
//! Each batch is given the moment at which it goes on when it comes, and waits for it by itself, for as long as it takes: its connection
//! is not read meanwhile, so that each producer holds up itself. One whose partition has moved on waits no longer, and gives back what it
//! did not use.

use esker_types::rate::RateLimiter;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::storage::partition::Handle;

pub struct Rate {
    /// 0 = no bound.
    bytes_per_second: u64,
    limiter: Mutex<RateLimiter<Instant>>,
}

impl Rate {
    pub fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, limiter: Mutex::new(RateLimiter::new(bytes_per_second)) }
    }

    /// Waits for the turn of a batch, or until its partition is not here any more.
    pub async fn pass(&self, bytes: usize, handle: &Handle) {
        if self.bytes_per_second == 0 {
            return;
        }
        let at = self.place(Instant::now(), bytes);
        if at <= Instant::now() {
            return;
        }
        let mut news = handle.follow();
        tokio::select! {
            biased;
            () = sleep_until(at) => {}
            // The sender lives as long as the handle.
            _ = news.wait_for(|news| news.gone) => self.limiter.lock().refund(bytes as u64),
        }
    }

    fn place(&self, now: Instant, bytes: usize) -> Instant {
        self.limiter.lock().reserve(now, bytes as u64).start
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use esker_types::{PartitionId, TopicId};
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn batches_pass_at_the_rate_whoever_sends_them_and_nothing_is_saved_up() {
        let rate = Rate::new(1_000_000);
        let began = Instant::now() + Duration::from_secs(9);
        let places: Vec<Instant> = (0..100).map(|_| rate.place(began, 50_000)).collect();
        assert_eq!(places[0], began);
        assert!(places.windows(2).all(|pair| pair[1] - pair[0] == Duration::from_millis(50)));
        let later = began + Duration::from_secs(60);
        assert_eq!((rate.place(later, 1), rate.place(later, 1)), (later, later + Duration::from_micros(1)));
    }

    #[tokio::test]
    async fn who_has_moved_on_waits_for_nothing_and_takes_nothing() {
        let (rate, here) = (Rate::new(1_000), Handle::new(PartitionId(1), TopicId([1; 16]), 1));
        assert!(rate.pass(1_000_000, &here).now_or_never().is_some(), "the first one goes on its way");
        let next = rate.place(Instant::now(), 0);
        here.publish(|news| news.gone = true);
        assert!(rate.pass(5_000, &here).now_or_never().is_some());
        assert_eq!(rate.place(Instant::now(), 0), next);
    }
}
