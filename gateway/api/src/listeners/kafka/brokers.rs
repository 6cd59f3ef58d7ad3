//! Gateways as Kafka's brokers.

use std::collections::BTreeSet;
use std::sync::Arc;

use esker_gateway_data::cluster::addresses;
use esker_gateway_data::config::{KAFKA, host_and_port};
use esker_kafka::code;
use esker_metadata_core::{GatewayRecord, PartitionRecord, State, TopicSettings, feature};
use esker_types::GatewayId;
use esker_types::ids::ID_INCARNATION_SHIFT;

use super::near::readers;
use super::session::Session;

/// Bits of a broker id that count gateways; the incarnation of the metadata stands above them, as in all ids.
const COUNT_BITS: u32 = 23;

/// Kafka's id of a gateway: from 1, below 2^31, the same as long as the gateway's name is.
pub fn broker_id(gateway: GatewayId) -> i32 {
    let incarnation = (gateway.0 >> ID_INCARNATION_SHIFT) as i32 & 0xff;
    incarnation << COUNT_BITS | (gateway.0 & ((1 << COUNT_BITS) - 1)) as i32
}

/// A gateway that takes Kafka clients now.
pub struct Broker {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    /// It can be a follower, and is not draining.
    pub follows: bool,
}

/// All that live and have the client's listener, by id.
pub fn brokers(session: &Session, state: &State) -> Vec<Broker> {
    state.gateways().filter_map(|gateway| broker(session, state, gateway)).collect()
}

/// The brokers of a Metadata response. If no gateway has a session, this one lists itself: after an empty list, librdkafka forgets
/// all brokers and may never reconnect.
pub fn advertised(session: &Session, state: &State) -> Vec<Broker> {
    let mut brokers = brokers(session, state);
    if brokers.is_empty() {
        brokers.extend(state.gateway_by_name(&session.gateway().config.node_name).and_then(|own| known(session, own)));
    }
    brokers
}

/// Those among all that have one of these ids: where clients go on that were at the wrong one.
pub fn named(session: &Session, ids: &BTreeSet<i32>) -> Vec<Broker> {
    if ids.is_empty() {
        return Vec::new();
    }
    session
        .gateway()
        .cluster
        .view
        .read(|state| brokers(session, state))
        .into_iter()
        .filter(|broker| ids.contains(&broker.id))
        .collect()
}

/// None: it does not live, or has no such listener.
pub fn broker(session: &Session, state: &State, gateway: &Arc<GatewayRecord>) -> Option<Broker> {
    gateway.session.filter(|session| state.session(*session).is_some())?;
    known(session, gateway)
}

/// One that may be down, where it was last for those who come in like this client. None: it was not.
pub fn known(session: &Session, gateway: &GatewayRecord) -> Option<Broker> {
    let name = session.door.listener.name.as_str();
    let address = match name {
        KAFKA => addresses(&gateway.addresses.kafka).into_iter().next()?,
        name => gateway.addresses.listeners.iter().find(|listener| listener.name == name)?.address.clone(),
    };
    let (host, port) = host_and_port(&address)?;
    let rack = Some(gateway.zone.clone()).filter(|zone| !zone.is_empty());
    let follows = gateway.version >= feature::ZONE_TRAFFIC && !gateway.draining;
    Some(Broker { id: broker_id(gateway.id), host, port: port.into(), rack, follows })
}

/// The broker that clients send changes of topics to. Any would do; all gateways must name the same.
pub fn controller(brokers: &[Broker]) -> i32 {
    brokers.first().map_or(-1, |broker| broker.id)
}

/// Who serves a partition, as Kafka shows it.
pub struct Placement {
    pub error_code: i16,
    /// -1 = nobody at the moment.
    pub leader: i32,
    pub epoch: i32,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
}

/// The leader is the owner. Records are on bookies, which Kafka has no word for: as replicas are shown as many gateways as
/// there are copies, or more if more serve consumers, the owner first, and all in sync unless the segment that is written has fewer copies than it
/// should.
pub fn placement(state: &State, brokers: &[Broker], record: &PartitionRecord, settings: &TopicSettings) -> Placement {
    let copies = settings.quorum.write;
    let owner = record.owner.as_ref().filter(|_| state.has_live_owner(record)).map(|owner| broker_id(owner.gateway));
    let leader = owner.filter(|id| brokers.iter().any(|broker| broker.id == *id)).unwrap_or(-1);
    let error_code = match (leader, owner) {
        (-1, None) => code::LEADER_NOT_AVAILABLE,
        // It is served, where this client can't go.
        (-1, Some(_)) => code::LISTENER_NOT_FOUND,
        _ => code::NONE,
    };
    // Java's consumer ignores a redirect to a broker that is not a replica.
    let mut replicas: Vec<i32> = readers(state, brokers, record, settings).iter().map(|broker| broker.id).collect();
    for broker in brokers {
        if replicas.len() < usize::from(copies) && !replicas.contains(&broker.id) {
            replicas.push(broker.id);
        }
    }
    let degraded = record.open.as_ref().is_some_and(|open| open.quorum.write < copies);
    let in_sync = match (leader, degraded) {
        (-1, _) => Vec::new(),
        (leader, true) => vec![leader],
        _ => replicas.clone(),
    };
    Placement { error_code, leader, epoch: i32::try_from(record.epoch.0).unwrap_or(i32::MAX), replicas, in_sync }
}

#[cfg(test)]
mod tests {
    use esker_types::ids::first_id;

    use super::*;

    #[test]
    fn broker_ids_start_at_one_fit_and_differ_between_incarnations() {
        assert_eq!(broker_id(GatewayId(first_id(0))), 1);
        assert_eq!(broker_id(GatewayId(first_id(1) + 4)), (1 << 23) + 5);
        assert!(broker_id(GatewayId(first_id(255))) > 0);
    }
}
