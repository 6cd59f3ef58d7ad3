//! ShareGroupHeartbeat and ShareGroupDescribe.

use std::collections::BTreeSet;

use esker_gateway_core::groups::{ConsumerDescribed, ShareHeartbeat};
use esker_kafka::{Uuid, share_group_describe as describe_api, share_group_heartbeat as api};

use super::{Failure, check_version, fields};
use crate::admin::share;
use crate::listeners::kafka::session::{Call, Session};

pub async fn heartbeat(session: &Session, call: &Call, request: api::Request) -> api::Response {
    let member_id = Some(request.member_id.clone());
    let heartbeat = ShareHeartbeat {
        group: request.group_id,
        member: request.member_id,
        epoch: request.member_epoch,
        rack: request.rack_id,
        client_id: call.client_id.clone(),
        client_host: session.client_host(),
        topics: request.subscribed_topic_names,
    };
    let answered = match check_version(session) {
        Ok(()) => share::heartbeat(session.caller(), heartbeat).await.map_err(Failure::from),
        Err(failure) => Err(failure),
    };
    match answered {
        Ok(answer) => api::Response {
            member_id,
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
        Err(failure) => {
            let (error_code, error_message) = fields(Some(failure));
            api::Response { error_code, error_message, ..Default::default() }
        }
    }
}

pub async fn describe(session: &Session, request: describe_api::Request) -> describe_api::Response {
    let mut groups = Vec::new();
    for group_id in request.group_ids.into_iter().collect::<BTreeSet<_>>() {
        groups.push(match share::describe(session.caller(), &group_id).await {
            Ok(described) => {
                let wanted = request.include_authorized_operations;
                let authorized_operations = if wanted { session.group_operations(&group_id) } else { i32::MIN };
                describe_api::Group { group_id, authorized_operations, ..shown(described) }
            }
            Err(refusal) => {
                let (error_code, error_message) = fields(Some(refusal.into()));
                describe_api::Group { error_code, error_message, group_id, ..Default::default() }
            }
        });
    }
    describe_api::Response { throttle_time_ms: 0, groups }
}

fn shown(described: ConsumerDescribed) -> describe_api::Group {
    let members = described.members.into_iter().map(|member| {
        let assigned = member.assigned.into_iter().map(|(topic, topic_name, partitions)| {
            describe_api::TopicPartitions { topic_id: Uuid(topic.0), topic_name, partitions }
        });
        describe_api::Member {
            member_id: member.who.member,
            rack_id: member.rack,
            member_epoch: member.epoch,
            client_id: member.client_id,
            client_host: member.client_host,
            subscribed_topic_names: member.topics,
            assignment: describe_api::Assignment { topic_partitions: assigned.collect() },
        }
    });
    describe_api::Group {
        group_state: described.state.to_owned(),
        group_epoch: described.epoch,
        assignment_epoch: described.assignment_epoch,
        assignor_name: described.assignor,
        members: members.collect(),
        ..Default::default()
    }
}
