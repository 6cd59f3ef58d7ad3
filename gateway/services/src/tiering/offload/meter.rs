//! Measures the offload of large segments for the [backpressure](esker_gateway_data::admission::backpressure). Small segments are left out:
//! their time goes into round trips, and says nothing about how many bytes offload can move.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use esker_gateway_data::admission::backpressure::Activity;
use parking_lot::Mutex;
use tokio::time::Instant;

pub(super) const LARGE_SEGMENT: u64 = 8 << 20;

#[derive(Default)]
pub(super) struct Meter {
    working: Stopwatch,
    waiting: Stopwatch,
    copied: AtomicU64,
    transferred: AtomicU64,
}

/// Measures one upload or verification until it is dropped.
pub(super) struct Metered<'a>(Option<(&'a Meter, Running<'a>)>);

impl Meter {
    pub fn start(&self, segment_bytes: u64) -> Metered<'_> {
        Metered((segment_bytes >= LARGE_SEGMENT).then(|| (self, self.working.start())))
    }

    /// Since the last call. Includes the time of requests that have not returned.
    pub fn take(&self) -> Activity {
        Activity {
            working: self.working.take().as_secs_f64(),
            waiting: self.waiting.take().as_secs_f64(),
            copied: self.copied.swap(0, Ordering::Relaxed) as f64,
            transferred: self.transferred.swap(0, Ordering::Relaxed) as f64,
        }
    }
}

impl Metered<'_> {
    pub const OFF: Self = Self(None);

    pub fn copied(&self, bytes: usize) {
        if let Some((meter, _)) = &self.0 {
            meter.copied.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    pub fn transferred(&self, bytes: usize) {
        if let Some((meter, _)) = &self.0 {
            meter.transferred.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    /// Waits for the bucket.
    pub async fn wait<T>(&self, request: impl Future<Output = T>) -> T {
        let _waiting = self.0.as_ref().map(|(meter, _)| meter.waiting.start());
        request.await
    }
}

/// Adds up the time of concurrent tasks.
#[derive(Default)]
struct Stopwatch(Mutex<Laps>);

#[derive(Default)]
struct Laps {
    running: u32,
    updated: Option<Instant>,
    total: Duration,
}

struct Running<'a>(&'a Stopwatch);

impl Stopwatch {
    fn update<T>(&self, change: impl FnOnce(&mut Laps) -> T) -> T {
        let (mut laps, now) = (self.0.lock(), Instant::now());
        let elapsed = laps.updated.replace(now).map_or(Duration::ZERO, |at| now - at) * laps.running;
        laps.total += elapsed;
        change(&mut laps)
    }

    fn start(&self) -> Running<'_> {
        self.update(|laps| laps.running += 1);
        Running(self)
    }

    fn take(&self) -> Duration {
        self.update(|laps| std::mem::take(&mut laps.total))
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.update(|laps| laps.running -= 1);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_request_that_hangs_counts_as_waiting_until_it_is_dropped() {
        let meter = Meter::default();
        let metered = meter.start(LARGE_SEGMENT);
        let mut hanging = Box::pin(metered.wait(std::future::pending::<()>()));
        assert!(hanging.as_mut().now_or_never().is_none());
        meter.take();
        for stopwatch in [&meter.waiting, &meter.working] {
            stopwatch.0.lock().updated = Some(Instant::now() - Duration::from_secs(1));
        }
        let activity = meter.take();
        assert!(activity.waiting >= 1.0 && activity.working >= 1.0, "{activity:?}");
        drop(hanging);
        drop(metered);
        meter.take();
        meter.start(LARGE_SEGMENT - 1).copied(5);
        assert_eq!(meter.take(), Activity::default());
    }
}
