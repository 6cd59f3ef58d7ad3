//! Members of the metadata quorum and the end of an upgrade, for operators who reach gateways alone.

use std::time::Duration;

use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::security::auth::Resource;
use esker_metadata_client::admin::{self, AddMember, AdminAsk, AdminReply, RemoveMember};
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{FinalizeVersion, VERSION_MAX};
use esker_net::{Address, RpcError};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::native::{AddVoter, Finalize, Finalized, ListVoters, ListedVoters, RemoveVoter};

use super::Caller;

/// A little longer than the leader waits for a new member to catch up.
const CHANGE: Duration = Duration::from_secs(320);

pub async fn list(caller: Caller<'_>, _: ListVoters) -> Result<ListedVoters, ErrorInfo> {
    caller.demand(Operation::Describe, Resource::Cluster)?;
    let members = caller.gateway.cluster.store.members().await;
    if members.is_empty() {
        return Err(ErrorInfo::new(
            ErrorCode::MetadataUnavailable,
            "no metadata node responds to the gateway: start them",
        ));
    }
    Ok(ListedVoters { members })
}

pub async fn add(caller: Caller<'_>, AddVoter { address }: AddVoter) -> Result<ListedVoters, ErrorInfo> {
    let what = format!("add voter {address}");
    change(caller, AdminAsk::Add(AddMember { address }), what).await
}

pub async fn remove(caller: Caller<'_>, RemoveVoter { member }: RemoveVoter) -> Result<ListedVoters, ErrorInfo> {
    let what = format!("remove voter {member}");
    change(caller, AdminAsk::Remove(RemoveMember { member }), what).await
}

pub async fn finalize(caller: Caller<'_>, request: Finalize) -> Result<Finalized, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let version = request.version_min.max(VERSION_MAX);
    caller.propose(FinalizeVersion { version }).await?;
    Ok(Finalized { version })
}

async fn change(caller: Caller<'_>, ask: AdminAsk, what: String) -> Result<ListedVoters, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    // No error that clients repeat: they give this call minutes, and the operator would hear nothing for so long.
    let no_leader = |why: &str| ErrorInfo::new(ErrorCode::Precondition, format!("{why}: see `esker cluster check`"));
    let outcome = match ask_leader(caller.gateway, ask, CHANGE).await {
        Ok(AdminReply::Members(now)) => {
            let names: Vec<&str> = now.members.iter().map(|member| member.name.as_str()).collect();
            tracing::info!(by = %caller.principal.name, ?names, "the members of the metadata quorum were changed");
            Ok(ListedVoters { members: now.members })
        }
        Ok(_) => Err(ErrorInfo::new(ErrorCode::Internal, "unexpected response from the metadata leader")),
        Err(RpcError::Remote(info)) if info.error_code() == Some(ErrorCode::NotLeader) => Err(no_leader(&info.message)),
        Err(RpcError::Remote(info)) => Err(info),
        Err(RpcError::NotSent(_)) => Err(no_leader("the gateway reaches no leader of the metadata quorum")),
        Err(error) => {
            let text = format!("{error}: `esker metadata list` shows whether it was done");
            Err(ErrorInfo::new(ErrorCode::TimedOutUnknown, text))
        }
    };
    caller.audit_outcome(what, &outcome);
    outcome
}

pub(super) async fn ask_leader(gateway: &Gateway, ask: AdminAsk, timeout: Duration) -> Result<AdminReply, RpcError> {
    let members = gateway.cluster.store.members().await;
    let leader_first = members.iter().filter(|m| m.leader).chain(members.iter().filter(|m| !m.leader));
    let nodes: Vec<Address> = leader_first.filter_map(|member| member.address.parse().ok()).collect();
    admin::ask_any(&gateway.cluster.peers, &nodes, ask, timeout).await
}
