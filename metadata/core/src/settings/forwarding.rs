//! Configs of timer topics and dead-letter topics. They are stored as text, beside the kept ones.

use super::shown::{SettingValue, Source, Synonym};
use super::{boolean, kept, not_one_of};
use crate::apply::{TOPIC_NAME_MAX, is_reserved};
use crate::queues::Forwarder;
use crate::records::TopicSettings;
use crate::reply::Reject;

pub const FORWARD_TO: &str = "esker.forward.to";
pub const FORWARD_DELAYS: &str = "esker.forward.delays.ms";
pub const CHECK_TOPIC: &str = "esker.check.topic";
pub const DEAD_LETTERS_ENABLE: &str = "errors.deadletterqueue.group.enable";
/// A [`Forwarder`], of a topic or of a group. Gateways add it to a change of the configs that forward, and reject it from clients.
pub const FORWARDER: &str = "esker.forward.principal";

/// With their defaults.
const SHOWN: [(&str, &str); 4] =
    [(DEAD_LETTERS_ENABLE, "false"), (CHECK_TOPIC, ""), (FORWARD_DELAYS, ""), (FORWARD_TO, "")];
const DELAYS_MAX: usize = 64;
const FORWARDER_BYTES_MAX: usize = 2_048;

/// The configs of a timer topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forwarding {
    pub to: String,
    /// The delay before each attempt. Empty: headers set the time.
    pub delays_ms: Vec<u32>,
    pub check_topic: Option<String>,
    pub by: Option<Forwarder>,
}

impl TopicSettings {
    /// None: this is not a timer topic.
    pub fn forwarding(&self) -> Option<Forwarding> {
        let chosen = |name| kept::chosen(&self.kept, name);
        Some(Forwarding {
            to: chosen(FORWARD_TO)?.to_owned(),
            delays_ms: chosen(FORWARD_DELAYS).and_then(delays).unwrap_or_default(),
            check_topic: chosen(CHECK_TOPIC).map(str::to_owned),
            by: chosen(FORWARDER).and_then(Forwarder::parse),
        })
    }

    pub fn takes_dead_letters(&self) -> bool {
        kept::chosen(&self.kept, DEAD_LETTERS_ENABLE) == Some("true")
    }

    pub(super) fn describe_forwarding(&self) -> impl Iterator<Item = SettingValue> {
        SHOWN.into_iter().map(|(name, default)| {
            let synonym = |value: &str, source| Synonym { name, value: value.to_owned(), source };
            let own = kept::chosen(&self.kept, name).map(|value| synonym(value, Source::Topic));
            SettingValue::of(name, own, synonym(default, Source::Default))
        })
    }
}

pub(crate) fn is_setting(name: &str) -> bool {
    name == FORWARDER || SHOWN.iter().any(|(shown, _)| *shown == name)
}

/// The value as it is stored. An empty one restores the default.
pub(crate) fn parse(name: &str, value: Option<&str>) -> Result<Option<String>, Reject> {
    let Some(text) = value.map(str::trim).filter(|text| !text.is_empty()) else { return Ok(None) };
    let (is_valid, wanted) = match name {
        DEAD_LETTERS_ENABLE => return Ok(boolean(name, Some(&text.to_ascii_lowercase()))?.map(|is| is.to_string())),
        FORWARD_DELAYS => (delays(text).is_some(), "1 to 64 delays in milliseconds, separated by commas"),
        FORWARDER => (text.len() <= FORWARDER_BYTES_MAX && Forwarder::parse(text).is_some(), "a principal"),
        _ => (is_target(text), "the name of a topic that is not internal"),
    };
    is_valid.then(|| Some(text.to_owned())).ok_or_else(|| not_one_of(name, text, wanted))
}

/// Whether records can be forwarded to a topic of this name.
pub(crate) fn is_target(name: &str) -> bool {
    let is_legal = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
    name.len() <= TOPIC_NAME_MAX && name.bytes().all(is_legal) && !is_reserved(name)
}

fn delays(text: &str) -> Option<Vec<u32>> {
    let delays: Option<Vec<u32>> = text.split(',').take(DELAYS_MAX + 1).map(|ms| ms.trim().parse().ok()).collect();
    delays.filter(|delays| delays.len() <= DELAYS_MAX && text.len() <= 16 * DELAYS_MAX)
}
