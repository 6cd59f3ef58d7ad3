//! The two clusters of a mirror, and which of the target's topics belong to it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use esker_client::native::{MirrorPartition, MirrorSource, MirrorState, MirrorTopic};
use esker_client::{Admin, Client, ErrorCode};
use esker_gateway_core::mirror::advice;
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::config::Config;
use crate::diverged::Diverged;
use crate::error::{Error, Result};
use crate::names::{matches, matches_any};
use crate::source::{Layout, Source};

/// Small requests to the target that one command keeps in flight.
pub const REQUESTS_IN_FLIGHT: usize = 32;

/// Receives one line for each step of a command.
pub type Progress<'a> = &'a (dyn Fn(&str) + Sync);

/// Cheap to clone.
#[derive(Clone)]
pub struct Mirror {
    pub(crate) config: Arc<Config>,
    pub(crate) source: Source,
    pub(crate) target: Client,
}

/// A mirror topic on the target, with its name at the source.
#[derive(Clone, Debug)]
pub struct Topic {
    pub at_source: String,
    pub on_target: MirrorTopic,
    pub diverged: Diverged,
}

impl Mirror {
    /// Sends no request yet.
    ///
    /// # Errors
    /// If a certificate or key file is unusable.
    pub fn new(config: Config, target: Client) -> Result<Self> {
        Ok(Self { source: Source::new(config.source.clone())?, config: Arc::new(config), target })
    }

    pub(crate) fn admin(&self) -> Admin {
        self.target.admin()
    }

    /// The target's mirror topics that the configuration selects, whatever their source is.
    pub(crate) async fn topics(&self) -> Result<Vec<Topic>> {
        let topics = self.admin().list_mirrors().await?.into_iter().filter(|topic| topic.state() != MirrorState::None);
        let selected = topics.filter_map(|on_target| {
            let at_source = self.config.names.topic_at_source(&on_target.name)?.to_owned();
            Some(Topic::new(&at_source, on_target))
        });
        Ok(selected.collect())
    }

    /// The topics whose name in either cluster matches one of `patterns`; without patterns, all that come from this source. Fails
    /// if a pattern matches nothing, or a topic whose source is gone.
    pub(crate) async fn select(&self, patterns: &[String]) -> Result<Vec<Topic>> {
        let layout = self.source.refresh().await?;
        let mut topics = self.topics().await?;
        if patterns.is_empty() {
            topics.retain(|topic| topic.on_target.source.cluster_id == layout.cluster_id);
            return Ok(topics);
        }
        topics.retain(|topic| matches_any(patterns, &topic.at_source) || matches_any(patterns, &topic.on_target.name));
        let has_match = |pattern: &str| {
            topics.iter().any(|topic| matches(pattern, &topic.at_source) || matches(pattern, &topic.on_target.name))
        };
        if let Some(pattern) = patterns.iter().find(|pattern| !has_match(pattern)) {
            return Err(Error::Rejected(format!(
                "no mirror topic matches {pattern:?}; `esker mirror status` lists them"
            )));
        }
        topics.iter().try_for_each(|topic| topic.check_source(&layout))?;
        Ok(topics)
    }

    /// The selected topics of the source that have no mirror among `topics`.
    pub(crate) fn missing<'a>(&self, layout: &'a Layout, topics: &[Topic]) -> Vec<&'a str> {
        let known: BTreeSet<&str> = topics.iter().map(|topic| topic.at_source.as_str()).collect();
        // If the source is the target itself, copying the copies would never end.
        let copies: BTreeSet<&[u8]> = topics.iter().map(|topic| topic.on_target.id.as_slice()).collect();
        let originals = layout.topics.iter().filter(|(_, topic)| !copies.contains(&topic.id.0[..]));
        let names = originals.map(|(name, _)| name.as_str());
        names.filter(|name| self.config.names.has_topic(name) && !known.contains(name)).collect()
    }

    pub(crate) fn keeps_history(&self, topic: &Topic) -> bool {
        topic.on_target.archive || self.config.keep_history
    }

    /// The consumer group on the target in which `back` processes share partitions.
    pub(crate) fn back_group(&self) -> String {
        format!("{}-back", self.config.group)
    }

    /// The target's topics that a `back` process is copying. None: the user may not describe that group.
    pub(crate) async fn copied_back(&self) -> Option<BTreeSet<String>> {
        let members = match self.admin().describe_group(&self.back_group()).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => Vec::new(),
            described => described.ok()?.members,
        };
        Some(members.into_iter().flat_map(|member| member.assigned).map(|assigned| assigned.topic).collect())
    }
}

impl Topic {
    pub fn new(at_source: &str, mut on_target: MirrorTopic) -> Self {
        let diverged = Diverged::take_from(&mut on_target.source.cluster_id);
        Self { at_source: at_source.to_owned(), on_target, diverged }
    }

    /// Whether both are the same topic of the target, with the same source.
    pub fn is_same(&self, other: &Self) -> bool {
        self.on_target.id == other.on_target.id && self.on_target.source == other.on_target.source
    }

    pub fn name(&self) -> &str {
        &self.on_target.name
    }

    pub fn state(&self) -> MirrorState {
        self.on_target.state()
    }

    pub fn partitions(&self) -> u32 {
        self.on_target.mirrored_to.len() as u32
    }

    /// What the topic's state means for the operator.
    pub fn advice(&self) -> String {
        format!("{} {}", self.name(), advice(self.state()))
    }

    /// Whether the target accepts the mirror's appends.
    pub fn is_copied(&self) -> bool {
        matches!(self.state(), MirrorState::Following | MirrorState::Promoting)
    }

    /// Fails unless the source has the very topic that this one copies.
    pub fn check_source(&self, layout: &Layout) -> Result<()> {
        let (name, MirrorSource { cluster_id, topic_id, .. }) = (&self.at_source, &self.on_target.source);
        let reason = match layout.topics.get(name) {
            _ if *cluster_id != layout.cluster_id => {
                format!("{name} mirrors cluster {cluster_id}, but the source is cluster {}", layout.cluster_id)
            }
            None => format!("{name} was deleted at the source, or the mirror's user may not describe it"),
            Some(found) if !topic_id.is_empty() && !found.id.is_nil() && found.id.0[..] != topic_id[..] => {
                format!("{name} was recreated at the source; to copy the new topic, delete the old one on the target")
            }
            Some(_) => return Ok(()),
        };
        Err(Error::Rejected(reason))
    }
}

/// What a mirror of `topic` records about its source.
pub fn source_of(layout: &Layout, topic: &str) -> MirrorSource {
    let id = layout.topics.get(topic).map(|found| found.id).filter(|id| !id.is_nil());
    MirrorSource::new(&layout.cluster_id, id.as_ref().map_or(&[][..], |id| &id.0[..]))
}

/// Every partition of `topics`, by the names at the source.
pub fn at_source(topics: &[Topic]) -> Vec<(String, u32)> {
    topics.iter().flat_map(|topic| (0..topic.partitions()).map(|index| (topic.at_source.clone(), index))).collect()
}

/// The same partitions in the same order, by the names on the target.
pub fn on_target(topics: &[Topic]) -> Vec<(String, u32)> {
    topics.iter().flat_map(|topic| (0..topic.partitions()).map(|index| (topic.name().to_owned(), index))).collect()
}

/// Asks the leader of each partition on the target.
pub async fn describe(admin: &Admin, partitions: Vec<(String, u32)>) -> Result<Vec<MirrorPartition>> {
    let requests =
        stream::iter(partitions).map(|(topic, index)| async move { admin.describe_mirror(&topic, index).await });
    Ok(requests.buffered(REQUESTS_IN_FLIGHT).try_collect().await?)
}

/// For example "1 offset" or "2 offsets".
pub fn count(number: impl ToString, noun: &str) -> String {
    let number = number.to_string();
    format!("{number} {noun}{}", if number == "1" { "" } else { "s" })
}

pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}
