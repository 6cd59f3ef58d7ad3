//! ListOffsets: both ends, times (exact inside batches), the record with the largest timestamp, and where the tiers end.

use std::collections::BTreeSet;
use std::time::Duration;

use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::{Found, at_max_timestamp, first_at_time, index_of};
use esker_gateway_data::security::auth::Resource;
use esker_gateway_data::storage::partition::Handle;
use esker_kafka::{code, list_offsets};
use esker_metadata_core::State;
use esker_metadata_core::index::{NeedsManifest, NoManifest, SegmentIndex};
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::{Epoch, ErrorCode, Offset};
use tokio::time::Instant;

use super::session::{Call, Session};
use super::{errors, partitions};

/// The isolation level of readers who see transactions whole or not at all.
const COMMITTED: i8 = 1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const LARGEST_TIMESTAMP: i64 = -3;
/// The first record that is on bookies, with all behind it.
const EARLIEST_LOCAL: i64 = -4;
/// The last record that is in the bucket, with all before it.
const LATEST_TIERED: i64 = -5;
/// The first record that is not in the bucket yet.
const EARLIEST_PENDING_UPLOAD: i64 = -6;
/// The words among timestamps, each with the first version that has it.
const WORDS: [(i64, i16); 6] = [
    (LATEST, 1),
    (EARLIEST, 1),
    (LARGEST_TIMESTAMP, 7),
    (EARLIEST_LOCAL, 8),
    (LATEST_TIERED, 9),
    (EARLIEST_PENDING_UPLOAD, 11),
];

/// How long a request waits for owners that are just taking over.
const OWNER_WAIT: Duration = Duration::from_millis(500);

pub async fn answer(session: &Session, call: &Call, request: list_offsets::Request) -> list_offsets::Response {
    let until = Instant::now() + OWNER_WAIT;
    let patience = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
    let give_up = patience.map(|patience| Instant::now() + patience);
    let mut seen = BTreeSet::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in topic.partitions {
            // A lookup may read much: each partition once per request, as Kafka demands.
            let found = match seen.insert((topic.name.clone(), asked.partition_index)) {
                true if !has_word(asked.timestamp, call.version) => Err(ErrorInfo::new(
                    ErrorCode::UnsupportedVersion,
                    format!("timestamp {} is not valid in version {}", asked.timestamp, call.version),
                )),
                true => {
                    within(give_up, find(session, &topic.name, &asked, (request.isolation_level == COMMITTED, until)))
                        .await
                }
                false => Err(ErrorInfo::new(ErrorCode::InvalidRequest, "the partition is named twice")),
            };
            partitions.push(match found {
                Ok(found) => list_offsets::Partition {
                    partition_index: asked.partition_index,
                    error_code: code::NONE,
                    timestamp: found.timestamp_ms,
                    offset: found.offset,
                    leader_epoch: found.leader_epoch,
                },
                Err(error) => list_offsets::Partition {
                    partition_index: asked.partition_index,
                    error_code: match error.error_code() {
                        Some(
                            error @ (ErrorCode::InvalidRequest
                            | ErrorCode::UnsupportedVersion
                            | ErrorCode::TimedOutBefore),
                        ) => error.kafka(),
                        _ => errors::read(&error),
                    },
                    ..Default::default()
                },
            });
        }
        topics.push(list_offsets::Topic { name: topic.name, partitions });
    }
    list_offsets::Response { throttle_time_ms: 0, topics }
}

fn has_word(timestamp: i64, version: i16) -> bool {
    timestamp >= 0 || WORDS.iter().any(|(word, since)| *word == timestamp && version >= *since)
}

/// Looking for a time may mean reading from the bucket, for which newer clients say how long they wait.
async fn within<T>(
    until: Option<Instant>,
    finding: impl Future<Output = Result<T, ErrorInfo>>,
) -> Result<T, ErrorInfo> {
    let Some(until) = until else { return finding.await };
    let late = |_| ErrorInfo::new(ErrorCode::TimedOutBefore, "not found within the request's timeout");
    tokio::time::timeout_at(until, finding).await.map_err(late)?
}

async fn find(
    session: &Session,
    topic: &str,
    asked: &list_offsets::RequestPartition,
    (committed, until): (bool, Instant),
) -> Result<Found, ErrorInfo> {
    session.demand(Operation::Describe, Resource::Topic(topic))?;
    let record = partitions::record(session, topic, asked.partition_index)?;
    let handle = partitions::owned(session, &record, until).await?;
    let (gateway, news) = (session.gateway(), handle.news());
    partitions::check_epoch(asked.current_leader_epoch, news)?;
    let end = if committed { news.last_stable } else { news.high_watermark };
    let index = || index_of(&gateway.read, &handle, news);
    let found = match asked.timestamp {
        LATEST => return Ok(Found { leader_epoch: shown(news.epoch), ..Found::at(end) }),
        EARLIEST => return index().map(|index| with_epoch(&index, index.log_start())),
        EARLIEST_LOCAL => return index().map(|index| with_epoch(&index, index.local_start().min(news.high_watermark))),
        LATEST_TIERED => {
            let index = index()?;
            index.tiered_end().map(|end| with_epoch(&index, end - 1))
        }
        EARLIEST_PENDING_UPLOAD if is_offloaded(gateway, &handle) => {
            let index = index()?;
            Some(with_epoch(&index, index.skip_gaps(index.tiered_end().unwrap_or(0))))
        }
        EARLIEST_PENDING_UPLOAD => None,
        LARGEST_TIMESTAMP => at_max_timestamp(&gateway.read, &handle, news).await?,
        time => first_at_time(&gateway.read, &handle, news, time).await?,
    };
    // As in Kafka, a record that the client cannot fetch yet is not found.
    Ok(found.filter(|found| found.offset < end).unwrap_or(Found::at(-1)))
}

/// The offset with the leader epoch of its segment. Clients do not need the epoch, and monitoring tools request the earliest offset
/// of every partition, so the bucket is not read for it: it is then reported as unknown.
fn with_epoch(index: &SegmentIndex, offset: Offset) -> Found {
    let leader_epoch = match index.segment_from(offset, &NoManifest) {
        Ok(segment) => shown(segment.map_or(index.record().epoch, |segment| segment.epoch)),
        Err(NeedsManifest) => -1,
    };
    Found { leader_epoch, ..Found::at(offset) }
}

fn shown(epoch: Epoch) -> i32 {
    i32::try_from(epoch.0).unwrap_or(i32::MAX)
}

/// Whether closed segments of the partition are uploaded to the bucket.
fn is_offloaded(gateway: &Gateway, handle: &Handle) -> bool {
    let offloads = |state: &State| state.topic(handle.topic).is_some_and(|t| !t.internal && state.effective(t).offload);
    gateway.storage.bucket.is_some() && gateway.cluster.view.read(offloads)
}
