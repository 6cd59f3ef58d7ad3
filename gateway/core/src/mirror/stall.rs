//! Fetches that succeed and return nothing, although the source has more records.

use std::time::Duration;

use esker_types::Offset;

const BYTES_MAX: usize = 4 << 20;
/// A response has at least one batch, whatever its limit is.
const BYTES_MIN: usize = 16 << 10;
/// A reduced size is doubled after this many responses with records.
const GROWS_AFTER: u32 = 32;

/// The bytes to request from one partition. Kafka returns nothing if it cannot read that many from its remote storage
/// within `remote.fetch.max.wait.ms`, and starts again with the next request.
#[derive(Clone, Copy, Debug)]
pub struct FetchSize {
    bytes: usize,
    served: u32,
}

impl Default for FetchSize {
    fn default() -> Self {
        Self { bytes: BYTES_MAX, served: 0 }
    }
}

impl FetchSize {
    pub fn bytes(self) -> usize {
        self.bytes
    }

    pub fn is_reduced(self) -> bool {
        self.bytes < BYTES_MAX
    }

    pub fn is_smallest(self) -> bool {
        self.bytes == BYTES_MIN
    }

    /// After a request for this partition alone, at an offset that the source has.
    pub fn observe(&mut self, has_records: bool) {
        self.served += 1;
        let bytes = match has_records {
            false => self.bytes / 4,
            true if self.served == GROWS_AFTER => self.bytes * 2,
            true => return,
        };
        *self = Self { bytes: bytes.clamp(BYTES_MIN, BYTES_MAX), served: 0 };
    }
}

/// Why a partition that lags does not advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stall {
    #[error(
        "the source returns no records at offset {0}, although it has them; if they are in tiered storage, check that \
         storage, and raise the broker's remote.fetch.max.wait.ms"
    )]
    Empty(Offset),
    #[error("the source leaves the partition out of its responses at offset {0}; check the quota of the mirror's user")]
    Omitted(Offset),
    #[error(
        "a transaction at the source has been open at offset {0} for over 15 minutes; see kafka-transactions.sh \
         find-hanging"
    )]
    OpenTransaction(Offset),
}

impl Stall {
    fn tolerated(self) -> Duration {
        Duration::from_secs(match self {
            Self::Empty(_) => 10,
            Self::Omitted(_) => 5 * 60,
            // Above Kafka's default `transaction.max.timeout.ms`.
            Self::OpenTransaction(_) => 16 * 60,
        })
    }
}

#[derive(Debug, Default)]
pub struct StallWatch(Option<(Stall, Duration)>);

impl StallWatch {
    /// After each response. Fails while the same cause has lasted too long. `now` is monotonic.
    pub fn observe(&mut self, now: Duration, cause: Option<Stall>) -> Result<(), Stall> {
        self.0 = cause.map(|cause| self.0.filter(|(known, _)| *known == cause).unwrap_or((cause, now)));
        match self.0 {
            Some((cause, since)) if now.saturating_sub(since) >= cause.tolerated() => Err(cause),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_follows_what_the_source_can_read() {
        let mut size = FetchSize::default();
        for limit in [1 << 20, BYTES_MIN, 300_000, BYTES_MAX] {
            let mut read = 0;
            for _ in 0..1000 {
                let fits = size.bytes() <= limit;
                read += if fits { size.bytes() } else { 0 };
                size.observe(fits);
            }
            assert!(read > 500 * limit, "{read} bytes with the limit {limit}");
        }
        assert!(!size.is_reduced());
    }

    #[test]
    fn a_stall_is_reported_until_the_partition_advances() {
        for cause in [Stall::Empty, Stall::Omitted, Stall::OpenTransaction] {
            let mut watch = StallWatch::default();
            let seen = [(0, Some(1)), (5, Some(1)), (999, Some(1)), (999, Some(2)), (2000, None), (3000, Some(2))];
            let stalled = seen.map(|(now, at)| watch.observe(Duration::from_secs(now), at.map(cause)).is_err());
            assert_eq!(stalled, [false, false, true, false, false, false]);
        }
    }
}
