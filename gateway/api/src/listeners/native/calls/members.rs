//! Members of consumer groups that come by the native door: the same coordinators and the same protocol (KIP-848) as
//! behind the other one.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_gateway_core::groups::{self as core, Identity};
use esker_gateway_data::ids::random;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, TopicId};
use esker_wire::native::{AssignedTopic, CommitOffsets, Done, GroupBeat, GroupBeaten};

use super::groups::{failed, failed_existing, to_offset, unexpected};
use crate::admin::{Caller, groups};

/// How members of this door show in `esker group describe`.
const CLIENT_ID: &str = "esker";

pub async fn beat(caller: Caller<'_>, request: GroupBeat) -> Result<GroupBeaten, ErrorInfo> {
    let has_no_id = request.member.is_empty();
    let beat = core::ConsumerHeartbeat {
        who: Identity { member: request.member, instance: None },
        subscriber: groups::subscriber(caller),
        epoch: request.epoch,
        rack: None,
        client_id: CLIENT_ID.to_owned(),
        client_host: format!("/{}", caller.principal.from.ip()),
        rebalance_timeout: Some(Duration::from_millis(request.rebalance_ms.into())),
        topics: Some(request.topics),
        regex: None,
        assignor: None,
        owned: Some(by_id(caller, request.held)),
        fresh: random()?,
        group: request.group.clone(),
    };
    let beat = core::Request::ConsumerHeartbeat(beat);
    if has_no_id {
        groups::authorize(caller, &beat)?;
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, "the member id must not be empty"));
    }
    let response = groups::call_or_create(caller, beat).await;
    match response.map_err(|refusal| failed(caller, &request.group, refusal))? {
        core::Response::ConsumerHeartbeat(Ok(answer)) => Ok(GroupBeaten {
            epoch: answer.epoch,
            next_ms: u32::try_from(answer.heartbeat_interval.as_millis()).unwrap_or(u32::MAX),
            assigned: by_name(caller, answer.assignment.unwrap_or_default()),
        }),
        core::Response::ConsumerHeartbeat(Err(refusal)) if refusal.code == ErrorCode::NotCoordinator => {
            Err(failed(caller, &request.group, refusal.code.into()))
        }
        core::Response::ConsumerHeartbeat(Err(refusal)) => Err(ErrorInfo::new(refusal.code, refusal.message)),
        _ => Err(unexpected()),
    }
}

/// Topics that are gone are held by nobody.
fn by_id(caller: Caller<'_>, held: Vec<AssignedTopic>) -> core::Partitions {
    caller.gateway.cluster.view.read(|state| {
        let mut by_id: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
        for AssignedTopic { topic, partitions } in held {
            if let Some(topic) = state.topic_by_name(&topic) {
                by_id.entry(topic.id).or_default().extend(partitions);
            }
        }
        by_id
    })
}

fn by_name(caller: Caller<'_>, assigned: core::Partitions) -> Vec<AssignedTopic> {
    caller.gateway.cluster.view.read(|state| {
        let named = assigned.into_iter().filter_map(|(id, partitions)| {
            Some(AssignedTopic { topic: state.live_topic(id)?.name.clone(), partitions })
        });
        named.collect()
    })
}

pub async fn commit(caller: Caller<'_>, request: CommitOffsets) -> Result<Done, ErrorInfo> {
    let group = request.group.clone();
    committed(caller, &group, groups::call(caller, core::Request::Commit(to_commit(request))).await?)
}

pub(super) fn to_commit(request: CommitOffsets) -> core::Commit {
    core::Commit {
        who: Identity { member: request.member, instance: None },
        generation: request.epoch,
        knows_epochs: true,
        retention: None,
        offsets: request.offsets.into_iter().map(to_offset).collect(),
        group: request.group,
    }
}

/// All offsets, or none that counts.
pub(super) fn committed(caller: Caller<'_>, group: &str, response: core::Response) -> Result<Done, ErrorInfo> {
    let core::Response::Commit(outcomes) = response else { return Err(unexpected()) };
    match outcomes.into_iter().find_map(Result::err) {
        None => Ok(Done { revision: caller.gateway.cluster.view.revision() }),
        Some(code) => Err(failed_existing(caller, group, code.into())),
    }
}
