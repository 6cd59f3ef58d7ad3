//! Slows producers down before bookies run out of disk because the bucket does not take what it should.
//!
//! Every batch waits a little, the longer the fuller the disks, and its connection is not read meanwhile. Only when more
//! come than may wait are some refused, to be sent again. Only a backlog of the offload counts: disks that are full of what must stay there are no reason.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use esker_metadata_core::{BookieState, State};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::config::Marks;

/// Least rate, bytes per second and gateway: a client must see that it gets on.
const LEAST: u64 = 256 << 10;
/// No batch waits longer: clients have time-outs.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// No batch keeps others waiting longer: the largest at the least rate.
const COST_MAX: Duration = Duration::from_secs(64);
/// In [`Throttle::delay`], a batch of this size waits for the whole queue.
const TURN_BYTES: usize = 256 << 10;

/// The rate at which a gateway takes batches. Free unless disks fill up.
#[derive(Debug)]
pub struct Throttle {
    /// Bytes per second; `u64::MAX` = free.
    rate: AtomicU64,
    /// When the next batch may come.
    next: Mutex<Instant>,
    /// Unused time that later batches may use, so that producers below the rate do not wait.
    burst: Duration,
}

impl Default for Throttle {
    fn default() -> Self {
        Self::with_burst(Duration::ZERO)
    }
}

impl Throttle {
    pub fn with_burst(burst: Duration) -> Self {
        Self { rate: AtomicU64::new(u64::MAX), next: Mutex::new(Instant::now()), burst }
    }

    pub fn set(&self, bytes_per_second: u64) {
        self.rate.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Producers are slowed down at present.
    pub fn slows(&self) -> bool {
        self.rate.load(Ordering::Relaxed) != u64::MAX
    }

    /// Waits until a batch of so many bytes may go on, at most two seconds. Says how long it was, and whether it may: if
    /// not, nothing was done and it may be sent again.
    pub async fn admit(&self, bytes: usize) -> (Duration, bool) {
        let place = self.place(Instant::now(), bytes);
        let wait = place.unwrap_or(WAIT_MAX);
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        (wait, place.is_some())
    }

    /// Like [`Self::admit`], but never refuses, and a small batch waits only for its share of the queue. A connection submits its
    /// batches one after the other, so a request for many partitions would otherwise wait once for each of them.
    pub async fn delay(&self, bytes: usize) -> Duration {
        let wait = self.share_of_wait(Instant::now(), bytes);
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        wait
    }

    fn share_of_wait(&self, now: Instant, bytes: usize) -> Duration {
        let turn = self.place(now, bytes).unwrap_or(WAIT_MAX);
        // Timers round up to milliseconds, which would add up as well.
        Duration::from_millis(turn.as_millis() as u64 * bytes.min(TURN_BYTES) as u64 / TURN_BYTES as u64)
    }

    /// The time until its turn. None: too many are before it.
    fn place(&self, now: Instant, bytes: usize) -> Option<Duration> {
        let rate = self.rate.load(Ordering::Relaxed);
        if rate == u64::MAX {
            return Some(Duration::ZERO);
        }
        let seconds = bytes as f64 / rate.max(1) as f64;
        let mut next = self.next.lock();
        let at = (*next).max(now.checked_sub(self.burst).unwrap_or(now));
        let wait = at.saturating_duration_since(now);
        if wait > WAIT_MAX {
            return None;
        }
        *next = at + Duration::from_secs_f64(seconds.min(COST_MAX.as_secs_f64()));
        Some(wait)
    }
}

/// The rate that the bookies' disks allow while `backlog` bytes wait and the bucket takes `drained` bytes per second.
pub fn allowed(marks: Marks, used_percent: u64, backlog: u64, drained: u64) -> u64 {
    if used_percent < marks.from || backlog == 0 {
        return u64::MAX;
    }
    let left = marks.to.saturating_sub(used_percent);
    // At the lower mark twice of what goes out, halfway as much, then less: the disks empty.
    (drained.saturating_mul(2 * left) / (marks.to - marks.from).max(1)).max(LEAST)
}

/// Share of the disk in use, in percent, of the bookie that would be the last of a write quorum: with it full, no segment
/// finds its members. Bookies that do not tell are not counted.
pub fn disk_used(state: &State) -> u64 {
    let tells = state.bookies().filter(|b| b.state != BookieState::Lost && b.session.is_some() && b.disk_total > 0);
    let mut shares: Vec<u64> = tells.map(|b| b.disk_used.saturating_mul(100) / b.disk_total).collect();
    shares.sort_unstable();
    let quorum = state.cluster().map_or(1, |cluster| usize::from(cluster.quorum.write)).max(1);
    shares.get(quorum - 1).or(shares.last()).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DRAINED: u64 = 100 << 20;
    const MARKS: Marks = Marks { from: 80, to: 95 };

    #[test]
    fn producers_are_slowed_only_by_a_backlog_on_full_disks() {
        assert_eq!(allowed(MARKS, 99, 0, DRAINED), u64::MAX, "nothing waits for the bucket");
        assert_eq!(allowed(MARKS, 79, 1 << 40, 0), u64::MAX, "there is room");
        let rates: Vec<u64> = (80..=100).map(|used| allowed(MARKS, used, 1, DRAINED)).collect();
        assert!(rates.is_sorted_by(|a, b| a >= b), "the fuller the slower: {rates:?}");
        assert!(rates[0] > DRAINED && rates.last() == Some(&LEAST));
        assert_eq!(allowed(MARKS, 80, 1, 0), LEAST, "the bucket takes nothing");
    }

    #[test]
    fn batches_come_at_the_rate_and_none_waits_for_long() {
        let (throttle, began) = (Throttle::default(), Instant::now());
        assert_eq!(throttle.place(began, usize::MAX), Some(Duration::ZERO), "free");
        throttle.set(1 << 20);
        let mut now = began + Duration::from_secs(1);
        let first = now;
        for _ in 0..20 {
            now += throttle.place(now, 1 << 18).expect("one at a time is never too many");
        }
        assert_eq!(now - first, Duration::from_millis(4_750), "5 MiB at 1 MiB/s, the last one goes on its way");
    }

    #[test]
    fn batches_within_the_burst_do_not_wait() {
        let (throttle, now) = (Throttle::with_burst(Duration::from_secs(1)), Instant::now() + Duration::from_secs(60));
        throttle.set(1 << 20);
        let waits = [1 << 18; 7].map(|bytes| throttle.place(now, bytes).expect("admitted").as_millis());
        assert_eq!(waits, [0, 0, 0, 0, 0, 250, 500]);
    }

    #[test]
    fn a_request_for_many_partitions_is_delayed_no_longer_than_one_batch_of_its_size() {
        let (throttle, mut now) = (Throttle::default(), Instant::now() + Duration::from_secs(1));
        throttle.set(100 << 20);
        let mut request = Duration::ZERO;
        for _ in 0..64 {
            // Other connections keep the queue full.
            while throttle.place(now, 1 << 20).is_some() {}
            let wait = throttle.share_of_wait(now, TURN_BYTES / 64);
            (now, request) = (now + wait, request + wait);
        }
        assert!((WAIT_MAX * 9 / 10..=WAIT_MAX).contains(&request), "{request:?}");
    }

    #[test]
    fn delayed_batches_keep_the_rate_whatever_their_size() {
        for bytes in [1 << 10, 16 << 10, 1 << 20] {
            let (throttle, began) = (Throttle::default(), Instant::now() + Duration::from_secs(1));
            throttle.set(16 << 20);
            let mut connections = [began; 20];
            for _ in 0..(320 << 20) / bytes {
                let next = connections.iter_mut().min().expect("there are some");
                *next += throttle.share_of_wait(*next, bytes);
            }
            let seconds = connections.iter().max().expect("there are some").duration_since(began).as_secs_f64();
            assert!((19.0..=20.0).contains(&seconds), "320 MiB in batches of {bytes} bytes took {seconds} s");
        }
    }

    #[test]
    fn many_at_once_do_not_pass_faster_than_one() {
        let (throttle, began) = (Throttle::default(), Instant::now() + Duration::from_secs(1));
        throttle.set(1 << 20);
        let passed = |second: u64| {
            let now = began + Duration::from_secs(second);
            let places: Vec<_> = (0..1_000).filter_map(|_| throttle.place(now, 1 << 18)).collect();
            assert!(places.iter().all(|wait| *wait <= WAIT_MAX));
            places.len()
        };
        let count: usize = (0..60).map(passed).sum();
        assert_eq!(count, 9 + 59 * 4, "a thousand producers, every second for a minute, at 1 MiB/s");
        throttle.set(1);
        assert!(throttle.place(began + Duration::from_secs(70), usize::MAX).is_some(), "one passes, whatever its size");
        assert!(throttle.place(began + Duration::from_secs(70) + COST_MAX, 1).is_some(), "and keeps nobody for long");
    }
}
