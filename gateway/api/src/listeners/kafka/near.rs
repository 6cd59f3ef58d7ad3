//! Follower fetching (KIP-392): which gateways serve a partition, and to which of them its leader redirects a consumer.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use esker_gateway_data::read::follow::{Followed, follow};
use esker_gateway_data::storage::partition::Handle;
use esker_metadata_core::{PartitionRecord, State, TopicSettings};
use esker_types::random::Rng;
use esker_types::{Epoch, PartitionId};

use super::brokers::{Broker, broker_id, brokers};
use super::session::Session;

/// The first version of Fetch with a preferred read replica.
pub const FETCH_VERSION_MIN: i16 = 11;
/// A consumer that returns sooner could not read at its follower. It stays at the leader for the rest of this time.
const REDIRECTED: Duration = Duration::from_secs(60);
/// Clients return from a follower after this time by default, and are assigned again. So are those that were assigned to the leader.
const ASSIGNED: Duration = Duration::from_secs(300);
/// Until the next search for a consumer that had no choice.
const UNASSIGNED: Duration = Duration::from_secs(5);

/// The partitions that one connection reads at their leader for now. It has at most one entry for each partition of this gateway.
#[derive(Debug, Default)]
pub struct Stays {
    until: HashMap<PartitionId, (Epoch, Instant)>,
}

impl Stays {
    fn contains(&self, partition: PartitionId, epoch: Epoch, now: Instant) -> bool {
        self.until.get(&partition).is_some_and(|(of, until)| *of == epoch && now < *until)
    }

    fn insert(&mut self, partition: PartitionId, epoch: Epoch, now: Instant, time: Duration) {
        if self.until.len() == self.until.capacity() {
            self.until.retain(|_, (_, until)| now < *until);
        }
        self.until.insert(partition, (epoch, now + time));
    }
}

/// The gateways that serve a partition, the leader first: `esker.read.gateways` in each of as many zones as it has replicas.
pub fn readers<'a>(
    state: &State,
    brokers: &'a [Broker],
    record: &PartitionRecord,
    settings: &TopicSettings,
) -> Vec<&'a Broker> {
    let id = record.owner.as_ref().filter(|_| state.has_live_owner(record)).map(|owner| broker_id(owner.gateway));
    let Some(leader) = brokers.iter().find(|broker| Some(broker.id) == id) else { return Vec::new() };
    let per_zone = usize::from(settings.read_gateways());
    let is_candidate = |broker: &&Broker| match broker.rack == leader.rack {
        true => per_zone > 1 && broker.id != leader.id,
        false => broker.rack.is_some(),
    };
    let has_replica =
        |broker: &Broker| state.newest_bookies(record.id).any(|bookie| Some(&bookie.zone) == broker.rack.as_ref());
    let mut candidates: Vec<&Broker> = brokers.iter().filter(|broker| broker.follows).filter(is_candidate).collect();
    // Rendezvous hashing: few partitions change their follower when a gateway comes or goes.
    candidates.sort_by_cached_key(|broker| (!has_replica(broker), Rng::stream(record.id.0, broker.id as u64).u64()));
    let (mut readers, mut zones) = (vec![leader], 1);
    for broker in candidates {
        match readers.iter().filter(|reader| reader.rack == broker.rack).count() {
            0 if zones < settings.quorum.write => zones += 1,
            count if (1..per_zone).contains(&count) => {}
            _ => continue,
        }
        readers.push(broker);
    }
    readers
}

/// The broker at which a consumer in the zone `rack` should read a partition that this gateway leads. None: here.
pub fn redirect(session: &Session, stays: &mut Stays, rack: &str, handle: &Handle, epoch: Epoch) -> Option<i32> {
    let gateway = session.gateway();
    if session.relay.is_some()
        || ((rack.is_empty() || rack == gateway.config.zone) && handle.rules().read_gateways <= 1)
    {
        return None;
    }
    let now = Instant::now();
    if stays.contains(handle.id, epoch, now) {
        return None;
    }
    let (leader, candidates) = gateway.cluster.view.read(|state| {
        let brokers = brokers(session, state);
        let readers = readers(state, &brokers, state.partition(handle.id)?, &state.topic(handle.topic)?.settings);
        let leader = readers.first()?;
        let zone = &readers.iter().find(|reader| reader.rack.as_deref() == Some(rack)).unwrap_or(leader).rack;
        Some((
            leader.id,
            readers.iter().filter(|reader| reader.rack == *zone).map(|reader| reader.id).collect::<Vec<_>>(),
        ))
    })?;
    let mut assigned = handle.assigned_consumers.lock();
    let turn = assigned.entry(*candidates.iter().min()?).or_default();
    *turn += 1;
    let follower = Some(candidates[*turn % candidates.len()]).filter(|chosen| *chosen != leader);
    let time = match follower {
        Some(_) => REDIRECTED,
        None if candidates.len() > 1 => ASSIGNED,
        None => UNASSIGNED,
    };
    stays.insert(handle.id, epoch, now, time);
    follower.inspect(|_| _ = gateway.telemetry.metrics.kafka_sent_near.inc())
}

/// Follows the partition if its leader or a load balancer could have sent the consumer here. Other consumers have outdated metadata.
pub fn follower(session: &Session, rack: Option<&str>, record: &PartitionRecord, epoch: i32) -> Option<Arc<Followed>> {
    let gateway = session.gateway();
    let is_spread = |state: &State| state.topic(record.topic).is_some_and(|topic| topic.settings.read_gateways() > 1);
    // If its follower becomes the leader, librdkafka can end up at the old leader with current metadata, and never leaves after an error.
    let is_current = i64::from(epoch) == i64::from(record.epoch.0);
    let is_expected = rack.is_some_and(|rack| {
        (!rack.is_empty() && (rack == gateway.config.zone || is_current)) || gateway.cluster.view.read(is_spread)
    });
    (is_expected || session.relay.is_some()).then(|| follow(&gateway.read, record))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stay_ends_with_its_time_or_its_epoch() {
        let (mut stays, now, id) = (Stays::default(), Instant::now(), PartitionId(1));
        stays.insert(id, Epoch(1), now, REDIRECTED);
        assert!(stays.contains(id, Epoch(1), now + REDIRECTED / 2));
        assert!(!stays.contains(id, Epoch(1), now + REDIRECTED) && !stays.contains(id, Epoch(2), now));
    }

    #[test]
    fn stays_that_have_ended_are_removed() {
        let (mut stays, now) = (Stays::default(), Instant::now());
        (0..10_000).for_each(|n: u32| stays.insert(PartitionId(n.into()), Epoch(1), now + REDIRECTED * n, REDIRECTED));
        assert!(stays.until.len() < 10);
    }
}
