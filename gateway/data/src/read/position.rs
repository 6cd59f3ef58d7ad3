use std::sync::Arc;

use esker_metadata_core::{Answer, PartitionQuery, Query};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Offset};
use esker_wire::native::Position;

use super::ReadError;
use super::time::first_at_time;
use super::{ReadPath, ReadSource};
use crate::storage::partition::{Handle, News};

/// What a position stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    pub offset: Offset,
    /// Of the record at `offset`, for a time that found one; else -1.
    pub timestamp_ms: i64,
    /// Of the batch at `offset`; -1 if it is not known.
    pub leader_epoch: i32,
}

impl Found {
    /// An offset of which nothing else is known.
    pub const fn at(offset: Offset) -> Self {
        Self { offset, timestamp_ms: -1, leader_epoch: -1 }
    }
}

/// Turns a position into an offset, in a partition that is ready.
pub async fn find_position(
    path: &Arc<ReadPath>,
    handle: &Arc<Handle>,
    news: News,
    at: Position,
) -> Result<Found, ReadError> {
    let found = |offset| Ok(Found::at(offset));
    match at {
        Position::Earliest(_) => found(news.log_start),
        Position::Latest(_) => found(news.high_watermark),
        Position::Offset(offset) if (news.log_start..=news.high_watermark).contains(&offset) => found(offset),
        Position::Offset(offset) => Err(outside(path, &ReadSource::leader(handle), offset, news).await),
        Position::TimeMs(time) => {
            Ok(first_at_time(path, handle, news, time).await?.unwrap_or(Found::at(news.high_watermark)))
        }
    }
}

/// What to say of an offset outside `news`. Clients start over somewhere else when they hear `OffsetOutOfRange`, so an
/// owner that was replaced without knowing it may not say so of an offset that its successor holds (R17): metadata is
/// asked, linearizably, whether this is still the owner. Below the log start there is nothing to ask: that only grows.
pub async fn outside(path: &ReadPath, source: &ReadSource, offset: Offset, news: News) -> ErrorInfo {
    if offset < news.log_start {
        return out_of_range(offset, news);
    }
    let query = Query::Partition(PartitionQuery { partition: source.partition() });
    let epoch = match path.cluster.store.read(query).await {
        Ok(Answer::Partition(answer)) => answer.info.map(|info| info.record.epoch),
        _ => {
            let message = format!(
                "cannot determine whether offset {offset} is beyond the end: the metadata quorum does not respond"
            );
            return ErrorInfo::new(ErrorCode::OffsetNotAvailable, message);
        }
    };
    if epoch != Some(news.epoch) {
        return path.cluster.not_owner(source.partition(), ErrorCode::NotOwner);
    }
    match source.bounds() {
        // It was written meanwhile.
        now if (now.log_start..=now.high_watermark).contains(&offset) => {
            ErrorInfo::new(ErrorCode::OffsetNotAvailable, format!("offset {offset} was just written; retry"))
        }
        now => out_of_range(offset, now),
    }
}

pub fn out_of_range(offset: Offset, news: News) -> ErrorInfo {
    let News { log_start, high_watermark, .. } = news;
    let message = format!("offset {offset} is not in [{log_start}, {high_watermark}]");
    ErrorInfo { from: log_start, to: high_watermark, ..ErrorInfo::new(ErrorCode::OffsetOutOfRange, message) }
}
