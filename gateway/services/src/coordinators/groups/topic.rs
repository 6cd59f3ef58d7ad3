//! The internal topic that holds the state of groups.

use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::groups::{Subscriber, Times, Topics};
use esker_gateway_data::gateway::Gateway;
use esker_metadata_client::View;
use esker_metadata_core::group_settings::queues::{SHARE_HEARTBEAT_INTERVAL, SHARE_SESSION_TIMEOUT};
use esker_metadata_core::queues::SubscriptionKind;
use esker_metadata_core::rights::{Caller, Operation, ResourceKind};
use esker_metadata_core::{Answer, GroupSettings, PartitionQuery, Query, State, TopicRecord, feature};
use esker_types::{PartitionId, TopicId};
use esker_wire::native::GROUP_TOPIC;

use crate::coordinators::internal_topic::InternalTopic;

/// A group of the classic protocol is one record; see `group-bytes-max`.
pub const TOPIC: InternalTopic =
    InternalTopic { name: GROUP_TOPIC, what: "consumer groups", batch_bytes_max: (8 << 20) - 4096 };

/// How long an answer waits for metadata, which may have no leader at the moment.
const CATCH_UP: Duration = Duration::from_secs(1);

/// Brings our copy of the metadata to where the quorum is now: who deleted a topic and made it anew, at whichever gateway, is
/// told nothing of the one before. A quorum that does not answer changes no topics either; then the copy is good as it is.
pub async fn catch_up(gateway: &Gateway) {
    // No partition has this id: all that is wanted is the revision.
    let query = Query::Partition(PartitionQuery { partition: PartitionId(0) });
    let caught_up = async {
        if let Ok(Answer::Partition(answer)) = gateway.cluster.store.read(query).await {
            gateway.cluster.view.reached(answer.revision).await;
        }
    };
    let _ = tokio::time::timeout(CATCH_UP, caught_up).await;
}

/// Whether the share group has a subscription to the topic.
pub fn is_shared(state: &State, group: &str, topic: TopicId) -> bool {
    state.subscription(topic, group).is_some_and(|subscription| subscription.kind == SubscriptionKind::Share)
}

/// All such topics, deleted ones in their grace period included.
pub fn shared_topics<'a>(state: &'a State, group: &'a str) -> impl Iterator<Item = &'a Arc<TopicRecord>> {
    state.subscribed_topics(group).filter(move |topic| is_shared(state, group, topic.id))
}

/// Topics as our copy of the metadata has them.
pub struct ViewTopics(pub View);

impl Topics for ViewTopics {
    fn topic(&self, name: &str) -> Option<(TopicId, u32)> {
        let count = |topic: &[PartitionId]| u32::try_from(topic.len()).unwrap_or(u32::MAX);
        self.0.read(|state| state.topic_by_name(name).map(|topic| (topic.id, count(&topic.partitions))))
    }

    fn name(&self, id: TopicId) -> Option<String> {
        self.0.read(|state| state.live_topic(id).map(|topic| topic.name.clone()))
    }

    fn partition(&self, topic: &str, index: i32) -> Option<PartitionId> {
        let index = usize::try_from(index).ok()?;
        self.0.read(|state| state.topic_by_name(topic)?.partitions.get(index).copied())
    }

    /// Ids are given out in order, also by a cluster that was rebuilt from a backup: what it does not know of those before is
    /// lost.
    fn is_gone(&self, partition: PartitionId) -> bool {
        self.0.read(|state| {
            let given_out = state.cluster().is_some_and(|cluster| partition.0 < cluster.next_partition);
            given_out && state.partition(partition).is_none()
        })
    }

    fn is_hidden(&self, topic: &str, partition: PartitionId) -> bool {
        self.0.read(|state| state.is_hidden(topic, partition))
    }

    fn is_trashed(&self, partition: PartitionId) -> bool {
        self.0.read(|state| {
            let topic = state.partition(partition).and_then(|record| state.topic(record.topic));
            topic.is_some_and(|topic| topic.trashed.is_some())
        })
    }

    fn first_written(&self, partition: PartitionId) -> Option<i64> {
        self.0.read(|state| {
            let record = state.partition(partition)?;
            let first = match state.chain(partition).next() {
                Some(closed) => Some((closed.base_offset, closed.opened)),
                None => record.open.as_ref().map(|open| (open.base_offset, open.opened)),
            };
            first.filter(|(base_offset, _)| *base_offset == 0).map(|(_, opened)| opened.0)
        })
    }

    fn each(&self, f: &mut dyn FnMut(&str, TopicId, u32)) {
        let all: Vec<(String, TopicId, usize)> = self.0.read(|state| {
            let shown = state.topics().filter(|topic| !topic.internal);
            shown.map(|topic| (topic.name.clone(), topic.id, topic.partitions.len())).collect()
        });
        all.iter().for_each(|(name, id, count)| f(name, *id, u32::try_from(*count).unwrap_or(u32::MAX)));
    }

    fn may_describe(&self, subscriber: &Subscriber, topic: &str) -> bool {
        let Subscriber::Principal { name, host } = subscriber else { return true };
        self.0.read(|state| {
            state.allows(Caller::new(&[name.as_str()], *host), Operation::Describe, ResourceKind::Topic, topic)
        })
    }

    fn acls_hash(&self) -> u64 {
        self.0.read(State::rights_hash)
    }

    fn revision(&self) -> u64 {
        self.0.revision()
    }

    fn stores_assignment_epochs(&self) -> bool {
        self.0.read(|state| state.supports(feature::ASSIGNMENT_EPOCHS))
    }

    fn protocols_mix(&self) -> bool {
        self.0.read(|state| state.supports(feature::MIXED_GROUPS))
    }

    fn share_times(&self, group: &str) -> Times {
        let own = self.0.read(|state| state.group(group).cloned());
        let none = GroupSettings::NONE;
        let settings = own.as_ref().map_or(&none, |group| &group.settings);
        let duration = |name| Some(Duration::from_millis(settings.queue_number(SubscriptionKind::Share, name).into()));
        Times {
            session_timeout: duration(SHARE_SESSION_TIMEOUT),
            heartbeat_interval: duration(SHARE_HEARTBEAT_INTERVAL),
        }
    }

    fn shares(&self, group: &str, topic: Option<TopicId>) -> bool {
        self.0.read(|state| match topic {
            Some(topic) => is_shared(state, group, topic),
            None => shared_topics(state, group).next().is_some(),
        })
    }

    fn times(&self, group: &str) -> Times {
        let duration = |ms: Option<u32>| ms.map(|ms| Duration::from_millis(ms.into()));
        self.0.read(|state| {
            let Some(group) = state.group(group) else { return Times::default() };
            Times {
                session_timeout: duration(group.settings.consumer_session_timeout_ms),
                heartbeat_interval: duration(group.settings.consumer_heartbeat_interval_ms),
            }
        })
    }
}
