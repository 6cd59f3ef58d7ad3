//! How a compacted topic is cleaned: Kafka's names, as numbers.

use std::str::FromStr;

use super::{DELETE_RETENTION_MS_DEFAULT, SEGMENT_BYTES_SHOWN, invalid};
use crate::records::{CleanupPolicy, TopicSettings};
use crate::reply::Reject;

/// Millionths of one.
const PPM: f64 = 1e6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// `min.cleanable.dirty.ratio`, in millionths: a pass is due when more than this part of all bytes was written since the last one.
    pub dirty_ppm: u32,
    /// Younger records are left as they are.
    pub min_lag_ms: i64,
    /// A pass is due when something older was not looked at yet.
    pub max_lag_ms: i64,
    /// `delete.retention.ms`: how long a tombstone stays after all that it replaced is gone.
    pub tombstones_ms: i64,
    /// Neighbours are merged up to this size.
    pub segment_bytes: u64,
}

impl TopicSettings {
    /// None: the topic is not compacted.
    pub fn compaction(&self) -> Option<Compaction> {
        if !self.cleanup_policy.0.is_some_and(CleanupPolicy::compacts) {
            return None;
        }
        // Every value was checked when it was set.
        let ratio: f64 = self.number("min.cleanable.dirty.ratio");
        Some(Compaction {
            dirty_ppm: (ratio * PPM) as u32,
            min_lag_ms: self.number("min.compaction.lag.ms"),
            max_lag_ms: self.number("max.compaction.lag.ms"),
            tombstones_ms: self.delete_retention_ms.unwrap_or(DELETE_RETENTION_MS_DEFAULT),
            segment_bytes: self.segment_bytes.unwrap_or(SEGMENT_BYTES_SHOWN),
        })
    }

    /// With a minimum lag above the maximum, compaction could never meet its deadline.
    pub(crate) fn check_compaction_lags(&self) -> Result<(), Reject> {
        let (min, max): (i64, i64) = (self.number("min.compaction.lag.ms"), self.number("max.compaction.lag.ms"));
        if min <= max {
            return Ok(());
        }
        Err(invalid(format!(
            "min.compaction.lag.ms ({min}) is greater than max.compaction.lag.ms ({max}): lower the first or raise the second"
        )))
    }

    fn number<T: FromStr + Default>(&self, name: &str) -> T {
        self.value(name).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use esker_types::Quorum;

    use super::*;
    use crate::command::Setting;

    const QUORUM: Quorum = Quorum { write: 3, ack: 2 };

    fn with(settings: &[(&str, &str)]) -> Option<Compaction> {
        let set = |(name, value): &(&str, &str)| Setting { name: (*name).to_owned(), value: Some((*value).to_owned()) };
        let all: Vec<Setting> = settings.iter().map(set).collect();
        TopicSettings::new(QUORUM).with(&all, QUORUM).expect("good values").compaction()
    }

    #[test]
    fn kafkas_defaults_hold_where_nothing_was_chosen() {
        assert_eq!(with(&[]), None);
        let day = 86_400_000;
        let default = Compaction {
            dirty_ppm: 500_000,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            tombstones_ms: day,
            segment_bytes: 1 << 30,
        };
        assert_eq!(with(&[("cleanup.policy", "compact")]), Some(default));
        let chosen = [
            ("cleanup.policy", "compact,delete"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("min.compaction.lag.ms", "7"),
            ("max.compaction.lag.ms", "100"),
            ("delete.retention.ms", "900"),
            ("segment.bytes", "10000"),
        ];
        let all =
            Compaction { dirty_ppm: 10_000, min_lag_ms: 7, max_lag_ms: 100, tombstones_ms: 900, segment_bytes: 10_000 };
        assert_eq!(with(&chosen), Some(all));
    }
}
