//! Mirror topics: their states, and the group offsets that are copied for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::groups::{Commit, CommitOffset, Identity, Request, Response, clamp_mirrored};
use esker_gateway_data::cluster::unknown_topic;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::open_segments;
use esker_gateway_data::security::auth::Resource;
use esker_gateway_data::storage::partition::Handle;
use esker_metadata_core::mirror::{self, MirrorState};
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{Answer, PartitionQuery, PartitionRecord, Query, State, TopicDefaults, TopicRecord, feature};
use esker_types::error::ErrorInfo;
use esker_types::{AllRules, ErrorCode, Offset, PartitionId, TopicId};
use esker_wire::native::{self, Done, ListedMirrors, MirrorOffset, MirrorPartition, MirrorTopic, MirroredOffsets};

use super::topics::{self, Created, NewTopic, Options};
use super::trash::topic_id;
use super::{Caller, Refusal, groups, share};

const READY_WAIT: Duration = Duration::from_secs(5);
/// Bytes after which a page of mirror topics ends.
const PAGE_BYTES: usize = 256 << 10;

/// Requires the permission to create the topic, and Alter on it.
pub async fn create(
    caller: Caller<'_>,
    topic: NewTopic,
    source: Option<native::MirrorSource>,
    archive: bool,
    options: &mut Options<'_>,
) -> Result<Created, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Topic(&topic.name))?;
    let topic = topics::creation(caller, topic, false)?;
    check_version(caller.gateway)?;
    let source = stored_source(source.ok_or_else(|| invalid("the request names no source"))?)?;
    let (id, partitions) = (topic.id, topic.partitions);
    if partitions == 0 {
        return Err(ErrorInfo::new(ErrorCode::InvalidPartitions, "a mirror needs its source's number of partitions"));
    }
    options.charge(caller, partitions as usize).await?;
    let archive = archive && version(caller.gateway) >= feature::CHECKED_DELETION;
    let (revision, _) = caller.propose(mirror::CreateMirror { topic, source, archive }).await?;
    options.await_leaders(caller, &[id]).await;
    Ok(Created { id, partitions, revision })
}

/// Requires Alter on each topic.
pub async fn set(caller: Caller<'_>, request: native::SetMirror) -> Result<Done, ErrorInfo> {
    request.changes.iter().try_for_each(|change| caller.demand(Operation::Alter, Resource::Topic(&change.topic)))?;
    check_version(caller.gateway)?;
    if request.changes.is_empty() {
        return Ok(Done { revision: caller.gateway.cluster.view.revision() });
    }
    // The topics may just have been created at another gateway.
    caller.groups.catch_up().await;
    let resolve = |change: &native::MirrorChange| {
        let topic = caller.gateway.cluster.view.read(|state| state.topic_by_name(&change.topic).map(|topic| topic.id));
        let topic = topic.ok_or_else(|| unknown_topic(&change.topic))?;
        if topic_id(&change.topic_id)?.is_some_and(|id| id != topic) {
            let reason = format!("topic {:?} was deleted and recreated", change.topic);
            return Err(ErrorInfo::new(ErrorCode::UnknownTopicId, reason));
        }
        Ok(topic)
    };
    if let Some(change) = request.changes.iter().find(|change| !change.timers.is_empty()) {
        if request.changes.len() > 1 || request.validate_only || change.from != change.to {
            return Err(invalid("the progress of timers needs a request of its own"));
        }
        return note_timers(caller, resolve(change)?, &change.timers).await;
    }
    let change = |change: native::MirrorChange| {
        let topic = resolve(&change)?;
        let (from, to) = (stored_state(change.from)?, stored_state(change.to)?);
        let archive = change.archive.filter(|_| version(caller.gateway) >= feature::CHECKED_DELETION);
        Ok(mirror::MirrorChange { topic, from, to, source: change.source.map(stored_source).transpose()?, archive })
    };
    let changes = request.changes.into_iter().map(change).collect::<Result<_, ErrorInfo>>()?;
    let (revision, _) = caller.propose(mirror::SetMirror { changes, validate_only: request.validate_only }).await?;
    Ok(Done { revision })
}

async fn note_timers(caller: Caller<'_>, topic: TopicId, timers: &[native::MirroredTimers]) -> Result<Done, ErrorInfo> {
    if version(caller.gateway) < feature::CHECKED_DELETION {
        let reason =
            format!("mirrored timers need cluster.version {}: run `esker cluster finalize`", feature::CHECKED_DELETION);
        return Err(ErrorInfo::new(ErrorCode::NewerVersion, reason));
    }
    let partitions = timers.iter().map(|at| mirror::TimersDone {
        index: at.partition,
        start: at.start,
        next: at.next,
        due_before: at.due_before_ms,
    });
    let cluster = &caller.gateway.cluster;
    // Like group offsets, this changes too often for the audit log.
    cluster.propose_one(mirror::NoteTimers { topic, partitions: partitions.collect() }.into()).await?;
    Ok(Done { revision: cluster.view.revision() })
}

/// Lists the topics on which the caller has Describe.
pub async fn list(caller: Caller<'_>, request: native::ListMirrors) -> Result<ListedMirrors, ErrorInfo> {
    let view = &caller.gateway.cluster.view;
    caller.groups.catch_up().await;
    let topics: Vec<Arc<TopicRecord>> = view.read(|state| {
        let is_wanted = |topic: &&Arc<TopicRecord>| topic.mirror.is_some() && topic.name > request.after;
        match request.topic.as_str() {
            "" => state.topics().filter(is_wanted).cloned().collect(),
            name => state.topic_by_name(name).filter(is_wanted).cloned().into_iter().collect(),
        }
    });
    let (mut page, mut bytes) = (ListedMirrors::default(), 0);
    for topic in topics.iter().filter(|topic| caller.may(Operation::Describe, Resource::Topic(&topic.name))) {
        if bytes >= PAGE_BYTES {
            page.more = true;
            break;
        }
        if let Some(mut shown) = view.read(|state| shown_topic(state, state.live_topic(topic.id)?)) {
            if !request.topic.is_empty() && caller.may(Operation::DescribeConfigs, Resource::Topic(&topic.name)) {
                let configs = topic.settings.describe(topic.settings.quorum, &TopicDefaults::NONE).into_iter();
                shown.overrides =
                    configs.filter(|config| !config.is_default()).map(|config| config.name.to_owned()).collect();
            }
            bytes += prost::Message::encoded_len(&shown);
            page.topics.push(shown);
        }
    }
    Ok(page)
}

/// Requires Describe on the topic.
pub async fn describe(caller: Caller<'_>, request: native::MirrorOpen) -> Result<MirrorPartition, ErrorInfo> {
    let record = caller.resolve(request.partition.as_ref(), Operation::Describe).await?;
    Ok(at_leader(caller.gateway, record.id).await?.1)
}

/// A partition that this gateway leads, as its shard sees it.
pub async fn at_leader(gateway: &Gateway, id: PartitionId) -> Result<(Arc<Handle>, MirrorPartition), ErrorInfo> {
    let handle = gateway.cluster.owned(id).await?;
    gateway.cluster.recovered(&handle, READY_WAIT).await?;
    let look = gateway.write.shards.look(id, |core| {
        let (bounds, record) = (core.bounds().ok()?, &core.info()?.record);
        let mut shown = MirrorPartition::default();
        shown.set_state(shown_state(record.mirror_state()));
        (shown.epoch, shown.in_flight, shown.mirrored_to) = (bounds.epoch.0, core.has_unacked(), record.mirrored_to());
        (shown.log_start, shown.last_stable, shown.end) = (bounds.log_start, bounds.last_stable, bounds.high_watermark);
        Some(shown)
    });
    let mut shown = look.await.flatten().ok_or_else(|| gateway.cluster.not_owner(id, ErrorCode::NotOwner))?;
    if let Some(report) = handle.mirror_report.lock().as_deref() {
        let ago = |at| u64::try_from(gateway.clock.now().since(at).as_millis()).unwrap_or(u64::MAX);
        (shown.source_end, shown.reported_ms_ago) = report.source_end.map(|(end, at)| (end, ago(at))).unzip();
        shown.stopped.clone_from(&report.stopped);
    }
    Ok((handle, shown))
}

pub fn check_accepts_mirror(topic: &str, partition: &MirrorPartition) -> Result<(), ErrorInfo> {
    let state = stored_state(partition.state)?;
    if state.is_some_and(MirrorState::accepts_mirror) {
        return Ok(());
    }
    let reason = format!("topic {topic:?} is {}, and accepts no mirrored records", MirrorState::name(state));
    Err(ErrorInfo::new(ErrorCode::PolicyViolation, reason))
}

/// Requires Read on the group and on the topics.
pub async fn copy_offsets(
    caller: Caller<'_>,
    group: &str,
    offsets: Vec<MirrorOffset>,
    version: Option<u64>,
) -> Result<MirroredOffsets, Refusal> {
    caller.authorize(Operation::Read, Resource::Group(group))?;
    offsets.iter().try_for_each(|at| caller.authorize(Operation::Read, Resource::Topic(&at.topic)))?;
    check_version(caller.gateway).map_err(Refusal::Invalid)?;
    let mut response = MirroredOffsets::default();
    if offsets.is_empty() {
        return Ok(response);
    }
    let offsets = clamped(caller.gateway, offsets).await.map_err(Refusal::Invalid)?;
    let stored: Vec<Offset> = offsets.iter().map(|at| at.offset).collect();
    let (group, who) = (group.to_owned(), Identity::default());
    let commit = Commit { group, who, generation: -1, knows_epochs: true, retention: None, offsets };
    let (version, outcomes) = match groups::call_or_create(caller, Request::MirrorOffsets(commit, version)).await? {
        Response::Mirrored(version, outcomes) => (version, outcomes),
        other => return Err(other.refusal().unwrap_or(ErrorCode::Internal).into()),
    };
    (response.version, response.outdated) = (version, outcomes.is_none());
    let shown = |(offset, outcome)| match outcome {
        Ok(()) => Ok(offset),
        Err(ErrorCode::Precondition) => Ok(-1),
        Err(code) => Err(Refusal::Coordinator(code)),
    };
    response.stored = stored.into_iter().zip(outcomes.unwrap_or_default()).map(shown).collect::<Result<_, _>>()?;
    Ok(response)
}

/// Creates or resets a share group without members. Requires Read on the group and on the topics.
pub async fn copy_share_offsets(
    caller: Caller<'_>,
    group: &str,
    offsets: Vec<MirrorOffset>,
) -> Result<MirroredOffsets, Refusal> {
    caller.authorize(Operation::Read, Resource::Group(group))?;
    offsets.iter().try_for_each(|at| caller.authorize(Operation::Read, Resource::Topic(&at.topic)))?;
    check_version(caller.gateway).map_err(Refusal::Invalid)?;
    let (mut response, mut starts) = (MirroredOffsets::default(), BTreeMap::<String, BTreeMap<i32, Offset>>::new());
    for at in clamped(caller.gateway, offsets).await.map_err(Refusal::Invalid)? {
        response.stored.push(at.offset);
        starts.entry(at.topic).or_default().insert(at.partition, at.offset);
    }
    caller.groups.coordinator_of(group).await?;
    let failure = share::reset(caller, group, &starts).await?.into_iter().flatten().find_map(Result::err);
    failure.map_or(Ok(response), |error| Err(Refusal::Invalid(error)))
}

/// Limits each offset to the end of the mirrored records (M7).
///
/// The leaders are asked first, and the metadata afterwards: if that has no `mirrored_to` yet, no producer wrote below those ends.
async fn clamped(gateway: &Gateway, offsets: Vec<MirrorOffset>) -> Result<Vec<CommitOffset>, ErrorInfo> {
    let view = &gateway.cluster.view;
    let following: Vec<PartitionId> = view.read(|state| {
        let records = offsets.iter().filter_map(|at| state.partition_of(&at.topic, at.partition));
        records.filter(|record| record.mirrored_to().is_none()).map(|record| record.id).collect()
    });
    let ends = open_segments::open_ends(&gateway.read, &following).await;
    read_barrier(gateway).await?;
    let clamp = |at: MirrorOffset| {
        let record = view.read(|state| state.partition_of(&at.topic, at.partition).cloned());
        let record = mirror_partition(record, &at)?;
        let end = match (record.mirrored_to(), ends.get(&record.id)) {
            (Some(end), _) | (None, Some(&end)) => end,
            (None, None) if record.open.is_none() || at.offset <= record.next_offset => record.next_offset,
            (None, None) => {
                let reason = format!("the leader of {}/{} did not report its end: retry", at.topic, at.partition);
                return Err(ErrorInfo::new(ErrorCode::OffsetNotAvailable, reason));
            }
        };
        let (offset, partition) = (clamp_mirrored::<AllRules>(at.offset, end), record.index.cast_signed());
        // The source's leader epochs mean nothing here.
        Ok(CommitOffset { topic: at.topic, partition, offset, leader_epoch: -1, metadata: at.metadata })
    };
    offsets.into_iter().map(clamp).collect()
}

fn mirror_partition(
    record: Option<Arc<PartitionRecord>>,
    at: &MirrorOffset,
) -> Result<Arc<PartitionRecord>, ErrorInfo> {
    let (topic, index) = (&at.topic, at.partition);
    match record {
        _ if at.offset < 0 => Err(invalid(format!("offset {} of {topic}/{index}: offsets begin at 0", at.offset))),
        None => Err(ErrorInfo::new(ErrorCode::UnknownPartition, format!("there is no partition {topic}/{index}"))),
        Some(record) if record.mirror.is_none() => {
            Err(ErrorInfo::new(ErrorCode::PolicyViolation, format!("topic {topic:?} is not a mirror")))
        }
        Some(record) => Ok(record),
    }
}

/// Waits until the view has everything that the metadata quorum has committed so far.
async fn read_barrier(gateway: &Gateway) -> Result<(), ErrorInfo> {
    let cluster = &gateway.cluster;
    // No partition has this id: only the revision is needed.
    if let Ok(Answer::Partition(answer)) =
        cluster.store.read(Query::Partition(PartitionQuery { partition: PartitionId(0) })).await
    {
        // The revision is checked below.
        let _ = tokio::time::timeout(READY_WAIT, cluster.view.reached(answer.revision)).await;
        if cluster.view.revision() >= answer.revision {
            return Ok(());
        }
    }
    Err(ErrorInfo::new(ErrorCode::MetadataUnavailable, "the metadata quorum does not respond"))
}

fn version(gateway: &Gateway) -> u32 {
    gateway.cluster.view.read(|state| state.cluster().map_or(0, |cluster| cluster.version))
}

/// Before the proposal, because a voter of an older release cannot decode the commands.
fn check_version(gateway: &Gateway) -> Result<(), ErrorInfo> {
    let version = version(gateway);
    if version >= feature::MIRRORS {
        return Ok(());
    }
    let needed = feature::MIRRORS;
    let reason = format!(
        "mirror topics need cluster.version {needed}, and it is {version}: upgrade every node, then run `esker cluster finalize`"
    );
    Err(ErrorInfo::new(ErrorCode::NewerVersion, reason))
}

fn shown_topic(state: &State, topic: &TopicRecord) -> Option<MirrorTopic> {
    let (mirror, mut shown) = (topic.mirror.as_ref()?, MirrorTopic::default());
    (shown.name, shown.id, shown.since_ms) = (topic.name.clone(), topic.id.0.to_vec(), mirror.since.0);
    shown.set_state(shown_state(Some(mirror.state)));
    shown.archive = mirror.archive;
    let source_topic = mirror.source.topic.as_ref().map_or(&[][..], |id| &id.0[..]);
    shown.source = native::MirrorSource::new(&mirror.source.cluster, source_topic);
    let mirrored_to = |id: &PartitionId| state.partition(*id).and_then(|record| record.mirrored_to()).unwrap_or(-1);
    shown.mirrored_to = topic.partitions.iter().map(mirrored_to).collect();
    Some(shown)
}

fn shown_state(state: Option<MirrorState>) -> native::MirrorState {
    match state {
        None => native::MirrorState::None,
        Some(MirrorState::Following) => native::MirrorState::Following,
        Some(MirrorState::Promoting) => native::MirrorState::Promoting,
        Some(MirrorState::Promoted) => native::MirrorState::Promoted,
        Some(MirrorState::ReadOnly) => native::MirrorState::ReadOnly,
    }
}

fn stored_state(code: i32) -> Result<Option<MirrorState>, ErrorInfo> {
    use MirrorState::{Following, Promoted, Promoting, ReadOnly};

    let mut states = [None, Some(Following), Some(Promoting), Some(Promoted), Some(ReadOnly)].into_iter();
    states
        .find(|state| i32::from(shown_state(*state)) == code)
        .ok_or_else(|| invalid(format!("unknown mirror state {code}")))
}

fn stored_source(source: native::MirrorSource) -> Result<mirror::MirrorSource, ErrorInfo> {
    Ok(mirror::MirrorSource { topic: topic_id(&source.topic_id)?, cluster: source.cluster_id })
}

fn invalid(reason: impl Into<String>) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::InvalidRequest, reason)
}
