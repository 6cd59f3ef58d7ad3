use std::collections::BTreeMap;
use std::time::Duration;

use esker_gateway_data::cluster::addresses;
use esker_gateway_data::cluster::round::Told;
use esker_gateway_data::read::open_segments;
use esker_gateway_data::security::auth::Resource;
use esker_metadata_client::admin::{self, AdminAsk, AdminReply, Member};
use esker_metadata_core::conditions::Code;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{BookieState, State};
use esker_net::RpcError;
use esker_types::error::ErrorInfo;
use esker_types::load::Plan;
use esker_types::{ErrorCode, GatewayId, InstanceId, Role};
use esker_wire::native::{
    BookieStatus, Check, Checked, ClusterStatus, GatewayStatus, GetClusterStatus, GetEvents, GetPlan, ListedEvents,
    MetadataNodeStatus,
};

use super::{Caller, quorum};

/// For the metadata leader to tell its plan.
const PLAN: Duration = Duration::from_secs(3);

pub async fn status(caller: Caller<'_>, _: GetClusterStatus) -> Result<ClusterStatus, ErrorInfo> {
    caller.demand(Operation::Describe, Resource::Cluster)?;
    let told = caller.gateway.cluster.round.ask().await;
    let mut status = caller.gateway.cluster.view.read(describe);
    status.bookie_bytes += open_segments::all_open_bytes(&caller.gateway.read).await;
    // Our copy of the metadata may be old news: who does not answer is not live, whatever it says.
    for bookie in status.bookies.iter_mut().filter(|bookie| told.silent(Role::Bookie, &bookie.name)) {
        "gone".clone_into(&mut bookie.state);
    }
    for gateway in status.gateways.iter_mut().filter(|gateway| told.silent(Role::Gateway, &gateway.name)) {
        gateway.live = false;
    }
    status.bookies.iter_mut().for_each(|bookie| bookie.full_in_seconds = told.full_in.get(&bookie.id).copied());
    // The quorum's own members are not rows of its state machine.
    status.metadata = told.members.iter().map(|member| metadata_node(member, &told)).collect();
    (status.conditions, status.checked) = (told.conditions.clone(), true);
    Ok(status)
}

/// What needs a person.
pub async fn check(caller: Caller<'_>, _: Check) -> Result<Checked, ErrorInfo> {
    caller.demand(Operation::Describe, Resource::Cluster)?;
    Ok(Checked { conditions: caller.gateway.cluster.round.ask().await.conditions.clone() })
}

pub async fn events(caller: Caller<'_>, _: GetEvents) -> Result<ListedEvents, ErrorInfo> {
    caller.demand(Operation::Describe, Resource::Cluster)?;
    Ok(ListedEvents { events: caller.gateway.cluster.round.events().await })
}

/// What the controller would move now.
pub async fn plan(caller: Caller<'_>, _: GetPlan) -> Result<Plan, ErrorInfo> {
    caller.demand(Operation::Describe, Resource::Cluster)?;
    let unavailable = |what: String| ErrorInfo::new(ErrorCode::MetadataUnavailable, what);
    match quorum::ask_leader(caller.gateway, AdminAsk::Plan(admin::GetPlan {}), PLAN).await {
        Ok(AdminReply::Plan(plan)) => Ok(plan),
        Ok(_) => Err(unavailable("unexpected response from the metadata leader".to_owned())),
        Err(RpcError::Remote(info)) if info.error_code() == Some(ErrorCode::UnsupportedVersion) => Err(ErrorInfo::new(
            ErrorCode::UnsupportedVersion,
            "the metadata leader runs an older version, which does not report a plan",
        )),
        Err(error) => Err(unavailable(format!("the metadata leader does not respond: {error}"))),
    }
}

fn metadata_node(member: &Member, told: &Told) -> MetadataNodeStatus {
    MetadataNodeStatus {
        id: member.node,
        name: member.name.clone(),
        address: member.address.clone(),
        // Whoever led when the majority went away does not lead any more.
        leader: member.leader && !told.holds(Code::QuorumLost),
        voter: member.voter,
        live: !told.silent(Role::Metadata, &member.name),
    }
}

fn describe(state: &State) -> ClusterStatus {
    let summary = state.summary();
    let mut held: BTreeMap<InstanceId, u64> = BTreeMap::new();
    for segment in state.segments() {
        segment.holders.iter().for_each(|member| *held.entry(member.instance).or_default() += 1);
    }
    let mut owned: BTreeMap<GatewayId, u64> = BTreeMap::new();
    for record in state.partitions() {
        record.open.iter().flat_map(|open| &open.members).for_each(|m| *held.entry(m.instance).or_default() += 1);
        if let Some(owner) = record.owner.as_ref().filter(|_| state.has_live_owner(record)) {
            *owned.entry(owner.gateway).or_default() += 1;
        }
    }
    let mut warnings = Vec::new();
    let bookies = state.bookies().map(|bookie| {
        let live = bookie.session.is_some_and(|session| state.session(session).is_some());
        let shown = match bookie.state {
            BookieState::Live if live => "live",
            BookieState::Live => "gone",
            BookieState::Draining => "draining",
            BookieState::ReadOnly => "read-only",
            BookieState::Lost => "lost",
        };
        BookieStatus {
            id: bookie.id.0,
            name: bookie.name.clone(),
            address: bookie.address.clone(),
            zone: bookie.zone.clone(),
            state: shown.to_owned(),
            segments: held.get(&bookie.instance).copied().unwrap_or(0),
            disk_total: bookie.disk_total,
            disk_used: bookie.disk_used,
            version: bookie.version,
            full_in_seconds: None,
        }
    });
    let bookies: Vec<BookieStatus> = bookies.collect();
    warnings
        .extend(bookies.iter().filter(|b| b.state == "gone").map(|b| format!("bookie {} does not respond", b.name)));
    if summary.ownerless > 0 {
        warnings.push(format!("{} partitions have no leader", summary.ownerless));
    }
    let gateways = state.gateways().map(|gateway| GatewayStatus {
        id: gateway.id.0,
        name: gateway.name.clone(),
        addresses: addresses(&gateway.addresses.quic),
        zone: gateway.zone.clone(),
        live: gateway.session.is_some_and(|session| state.session(session).is_some()),
        draining: gateway.draining,
        kafka: gateway.addresses.kafka.clone(),
        partitions: owned.get(&gateway.id).copied().unwrap_or(0),
        version: gateway.version,
    });
    ClusterStatus {
        cluster_id: summary.cluster.map(|id| id.0.to_vec()).unwrap_or_default(),
        version: state.cluster().map_or(0, |cluster| cluster.version),
        revision: state.revision(),
        metadata: Vec::new(),
        gateways: gateways.collect(),
        bookies,
        topics: summary.topics,
        partitions: summary.partitions,
        ownerless: summary.ownerless,
        bookie_bytes: state.partitions().map(|record| state.stored(record).on_bookies).sum(),
        object_bytes: state.partitions().map(|record| state.stored(record).in_objects).sum(),
        degraded_segments: state.wanting_copies(),
        warnings,
        conditions: Vec::new(),
        checked: false,
    }
}
