//! Recovery points: consistent cuts of the cluster in the bucket, which bound what a restore loses.
//!
//! The live gateway with the lowest id takes them ([`driver`]): it cuts the cluster ([`cut`]), has the leaders close and offload
//! the segments before the cut, and writes the point. Every gateway serves its requests ([`leaders`]). The decisions are in
//! `esker_cache_core::point`.

mod cut;
mod driver;
mod leaders;
mod status;

use std::sync::Arc;

use esker_cache::store::CredentialsKey;
use esker_metadata_core::State;
use esker_types::SessionId;

pub use self::status::request;
use esker_gateway_data::gateway::Gateway;

use super::stalls::name;
use crate::coordinators::groups::Groups;
use crate::coordinators::transactions::Transactions;

/// Cheap to clone.
#[derive(Clone)]
pub struct Points {
    pub gateway: Arc<Gateway>,
    pub groups: Groups,
    pub transactions: Transactions,
    /// None: recovery points hold no credentials.
    pub key: Option<CredentialsKey>,
}

/// The session of the gateway that takes the points.
fn taker(state: &State) -> Option<SessionId> {
    state.gateways().find_map(|gateway| gateway.session.filter(|session| state.session(*session).is_some()))
}

/// The bound, ms. 0: there is none.
fn max_age_ms(state: &State) -> u64 {
    state.cluster().filter(|_| !state.is_read_only()).map_or(0, |cluster| cluster.recovery_point_ms)
}
