//! The range of record timestamps that a topic accepts.

use esker_wire::batch::{Batch, BatchError, DecodeLimits};

const NO_TIMESTAMP: i64 = -1;
/// Bounds the size of a response.
const REPORTED_MAX: usize = 10_000;

#[derive(Clone, Copy)]
pub(super) struct Window {
    pub now_ms: i64,
    pub age_ms_max: Option<i64>,
    pub ahead_ms_max: i64,
}

impl Window {
    /// The error message and the indexes of the records, if a timestamp of the batch is outside the window.
    pub fn violation(self, batch: &Batch, limits: DecodeLimits) -> Result<Option<(String, Vec<u32>)>, BatchError> {
        let (mut first, mut indexes) = (None, Vec::new());
        for (index, record) in (0..).zip(batch.records(limits)?) {
            if let Some(reason) = self.reject(record?.timestamp_ms) {
                first.get_or_insert(reason);
                indexes.push(index);
            }
            if indexes.len() == REPORTED_MAX {
                break;
            }
        }
        // Retention uses the header's timestamp, which can differ from those of the records.
        Ok(first.or_else(|| self.reject(batch.header().largest_ts())).map(|reason| (reason, indexes)))
    }

    fn reject(self, timestamp: i64) -> Option<String> {
        let (side, config, limit) = match timestamp {
            NO_TIMESTAMP => return None,
            _ if timestamp > self.now_ms => ("ahead of", "after", self.ahead_ms_max),
            _ => ("behind", "before", self.age_ms_max?),
        };
        let distance = timestamp.abs_diff(self.now_ms);
        (distance > limit.unsigned_abs()).then(|| {
            format!(
                "record timestamp {timestamp} is {distance} ms {side} the gateway's clock, and the limit is {limit} ms \
                 (message.timestamp.{config}.max.ms): check the producer's clock, and that timestamps are in milliseconds"
            )
        })
    }
}
