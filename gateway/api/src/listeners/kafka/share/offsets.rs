//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use std::collections::{BTreeMap, BTreeSet};

use esker_kafka::{
    Uuid, alter_share_group_offsets as alter_api, code, delete_share_group_offsets as delete_api,
    describe_share_group_offsets as describe_api,
};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::{Failure, check_version, fields};
use crate::admin::share;
use crate::listeners::kafka::errors;
use crate::listeners::kafka::session::Session;

pub async fn describe(session: &Session, request: describe_api::Request) -> describe_api::Response {
    let (mut groups, mut seen) = (Vec::new(), BTreeSet::new());
    for group in request.groups.into_iter().filter(|group| seen.insert(group.group_id.clone())) {
        let (topics, failure) = match describe_group(session, &group.group_id, group.topics).await {
            Ok(topics) => (topics, None),
            Err(failure) => (Vec::new(), Some(failure)),
        };
        let (error_code, error_message) = fields(failure);
        groups.push(describe_api::Group { group_id: group.group_id, topics, error_code, error_message });
    }
    describe_api::Response { throttle_time_ms: 0, groups }
}

async fn describe_group(
    session: &Session,
    group: &str,
    named: Option<Vec<describe_api::RequestTopic>>,
) -> Result<Vec<describe_api::Topic>, Failure> {
    let visible = share::visible_topics(session.caller(), group)?;
    let mut wanted: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
    match named {
        Some(named) => named.into_iter().for_each(|t| wanted.entry(t.topic_name).or_default().extend(t.partitions)),
        None => wanted.extend(visible.iter().map(|t| (t.name.clone(), (0..).take(t.partitions.len()).collect()))),
    }
    let mut topics = Vec::new();
    for (topic_name, indexes) in wanted {
        let found = share::offsets(session.caller(), group, &topic_name).await;
        // Admin clients drop a partition that has an error, but retry this code for the group.
        let denied = match &found {
            Err(error) if error.error_code() == Some(ErrorCode::NotAuthorized) => Some(failure(error)),
            Err(error) => return Err(Failure::new(code::COORDINATOR_LOAD_IN_PROGRESS, error.message.as_str())),
            Ok(_) => None,
        };
        let found = found.unwrap_or_default();
        let partitions = indexes.into_iter().map(|partition_index| {
            let at = usize::try_from(partition_index).ok().and_then(|index| found.get(index));
            let (error_code, error_message) = fields(denied.clone());
            describe_api::Partition {
                partition_index,
                start_offset: at.map_or(-1, |at| at.start),
                leader_epoch: at.map_or(-1, |at| i32::try_from(at.epoch.0).unwrap_or(i32::MAX)),
                lag: at.map_or(-1, |at| i64::try_from(at.lag).unwrap_or(i64::MAX)),
                error_code,
                error_message,
            }
        });
        let (partitions, topic_id) = (partitions.collect(), id_of(session, &topic_name, denied.as_ref()));
        topics.push(describe_api::Topic { topic_name, topic_id, partitions });
    }
    Ok(topics)
}

pub async fn alter(session: &Session, request: alter_api::Request) -> alter_api::Response {
    let mut starts: BTreeMap<String, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in request.topics {
        let listed = topic.partitions.iter().map(|each| (each.partition_index, each.start_offset));
        starts.entry(topic.topic_name).or_default().extend(listed);
    }
    let outcomes = match check_version(session) {
        Ok(()) => share::reset(session.caller(), &request.group_id, &starts).await.map_err(Failure::from),
        Err(failure) => Err(failure),
    };
    let (error_code, error_message) = fields(outcomes.as_ref().err().cloned());
    let responses = starts.into_iter().zip(outcomes.unwrap_or_default()).map(|((topic_name, starts), outcomes)| {
        let first = outcomes.first().and_then(|outcome| outcome.as_ref().err()).map(failure);
        let partitions = starts.into_keys().zip(outcomes).map(|(partition_index, outcome)| {
            let (error_code, error_message) = fields(outcome.as_ref().err().map(failure));
            alter_api::Partition { partition_index, error_code, error_message }
        });
        let topic_id = id_of(session, &topic_name, first.as_ref());
        alter_api::Topic { topic_name, topic_id, partitions: partitions.collect() }
    });
    alter_api::Response { throttle_time_ms: 0, error_code, error_message, responses: responses.collect() }
}

pub async fn delete(session: &Session, request: delete_api::Request) -> delete_api::Response {
    let topics: BTreeSet<String> = request.topics.into_iter().map(|topic| topic.topic_name).collect();
    let outcomes = share::delete_offsets(session.caller(), &request.group_id, &topics).await.map_err(Failure::from);
    let (error_code, error_message) = fields(outcomes.as_ref().err().cloned());
    let responses = topics.into_iter().zip(outcomes.unwrap_or_default()).map(|(topic_name, outcome)| {
        let failure = outcome.as_ref().err().map(failure);
        let topic_id = id_of(session, &topic_name, failure.as_ref());
        let (error_code, error_message) = fields(failure);
        delete_api::Topic { topic_name, topic_id, error_code, error_message }
    });
    delete_api::Response { throttle_time_ms: 0, error_code, error_message, responses: responses.collect() }
}

fn failure(error: &ErrorInfo) -> Failure {
    Failure::new(errors::general(error), error.message.as_str())
}

/// Nil if the topic does not exist, or the client may not know whether it does.
fn id_of(session: &Session, topic: &str, failure: Option<&Failure>) -> Uuid {
    let id = session.gateway().cluster.view.read(|state| state.topic_by_name(topic).map(|topic| Uuid(topic.id.0)));
    id.filter(|_| failure.is_none_or(|failure| failure.code != code::TOPIC_AUTHORIZATION_FAILED)).unwrap_or_default()
}
