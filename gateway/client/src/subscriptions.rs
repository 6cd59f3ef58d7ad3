//! Managing subscriptions. A gateway of an older version returns `UnknownOpcode`.

use std::time::Duration;

use esker_types::opcode::client as op;
use esker_types::{ErrorCode, Offset};
use esker_wire::message;
use esker_wire::native::{
    AlterSubscription, CreateSubscription, CreatedSubscription, GetSubscriptionStatus, KeyValue, ListSubscriptions,
    ListedSubscriptions, ResetSubscription, SkippedRecords, SubscriptionInfo, SubscriptionName, SubscriptionPartition,
    SubscriptionRecords, SubscriptionStatus,
};

use crate::admin::Admin;
use crate::call::Call;
use crate::error::Error;
use crate::lag::{OffsetChange, ResetError, ResetPlan};
use crate::reader::Start;

/// The gateway asks the leaders of all partitions, and waits for those that are loading.
const SLOW_TRY: Duration = Duration::from_secs(15);
pub(crate) const POLL: Duration = Duration::from_millis(100);

/// The sum of a subscription's partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backlog {
    /// Unacknowledged records, including those in flight.
    pub records: u64,
    pub in_flight: u64,
    /// Of the partition that has the most.
    pub consumers: u32,
    /// Age of the oldest unacknowledged record; 0 if there is none.
    pub oldest_age_ms: u64,
}

impl Backlog {
    /// None if a partition is unavailable.
    pub fn of(partitions: &[SubscriptionPartition]) -> Option<Self> {
        partitions.iter().try_fold(Self::default(), |sum, p| {
            p.is_available().then_some(Self {
                records: sum.records.saturating_add(p.backlog),
                in_flight: sum.in_flight.saturating_add(p.in_flight),
                consumers: sum.consumers.max(p.consumers),
                oldest_age_ms: sum.oldest_age_ms.max(p.oldest_age_ms),
            })
        })
    }
}

fn pairs(configs: &[(&str, &str)]) -> Vec<KeyValue> {
    configs.iter().map(|(key, value)| KeyValue::new(*key, *value)).collect()
}

impl Admin {
    /// Creates a subscription, and sets these configs of the group `name`. Returns false and changes nothing if it exists, which
    /// can also be the result of a retry. `from` cannot be an offset.
    ///
    /// # Errors
    /// `InvalidConfig` if a subscription of this name on another topic has other values, or a filter that `configs` lacks.
    pub async fn create_subscription(
        &self,
        topic: &str,
        name: &str,
        from: Start,
        configs: &[(&str, &str)],
    ) -> Result<bool, Error> {
        let request = message!(CreateSubscription {
            topic: topic.to_owned(),
            name: name.to_owned(),
            settings: pairs(configs),
            start: Some(from.position()),
        });
        let call = Call::new("create subscription", op::CALL_CREATE_SUBSCRIPTION, &request).with_try(SLOW_TRY);
        let created: CreatedSubscription = self.any(call).await?;
        self.client.cluster.seen(created.revision);
        Ok(!created.existed)
    }

    /// The subscriptions and share groups of one topic or of all, in order of topics and names, without their configs.
    pub async fn list_subscriptions(&self, topic: Option<&str>) -> Result<Vec<SubscriptionInfo>, Error> {
        let mut all: Vec<SubscriptionInfo> = Vec::new();
        loop {
            let after = all.last().map(|last| SubscriptionName::new(&last.topic, &last.name));
            let request = message!(ListSubscriptions { topic: topic.unwrap_or_default().to_owned(), after: after });
            let page: ListedSubscriptions =
                self.any(Call::new("list subscriptions", op::CALL_LIST_SUBSCRIPTIONS, &request)).await?;
            let is_last = !page.more || page.subscriptions.is_empty();
            all.extend(page.subscriptions);
            if is_last {
                return Ok(all);
            }
        }
    }

    /// Returns a subscription with its effective configs.
    pub async fn describe_subscription(&self, topic: &str, name: &str) -> Result<SubscriptionInfo, Error> {
        let request = SubscriptionName::new(topic, name);
        self.any(Call::new("describe subscription", op::CALL_DESCRIBE_SUBSCRIPTION, &request)).await
    }

    /// Returns the backlog of each partition, and why no record is delivered now.
    pub async fn subscription_status(&self, topic: &str, name: &str) -> Result<Vec<SubscriptionPartition>, Error> {
        let mut request = message!(GetSubscriptionStatus { topic: topic.to_owned(), name: name.to_owned() });
        let mut partitions = Vec::new();
        loop {
            let call = Call::new("subscription status", op::CALL_SUBSCRIPTION_STATUS, &request).with_try(SLOW_TRY);
            let page: SubscriptionStatus = self.any(call).await?;
            let is_last = !page.more || page.partitions.is_empty();
            partitions.extend(page.partitions);
            request.skip = partitions.len() as u32;
            if is_last {
                return Ok(partitions);
            }
        }
    }

    /// Fails if a partition is unavailable.
    pub(crate) async fn available_status(&self, topic: &str, name: &str) -> Result<Vec<SubscriptionPartition>, Error> {
        let partitions = self.subscription_status(topic, name).await?;
        let Some(failed) = partitions.iter().find(|status| !status.is_available()) else { return Ok(partitions) };
        let reason = format!("{topic}/{} is unavailable: {}", failed.partition, failed.detail);
        Err(Error::Interrupted { what: "subscription status", reason, may_have_applied: false })
    }

    /// Computes a reset of a subscription or share group, and changes nothing. Without `partitions` it covers all. An
    /// offset outside the log is replaced by the nearest one inside.
    pub async fn plan_subscription_reset(
        &self,
        topic: &str,
        name: &str,
        to: Start,
        partitions: &[u32],
    ) -> Result<ResetPlan, ResetError> {
        self.check_resettable(topic, name).await?;
        let mut statuses = self.subscription_status(topic, name).await?;
        let all: Vec<u32> = statuses.iter().map(|status| status.partition).collect();
        let selected = if partitions.is_empty() { &all[..] } else { partitions };
        let selected: Vec<String> = selected.iter().map(|partition| format!("{topic}/{partition}")).collect();
        statuses.retain(SubscriptionPartition::is_available);
        let starts =
            statuses.iter().map(|status| ((topic, status.partition.cast_signed()), status.start_offset)).collect();
        self.plan_moves(name, to, &selected, starts).await
    }

    /// Atomically applies a plan: records before the new offsets count as acknowledged, and all others are delivered again.
    /// Native consumers can stay connected. A share group must have no members.
    pub async fn apply_subscription_reset(
        &self,
        topic: &str,
        name: &str,
        moves: &[OffsetChange],
    ) -> Result<(), ResetError> {
        if let Some(other) = moves.iter().find(|change| change.topic != topic || change.partition < 0) {
            return Err(ResetError::NoPartition(other.topic.clone(), other.partition));
        }
        if self.check_resettable(topic, name).await? {
            return Ok(self.apply_offset_reset(name, moves).await?);
        }
        let starts = moves.iter().map(|change| (change.partition.cast_unsigned(), change.to)).collect();
        let request = message!(ResetSubscription { topic: topic.to_owned(), name: name.to_owned(), starts: starts });
        let call = Call::new("reset subscription", op::CALL_RESET_SUBSCRIPTION, &request).with_try(SLOW_TRY);
        // Not retried after an unknown outcome: consumers would receive records a second time.
        Ok(self.change(call.telling()).await.map(drop)?)
    }

    /// Returns whether it is a share group.
    async fn check_resettable(&self, topic: &str, name: &str) -> Result<bool, ResetError> {
        match self.describe_subscription(topic, name).await?.kind.as_str() {
            "timers" => return Err(ResetError::Timers),
            "share" => {}
            _ => return Ok(false),
        }
        let described = match self.describe_group(name).await {
            // A restored cluster has the subscriptions of a share group, but not the group.
            Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => return Ok(true),
            described => described?,
        };
        match (described.group.is_some_and(|info| info.kind == "share"), described.members.len()) {
            (true, 0) => Ok(true),
            (true, members) => Err(ResetError::HasMembers { group: name.to_owned(), members }),
            (false, _) => Err(ResetError::IdTaken(name.to_owned())),
        }
    }

    /// Waits until all records that the topic has now are acknowledged or dead-lettered. It has no timeout.
    pub async fn wait_until_acked(&self, topic: &str, name: &str) -> Result<(), Error> {
        let mut ends: Vec<Option<Offset>> = Vec::new();
        loop {
            let partitions = self.subscription_status(topic, name).await?;
            ends.resize(partitions.len(), None);
            let mut is_done = true;
            for (end, partition) in ends.iter_mut().zip(&partitions) {
                is_done &=
                    partition.is_available() && partition.start_offset >= *end.get_or_insert(partition.end_offset);
            }
            if is_done {
                return Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Atomically changes the configs of the group `name`. They apply to its subscriptions on all topics.
    pub async fn alter_subscription(
        &self,
        topic: &str,
        name: &str,
        set: &[(&str, &str)],
        reset: &[&str],
    ) -> Result<(), Error> {
        self.alter_group_of(topic, name, set, reset, false).await
    }

    /// Like [`Admin::alter_subscription`], but returns `InvalidConfig` instead of changing the filter or the dead-letter configs of
    /// a subscription on another topic.
    pub async fn alter_subscription_checked(
        &self,
        topic: &str,
        name: &str,
        set: &[(&str, &str)],
        reset: &[&str],
    ) -> Result<(), Error> {
        self.alter_group_of(topic, name, set, reset, true).await
    }

    async fn alter_group_of(
        &self,
        topic: &str,
        name: &str,
        set: &[(&str, &str)],
        reset: &[&str],
        protect_others: bool,
    ) -> Result<(), Error> {
        let request = message!(AlterSubscription {
            protect_others: protect_others,
            topic: topic.to_owned(),
            name: name.to_owned(),
            set: pairs(set),
            reset: reset.iter().map(|key| (*key).to_owned()).collect(),
        });
        self.change(Call::new("alter subscription", op::CALL_ALTER_SUBSCRIPTION, &request)).await.map(drop)
    }

    /// Acknowledges one record without processing it. Returns false if it was already acknowledged.
    pub async fn skip_record(&self, topic: &str, name: &str, partition: u32, offset: Offset) -> Result<bool, Error> {
        let request = records(topic, name, partition, vec![offset]);
        let call = Call::new("skip record", op::CALL_SKIP_RECORDS, &request).with_try(SLOW_TRY);
        Ok(self.any::<SkippedRecords>(call).await?.records > 0)
    }

    /// Deletes a subscription and its acknowledgements. The group's configs stay.
    pub async fn delete_subscription(&self, topic: &str, name: &str) -> Result<(), Error> {
        let call = Call::new("delete subscription", op::CALL_DELETE_SUBSCRIPTION, &SubscriptionName::new(topic, name));
        self.change(call.telling()).await.map(drop)
    }
}

pub(crate) fn records(topic: &str, name: &str, partition: u32, offsets: Vec<Offset>) -> SubscriptionRecords {
    message!(SubscriptionRecords {
        topic: topic.to_owned(),
        name: name.to_owned(),
        partition: partition,
        offsets: offsets
    })
}
