//! Subscriptions of the same name share the configs of one group. A request about one of them must not surprise the others.

use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::group_settings::queues::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, FILTER};
use esker_metadata_core::queues::SubscriptionKind;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{GroupSettings, Setting, TopicRecord};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::Caller;

/// The configs that decide whether a record is discarded.
const DISCARDING: [&str; 3] = [FILTER, DEAD_LETTER_TOPIC, DEAD_LETTER_COPY];
/// In an error message.
const NAMES_MAX: usize = 8;

/// The subscriptions of a name on other topics, including topics that can be undeleted.
struct Others<'a> {
    name: &'a str,
    topics: Vec<(String, SubscriptionKind)>,
    configs: GroupSettings,
}

/// A new subscription neither changes the others nor inherits a filter of theirs that the request does not repeat.
pub fn check_create(caller: Caller<'_>, topic: &str, name: &str, changes: &[Setting]) -> Result<(), ErrorInfo> {
    if !changes.is_empty() {
        caller.demand(Operation::AlterConfigs, Resource::Group(name))?;
    }
    // A recreated topic can have other configs than the deleted one, unless they would discard that one's records.
    let deleted = Others::of(caller, name, |other| other.name == topic && other.trashed.is_some());
    deleted.check_discarding(
        caller,
        changes,
        "purge the deleted topic of that name, or use another subscription name",
    )?;
    let others = Others::of(caller, name, |other| other.name != topic);
    let inherits_filter = !others.topics.is_empty()
        && !others.configs.queue_text(SubscriptionKind::Native, FILTER).is_empty()
        && changes.iter().all(|change| change.name != FILTER);
    match others.changed(changes).first().copied().or(inherits_filter.then_some(FILTER)) {
        Some(config) => Err(others.conflict(caller, config, "use another name, or pass the same value")),
        None => Ok(()),
    }
}

pub fn check_alter(caller: Caller<'_>, topic: &str, name: &str, changes: &[Setting]) -> Result<(), ErrorInfo> {
    let others = Others::of(caller, name, |other| other.name != topic || other.trashed.is_some());
    others.check_discarding(caller, changes, "add --all-topics to change all of them")
}

impl<'a> Others<'a> {
    fn of(caller: Caller<'_>, name: &'a str, is_other: impl Fn(&TopicRecord) -> bool) -> Self {
        caller.gateway.cluster.view.read(|state| {
            let topics = state.subscribed_topics(name).filter(|other| is_other(other));
            let topics =
                topics.filter_map(|other| Some((other.name.clone(), state.subscription(other.id, name)?.kind)));
            let configs = state.group(name).map_or(GroupSettings::NONE, |group| group.settings.clone());
            Self { name, topics: topics.collect(), configs }
        })
    }

    fn check_discarding(&self, caller: Caller<'_>, changes: &[Setting], advice: &str) -> Result<(), ErrorInfo> {
        let config = self.changed(changes).into_iter().find(|config| DISCARDING.contains(config));
        config.map_or(Ok(()), |config| Err(self.conflict(caller, config, advice)))
    }

    /// The configs whose effective value changes for one of them. The metadata quorum rejects invalid changes.
    fn changed(&self, changes: &[Setting]) -> Vec<&'static str> {
        let Ok(new) = self.configs.with(changes) else { return Vec::new() };
        let pairs =
            self.topics.iter().flat_map(|(_, kind)| self.configs.queue_settings(*kind).zip(new.queue_settings(*kind)));
        let changed = pairs.filter(|(old, new)| match old.name {
            // Its default depends on the topic.
            DEAD_LETTER_TOPIC => old.own != new.own,
            _ => old.own.unwrap_or(old.default) != new.own.unwrap_or(new.default),
        });
        changed.map(|(old, _)| old.name).collect()
    }

    /// Names only the topics that the caller may describe.
    fn conflict(&self, caller: Caller<'_>, config: &str, advice: &str) -> ErrorInfo {
        let visible = self.topics.iter().filter(|(topic, _)| caller.may(Operation::Describe, Resource::Topic(topic)));
        let mut names: Vec<String> =
            visible.take(NAMES_MAX).map(|(topic, _)| format!("{topic}/{}", self.name.escape_debug())).collect();
        if names.len() < self.topics.len() {
            names.push("subscriptions on other topics".to_owned());
        }
        let names = names.join(", ");
        let message =
            format!("subscriptions of one name share their configs, and {config} differs in {names}: {advice}");
        ErrorInfo::new(ErrorCode::InvalidConfig, message)
    }
}
