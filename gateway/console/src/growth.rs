//! How fast bookies and bucket grow, from one status of the cluster to the next.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use esker_client::native::ClusterStatus;

/// Growth is measured over this time: shorter ones show single segments instead of a pace.
const WINDOW: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub struct Growth {
    /// Bytes on bookies and in the bucket, the newest last.
    sizes: VecDeque<(Instant, u64, u64)>,
}

impl Growth {
    pub fn note(&mut self, status: &ClusterStatus, now: Instant) {
        while self.sizes.front().is_some_and(|(at, ..)| now.duration_since(*at) > WINDOW) {
            self.sizes.pop_front();
        }
        self.sizes.push_back((now, status.bookie_bytes, status.object_bytes));
    }

    /// Bytes a second by which bookies and bucket grow. None: they do not, or nobody looked for long enough.
    pub fn pace(&self) -> (Option<u64>, Option<u64>) {
        let (Some(first), Some(last)) = (self.sizes.front(), self.sizes.back()) else { return (None, None) };
        let millis = last.0.duration_since(first.0).as_millis() as u64;
        let pace = |from: u64, to: u64| {
            let grown = to.checked_sub(from).filter(|grown| *grown > 0 && millis >= 1_000)?;
            Some(grown.saturating_mul(1_000) / millis)
        };
        (pace(first.1, last.1), pace(first.2, last.2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(bookie_bytes: u64) -> ClusterStatus {
        ClusterStatus { bookie_bytes, ..ClusterStatus::default() }
    }

    #[test]
    fn growth_is_a_pace() {
        let (mut growth, begun) = (Growth::default(), Instant::now());
        growth.note(&status(1_000), begun);
        assert_eq!(growth.pace(), (None, None));
        growth.note(&status(21_000), begun + Duration::from_secs(10));
        assert_eq!(growth.pace(), (Some(2_000), None));
        growth.note(&status(0), begun + Duration::from_secs(12));
        assert_eq!(growth.pace(), (None, None));
    }
}
