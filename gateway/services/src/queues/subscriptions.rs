//! Managing subscriptions, from any gateway. The caller authorizes and audits.

use std::sync::Arc;

use esker_gateway_data::cluster::unknown_topic;
use esker_gateway_data::security::auth::Principal;
use esker_metadata_core::group_settings::queues::OffsetReset;
use esker_metadata_core::queues::{
    CreateSubscription, DeleteSubscription, PartitionStart, ResetSubscription, SubscriptionKind, SubscriptionRecord,
};
use esker_metadata_core::{State, TopicRecord, feature};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Offset, PartitionId, TopicId};

use super::consumer::unexpected;
use super::peers::{Action, Item, ItemResult, Offsets};
use super::{Queues, Requeued, Start, Status, forwarder, plan};
use crate::coordinators::groups::catch_up;

/// Offsets in one [`Queues::requeue`].
const REQUEUE_MAX: usize = 10_000;

impl Queues {
    /// Creates a subscription unless it exists. At return its start offsets are committed. True: it did not exist.
    pub async fn create(
        &self,
        topic: &str,
        name: &str,
        kind: SubscriptionKind,
        start: Start,
        by: &Principal,
    ) -> Result<bool, ErrorInfo> {
        let (cluster, topic) = (&self.shared.gateway.cluster, self.topic(topic).await?);
        if let Some(old) = cluster.view.read(|state| state.subscription(topic.id, name).cloned()) {
            return if old.kind == kind { Ok(false) } else { Err(other_kind(&topic.name, &old)) };
        }
        // Checked here too, because older gateways cannot resolve a start.
        self.look_up(|state| state.cluster().filter(|row| row.version >= feature::QUEUES).map(drop)).await.ok_or_else(
            || {
                let message =
                    "subscriptions need a newer format: upgrade every node, then run `esker cluster finalize`";
                ErrorInfo::new(ErrorCode::NewerVersion, message)
            },
        )?;
        let starts = match start {
            Start::Earliest => Vec::new(),
            _ => self.resolve(topic.partitions.iter().map(|id| (*id, start)).collect()).await?,
        };
        let (name, owner) = (name.to_owned(), forwarder(by).to_string());
        cluster.propose_one(CreateSubscription { topic: topic.id, name, kind, owner, starts }.into()).await?;
        Ok(true)
    }

    /// The start that `share.auto.offset.reset` of the group gives now.
    pub fn start_of_group(&self, group: &str) -> Start {
        let gateway = &self.shared.gateway;
        match gateway.cluster.view.read(|state| state.group(group).map(|group| group.settings.offset_reset())) {
            Some(OffsetReset::Earliest) => Start::Earliest,
            Some(OffsetReset::ByDuration(ms)) => Start::Time(gateway.clock.wall_ms().saturating_sub(ms).max(0)),
            Some(OffsetReset::Latest) | None => Start::Latest,
        }
    }

    pub async fn delete(&self, topic: &str, name: &str) -> Result<(), ErrorInfo> {
        let command = DeleteSubscription { topic: self.subscribed(topic, name).await?.id, name: name.to_owned() };
        self.shared.gateway.cluster.propose_one(command.into()).await.map(drop)
    }

    /// Discards the subscription's state and leases in these partitions, by index, and starts it again.
    pub async fn reset(&self, topic: &str, name: &str, starts: &[(u32, Start)]) -> Result<(), ErrorInfo> {
        let topic = self.subscribed(topic, name).await?;
        let wanted: Result<Vec<_>, ErrorInfo> =
            starts.iter().map(|(index, start)| Ok((partition(&topic, *index)?, *start))).collect();
        let offsets = self.resolve(wanted?).await?;
        let starts = starts.iter().zip(offsets).map(|((index, _), offset)| PartitionStart { index: *index, offset });
        let command = ResetSubscription { topic: topic.id, name: name.to_owned(), starts: starts.collect() };
        self.shared.gateway.cluster.propose_one(command.into()).await.map(drop)
    }

    /// By partition index. The name [`TIMERS`](esker_metadata_core::queues::TIMERS) gives the status of a timer topic.
    pub async fn status(&self, topic: &str, name: &str) -> Result<Vec<Result<Status, ErrorInfo>>, ErrorInfo> {
        let topic = self.subscribed(topic, name).await?;
        let items = topic.partitions.iter().map(|id| Item::new(*id, Action::Status(()))).collect();
        let results = self.ask_leaders(name, items).await;
        Ok(results.into_iter().map(|result| result?.status.ok_or_else(unexpected)).collect())
    }

    /// Acks one record as an operator. False: it was acked already.
    pub async fn skip(&self, topic: &str, name: &str, partition: u32, offset: Offset) -> Result<bool, ErrorInfo> {
        Ok(self.ask_one(topic, name, partition, Action::Skip(offset)).await?.skipped)
    }

    /// Makes acked records unacked again. That is committed at return.
    pub async fn requeue(
        &self,
        topic: &str,
        name: &str,
        partition: u32,
        offsets: Vec<Offset>,
    ) -> Result<Requeued, ErrorInfo> {
        if offsets.len() > REQUEUE_MAX {
            let message = format!("cannot requeue more than {REQUEUE_MAX} records in one request");
            return Err(ErrorInfo::new(ErrorCode::InvalidRequest, message));
        }
        let result = self.ask_one(topic, name, partition, Action::Requeue(Offsets { offsets })).await?;
        Ok(Requeued { missing: result.missing, deferred: result.deferred })
    }

    /// None: there is no such subscription, or it drops its dead letters.
    pub fn dead_letter_topic(&self, topic: &str, name: &str) -> Option<String> {
        self.shared.gateway.cluster.view.read(|state| {
            let kind = state.subscription(state.topic_by_name(topic)?.id, name)?.kind;
            let settings = plan::settings(topic, kind, state.group(name).map(Arc::as_ref));
            settings.dead_letter_topic.as_deref().map(str::to_owned)
        })
    }

    /// Fails unless the subscription exists.
    pub(super) async fn subscription(&self, topic: TopicId, name: &str) -> Result<(), ErrorInfo> {
        let found = self.look_up(|state| state.subscription(topic, name).map(drop)).await;
        let view = &self.shared.gateway.cluster.view;
        found.ok_or_else(|| view.read(|state| unknown(state.topic(topic).map_or("", |topic| &topic.name), name)))
    }

    /// The topic, if it has this subscription. The view then shows every change that was committed before.
    async fn subscribed(&self, topic: &str, name: &str) -> Result<Arc<TopicRecord>, ErrorInfo> {
        catch_up(&self.shared.gateway).await;
        self.shared.gateway.cluster.view.read(|state| {
            let record = state.topic_by_name(topic).ok_or_else(|| unknown_topic(topic))?;
            state.subscription(record.id, name).map(|_| record.clone()).ok_or_else(|| unknown(topic, name))
        })
    }

    async fn topic(&self, name: &str) -> Result<Arc<TopicRecord>, ErrorInfo> {
        self.look_up(|state| state.topic_by_name(name).cloned()).await.ok_or_else(|| unknown_topic(name))
    }

    /// Another gateway may have just created what is missing here.
    async fn look_up<T>(&self, find: impl Fn(&State) -> Option<T>) -> Option<T> {
        let gateway = &self.shared.gateway;
        if let Some(found) = gateway.cluster.view.read(&find) {
            return Some(found);
        }
        catch_up(gateway).await;
        gateway.cluster.view.read(&find)
    }

    async fn resolve(&self, starts: Vec<(PartitionId, Start)>) -> Result<Vec<Offset>, ErrorInfo> {
        let item = |(partition, start)| {
            let action = match start {
                Start::Earliest => Action::Clamp(0),
                Start::Latest => Action::Clamp(Offset::MAX),
                Start::Offset(offset) => Action::Clamp(offset),
                Start::Time(time) => Action::Locate(time),
            };
            Item::new(partition, action)
        };
        let items: Vec<Item> = starts.into_iter().map(item).collect();
        self.ask_leaders("", items).await.into_iter().map(|result| Ok(result?.offset)).collect()
    }

    async fn ask_one(&self, topic: &str, name: &str, index: u32, action: Action) -> Result<ItemResult, ErrorInfo> {
        let topic = self.subscribed(topic, name).await?;
        let item = Item::new(partition(&topic, index)?, action);
        self.ask_leaders(name, vec![item]).await.pop().ok_or_else(unexpected)?
    }
}

fn partition(topic: &TopicRecord, index: u32) -> Result<PartitionId, ErrorInfo> {
    topic.partitions.get(index as usize).copied().ok_or_else(|| {
        let message = format!("topic {:?} has partitions 0 to {}, not {index}", topic.name, topic.partitions.len() - 1);
        ErrorInfo::new(ErrorCode::UnknownPartition, message)
    })
}

pub fn unknown(topic: &str, name: &str) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::UnknownGroup, format!("topic {topic:?} has no subscription {name:?}"))
}

pub fn other_kind(topic: &str, record: &SubscriptionRecord) -> ErrorInfo {
    let kind = match record.kind {
        SubscriptionKind::Native => "a native subscription",
        SubscriptionKind::Share => "a share group",
        SubscriptionKind::Timers => "reserved for the timers",
    };
    let message = format!("{:?} is {kind} of topic {topic:?}: use another name", record.name);
    ErrorInfo::new(ErrorCode::InconsistentGroupProtocol, message)
}
