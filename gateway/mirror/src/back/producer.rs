//! Appends to one partition of the source, one request at a time, and checks where each append lands.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use esker_kafka::{Records, code, init_producer_id, produce, write_txn_markers};
use esker_types::Offset;
use esker_wire::batch::{Batch, BatchBuilder, ProducerStamp, next_sequence};
use tokio::time::{Instant, sleep};

use crate::error::{Error, Result};
use crate::retry::Retry;
use crate::source::{Bound, Route, Source, SourceError, accepted};

const MARKERS_PER_REQUEST: Offset = 1000;
/// Each offset of a gap costs the source a marker of 78 bytes.
const GAP_MAX: Offset = 100_000_000;
const TIMEOUT_MS: i32 = 30_000;
/// A lifted fence reaches the leaders within this time.
pub const FENCE_LIFTED_WITHIN: Duration = Duration::from_secs(10);

pub struct Producer {
    source: Source,
    topic: String,
    index: u32,
    /// Where the source's log must end.
    end: Offset,
    /// Makes the retry of a batch harmless.
    stamp: Option<ProducerStamp>,
    /// Markers use an id of their own, so that they do not touch the sequence numbers.
    marker_stamp: Option<ProducerStamp>,
    /// Set if a write got no response, so that the source may still append it.
    unanswered: Arc<AtomicBool>,
}

impl Producer {
    pub fn new(source: Source, topic: String, index: u32, end: Offset, unanswered: Arc<AtomicBool>) -> Self {
        Self { source, topic, index, end, stamp: None, marker_stamp: None, unanswered }
    }

    pub fn end(&self) -> Offset {
        self.end
    }

    pub async fn produce(&mut self, builder: BatchBuilder) -> Result<()> {
        let stamp = self.stamp_or_new(self.stamp).await?;
        let batch = builder.build(Some(stamp));
        self.check_end().await?;
        let landed = self.authorized(|| self.send(&batch)).await?;
        if landed != self.end {
            return Err(self.misplaced(landed));
        }
        self.end += Offset::from(batch.count());
        self.stamp =
            Some(ProducerStamp { base_sequence: next_sequence(stamp.base_sequence, batch.header().count), ..stamp });
        Ok(())
    }

    /// Uses up the offsets below `offset` with abort markers, which consumers do not see.
    pub async fn fill_to(&mut self, offset: Offset) -> Result<()> {
        if offset - self.end > GAP_MAX {
            return Err(Error::Rejected(format!(
                "the gap from offset {} to {offset} is too large to fill with markers",
                self.end
            )));
        }
        while self.end < offset {
            let stamp = self.stamp_or_new(self.marker_stamp).await?;
            self.marker_stamp = Some(stamp);
            let count = (offset - self.end).min(MARKERS_PER_REQUEST);
            let route = self.check_end().await?;
            // Markers are not idempotent. After an error the caller starts again from the source's end.
            self.write_markers(&route, stamp, count as usize).await.map_err(|error| match error.retriable() {
                true => Error::Source(error),
                false => Error::Rejected(format!(
                    "cannot fill the offsets from {} with markers: {error}; for an Esker source, use `esker mirror adopt` there",
                    self.end
                )),
            })?;
            self.end += count;
            self.check_end().await?;
        }
        Ok(())
    }

    /// A check before each append keeps the records of another producer from displacing ours, except in the moment between the two.
    async fn check_end(&self) -> Result<Route> {
        let attempt = || async {
            let route = self.source.layout().route(&self.topic, self.index)?;
            Ok::<_, SourceError>((self.source.offset(&route, Bound::LogEnd).await?, route))
        };
        match Retry::run(&self.source, attempt).await? {
            (end, route) if end == self.end => Ok(route),
            (end, _) => Err(self.misplaced(end)),
        }
    }

    fn misplaced(&self, found: Offset) -> Error {
        let cause = match found > self.end {
            true => "another producer has written to it",
            false => "it was truncated, or is an Esker cluster, which needs `esker mirror adopt` instead",
        };
        Error::Rejected(format!("the source is at offset {found} instead of {}: {cause}", self.end))
    }

    async fn stamp_or_new(&self, known: Option<ProducerStamp>) -> Result<ProducerStamp> {
        if let Some(stamp) = known {
            return Ok(stamp);
        }
        let attempt = || async {
            let request = init_producer_id::Request { transaction_timeout_ms: i32::MAX, ..Default::default() };
            let response = self.source.call_any(request).await?;
            accepted(response.error_code, None, || "InitProducerId".to_owned())?;
            Ok(ProducerStamp { id: response.producer_id, epoch: response.producer_epoch, base_sequence: 0 })
        };
        self.authorized(attempt).await
    }

    /// Also retries while the broker may still enforce the fence.
    async fn authorized<T, F: Future<Output = Result<T, SourceError>>>(&self, attempt: impl Fn() -> F) -> Result<T> {
        let started = Instant::now();
        loop {
            match Retry::run(&self.source, &attempt).await {
                Err(Error::Source(error))
                    if matches!(
                        error.code(),
                        Some(code::TOPIC_AUTHORIZATION_FAILED | code::CLUSTER_AUTHORIZATION_FAILED)
                    ) && started.elapsed() < FENCE_LIFTED_WITHIN => {}
                outcome => return outcome,
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    fn note_unanswered(&self) {
        self.unanswered.store(true, Ordering::Relaxed);
    }

    /// Returns the offset of the first record.
    async fn send(&self, batch: &Batch) -> Result<Offset, SourceError> {
        let route = self.source.layout().route(&self.topic, self.index)?;
        let partition =
            produce::RequestPartition { index: route.partition, records: Records(vec![batch.bytes().clone()]) };
        let topic = produce::RequestTopic {
            name: self.topic.clone(),
            topic_id: route.topic_id,
            partition_data: vec![partition],
        };
        let request =
            produce::Request { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data: vec![topic] };
        let response = self.source.call(&route.address, request).await.inspect_err(|_| self.note_unanswered())?;
        let what = || format!("Produce to {route}");
        let result = response.responses.iter().flat_map(|topic| &topic.partition_responses).next();
        let result = result.ok_or_else(|| SourceError::rejected(what(), code::UNKNOWN_SERVER_ERROR))?;
        accepted(result.error_code, result.error_message.as_deref(), what)?;
        Ok(result.base_offset)
    }

    async fn write_markers(&self, route: &Route, stamp: ProducerStamp, count: usize) -> Result<(), SourceError> {
        let marker = write_txn_markers::RequestMarker {
            producer_id: stamp.id,
            producer_epoch: stamp.epoch,
            transaction_result: false,
            topics: vec![write_txn_markers::RequestTopic {
                name: self.topic.clone(),
                partition_indexes: vec![route.partition],
            }],
            coordinator_epoch: 0,
        };
        let request = write_txn_markers::Request { markers: vec![marker; count] };
        let response = self.source.call(&route.address, request).await.inspect_err(|_| self.note_unanswered())?;
        let mut results = response.markers.iter().flat_map(|marker| &marker.topics).flat_map(|topic| &topic.partitions);
        results.try_for_each(|result| accepted(result.error_code, None, || format!("WriteTxnMarkers to {route}")))
    }
}
