//! Listing, undeleting and purging deleted topics. The ACLs of a deleted topic are those of its former name.

use std::sync::Arc;

use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{State, TopicRecord, trash};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, TopicId};
use esker_wire::native::{DeletedTopic, DeletedTopics, Done, ListDeletedTopics, PurgeTopic, UndeleteTopic};

use super::{Caller, Mutations, OverQuota};

/// Topics in one response.
const PAGE: usize = 1_000;

/// Lists the topics that the caller may describe or delete.
pub async fn list(caller: Caller<'_>, request: ListDeletedTopics) -> Result<DeletedTopics, ErrorInfo> {
    caller.groups.catch_up().await;
    let all: Vec<Arc<TopicRecord>> = caller
        .gateway
        .cluster
        .view
        .read(|state| state.trashed_topics().filter(|topic| topic.id.0[..] > request.after[..]).cloned().collect());
    let may_delete_any = caller.may(Operation::Delete, Resource::Cluster);
    let visible =
        all.iter().filter(|topic| may_delete_any || caller.may(Operation::Describe, Resource::Topic(&topic.name)));
    let row = |topic: &Arc<TopicRecord>| {
        let (trashed, partitions) = (topic.trashed.as_ref()?, topic.partitions.len() as u32);
        let until = caller.gateway.cluster.view.read(|state| state.purge_time(trashed));
        Some(DeletedTopic::new(topic.name.clone(), topic.id.0.to_vec(), partitions, trashed.at.0..until.0))
    };
    let topics: Vec<DeletedTopic> = visible.filter_map(row).take(PAGE).collect();
    let more = topics.len() == PAGE;
    Ok(DeletedTopics::new(topics, more))
}

/// Requires Delete on the old name and Create on the new one, each on the topic or the cluster. A different name also requires
/// Read on the old one, because it exposes the records to other ACLs.
pub async fn undelete(caller: Caller<'_>, request: UndeleteTopic, client_id: &str) -> Result<Done, ErrorInfo> {
    let name = if request.new_name.is_empty() { &request.name } else { &request.new_name };
    demand(caller, Operation::Delete, &request.name)?;
    demand(caller, Operation::Create, name)?;
    if *name != request.name {
        caller.demand(Operation::Read, Resource::Topic(&request.name))?;
    }
    let id = topic_id(&request.topic_id)?;
    caller.groups.catch_up().await;
    let view = &caller.gateway.cluster.view;
    // A retry after a lost response.
    if id.is_some() && view.read(|state| state.topic_by_name(name).map(|topic| topic.id)) == id {
        return Ok(Done { revision: view.revision() });
    }
    let topic = view.read(|state| matching(state, &request.name, id)).pop().ok_or_else(|| unknown(&request.name))?;
    Mutations::new(client_id, OverQuota::Wait).charge(caller, topic.partitions.len()).await?;
    let (revision, _) = caller.propose(trash::UndeleteTopic { topic: topic.id, name: name.clone() }).await?;
    Ok(Done { revision })
}

/// Requires Delete on the topic or the cluster.
pub async fn purge(caller: Caller<'_>, request: PurgeTopic) -> Result<Done, ErrorInfo> {
    demand(caller, Operation::Delete, &request.name)?;
    let id = topic_id(&request.topic_id)?;
    caller.groups.catch_up().await;
    let view = &caller.gateway.cluster.view;
    if id.is_some_and(|id| view.read(|state| state.topic_was_deleted(id))) {
        return Ok(Done { revision: view.revision() });
    }
    let found = view.read(|state| matching(state, &request.name, id));
    if found.len() > 1 {
        let message = format!("{} deleted topics are named {:?}: choose one with --id", found.len(), request.name);
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, message));
    }
    let command = found.first().and_then(|topic| topic.purge()).ok_or_else(|| unknown(&request.name))?;
    let (revision, _) =
        caller.propose(trash::PurgeTopic { principal: caller.principal.name.to_string(), ..command }).await?;
    Ok(Done { revision })
}

fn demand(caller: Caller<'_>, operation: Operation, topic: &str) -> Result<(), ErrorInfo> {
    match caller.may(operation, Resource::Cluster) {
        true => Ok(()),
        false => caller.demand(operation, Resource::Topic(topic)),
    }
}

/// In order of deletion.
fn matching(state: &State, name: &str, id: Option<TopicId>) -> Vec<Arc<TopicRecord>> {
    let named = state.trashed_topics().filter(|topic| topic.name == name && id.is_none_or(|id| id == topic.id));
    let mut found: Vec<Arc<TopicRecord>> = named.cloned().collect();
    found.sort_by_key(|topic| topic.trashed.as_ref().map(|trashed| (trashed.at, trashed.revision)));
    found
}

/// None: the client sent no id.
pub fn topic_id(bytes: &[u8]) -> Result<Option<TopicId>, ErrorInfo> {
    match TopicId::from_slice(bytes) {
        None if !bytes.is_empty() => Err(ErrorInfo::new(ErrorCode::InvalidRequest, "a topic id has 16 bytes")),
        id => Ok(id),
    }
}

/// Not `UnknownTopic`, which clients retry.
fn unknown(name: &str) -> ErrorInfo {
    let message = format!("no deleted topic {name:?} is in its grace period: see `esker topic list --deleted`");
    ErrorInfo::new(ErrorCode::InvalidRequest, message)
}
