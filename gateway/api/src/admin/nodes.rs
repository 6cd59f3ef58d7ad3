//! Nodes that are to leave, and nodes that have left.

use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{Command, DrainBookie, DrainGateway, Duty, ForgetNode, LoseBookie, NodeRef, State};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::native::{self, Done, DrainNode, DrainPlan, Drained, ReplaceBookie};

use super::Caller;

/// Metadata stops giving it partitions; the controller moves those that it has.
pub async fn drain_gateway(caller: Caller<'_>, request: DrainNode) -> Result<Drained, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let view = &caller.gateway.cluster.view;
    let gateway = view.read(|state| state.gateway_by_name(&request.name).map(|gateway| gateway.id));
    let gateway = gateway.ok_or_else(|| unknown("gateway", &request.name))?;
    let command = Command::DrainGateway(DrainGateway { gateway, draining: !request.cancel });
    let (revision, _) = caller.propose(command).await?;
    let remaining = view.read(|state| {
        let owned = state.partitions().filter(|p| p.owner.as_ref().is_some_and(|owner| owner.gateway == gateway));
        owned.count() as u64
    });
    Ok(Drained { revision, remaining, ..Drained::default() })
}

/// New segments avoid it, and other bookies copy what it has. Asked again it tells how far that is.
pub async fn drain_bookie(caller: Caller<'_>, request: DrainNode) -> Result<Drained, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let view = &caller.gateway.cluster.view;
    let bookie = view.read(|state| state.bookie_by_name(&request.name).map(|bookie| bookie.id));
    let bookie = bookie.ok_or_else(|| unknown("bookie", &request.name))?;
    let command = Command::DrainBookie(DrainBookie { bookie, draining: !request.cancel });
    let (revision, _) = caller.propose(command).await?;
    Ok(drained(revision, view.read(|state| state.duty(bookie))))
}

pub async fn plan_drain(caller: Caller<'_>, request: DrainNode) -> Result<DrainPlan, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let state = caller.gateway.cluster.view.read(State::clone);
    let bookie = state.bookie_by_name(&request.name).ok_or_else(|| unknown("bookie", &request.name))?;
    let effect = state.plan_drain(bookie.id).map_err(|reject| ErrorInfo::new(reject.code, reject.reason))?;
    let mut plan = DrainPlan::default();
    (plan.segments, plan.blocked_topics) = (drained(state.revision(), effect.duty), effect.blocked_topics);
    Ok(plan)
}

fn drained(revision: u64, duty: Duty) -> Drained {
    Drained {
        revision,
        remaining: duty.moving + duty.needed,
        remaining_bytes: duty.moving_bytes,
        stuck: duty.needed,
        thin: duty.thin,
    }
}

/// The operator's word of R11, for one instance: the next empty disk wants it anew.
pub async fn replace_bookie(caller: Caller<'_>, request: ReplaceBookie) -> Result<Done, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let lost = caller.gateway.cluster.view.read(|state| to_lose(state, &request))?;
    let (revision, _) = caller.propose(lost).await?;
    tracing::warn!(bookie = request.name, by = %caller.principal.name, "a bookie's disk was declared lost");
    Ok(Done { revision })
}

fn to_lose(state: &State, ReplaceBookie { name, force }: &ReplaceBookie) -> Result<LoseBookie, ErrorInfo> {
    let bookie = state.bookie_by_name(name).ok_or_else(|| unknown("bookie", name))?;
    let refuse = |why: String| Err(ErrorInfo::new(ErrorCode::Precondition, why));
    if bookie.session.is_some() {
        return refuse(format!(
            "cannot replace the disk of {name} while it is running: run `esker bookie drain {name} --wait`, stop \
             it, then retry"
        ));
    }
    if let Some(segment) = state.duty(bookie.id).example.filter(|_| !force) {
        let record = state.partition(segment.partition);
        let (topic, index) =
            record.and_then(|p| Some((state.topic(p.topic)?.name.as_str(), p.index))).unwrap_or_default();
        return refuse(format!(
            "{name} may hold under-replicated records, for example of {topic}/{index}: start the bookies that are \
             down; if its disk is permanently lost, add --force"
        ));
    }
    Ok(LoseBookie { bookie: bookie.id, instance: bookie.instance })
}

pub async fn forget(caller: Caller<'_>, request: native::ForgetNode) -> Result<Done, ErrorInfo> {
    caller.demand(Operation::Alter, Resource::Cluster)?;
    let node = caller.gateway.cluster.view.read(|state| named(state, &request.name));
    let Some(node) = node else {
        // Members of the metadata quorum are none of its rows.
        let members = caller.gateway.cluster.store.members().await;
        if members.iter().any(|member| member.name == request.name) {
            let message =
                format!("{0} is a metadata node: `esker metadata remove {0}` removes it from the quorum", request.name);
            return Err(ErrorInfo::new(ErrorCode::InvalidRequest, message));
        }
        return Err(unknown("gateway or bookie", &request.name));
    };
    let (revision, _) = caller.propose(ForgetNode { node }).await?;
    Ok(Done { revision })
}

/// A gateway and a bookie may have the same name: the one that does not live is meant.
fn named(state: &State, name: &str) -> Option<NodeRef> {
    let gateway = state.gateway_by_name(name).map(|g| (NodeRef::Gateway(g.id), g.session.is_some()));
    let bookie = state.bookie_by_name(name).map(|b| (NodeRef::Bookie(b.id), b.session.is_some()));
    let mut nodes: Vec<(NodeRef, bool)> = gateway.into_iter().chain(bookie).collect();
    nodes.sort_by_key(|(_, lives)| *lives);
    nodes.first().map(|(node, _)| *node)
}

fn unknown(what: &str, name: &str) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::UnknownNode, format!("there is no {what} named {name:?}"))
}
