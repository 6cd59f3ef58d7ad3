//! Hedged reads: if a GET takes much longer than usual, a second one is sent and the first response wins.

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::error::Error;
use super::{Class, Location, Store, Task};

/// No read is hedged sooner: below this, scheduling noise looks like a slow store.
const DELAY_MIN: Duration = Duration::from_millis(100);
/// A read is slow after this many times the average.
const SLOW: f64 = 4.0;
/// Transferring this many bytes takes about as long as the first byte does, on cloud stores.
const BYTES_PER_UNIT: f64 = (2 << 20) as f64;
/// Reads that must complete before the average is used.
const SAMPLES_MIN: u32 = 8;
/// The weight of one read in the average is one part in this many.
const SAMPLES_MAX: u32 = 32;
/// Credit at the start and at most, in units.
const CREDIT_START: f64 = 2.0;
const CREDIT_MAX: f64 = 32.0;

/// The usual latency of reads, and the credit that limits hedges to a share of them. A read costs one unit, plus one for each
/// [`BYTES_PER_UNIT`].
#[derive(Debug)]
pub(super) struct Hedging {
    /// Credit earned per unit read.
    share: f64,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    seconds_per_unit: f64,
    samples: u32,
    credit: f64,
}

fn units(bytes: u64) -> f64 {
    1.0 + bytes as f64 / BYTES_PER_UNIT
}

impl Hedging {
    pub(super) fn new(percent: u32) -> Self {
        let state = State { seconds_per_unit: 0.0, samples: 0, credit: CREDIT_START };
        Self { share: f64::from(percent) / 100.0, state: Mutex::new(state) }
    }

    /// After how long a read of this size is slow. None: it is not hedged.
    fn delay(&self, bytes: u64) -> Option<Duration> {
        let state = self.state.lock();
        (self.share > 0.0 && state.samples >= SAMPLES_MIN)
            .then(|| Duration::from_secs_f64(state.seconds_per_unit * units(bytes) * SLOW).max(DELAY_MIN))
    }

    fn spend(&self, bytes: u64) -> bool {
        let mut state = self.state.lock();
        let is_affordable = state.credit >= units(bytes);
        if is_affordable {
            state.credit -= units(bytes);
        }
        is_affordable
    }

    fn completed(&self, bytes: u64, took: Duration) {
        let mut state = self.state.lock();
        state.samples = (state.samples + 1).clamp(1, SAMPLES_MAX);
        let deviation = took.as_secs_f64() / units(bytes) - state.seconds_per_unit;
        state.seconds_per_unit += deviation / f64::from(state.samples);
        state.credit = (state.credit + self.share * units(bytes)).min(CREDIT_MAX);
    }
}

impl Store {
    /// One attempt of a read, hedged if a consumer waits for it and the store is remote.
    pub(super) async fn hedged<T, A>(&self, task: &Task<'_>, request: impl Fn() -> A) -> Result<T, Error>
    where
        A: Future<Output = Result<T, Error>>,
    {
        let is_local = matches!(self.location(), Location::File { .. } | Location::Memory);
        if is_local || !matches!(task.class, Class::Foreground | Class::Replay) {
            return request().await;
        }
        let (hedging, started) = (&self.inner.hedging, Instant::now());
        let hedge = pin!(async {
            if let Some(delay) = hedging.delay(task.bytes) {
                tokio::time::sleep(delay).await;
                if hedging.spend(task.bytes) {
                    self.inner.metrics.hedged();
                    self.inner.metrics.billed().count(task.operation, task.subject);
                    // The first request decides about errors.
                    if let Ok(value) = request().await {
                        return value;
                    }
                }
            }
            std::future::pending().await
        });
        // Cancel-safe: dropping a GET only closes its connection.
        let value = tokio::select! {
            biased;
            result = request() => result?,
            value = hedge => value,
        };
        hedging.completed(task.bytes, started.elapsed());
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_follows_latency_and_size() {
        let hedging = Hedging::new(5);
        assert_eq!(hedging.delay(0), None, "no average yet");
        (0..SAMPLES_MIN).for_each(|_| hedging.completed(0, Duration::from_millis(500)));
        assert_eq!(hedging.delay(0), Some(Duration::from_secs(2)));
        assert_eq!(hedging.delay(2 << 20), Some(Duration::from_secs(4)));
        (0..1_000).for_each(|_| hedging.completed(0, Duration::from_millis(1)));
        assert_eq!(hedging.delay(0), Some(DELAY_MIN));
    }

    #[test]
    fn hedges_are_limited_to_their_share_even_if_every_read_is_slow() {
        let hedging = Hedging::new(5);
        let hedged = (0..1_000).filter(|_| {
            hedging.completed(1 << 20, Duration::from_secs(1));
            hedging.spend(1 << 20)
        });
        assert!((50..=52).contains(&hedged.count()));
        let off = Hedging::new(0);
        (0..100).for_each(|_| off.completed(0, Duration::from_secs(1)));
        assert_eq!(off.delay(0), None);
    }
}
