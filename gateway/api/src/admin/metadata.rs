use std::time::Duration;

use esker_gateway_data::cluster::addresses;
use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::settings::Source;
use esker_metadata_core::{State, TopicRecord};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, TopicId};
use esker_wire::native::{
    GROUP_TOPIC, GatewayInfo, GetMetadata, GetTopicOverrides, KeyValue, Metadata, MetadataCursor, PartitionInfo,
    TRANSACTION_TOPIC, TopicInfo, TopicOverrides,
};
use tokio::time::Instant;

use super::placement::{LOOK_WAIT, placed};
use super::{Caller, configs};

/// Partitions in one answer: some 40 bytes each, so that an answer stays near half a MiB.
const PARTITIONS_MAX: usize = 12_000;
/// Topics in one answer.
const TOPICS_MAX: usize = 4_000;
const REVISION_WAIT: Duration = Duration::from_secs(1);

/// The config that a producer needs to size its batches.
const BATCH_LIMIT: &str = "max.message.bytes";

pub async fn get(caller: Caller<'_>, request: GetMetadata) -> Result<Metadata, ErrorInfo> {
    catch_up(caller, &request).await;
    let may_see = |name: &str| caller.may(Operation::Describe, Resource::Topic(name));
    let mut metadata = caller.gateway.cluster.view.read(|state| describe(state, &request, may_see));
    for topic in &mut metadata.topics {
        if !topic.settings.is_empty() && !configs::may_describe_topic(caller, &topic.name) {
            let writes = caller.may(Operation::Write, Resource::Topic(&topic.name));
            topic.settings.retain(|setting| writes && setting.key == BATCH_LIMIT);
        }
    }
    Ok(metadata)
}

/// Requires DescribeConfigs on the topic.
pub async fn overrides(caller: Caller<'_>, request: GetTopicOverrides) -> Result<TopicOverrides, ErrorInfo> {
    caller.demand(Operation::DescribeConfigs, Resource::Topic(&request.topic))?;
    let configs =
        caller.gateway.cluster.view.read(|state| Some(state.describe_topic(state.topic_by_name(&request.topic)?)));
    let configs = configs.ok_or_else(|| esker_gateway_data::cluster::unknown_topic(&request.topic))?;
    let mut overrides = TopicOverrides::default();
    overrides.names =
        configs.iter().filter(|config| config.source == Source::Topic).map(|config| config.name.to_owned()).collect();
    Ok(overrides)
}

/// Where the coordinators of groups or transactions are. Like the list of gateways this requires no permission: it names no group
/// or transactional id, and each coordinator authorizes the requests that it receives.
pub async fn coordinators(caller: Caller<'_>, request: GetMetadata) -> Result<Metadata, ErrorInfo> {
    if !matches!(&request.topics[..], [name] if name == GROUP_TOPIC || name == TRANSACTION_TOPIC) {
        let message = format!("a request for coordinators must name either {GROUP_TOPIC} or {TRANSACTION_TOPIC}");
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, message));
    }
    catch_up(caller, &request).await;
    let mut metadata = caller.gateway.cluster.view.read(|state| describe(state, &request, |_| true));
    for topic in &mut metadata.topics {
        topic.settings.clear();
        topic.partitions.iter_mut().for_each(|partition| (partition.log_start, partition.segments) = (0, 0));
    }
    Ok(metadata)
}

/// Waits briefly for the requested revision, and for the leaders of the named topics.
async fn catch_up(caller: Caller<'_>, request: &GetMetadata) {
    let view = &caller.gateway.cluster.view;
    if request.revision_min > view.revision() {
        // Late: the answer says by its revision how old it is.
        let _ = tokio::time::timeout(REVISION_WAIT, view.reached(request.revision_min)).await;
    }
    if !request.topics.is_empty() {
        let named: Vec<TopicId> = view.read(|state| {
            let found = request.topics.iter().filter_map(|name| state.topic_by_name(name));
            found.map(|topic| topic.id).collect()
        });
        placed(view, &named, Instant::now() + LOOK_WAIT).await;
    }
}

fn describe(state: &State, request: &GetMetadata, may_see: impl Fn(&str) -> bool) -> Metadata {
    let mut page = Page::default();
    let from = request.from.clone().unwrap_or_default();
    if request.topics.is_empty() {
        let wanted = state.topics().filter(|topic| topic.name >= from.topic && (request.internal || !topic.internal));
        for topic in wanted.filter(|topic| may_see(&topic.name)) {
            let first = if topic.name == from.topic { from.partition } else { 0 };
            if !page.add(state, topic, first, false) {
                break;
            }
        }
    } else {
        let mut names = request.topics.clone();
        names.sort_unstable();
        names.dedup();
        for name in names.iter().filter(|name| **name >= from.topic) {
            let first = if *name == from.topic { from.partition } else { 0 };
            let added = match state.topic_by_name(name) {
                _ if !may_see(name) => page.fail(name, ErrorCode::NotAuthorized),
                None => page.fail(name, ErrorCode::UnknownTopic),
                Some(topic) => page.add(state, topic, first, true),
            };
            if !added {
                break;
            }
        }
    }
    Metadata {
        cluster_id: state.cluster().map(|cluster| cluster.id.0.to_vec()).unwrap_or_default(),
        revision: state.revision(),
        gateways: state.gateways().map(|gateway| gateway_info(state, gateway)).collect(),
        topics: page.topics,
        next: page.next,
    }
}

fn gateway_info(state: &State, gateway: &esker_metadata_core::GatewayRecord) -> GatewayInfo {
    GatewayInfo {
        id: gateway.id.0,
        name: gateway.name.clone(),
        addresses: addresses(&gateway.addresses.quic),
        zone: gateway.zone.clone(),
        live: gateway.session.is_some_and(|session| state.session(session).is_some()),
        draining: gateway.draining,
    }
}

#[derive(Default)]
struct Page {
    topics: Vec<TopicInfo>,
    partitions: usize,
    next: Option<MetadataCursor>,
}

impl Page {
    /// False: the answer is full, and `next` says where the next one begins.
    fn add(&mut self, state: &State, topic: &TopicRecord, first: u32, with_settings: bool) -> bool {
        let room = PARTITIONS_MAX - self.partitions;
        if self.topics.len() >= TOPICS_MAX || room == 0 {
            self.next = Some(MetadataCursor { topic: topic.name.clone(), partition: first });
            return false;
        }
        let ids = topic.partitions.iter().zip(0u32..).skip(first as usize).take(room);
        let partitions: Vec<PartitionInfo> = ids
            .filter_map(|(id, index)| {
                let record = state.partition(*id)?;
                let owner = record.owner.as_ref().filter(|_| state.has_live_owner(record));
                Some(PartitionInfo {
                    index,
                    id: id.0,
                    epoch: record.epoch.0,
                    owner: owner.map_or(0, |owner| owner.gateway.0),
                    log_start: record.log_start,
                    segments: u32::try_from(state.stored(record).segments + u64::from(record.open.is_some()))
                        .unwrap_or(u32::MAX),
                })
            })
            .collect();
        let until = first + u32::try_from(partitions.len()).unwrap_or(u32::MAX);
        self.partitions += partitions.len();
        let settings = || {
            state
                .describe_topic(topic)
                .into_iter()
                .filter(|s| !s.is_idle())
                .map(|s| KeyValue::new(s.name, s.value))
                .collect()
        };
        let partition_count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        self.topics.push(TopicInfo {
            name: topic.name.clone(),
            id: topic.id.0.to_vec(),
            internal: topic.internal,
            partition_count,
            partitions,
            settings: if with_settings { settings() } else { Vec::new() },
            error: 0,
        });
        if until < partition_count {
            self.next = Some(MetadataCursor { topic: topic.name.clone(), partition: until });
        }
        self.next.is_none()
    }

    fn fail(&mut self, name: &str, code: ErrorCode) -> bool {
        let error = u32::from(code as u16);
        self.topics.push(TopicInfo { name: name.to_owned(), error, ..TopicInfo::default() });
        self.topics.len() < TOPICS_MAX
    }
}
