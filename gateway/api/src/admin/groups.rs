//! Consumer groups. Every client request reaches a group coordinator through this module or [`super::offsets`].

use std::collections::BTreeSet;

use esker_gateway_core::groups::{
    ConsumerDescribed, Described, Fetch, Fetched, Identity, List, Listed, Request, Response, Subscriber,
};
use esker_gateway_data::config::Rights;
use esker_gateway_data::security::auth::Resource;
use esker_kafka::member_assignment;
use esker_metadata_core::rights::Operation;
use esker_types::{ErrorCode, GatewayId};

use super::{Caller, Denied, Refusal, offsets, producers, share};

/// Kafka's state of a group that does not exist.
const DEAD: &str = "Dead";

/// A group of any type, without the topics that the caller may not describe.
pub struct Summary {
    pub state: &'static str,
    /// `classic`, `consumer` or `share`.
    pub kind: &'static str,
    pub protocol_type: String,
    pub assignor: String,
    pub members: Vec<Member>,
    pub offsets: Vec<Fetched>,
}

pub struct Member {
    pub who: Identity,
    pub client_id: String,
    pub client_host: String,
    pub assigned: Vec<(String, Vec<i32>)>,
}

/// The gateway that coordinates the group. Creates the internal topic if necessary.
pub async fn coordinator(caller: Caller<'_>, group: &str) -> Result<GatewayId, Refusal> {
    caller.authorize(Operation::Describe, Resource::Group(group))?;
    Ok(caller.groups.coordinator_of(group).await?)
}

/// The identity with which the coordinator resolves the caller's regex subscriptions.
pub fn subscriber(caller: Caller<'_>) -> Subscriber {
    match caller.principal.rights {
        Rights::Rules => {
            Subscriber::Principal { name: caller.principal.name.to_string(), host: caller.principal.host() }
        }
        Rights::Observe | Rights::All | Rights::Auto => Subscriber::Unrestricted,
    }
}

/// Sends the request to the group's coordinator, which must be on this gateway. One topic without permission fails all of it.
pub async fn call(caller: Caller<'_>, request: Request) -> Result<Response, Denied> {
    authorize(caller, &request)?;
    let response = forward(caller, request).await;
    if let Response::ConsumerDescribe(Ok(group)) = &response {
        topics_of(group)
            .into_iter()
            .try_for_each(|topic| caller.authorize_unnamed(Operation::Describe, Resource::Topic(topic)))?;
    }
    Ok(response)
}

/// [`call`] for a request that can be the first of the cluster: creates the internal topic if necessary.
pub async fn call_or_create(caller: Caller<'_>, request: Request) -> Result<Response, Refusal> {
    authorize(caller, &request)?;
    caller.groups.coordinator_of(request.group().unwrap_or_default()).await?;
    Ok(forward(caller, request).await)
}

/// For a listener that rejects a request as invalid: a missing permission is reported first.
pub fn authorize(caller: Caller<'_>, request: &Request) -> Result<(), Denied> {
    authorize_group(caller, request)?;
    authorize_topics(caller, request)
}

/// The permissions on the group, and on the transactional id.
pub(super) fn authorize_group(caller: Caller<'_>, request: &Request) -> Result<(), Denied> {
    let operation = match request {
        Request::Join(_)
        | Request::Sync(_)
        | Request::Heartbeat(_)
        | Request::Leave(_)
        | Request::ConsumerHeartbeat(_)
        | Request::ShareHeartbeat(_)
        | Request::MirrorOffsets(..)
        | Request::Commit(_) => Operation::Read,
        Request::Pend(pend) => producers::authorize_transactional(caller, &pend.enrol.id).map(|()| Operation::Read)?,
        Request::Fetch(_)
        | Request::Describe { .. }
        | Request::ConsumerDescribe { .. }
        | Request::ShareDescribe { .. } => Operation::Describe,
        Request::Delete { .. } | Request::DeleteOffsets { .. } => Operation::Delete,
        // Requests between gateways, about all groups of a coordinator.
        Request::List(_) | Request::End(_) => return caller.authorize(Operation::ClusterAction, Resource::Cluster),
    };
    caller.authorize(operation, Resource::Group(request.group().unwrap_or_default()))
}

fn authorize_topics(caller: Caller<'_>, request: &Request) -> Result<(), Denied> {
    let (operation, topics): (_, BTreeSet<&String>) = match request {
        Request::ConsumerHeartbeat(beat) => (Operation::Describe, beat.topics.iter().flatten().collect()),
        Request::ShareHeartbeat(beat) => (Operation::Describe, beat.topics.iter().flatten().collect()),
        Request::Commit(commit) | Request::MirrorOffsets(commit, _) => {
            (Operation::Read, commit.offsets.iter().map(|at| &at.topic).collect())
        }
        Request::Pend(pend) => (Operation::Read, pend.commit.offsets.iter().map(|at| &at.topic).collect()),
        Request::Fetch(fetch) => {
            (Operation::Describe, fetch.partitions.iter().flatten().map(|(topic, _)| topic).collect())
        }
        Request::DeleteOffsets { partitions, .. } => {
            (Operation::Read, partitions.iter().map(|(topic, _)| topic).collect())
        }
        _ => return Ok(()),
    };
    topics.into_iter().try_for_each(|topic| caller.authorize(operation, Resource::Topic(topic)))
}

/// Sends an authorized request, audits a deletion, and removes the offsets that the caller may not see.
pub(super) async fn forward(caller: Caller<'_>, mut request: Request) -> Response {
    let deletion = match &mut request {
        Request::Pend(pend) => {
            // The offsets are stored in the coordinator's log, so that partition joins the transaction.
            pend.enrol.partition = caller.groups.partition(&pend.commit.group).unwrap_or(pend.enrol.partition);
            None
        }
        Request::Delete { group } => match share::delete_all_offsets(caller, group).await {
            Ok(()) => Some(format!("delete group {group}")),
            Err(code) => return Response::Delete(Err(code)),
        },
        Request::DeleteOffsets { group, partitions } if !partitions.is_empty() => {
            Some(offsets::audit_text("delete", group, partitions.iter().map(|(topic, _)| topic)))
        }
        _ => None,
    };
    let lists_all = matches!(request, Request::Fetch(Fetch { partitions: None, .. }));
    let mut response = caller.groups.call(request).await;
    let deleted = match &mut response {
        Response::Fetch(Ok(found)) if lists_all => {
            found.retain(|at| may_describe(caller, &at.topic));
            false
        }
        Response::Delete(outcome) => outcome.is_ok(),
        Response::DeleteOffsets(Ok(outcomes)) => outcomes.iter().any(Result::is_ok),
        _ => false,
    };
    if let Some(what) = deletion.filter(|_| deleted) {
        caller.audit_operation(what);
    }
    response
}

/// The visible groups of all coordinators on this gateway.
pub async fn list(caller: Caller<'_>, filter: &List) -> Result<Vec<Listed>, ErrorCode> {
    Ok(visible(caller, caller.groups.list(filter).await?))
}

/// The visible groups of the coordinator with this index, in the order of names.
pub async fn list_one(caller: Caller<'_>, index: u32) -> Result<Vec<Listed>, ErrorCode> {
    Ok(visible(caller, caller.groups.list_one(index).await?))
}

/// Describe on the cluster shows all groups.
fn visible(caller: Caller<'_>, mut groups: Vec<Listed>) -> Vec<Listed> {
    if !caller.may(Operation::Describe, Resource::Cluster) {
        groups.retain(|listed| caller.may(Operation::Describe, Resource::Group(&listed.group)));
    }
    groups
}

/// Members and committed offsets. Requires Describe on the group.
pub async fn summarize(caller: Caller<'_>, name: &str) -> Result<Summary, Refusal> {
    let request = Request::ConsumerDescribe { group: name.to_owned() };
    authorize_group(caller, &request)?;
    let mut summary = match forward(caller, request).await {
        Response::ConsumerDescribe(Ok(group)) => of_consumer(group),
        // It is a classic group, or does not exist.
        Response::ConsumerDescribe(Err(ErrorCode::UnknownGroup)) => {
            match forward(caller, Request::Describe { group: name.to_owned() }).await {
                Response::Describe(group) => of_classic(group)?,
                other => return Err(failure(&other)),
            }
        }
        other => return Err(failure(&other)),
    };
    if summary.state == DEAD
        && let Response::ConsumerDescribe(Ok(group)) =
            forward(caller, Request::ShareDescribe { group: name.to_owned(), create: false }).await
    {
        summary = Summary { kind: "share", protocol_type: "share".to_owned(), ..of_consumer(group) };
    }
    let fetch = Fetch { group: name.to_owned(), member: None, partitions: None, stable: false, trashed: false };
    summary.offsets = match forward(caller, Request::Fetch(fetch)).await {
        Response::Fetch(Ok(offsets)) => offsets,
        other => return Err(failure(&other)),
    };
    if summary.state == DEAD && summary.offsets.is_empty() {
        return Err(ErrorCode::UnknownGroup.into());
    }
    summary.members.iter_mut().for_each(|member| member.assigned.retain(|(topic, _)| may_describe(caller, topic)));
    Ok(summary)
}

fn of_consumer(group: ConsumerDescribed) -> Summary {
    let members = group.members.into_iter().map(|member| Member {
        who: member.who,
        client_id: member.client_id,
        client_host: member.client_host,
        assigned: member.assigned.into_iter().map(|(_, topic, partitions)| (topic, partitions)).collect(),
    });
    let (kind, protocol_type) = ("consumer", "consumer".to_owned());
    Summary {
        state: group.state,
        kind,
        protocol_type,
        assignor: group.assignor,
        members: members.collect(),
        offsets: Vec::new(),
    }
}

fn of_classic(group: Described) -> Result<Summary, ErrorCode> {
    if let Some(code) = group.error.filter(|code| *code != ErrorCode::UnknownGroup) {
        return Err(code);
    }
    // Other protocol types, such as Connect's, have assignment formats of their own.
    let consumers = group.protocol_type == "consumer";
    let members = group.members.into_iter().map(|member| Member {
        who: member.who,
        client_id: member.client_id,
        client_host: member.client_host,
        assigned: if consumers { member_assignment(member.assignment).unwrap_or_default() } else { Vec::new() },
    });
    let (members, protocol_type) = (members.collect(), group.protocol_type);
    Ok(Summary {
        state: group.state,
        kind: "classic",
        protocol_type,
        assignor: group.protocol,
        members,
        offsets: Vec::new(),
    })
}

/// Every topic name in the description. A deleted topic has an empty one.
fn topics_of(group: &ConsumerDescribed) -> BTreeSet<&String> {
    let assigned = group.members.iter().flat_map(|member| member.assigned.iter().chain(&member.target));
    let subscribed = group.members.iter().flat_map(|member| &member.topics);
    assigned.map(|(_, name, _)| name).chain(subscribed).filter(|name| !name.is_empty()).collect()
}

fn may_describe(caller: Caller<'_>, topic: &str) -> bool {
    caller.may(Operation::Describe, Resource::Topic(topic))
}

/// The error in a response that is not the expected success.
pub(super) fn failure(response: &Response) -> Refusal {
    response.refusal().unwrap_or(ErrorCode::Internal).into()
}
