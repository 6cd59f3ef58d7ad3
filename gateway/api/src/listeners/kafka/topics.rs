//! Topics made, deleted and grown. Each item of a request has an outcome of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use esker_gateway_data::security::auth::Resource;
use esker_kafka::{Uuid, bounded, code, create_partitions, create_topics, delete_topics};
use esker_metadata_core::Setting;
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, TopicId};

use super::configs::source;
use super::errors;
use super::mutations::mutations;
use super::session::{Call, Session, message};
use crate::admin::configs::may_describe_topic;
use crate::admin::placement::MADE_WAIT;
use crate::admin::topics::{self, NewTopic, Options, TopicRef};

pub async fn create(session: &Session, call: &Call, request: create_topics::Request) -> create_topics::Response {
    let mut count: BTreeMap<String, usize> = BTreeMap::new();
    request.topics.iter().for_each(|topic| *count.entry(topic.name.clone()).or_default() += 1);
    let (mut names, mut items) = (Vec::new(), Vec::new());
    for topic in request.topics {
        // One result for each name.
        let Some((name, times)) = count.remove_entry(&topic.name) else { continue };
        names.push(bounded(name));
        items.push(if times > 1 { Err(duplicate()) } else { new_topic(topic) });
    }
    let mut options = Options {
        validate_only: request.validate_only,
        leader_wait: leader_wait(request.timeout_ms),
        mutations: mutations(call, 6),
    };
    let outcomes = topics::create(session.caller(), items, &mut options).await;
    let topics = names.into_iter().zip(outcomes).map(|(name, outcome)| match outcome {
        Ok(topic) => created(session, name, topic.id),
        Err(error) => failed(name, &error),
    });
    create_topics::Response { throttle_time_ms: session.mute(options.mutations.throttle), topics: topics.collect() }
}

fn leader_wait(timeout_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0)).min(MADE_WAIT)
}

fn duplicate() -> ErrorInfo {
    ErrorInfo::new(ErrorCode::InvalidRequest, "the topic is named twice in the request")
}

fn new_topic(topic: create_topics::RequestTopic) -> Result<NewTopic, ErrorInfo> {
    let partitions = match (topic.num_partitions, topic.assignments.len()) {
        (-1, 0) => None,
        (count, 0) if count > 0 => Some(count.unsigned_abs()),
        (-1, assigned) => Some(assigned as u32),
        (count, 0) => return Err(ErrorInfo::new(ErrorCode::InvalidPartitions, format!("{count} partitions"))),
        _ => {
            let both = "specify either a partition count or replica assignments, not both";
            return Err(ErrorInfo::new(ErrorCode::InvalidRequest, both));
        }
    };
    // Where replicas lie is ours to say; how many there are, and that partitions are numbered without gaps, is not.
    let mut indexes: Vec<i32> = topic.assignments.iter().map(|assignment| assignment.partition_index).collect();
    indexes.sort_unstable();
    if indexes.into_iter().zip(0..).any(|(index, expected)| index != expected) {
        return Err(ErrorInfo::new(ErrorCode::InvalidPartitions, "assignments must be of partitions 0, 1, 2, ..."));
    }
    let assigned = topic.assignments.first().map(|assignment| assignment.broker_ids.len());
    let replication_factor = match (topic.replication_factor, assigned) {
        (-1, None) => None,
        (factor, None) if factor > 0 => Some(u32::from(factor.unsigned_abs())),
        (-1, Some(copies)) => Some(u32::try_from(copies).unwrap_or(u32::MAX)),
        (factor, _) => {
            return Err(ErrorInfo::new(ErrorCode::InvalidReplicationFactor, format!("replication factor {factor}")));
        }
    };
    let configs = topic.configs.into_iter().map(|c| Setting { name: c.name, value: c.value }).collect();
    Ok(NewTopic { name: topic.name, id: None, partitions, replication_factor, configs })
}

fn failed(name: String, error: &ErrorInfo) -> create_topics::Topic {
    let (error_code, error_message) = (errors::general(error), message(error));
    create_topics::Topic { name, error_code, error_message, configs: None, ..Default::default() }
}

/// As it is now, if it is there: a request that only asked leaves nothing.
fn created(session: &Session, name: String, id: TopicId) -> create_topics::Topic {
    let may_describe = may_describe_topic(session.caller(), &name);
    session.gateway().cluster.view.read(|state| {
        let Some(topic) = state.live_topic(id) else {
            return create_topics::Topic { name, configs: Some(Vec::new()), ..Default::default() };
        };
        if !may_describe {
            let (topic_id, topic_config_error_code) = (Uuid(topic.id.0), code::TOPIC_AUTHORIZATION_FAILED);
            return create_topics::Topic {
                name,
                topic_id,
                topic_config_error_code,
                configs: Some(Vec::new()),
                ..Default::default()
            };
        }
        let configs = state.describe_topic(topic).into_iter().map(|setting| create_topics::Config {
            name: setting.name.to_owned(),
            config_source: source(setting.source),
            value: Some(setting.value),
            read_only: false,
            is_sensitive: false,
        });
        create_topics::Topic {
            name,
            topic_id: Uuid(topic.id.0),
            num_partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            replication_factor: i16::from(topic.settings.quorum.write),
            configs: Some(configs.collect()),
            ..Default::default()
        }
    })
}

pub async fn delete(session: &Session, call: &Call, request: delete_topics::Request) -> delete_topics::Response {
    let by_name = request.topic_names.into_iter().map(|name| (Some(name), Uuid::default()));
    let asked: BTreeSet<(Option<String>, Uuid)> =
        by_name.chain(request.topics.into_iter().map(|topic| (topic.name, topic.topic_id))).collect();
    let items = asked.iter().map(|(name, id)| match name {
        Some(name) if id.is_nil() => Ok(TopicRef::Name(name.clone())),
        Some(_) => Err(ErrorInfo::new(ErrorCode::InvalidRequest, "give either a name or an id")),
        None => Ok(TopicRef::Id(TopicId(id.0))),
    });
    let (items, mut mutations) = (items.collect(), mutations(call, 5));
    let outcomes = topics::delete(session.caller(), items, &mut mutations).await;
    let responses = asked.into_iter().zip(outcomes).map(|((name, topic_id), outcome)| match outcome {
        Ok(deleted) => delete_topics::Topic {
            name: Some(deleted.topic.name.clone()),
            topic_id: Uuid(deleted.topic.id.0),
            error_code: code::NONE,
            error_message: None,
        },
        Err(error) => delete_topics::Topic {
            // Null only in versions that may have it.
            name: name.or_else(|| (call.version < 6).then(String::new)),
            topic_id,
            error_code: errors::general(&error),
            error_message: message(&error),
        },
    });
    delete_topics::Response { throttle_time_ms: session.mute(mutations.throttle), responses: responses.collect() }
}

pub async fn grow(session: &Session, call: &Call, request: create_partitions::Request) -> create_partitions::Response {
    let mut count: BTreeMap<&str, usize> = BTreeMap::new();
    request.topics.iter().for_each(|topic| *count.entry(&topic.name).or_default() += 1);
    let items = request.topics.iter().map(|topic| match u32::try_from(topic.count) {
        _ if count[topic.name.as_str()] > 1 => Err(duplicate()),
        Ok(total) => check_assignments(session, topic, total).map(|()| (topic.name.clone(), total)),
        Err(_) => Err(ErrorInfo::new(ErrorCode::InvalidPartitions, format!("{} partitions", topic.count))),
    });
    let items = items.collect();
    let mut options = Options {
        validate_only: request.validate_only,
        leader_wait: leader_wait(request.timeout_ms),
        mutations: mutations(call, 3),
    };
    let outcomes = topics::grow(session.caller(), items, &mut options).await;
    let results = request.topics.into_iter().zip(outcomes).map(|(topic, outcome)| create_partitions::Topic {
        name: bounded(topic.name),
        error_code: outcome.as_ref().err().map_or(code::NONE, |error| match errors::general(error) {
            code::INVALID_REPLICATION_FACTOR => code::INVALID_REPLICA_ASSIGNMENT,
            other => other,
        }),
        error_message: outcome.as_ref().err().and_then(message),
    });
    create_partitions::Response {
        throttle_time_ms: session.mute(options.mutations.throttle),
        results: results.collect(),
    }
}

/// Esker places replicas itself, but an assignment that does not fit the request indicates a mistake.
fn check_assignments(session: &Session, topic: &create_partitions::RequestTopic, total: u32) -> Result<(), ErrorInfo> {
    let Some(assignments @ [first, ..]) = topic.assignments.as_deref() else { return Ok(()) };
    session.demand(Operation::Alter, Resource::Topic(&topic.name))?;
    let view = &session.gateway().cluster.view;
    let existing = view.read(|state| state.topic_by_name(&topic.name).map(|topic| topic.partitions.len()));
    let added = existing.map_or(0, |existing| (total as usize).saturating_sub(existing));
    let is_valid = |ids: &[i32]| {
        !ids.is_empty() && ids.len() == first.broker_ids.len() && ids.iter().collect::<BTreeSet<_>>().len() == ids.len()
    };
    // Without new partitions, the request fails for that reason.
    if added == 0 || (assignments.len() == added && assignments.iter().all(|each| is_valid(&each.broker_ids))) {
        return Ok(());
    }
    let reason = format!(
        "each of the {added} new partitions needs one assignment, all with the same number of distinct brokers"
    );
    Err(ErrorInfo::new(ErrorCode::InvalidReplicationFactor, reason))
}
