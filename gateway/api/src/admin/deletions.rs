//! The record of a topic's deletions.

use std::sync::Arc;

use esker_gateway_data::cluster::unknown_topic;
use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::deletion::{self, Cause};
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{PartitionRecord, State, TopicRecord};
use esker_types::error::ErrorInfo;
use esker_types::{AllRules, WallMs};
use esker_wire::native::{AcknowledgeDeletions, Deletion, Deletions, Done, ListDeletions};

use super::Caller;
use super::configs::may_describe_topic;

/// A page ends after the partition with which it reaches this number of entries.
const PAGE: usize = 500;

/// Requires Describe on the topic.
pub async fn list(caller: Caller<'_>, request: ListDeletions) -> Result<Deletions, ErrorInfo> {
    caller.demand(Operation::Describe, Resource::Topic(&request.topic))?;
    caller.groups.catch_up().await;
    let cluster = &caller.gateway.cluster;
    let now = cluster.ages.now().metadata;
    let mut page = cluster.view.read(|state| page(state, &request, now))?;
    page.compaction_starts_ms.take_if(|_| caller.gateway.storage.bucket.is_none());
    if !may_describe_topic(caller, &request.topic) {
        for entry in &mut page.entries {
            (entry.principal, entry.retention_ms, entry.retention_bytes) = (String::new(), None, None);
        }
    }
    Ok(page)
}

/// Requires Alter on the topic.
pub async fn acknowledge(caller: Caller<'_>, request: AcknowledgeDeletions) -> Result<Done, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Topic(&request.topic))?;
    let topic = current_topic(caller, &request.topic).await?;
    let (revision, _) = caller.propose(deletion::AcknowledgeDeletions { topic: topic.id }).await?;
    Ok(Done { revision })
}

pub(super) async fn current_topic(caller: Caller<'_>, name: &str) -> Result<Arc<TopicRecord>, ErrorInfo> {
    caller.groups.catch_up().await;
    caller.gateway.cluster.view.read(|state| state.topic_by_name(name).cloned()).ok_or_else(|| unknown_topic(name))
}

fn page(state: &State, request: &ListDeletions, now: WallMs) -> Result<Deletions, ErrorInfo> {
    let mut page = Deletions::default();
    if request.from_partition == 0 {
        page.entries = deleted_topics(state, &request.topic);
    }
    let Some(topic) = state.topic_by_name(&request.topic) else {
        return if page.entries.is_empty() { Err(unknown_topic(&request.topic)) } else { Ok(page) };
    };
    page.compaction_starts_ms = state.compaction_waits_until::<AllRules>(topic, now).map(|until| until.0);
    for record in topic.partitions.iter().skip(request.from_partition as usize).filter_map(|id| state.partition(*id)) {
        page.entries.extend(of_partition(state, record));
        if page.entries.len() >= PAGE {
            page.next_partition = Some(record.index + 1);
            break;
        }
    }
    Ok(page)
}

fn of_partition(state: &State, record: &PartitionRecord) -> Vec<Deletion> {
    // Newest first: offsets that were undeleted and deleted again belong to the later entry.
    let (mut entries, mut deleted_to) = (Vec::new(), record.log_start);
    for stored in record.deletion_history().into_iter().rev() {
        let (cause, limits) = (stored.reason.cause, stored.reason.limits);
        let mut entry = entry(cause.name(), &stored.reason.principal, stored.last);
        (entry.partition, entry.from, entry.to) = (Some(record.index), stored.from, stored.to);
        (entry.first_ms, entry.unacknowledged) = (stored.first.0, stored.unacknowledged);
        (entry.retention_ms, entry.retention_bytes) = limits.map_or((None, None), |limits| (limits.ms, limits.bytes));
        let from = stored.from.max(record.kept_from());
        match cause {
            Cause::Undelete => deleted_to = deleted_to.min(stored.from),
            Cause::Compaction | Cause::Lost | Cause::Jump => {}
            _ if from >= stored.to.min(deleted_to) => {}
            _ => {
                let mark = record.trims.iter().find(|mark| mark.to > from);
                entry.undeletable_from = Some(from);
                entry.undeletable_until_ms = mark.map(|mark| state.grace_ends::<AllRules>(record, mark.at).0);
            }
        }
        entries.push(entry);
    }
    entries.reverse();
    entries
}

/// The newest deleted and purged topics of this name.
fn deleted_topics(state: &State, name: &str) -> Vec<Deletion> {
    let purged = state.deleted_partitions().filter_map(|row| {
        let purge = row.purge.as_ref().filter(|purge| purge.name == name)?;
        let mut entry = entry("topic-purged", &purge.principal, row.deleted);
        entry.detail = purge.reason.text().to_owned();
        Some(entry)
    });
    let trashed = state.trashed_topics().filter(|topic| topic.name == name).filter_map(|topic| {
        let trashed = topic.trashed.as_ref()?;
        let mut entry = entry("topic-deleted", &trashed.principal, trashed.at);
        entry.undeletable_until_ms = Some(state.purge_time(trashed).0);
        Some(entry)
    });
    let mut entries: Vec<Deletion> = purged.chain(trashed).collect();
    entries.sort_by_key(|entry| entry.last_ms);
    entries.split_off(entries.len().saturating_sub(PAGE))
}

fn entry(cause: &str, principal: &str, at: WallMs) -> Deletion {
    let mut entry = Deletion::default();
    (entry.cause, entry.principal, entry.first_ms, entry.last_ms) =
        (cause.to_owned(), principal.to_owned(), at.0, at.0);
    entry
}
