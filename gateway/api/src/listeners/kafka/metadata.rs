//! Metadata and DescribeTopicPartitions, from our copy of the cluster's metadata.

use std::collections::BTreeSet;
use std::time::Duration;

use esker_gateway_data::security::auth::Resource;
use esker_kafka::{Uuid, code, describe_topic_partitions, metadata};
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{State, TopicRecord, is_reserved};
use esker_types::{ErrorCode, TopicId};
use tokio::time::Instant;

use super::brokers::{self, Broker, Placement, brokers, placement};
use super::session::{Call, Session};
use crate::admin::placement::{LOOK_WAIT, placed};
use crate::admin::topics::{self, NewTopic, Options};
use crate::admin::{Mutations, OverQuota};

/// Topics that one request may bring into being.
const AUTO_CREATED_MAX: usize = 100;
/// Partitions in one page of DescribeTopicPartitions, as in Kafka.
const PAGE_MAX: usize = 2_000;

pub async fn answer(session: &Session, call: &Call, request: metadata::Request) -> metadata::Response {
    let include_operations = request.include_topic_authorized_operations;
    let everything = match &request.topics {
        None => true,
        Some(topics) => topics.is_empty() && call.version == 0,
    };
    // Each once, however often it was named: an answer is never larger than the cluster.
    let asked = request.topics.unwrap_or_default();
    // A topic id decides, whatever the name beside it: the Java client sends an empty one, librdkafka none.
    let (by_name, by_id): (Vec<_>, Vec<_>) = asked.into_iter().partition(|topic| topic.topic_id.is_nil());
    let names: BTreeSet<String> = by_name.into_iter().filter_map(|t| t.name.filter(|name| !name.is_empty())).collect();
    let ids: BTreeSet<Uuid> = by_id.into_iter().map(|topic| topic.topic_id).collect();
    let may_not_create = match request.allow_auto_topic_creation && !names.is_empty() {
        true => auto_create(session, call, &names).await,
        false => BTreeSet::new(),
    };
    let found = |state: &State| {
        let by_name = names.iter().filter_map(|name| state.topic_by_name(name).map(|topic| topic.id));
        by_name.chain(ids.iter().map(|id| TopicId(id.0))).collect::<Vec<_>>()
    };
    let view = &session.gateway().cluster.view;
    placed(view, &view.read(found), Instant::now() + LOOK_WAIT).await;
    let cluster_authorized_operations = match request.include_cluster_authorized_operations {
        true => session.cluster_operations(),
        false => i32::MIN,
    };
    session.gateway().cluster.view.read(|state| {
        let brokers = brokers::advertised(session, state);
        let show = |topic: &TopicRecord| {
            let (operation, resource) = (Operation::Describe, Resource::Topic(&topic.name));
            let allowed =
                if everything { session.may(operation, resource) } else { session.allows(operation, resource) };
            allowed.then(|| describe(session, state, &brokers, topic, include_operations))
        };
        let topics = match everything {
            true => state.topics().filter_map(|topic| show(topic)).collect(),
            false => {
                let by_name = names.iter().map(|name| match state.topic_by_name(name) {
                    Some(topic) => show(topic).unwrap_or_else(|| refused(name, code::TOPIC_AUTHORIZATION_FAILED)),
                    None if may_not_create.contains(name)
                        || !session.allows(Operation::Describe, Resource::Topic(name)) =>
                    {
                        refused(name, code::TOPIC_AUTHORIZATION_FAILED)
                    }
                    None if !is_legal(name) => refused(name, code::INVALID_TOPIC),
                    None => refused(name, code::UNKNOWN_TOPIC_OR_PARTITION),
                });
                let by_id = ids.iter().map(|id| {
                    let unknown = metadata::Topic {
                        error_code: code::UNKNOWN_TOPIC_ID,
                        // Null is for versions that may have it; ids come in those alone.
                        name: None.or_else(|| (call.version < 12).then(String::new)),
                        topic_id: *id,
                        ..Default::default()
                    };
                    match state.live_topic(TopicId(id.0)) {
                        Some(topic) => show(topic)
                            .unwrap_or(metadata::Topic { error_code: code::TOPIC_AUTHORIZATION_FAILED, ..unknown }),
                        None => unknown,
                    }
                });
                by_name.chain(by_id).collect()
            }
        };
        let mut topics: Vec<metadata::Topic> = topics;
        if call.version < 6 {
            let unknown = |p: &&mut metadata::Partition| p.error_code == code::LISTENER_NOT_FOUND;
            let partitions = topics.iter_mut().flat_map(|topic| topic.partitions.iter_mut());
            partitions.filter(unknown).for_each(|p| p.error_code = code::LEADER_NOT_AVAILABLE);
        }
        metadata::Response {
            throttle_time_ms: 0,
            cluster_id: state.cluster().map(|cluster| cluster.id.to_string()),
            controller_id: brokers::controller(&brokers),
            brokers: brokers
                .into_iter()
                .map(|b| metadata::Broker { node_id: b.id, host: b.host, port: b.port, rack: b.rack })
                .collect(),
            topics,
            cluster_authorized_operations,
            error_code: code::NONE,
        }
    })
}

fn refused(name: &str, error_code: i16) -> metadata::Topic {
    metadata::Topic { error_code, name: Some(name.to_owned()), ..Default::default() }
}

fn is_legal(name: &str) -> bool {
    let legal = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
    !name.is_empty() && name.len() <= 249 && name != "." && name != ".." && name.bytes().all(legal)
}

fn describe(
    session: &Session,
    state: &State,
    brokers: &[Broker],
    topic: &TopicRecord,
    include_operations: bool,
) -> metadata::Topic {
    let partitions = state.placed(topic).zip(0i32..).map(|(record, index)| {
        let Placement { error_code, leader, epoch, replicas, in_sync } =
            placement(state, brokers, record, &topic.settings);
        metadata::Partition {
            error_code,
            partition_index: index,
            leader_id: leader,
            leader_epoch: epoch,
            replica_nodes: replicas,
            isr_nodes: in_sync,
            offline_replicas: Vec::new(),
        }
    });
    let partitions: Vec<metadata::Partition> = partitions.collect();
    metadata::Topic {
        // Every client knows it as something that passes soon, and none asks for a partition then.
        error_code: if partitions.is_empty() { code::LEADER_NOT_AVAILABLE } else { code::NONE },
        name: Some(topic.name.clone()),
        topic_id: Uuid(topic.id.0),
        is_internal: topic.internal,
        partitions,
        topic_authorized_operations: match include_operations {
            true => session.topic_operations(&topic.name),
            false => i32::MIN,
        },
    }
}

/// If the cluster says so (`auto.create.topics.enable`). What fails shows as an unknown topic, and the client asks again.
/// Returns the topics that the client may describe but not create.
async fn auto_create(session: &Session, call: &Call, names: &BTreeSet<String>) -> BTreeSet<String> {
    let gateway = session.gateway();
    let mut missing: Vec<String> = gateway.cluster.view.read(|state| {
        let on = state.cluster().is_some_and(|cluster| cluster.auto_create_topics);
        let new = names.iter().filter(|name| on && state.topic_by_name(name).is_none() && is_legal(name));
        new.filter(|name| !is_reserved(name)).take(AUTO_CREATED_MAX).cloned().collect()
    });
    missing.retain(|name| session.may(Operation::Describe, Resource::Topic(name)));
    let new = missing.iter().map(|name| Ok(NewTopic { name: name.clone(), ..NewTopic::default() })).collect();
    let mutations = Mutations::new(&call.client_id, OverQuota::Reject);
    let mut options = Options { validate_only: false, leader_wait: Duration::ZERO, mutations };
    let outcomes = topics::create(session.caller(), new, &mut options).await;
    let mut denied = BTreeSet::new();
    for (name, error) in missing.into_iter().zip(outcomes).filter_map(|(name, outcome)| Some((name, outcome.err()?))) {
        tracing::debug!(topic = name, reason = error.message, "the topic was not created on first use");
        if error.error_code() == Some(ErrorCode::NotAuthorized) {
            denied.insert(name);
        }
    }
    denied
}

/// A page of partitions, topics in the order of names.
pub async fn partitions(
    session: &Session,
    request: describe_topic_partitions::Request,
) -> describe_topic_partitions::Response {
    use describe_topic_partitions::{Cursor, Partition, Response, Topic};
    let limit = usize::try_from(request.response_partition_limit).unwrap_or(0).clamp(1, PAGE_MAX);
    let from = request.cursor.unwrap_or_default();
    let names: BTreeSet<String> = request.topics.into_iter().map(|topic| topic.name).collect();
    let view = &session.gateway().cluster.view;
    let found = |state: &State| {
        let topics = names.iter().filter_map(|name| state.topic_by_name(name));
        topics.map(|topic| topic.id).collect::<Vec<_>>()
    };
    placed(view, &view.read(found), Instant::now() + LOOK_WAIT).await;
    view.read(|state| {
        let brokers = brokers(session, state);
        let names: Vec<&str> = match names.is_empty() {
            // Who asks for everything hears nothing of what is not for them.
            true => {
                let names = state.topics().map(|topic| topic.name.as_str());
                names.filter(|topic| session.may(Operation::Describe, Resource::Topic(topic))).collect()
            }
            false => names.iter().map(String::as_str).collect(),
        };
        let (mut topics, mut room, mut next_cursor) = (Vec::new(), limit, None);
        for name in names.into_iter().filter(|name| *name >= from.topic_name.as_str()) {
            if room == 0 {
                next_cursor = Some(Cursor { topic_name: name.to_owned(), partition_index: 0 });
                break;
            }
            let refused = |error_code| Topic { error_code, name: Some(name.to_owned()), ..Default::default() };
            if !session.allows(Operation::Describe, Resource::Topic(name)) {
                topics.push(refused(code::TOPIC_AUTHORIZATION_FAILED));
                continue;
            }
            let Some(record) = state.topic_by_name(name) else {
                topics.push(refused(code::UNKNOWN_TOPIC_OR_PARTITION));
                continue;
            };
            let mut topic = describe(session, state, &brokers, record, true);
            if topic.error_code != code::NONE {
                // What Kafka says of a topic that a broker has not heard of yet, and admin clients are prepared for.
                topics.push(refused(code::UNKNOWN_TOPIC_OR_PARTITION));
                continue;
            }
            let first = if name == from.topic_name { from.partition_index } else { 0 };
            topic.partitions.retain(|partition| partition.partition_index >= first);
            if topic.partitions.len() > room {
                let partition_index = topic.partitions[room].partition_index;
                next_cursor = Some(Cursor { topic_name: name.to_owned(), partition_index });
                topic.partitions.truncate(room);
            }
            room -= topic.partitions.len();
            let partitions = topic.partitions.into_iter().map(|p| Partition {
                error_code: p.error_code,
                partition_index: p.partition_index,
                leader_id: p.leader_id,
                leader_epoch: p.leader_epoch,
                replica_nodes: p.replica_nodes,
                isr_nodes: p.isr_nodes,
                eligible_leader_replicas: Some(Vec::new()),
                last_known_elr: Some(Vec::new()),
                offline_replicas: Vec::new(),
            });
            topics.push(Topic {
                error_code: code::NONE,
                name: topic.name,
                topic_id: topic.topic_id,
                is_internal: topic.is_internal,
                partitions: partitions.collect(),
                topic_authorized_operations: topic.topic_authorized_operations,
            });
            if next_cursor.is_some() {
                break;
            }
        }
        Response { throttle_time_ms: 0, topics, next_cursor }
    })
}
