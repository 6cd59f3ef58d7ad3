//! The progress of timers, as a mirror reads it at its source.

use esker_gateway_core::groups::Fetched;
use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::queues::TIMERS;
use esker_metadata_core::rights::Operation;
use esker_types::PartitionId;
use esker_types::error::ErrorInfo;

use super::Caller;

/// A mirror has only the Kafka API, so the progress has the form of committed offsets of the group [`TIMERS`]. The offset is
/// `start` of [`TimersDone`](esker_metadata_core::mirror::TimersDone), and the metadata is `NEXT DUE_BEFORE`. Unavailable partitions
/// are left out. Requires Describe on the topic.
pub async fn progress(caller: Caller<'_>, topic: &str) -> Result<Vec<Fetched>, ErrorInfo> {
    caller.demand(Operation::Describe, Resource::Topic(topic))?;
    let available = caller.queues.status(topic, TIMERS).await?.into_iter().flatten();
    let fetched = available.map(|status| Fetched {
        topic: topic.to_owned(),
        partition: status.partition.cast_signed(),
        offset: status.start,
        leader_epoch: -1,
        // A leader of an older release reports only the start.
        metadata: format!("{} {}", status.done_next.max(status.start), status.done_due_before),
        id: PartitionId(0),
        unstable: false,
    });
    Ok(fetched.collect())
}
