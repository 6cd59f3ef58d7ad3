//! Groups as tools see them.

use esker_gateway_core::groups as core;
use esker_kafka::{bounded, code, delete_groups, describe_groups, list_groups};

use super::{ask, distinct, failure};
use crate::listeners::kafka::session::{Call, Session};

pub async fn describe(session: &Session, call: &Call, request: describe_groups::Request) -> describe_groups::Response {
    let mut groups = Vec::new();
    for group in distinct(request.groups) {
        groups.push(match ask(session, core::Request::Describe { group: group.clone() }).await {
            // Earlier versions report a missing group only by its state (KIP-1043).
            Ok(core::Response::Describe(dead @ core::Described { error: None, state: "Dead", .. }))
                if call.version >= 6 =>
            {
                describe_groups::Group {
                    error_code: code::GROUP_ID_NOT_FOUND,
                    error_message: Some(bounded(format!("Group {group} not found."))),
                    ..shown(dead, i32::MIN)
                }
            }
            Ok(core::Response::Describe(described)) => {
                let operations =
                    if request.include_authorized_operations { session.group_operations(&group) } else { i32::MIN };
                shown(described, operations)
            }
            other => describe_groups::Group { error_code: failure(other), group_id: group, ..Default::default() },
        });
    }
    describe_groups::Response { throttle_time_ms: 0, groups }
}

fn shown(described: core::Described, authorized_operations: i32) -> describe_groups::Group {
    let members = described.members.into_iter().map(|member| describe_groups::Member {
        member_id: member.who.member,
        group_instance_id: member.who.instance,
        client_id: member.client_id,
        client_host: member.client_host,
        member_metadata: member.metadata,
        member_assignment: member.assignment,
    });
    describe_groups::Group {
        error_code: described.error.map_or(code::NONE, |error| error.kafka()),
        error_message: None,
        group_id: described.group,
        group_state: described.state.to_owned(),
        protocol_type: described.protocol_type,
        protocol_data: described.protocol,
        members: members.collect(),
        authorized_operations,
    }
}

/// The groups that this gateway coordinates: tools ask every broker.
pub async fn list(session: &Session, request: list_groups::Request) -> list_groups::Response {
    let filter = core::List { states: request.states_filter, types: request.types_filter };
    match crate::admin::groups::list(session.caller(), &filter).await {
        Ok(listed) => {
            let groups = listed.into_iter().map(|group| list_groups::Group {
                group_id: group.group,
                protocol_type: group.protocol_type,
                group_state: group.state.to_owned(),
                group_type: group.kind.to_owned(),
            });
            list_groups::Response { groups: groups.collect(), ..Default::default() }
        }
        Err(error) => list_groups::Response { error_code: error.kafka(), ..Default::default() },
    }
}

pub async fn delete(session: &Session, request: delete_groups::Request) -> delete_groups::Response {
    let mut results = Vec::new();
    for group in distinct(request.groups_names) {
        let error_code = match ask(session, core::Request::Delete { group: group.clone() }).await {
            Ok(core::Response::Delete(Ok(()))) => code::NONE,
            other => failure(other),
        };
        results.push(delete_groups::Group { group_id: group, error_code });
    }
    delete_groups::Response { throttle_time_ms: 0, results }
}
