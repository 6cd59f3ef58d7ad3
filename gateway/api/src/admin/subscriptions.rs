//! Subscriptions. The name of a subscription is a group id, for ACLs and for configs.

use std::sync::Arc;

use esker_gateway_data::cluster::unknown_topic;
use esker_gateway_data::security::auth::Resource;
use esker_gateway_services::queues::{Start, Status};
use esker_metadata_core::group_settings::queues::{
    DEAD_LETTER_TOPIC, MODE, OFFSET_RESET, SHARE_HEARTBEAT_INTERVAL, SHARE_SESSION_TIMEOUT,
};
use esker_metadata_core::queues::{SubscriptionKind, SubscriptionRecord, TIMERS};
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{GroupSettings, Setting, State, TopicRecord};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::message;
use esker_wire::native::{
    AlterSubscription, CreateSubscription, CreatedSubscription, Done, GetSubscriptionStatus, KeyValue,
    ListSubscriptions, ListedSubscriptions, Position, RedrivenRecords, ResetSubscription, SkippedRecords,
    SubscriptionInfo, SubscriptionName, SubscriptionPartition, SubscriptionRecords, SubscriptionStatus,
};

use super::configs::{self, ConfigChange, Target};
use super::{Caller, shared_configs};

/// Subscriptions or partitions in one response.
const PAGE: usize = 500;
const DETAIL_BYTES_MAX: usize = 1_500;
const REDRIVE_MAX: usize = 10_000;

/// Requires Alter on the topic, because a subscription holds back retention, and Read on the group. Configs also require
/// AlterConfigs on the group.
pub async fn create(caller: Caller<'_>, request: CreateSubscription) -> Result<CreatedSubscription, ErrorInfo> {
    let CreateSubscription { topic, name, settings, start, .. } = request;
    caller.demand(Operation::Alter, Resource::Topic(&topic))?;
    caller.demand(Operation::Read, Resource::Group(&name))?;
    let start = match start {
        Some(Position::Earliest(_)) => Start::Earliest,
        Some(Position::Latest(_)) => Start::Latest,
        Some(Position::TimeMs(ms)) => Start::Time(ms),
        Some(Position::Offset(_)) | None => return Err(invalid("a subscription starts at earliest, latest or a time")),
    };
    if name.is_empty() || name == TIMERS {
        return Err(ErrorInfo::new(
            ErrorCode::InvalidGroupId,
            format!("{name:?} cannot be the name of a subscription"),
        ));
    }
    let existed = match find(caller, &topic, &name).await {
        Ok(_) => true,
        Err(error) if error.error_code() == Some(ErrorCode::UnknownGroup) => false,
        Err(error) => return Err(error),
    };
    // First, so that no record is delivered in the wrong mode or past the filter.
    if !existed {
        let changes = changes(settings, Vec::new());
        shared_configs::check_create(caller, &topic, &name, &changes)?;
        if !changes.is_empty() {
            change_configs(caller, &name, changes).await?;
        }
    }
    let created = caller.queues.create(&topic, &name, SubscriptionKind::Native, start, caller.principal).await;
    if !existed {
        caller.audit_outcome(format!("create subscription {topic}/{name} from {start:?}"), &created);
    }
    let existed = !created?;
    Ok(message!(CreatedSubscription { revision: caller.gateway.cluster.view.revision(), existed: existed }))
}

/// Requires AlterConfigs on the group and Describe on the topic.
pub async fn alter(caller: Caller<'_>, request: AlterSubscription) -> Result<Done, ErrorInfo> {
    caller.demand(Operation::AlterConfigs, Resource::Group(&request.name))?;
    caller.demand(Operation::Describe, Resource::Topic(&request.topic))?;
    if find(caller, &request.topic, &request.name).await?.1.kind == SubscriptionKind::Timers {
        return Err(invalid("timers have no group configs; use `esker topic alter`"));
    }
    let changes = changes(request.set, request.reset);
    if request.protect_others {
        caller.groups.catch_up().await;
        shared_configs::check_alter(caller, &request.topic, &request.name, &changes)?;
    }
    change_configs(caller, &request.name, changes).await?;
    Ok(Done { revision: caller.gateway.cluster.view.revision() })
}

fn changes(set: Vec<KeyValue>, reset: Vec<String>) -> Vec<Setting> {
    let set = set.into_iter().map(|KeyValue { key, value }| Setting { name: key, value: Some(value) });
    set.chain(reset.into_iter().map(|name| Setting { name, value: None })).collect()
}

async fn change_configs(caller: Caller<'_>, name: &str, changes: Vec<Setting>) -> Result<(), ErrorInfo> {
    let change = ConfigChange { target: Target::Group(name.to_owned()), settings: Ok(changes) };
    configs::alter(caller, vec![Ok(change)], false).await.into_iter().collect()
}

/// Requires Delete on the group and Read on the topic, as deleting a group's offsets does. Timers require both on the topic.
pub async fn delete(caller: Caller<'_>, request: SubscriptionName) -> Result<Done, ErrorInfo> {
    let SubscriptionName { topic, name, .. } = request;
    caller.demand(Operation::Delete, if name == TIMERS { Resource::Topic(&topic) } else { Resource::Group(&name) })?;
    caller.demand(Operation::Read, Resource::Topic(&topic))?;
    match find(caller, &topic, &name).await?.1.kind {
        SubscriptionKind::Native | SubscriptionKind::Timers => {}
        SubscriptionKind::Share => {
            return Err(invalid(format!("{name:?} is a share group; delete it with `esker group delete`")));
        }
    }
    let deleted = caller.queues.delete(&topic, &name).await;
    caller.audit_outcome(format!("delete subscription {topic}/{name}"), &deleted);
    deleted.map(|()| Done { revision: caller.gateway.cluster.view.revision() })
}

/// Lists the subscriptions whose topic and group the caller may describe.
pub async fn list(caller: Caller<'_>, request: ListSubscriptions) -> Result<ListedSubscriptions, ErrorInfo> {
    caller.groups.catch_up().await;
    let view = &caller.gateway.cluster.view;
    let mut topics: Vec<Arc<TopicRecord>> = if request.topic.is_empty() {
        view.read(|state| state.state_topics().filter_map(|topic| state.data_topic(topic)).cloned().collect())
    } else {
        caller.demand(Operation::Describe, Resource::Topic(&request.topic))?;
        let topic = view.read(|state| state.topic_by_name(&request.topic).cloned());
        vec![topic.ok_or_else(|| unknown_topic(&request.topic))?]
    };
    let after = request.after.unwrap_or_default();
    topics.retain(|topic| topic.trashed.is_none() && topic.name >= after.topic);
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let mut subscriptions = Vec::new();
    for topic in topics.iter().filter(|topic| caller.may(Operation::Describe, Resource::Topic(&topic.name))) {
        for record in view.read(|state| state.subscriptions(topic.id).to_vec()) {
            let is_visible = record.name == TIMERS || caller.may(Operation::Describe, Resource::Group(&record.name));
            if is_visible && (topic.name > after.topic || record.name > after.name) {
                subscriptions.push(info(caller, topic, &record));
            }
            if subscriptions.len() == PAGE {
                return Ok(message!(ListedSubscriptions { subscriptions: subscriptions, more: true }));
            }
        }
    }
    Ok(message!(ListedSubscriptions { subscriptions: subscriptions }))
}

/// Requires Describe on topic and group. The configs are included with DescribeConfigs on the group.
pub async fn describe(caller: Caller<'_>, request: SubscriptionName) -> Result<SubscriptionInfo, ErrorInfo> {
    authorize_describe(caller, &request.topic, &request.name)?;
    caller.groups.catch_up().await;
    let (topic, record) = find(caller, &request.topic, &request.name).await?;
    let mut info = info(caller, &topic, &record);
    if record.name != TIMERS && caller.may(Operation::DescribeConfigs, Resource::Group(&record.name)) {
        let settings = caller.gateway.cluster.view.read(|state| settings(state, &record.name));
        let is_of_members = |name: &str| {
            [OFFSET_RESET, SHARE_HEARTBEAT_INTERVAL, SHARE_SESSION_TIMEOUT].contains(&name)
                || name.starts_with("share.assign")
        };
        let applying = settings.queue_settings(record.kind).filter(|setting| !setting.name.starts_with("consumer."));
        let applying =
            applying.filter(|setting| record.kind == SubscriptionKind::Share || !is_of_members(setting.name));
        info.settings =
            applying.map(|setting| KeyValue::new(setting.name, setting.own.unwrap_or(setting.default))).collect();
        // Its default depends on the topic.
        if let Some(setting) = info.settings.iter_mut().find(|setting| setting.key == DEAD_LETTER_TOPIC) {
            setting.value.clone_from(&info.dead_letter_topic);
        }
    }
    Ok(info)
}

fn info(caller: Caller<'_>, topic: &TopicRecord, record: &SubscriptionRecord) -> SubscriptionInfo {
    let kind = match record.kind {
        SubscriptionKind::Native => "native",
        SubscriptionKind::Share => "share",
        SubscriptionKind::Timers => "timers",
    };
    let settings = caller.gateway.cluster.view.read(|state| settings(state, &record.name));
    message!(SubscriptionInfo {
        topic: topic.name.clone(),
        name: record.name.clone(),
        kind: kind.to_owned(),
        mode: settings.queue_text(record.kind, MODE).to_owned(),
        partitions: topic.partitions.len() as u32,
        dead_letter_topic: caller.queues.dead_letter_topic(&topic.name, &record.name).unwrap_or_default(),
    })
}

/// Requires Describe on topic and group.
pub async fn status(caller: Caller<'_>, request: GetSubscriptionStatus) -> Result<SubscriptionStatus, ErrorInfo> {
    authorize_describe(caller, &request.topic, &request.name)?;
    find(caller, &request.topic, &request.name).await?;
    let all = caller.queues.status(&request.topic, &request.name).await?;
    let (skip, now_ms) = (request.skip as usize, caller.gateway.clock.wall_ms());
    let more = all.len() > skip.saturating_add(PAGE);
    let page = (0..).zip(all).skip(skip).take(PAGE).map(|(index, status)| partition(index, status, now_ms));
    Ok(message!(SubscriptionStatus { partitions: page.collect(), more: more }))
}

fn partition(index: u32, status: Result<Status, ErrorInfo>, now_ms: i64) -> SubscriptionPartition {
    let status = status.unwrap_or_else(|error| Status {
        start: -1,
        next: -1,
        end: -1,
        reason: "unavailable".to_owned(),
        explanation: error.message,
        ..Status::default()
    });
    let detail = &status.explanation;
    message!(SubscriptionPartition {
        partition: index,
        start_offset: status.start,
        next_offset: status.next,
        end_offset: status.end,
        backlog: status.lag,
        in_flight: status.in_flight,
        waiting: status.waiting,
        blocked_keys: status.blocked_keys,
        consumers: status.consumers.len() as u32,
        oldest_age_ms: status.oldest_ms.map_or(0, |ms| now_ms.saturating_sub(ms).max(1).unsigned_abs()),
        reason: status.reason.clone(),
        detail: detail[..detail.floor_char_boundary(DETAIL_BYTES_MAX)].to_owned(),
    })
}

/// Requires Read on topic and group, as resetting a group's offsets does.
pub async fn skip(caller: Caller<'_>, request: SubscriptionRecords) -> Result<SkippedRecords, ErrorInfo> {
    check_records(caller, &request, 1).await?;
    let SubscriptionRecords { topic, name, partition, offsets, .. } = request;
    let skipped = caller.queues.skip(&topic, &name, partition, offsets[0]).await;
    if !matches!(skipped, Ok(false)) {
        caller.audit_outcome(
            format!("skip offset {} of {topic}/{partition} in subscription {name}", offsets[0]),
            &skipped,
        );
    }
    Ok(message!(SkippedRecords { records: skipped?.into() }))
}

/// Requires Read on topic and group, as resetting a group's offsets does.
pub async fn redrive(caller: Caller<'_>, request: SubscriptionRecords) -> Result<RedrivenRecords, ErrorInfo> {
    check_records(caller, &request, REDRIVE_MAX).await?;
    let SubscriptionRecords { topic, name, partition, mut offsets, .. } = request;
    offsets.sort_unstable();
    offsets.dedup();
    let (count, first, last) = (offsets.len(), offsets[0], offsets[offsets.len() - 1]);
    let requeued = caller.queues.requeue(&topic, &name, partition, offsets).await;
    let left = requeued.as_ref().map_or(0, |requeued| requeued.missing.len() + requeued.deferred.len());
    if left < count {
        let what = format!("redrive {} records from offset {first} to {last} of {topic}/{partition}", count - left);
        caller.audit_outcome(format!("{what} in subscription {name}"), &requeued);
    }
    let requeued = requeued?;
    Ok(message!(RedrivenRecords { gone: requeued.missing, deferred: requeued.deferred }))
}

/// Requires Read on topic and group, as resetting a group's offsets does. Connected consumers continue at the new start.
pub async fn reset(caller: Caller<'_>, request: ResetSubscription) -> Result<Done, ErrorInfo> {
    let ResetSubscription { topic, name, starts, .. } = request;
    caller.demand(Operation::Read, Resource::Group(&name))?;
    caller.demand(Operation::Read, Resource::Topic(&topic))?;
    if starts.is_empty() || starts.values().any(|offset| *offset < 0) {
        return Err(invalid("the request must have at least one offset, and none can be negative"));
    }
    match find(caller, &topic, &name).await?.1.kind {
        SubscriptionKind::Native => {}
        SubscriptionKind::Share => {
            return Err(invalid(format!("{name:?} is a share group; reset the group's offsets")));
        }
        SubscriptionKind::Timers => return Err(invalid("timers cannot be reset")),
    }
    let starts: Vec<_> = starts.into_iter().map(|(index, offset)| (index, Start::Offset(offset))).collect();
    let reset = caller.queues.reset(&topic, &name, &starts).await;
    caller.audit_outcome(format!("reset subscription {topic}/{name}"), &reset);
    reset.map(|()| Done { revision: caller.gateway.cluster.view.revision() })
}

async fn check_records(caller: Caller<'_>, request: &SubscriptionRecords, most: usize) -> Result<(), ErrorInfo> {
    caller.demand(Operation::Read, Resource::Group(&request.name))?;
    caller.demand(Operation::Read, Resource::Topic(&request.topic))?;
    if !(1..=most).contains(&request.offsets.len()) || request.offsets.iter().any(|at| !(0..i64::MAX).contains(at)) {
        return Err(invalid(format!("the request must have 1 to {most} offsets, none of them negative")));
    }
    match find(caller, &request.topic, &request.name).await?.1.kind {
        SubscriptionKind::Timers => Err(invalid("to cancel a timer, produce a record with the header esker.cancels")),
        _ => Ok(()),
    }
}

/// Timers belong to their topic.
fn authorize_describe(caller: Caller<'_>, topic: &str, name: &str) -> Result<(), ErrorInfo> {
    if name != TIMERS {
        caller.demand(Operation::Describe, Resource::Group(name))?;
    }
    caller.demand(Operation::Describe, Resource::Topic(topic))
}

/// For a caller that is authorized. Before it reports that one of them is missing, it waits for the newest metadata.
pub async fn find(
    caller: Caller<'_>,
    topic: &str,
    name: &str,
) -> Result<(Arc<TopicRecord>, Arc<SubscriptionRecord>), ErrorInfo> {
    let look = |state: &State| {
        let found = state.topic_by_name(topic).ok_or_else(|| unknown_topic(topic))?;
        Ok((found.clone(), state.subscription(found.id, name).ok_or_else(|| unknown(topic, name))?.clone()))
    };
    if let Ok(found) = caller.gateway.cluster.view.read(look) {
        return Ok(found);
    }
    caller.groups.catch_up().await;
    caller.gateway.cluster.view.read(look)
}

pub fn settings(state: &State, name: &str) -> GroupSettings {
    state.group(name).map_or(GroupSettings::NONE, |group| group.settings.clone())
}

pub fn unknown(topic: &str, name: &str) -> ErrorInfo {
    let message = format!("topic {topic:?} has no subscription {name:?}: create it with `esker subscription create`");
    ErrorInfo::new(ErrorCode::UnknownGroup, message)
}

fn invalid(message: impl Into<String>) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::InvalidRequest, message)
}
