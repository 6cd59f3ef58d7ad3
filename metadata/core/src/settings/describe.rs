use esker_types::Quorum;

use super::config::{Listed, Storage, TopicConfig};
use super::{TOPIC_CONFIGS, topic_config};
use crate::records::{TopicDefaults, TopicRecord, TopicSettings};
use crate::state::State;

/// Where a value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The topic's own.
    Topic,
    /// One gateway's own.
    Broker,
    /// Chosen for the whole cluster.
    Cluster,
    Default,
}

/// A value that a setting has or would have, under the name and in the unit in which it was given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    pub name: &'static str,
    pub value: String,
    pub source: Source,
}

/// A setting as `describe` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingValue {
    pub name: &'static str,
    /// What holds.
    pub value: String,
    pub source: Source,
    /// Where it comes from, and what would hold without that, down to the built-in default. Never empty.
    pub synonyms: Vec<Synonym>,
}

impl SettingValue {
    /// The first of what is `chosen` holds, else the built-in value.
    pub(crate) fn of(name: &'static str, chosen: impl IntoIterator<Item = Synonym>, builtin: Synonym) -> Self {
        let synonyms: Vec<Synonym> = chosen.into_iter().chain([builtin]).collect();
        let first = &synonyms[0];
        Self { name, value: first.value.clone(), source: first.source, synonyms }
    }

    pub fn is_default(&self) -> bool {
        self.source == Source::Default
    }

    /// The default of a rarely used config. The native API omits it.
    pub fn is_idle(&self) -> bool {
        self.is_default()
            && topic_config(self.name).is_some_and(|config| !matches!(config.storage, Storage::Field { .. }))
    }
}

impl State {
    /// Every config of the topic, in the order of names.
    pub fn describe_topic(&self, topic: &TopicRecord) -> Vec<SettingValue> {
        let quorum = self.cluster().map_or(topic.settings.quorum, |cluster| cluster.quorum);
        let mut all = topic.settings.describe(quorum, self.topic_defaults(topic));
        all.extend(self.describe_records_undelete_ms(topic.settings.records_undelete_ms).filter(|_| !topic.internal));
        all.sort_by_key(|shown| shown.name);
        all
    }
}

impl TopicSettings {
    /// Every setting, in the order of names. `cluster` holds the quorums of a topic that asked for none.
    pub fn describe(&self, cluster: Quorum, defaults: &TopicDefaults) -> Vec<SettingValue> {
        let describe = |config: &TopicConfig| {
            let (name, own) = (config.name, config.get(self, cluster));
            if config.listed != Listed::Always && (config.listed != Listed::IfSet || own.is_none()) {
                return None;
            }
            let default = config.default.of(self, cluster);
            let value = own.clone().or_else(|| defaults.value(config)).unwrap_or_else(|| default.clone());
            let own = own.map(|value| Synonym { name, value, source: Source::Topic });
            let builtin = Synonym { name: config.synonym, value: default, source: Source::Default };
            Some(SettingValue {
                value,
                ..SettingValue::of(name, own.into_iter().chain(defaults.synonyms(name)), builtin)
            })
        };
        TOPIC_CONFIGS.iter().filter_map(describe).collect()
    }
}
