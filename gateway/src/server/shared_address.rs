//! What a load balancer in front of the gateways requires of their start and their readiness.

use std::time::Duration;

use esker_gateway_data::config::Config;
use esker_gateway_data::gateway::Gateway;
use esker_metadata_core::{State, feature};

const CUT_OFF_AFTER: Duration = Duration::from_secs(3);

pub fn check(config: &Config, state: &State) -> Result<(), String> {
    if config.has_shared_address() && !state.supports(feature::ZONE_TRAFFIC) {
        let version = feature::ZONE_TRAFFIC;
        return Err(format!(
            "shared-address requires cluster.version {version}: start without it, and run `esker cluster finalize` first"
        ));
    }
    Ok(())
}

/// Clients of a shared address cannot choose another gateway, so the balancer must.
pub fn ready(gateway: &Gateway) -> Result<(), String> {
    let cluster = &gateway.cluster;
    cluster.ready()?;
    if !gateway.config.has_shared_address() {
        return Ok(());
    }
    let (id, is_silent) = (cluster.registration.borrow().gateway, cluster.store.quorum_silence() >= CUT_OFF_AFTER);
    cluster.view.read(|state| {
        let live = || state.bookies().filter(|bookie| bookie.session.is_some());
        if state.gateway(id).is_some_and(|own| own.draining) {
            Err("this gateway is draining".to_owned())
        // An outage of the metadata quorum alone must not remove every gateway from the balancer.
        } else if is_silent
            && 2 * live().filter(|bookie| gateway.storage.bookies.is_down(bookie.id)).count() > live().count()
        {
            Err("this gateway reaches neither the metadata quorum nor most bookies".to_owned())
        } else {
            Ok(())
        }
    })
}
