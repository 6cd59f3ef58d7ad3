//! Groups of the new consumer protocol (KIP-848).

use esker_gateway_core::groups::{self as core, Identity};
use esker_kafka::{Uuid, bounded, code, consumer_group_describe as describe_api, consumer_group_heartbeat as api};
use esker_types::TopicId;
use esker_types::error::ErrorInfo;

use super::{ask, distinct, duration, failure, fresh};
use crate::admin::groups::{self as admin, subscriber};
use crate::listeners::kafka::errors;
use crate::listeners::kafka::session::{Call, Session};

pub async fn heartbeat(session: &Session, call: &Call, request: api::Request) -> api::Response {
    let refused = |error_code, message: &str| api::Response {
        error_code,
        error_message: Some(bounded(message)),
        ..Default::default()
    };
    // Clients of later versions choose their ids, so that a heartbeat whose answer was lost can be sent again.
    let lacks_id = call.version >= 1 && request.member_id.is_empty();
    let Some(fresh) = fresh() else { return refused(code::COORDINATOR_NOT_AVAILABLE, "no random numbers") };
    let owned = request.topic_partitions.map(|owned| {
        let mut by_topic = core::Partitions::new();
        for topic in owned {
            by_topic.entry(TopicId(topic.topic_id.0)).or_default().extend(topic.partitions);
        }
        by_topic
    });
    let beat = core::ConsumerHeartbeat {
        group: request.group_id,
        who: Identity { member: request.member_id, instance: request.instance_id },
        subscriber: subscriber(session.caller()),
        epoch: request.member_epoch,
        rack: request.rack_id,
        client_id: call.client_id.clone(),
        client_host: session.client_host(),
        rebalance_timeout: (request.rebalance_timeout_ms >= 0).then(|| duration(request.rebalance_timeout_ms)),
        topics: request.subscribed_topic_names,
        regex: request.subscribed_topic_regex,
        assignor: request.server_assignor,
        owned,
        fresh,
    };
    let beat = core::Request::ConsumerHeartbeat(beat);
    let response = match lacks_id {
        false => admin::call(session.caller(), beat).await,
        true => match admin::authorize(session.caller(), &beat) {
            Ok(()) => return refused(code::INVALID_REQUEST, "the member id may not be empty"),
            Err(denied) => Err(denied),
        },
    };
    let response = match response {
        Ok(response) => response,
        Err(denied) => return refused(errors::denied(denied.clone()), &ErrorInfo::from(denied).message),
    };
    match response {
        core::Response::ConsumerHeartbeat(Ok(answer)) => api::Response {
            member_id: Some(answer.member),
            member_epoch: answer.epoch,
            heartbeat_interval_ms: i32::try_from(answer.heartbeat_interval.as_millis()).unwrap_or(i32::MAX),
            assignment: answer.assignment.map(|assigned| api::Assignment {
                topic_partitions: assigned
                    .into_iter()
                    .map(|(topic, partitions)| api::TopicPartitions { topic_id: Uuid(topic.0), partitions })
                    .collect(),
            }),
            ..Default::default()
        },
        core::Response::ConsumerHeartbeat(Err(refusal)) => refused(refusal.code.kafka(), &refusal.message),
        _ => refused(code::UNKNOWN_SERVER_ERROR, "unexpected response from the coordinator"),
    }
}

pub async fn describe(session: &Session, request: describe_api::Request) -> describe_api::Response {
    let mut groups = Vec::new();
    for group in distinct(request.group_ids) {
        groups.push(match ask(session, core::Request::ConsumerDescribe { group: group.clone() }).await {
            Ok(core::Response::ConsumerDescribe(Ok(described))) => {
                let operations =
                    if request.include_authorized_operations { session.group_operations(&group) } else { i32::MIN };
                shown(group, described, operations)
            }
            other => {
                let error_code = failure(other);
                let error_message =
                    (error_code == code::GROUP_ID_NOT_FOUND).then(|| bounded(format!("Group {group} not found.")));
                describe_api::Group { error_code, error_message, group_id: group, ..Default::default() }
            }
        });
    }
    describe_api::Response { throttle_time_ms: 0, groups }
}

fn shown(group: String, described: core::ConsumerDescribed, authorized_operations: i32) -> describe_api::Group {
    let members = described.members.into_iter().map(|member| describe_api::Member {
        member_id: member.who.member,
        instance_id: member.who.instance,
        rack_id: member.rack,
        member_epoch: member.epoch,
        client_id: member.client_id,
        client_host: member.client_host,
        subscribed_topic_names: member.topics,
        subscribed_topic_regex: Some(member.regex.unwrap_or_default()),
        assignment: assignment(member.assigned),
        target_assignment: assignment(member.target),
        member_type: if member.classic { 0 } else { 1 },
    });
    describe_api::Group {
        error_code: code::NONE,
        error_message: None,
        group_id: group,
        group_state: described.state.to_owned(),
        group_epoch: described.epoch,
        assignment_epoch: described.assignment_epoch,
        assignor_name: described.assignor,
        members: members.collect(),
        authorized_operations,
    }
}

fn assignment(topics: Vec<(TopicId, String, Vec<i32>)>) -> describe_api::Assignment {
    let each = topics.into_iter().map(|(topic, topic_name, partitions)| describe_api::TopicPartitions {
        topic_id: Uuid(topic.0),
        topic_name,
        partitions,
    });
    describe_api::Assignment { topic_partitions: each.collect() }
}
