//! Starts, reconfigures and removes machines as the metadata and this gateway's partitions change.

use std::collections::BTreeSet;
use std::time::Duration;

use esker_metadata_client::NewsEvent;
use esker_metadata_core::{Change, Delta, State};
use esker_net::BoxFuture;
use esker_types::{PartitionId, TopicId};
use tokio::time::MissedTickBehavior;

use super::Queues;

const METRICS_INTERVAL: Duration = Duration::from_secs(1);

impl Queues {
    /// Runs a machine for each local partition that has subscriptions or timers, until cancelled.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move { _ = self.shared.cancel.run_until_cancelled(self.follow()).await })
    }

    async fn follow(&self) {
        let view = &self.shared.gateway.cluster.view;
        let (mut metadata, mut handles) = (view.news(), self.shared.gateway.storage.handles.changes());
        let mut ticks = tokio::time::interval(METRICS_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The `cluster.version` at the last full update. None: changes were missed since.
        let mut known = None;
        loop {
            let version = view.read(|state| state.cluster().map(|cluster| cluster.version));
            if known.replace(version) != Some(version) {
                (metadata, handles) = (view.news(), handles.resubscribe());
                self.update_all();
            }
            // Cancel-safe: all three are.
            tokio::select! {
                Some(event) = metadata.next() => match event {
                    NewsEvent::Delta(delta) => self.update_plans(&delta),
                    NewsEvent::Reset => known = None,
                },
                changed = handles.recv() => match changed {
                    Ok(id) => self.update_partition(id),
                    Err(_) => known = None,
                },
                _ = ticks.tick() => {
                    self.shared.metrics.read_ahead_bytes.set(self.shared.read_ahead.used() as i64);
                }
            }
        }
    }

    fn update_all(&self) {
        let mut local = self.shared.local.lock();
        local.partitions.retain(|_, hosted| !hosted.is_gone());
        self.shared.gateway.cluster.view.read(|state| {
            local.plans.retain(|id, plan| state.topic(*id).is_some() && plan.receiver_count() > 0);
            for topic in state.state_topics() {
                local.refresh(state, topic);
                (0..topic.partitions.len()).for_each(|index| _ = self.host(&mut local, state, topic, index));
            }
        });
    }

    fn update_plans(&self, delta: &Delta) {
        let mut local = self.shared.local.lock();
        self.shared.gateway.cluster.view.read(|state| {
            for id in changed_topics(state, delta) {
                match state.state_topic(id).or_else(|| state.topic(id)) {
                    Some(topic) => local.refresh(state, topic),
                    None => _ = local.plans.remove(&id),
                }
            }
        });
    }

    /// `id` is a data or a state partition.
    fn update_partition(&self, id: PartitionId) {
        let mut local = self.shared.local.lock();
        self.shared.gateway.cluster.view.read(|state| {
            let data = state.partition(state.placed_with(id))?;
            let topic = state.state_topic(data.topic)?;
            local.refresh(state, topic);
            self.host(&mut local, state, topic, data.index as usize)
        });
    }
}

/// The data and state topics whose plan the delta can have changed.
fn changed_topics(state: &State, delta: &Delta) -> BTreeSet<TopicId> {
    let mut topics = BTreeSet::new();
    for change in &delta.changes {
        match change {
            Change::Topic(row) => _ = topics.insert(row.id),
            Change::TopicGone(key) => _ = topics.insert(key.id),
            Change::Partition(row) if row.mirror.is_some() => _ = topics.insert(row.topic),
            Change::Group(row) => topics.extend(state.subscribed_topics(&row.name).map(|topic| topic.id)),
            Change::GroupGone(key) => topics.extend(state.subscribed_topics(&key.name).map(|topic| topic.id)),
            _ => {}
        }
    }
    topics
}
