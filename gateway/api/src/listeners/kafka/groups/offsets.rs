//! What groups have committed. Partitions are asked for by topic, and answered in the order of the request; those of topics
//! that the client may not see come last.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_gateway_core::groups::{self as core, Identity};
use esker_kafka::{code, offset_commit, offset_delete, offset_fetch};
use esker_metadata_core::queues::TIMERS;

use super::error_code;
use crate::admin::offsets::{self, ByTopic, Offsets, Position};
use crate::admin::timers;
use crate::listeners::kafka::errors;
use crate::listeners::kafka::session::{Call, Session};

pub async fn commit(session: &Session, call: &Call, request: offset_commit::Request) -> offset_commit::Response {
    let commit = core::Commit {
        group: request.group_id,
        who: Identity { member: request.member_id, instance: request.group_instance_id },
        generation: request.generation_id_or_member_epoch,
        knows_epochs: call.version >= 9,
        retention: u64::try_from(request.retention_time_ms).ok().map(Duration::from_millis),
        offsets: Vec::new(),
    };
    let topics = commit_each(session, Ok(core::Request::Commit(commit)), request.topics).await;
    offset_commit::Response { throttle_time_ms: 0, topics }
}

/// `request`: a commit without its offsets, or the error code for all partitions.
pub async fn commit_each(
    session: &Session,
    request: Result<core::Request, i16>,
    topics: Vec<offset_commit::RequestTopic>,
) -> Vec<offset_commit::Topic> {
    let mut positions = Vec::new();
    for topic in &topics {
        positions.extend(topic.partitions.iter().map(|asked| Position {
            topic: &topic.name,
            partition: asked.partition_index,
            offset: asked.committed_offset,
            leader_epoch: asked.committed_leader_epoch,
            metadata: asked.committed_metadata.as_deref().unwrap_or_default(),
        }));
    }
    let outcomes = match request {
        Ok(request) => offsets::commit(session.caller(), request, &positions).await.map_err(errors::denied),
        Err(error_code) => Err(error_code),
    };
    let for_all = outcomes.as_ref().err().copied().unwrap_or(code::UNKNOWN_SERVER_ERROR);
    let mut codes = outcomes.iter().flatten().map(error_code);
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|asked| offset_commit::Partition {
            partition_index: asked.partition_index,
            error_code: codes.next().unwrap_or(for_all),
        });
        offset_commit::Topic { partitions: partitions.collect(), name: topic.name }
    });
    topics.collect()
}

pub async fn fetch(session: &Session, call: &Call, request: offset_fetch::Request) -> offset_fetch::Response {
    if call.version >= 8 {
        let mut groups = Vec::with_capacity(request.groups.len());
        for group in request.groups {
            let member = group.member_id.filter(|_| group.member_epoch >= 0).map(|id| (id, group.member_epoch));
            let fetched = fetch_one(session, &group.group_id, member, group.topics, request.require_stable).await;
            let (topics, error_code) = match fetched {
                Ok(topics) => (topics, code::NONE),
                Err(error_code) => (Vec::new(), error_code),
            };
            groups.push(offset_fetch::Group { group_id: group.group_id, topics, error_code });
        }
        return offset_fetch::Response { groups, ..Default::default() };
    }
    if let (TIMERS, Some([topic])) = (request.group_id.as_str(), request.topics.as_deref())
        && let Ok(found) = timers::progress(session.caller(), &topic.name).await
    {
        return offset_fetch::Response { topics: by_topic(found), ..Default::default() };
    }
    let asked = request.topics.clone();
    match fetch_one(session, &request.group_id, None, request.topics, request.require_stable).await {
        Ok(topics) => offset_fetch::Response { topics, ..Default::default() },
        // Version 1 has no place for an error but at the partitions.
        Err(error_code) => offset_fetch::Response {
            topics: asked.unwrap_or_default().into_iter().map(|topic| failed(topic, error_code)).collect(),
            error_code,
            ..Default::default()
        },
    }
}

fn failed(topic: offset_fetch::RequestTopic, error_code: i16) -> offset_fetch::Topic {
    let partition = |partition_index| offset_fetch::Partition {
        partition_index,
        committed_offset: -1,
        error_code,
        ..Default::default()
    };
    offset_fetch::Topic { partitions: topic.partition_indexes.into_iter().map(partition).collect(), name: topic.name }
}

async fn fetch_one(
    session: &Session,
    group: &str,
    member: Option<(String, i32)>,
    topics: Option<Vec<offset_fetch::RequestTopic>>,
    stable: bool,
) -> Result<Vec<offset_fetch::Topic>, i16> {
    let topics = topics.map(|topics| topics.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect());
    let fetch = core::Fetch { group: group.to_owned(), member, partitions: None, stable, trashed: false };
    let Offsets { found, denied } = offsets::fetch(session.caller(), fetch, topics).await.map_err(errors::refusal)?;
    let denied =
        denied.into_iter().map(|(name, partition_indexes)| offset_fetch::RequestTopic { name, partition_indexes });
    let mut topics = by_topic(found);
    topics.extend(denied.map(|topic| failed(topic, code::TOPIC_AUTHORIZATION_FAILED)));
    Ok(topics)
}

/// Neighbours of one topic together, in the order in which they came.
fn by_topic(fetched: Vec<core::Fetched>) -> Vec<offset_fetch::Topic> {
    let mut topics: Vec<offset_fetch::Topic> = Vec::new();
    for found in fetched {
        let partition = offset_fetch::Partition {
            partition_index: found.partition,
            committed_offset: found.offset,
            committed_leader_epoch: found.leader_epoch,
            metadata: Some(found.metadata),
            // An open transaction may replace it: the client waits for its end.
            error_code: if found.unstable { code::UNSTABLE_OFFSET_COMMIT } else { code::NONE },
        };
        match topics.last_mut().filter(|topic| topic.name == found.topic) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(offset_fetch::Topic { name: found.topic, partitions: vec![partition] }),
        }
    }
    topics
}

pub async fn delete(session: &Session, request: offset_delete::Request) -> offset_delete::Response {
    let indexes = |topic: &offset_delete::RequestTopic| topic.partitions.iter().map(|p| p.partition_index).collect();
    let asked: ByTopic = request.topics.iter().map(|topic| (topic.name.clone(), indexes(topic))).collect();
    let outcomes = match offsets::delete(session.caller(), &request.group_id, &asked).await {
        Ok(outcomes) => outcomes,
        Err(refusal) => return offset_delete::Response { error_code: errors::refusal(refusal), ..Default::default() },
    };
    let (mut topics, mut codes) = (BTreeMap::<String, Vec<_>>::new(), outcomes.iter().map(error_code));
    for (name, indexes) in asked.into_iter().filter(|(_, indexes)| !indexes.is_empty()) {
        let partitions = indexes.into_iter().zip(&mut codes);
        let partitions =
            partitions.map(|(partition_index, error_code)| offset_delete::Partition { partition_index, error_code });
        topics.entry(name).or_default().extend(partitions);
    }
    let topics = topics.into_iter().map(|(name, partitions)| offset_delete::Topic { name, partitions });
    offset_delete::Response { topics: topics.collect(), ..Default::default() }
}
