//! Limits the produce rate while offload works but falls behind.
//!
//! Producers compete with offload for the bookies' disks and for cores. Unchecked, they leave it too little, and the backlog grows until
//! the disks are full. A bucket that fails or is slow is no reason for a limit: slower producers would not help it, and the disks are
//! there to bridge it.

use std::time::Duration;

/// The lowest limit, as a share of offload's capacity. Slower producers are never throttled, however large the backlog is: all
/// partitions can close their segments at once.
const SHARE_MIN: f64 = 0.75;
/// The highest limit, likewise.
const SHARE_MAX: f64 = 2.0;
/// The lowest limit in bytes per second.
const RATE_MIN: f64 = (16 << 20) as f64;
/// A healthy bucket moves a segment at least this fast, in bytes per second: one request does, and a segment uses several.
const BUCKET_RATE_MIN: f64 = (64 << 20) as f64;
/// Seconds for which the bucket must hold offload up before the limit is lifted. A busy gateway causes shorter waits itself.
const BUCKET_PATIENCE: f64 = 3.0;
/// Seconds over which activity is averaged.
const SMOOTHING: f64 = 15.0;

/// What offload did in an interval. Times are seconds, added up over the segments in progress.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Activity {
    /// Uploading and verifying.
    pub working: f64,
    /// The part of `working` that was spent waiting for the bucket.
    pub waiting: f64,
    /// Bytes read from bookies.
    pub copied: f64,
    /// Bytes sent to the bucket or read from it.
    pub transferred: f64,
}

impl Activity {
    /// The time that a healthy bucket would have saved.
    fn lost_to_bucket(&self) -> f64 {
        (self.waiting - self.transferred / BUCKET_RATE_MIN).max(0.0)
    }

    fn is_held_up_by_bucket(&self) -> bool {
        self.lost_to_bucket() > self.working / 2.0
    }
}

pub struct Backpressure {
    /// `objects.throttle-lag` in seconds. 0: there is never a limit.
    lag: f64,
    concurrency: f64,
    recent: Activity,
    /// Seconds since the backlog was empty or the bucket failed.
    behind: f64,
    /// Seconds for which offload has been idle or held up by the bucket.
    stalled: f64,
}

impl Backpressure {
    pub fn new(lag: Duration, concurrency: u32) -> Self {
        Self {
            lag: lag.as_secs_f64(),
            concurrency: concurrency.into(),
            recent: Activity::default(),
            behind: 0.0,
            stalled: 0.0,
        }
    }

    pub fn bucket_failed(&mut self) {
        self.behind = 0.0;
    }

    /// The bytes per second that offload moves if `concurrency` segments are in progress and the bucket is healthy. 0: unknown.
    pub fn capacity(&self) -> f64 {
        let seconds = self.recent.working - self.recent.lost_to_bucket();
        if seconds > 0.0 { self.recent.copied / seconds * self.concurrency } else { 0.0 }
    }

    /// The limit in bytes per second after an interval of `seconds`. `backlog` counts the bytes that wait only for offload.
    pub fn update(&mut self, seconds: f64, activity: Activity, backlog: u64) -> Option<u64> {
        if activity.working > 0.0 {
            let (old, kept) = (self.recent, (-seconds / SMOOTHING).exp());
            self.recent = Activity {
                working: old.working * kept + activity.working,
                waiting: old.waiting * kept + activity.waiting,
                copied: old.copied * kept + activity.copied,
                transferred: old.transferred * kept + activity.transferred,
            };
        }
        self.behind = if backlog == 0 { 0.0 } else { self.behind + seconds };
        let is_working = activity.working > 0.0 && !activity.is_held_up_by_bucket();
        self.stalled = if is_working { 0.0 } else { self.stalled + seconds };
        let is_stalled = self.stalled >= BUCKET_PATIENCE || self.recent.is_held_up_by_bucket();
        if self.lag == 0.0 || self.behind <= self.lag || is_stalled {
            return None;
        }
        // Producers get offload's whole capacity if the backlog takes `lag` to clear, and less if it takes longer.
        let capacity = self.capacity();
        let share = self.lag * capacity / backlog as f64;
        (capacity > 0.0 && share <= SHARE_MAX).then(|| (capacity * share.max(SHARE_MIN)).max(RATE_MIN) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: f64 = 1e6;
    const LAG: Duration = Duration::from_secs(10);

    /// A gateway, a second at a time.
    struct Model {
        backpressure: Backpressure,
        backlog: f64,
        limit: Option<u64>,
    }

    impl Model {
        fn new(lag: Duration) -> Self {
            Self { backpressure: Backpressure::new(lag, 2), backlog: 0.0, limit: None }
        }

        /// `offload` gives a second's activity for the rate of producers. Returns the seconds in which they were throttled.
        fn run(&mut self, seconds: usize, offered: f64, offload: impl Fn(f64) -> Activity) -> usize {
            let mut throttled = 0;
            for _ in 0..seconds {
                let produced = self.limit.map_or(offered, |limit| offered.min(limit as f64));
                throttled += usize::from(produced < offered);
                let activity = offload(produced);
                self.backlog = (self.backlog + produced - activity.copied).max(0.0);
                self.limit = self.backpressure.update(1.0, activity, self.backlog as u64);
            }
            throttled
        }
    }

    /// Two segments in progress. Each byte is uploaded and read back.
    fn offload(copied: f64, waiting: f64) -> Activity {
        Activity { working: 2.0, waiting, copied, transferred: 2.0 * copied }
    }

    /// Producers write three replicas to a disk of 400 MB/s, and offload gets the rest.
    fn shared_disk(produced: f64) -> Activity {
        offload(400.0 * MB - 3.0 * produced, 0.2)
    }

    #[test]
    fn the_backlog_levels_off_if_producers_starve_offload() {
        let mut model = Model::new(LAG);
        assert!(model.run(120, 130.0 * MB, shared_disk) > 0);
        for _ in 0..600 {
            model.run(1, 130.0 * MB, shared_disk);
            assert!((900.0..1_100.0).contains(&(model.backlog / MB)), "ten seconds of offload: {}", model.backlog);
            assert!(model.limit.is_some_and(|limit| limit as f64 > 95.0 * MB), "{:?}", model.limit);
        }
        model.run(10, 10.0 * MB, shared_disk);
        assert_eq!(model.limit, None);
        assert_eq!(Model::new(Duration::ZERO).run(600, 130.0 * MB, shared_disk), 0);
    }

    #[test]
    fn the_backlog_levels_off_at_the_capacity_of_a_healthy_bucket() {
        let mut model = Model::new(LAG);
        model.run(600, 500.0 * MB, |_| offload(200.0 * MB, 1.9));
        assert_eq!((model.backlog / MB).round(), 2_000.0);
    }

    #[test]
    fn a_burst_and_a_large_backlog_of_slow_producers_are_not_throttled() {
        let (mut model, healthy) = (Model::new(LAG), |_| offload(100.0 * MB, 0.2));
        assert_eq!(model.run(10, 5_000.0 * MB, healthy), 0);
        assert_eq!(model.run(600, 74.0 * MB, healthy), 0);
        assert!(model.limit.is_some());
    }

    #[test]
    fn a_bucket_that_hangs_or_is_slow_lifts_the_limit_after_three_seconds() {
        for copied in [0.0, 1.0 * MB, 25.0 * MB] {
            let mut model = Model::new(LAG);
            assert!(model.run(60, 130.0 * MB, shared_disk) > 0);
            assert_eq!(model.run(3, 130.0 * MB, |_| offload(copied, 1.95)), 3);
            assert_eq!(model.run(3_600, 130.0 * MB, |_| offload(copied, 1.95)), 0, "{copied}");
        }
    }

    #[test]
    fn an_outage_starts_no_limit_and_a_stall_of_the_bookies_ends_none() {
        let mut model = Model::new(LAG);
        model.run(5, 130.0 * MB, shared_disk);
        assert_eq!(model.run(3_600, 130.0 * MB, |_| offload(0.0, 2.0)), 0);
        let mut model = Model::new(LAG);
        model.run(60, 130.0 * MB, shared_disk);
        assert_eq!(model.run(10, 130.0 * MB, |_| offload(0.0, 0.0)), 10);
    }

    #[test]
    fn a_bucket_that_rejects_uploads_causes_no_limit() {
        let mut model = Model::new(LAG);
        for _ in 0..100 {
            // Each attempt reads a part from bookies before it fails.
            assert_eq!(model.run(5, 130.0 * MB, |_| offload(8.0 * MB, 0.0)), 0);
            model.backpressure.bucket_failed();
        }
        assert_eq!(model.run(3_600, 130.0 * MB, |_| Activity::default()), 0);
    }
}
