//! Changes of settings.

use std::collections::BTreeSet;

use esker_kafka::{alter_configs, bounded, code, incremental_alter_configs};
use esker_metadata_core::Setting;
use esker_metadata_core::settings::ConfigType;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::configs::{
    BROKER, GROUP, SOURCE_BROKER, SOURCE_CLUSTER, SOURCE_GROUP, SOURCE_TOPIC, TOPIC, code_of, group_settings, target,
    topic_settings,
};
use super::session::{Session, message};
use super::{broker_configs, documentation};
use crate::admin::configs::{self, ConfigChange};

/// What IncrementalAlterConfigs does with a value; the last two are for lists.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
/// Settings that Kafka has no way to set by itself: replacing all others leaves them alone.
const KEPT: [&str; 2] = ["esker.ack.quorum", "esker.write.quorum"];

/// Changes to one resource, found good so far.
struct Change {
    resource_type: i8,
    resource_name: String,
    settings: Result<Vec<Setting>, ErrorInfo>,
}

/// What became of the change to one resource.
struct Changed {
    error_code: i16,
    error_message: Option<String>,
    resource_type: i8,
    resource_name: String,
}

/// AlterConfigs: what is not named goes back to its default.
pub async fn replace(session: &Session, request: alter_configs::Request) -> alter_configs::Response {
    let changes = request.resources.into_iter().map(|resource| {
        let named: BTreeSet<&str> = resource.configs.iter().map(|config| config.name.as_str()).collect();
        let others = match resource.resource_type {
            TOPIC => topic_settings(session, &resource.resource_name),
            GROUP => group_settings(session, &resource.resource_name),
            BROKER => broker_configs::shown(session, &resource.resource_name),
            _ => Ok(Vec::new()),
        };
        let settings = others.map(|others| {
            let reset = others
                .iter()
                .filter(|o| o.source == own_source(&resource) && !named.contains(o.name) && !KEPT.contains(&o.name))
                .map(|other| Setting { name: other.name.to_owned(), value: None });
            let set = resource.configs.iter().map(|c| Setting { name: c.name.clone(), value: c.value.clone() });
            set.chain(reset).collect()
        });
        Change { resource_type: resource.resource_type, resource_name: resource.resource_name, settings }
    });
    let changed = apply(session, changes.collect(), request.validate_only).await;
    let responses = changed.into_iter().map(|changed| alter_configs::ResourceResult {
        error_code: changed.error_code,
        error_message: changed.error_message,
        resource_type: changed.resource_type,
        resource_name: changed.resource_name,
    });
    alter_configs::Response { throttle_time_ms: 0, responses: responses.collect() }
}

/// Of values that were chosen for this very resource.
fn own_source(resource: &alter_configs::Resource) -> i8 {
    match resource.resource_type {
        GROUP => SOURCE_GROUP,
        BROKER if resource.resource_name.is_empty() => SOURCE_CLUSTER,
        BROKER => SOURCE_BROKER,
        _ => SOURCE_TOPIC,
    }
}

/// IncrementalAlterConfigs: what is not named stays.
pub async fn change(
    session: &Session,
    request: incremental_alter_configs::Request,
) -> incremental_alter_configs::Response {
    let changes = request.resources.into_iter().map(|resource| {
        let lists = resource.configs.iter().any(|config| matches!(config.config_operation, APPEND | SUBTRACT));
        let now = match resource.resource_type {
            TOPIC if lists => topic_settings(session, &resource.resource_name).unwrap_or_default(),
            _ => Vec::new(),
        };
        let settings = resource.configs.into_iter().map(|config| {
            let is_list = documentation::of(&config.name).0 == ConfigType::List;
            let value = match (config.config_operation, config.value) {
                (SET, Some(value)) => Some(value),
                (DELETE, _) => None,
                (operation @ (APPEND | SUBTRACT), Some(value)) if is_list => {
                    let now = now.iter().find(|shown| shown.name == config.name);
                    Some(merged(now.map_or("", |shown| &shown.value), &value, operation == APPEND))
                }
                (operation, _) => {
                    let name = bounded(config.name);
                    let why = format!("operation {operation} is not possible with {name}: it takes set and delete");
                    return Err(ErrorInfo::new(ErrorCode::InvalidConfig, why));
                }
            };
            Ok(Setting { name: config.name, value })
        });
        let settings = settings.collect();
        Change { resource_type: resource.resource_type, resource_name: resource.resource_name, settings }
    });
    let changed = apply(session, changes.collect(), request.validate_only).await;
    let responses = changed.into_iter().map(|changed| incremental_alter_configs::ResourceResult {
        error_code: changed.error_code,
        error_message: changed.error_message,
        resource_type: changed.resource_type,
        resource_name: changed.resource_name,
    });
    incremental_alter_configs::Response { throttle_time_ms: 0, responses: responses.collect() }
}

/// A list with some values added to it, each once, or taken out of it. Who changes it at the same time may be undone.
fn merged(list: &str, values: &str, add: bool) -> String {
    fn parts(text: &str) -> impl Iterator<Item = &str> {
        text.split(',').filter(|part| !part.is_empty())
    }
    let mut all: Vec<&str> = parts(list).collect();
    for value in parts(values) {
        match all.iter().position(|part| *part == value) {
            None if add => all.push(value),
            Some(at) if !add => drop(all.remove(at)),
            _ => {}
        }
    }
    all.join(",")
}

async fn apply(session: &Session, changes: Vec<Change>, validate_only: bool) -> Vec<Changed> {
    let (mut resources, mut items) = (Vec::new(), Vec::new());
    for Change { resource_type, resource_name, settings } in changes {
        let settings = match resource_type {
            BROKER => settings.and_then(broker_configs::reject_static),
            _ => settings,
        };
        items.push(target(session, resource_type, &resource_name).map(|target| ConfigChange { target, settings }));
        resources.push((resource_type, resource_name));
    }
    let outcomes = configs::alter(session.caller(), items, validate_only).await;
    let changed = resources.into_iter().zip(outcomes).map(|((resource_type, resource_name), outcome)| {
        let error = outcome.err();
        Changed {
            error_code: error.as_ref().map_or(code::NONE, |error| code_of(resource_type, error)),
            error_message: error.as_ref().and_then(message),
            resource_type,
            resource_name: bounded(resource_name),
        }
    });
    changed.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_take_values_once_and_give_them_back() {
        assert_eq!(merged("", "0:1,0:2", true), "0:1,0:2");
        assert_eq!(merged("0:1,0:2", "0:2,1:1", true), "0:1,0:2,1:1");
        assert_eq!(merged("0:1,0:2,1:1", "0:2,7:7", false), "0:1,1:1");
        assert_eq!(merged("delete", "delete", false), "");
    }
}
