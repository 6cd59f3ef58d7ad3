//! Configs of topics, groups and gateways.

use esker_gateway_data::cluster::unknown_topic;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::settings::REPLICATION_PATH;
use esker_metadata_core::{AlterBroker, AlterGroup, AlterTopic, Command, Setting};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, GatewayId};

use super::{Caller, forwarding};

/// The resource that configs belong to.
pub enum Target {
    Topic(String),
    Group(String),
    /// One gateway, or `CLUSTER_WIDE`.
    Gateway(GatewayId),
}

pub struct ConfigChange {
    pub target: Target,
    /// A value of None restores the default. An error is returned only to an authorized caller: it can depend on the current values.
    pub settings: Result<Vec<Setting>, ErrorInfo>,
}

impl Target {
    fn resource(&self) -> Resource<'_> {
        match self {
            Self::Topic(name) => Resource::Topic(name),
            Self::Group(name) => Resource::Group(name),
            Self::Gateway(_) => Resource::Cluster,
        }
    }
}

/// Must pass before a listener returns the configs of the target.
pub fn authorize_describe(caller: Caller<'_>, target: &Target) -> Result<(), ErrorInfo> {
    caller.demand(Operation::DescribeConfigs, target.resource())
}

/// Whether a response about a topic may include its configs.
pub fn may_describe_topic(caller: Caller<'_>, topic: &str) -> bool {
    caller.may(Operation::DescribeConfigs, Resource::Topic(topic))
}

/// Must pass before a listener returns the names of all resources that have configs.
pub fn authorize_list(caller: Caller<'_>) -> Result<(), ErrorInfo> {
    caller.demand(Operation::DescribeConfigs, Resource::Cluster)
}

/// Requires AlterConfigs on each target.
pub async fn alter(
    caller: Caller<'_>,
    changes: Vec<Result<ConfigChange, ErrorInfo>>,
    validate_only: bool,
) -> Vec<Result<(), ErrorInfo>> {
    let authorized = |ConfigChange { target, settings }| {
        caller.demand(Operation::AlterConfigs, target.resource())?;
        command(caller, target, settings?, validate_only)
    };
    let commands = changes.into_iter().map(|change| change.and_then(authorized)).collect();
    caller.propose_each(commands).await.into_iter().map(|outcome| outcome.map(drop)).collect()
}

/// For a caller that is already authorized.
pub(super) fn command(
    caller: Caller<'_>,
    target: Target,
    settings: Vec<Setting>,
    validate_only: bool,
) -> Result<Command, ErrorInfo> {
    Ok(match target {
        Target::Topic(name) => {
            check_topic_configs(caller.gateway, &settings)?;
            let topic = caller.gateway.cluster.view.read(|state| state.topic_by_name(&name).cloned());
            let topic = topic.ok_or_else(|| unknown_topic(&name))?;
            check_replication_path(caller, &settings)?;
            let settings = forwarding::of_topic(caller, &name, topic.partitions.len(), settings)?;
            AlterTopic { topic: topic.id, settings, validate_only }.into()
        }
        Target::Group(name) => {
            AlterGroup { settings: forwarding::of_group(caller, &name, settings)?, name, validate_only }.into()
        }
        Target::Gateway(gateway) => AlterBroker { gateway, settings, validate_only }.into(),
    })
}

/// Validates what the metadata quorum cannot: only gateways know whether a bucket is configured.
pub(super) fn check_topic_configs(gateway: &Gateway, settings: &[Setting]) -> Result<(), ErrorInfo> {
    let is_true = |value: &String| value.trim().eq_ignore_ascii_case("true");
    let wanted = |s: &Setting| s.name == "remote.storage.enable" && s.value.as_ref().is_some_and(is_true);
    if gateway.storage.bucket.is_some() || !settings.iter().any(wanted) {
        return Ok(());
    }
    let why =
        "remote.storage.enable=true needs a bucket: name one under objects.url in the gateways' configuration files";
    Err(ErrorInfo::new(ErrorCode::InvalidConfig, why))
}

/// The metadata quorum does not know whether gateways have a bucket.
pub(super) fn check_replication_path(caller: Caller<'_>, changes: &[Setting]) -> Result<(), ErrorInfo> {
    let needs_bucket =
        |change: &Setting| change.name == REPLICATION_PATH && change.value.as_deref().map(str::trim) == Some("bucket");
    if caller.gateway.storage.bucket.is_none() && changes.iter().any(needs_bucket) {
        let message = format!("{REPLICATION_PATH}=bucket needs a bucket: set objects.url on the gateways");
        return Err(ErrorInfo::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}
