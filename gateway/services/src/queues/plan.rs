//! What the metadata says about the queues of one topic.

use std::sync::Arc;

use esker_gateway_core::queue::{Config, Settings, SubscriptionSpec, TimerSettings};
use esker_metadata_core::mirror::{MirrorState, TimersDone};
use esker_metadata_core::queues::{Forwarder, SubscriptionKind, SubscriptionRecord, TIMERS};
use esker_metadata_core::{GroupRecord, State, TopicRecord, feature};

/// Shared by the topic's local partitions, and replaced when one of its rows changes.
pub struct Plan {
    pub topic: Arc<TopicRecord>,
    state_topic: Arc<TopicRecord>,
    /// In order of names.
    subscriptions: Vec<Subscription>,
    /// The highest generation that this view of the metadata can know.
    as_of: u64,
    cluster_version: u32,
    timers_done: Vec<Option<Arc<TimersDone>>>,
}

struct Subscription {
    record: Arc<SubscriptionRecord>,
    group: Option<Arc<GroupRecord>>,
    settings: Settings,
}

impl Plan {
    /// None: this is not a state topic.
    pub fn new(state: &State, state_topic: &Arc<TopicRecord>) -> Option<Self> {
        let (follows, topic) = (state_topic.follows.as_ref()?, state.data_topic(state_topic)?.clone());
        let subscription = |record: &Arc<SubscriptionRecord>| {
            let group = state.group(&record.name).cloned();
            Subscription {
                settings: settings(&topic.name, record.kind, group.as_deref()),
                record: record.clone(),
                group,
            }
        };
        let subscriptions = follows.subscriptions.iter().map(subscription).collect();
        let as_of = follows.generation_after(state.cluster()?.incarnation) - 1;
        let (cluster_version, timers_done) = (state.cluster()?.version, timers_done(state, &topic).collect());
        Some(Self { topic, state_topic: state_topic.clone(), subscriptions, as_of, cluster_version, timers_done })
    }

    pub fn is_current(&self, state: &State, state_topic: &Arc<TopicRecord>) -> bool {
        let has_same_group =
            |one: &Subscription| state.group(&one.record.name).map(Arc::as_ptr) == one.group.as_ref().map(Arc::as_ptr);
        Arc::ptr_eq(state_topic, &self.state_topic)
            && state.topic(self.topic.id).is_some_and(|topic| Arc::ptr_eq(topic, &self.topic))
            && self.subscriptions.iter().all(has_same_group)
            && state.cluster().is_some_and(|cluster| cluster.version == self.cluster_version)
            && timers_done(state, &self.topic).eq(self.timers_done.iter().cloned())
    }

    pub fn subscription(&self, name: &str) -> Option<&Arc<SubscriptionRecord>> {
        self.find(name).map(|found| &found.record)
    }

    /// For the machine of partition `index`. A reset reaches it as a subscription with a higher id.
    pub fn config(&self, index: u32) -> Config {
        let is_timers = |one: &&Subscription| one.record.kind == SubscriptionKind::Timers;
        let spec = |one: &Subscription| {
            let (id, start) = one.record.start(index);
            let (name, settings) = (one.record.name.as_str().into(), one.settings.clone());
            SubscriptionSpec { name, id, start, settings }
        };
        let done = self.timers_done.get(index as usize).cloned().flatten();
        Config {
            topic: self.topic.name.as_str().into(),
            partition: index as i32,
            topic_id: self.topic.id.to_string().into(),
            stores_blocked_records: self.cluster_version >= feature::CHECKED_DELETION,
            as_of: self.as_of,
            subscriptions: self.subscriptions.iter().filter(|one| !is_timers(one)).map(spec).collect(),
            timers: self.subscriptions.iter().find(is_timers).map(|_| TimerSettings { done, ..self.timers() }),
        }
    }

    /// The principal that forwards for a subscription. None as the name: for the timers.
    pub fn forwarder(&self, subscription: Option<&str>) -> Option<Forwarder> {
        let Some(name) = subscription else { return self.topic.settings.forwarding()?.by };
        let found = self.find(name)?;
        let of_group = found.group.as_ref().and_then(|group| group.settings.forwarder());
        of_group.or_else(|| Forwarder::parse(&found.record.owner))
    }

    fn find(&self, name: &str) -> Option<&Subscription> {
        let at = self.subscriptions.binary_search_by(|one| one.record.name.as_str().cmp(name)).ok()?;
        self.subscriptions.get(at)
    }

    fn timers(&self) -> TimerSettings {
        let Some(forwarding) = self.topic.settings.forwarding() else {
            return TimerSettings { paused: true, ..TimerSettings::new(&self.topic.name, "") };
        };
        TimerSettings {
            delays_ms: forwarding.delays_ms.into_iter().map(u64::from).collect(),
            paused: self.topic.mirror.as_ref().is_some_and(|mirror| mirror.state != MirrorState::Promoted),
            check_topic: forwarding.check_topic.map(Arc::from),
            ..TimerSettings::new(&self.topic.name, &forwarding.to)
        }
    }
}

/// By partition index. Empty unless this is the mirror of a timer topic.
fn timers_done(state: &State, topic: &TopicRecord) -> impl Iterator<Item = Option<Arc<TimersDone>>> {
    let is_mirrored = topic.mirror.is_some() && state.subscription(topic.id, TIMERS).is_some();
    let partitions = topic.partitions.iter().take_while(move |_| is_mirrored);
    partitions.map(|id| state.partition(*id)?.mirror.as_ref()?.timers.clone())
}

/// The defaults of the kind, overridden by the group's configs.
pub fn settings(topic: &str, kind: SubscriptionKind, group: Option<&GroupRecord>) -> Settings {
    let mut settings = if kind == SubscriptionKind::Share { Settings::share() } else { Settings::native(topic) };
    let Some(group) = group else { return settings };
    for own in group.settings.queues.iter().filter(|own| Settings::NAMES.contains(&own.name.as_str())) {
        // Only a newer release can have accepted such a value.
        if let Err(error) = settings.set(&own.name, &own.value) {
            tracing::warn!(group = group.name, %error, "a group config is ignored; upgrade this gateway");
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use esker_metadata_core::GroupSettings;
    use esker_metadata_core::group_settings::queues::DEAD_LETTER_TOPIC;

    use super::*;

    #[test]
    fn described_defaults_are_those_of_the_machine() {
        let none = GroupSettings::NONE;
        for kind in [SubscriptionKind::Native, SubscriptionKind::Share] {
            let settings = settings("t", kind, None);
            for name in Settings::NAMES.into_iter().filter(|name| *name != DEAD_LETTER_TOPIC) {
                assert!(none.queue_settings(kind).any(|setting| setting.name == name), "{name} cannot be stored");
                assert_eq!(settings.value(name).as_deref(), Some(none.queue_text(kind, name)), "{name}");
            }
        }
    }
}
