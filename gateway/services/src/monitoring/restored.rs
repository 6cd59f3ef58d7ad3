//! Checks of a cluster that was restored from its bucket.

use esker_gateway_data::config::{Config, Mechanism};
use esker_metadata_core::State;
use esker_metadata_core::conditions::{Code, Finding};

/// Access control is part of each gateway's configuration, which a restore does not bring back.
pub fn check_access_control(config: &Config, state: &State) -> Result<(), String> {
    match state.cluster().is_some_and(|cluster| cluster.was_secured) && !config.has_access_control() {
        true if !config.allow_open => Err(
            "this cluster was restored from one with access control, and no listener of this gateway has authentication \
             or ACLs: set gateway.quic.login and gateway.kafka.login as on the original gateways, or set \
             gateway.allow-open=true to give every client full access"
                .to_owned(),
        ),
        _ => Ok(()),
    }
}

/// A listener accepts passwords, and the restored users have none.
pub fn no_passwords(config: &Config, state: &State) -> Option<Finding> {
    let others = config.listeners.values().flat_map(|listener| &listener.login);
    let mut mechanisms = config.quic.login.iter().chain(&config.kafka.login).chain(others);
    let is_restored = state.cluster().is_some_and(|cluster| cluster.incarnation > 0);
    // The decoy is created with the first password.
    let lost = is_restored && state.decoy().is_none() && mechanisms.any(|one| *one != Mechanism::Oauthbearer);
    let users = if lost { state.users().count() } else { 0 };
    (users > 0)
        .then(|| Finding::new(Code::NoPasswords, "cluster", format!("none of {users} restored users has a password")))
}
