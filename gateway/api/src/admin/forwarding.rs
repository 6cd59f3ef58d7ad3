//! Configs that make gateways copy records to another topic. The copies act as the principal that set the config, so a change
//! stores that principal with it.

use esker_gateway_core::queue::Settings;
use esker_gateway_data::security::auth::Resource;
use esker_gateway_services::queues::forwarder;
use esker_metadata_core::Setting;
use esker_metadata_core::group_settings::queues::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};
use esker_metadata_core::queues::SubscriptionKind;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::settings::forwarding::{CHECK_TOPIC, FORWARD_TO, FORWARDER};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::Caller;

/// Checks the timer configs among the changes to topic `name`, which has or will have this many partitions.
pub(super) fn of_topic(
    caller: Caller<'_>,
    name: &str,
    partitions: usize,
    mut changes: Vec<Setting>,
) -> Result<Vec<Setting>, ErrorInfo> {
    check_no_principal(&changes)?;
    let mut is_changed = false;
    for config in [FORWARD_TO, CHECK_TOPIC] {
        let Some(target) = value(&changes, config).flatten() else { continue };
        caller.demand(Operation::Read, Resource::Topic(name))?;
        caller.demand(Operation::Write, Resource::Topic(target))?;
        let count = caller.gateway.cluster.view.read(|state| Some(state.topic_by_name(target)?.partitions.len()));
        match count {
            _ if target == name => return Err(invalid(format!("{config} must name another topic than {name:?}"))),
            None => {
                return Err(invalid(format!("{config} names topic {target:?}, which does not exist: create it first")));
            }
            Some(count) if config == FORWARD_TO && count != partitions => {
                return Err(invalid(format!(
                    "a timer topic needs as many partitions as its target: {name:?} has {partitions}, {target:?} has {count}"
                )));
            }
            Some(_) => is_changed = true,
        }
    }
    let stored = caller.gateway.cluster.view.read(|state| state.topic_by_name(name)?.settings.forwarding());
    let to = value(&changes, FORWARD_TO).unwrap_or(stored.as_ref().map(|stored| stored.to.as_str()));
    let check =
        value(&changes, CHECK_TOPIC).unwrap_or(stored.as_ref().and_then(|stored| stored.check_topic.as_deref()));
    if is_changed && to.is_some() && to == check {
        return Err(invalid(format!(
            "{CHECK_TOPIC} must name another topic than {FORWARD_TO}: its consumers would receive undecided records"
        )));
    }
    if is_changed || value(&changes, FORWARD_TO).is_some() {
        changes.push(principal(caller, is_changed));
    }
    Ok(changes)
}

/// Checks the configs of subscriptions among the changes to group `name`.
pub(super) fn of_group(caller: Caller<'_>, name: &str, mut changes: Vec<Setting>) -> Result<Vec<Setting>, ErrorInfo> {
    check_no_principal(&changes)?;
    for change in changes.iter().filter(|change| Settings::NAMES.contains(&change.name.as_str())) {
        if let Some(value) = &change.value {
            Settings::share().set(&change.name, value).map_err(|error| invalid(error.to_string()))?;
        }
    }
    let configs = [DEAD_LETTER_TOPIC, DEAD_LETTER_COPY];
    let is_stored = |config: &str| {
        caller.gateway.cluster.view.read(|state| {
            let mut own =
                state.group(name).into_iter().flat_map(|group| group.settings.queue_settings(SubscriptionKind::Share));
            own.any(|setting| setting.name == config && setting.own.is_some())
        })
    };
    if configs.iter().any(|config| value(&changes, config).flatten().is_some()) {
        changes.push(principal(caller, true));
    } else if configs.iter().any(|config| value(&changes, config).is_some())
        && configs.iter().all(|config| value(&changes, config).is_some() || !is_stored(config))
    {
        changes.push(principal(caller, false));
    }
    Ok(changes)
}

/// None: the config is not changed. `Some(None)`: it is removed or emptied.
fn value<'a>(changes: &'a [Setting], config: &str) -> Option<Option<&'a str>> {
    let change = changes.iter().find(|change| change.name == config)?;
    Some(change.value.as_deref().map(str::trim).filter(|value| !value.is_empty()))
}

fn principal(caller: Caller<'_>, is_set: bool) -> Setting {
    Setting { name: FORWARDER.to_owned(), value: is_set.then(|| forwarder(caller.principal).to_string()) }
}

fn check_no_principal(changes: &[Setting]) -> Result<(), ErrorInfo> {
    match value(changes, FORWARDER) {
        Some(_) => Err(invalid(format!("{FORWARDER} cannot be set: it is the principal that sets the target topic"))),
        None => Ok(()),
    }
}

fn invalid(message: String) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::InvalidConfig, message)
}
