//! Settings of topics, groups, brokers and the cluster.

use std::collections::BTreeSet;

use esker_gateway_data::cluster::unknown_topic;
use esker_kafka::{bounded, code, describe_configs, list_config_resources};
use esker_metadata_core::GroupSettings;
use esker_metadata_core::group_settings::{HEARTBEAT_INTERVAL, SESSION_TIMEOUT};
use esker_metadata_core::queues::SubscriptionKind;
use esker_metadata_core::settings::{SettingValue, Source};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Interval};

use super::session::{Call, Session, message};
use super::{broker_configs, documentation, errors};
use crate::admin::configs::{self, Target};

pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const GROUP: i8 = 32;
/// Where a value comes from.
pub(super) const SOURCE_TOPIC: i8 = 1;
pub(super) const SOURCE_BROKER: i8 = 2;
pub(super) const SOURCE_CLUSTER: i8 = 3;
pub(super) const SOURCE_STATIC: i8 = 4;
const SOURCE_DEFAULT: i8 = 5;
pub(super) const SOURCE_GROUP: i8 = 8;

pub fn source(source: Source) -> i8 {
    match source {
        Source::Topic => SOURCE_TOPIC,
        Source::Broker => SOURCE_BROKER,
        Source::Cluster => SOURCE_CLUSTER,
        Source::Default => SOURCE_DEFAULT,
    }
}

/// A value as it is shown.
pub(super) struct Shown {
    pub(super) name: &'static str,
    pub(super) value: String,
    pub(super) source: i8,
    synonyms: Vec<describe_configs::Synonym>,
}

impl Shown {
    /// One that has no other place to come from.
    pub(super) fn plain(name: &'static str, value: String, source: i8) -> Self {
        let synonym = describe_configs::Synonym { name: name.to_owned(), value: Some(value.clone()), source };
        Self { name, value, source, synonyms: vec![synonym] }
    }
}

impl From<SettingValue> for Shown {
    fn from(setting: SettingValue) -> Self {
        let synonyms = setting.synonyms.into_iter().map(|synonym| describe_configs::Synonym {
            name: synonym.name.to_owned(),
            value: Some(synonym.value),
            source: source(synonym.source),
        });
        Self { name: setting.name, value: setting.value, source: source(setting.source), synonyms: synonyms.collect() }
    }
}

pub fn describe(session: &Session, request: describe_configs::Request) -> describe_configs::Response {
    let mut seen = BTreeSet::new();
    // Each once, however often it was named.
    let resources = request.resources.into_iter().filter(|r| seen.insert((r.resource_type, r.resource_name.clone())));
    let results = resources.map(|resource| {
        let shown = target(session, resource.resource_type, &resource.resource_name).and_then(|target| {
            configs::authorize_describe(session.caller(), &target)?;
            match target {
                Target::Topic(name) => topic_settings(session, &name),
                Target::Group(name) => group_settings(session, &name),
                Target::Gateway(_) => broker_configs::shown(session, &resource.resource_name),
            }
        });
        // Kafka has no other word for a broker that is not there, where only a look at it is asked for.
        let shown = shown.map_err(|error| ErrorInfo::new(refused_look(&error), error.message));
        // No names are all names, also in an empty list.
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let wanted = |name: &str| keys.is_empty() || keys.iter().any(|key| key == name);
        let (error_code, error_message, shown) = match shown {
            Ok(shown) => (code::NONE, None, shown),
            Err(error) => (code_of(resource.resource_type, &error), message(&error), Vec::new()),
        };
        describe_configs::ResourceResult {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: bounded(resource.resource_name.as_str()),
            configs: shown
                .into_iter()
                .filter(|setting| wanted(setting.name))
                .map(|setting| config(setting, request.include_synonyms, request.include_documentation))
                .collect(),
        }
    });
    describe_configs::Response { throttle_time_ms: 0, results: results.collect() }
}

pub(super) fn target(session: &Session, resource_type: i8, name: &str) -> Result<Target, ErrorInfo> {
    match resource_type {
        TOPIC => Ok(Target::Topic(name.to_owned())),
        GROUP => Ok(Target::Group(name.to_owned())),
        BROKER => session.gateway().cluster.view.read(|state| broker_configs::broker(state, name)).map(Target::Gateway),
        other => Err(ErrorInfo::new(ErrorCode::InvalidRequest, format!("no settings of resource type {other}"))),
    }
}

fn refused_look(error: &ErrorInfo) -> ErrorCode {
    match error.error_code() {
        Some(ErrorCode::UnknownNode) | None => ErrorCode::InvalidRequest,
        Some(other) => other,
    }
}

pub(super) fn code_of(resource_type: i8, error: &ErrorInfo) -> i16 {
    match error.error_code() {
        Some(ErrorCode::NotAuthorized) if resource_type == GROUP => code::GROUP_AUTHORIZATION_FAILED,
        Some(ErrorCode::NotAuthorized) if resource_type == BROKER => code::CLUSTER_AUTHORIZATION_FAILED,
        _ => errors::general(error),
    }
}

fn config(setting: Shown, include_synonyms: bool, include_documentation: bool) -> describe_configs::Config {
    let (kind, text) = documentation::of(setting.name);
    describe_configs::Config {
        name: setting.name.to_owned(),
        read_only: setting.source == SOURCE_STATIC,
        is_default: setting.source == SOURCE_DEFAULT,
        config_source: setting.source,
        is_sensitive: false,
        synonyms: if include_synonyms { setting.synonyms } else { Vec::new() },
        config_type: kind as i8,
        documentation: include_documentation.then_some(text),
        value: Some(setting.value),
    }
}

/// Checks no permission, like [`group_settings`] and [`broker_configs::shown`].
pub(super) fn topic_settings(session: &Session, name: &str) -> Result<Vec<Shown>, ErrorInfo> {
    session.gateway().cluster.view.read(|state| {
        let topic = state.topic_by_name(name).ok_or_else(|| unknown_topic(name))?;
        let shown = state.describe_topic(topic);
        Ok(shown.into_iter().map(Shown::from).collect())
    })
}

/// A group that has none of its own, or that is not there, shows what it would have.
pub(super) fn group_settings(session: &Session, name: &str) -> Result<Vec<Shown>, ErrorInfo> {
    let own = session.gateway().cluster.view.read(|state| state.group(name).map(|group| group.settings.clone()));
    let own = own.unwrap_or(GroupSettings::NONE);
    let config = &session.gateway().config.groups;
    let shown = |name, own: Option<String>, default: String| {
        let mut builtin = Shown::plain(name, default, SOURCE_DEFAULT);
        if [HEARTBEAT_INTERVAL, SESSION_TIMEOUT].contains(&name) {
            // The name of Kafka's broker config.
            builtin.synonyms[0].name.insert_str(0, "group.");
        }
        let Some(own) = own else { return builtin };
        let mut shown = Shown::plain(name, own, SOURCE_GROUP);
        shown.synonyms.extend(builtin.synonyms);
        shown
    };
    let time = |name, own: Option<u32>, default: Interval| {
        shown(name, own.map(|ms| ms.to_string()), default.0.as_millis().to_string())
    };
    let times = [
        time(HEARTBEAT_INTERVAL, own.consumer_heartbeat_interval_ms, config.consumer_heartbeat_interval),
        time(SESSION_TIMEOUT, own.consumer_session_timeout_ms, config.consumer_session_timeout),
    ];
    // The defaults of a native subscription differ.
    let kind =
        session.gateway().cluster.view.read(|state| {
            state.subscribed_topics(name).find_map(|topic| Some(state.subscription(topic.id, name)?.kind))
        });
    let queues = own.queue_settings(kind.unwrap_or(SubscriptionKind::Share));
    let queues = queues.map(|setting| shown(setting.name, setting.own.map(str::to_owned), setting.default.to_owned()));
    Ok(times.into_iter().chain(queues).collect())
}

/// Resources with settings of their own. Version 0 asked for clients' metrics alone, which there are none of.
pub fn list(
    session: &Session,
    call: &Call,
    request: list_config_resources::Request,
) -> list_config_resources::Response {
    if let Err(error) = configs::authorize_list(session.caller()) {
        return list_config_resources::Response { error_code: errors::cluster(&error), ..Default::default() };
    }
    let wanted =
        |kind: i8| call.version > 0 && (request.resource_types.is_empty() || request.resource_types.contains(&kind));
    let config_resources = session.gateway().cluster.view.read(|state| {
        let topics = state.topics().map(|topic| (topic.name.clone(), TOPIC));
        let brokers = super::brokers::brokers(session, state).into_iter().map(|broker| (broker.id.to_string(), BROKER));
        let groups = state.groups().map(|group| (group.name.clone(), GROUP));
        let all = topics.chain(brokers).chain(groups).filter(|(_, kind)| wanted(*kind));
        all.map(|(resource_name, resource_type)| list_config_resources::Resource { resource_name, resource_type })
            .collect()
    });
    list_config_resources::Response { config_resources, ..Default::default() }
}
