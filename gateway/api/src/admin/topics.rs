//! Creating, growing and deleting topics.

use std::sync::Arc;
use std::time::Duration;

use esker_gateway_data::cluster::unknown_topic;
use esker_gateway_data::ids::random;
use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::trash::TrashTopic;
use esker_metadata_core::{AddPartitions, Command, CreateTopic, DeleteTopic, Setting, TopicRecord, feature};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, TopicId};
use tokio::time::Instant;

use super::configs::{self, Target};
use super::placement::placed;
use super::{Caller, Mutations, forwarding};

/// Applies to all items of a request.
pub struct Options<'a> {
    /// Run the checks, change nothing, and charge no quota.
    pub validate_only: bool,
    /// How long to wait for the leaders of new partitions.
    pub leader_wait: Duration,
    pub mutations: Mutations<'a>,
}

#[derive(Default)]
pub struct NewTopic {
    pub name: String,
    /// A retry with the same id succeeds. None: the gateway generates one.
    pub id: Option<TopicId>,
    /// None: the cluster's default.
    pub partitions: Option<u32>,
    /// None: the cluster's default.
    pub replication_factor: Option<u32>,
    pub configs: Vec<Setting>,
}

pub struct Created {
    pub id: TopicId,
    pub partitions: u32,
    pub revision: u64,
}

pub enum TopicRef {
    Name(String),
    Id(TopicId),
    /// Fails if the topic of this name was recreated with another id.
    Both(String, TopicId),
}

pub struct Deleted {
    pub topic: Arc<TopicRecord>,
    pub revision: u64,
}

impl Options<'_> {
    pub(super) async fn charge(&mut self, caller: Caller<'_>, partitions: usize) -> Result<(), ErrorInfo> {
        match self.validate_only {
            true => Ok(()),
            false => self.mutations.charge(caller, partitions).await,
        }
    }

    pub(super) async fn await_leaders(&self, caller: Caller<'_>, topics: &[TopicId]) {
        if !self.validate_only && !self.leader_wait.is_zero() {
            placed(&caller.gateway.cluster.view, topics, Instant::now() + self.leader_wait).await;
        }
    }
}

/// Requires Create on the cluster or on the topic.
pub async fn create(
    caller: Caller<'_>,
    topics: Vec<Result<NewTopic, ErrorInfo>>,
    options: &mut Options<'_>,
) -> Vec<Result<Created, ErrorInfo>> {
    let default =
        caller.gateway.cluster.view.read(|state| state.cluster().map_or(1, |cluster| cluster.default_partitions));
    let (mut commands, mut planned) = (Vec::new(), Vec::new());
    for topic in topics {
        let partitions = topic.as_ref().ok().and_then(|topic| topic.partitions).unwrap_or(default);
        let command = match topic.and_then(|topic| creation(caller, topic, options.validate_only)) {
            Ok(command) => options.charge(caller, partitions as usize).await.map(|()| command),
            Err(error) => Err(error),
        };
        planned.push((command.as_ref().map(|command| command.id).unwrap_or_default(), partitions));
        commands.push(command.map(Command::CreateTopic));
    }
    let outcomes = caller.propose_each(commands).await.into_iter().zip(planned);
    let created: Vec<_> = outcomes
        .map(|(outcome, (id, partitions))| outcome.map(|(revision, _)| Created { id, partitions, revision }))
        .collect();
    let ids: Vec<TopicId> = created.iter().flatten().map(|created| created.id).collect();
    options.await_leaders(caller, &ids).await;
    created
}

pub(super) fn creation(caller: Caller<'_>, topic: NewTopic, validate_only: bool) -> Result<CreateTopic, ErrorInfo> {
    if !caller.may(Operation::Create, Resource::Cluster) {
        caller.demand(Operation::Create, Resource::Topic(&topic.name))?;
    }
    configs::check_topic_configs(caller.gateway, &topic.configs)?;
    let default = caller.gateway.cluster.view.read(|state| state.cluster().map_or(1, |row| row.default_partitions));
    let partitions = topic.partitions.filter(|count| *count > 0).unwrap_or(default) as usize;
    super::configs::check_replication_path(caller, &topic.configs)?;
    let settings = forwarding::of_topic(caller, &topic.name, partitions, topic.configs)?;
    Ok(CreateTopic {
        id: topic.id.map_or_else(|| random().map(TopicId::from_random), Ok)?,
        name: topic.name,
        partitions: topic.partitions.unwrap_or(0),
        replication: topic.replication_factor,
        settings,
        internal: false,
        validate_only,
    })
}

/// Requires Delete on the cluster or on the topic.
pub async fn delete(
    caller: Caller<'_>,
    topics: Vec<Result<TopicRef, ErrorInfo>>,
    mutations: &mut Mutations<'_>,
) -> Vec<Result<Deleted, ErrorInfo>> {
    let mut found = Vec::new();
    for topic in topics {
        found.push(match topic.and_then(|topic| deletable(caller, &topic)) {
            Ok(topic) => mutations.charge(caller, topic.partitions.len()).await.map(|()| topic),
            Err(error) => Err(error),
        });
    }
    let version = caller.gateway.cluster.view.read(|state| state.cluster().map_or(0, |cluster| cluster.version));
    let command = |topic: Arc<TopicRecord>| match version >= feature::TOPIC_UNDELETE {
        true => Command::from(TrashTopic { topic: topic.id, principal: caller.principal.name.to_string() }),
        false => Command::from(DeleteTopic { topic: topic.id }),
    };
    let commands = found.iter().map(|topic| topic.clone().map(command)).collect();
    let outcomes = caller.propose_each(commands).await.into_iter().zip(found);
    outcomes.map(|(outcome, topic)| Ok(Deleted { revision: outcome?.0, topic: topic? })).collect()
}

fn deletable(caller: Caller<'_>, topic: &TopicRef) -> Result<Arc<TopicRecord>, ErrorInfo> {
    let may_delete_any = caller.may(Operation::Delete, Resource::Cluster);
    let name = match topic {
        TopicRef::Name(name) | TopicRef::Both(name, _) => name,
        TopicRef::Id(id) => {
            let found = caller.gateway.cluster.view.read(|state| state.live_topic(*id).cloned());
            let found =
                found.ok_or_else(|| ErrorInfo::new(ErrorCode::UnknownTopicId, format!("no topic has the id {id}")))?;
            if !may_delete_any {
                caller.authorize_unnamed(Operation::Delete, Resource::Topic(&found.name))?;
            }
            return Ok(found);
        }
    };
    if !may_delete_any {
        caller.demand(Operation::Delete, Resource::Topic(name))?;
    }
    let found = by_name(caller, name)?;
    if matches!(topic, TopicRef::Both(_, id) if *id != found.id) {
        return Err(ErrorInfo::new(ErrorCode::UnknownTopicId, format!("topic {name:?} was deleted and recreated")));
    }
    Ok(found)
}

/// Raises the partition count of each topic to the given total, which must be higher. Requires Alter on the topic.
pub async fn grow(
    caller: Caller<'_>,
    topics: Vec<Result<(String, u32), ErrorInfo>>,
    options: &mut Options<'_>,
) -> Vec<Result<(), ErrorInfo>> {
    let (mut commands, mut ids) = (Vec::new(), Vec::new());
    for topic in topics {
        let growth = topic.and_then(|(name, total)| {
            caller.demand(Operation::Alter, Resource::Topic(&name))?;
            let topic = by_name(caller, &name)?;
            if topic.partitions.len() == total as usize {
                return Err(ErrorInfo::new(
                    ErrorCode::InvalidPartitions,
                    format!("topic {name:?} has {total} partitions already"),
                ));
            }
            Ok((topic, total))
        });
        commands.push(match growth {
            Ok((topic, total)) => {
                ids.push(topic.id);
                let command = AddPartitions { topic: topic.id, total, validate_only: options.validate_only };
                options.charge(caller, added(&topic, total)).await.map(|()| command.into())
            }
            Err(error) => Err(error),
        });
    }
    let outcomes = caller.propose_each(commands).await;
    options.await_leaders(caller, &ids).await;
    outcomes.into_iter().map(|outcome| outcome.map(drop)).collect()
}

/// Changes configs and the partition count in one raft entry, after both were validated. Requires the permissions of
/// [`configs::alter`] and [`grow`]. The current count is accepted, so that the request can be retried. Returns the revision.
pub async fn alter(
    caller: Caller<'_>,
    name: &str,
    total: Option<u32>,
    changes: Vec<Setting>,
    options: &mut Options<'_>,
) -> Result<u64, ErrorInfo> {
    if total.is_some() {
        caller.demand(Operation::Alter, Resource::Topic(name))?;
    }
    if total.is_none() || !changes.is_empty() {
        caller.demand(Operation::AlterConfigs, Resource::Topic(name))?;
    }
    let topic = by_name(caller, name)?;
    let commands = |validate_only| -> Result<Vec<Command>, ErrorInfo> {
        let target = Target::Topic(name.to_owned());
        let altered = (!changes.is_empty()).then(|| configs::command(caller, target, changes.clone(), validate_only));
        let grown = total.map(|total| Ok(AddPartitions { topic: topic.id, total, validate_only }.into()));
        altered.into_iter().chain(grown).collect()
    };
    let revision = propose_all(caller, commands(true)?).await?;
    if options.validate_only {
        return Ok(revision);
    }
    options.charge(caller, total.map_or(0, |total| added(&topic, total))).await?;
    let revision = propose_all(caller, commands(false)?).await?;
    if total.is_some() {
        options.await_leaders(caller, &[topic.id]).await;
    }
    Ok(revision)
}

async fn propose_all(caller: Caller<'_>, commands: Vec<Command>) -> Result<u64, ErrorInfo> {
    let outcomes = caller.propose_each(commands.into_iter().map(Ok).collect()).await;
    outcomes
        .into_iter()
        .try_fold(caller.gateway.cluster.view.revision(), |revision, outcome| Ok(revision.max(outcome?.0)))
}

fn added(topic: &TopicRecord, total: u32) -> usize {
    (total as usize).saturating_sub(topic.partitions.len())
}

fn by_name(caller: Caller<'_>, name: &str) -> Result<Arc<TopicRecord>, ErrorInfo> {
    caller.gateway.cluster.view.read(|state| state.topic_by_name(name).cloned()).ok_or_else(|| unknown_topic(name))
}
