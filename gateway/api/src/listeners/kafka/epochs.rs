//! OffsetForLeaderEpoch. Nothing that was acknowledged is ever cut off here, so that the answer always lets a consumer go
//! on; it must all the same be what the log says.

use esker_gateway_data::read::end_of_epoch;
use esker_gateway_data::security::auth::Resource;
use esker_kafka::{code, offset_for_leader_epoch as api};
use esker_metadata_core::rights::Operation;
use esker_types::Epoch;
use esker_types::error::ErrorInfo;
use tokio::time::Instant;

use super::session::Session;
use super::{errors, partitions};

pub async fn answer(session: &Session, request: api::Request) -> api::Response {
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in topic.partitions {
            let found = find(session, &topic.topic, &asked).await;
            let (error_code, (leader_epoch, end_offset)) = match found {
                Ok(found) => (code::NONE, found),
                Err(error) => (errors::read(&error), (-1, -1)),
            };
            partitions.push(api::Partition { error_code, partition: asked.partition, leader_epoch, end_offset });
        }
        topics.push(api::Topic { topic: topic.topic, partitions });
    }
    api::Response { throttle_time_ms: 0, topics }
}

async fn find(session: &Session, topic: &str, asked: &api::RequestPartition) -> Result<(i32, i64), ErrorInfo> {
    session.demand(Operation::Describe, Resource::Topic(topic))?;
    let record = partitions::record(session, topic, asked.partition)?;
    let handle = partitions::owned(session, &record, Instant::now()).await?;
    let news = handle.news();
    partitions::check_epoch(asked.current_leader_epoch, news)?;
    let (epoch, end_offset) = match u32::try_from(asked.leader_epoch).map(Epoch) {
        Ok(epoch) if epoch == news.epoch => (epoch, news.high_watermark),
        Ok(epoch) if epoch < news.epoch => end_of_epoch(&session.gateway().read, &handle, news, epoch).await?,
        _ => return Ok((-1, -1)),
    };
    Ok((i32::try_from(epoch.0).unwrap_or(-1), end_offset))
}
