//! Copies one partition back to the source.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use esker_client::native::MirrorState;
use esker_client::{Fetched, Reader, Start};
use esker_kafka::code;
use esker_types::Offset;
use esker_wire::batch::BatchBuilder;
use futures_util::FutureExt;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::producer::Producer;
use crate::error::{Error, Result};
use crate::mirror::{Mirror, Topic};
use crate::retry::Retry;
use crate::source::{Bound, SourceError};
use crate::verify::{OVERLAP, Pair};

/// Records are combined up to this size before compression, or up to the source's `max.message.bytes`.
const BATCH_BYTES: usize = 512 << 10;
/// Longer than the timeout of a request, so that one with an unknown outcome has ended before the source's end is read again.
const SETTLE: Duration = Duration::from_secs(35);
/// After any other interruption, such as a change of leader.
const PAUSE: Duration = Duration::from_millis(500);

pub struct Returner {
    mirror: Mirror,
    topic: Arc<Topic>,
    index: u32,
    turns: Arc<Semaphore>,
    cancel: CancellationToken,
}

/// The source's end, if its last records are the target's. None: the source has all of a read-only partition, and its
/// own producers may have continued it.
pub async fn resume_at(mirror: &Mirror, topic: &Topic, index: u32) -> Result<Option<Offset>> {
    let target = mirror.admin().describe_mirror(topic.name(), index).await?;
    let mut pair = Pair { topic, index, compacted: false };
    let end = mirror.source_offset(&pair, Bound::HighWatermark).await?;
    let is_complete = target.state() == MirrorState::ReadOnly
        && !target.in_flight
        && target.last_stable == target.end
        && end >= target.end;
    let has_continued = is_complete && end > target.end;
    let end = if is_complete { target.end } else { end };
    // A partition that was added after the promotion has no mirrored records.
    let mirrored_to = target.mirrored_to.unwrap_or(0);
    if end < mirrored_to {
        return Err(Error::Rejected(format!(
            "the source was truncated to offset {end}, below the promotion at {mirrored_to}"
        )));
    }
    if end < target.log_start {
        return Err(Error::Rejected(format!(
            "the target's retention has deleted the offsets from {end} to {}",
            target.log_start
        )));
    }
    let foreign = |detail: String| {
        Error::Rejected(format!(
            "the source has records or transaction markers that were produced there after the promotion at offset \
             {mirrored_to}: {detail}; the topic cannot return with the same offsets, so leave it out of the patterns; if it \
             is read-only, `esker mirror failover` makes it writable again"
        ))
    };
    if end > mirrored_to {
        pair.compacted =
            Retry::run(&mirror.source, || mirror.source.configs_of(&topic.at_source)).await?.is_compacted();
        let common = mirror.common_range(&pair).await?;
        if common.end < end {
            return Err(foreign(format!("it ends at offset {end}")));
        }
        let from = common.start.max(mirrored_to).max(end - OVERLAP).min(end);
        if has_continued && from == end {
            let reason =
                format!("the source has continued after offset {end}, and no earlier record is left to compare");
            return Err(Error::Rejected(reason));
        }
        if let (_, Some(difference)) = mirror.compare(&pair, from..end).await? {
            return Err(foreign(difference));
        }
    }
    Ok((!is_complete).then_some(end))
}

impl Returner {
    pub fn new(
        mirror: Mirror,
        topic: Arc<Topic>,
        index: u32,
        turns: Arc<Semaphore>,
        cancel: CancellationToken,
    ) -> Self {
        Self { mirror, topic, index, turns, cancel }
    }

    /// Copies until it is cancelled, which takes effect between two requests.
    pub async fn run(self) -> Result<()> {
        loop {
            let unanswered = Arc::new(AtomicBool::new(false));
            match self.copy(unanswered.clone()).await {
                Err(error) if error.retriable() => {
                    tracing::warn!(topic = self.topic.name(), partition = self.index, %error, "copying back is interrupted");
                    sleep(if unanswered.load(Ordering::Relaxed) { SETTLE } else { PAUSE }).await;
                    if self.cancel.is_cancelled() {
                        return Ok(());
                    }
                }
                ended => return ended,
            }
        }
    }

    async fn copy(&self, unanswered: Arc<AtomicBool>) -> Result<()> {
        let (source, topic) = (&self.mirror.source, &*self.topic);
        let turn = self.turns.acquire().await;
        topic.check_source(&source.layout())?;
        // A batch of an earlier attempt can still wait for a follower. It must be compared, and not be sent again.
        let pair = Pair { topic, index: self.index, compacted: false };
        let log_end = self.mirror.source_offset(&pair, Bound::LogEnd).await?;
        let Some(end) = resume_at(&self.mirror, topic, self.index).await? else {
            drop(turn);
            self.cancel.cancelled().await;
            return Ok(());
        };
        if end < log_end {
            let what = format!("the offsets from {end} to {log_end} are not replicated yet");
            return Err(SourceError::rejected(what, code::OFFSET_NOT_AVAILABLE).into());
        }
        let configs = Retry::run(source, || source.configs_of(&topic.at_source)).await?;
        drop(turn);
        let bytes_max = configs
            .value("max.message.bytes")
            .and_then(|bytes| bytes.parse().ok())
            .unwrap_or(BATCH_BYTES)
            .min(BATCH_BYTES);
        let mut producer = Producer::new(source.clone(), topic.at_source.clone(), self.index, end, unanswered);
        let mut reader = self.mirror.target.reader(topic.name(), self.index, Start::Offset(end));
        // Cancel safe: a dropped `next` has taken nothing.
        while let Some(Some(fetched)) = self.cancel.run_until_cancelled(reader.next()).await {
            let _turn = self.turns.acquire().await;
            if self.cancel.is_cancelled() {
                break;
            }
            self.send_available(fetched?, &mut reader, &mut producer, bytes_max).await?;
        }
        Ok(())
    }

    /// Sends `fetched`, together with the records that have arrived after it, up to about one batch.
    async fn send_available(
        &self,
        mut fetched: Fetched,
        reader: &mut Reader,
        producer: &mut Producer,
        bytes_max: usize,
    ) -> Result<()> {
        let mut open: Option<BatchBuilder> = None;
        let mut has_sent = false;
        loop {
            let compression = fetched.batch().header().compression().unwrap_or_default();
            for record in fetched.records()? {
                let record = record?;
                let (key, value) = (record.key.as_deref(), record.value.as_deref());
                let len = BatchBuilder::record_len_max(key, value, &record.headers);
                let ends = |batch: &mut BatchBuilder| {
                    record.offset != producer.end() + Offset::from(batch.count()) || batch.len() + len > bytes_max
                };
                if let Some(batch) = open.take_if(ends) {
                    producer.produce(batch).await?;
                    has_sent = true;
                }
                if open.is_none() {
                    producer.fill_to(record.offset).await?;
                }
                open.get_or_insert_with(|| BatchBuilder::new(compression, len)).push(
                    record.timestamp_ms,
                    key,
                    value,
                    &record.headers,
                );
            }
            match (!has_sent).then(|| reader.next().now_or_never()).flatten().flatten() {
                Some(next) => fetched = next?,
                None => break,
            }
        }
        if let Some(batch) = open {
            producer.produce(batch).await?;
        }
        producer.fill_to(fetched.end_offset()).await
    }
}
