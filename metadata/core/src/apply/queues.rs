//! Subscriptions, and the state topic that follows their data topic.

use std::sync::Arc;

use esker_types::{ErrorCode, TopicId};

use super::Tx;
use super::ownership::next_epoch;
use crate::feature;
use crate::queues::{
    CreateSubscription, DeleteSubscription, Follows, ResetSubscription, STARTS_MAX, STATE_TOPIC_PREFIX,
    SUBSCRIPTION_NAME_MAX, SUBSCRIPTIONS_MAX, SubscriptionKind, SubscriptionRecord, TIMERS,
};
use crate::records::{CleanupPolicy, Owner, PartitionRecord, TopicRecord, TopicSettings};
use crate::reply::{CommandResult, Reject, Reply};
use crate::settings::forwarding::FORWARD_TO;
use crate::settings::invalid;

/// The state of one subscription is a record below 4 MiB, and shares its batch with up to 1 MiB of others.
const STATE_BATCH_BYTES: u32 = (8 << 20) - 4096;
/// Closed segments below the last snapshot are deleted, so this bounds the space of a state partition.
const STATE_SEGMENT_BYTES: u64 = 32 << 20;
/// Timer topics that a record may pass through.
const FORWARD_HOPS_MAX: usize = 8;

impl Tx<'_> {
    pub(super) fn create_subscription(&mut self, c: &CreateSubscription) -> CommandResult {
        self.since(feature::QUEUES, "subscriptions need")?;
        let topic = self.topic(c.topic)?;
        if c.name.is_empty() || c.name.len() > SUBSCRIPTION_NAME_MAX {
            let reason = format!("a subscription needs a name of 1 to {SUBSCRIPTION_NAME_MAX} bytes");
            return Err(Reject::new(ErrorCode::InvalidGroupId, reason));
        }
        check_not_timers(&c.name)?;
        if topic.internal || c.kind == SubscriptionKind::Timers {
            let reason = format!("cannot create this subscription on topic {:?}: it is internal", topic.name);
            return Err(Reject::new(ErrorCode::InvalidRequest, reason));
        }
        if let Some(old) = self.state.subscription(topic.id, &c.name) {
            let kind = if old.kind == SubscriptionKind::Share { "share group" } else { "native subscription" };
            let reason = format!("{:?} is already a {kind} of topic {:?}: use another name", c.name, topic.name);
            return (old.kind == c.kind)
                .then_some(Reply::DONE)
                .ok_or_else(|| Reject::new(ErrorCode::InconsistentGroupProtocol, reason));
        }
        if c.starts.len() > topic.partitions.len() || c.starts.iter().any(|offset| *offset < 0) {
            return Err(Reject::new(ErrorCode::InvalidRequest, "each partition needs one start offset of at least 0"));
        }
        let starts = &c.starts[..c.starts.iter().rposition(|offset| *offset > 0).map_or(0, |last| last + 1)];
        if self.state.subscriptions(topic.id).len() >= SUBSCRIPTIONS_MAX {
            let reason =
                format!("topic {:?} has the limit of {SUBSCRIPTIONS_MAX} subscriptions: delete one", topic.name);
            return Err(Reject::new(ErrorCode::PolicyViolation, reason));
        }
        self.check_starts(&topic, &c.name, starts.len())?;
        self.add_subscription(&topic, CreateSubscription { starts: starts.to_vec(), ..c.clone() })?;
        Ok(Reply::DONE)
    }

    pub(super) fn delete_subscription(&mut self, c: &DeleteSubscription) -> CommandResult {
        self.since(feature::QUEUES, "subscriptions need")?;
        let topic = self.topic(c.topic)?;
        if c.name == TIMERS {
            self.since(feature::CHECKED_DELETION, "deleting timers needs")?;
            if topic.settings.forwarding().is_some() {
                let reason = format!("cannot delete the timers of topic {:?}: remove {FORWARD_TO} first", topic.name);
                return Err(Reject::new(ErrorCode::InvalidRequest, reason));
            }
        }
        let Some((state_topic, mut follows)) = self.follower(c.topic) else { return Ok(Reply::DONE) };
        let Ok(at) = follows.position(&c.name) else { return Ok(Reply::DONE) };
        follows.subscriptions.remove(at);
        match follows.subscriptions.is_empty() {
            true => self.remove_topic(&state_topic),
            false => self.put(Arc::new(TopicRecord { follows: Some(follows), ..state_topic })),
        }
        Ok(Reply::DONE)
    }

    pub(super) fn reset_subscription(&mut self, c: &ResetSubscription) -> CommandResult {
        self.since(feature::QUEUES, "subscriptions need")?;
        let topic = self.topic(c.topic)?;
        check_not_timers(&c.name)?;
        let unknown =
            || Reject::new(ErrorCode::UnknownGroup, format!("topic {:?} has no subscription {:?}", topic.name, c.name));
        let (state_topic, mut follows) = self.follower(c.topic).ok_or_else(unknown)?;
        let at = follows.position(&c.name).map_err(|_| unknown())?;
        let generation = follows.generation_after(self.cluster().incarnation);
        let subscription = Arc::make_mut(&mut follows.subscriptions[at]);
        for start in &c.starts {
            let index = start.index as usize;
            if index >= topic.partitions.len() {
                let reason = format!("topic {:?} has no partition {index}", topic.name);
                return Err(Reject::new(ErrorCode::UnknownPartition, reason));
            }
            if start.offset < 0 {
                return Err(Reject::new(ErrorCode::InvalidRequest, format!("offset {} is negative", start.offset)));
            }
            subscription.starts.resize(subscription.starts.len().max(index + 1), 0);
            subscription.resets.resize(subscription.resets.len().max(index + 1), 0);
            (subscription.starts[index], subscription.resets[index]) = (start.offset, generation);
        }
        self.check_starts(&topic, &c.name, subscription.starts.len())?;
        follows.next_generation = generation + 1;
        self.put(Arc::new(TopicRecord { follows: Some(follows), ..state_topic }));
        Ok(Reply::DONE)
    }

    /// Checks the configs of a timer topic against the other topics.
    pub(super) fn check_timers(&self, name: &str, internal: bool, settings: &TopicSettings) -> Result<(), Reject> {
        let Some(forwarding) = settings.forwarding() else { return Ok(()) };
        if internal || settings.cleanup_policy.0.is_some_and(CleanupPolicy::compacts) {
            return Err(invalid(format!("{FORWARD_TO} cannot be set on a compacted or internal topic")));
        }
        let mut next = forwarding.to;
        for _ in 0..FORWARD_HOPS_MAX {
            if next == name {
                break;
            }
            match self.state.topic_by_name(&next).and_then(|topic| topic.settings.forwarding()) {
                Some(forwarding) => next = forwarding.to,
                None => return Ok(()),
            }
        }
        Err(invalid(format!(
            "{FORWARD_TO} would forward the records of {name:?} in a loop, or through more than {FORWARD_HOPS_MAX} topics"
        )))
    }

    /// Brings the state topic in line with a data topic that was just created, altered or grown. The timers' state stays when
    /// `esker.forward.to` is removed: otherwise setting it again would forward every record a second time.
    pub(super) fn follow_topic(&mut self, topic: &TopicRecord) -> Result<(), Reject> {
        if topic.settings.forwarding().is_some() && self.state.subscription(topic.id, TIMERS).is_none() {
            let (name, kind) = (TIMERS.to_owned(), SubscriptionKind::Timers);
            let timers = CreateSubscription { topic: topic.id, name, kind, owner: String::new(), starts: Vec::new() };
            self.add_subscription(topic, timers)?;
        }
        let Some(mut state_topic) = self.state.state_topic(topic.id).map(|row| TopicRecord::clone(row)) else {
            return Ok(());
        };
        let (has, needs) = (state_topic.partitions.len() as u32, topic.partitions.len() as u32);
        if has < needs {
            state_topic.partitions.extend(self.make_partitions(state_topic.id, has, needs)?);
        } else if state_topic.settings.quorum == topic.settings.quorum {
            return Ok(());
        }
        state_topic.settings.quorum = topic.settings.quorum;
        self.put(Arc::new(state_topic));
        Ok(())
    }

    /// The state partition of `data`, moved to the owner of `data`. None: there is none, or it is there already.
    pub(super) fn following(&self, data: &PartitionRecord, owner: &Owner) -> Result<Option<PartitionRecord>, Reject> {
        let Some(state) = self.state.state_partition(data).filter(|state| state.owner.as_ref() != Some(owner)) else {
            return Ok(None);
        };
        let epoch = next_epoch(state)?;
        Ok(Some(PartitionRecord { epoch, owner: Some(owner.clone()), ..PartitionRecord::clone(state) }))
    }

    /// A state partition can be given only to the leader of its data partition.
    pub(super) fn check_follows(&self, partition: &PartitionRecord, owner: &Owner) -> Result<(), Reject> {
        match self.state.data_partition(partition).filter(|data| data.owner.as_ref() != Some(owner)) {
            Some(data) => {
                Err(Reject::precondition(format!("partition {} moves only with partition {}", partition.id, data.id)))
            }
            None => Ok(()),
        }
    }

    fn add_subscription(&mut self, topic: &TopicRecord, c: CreateSubscription) -> Result<(), Reject> {
        let (state_topic, mut follows) = match self.follower(topic.id) {
            Some(found) => found,
            None => {
                (self.new_state_topic(topic)?, Follows { topic: topic.id, subscriptions: vec![], next_generation: 0 })
            }
        };
        let generation = follows.generation_after(self.cluster().incarnation);
        follows.next_generation = generation + 1;
        let CreateSubscription { name, kind, owner, starts, .. } = c;
        let (Ok(at) | Err(at)) = follows.position(&name);
        let created = self.state.wall();
        let record = SubscriptionRecord { name, kind, generation, owner, created, starts, resets: Vec::new() };
        follows.subscriptions.insert(at, Arc::new(record));
        self.put(Arc::new(TopicRecord { follows: Some(follows), ..state_topic }));
        Ok(())
    }

    fn new_state_topic(&mut self, topic: &TopicRecord) -> Result<TopicRecord, Reject> {
        // The id of its first partition is never given out again, so neither is this id.
        let unique = [&topic.id.0[..], &self.cluster().next_partition.to_le_bytes()].concat();
        let id = TopicId::from_random(xxhash_rust::xxh3::xxh3_128(&unique).to_le_bytes());
        let settings = TopicSettings {
            max_message_bytes: Some(STATE_BATCH_BYTES),
            segment_bytes: Some(STATE_SEGMENT_BYTES),
            ..TopicSettings::new(topic.settings.quorum)
        };
        let partitions = self.make_partitions(id, 0, topic.partitions.len() as u32)?;
        let name = format!("{STATE_TOPIC_PREFIX}{}", topic.id);
        Ok(TopicRecord { id, name, partitions, settings, internal: true, trashed: None, follows: None, mirror: None })
    }

    /// A copy of the state topic, with its list of subscriptions taken out.
    fn follower(&self, topic: TopicId) -> Option<(TopicRecord, Follows)> {
        let mut state_topic = TopicRecord::clone(self.state.state_topic(topic)?);
        let follows = state_topic.follows.take()?;
        Some((state_topic, follows))
    }

    fn check_starts(&self, topic: &TopicRecord, name: &str, starts: usize) -> Result<(), Reject> {
        let others = self.state.subscriptions(topic.id).iter().filter(|other| other.name != name);
        if others.map(|other| other.starts.len()).sum::<usize>() + starts <= STARTS_MAX {
            return Ok(());
        }
        let reason = format!(
            "the subscriptions of topic {:?} would have more than {STARTS_MAX} start offsets (one per partition): delete one",
            topic.name
        );
        Err(Reject::new(ErrorCode::PolicyViolation, reason))
    }
}

fn check_not_timers(name: &str) -> Result<(), Reject> {
    match name == TIMERS {
        true => Err(Reject::new(ErrorCode::InvalidGroupId, format!("the name {TIMERS} is reserved for timer topics"))),
        false => Ok(()),
    }
}
