//! Share groups: membership, and the start offsets, which are subscriptions of the group's topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::groups::{
    CommitOffset, ConsumerDescribed, Request, Response, ShareHeartbeat, ShareHeartbeated,
};
use esker_gateway_data::cluster::unknown_topic;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::security::auth::Resource;
use esker_gateway_services::coordinators::groups::{is_shared, shared_topics};
use esker_gateway_services::queues::Start;
use esker_metadata_core::queues::SubscriptionKind;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{TopicRecord, feature};
use esker_types::error::ErrorInfo;
use esker_types::{Epoch, ErrorCode, Offset};

use super::{Caller, Refusal, groups, offsets};

/// How long a heartbeat waits for new subscriptions. The next heartbeat continues with the rest.
const SUBSCRIBE_WAIT: Duration = Duration::from_secs(5);
/// Kafka's start offset for "as `share.auto.offset.reset` says".
const UNSET: Offset = -1;

/// A share group in one partition.
pub struct Position {
    /// Everything below it is acknowledged.
    pub start: Offset,
    pub lag: u64,
    pub epoch: Epoch,
}

pub fn is_enabled(gateway: &Gateway) -> bool {
    gateway.cluster.view.read(|state| state.supports(feature::QUEUES))
}

/// Also subscribes the group to the member's topics, so that they can be assigned.
pub async fn heartbeat(caller: Caller<'_>, heartbeat: ShareHeartbeat) -> Result<ShareHeartbeated, Refusal> {
    check_name(caller, &heartbeat)?;
    let first = ask(caller, heartbeat.clone()).await?;
    if first.unstarted.is_empty() {
        return Ok(first);
    }
    let subscribing = async {
        for topic in &first.unstarted {
            match subscribe(caller, &heartbeat.group, topic).await {
                // Clients report this code and its message. They would otherwise wait for an assignment forever.
                Err(error) if is_permanent(&error) => {
                    return Err(Refusal::Invalid(ErrorInfo::new(ErrorCode::InvalidRequest, error.message)));
                }
                Err(error) => tracing::debug!(topic, ?error, "cannot subscribe a share group yet"),
                Ok(()) => {}
            }
        }
        Ok(())
    };
    tokio::time::timeout(SUBSCRIBE_WAIT, subscribing).await.unwrap_or(Ok(()))?;
    // To the coordinator this looks like a retry after a lost response.
    ask(caller, heartbeat).await
}

/// Runs before the member joins, so that no share group is created with the name of a native subscription.
fn check_name(caller: Caller<'_>, heartbeat: &ShareHeartbeat) -> Result<(), Refusal> {
    let group = &heartbeat.group;
    let taken = caller.gateway.cluster.view.read(|state| {
        let kind = |topic: &str| Some(state.subscription(state.topic_by_name(topic)?.id, group)?.kind);
        heartbeat.topics.iter().flatten().find(|topic| kind(topic) == Some(SubscriptionKind::Native)).cloned()
    });
    let Some(topic) = taken.filter(|_| heartbeat.epoch >= 0) else { return Ok(()) };
    groups::authorize(caller, &Request::ShareHeartbeat(heartbeat.clone()))?;
    let message = format!("{group:?} is a native subscription of topic {topic:?}: use another group.id");
    // librdkafka shows only the error code.
    tracing::info!("rejected a share consumer: {message}");
    Err(Refusal::Invalid(ErrorInfo::new(ErrorCode::InconsistentGroupProtocol, message)))
}

async fn ask(caller: Caller<'_>, heartbeat: ShareHeartbeat) -> Result<ShareHeartbeated, Refusal> {
    match groups::call(caller, Request::ShareHeartbeat(heartbeat)).await? {
        Response::ShareHeartbeat(answer) => {
            answer.map_err(|refused| Refusal::Invalid(ErrorInfo::new(refused.code, refused.message)))
        }
        other => Err(groups::failure(&other)),
    }
}

async fn subscribe(caller: Caller<'_>, group: &str, topic: &str) -> Result<(), ErrorInfo> {
    let start = caller.queues.start_of_group(group);
    caller.queues.create(topic, group, SubscriptionKind::Share, start, caller.principal).await.map(drop)
}

fn is_permanent(error: &ErrorInfo) -> bool {
    use ErrorCode::{InconsistentGroupProtocol, InvalidGroupId, InvalidRequest, PolicyViolation};
    matches!(error.error_code(), Some(InconsistentGroupProtocol | InvalidGroupId | InvalidRequest | PolicyViolation))
}

/// Requires Describe on the group and on all its topics.
pub async fn describe(caller: Caller<'_>, group: &str) -> Result<ConsumerDescribed, Refusal> {
    match groups::call(caller, Request::ShareDescribe { group: group.to_owned(), create: false }).await? {
        Response::ConsumerDescribe(Ok(described)) => Ok(described),
        other => Err(groups::failure(&other)),
    }
}

/// The topics in which the group has start offsets, and that the caller may describe. Requires Describe on the group.
pub fn visible_topics(caller: Caller<'_>, group: &str) -> Result<Vec<Arc<TopicRecord>>, Refusal> {
    caller.authorize(Operation::Describe, Resource::Group(group))?;
    let mut topics = topics_of(caller, group);
    topics.retain(|topic| caller.may(Operation::Describe, Resource::Topic(&topic.name)));
    Ok(topics)
}

/// By partition index. Empty if the group has no start offsets in the topic. Requires Describe on the group and the topic.
pub async fn offsets(caller: Caller<'_>, group: &str, topic: &str) -> Result<Vec<Position>, ErrorInfo> {
    caller.demand(Operation::Describe, Resource::Group(group))?;
    caller.demand(Operation::Describe, Resource::Topic(topic))?;
    if !has_offsets(caller, group, topic) {
        return Ok(Vec::new());
    }
    let view = &caller.gateway.cluster.view;
    let position = |status: esker_gateway_services::queues::Status| {
        let epoch = view.read(|state| state.partition_of(topic, status.partition).map(|record| record.epoch));
        Position { start: status.start, lag: status.lag, epoch: epoch.unwrap_or_default() }
    };
    caller.queues.status(topic, group).await?.into_iter().map(|status| status.map(position)).collect()
}

/// Sets start offsets, and creates the group if necessary. It must have no members. Requires Read on the group and each topic.
/// The result has an outcome for each partition of each topic.
pub async fn reset(
    caller: Caller<'_>,
    group: &str,
    starts: &BTreeMap<String, BTreeMap<i32, Offset>>,
) -> Result<Vec<Vec<Result<(), ErrorInfo>>>, Refusal> {
    caller.authorize(Operation::Read, Resource::Group(group))?;
    check_empty(caller, group, true).await?;
    let mut outcomes = Vec::new();
    for (topic, starts) in starts {
        outcomes.push(
            reset_topic(caller, group, topic, starts).await.unwrap_or_else(|error| vec![Err(error); starts.len()]),
        );
    }
    Ok(outcomes)
}

/// [`reset`] for an authorized request that can be for a group of any type. False: it is not a share group.
pub(super) async fn reset_if_shared(
    caller: Caller<'_>,
    group: &str,
    offsets: &[CommitOffset],
) -> Result<bool, Refusal> {
    caller.groups.coordinator_of(group).await?;
    match check_empty(caller, group, !topics_of(caller, group).is_empty()).await {
        Err(ErrorCode::UnknownGroup | ErrorCode::InvalidGroupId) => return Ok(false),
        checked => checked?,
    }
    let mut starts: BTreeMap<String, BTreeMap<i32, Offset>> = BTreeMap::new();
    for at in offsets {
        starts.entry(at.topic.clone()).or_default().insert(at.partition, at.offset);
    }
    let failure = reset(caller, group, &starts).await?.into_iter().flatten().find_map(Result::err);
    failure.map_or(Ok(true), |error| Err(Refusal::Invalid(error)))
}

/// The group's backlog in records, and the age of the oldest one in seconds. None: it has no start offsets, or a
/// partition is unavailable.
pub async fn lag(caller: Caller<'_>, group: &str) -> Option<(u64, u64)> {
    let mut lag: Option<(u64, u64)> = None;
    for topic in topics_of(caller, group) {
        for status in caller.queues.status(&topic.name, group).await.ok()? {
            let (status, (records, seconds)) = (status.ok()?, lag.unwrap_or_default());
            let age_ms = status.oldest_ms.map_or(0, |ms| caller.gateway.clock.wall_ms().saturating_sub(ms).max(0));
            lag = Some((records.saturating_add(status.lag), seconds.max(age_ms.unsigned_abs() / 1_000)));
        }
    }
    lag
}

async fn reset_topic(
    caller: Caller<'_>,
    group: &str,
    topic: &String,
    starts: &BTreeMap<i32, Offset>,
) -> Result<Vec<Result<(), ErrorInfo>>, ErrorInfo> {
    caller.demand(Operation::Read, Resource::Topic(topic))?;
    let count =
        caller.gateway.cluster.view.read(|state| state.topic_by_name(topic).map(|topic| topic.partitions.len()));
    let count = count.ok_or_else(|| unknown_topic(topic))?;
    let unset = caller.queues.start_of_group(group);
    let check = |(index, offset): (&i32, &Offset)| match u32::try_from(*index)
        .ok()
        .filter(|index| (*index as usize) < count)
    {
        None => Err(ErrorInfo::new(ErrorCode::UnknownPartition, format!("the topic has no partition {index}"))),
        Some(_) if *offset < UNSET => Err(ErrorInfo::new(ErrorCode::InvalidRequest, "the start offset is below -1")),
        Some(index) => Ok((index, if *offset == UNSET { unset } else { Start::Offset(*offset) })),
    };
    let checked: Vec<_> = starts.iter().map(check).collect();
    let valid: Vec<(u32, Start)> = checked.iter().flatten().copied().collect();
    if !valid.is_empty() {
        subscribe(caller, group, topic).await?;
        caller.queues.reset(topic, group, &valid).await?;
        caller.audit_operation(offsets::audit_text("reset", group, [topic].into_iter()));
    }
    Ok(checked.into_iter().map(|outcome| outcome.map(drop)).collect())
}

/// The group must have no members. Requires Delete on the group and Read on each topic. The result has an outcome for each topic.
pub async fn delete_offsets(
    caller: Caller<'_>,
    group: &str,
    topics: &BTreeSet<String>,
) -> Result<Vec<Result<(), ErrorInfo>>, Refusal> {
    caller.authorize(Operation::Delete, Resource::Group(group))?;
    check_empty(caller, group, !topics_of(caller, group).is_empty()).await?;
    let mut outcomes = Vec::new();
    for topic in topics {
        outcomes.push(delete_topic_offsets(caller, group, topic).await);
    }
    Ok(outcomes)
}

async fn delete_topic_offsets(caller: Caller<'_>, group: &str, topic: &String) -> Result<(), ErrorInfo> {
    caller.demand(Operation::Read, Resource::Topic(topic))?;
    if !has_offsets(caller, group, topic) {
        return Err(ErrorInfo::new(ErrorCode::UnknownTopic, "the group has no start offsets in this topic"));
    }
    caller.queues.delete(topic, group).await?;
    caller.audit_operation(offsets::audit_text("delete", group, [topic].into_iter()));
    Ok(())
}

/// The first step of an authorized deletion of a group of any type. If it fails half way, the group still exists.
pub(super) async fn delete_all_offsets(caller: Caller<'_>, group: &str) -> Result<(), ErrorCode> {
    let topics = topics_of(caller, group);
    if topics.is_empty() {
        return Ok(());
    }
    match check_empty(caller, group, true).await {
        // The id belongs to a group of another type.
        Err(ErrorCode::UnknownGroup) => return Ok(()),
        checked => checked?,
    }
    for topic in topics {
        caller.queues.delete(&topic.name, group).await.map_err(|_| ErrorCode::CoordinatorUnavailable)?;
    }
    Ok(())
}

/// `create` also covers a restored cluster, which has the subscriptions of a group but not the group.
async fn check_empty(caller: Caller<'_>, group: &str, create: bool) -> Result<(), ErrorCode> {
    match caller.groups.call(Request::ShareDescribe { group: group.to_owned(), create }).await {
        Response::ConsumerDescribe(Ok(described)) if described.members.is_empty() => Ok(()),
        other => Err(other.refusal().unwrap_or(ErrorCode::GroupNotEmpty)),
    }
}

/// Without deleted topics: a group continues where it was if its topic is undeleted.
fn topics_of(caller: Caller<'_>, group: &str) -> Vec<Arc<TopicRecord>> {
    caller
        .gateway
        .cluster
        .view
        .read(|state| shared_topics(state, group).filter(|topic| topic.trashed.is_none()).cloned().collect())
}

fn has_offsets(caller: Caller<'_>, group: &str, topic: &str) -> bool {
    caller
        .gateway
        .cluster
        .view
        .read(|state| state.topic_by_name(topic).is_some_and(|topic| is_shared(state, group, topic.id)))
}
