//! One row of the table of topic configs.

use esker_types::Quorum;

use super::Draft;
use super::text::{self, Accepts};
use crate::records::TopicSettings;
use crate::reply::Reject;

#[derive(Clone, Copy)]
pub struct TopicConfig {
    pub name: &'static str,
    pub kind: ConfigType,
    pub mirrored: Mirrored,
    /// The dynamic broker configs that set the default of all topics, in order of precedence.
    pub cluster_defaults: &'static [&'static str],
    pub(super) default: DefaultValue,
    pub(super) storage: Storage,
    pub(super) listed: Listed,
    /// The name under which DescribeConfigs reports the built-in default.
    pub(super) synonym: &'static str,
    since: u32,
    other_values_since: u32,
    is_ignored: bool,
    help: &'static str,
}

/// With Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigType {
    Boolean = 1,
    Text = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

/// When a mirror copies a config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mirrored {
    /// The config is about replication, tiering or the cluster's own operation.
    Never,
    /// Together with all other configs that decide which records are deleted. Not to an archive.
    Retention,
    /// Like `Retention` if the topic is compacted, otherwise like `IfDifferent`.
    Compaction,
    /// To every mirror topic, so that the target's cluster-wide defaults do not matter.
    Always,
    /// If the effective values differ.
    IfDifferent,
    /// If the topics to which a timer topic writes are mirrored too.
    Timer,
    /// While the source topic overrides it.
    IfOverridden,
}

#[derive(Clone, Copy)]
pub(super) enum DefaultValue {
    Number(i64),
    Literal(&'static str),
    /// From the topic's other configs and the cluster's quorum.
    Computed(fn(&TopicSettings, Quorum) -> String),
}

#[derive(Clone, Copy)]
pub(super) enum Storage {
    /// By name, in `TopicSettings::kept`. New configs use this, and are read with [`TopicSettings::value`].
    AsText(Accepts),
    /// The same, but an empty value restores the default.
    AsTextUnlessEmpty(Accepts),
    Field {
        get: fn(&TopicSettings, Quorum) -> Option<String>,
        set: fn(&mut Draft, &str, Option<&str>) -> Result<(), Reject>,
    },
}

/// Whether DescribeConfigs lists a config.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Listed {
    Always,
    /// Kafka 4 has removed the config.
    IfSet,
    /// `State::describe_topic` adds it, because its default depends on the cluster's history.
    ByState,
    Never,
}

pub(super) const fn config(
    name: &'static str,
    kind: ConfigType,
    default: DefaultValue,
    storage: Storage,
) -> TopicConfig {
    TopicConfig {
        name,
        kind,
        mirrored: Mirrored::IfOverridden,
        cluster_defaults: &[],
        default,
        storage,
        listed: Listed::Always,
        synonym: name,
        since: 0,
        other_values_since: 0,
        is_ignored: false,
        help: "",
    }
}

impl TopicConfig {
    pub fn documentation(&self) -> String {
        if self.is_ignored { format!("Ignored. {}", self.help) } else { self.help.to_owned() }
    }

    /// The `cluster.version` that is required to set this value. None resets the config.
    pub(crate) fn version_for(&self, value: Option<&str>) -> u32 {
        match value.is_some_and(|value| Some(value.trim()) != self.default.fixed().as_deref()) {
            true => self.since.max(self.other_values_since),
            false => self.since,
        }
    }

    /// The topic's override.
    pub(super) fn get(&self, topic: &TopicSettings, cluster: Quorum) -> Option<String> {
        match self.storage {
            Storage::Field { get, .. } => get(topic, cluster),
            Storage::AsText(_) | Storage::AsTextUnlessEmpty(_) => text::get(&topic.kept, self.name).map(str::to_owned),
        }
    }

    pub(super) fn set(&self, draft: &mut Draft, value: Option<&str>) -> Result<(), Reject> {
        let stored = match self.storage {
            Storage::Field { set, .. } => return set(draft, self.name, value),
            Storage::AsText(accepts) => value.map(|value| accepts.parse(self.name, value)).transpose()?,
            Storage::AsTextUnlessEmpty(accepts) => accepts.parse_unless_empty(self.name, value)?,
        };
        text::put(&mut draft.topic.kept, self.name, stored);
        Ok(())
    }

    pub(super) const fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    /// The config is validated and stored, but has no effect.
    pub(super) const fn ignored(self, reason: &'static str) -> Self {
        Self { help: reason, is_ignored: true, ..self }
    }

    pub(super) const fn since(self, since: u32) -> Self {
        Self { since, ..self }
    }

    /// Earlier versions accept only the default.
    pub(super) const fn other_values_since(self, other_values_since: u32) -> Self {
        Self { other_values_since, ..self }
    }

    pub(super) const fn mirrored(self, mirrored: Mirrored) -> Self {
        Self { mirrored, ..self }
    }

    pub(super) const fn listed(self, listed: Listed) -> Self {
        Self { listed, ..self }
    }

    pub(super) const fn synonym(self, synonym: &'static str) -> Self {
        Self { synonym, ..self }
    }

    pub(super) const fn cluster_defaults(self, names: &'static [&'static str]) -> Self {
        Self { cluster_defaults: names, synonym: names[0], ..self }
    }
}

impl DefaultValue {
    /// None if it is computed.
    pub fn fixed(&self) -> Option<String> {
        match self {
            Self::Number(number) => Some(number.to_string()),
            Self::Literal(text) => Some((*text).to_owned()),
            Self::Computed(_) => None,
        }
    }

    pub fn of(&self, topic: &TopicSettings, cluster: Quorum) -> String {
        match self {
            Self::Computed(compute) => compute(topic, cluster),
            _ => self.fixed().unwrap_or_default(),
        }
    }
}
