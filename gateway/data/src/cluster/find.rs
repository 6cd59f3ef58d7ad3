//! From what a client names to what is here of it, or to where it is.

use std::sync::Arc;
use std::time::Duration;

use esker_metadata_core::{PartitionRecord, State};
use esker_types::error::{ErrorInfo, OwnerHint};
use esker_types::{ErrorCode, GatewayId, PartitionId, TopicId};
use esker_wire::native::PartitionName;
use tokio::time::Instant;

use super::Cluster;
use crate::storage::partition::{Handle, News};

/// How long an answer that may come from an old copy of the metadata is held back.
const LAG_WAIT: Duration = Duration::from_secs(1);
const LAG_LOOK: Duration = Duration::from_millis(20);

impl Cluster {
    /// Finds the partition that a client names, if it may do what it wants with a topic of that name. Our copy of the metadata
    /// may lag behind what the client has just done, so an unknown name is waited for, for a moment.
    pub async fn resolve(
        &self,
        name: Option<&PartitionName>,
        may: impl FnOnce(&str) -> bool,
    ) -> Result<Arc<PartitionRecord>, ErrorInfo> {
        let name = name.ok_or_else(|| ErrorInfo::new(ErrorCode::InvalidRequest, "the request names no partition"))?;
        // Whether a topic exists is nobody's business who may not touch it, nor how long it takes to find that out.
        if !may(&name.topic) {
            return Err(ErrorInfo::new(ErrorCode::NotAuthorized, format!("not allowed on topic {:?}", name.topic)));
        }
        self.soon(|| self.view.read(|state| find(state, name))).await
    }

    /// The partition's handle, if it is here; otherwise where it is. Waits for a moment while it is nowhere.
    pub async fn owned(&self, partition: PartitionId) -> Result<Arc<Handle>, ErrorInfo> {
        self.soon(|| match self.handles.get(partition).filter(|handle| !handle.news().gone) {
            Some(handle) => Ok(handle),
            None if self.is_ours(partition) => {
                let message = format!("partition {partition} has just been assigned to this gateway");
                Err(ErrorInfo::new(ErrorCode::Recovering, message))
            }
            None => Err(self.not_owner(partition, ErrorCode::NotOwner)),
        })
        .await
    }

    /// Waits until the partition's owner has recovered it: before, nobody knows what may be read.
    pub async fn recovered(&self, handle: &Handle, patience: Duration) -> Result<News, ErrorInfo> {
        let mut news = handle.follow();
        let settled = tokio::time::timeout(patience, news.wait_for(|news| news.gone || news.is_ready())).await;
        match settled.map(|news| news.map(|news| *news)) {
            Ok(Ok(news)) if news.is_ready() => Ok(news),
            Ok(_) => Err(self.not_owner(handle.id, ErrorCode::NotOwner)),
            Err(_) => Err(ErrorInfo::new(ErrorCode::Recovering, format!("partition {} is being recovered", handle.id))),
        }
    }

    /// Asks again whenever our copy of the metadata moves, as long as the answer is one that news may change.
    async fn soon<T>(&self, look: impl Fn() -> Result<T, ErrorInfo>) -> Result<T, ErrorInfo> {
        let until = Instant::now() + LAG_WAIT;
        loop {
            let revision = self.view.revision();
            match look() {
                Err(error) if may_be_lag(&error) => {
                    let pause = self.view.changed(revision);
                    // The shard makes a handle a little after the view has moved: look again without news too.
                    let moved = tokio::time::timeout(LAG_LOOK, pause).await;
                    if moved.is_err() && Instant::now() >= until {
                        return Err(error);
                    }
                    if Instant::now() >= until {
                        return look();
                    }
                }
                settled => return settled,
            }
        }
    }

    /// Who owns a partition and lives.
    pub fn owner_of(&self, partition: PartitionId) -> Option<GatewayId> {
        self.view.read(|state| {
            let record = state.partition(partition).filter(|record| state.has_live_owner(record))?;
            record.owner.as_ref().map(|owner| owner.gateway)
        })
    }

    /// An error that says where the partition is, as far as we know.
    pub fn not_owner(&self, partition: PartitionId, code: ErrorCode) -> ErrorInfo {
        let hint = self.view.read(|state| owner_hint(state, partition));
        let message = match hint.gateway {
            0 => format!("partition {partition} currently has no leader"),
            gateway => format!("partition {partition} is led by gateway {gateway}"),
        };
        ErrorInfo { owner: Some(hint), retry_after_ms: 0, ..ErrorInfo::new(code, message) }
    }
}

fn may_be_lag(error: &ErrorInfo) -> bool {
    match error.error_code() {
        Some(
            ErrorCode::UnknownTopic | ErrorCode::UnknownPartition | ErrorCode::UnknownTopicId | ErrorCode::Recovering,
        ) => true,
        Some(ErrorCode::NotOwner) => error.owner.as_ref().is_none_or(|owner| owner.gateway == 0),
        _ => false,
    }
}

fn find(state: &State, name: &PartitionName) -> Result<Arc<PartitionRecord>, ErrorInfo> {
    let topic = state.topic_by_name(&name.topic).ok_or_else(|| unknown_topic(&name.topic))?;
    if !name.topic_id.is_empty() && TopicId::from_slice(&name.topic_id) != Some(topic.id) {
        let message = format!("topic {:?} was deleted and recreated: its id is {} now", name.topic, topic.id);
        return Err(ErrorInfo::new(ErrorCode::UnknownTopicId, message));
    }
    let id = usize::try_from(name.partition).ok().and_then(|index| topic.partitions.get(index));
    let record = id.and_then(|id| state.partition(*id)).ok_or_else(|| {
        let message = format!(
            "topic {:?} has partitions 0 to {}, not {}",
            name.topic,
            topic.partitions.len() - 1,
            name.partition
        );
        ErrorInfo::new(ErrorCode::UnknownPartition, message)
    })?;
    Ok(record.clone())
}

pub fn unknown_topic(name: &str) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::UnknownTopic, format!("there is no topic {name:?}; create it with `esker topic create`"))
}

/// Who owns a partition, with the addresses of its door.
pub fn owner_hint(state: &State, partition: PartitionId) -> OwnerHint {
    let Some(record) = state.partition(partition) else { return OwnerHint::default() };
    let live = record.owner.as_ref().filter(|_| state.has_live_owner(record));
    let gateway = live.and_then(|owner| state.gateway(owner.gateway));
    OwnerHint {
        epoch: record.epoch.0,
        gateway: gateway.map_or(0, |gateway| gateway.id.0),
        addresses: gateway.map(|gateway| addresses(&gateway.addresses.quic)).unwrap_or_default(),
    }
}

/// Metadata holds the addresses of a door in one text, in order of preference.
pub fn addresses(joined: &str) -> Vec<String> {
    joined.split(',').filter(|address| !address.is_empty()).map(str::to_owned).collect()
}
