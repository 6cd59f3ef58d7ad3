use std::time::Duration;

use esker_types::backoff;
use esker_types::random::Rng;

const FIRST: Duration = Duration::from_millis(20);
const LONGEST: Duration = Duration::from_secs(1);

/// Waits that double, each shortened by up to a half, so that many clients do not come back in step.
#[derive(Debug)]
pub(crate) struct Backoff {
    delays: backoff::Backoff,
    jitter: Rng,
}

impl Backoff {
    pub(crate) fn new(seed: u64) -> Self {
        Self { delays: backoff::Backoff::new(FIRST, LONGEST), jitter: Rng::new(seed) }
    }

    /// Of the next wait, at most.
    pub(crate) fn peek(&self) -> Duration {
        self.delays.peek()
    }

    pub(crate) fn take(&mut self) -> Duration {
        backoff::jittered(self.delays.take(), self.jitter.u64())
    }

    pub(crate) async fn wait(&mut self) {
        tokio::time::sleep(self.take()).await;
    }

    pub(crate) fn reset(&mut self) {
        self.delays.reset();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_within_bounds() {
        let mut backoff = Backoff::new(7);
        for expected in [20, 40, 80, 160, 320, 640, 1000, 1000] {
            let full = Duration::from_millis(expected);
            assert_eq!(backoff.peek(), full);
            let wait = backoff.take();
            assert!(wait <= full && wait >= full / 2, "{wait:?} of {full:?}");
        }
    }
}
