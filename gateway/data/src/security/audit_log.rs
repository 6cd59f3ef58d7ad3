//! Writes down who logged in, who was refused and who changed rights: a topic of the cluster's own, in JSON.

use std::time::Duration;

use bytes::Bytes;
use esker_metadata_core::rights::AUDIT_TOPIC;
use esker_metadata_core::{Command, CreateTopic, Setting, feature};
use esker_net::BoxFuture;
use esker_types::error::ErrorInfo;
use esker_types::moves::{NoteEvents, NotedEvents};
use esker_types::{ErrorCode, PartitionId, TopicId, opcode};
use esker_wire::batch::{BatchBuilder, Compression};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::audit::Audit;
use crate::cluster::{Cluster, Leader, LeaderApi};
use crate::ids::random;
use crate::security::audit::Noted;
use crate::write::WritePath;
use crate::write::append::{Terms, submit};

const PAUSE: Duration = Duration::from_secs(1);
const NOTE: LeaderApi = LeaderApi::new(opcode::gateway::NOTE, Duration::from_secs(10));
/// Events that could not be written yet; older ones are forgotten.
const KEPT: usize = 10_000;
/// Into one batch.
const BATCH: usize = 2_000;
/// 30 days.
const RETENTION_MS: &str = "2592000000";

/// Writes what was noted, until cancelled.
pub fn run<'a>(
    audit: &'a Audit,
    cluster: &'a Cluster,
    path: &'a WritePath,
    cancel: CancellationToken,
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let mut kept: Vec<Noted> = Vec::new();
        while cancel.run_until_cancelled(tokio::time::sleep(PAUSE)).await.is_some() {
            if cluster.view.read(|state| !state.supports(feature::AUDIT_LOG)) {
                continue;
            }
            kept.extend(audit.take(Instant::now()));
            let excess = kept.len().saturating_sub(KEPT);
            audit.forget(excess);
            kept.drain(..excess);
            while !kept.is_empty() {
                let batch = kept.len().min(BATCH);
                match cancel.run_until_cancelled(write(cluster, path, &kept[..batch])).await {
                    Some(Ok(())) => _ = kept.drain(..batch),
                    Some(Err(error)) => {
                        tracing::debug!(reason = error.message, "events are noted later");
                        break;
                    }
                    None => return,
                }
            }
        }
    })
}

async fn write(cluster: &Cluster, path: &WritePath, events: &[Noted]) -> Result<(), ErrorInfo> {
    let mut batch = BatchBuilder::new(Compression::Zstd, 256 * events.len());
    for noted in events {
        let value = serde_json::to_vec(noted).unwrap_or_default();
        batch.push(noted.at_ms, Some(noted.event.who.as_bytes()), Some(&value), &[]);
    }
    let batch = batch.build(None).bytes().clone();
    let partition = match find(cluster) {
        Some(partition) => partition,
        None => return create(cluster).await,
    };
    match cluster.leader(partition)? {
        Leader::Local => note(cluster, path, partition, batch).await,
        Leader::Remote(leader) => {
            let request = NoteEvents { partition: partition.0, batch: batch.to_vec() };
            cluster.ask_leader(leader, NOTE, &request).await.map(|_: NotedEvents| ())
        }
    }
}

fn find(cluster: &Cluster) -> Option<PartitionId> {
    cluster.view.read(|state| state.topic_by_name(AUDIT_TOPIC)?.partitions.first().copied())
}

/// The events come with the next try.
async fn create(cluster: &Cluster) -> Result<(), ErrorInfo> {
    let command = CreateTopic {
        id: TopicId::from_random(random()?),
        name: AUDIT_TOPIC.to_owned(),
        partitions: 1,
        replication: None,
        settings: vec![Setting { name: "retention.ms".to_owned(), value: Some(RETENTION_MS.to_owned()) }],
        internal: true,
        validate_only: false,
    };
    match cluster.propose_one(Command::CreateTopic(command)).await {
        Err(error) if error.error_code() != Some(ErrorCode::TopicExists) => Err(error),
        _ => Err(ErrorInfo::new(ErrorCode::Recovering, "the topic has just been created")),
    }
}

/// Writes events down, as the owner of the topic's partition.
pub async fn note(cluster: &Cluster, path: &WritePath, partition: PartitionId, batch: Bytes) -> Result<(), ErrorInfo> {
    if find(cluster) != Some(partition) {
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, "audit events are not recorded for the audit topic"));
    }
    let handle = cluster.owned(partition).await?;
    let submitted = submit(path, &handle, batch, Terms::default()).await.map_err(|refused| refused.error)?;
    match submitted.outcome.await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(refusal)) => Err(ErrorInfo::new(refusal.code, refusal.reason)),
        Err(_) => Err(cluster.not_owner(partition, ErrorCode::NotOwner)),
    }
}
