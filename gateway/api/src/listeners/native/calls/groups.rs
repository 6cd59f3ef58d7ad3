//! Listing, describing, resetting and deleting consumer groups.

use std::time::Duration;

use esker_gateway_core::groups as core;
use esker_gateway_services::coordinators::groups::committed;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::native::{
    ASSIGNED_MAX, AssignedTopic, CommittedOffset, DeleteGroup, DescribeGroupRequest, DescribedGroup, Done, GroupInfo,
    GroupMember, ListGroups, ListedGroups, ResetOffsets,
};
use futures_util::{StreamExt, stream};

use crate::admin::groups::{self, Member};
use crate::admin::{Caller, Refusal, offsets, share};

/// What one answer holds, about: far below what a client takes in one frame.
const ANSWER_BYTES: usize = 512 << 10;
/// Bytes of an item beside its texts.
const ITEM_BYTES: usize = 32;
/// Share groups whose backlog is requested at once, and the time for all of them.
const SHARE_GROUPS: usize = 16;
const SHARE_WAIT: Duration = Duration::from_secs(2);

pub async fn list(caller: Caller<'_>, request: ListGroups) -> Result<ListedGroups, ErrorInfo> {
    // The index of a partition of the internal topic stands for its coordinator.
    let listed = groups::list_one(caller, request.partition).await.map_err(|code| match code {
        ErrorCode::NotCoordinator => caller.groups.not_here(request.partition),
        code => refused(code, &format!("coordinator {}", request.partition)),
    })?;
    let lags = caller.groups.behind().await;
    let seen = listed.into_iter().filter(|group| group.group > request.after);
    let mut room = ANSWER_BYTES;
    let mut answer = ListedGroups::default();
    for group in seen {
        if !take(&mut room, group.group.len() + group.protocol_type.len()) {
            answer.more = true;
            break;
        }
        let lag = lags.get(&group.group);
        answer.groups.push(GroupInfo {
            name: group.group,
            state: group.state.to_owned(),
            kind: group.kind.to_owned(),
            protocol_type: group.protocol_type,
            members: Some(u32::try_from(group.members).unwrap_or(u32::MAX)),
            lag_records: lag.map(|lag| lag.records.max(0).cast_unsigned()),
            lag_seconds: lag.map(|lag| lag.seconds.max(0).cast_unsigned()),
        });
    }
    let shared = answer.groups.iter_mut().filter(|group| group.kind == "share");
    let measuring: Vec<_> = shared.map(|group| measure_share_group(caller, group)).collect();
    // After the timeout, the lag of the remaining groups is unknown.
    let _ = tokio::time::timeout(SHARE_WAIT, stream::iter(measuring).buffer_unordered(SHARE_GROUPS).count()).await;
    Ok(answer)
}

async fn measure_share_group(caller: Caller<'_>, group: &mut GroupInfo) {
    (group.lag_records, group.lag_seconds) = share::lag(caller, &group.name).await.unzip();
}

pub async fn describe(caller: Caller<'_>, request: DescribeGroupRequest) -> Result<DescribedGroup, ErrorInfo> {
    let name = &request.group;
    if !request.stable.is_empty() {
        let partitions = Some(request.stable.iter().map(|at| (at.topic.clone(), at.partition)).collect());
        let fetch = core::Fetch { group: name.clone(), member: None, partitions, stable: true, trashed: false };
        match groups::call(caller, core::Request::Fetch(fetch)).await? {
            core::Response::Fetch(Ok(offsets)) if offsets.iter().any(|offset| offset.unstable) => {
                let message = format!("group {name:?}: an open transaction holds offsets of these partitions");
                return Err(ErrorInfo::new(ErrorCode::UnstableOffset, message));
            }
            core::Response::Fetch(Ok(_)) => {}
            core::Response::Fetch(Err(code)) => return Err(failed_existing(caller, name, code.into())),
            _ => return Err(unexpected()),
        }
    }
    let summary = groups::summarize(caller, name).await.map_err(|refusal| failed_existing(caller, name, refusal))?;
    let group = GroupInfo {
        name: name.clone(),
        state: summary.state.to_owned(),
        kind: summary.kind.to_owned(),
        protocol_type: summary.protocol_type,
        ..GroupInfo::default()
    };
    let mut members: Vec<GroupMember> = summary.members.into_iter().map(shown).collect();
    members.sort_by(|a, b| a.id.cmp(&b.id));
    let whole = DescribedGroup { group: Some(group), assignor: summary.assignor, members, ..Default::default() };
    Ok(page(&request, whole, summary.offsets))
}

fn shown(Member { who, client_id, client_host: host, assigned }: Member) -> GroupMember {
    let count = assigned.iter().map(|(_, held)| held.len()).sum::<usize>();
    let mut room = ASSIGNED_MAX;
    let listed = assigned.into_iter().map_while(|(topic, mut partitions)| {
        partitions.truncate(room);
        room -= partitions.len();
        (!partitions.is_empty()).then_some(AssignedTopic { topic, partitions })
    });
    GroupMember {
        id: who.member,
        instance: who.instance,
        client_id,
        host,
        assigned: listed.collect(),
        assigned_count: u32::try_from(count).unwrap_or(u32::MAX),
    }
}

/// As much as one answer holds of what lies behind the places that the request names.
fn page(request: &DescribeGroupRequest, mut whole: DescribedGroup, offsets: Vec<core::Fetched>) -> DescribedGroup {
    let mut room = ANSWER_BYTES;
    let members = std::mem::take(&mut whole.members);
    for member in members.into_iter().filter(|member| member.id > request.after_member) {
        let assigned = member.assigned.iter().map(|held| held.topic.len() + 5 * held.partitions.len()).sum::<usize>();
        if !take(&mut room, member.id.len() + member.client_id.len() + member.host.len() + assigned) {
            whole.more = true;
            return whole;
        }
        whole.members.push(member);
    }
    let after = request.after_offset.as_ref().map(|at| (at.topic.as_str(), at.partition));
    for found in offsets.into_iter().filter(|at| after.is_none_or(|after| (at.topic.as_str(), at.partition) > after)) {
        if !take(&mut room, found.topic.len() + found.metadata.len()) {
            whole.more = true;
            return whole;
        }
        whole.offsets.push(committed(found));
    }
    whole
}

/// Takes an item's room. One always fits into an answer that has nothing yet.
fn take(room: &mut usize, texts: usize) -> bool {
    let fits = *room == ANSWER_BYTES || *room >= texts + ITEM_BYTES;
    *room = room.saturating_sub(texts + ITEM_BYTES);
    fits
}

pub async fn reset_offsets(caller: Caller<'_>, request: ResetOffsets) -> Result<Done, ErrorInfo> {
    let reset = offsets::reset(caller, &request.group, request.offsets.into_iter().map(to_offset).collect()).await;
    reset.map_err(|refusal| failed(caller, &request.group, refusal))?;
    Ok(Done { revision: caller.gateway.cluster.view.revision() })
}

pub async fn delete(caller: Caller<'_>, request: DeleteGroup) -> Result<Done, ErrorInfo> {
    match groups::call(caller, core::Request::Delete { group: request.group.clone() }).await? {
        core::Response::Delete(Ok(())) => Ok(Done { revision: caller.gateway.cluster.view.revision() }),
        core::Response::Delete(Err(code)) => Err(failed_existing(caller, &request.group, code.into())),
        _ => Err(unexpected()),
    }
}

pub(super) fn to_offset(at: CommittedOffset) -> core::CommitOffset {
    let CommittedOffset { topic, partition, offset, leader_epoch, metadata } = at;
    core::CommitOffset { topic, partition, offset, leader_epoch, metadata }
}

/// The error for the client. If another gateway coordinates the group, the error says which.
pub(super) fn failed(caller: Caller<'_>, group: &str, refusal: Refusal) -> ErrorInfo {
    let index = caller.groups.index_of(group);
    match refusal {
        Refusal::Denied(denied) => denied.into(),
        Refusal::Invalid(error) => error,
        Refusal::Coordinator(ErrorCode::NotCoordinator) => caller.groups.not_here(index.unwrap_or(0)),
        Refusal::Coordinator(ErrorCode::UnknownGroup) => unknown(group),
        Refusal::Coordinator(code) => refused(code, &format!("group {group:?}")),
    }
}

/// [`failed`] for a request that does not create the internal topic. While that topic is missing, no group exists.
pub(super) fn failed_existing(caller: Caller<'_>, group: &str, refusal: Refusal) -> ErrorInfo {
    match refusal {
        Refusal::Coordinator(ErrorCode::CoordinatorUnavailable) if caller.groups.index_of(group).is_none() => {
            unknown(group)
        }
        refusal => failed(caller, group, refusal),
    }
}

fn refused(code: ErrorCode, subject: &str) -> ErrorInfo {
    let why = match code {
        ErrorCode::CoordinatorLoading => "its coordinator is loading: try again",
        ErrorCode::CoordinatorUnavailable => "its coordinator is not available: try again",
        ErrorCode::UnknownPartition => "the partition does not exist",
        ErrorCode::InvalidGroupId => "a group's name can't be empty",
        ErrorCode::OffsetMetadataTooLarge => "the metadata of an offset is too large",
        ErrorCode::GroupNotEmpty => "it has members: stop them, or wait for their sessions to end, and try again",
        _ => "refused",
    };
    ErrorInfo::new(code, format!("{subject}: {why}"))
}

fn unknown(group: &str) -> ErrorInfo {
    let message = format!("there is no group {group:?}; `esker group list` lists the groups");
    ErrorInfo::new(ErrorCode::UnknownGroup, message)
}

pub(super) fn unexpected() -> ErrorInfo {
    ErrorInfo::new(ErrorCode::Internal, "unexpected response from the coordinator")
}
