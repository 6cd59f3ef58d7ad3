//! From a delivery's batches to its leased records.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use esker_types::Offset;
use esker_wire::batch::{BatchError, DecodeLimits, split};
use esker_wire::native::SubscribeDelivery;

use super::partition::{Lease, Leased};

#[derive(Debug)]
pub(super) struct Decoded {
    pub lease: Arc<Lease>,
    pub records: Vec<Leased>,
    /// Leased offsets without a record, as inclusive ranges. Compaction has removed them.
    pub gaps: Vec<(Offset, Offset)>,
    /// A batch is damaged or too large: the error, and the leased offsets from there on.
    pub failed: Option<(BatchError, Vec<(Offset, Offset)>)>,
    /// The credit that it used.
    pub charged_records: i64,
    pub charged_bytes: i64,
}

pub(super) fn decode(delivery: &SubscribeDelivery, payload: Bytes, limits: DecodeLimits, now: Instant) -> Decoded {
    let spans: Vec<(Offset, Offset)> = delivery.ranges.iter().map(|range| (range.first, range.last)).collect();
    let count = |(first, last): &(Offset, Offset)| last.saturating_sub(*first).saturating_add(1);
    let charged_records = spans.iter().map(count).fold(0, i64::saturating_add);
    let duration = Duration::from_millis(delivery.lease_ms.into());
    let lease =
        Arc::new(Lease { partition: delivery.partition, delivery: delivery.delivery, spans, received: now, duration });
    let (mut records, mut gaps) = (Vec::new(), Vec::new());
    // The leased offsets after the last record, in reverse order.
    let mut rest: Vec<_> = delivery.ranges.iter().rev().copied().collect();
    let read: Result<(), BatchError> = split(payload, true).try_for_each(|batch| {
        let batch = batch?;
        // A record takes several bytes, unless it is compressed.
        records.reserve((batch.count() as usize).min(batch.bytes().len() / 8));
        for record in batch.records(limits)? {
            let record = record?;
            while let Some(range) = rest.pop_if(|range| range.last < record.offset) {
                gaps.push((range.first, range.last));
            }
            let Some(range) = rest.last_mut() else { break };
            if range.first > record.offset {
                continue;
            }
            if range.first < record.offset {
                gaps.push((range.first, record.offset - 1));
            }
            let count = range.delivery_count;
            if range.last == record.offset {
                rest.pop();
            } else {
                range.first = record.offset + 1;
            }
            records.push(Leased { record, count, lease: lease.clone() });
        }
        Ok(())
    });
    let rest = rest.iter().rev().map(|range| (range.first, range.last));
    let failed = match read {
        Ok(()) => {
            gaps.extend(rest);
            None
        }
        Err(error) => Some((error, rest.collect())),
    };
    let charged_bytes = i64::try_from(delivery.charged).unwrap_or(i64::MAX);
    Decoded { lease, records, gaps, failed, charged_records, charged_bytes }
}
