//! `esker metadata` and `esker cluster finalize`: by any gateway, and where none does it by the metadata nodes themselves.

use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use esker_client::native::{Finalized, ListedVoters, QuorumMember};
use esker_client::{Admin, Error, ErrorCode};
use esker_metadata_client::MetadataStore;
use esker_metadata_client::admin::{AddMember, AdminAsk, AdminReply, ListMembers, RemoveMember};
use esker_metadata_core::{FinalizeVersion, VERSION_MAX};
use serde_json::json;

use super::quorum::{self, CALL_TIMEOUT};
use super::{connect, table};
use crate::args::{MetadataAdmin, Quorum, Reach, Way};
use crate::parse;

pub async fn run(command: MetadataAdmin) -> Result<()> {
    match command {
        MetadataAdmin::Add { node, reach } => {
            let (name, address) = parse::node(&node)?;
            let direct = members(&reach.quorum, AdminAsk::Add(AddMember { address: address.clone() }));
            either(&reach, Some(CALL_TIMEOUT), async |admin| admin.add_voter(&address).await, direct).await?;
            eprintln!("{name} is a member of the metadata quorum");
        }
        MetadataAdmin::Remove { name, reach } => {
            let direct = members(&reach.quorum, AdminAsk::Remove(RemoveMember { member: name.clone() }));
            either(&reach, None, async |admin| admin.remove_voter(&name).await, direct).await?;
            eprintln!("removed {name} from the metadata quorum; stop its process");
        }
        MetadataAdmin::List { reach, output } => {
            let direct = members(&reach.quorum, AdminAsk::Members(ListMembers {}));
            list(either(&reach, None, async |admin| admin.list_voters().await, direct).await?.members, output.json);
        }
    }
    Ok(())
}

pub async fn finalize(reach: &Reach) -> Result<()> {
    let direct = async {
        let links = quorum::links(&reach.quorum, &reach.quorum.metadata, false).await?;
        let store = esker_runtime::metadata_client::metadata_store(links.network(), &reach.quorum.metadata)?;
        let proposed = store.propose(vec![FinalizeVersion { version: VERSION_MAX }.into()]).await?;
        proposed.single().map_err(|reject| anyhow!("{}", reject.reason))?;
        Ok(Finalized { version: VERSION_MAX })
    };
    let Finalized { version } = either(reach, None, async |admin| admin.finalize(VERSION_MAX).await, direct).await?;
    eprintln!("the cluster writes version {version} from now on");
    Ok(())
}

/// Metadata nodes are asked only where gateways have surely done nothing.
async fn either<T>(
    reach: &Reach,
    call_timeout: Option<Duration>,
    by_gateway: impl AsyncFnOnce(Admin) -> Result<T, Error>,
    by_metadata: impl Future<Output = Result<T>>,
) -> Result<T> {
    if reach.way == Way::Metadata {
        return by_metadata.await;
    }
    let gateways = match connect::connect_with(&reach.connect, call_timeout).await {
        Ok(client) => match by_gateway(client.admin()).await {
            Err(error) if matches!(error.code(), Some(ErrorCode::UnknownOpcode | ErrorCode::NotAuthorized)) => {
                anyhow!(error)
            }
            answered => return Ok(answered?),
        },
        Err(error) => error,
    };
    if reach.way == Way::Gateways {
        bail!("{gateways}; --metadata queries the metadata nodes directly");
    }
    by_metadata
        .await
        .map_err(|error| anyhow!("metadata nodes (--metadata): {error:#}. Gateways (--server): {gateways}"))
}

async fn members(quorum: &Quorum, ask: AdminAsk) -> Result<ListedVoters> {
    match quorum::asked(quorum, &quorum.metadata, ask, false).await? {
        AdminReply::Members(told) => Ok(ListedVoters { members: told.members }),
        _ => bail!("unexpected response from the node"),
    }
}

fn list(members: Vec<QuorumMember>, json: bool) {
    let mut rows = Vec::new();
    for QuorumMember { node, name, address, voter, leader, behind } in members {
        let role = match (leader, voter) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "learner",
        };
        if json {
            println!(
                "{}",
                json!({ "node": node.to_string(), "name": name, "address": address, "role": role, "behind": behind })
            );
        }
        rows.push(vec![name, address, role.to_owned(), behind.map_or("-".to_owned(), |n| n.to_string())]);
    }
    if !json {
        table::print(&["NAME", "ADDRESS", "ROLE", "BEHIND"], &rows);
    }
}
