//! Which topic configs are copied, and the changes that give the target those of the source.

use std::collections::{BTreeMap, BTreeSet};

use esker_client::MirrorWriter;
use esker_metadata_core::settings::{Mirrored, topic_config};

use crate::error::{Error, Result};
use crate::names::Names;
use crate::source::Configs;

pub const FORWARD_TO: &str = "esker.forward.to";
const CHECK_TOPIC: &str = "esker.check.topic";
const UNDELETE: &str = "esker.records.undelete.ms";
pub const RETENTION: [&str; 2] = ["retention.bytes", "retention.ms"];
/// Prefixes of other brokers' configs about replication, tiering and their own operation.
const LOCAL: [&str; 9] = [
    "confluent.",
    "follower.",
    "leader.",
    "local.retention.",
    "message.format.",
    "min.insync.",
    "redpanda.",
    "remote.",
    "unclean.",
];

pub type Settings = BTreeMap<String, String>;

/// The configs of an existing topic of the target.
pub struct Current {
    pub effective: Settings,
    pub overrides: Vec<String>,
}

/// None resets a config.
#[derive(Clone, Debug, Default)]
pub struct Changes(pub BTreeMap<String, Option<String>>);

#[derive(Debug, Default)]
pub struct Plan {
    /// These decide which records are deleted, and have a meaning only together: all are copied, or none.
    pub deleting: Changes,
    /// These need their target topics.
    pub timers: Changes,
    /// Each of these is left out if the target rejects it.
    pub other: Changes,
}

fn mirrored(key: &str) -> Mirrored {
    match topic_config(key) {
        Some(config) => config.mirrored,
        None if LOCAL.iter().any(|start| key.starts_with(start)) => Mirrored::Never,
        None => Mirrored::IfOverridden,
    }
}

/// The topics to which a timer topic writes, by their names at the source.
pub fn forwarding_targets(source: &Configs) -> impl Iterator<Item = &str> {
    [FORWARD_TO, CHECK_TOPIC].into_iter().filter_map(|key| source.value(key)).filter(|name| !name.is_empty())
}

impl Plan {
    /// `current` is None for a new topic.
    pub fn new(source: &Configs, current: Option<&Current>, archive: bool, names: &Names) -> Result<Self> {
        let mut plan = Self::default();
        if archive && current.is_none() {
            // An archive starts without a limit. After that, the limit is the operator's.
            plan.deleting.0.extend(RETENTION.map(|key| (key.to_owned(), Some("-1".to_owned()))));
        }
        let has_targets = forwarding_targets(source).all(|name| names.has_topic(name));
        for (key, (value, is_override)) in &source.0 {
            let (changes, is_followed, is_required) = match mirrored(key) {
                Mirrored::Never => continue,
                Mirrored::Retention | Mirrored::Compaction if archive => continue,
                _ if archive && key == UNDELETE => continue,
                Mirrored::Timer if !has_targets => continue,
                Mirrored::Retention => (&mut plan.deleting, true, true),
                Mirrored::Compaction if source.is_compacted() => (&mut plan.deleting, true, true),
                Mirrored::Compaction | Mirrored::IfDifferent => (&mut plan.other, current.is_some(), false),
                Mirrored::Always => (&mut plan.other, true, false),
                Mirrored::Timer => (&mut plan.timers, false, false),
                Mirrored::IfOverridden => (&mut plan.other, false, false),
            };
            let value = match value {
                Some(value) => on_target(key, value, names),
                None if is_required => return Err(Error::Rejected(format!("the source hides the value of {key}"))),
                None => continue,
            };
            let has = current.and_then(|current| current.effective.get(key));
            if is_followed || *is_override {
                if has.is_none_or(|has| !is_same(key, has, &value)) {
                    changes.0.insert(key.clone(), Some(value));
                }
            } else if current.is_some_and(|current| current.overrides.contains(key)) {
                // The operator of the target may have chosen a longer grace period.
                let protects = key == UNDELETE && has.and_then(|has| has.parse::<i64>().ok()) >= value.parse().ok();
                if !protects {
                    changes.0.insert(key.clone(), None);
                }
            }
        }
        Ok(plan)
    }
}

impl Changes {
    pub fn set(&self) -> Vec<(&str, &str)> {
        self.0.iter().filter_map(|(key, value)| Some((key.as_str(), value.as_deref()?))).collect()
    }

    pub fn reset(&self) -> Vec<&str> {
        self.0.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.as_str()).collect()
    }
}

/// The value with the same meaning on the target.
fn on_target(key: &str, value: &str, names: &Names) -> String {
    match (key, value.parse::<i64>()) {
        (FORWARD_TO | CHECK_TOPIC, _) => names.on_target(value),
        ("max.message.bytes", Ok(bytes)) => bytes.min(MirrorWriter::BATCH_BYTES_MAX as i64).to_string(),
        // Any negative value means no limit.
        ("retention.bytes" | "retention.ms", Ok(..0)) => "-1".to_owned(),
        ("delete.retention.ms", Ok(..0)) => i64::MAX.to_string(),
        _ => value.to_owned(),
    }
}

fn is_same<'a>(key: &str, a: &'a str, b: &'a str) -> bool {
    let words = |value: &'a str| value.split(',').map(str::trim).collect::<BTreeSet<_>>();
    a == b || (key == "cleanup.policy" && words(a) == words(b))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Configs are `KEY=VALUE`, after a `!` if the topic overrides them. Returns the three groups of changes.
    fn plan(source: &str, target: Option<&str>, archive: bool) -> [String; 3] {
        let parse = |text: &str| -> Vec<(String, String, bool)> {
            let pairs = text.split_whitespace().map(|pair| pair.split_once('=').expect("a pair"));
            pairs.map(|(key, value)| (key.replace('!', ""), value.to_owned(), key.starts_with('!'))).collect()
        };
        let source = Configs(parse(source).into_iter().map(|(key, value, set)| (key, (Some(value), set))).collect());
        let current = target.map(|target| Current {
            effective: parse(target).into_iter().map(|(key, value, _)| (key, value)).collect(),
            overrides: parse(target).into_iter().filter(|(.., set)| *set).map(|(key, ..)| key).collect(),
        });
        let plan = Plan::new(&source, current.as_ref(), archive, &names()).expect("a plan");
        [plan.deleting, plan.timers, plan.other].map(|changes| {
            let each = changes.0.iter().map(|(key, value)| format!("{key}={}", value.as_deref().unwrap_or("RESET")));
            each.collect::<Vec<_>>().join(" ")
        })
    }

    fn names() -> Names {
        Names::new(vec!["*".to_owned()], Vec::new(), vec!["excluded".to_owned()], "red.".to_owned()).expect("valid")
    }

    #[test]
    fn effective_retention_and_overrides_are_copied_but_not_replication() {
        let source = "retention.ms=7 !retention.bytes=-2 !cleanup.policy= !max.message.bytes=104857600 segment.ms=9 \
                      !segment.bytes=2000 !min.insync.replicas=3 !esker.write.quorum=1 !esker.future=1";
        let other = "esker.future=1 max.message.bytes=52428800 segment.bytes=2000";
        assert_eq!(plan(source, None, false), ["cleanup.policy= retention.bytes=-1 retention.ms=7", "", other]);
        let (source, target) =
            ("!cleanup.policy=delete,compact delete.retention.ms=5", "cleanup.policy=compact,delete");
        assert_eq!(plan(source, Some(target), false), ["delete.retention.ms=5", "", ""]);
    }

    #[test]
    fn a_hidden_retention_config_is_an_error() {
        let source = Configs([("cleanup.policy".to_owned(), (None, true))].into());
        assert!(Plan::new(&source, None, false, &names()).is_err());
    }

    #[test]
    fn a_removed_override_is_reset_unless_it_protects_records() {
        let source = "segment.ms=9 flush.ms=9 local.retention.ms=9 esker.forward.to= esker.records.undelete.ms=9";
        let target = "!segment.ms=1 flush.ms=1 !local.retention.ms=1 !esker.forward.to=x !esker.records.undelete.ms=10";
        assert_eq!(plan(source, Some(target), false), ["", "esker.forward.to=RESET", "segment.ms=RESET"]);
        assert_eq!(plan(source, Some("!esker.records.undelete.ms=0"), false)[2], "esker.records.undelete.ms=RESET");
    }

    #[test]
    fn an_archive_gets_no_config_that_deletes_records() {
        let source = "retention.ms=7 !cleanup.policy=compact !delete.retention.ms=5 !esker.records.undelete.ms=0";
        assert_eq!(plan(source, None, true), ["retention.bytes=-1 retention.ms=-1", "", ""]);
        assert_eq!(plan(source, Some("!retention.ms=9"), true), ["", "", ""]);
    }

    #[test]
    fn timers_forward_only_to_the_mirror_of_their_target() {
        let (source, target) = ("!esker.forward.to=out !esker.forward.delays.ms=1,1", "!esker.forward.delays.ms=1");
        assert_eq!(plan(source, Some(target), false)[1], "esker.forward.delays.ms=1,1 esker.forward.to=red.out");
        assert_eq!(plan("!esker.forward.to=excluded", Some(""), false)[1], "");
    }
}
