//! Committed offsets, with an outcome for each partition. Committing and deleting require Read on the topic; fetching requires
//! Describe. A partition without the permission fails with `NotAuthorized`.

use std::collections::BTreeSet;

use esker_gateway_core::groups::{Commit, CommitOffset, Fetch, Fetched, Identity, Pend, Request, Response};
use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::rights::Operation;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::groups::{authorize_group, call_or_create, failure, forward};
use super::{Caller, Denied, Refusal};

/// An offset to commit. It borrows its strings, so that nothing is copied for a rejected partition.
pub struct Position<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: &'a str,
}

/// Partition indexes by topic name.
pub type ByTopic = Vec<(String, Vec<i32>)>;

pub struct Offsets {
    pub found: Vec<Fetched>,
    /// Requested by name, and not visible to the caller.
    pub denied: ByTopic,
}

/// Adds the accepted positions to `request`, a `Commit` or `Pend` without offsets, and sends it.
pub async fn commit(
    caller: Caller<'_>,
    mut request: Request,
    positions: &[Position<'_>],
) -> Result<Vec<Result<(), ErrorCode>>, Denied> {
    authorize_group(caller, &request)?;
    let mut checked = Vec::with_capacity(positions.len());
    for of_topic in positions.chunk_by(|a, b| a.topic == b.topic) {
        let allowed = caller.allows(Operation::Read, Resource::Topic(of_topic[0].topic));
        checked.extend(of_topic.iter().map(|at| match allowed {
            false => Err(ErrorCode::NotAuthorized),
            true if exists(caller, at.topic, at.partition) => Ok(()),
            true => Err(ErrorCode::UnknownPartition),
        }));
    }
    if checked.iter().all(Result::is_err) {
        return Ok(checked);
    }
    if let Request::Commit(commit) | Request::Pend(Pend { commit, .. }) = &mut request {
        let accepted =
            positions.iter().zip(&checked).filter(|(_, checked)| checked.is_ok()).map(|(at, _)| CommitOffset {
                topic: at.topic.to_owned(),
                partition: at.partition,
                offset: at.offset,
                leader_epoch: at.leader_epoch,
                metadata: at.metadata.to_owned(),
            });
        commit.offsets = accepted.collect();
    }
    Ok(match forward(caller, request).await {
        Response::Commit(outcomes) => merge(checked, outcomes),
        _ => merge(checked, Vec::new()),
    })
}

/// `topics` replaces `request.partitions`. None: all offsets of the visible topics.
pub async fn fetch(caller: Caller<'_>, request: Fetch, topics: Option<ByTopic>) -> Result<Offsets, Refusal> {
    let mut request = Request::Fetch(request);
    authorize_group(caller, &request)?;
    let mut denied = Vec::new();
    if let Request::Fetch(fetch) = &mut request {
        fetch.partitions = topics.map(|topics| {
            let allowed: ByTopic;
            (allowed, denied) =
                topics.into_iter().partition(|(topic, _)| caller.allows(Operation::Describe, Resource::Topic(topic)));
            allowed.iter().flat_map(each_partition).collect()
        });
    }
    match forward(caller, request).await {
        Response::Fetch(Ok(found)) => Ok(Offsets { found, denied }),
        other => Err(failure(&other)),
    }
}

/// Returns the outcomes of all partitions of `topics`, in order.
pub async fn delete(caller: Caller<'_>, group: &str, topics: &ByTopic) -> Result<Vec<Result<(), ErrorCode>>, Refusal> {
    let request = |partitions| Request::DeleteOffsets { group: group.to_owned(), partitions };
    authorize_group(caller, &request(Vec::new()))?;
    let (mut checked, mut partitions) = (Vec::new(), Vec::new());
    for topic in topics {
        let allowed = caller.allows(Operation::Read, Resource::Topic(&topic.0));
        for &index in &topic.1 {
            checked.push(match allowed {
                false => Err(ErrorCode::NotAuthorized),
                true if exists(caller, &topic.0, index) => {
                    partitions.push((topic.0.clone(), index));
                    Ok(())
                }
                true => Err(ErrorCode::UnknownPartition),
            });
        }
    }
    match forward(caller, request(partitions)).await {
        Response::DeleteOffsets(Ok(outcomes)) => Ok(merge(checked, outcomes)),
        other => Err(failure(&other)),
    }
}

/// Sets the offsets of a group without members: all of them, or none. A share group is reset topic by topic.
pub async fn reset(caller: Caller<'_>, group: &str, offsets: Vec<CommitOffset>) -> Result<(), Refusal> {
    let invalid = |code, message: String| Err(Refusal::Invalid(ErrorInfo::new(code, message)));
    caller.authorize(Operation::Read, Resource::Group(group))?;
    offsets.iter().try_for_each(|at| caller.authorize(Operation::Read, Resource::Topic(&at.topic)))?;
    if offsets.is_empty() {
        return invalid(ErrorCode::InvalidRequest, "the request names no offsets".to_owned());
    }
    if let Some(bad) = offsets.iter().find(|at| at.offset < 0) {
        let message = format!("offset {} of {}/{}: offsets begin at 0", bad.offset, bad.topic, bad.partition);
        return invalid(ErrorCode::InvalidRequest, message);
    }
    caller.groups.catch_up().await;
    // Checked here because the coordinator stores the valid partitions of a commit.
    if let Some(bad) = offsets.iter().find(|at| !exists(caller, &at.topic, at.partition)) {
        return invalid(ErrorCode::UnknownPartition, format!("there is no partition {}/{}", bad.topic, bad.partition));
    }
    if super::share::reset_if_shared(caller, group, &offsets).await? {
        return Ok(());
    }
    let what = audit_text("reset", group, offsets.iter().map(|at| &at.topic));
    let commit = Commit {
        group: group.to_owned(),
        who: Identity::default(),
        generation: -1,
        knows_epochs: true,
        retention: None,
        offsets,
    };
    let Response::Commit(outcomes) = call_or_create(caller, Request::Commit(commit)).await? else {
        return Err(ErrorCode::Internal.into());
    };
    if outcomes.iter().any(Result::is_ok) {
        caller.audit_operation(what);
    }
    match outcomes.into_iter().find_map(Result::err) {
        None => Ok(()),
        // The coordinator rejects a commit from outside while the group has members.
        Some(ErrorCode::UnknownMember) => Err(ErrorCode::GroupNotEmpty.into()),
        Some(code) => Err(code.into()),
    }
}

pub(super) fn audit_text<'a>(verb: &str, group: &str, topics: impl Iterator<Item = &'a String>) -> String {
    let topics: BTreeSet<&str> = topics.map(String::as_str).collect();
    format!("{verb} offsets of group {group} for {}", Vec::from_iter(topics).join(", "))
}

fn each_partition((topic, indexes): &(String, Vec<i32>)) -> impl Iterator<Item = (String, i32)> {
    indexes.iter().map(|index| (topic.clone(), *index))
}

fn exists(caller: Caller<'_>, topic: &str, partition: i32) -> bool {
    u32::try_from(partition)
        .is_ok_and(|index| caller.gateway.cluster.view.read(|state| state.partition_of(topic, index).is_some()))
}

/// Replaces each passed check with the coordinator's next outcome.
fn merge(checked: Vec<Result<(), ErrorCode>>, outcomes: Vec<Result<(), ErrorCode>>) -> Vec<Result<(), ErrorCode>> {
    let mut outcomes = outcomes.into_iter();
    checked
        .into_iter()
        .map(|checked| checked.and_then(|()| outcomes.next().unwrap_or(Err(ErrorCode::Internal))))
        .collect()
}
