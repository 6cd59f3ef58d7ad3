//! What a node tells of itself, for people who can reach gateways alone.

use std::time::Duration;

use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::broker_settings::describe;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{CLUSTER_WIDE, State, settings::Source};
use esker_net::{Address, RpcError};
use esker_types::about::{About, AskAbout, SettingInfo};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, GatewayId, Role, opcode};
use esker_wire::native::GetAboutNode;

use super::Caller;

/// For the node to answer.
const ANSWER: Duration = Duration::from_secs(3);

struct Node {
    role: Role,
    address: String,
    /// Of a gateway.
    gateway: Option<GatewayId>,
}

pub async fn node(caller: Caller<'_>, request: GetAboutNode) -> Result<About, ErrorInfo> {
    caller.demand(Operation::DescribeConfigs, Resource::Cluster)?;
    let GetAboutNode { name, role, ask } = request;
    let members = caller.gateway.cluster.store.members().await;
    let members = members.into_iter().filter(|member| member.name == name);
    let mut nodes = caller.gateway.cluster.view.read(|state| named(state, &name));
    nodes.extend(members.map(|member| Node { role: Role::Metadata, address: member.address, gateway: None }));
    nodes.retain(|node| role.is_empty() || node.role.as_str() == role);
    let node = match &nodes[..] {
        [] => {
            let text = format!("there is no {} named {name:?}", if role.is_empty() { "node" } else { &role });
            return Err(ErrorInfo::new(ErrorCode::UnknownNode, text));
        }
        [one] => one,
        [first, second, ..] => {
            let (first, second) = (first.role.as_str(), second.role.as_str());
            let text =
                format!("a {first} and a {second} have the name {name}: write {first}/{name} or {second}/{name}");
            return Err(ErrorInfo::new(ErrorCode::InvalidRequest, text));
        }
    };
    let mut about = asked(caller, node, &name, ask).await?;
    if let Some(id) = node.gateway {
        about.settings.extend(caller.gateway.cluster.view.read(|state| changed(state, id)));
    }
    Ok(about)
}

async fn asked(caller: Caller<'_>, node: &Node, name: &str, ask: AskAbout) -> Result<About, ErrorInfo> {
    let silent = |why: String| ErrorInfo::new(ErrorCode::UnknownNode, format!("{name} does not respond: {why}"));
    let address: Address = node.address.parse().map_err(|error| silent(format!("{}: {error}", node.address)))?;
    let pool = &caller.gateway.cluster.peers;
    let question = || pool.ask::<About>(&address, node.role, opcode::ABOUT, &ask, ANSWER);
    let answer = match question().await {
        // Its last dial may have failed a moment ago, and it is back now.
        Err(RpcError::NotSent(_)) => {
            pool.forget(&address, node.role);
            question().await
        }
        other => other,
    };
    answer.map_err(|error| match error {
        RpcError::Remote(info) if info.error_code() == Some(ErrorCode::UnknownOpcode) => {
            let text = format!("{name} runs an older version, which does not report its details: upgrade it");
            ErrorInfo::new(ErrorCode::UnsupportedVersion, text)
        }
        RpcError::Remote(info) => info,
        error => silent(error.to_string()),
    })
}

fn named(state: &State, name: &str) -> Vec<Node> {
    let gateway = state.gateway_by_name(name).map(|gateway| Node {
        role: Role::Gateway,
        address: gateway.addresses.internal.clone(),
        gateway: Some(gateway.id),
    });
    let bookie = state.bookie_by_name(name);
    let bookie = bookie.map(|bookie| Node { role: Role::Bookie, address: bookie.address.clone(), gateway: None });
    gateway.into_iter().chain(bookie).collect()
}

/// Settings that were changed while the cluster runs, by Kafka's tools: they are in no file.
fn changed(state: &State, gateway: GatewayId) -> Vec<SettingInfo> {
    let Some(cluster) = state.cluster() else { return Vec::new() };
    let (all, own) = (state.broker(CLUSTER_WIDE).map(|row| &**row), state.broker(gateway).map(|row| &**row));
    let set = describe(all, own, cluster.quorum).into_iter().filter(|setting| setting.source != Source::Default);
    let told = set.map(|setting| SettingInfo {
        key: setting.name.to_owned(),
        value: setting.value,
        source: "cluster".to_owned(),
        place: match setting.source {
            Source::Broker => "kafka-configs, for this broker".to_owned(),
            _ => "kafka-configs, for all brokers".to_owned(),
        },
        ranked: true,
    });
    told.collect()
}
