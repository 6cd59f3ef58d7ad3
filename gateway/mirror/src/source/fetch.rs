//! Fetch requests, always `read_committed` and without a session.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use esker_gateway_core::mirror::SourceLog;
use esker_kafka::{Uuid, fetch};
use esker_types::Offset;
use esker_wire::batch::{DecodeLimits, legacy};

use super::Source;
use super::error::{SourceError, accepted};
use super::layout::Route;

const READ_COMMITTED: i8 = 1;
const THROTTLE_MAX: Duration = Duration::from_secs(30);
/// The wait of a fetch for records that exist. A broker that cannot read them from its disk or bucket within the wait returns
/// nothing, and starts again with the next request.
pub const STORED_WAIT: Duration = Duration::from_secs(5);
/// Far above any real offset, so that arithmetic on a hostile one cannot overflow.
pub const OFFSET_MAX: Offset = 1 << 60;

/// The limits of one request. The first batch of a response can exceed both sizes.
#[derive(Clone, Copy, Debug)]
pub struct Fetch {
    pub wait: Duration,
    pub bytes_max: usize,
    pub partition_bytes_max: usize,
}

/// One partition of a response. None: the broker left it out, as it does for a throttled client.
pub type Fetched = Result<Option<SourceLog>, SourceError>;

impl Source {
    /// Fetches partitions that have the same leader. The results are in the order of `wanted`.
    pub async fn fetch(&self, wanted: &[(&Route, Offset)], limits: Fetch) -> Result<Vec<Fetched>, SourceError> {
        let Some((first, _)) = wanted.first() else { return Ok(Vec::new()) };
        let response = self.call(&first.address, request(wanted, limits)).await?;
        accepted(response.error_code, None, || format!("Fetch from {}", first.address))?;
        let throttle = Duration::from_millis(response.throttle_time_ms.max(0) as u64);
        let mut results = results(wanted, response);
        for (result, (route, offset)) in results.iter_mut().zip(wanted) {
            if let Ok(Some(log)) = result
                && legacy::is_legacy(&log.records)
                && let Err(error) = convert(log).await
            {
                let reason = format!("cannot convert the old message format of {route} at offset {offset}: {error}");
                *result = Err(SourceError::Protocol { address: route.address.clone(), reason });
            }
        }
        if !throttle.is_zero() {
            tokio::time::sleep(throttle.min(THROTTLE_MAX)).await;
        }
        Ok(results)
    }

    /// Fetches from one partition. With `bytes_max` 1 the response has one batch.
    pub async fn fetch_one(&self, route: &Route, offset: Offset, bytes_max: usize) -> Fetched {
        self.fetch_within(route, offset, bytes_max, Duration::from_millis(500)).await
    }

    /// Like [`Source::fetch_one`], for an offset that is known to be below the last stable offset.
    pub async fn fetch_stored(&self, route: &Route, offset: Offset, bytes_max: usize) -> Fetched {
        self.fetch_within(route, offset, bytes_max, STORED_WAIT).await
    }

    async fn fetch_within(&self, route: &Route, offset: Offset, bytes_max: usize, wait: Duration) -> Fetched {
        let limits = Fetch { wait, bytes_max, partition_bytes_max: bytes_max };
        self.fetch(&[(route, offset)], limits).await?.pop().unwrap_or(Ok(None))
    }
}

/// Keeps the response, whose reservation in the memory budget stands for both.
struct Converted {
    batches: Vec<u8>,
    _response: Bytes,
}

impl AsRef<[u8]> for Converted {
    fn as_ref(&self) -> &[u8] {
        &self.batches
    }
}

async fn convert(log: &mut SourceLog) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let messages = log.records.clone();
    let batches = tokio::task::spawn_blocking(|| legacy::convert(messages, DecodeLimits::default())).await??;
    log.records = Bytes::from_owner(Converted { batches, _response: log.records.clone() });
    Ok(())
}

fn request(wanted: &[(&Route, Offset)], limits: Fetch) -> fetch::Request {
    let clamped = |bytes: usize| i32::try_from(bytes).unwrap_or(i32::MAX);
    let mut topics: Vec<fetch::RequestTopic> = Vec::new();
    // Brokers fill the response in the order of the request, so the order stays.
    for (route, offset) in wanted {
        let partition = fetch::RequestPartition {
            partition: route.partition,
            current_leader_epoch: route.epoch,
            fetch_offset: *offset,
            partition_max_bytes: clamped(limits.partition_bytes_max),
            ..Default::default()
        };
        match topics.last_mut().filter(|last| last.topic == route.topic && last.topic_id == route.topic_id) {
            Some(last) => last.partitions.push(partition),
            None => {
                let (topic, topic_id) = (route.topic.clone(), route.topic_id);
                topics.push(fetch::RequestTopic { topic, topic_id, partitions: vec![partition] });
            }
        }
    }
    fetch::Request {
        max_wait_ms: clamped(limits.wait.as_millis() as usize),
        min_bytes: 1,
        max_bytes: clamped(limits.bytes_max),
        isolation_level: READ_COMMITTED,
        topics,
        ..Default::default()
    }
}

fn results(wanted: &[(&Route, Offset)], response: fetch::Response) -> Vec<Fetched> {
    // Depending on its version, a response identifies a topic by name or by id.
    let mut places: BTreeMap<(&str, Uuid, i32), usize> = BTreeMap::new();
    for (at, (route, _)) in wanted.iter().enumerate() {
        places.insert((&route.topic, Uuid::default(), route.partition), at);
        places.insert(("", route.topic_id, route.partition), at);
    }
    let mut results: Vec<Fetched> = vec![Ok(None); wanted.len()];
    for topic in response.responses {
        for partition in topic.partitions {
            let place = places.get(&(topic.topic.as_str(), topic.topic_id, partition.partition_index)).copied();
            if let Some(at) = place {
                results[at] = log(wanted[at].0, partition).map(Some);
            }
        }
    }
    results
}

fn log(route: &Route, mut partition: fetch::Partition) -> Result<SourceLog, SourceError> {
    accepted(partition.error_code, None, || format!("Fetch of {route}"))?;
    let fetch::Partition { log_start_offset: log_start, last_stable_offset: last_stable, high_watermark, .. } =
        partition;
    if ![log_start, last_stable, high_watermark].iter().all(|offset| (0..OFFSET_MAX).contains(offset)) {
        let reason = format!("{route} has the invalid offsets {log_start}, {last_stable} and {high_watermark}");
        return Err(SourceError::Protocol { address: route.address.clone(), reason });
    }
    let aborted = partition.aborted_transactions.iter().flatten().map(|found| (found.producer_id, found.first_offset));
    let aborted = aborted.collect();
    let records = partition.records.0.pop().filter(|records| !records.is_empty()).unwrap_or_default();
    // Kafka reads the three offsets one after the other.
    let last_stable = last_stable.min(high_watermark);
    Ok(SourceLog { log_start, last_stable, high_watermark, records, aborted })
}
