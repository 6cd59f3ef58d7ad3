//! Configs of timer topics and dead-letter topics.

use super::text::{self, Accepts};
use crate::apply::{TOPIC_NAME_MAX, is_reserved};
use crate::queues::Forwarder;
use crate::records::TopicSettings;

pub const FORWARD_TO: &str = "esker.forward.to";
pub const FORWARD_DELAYS: &str = "esker.forward.delays.ms";
pub const CHECK_TOPIC: &str = "esker.check.topic";
pub const DEAD_LETTERS_ENABLE: &str = "errors.deadletterqueue.group.enable";
/// A [`Forwarder`], of a topic or of a group. Gateways add it to a change of the configs that forward, and reject it from clients.
pub const FORWARDER: &str = "esker.forward.principal";

pub(super) const TARGET: Accepts = Accepts::If(is_target, "the name of a topic that is not internal");
pub(super) const DELAYS: Accepts =
    Accepts::If(|text| delays(text).is_some(), "1 to 64 delays in milliseconds, separated by commas");
pub(crate) const PRINCIPAL: Accepts =
    Accepts::If(|text| text.len() <= FORWARDER_BYTES_MAX && Forwarder::parse(text).is_some(), "a principal");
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
        let chosen = |name| text::get(&self.kept, name);
        Some(Forwarding {
            to: chosen(FORWARD_TO)?.to_owned(),
            delays_ms: chosen(FORWARD_DELAYS).and_then(delays).unwrap_or_default(),
            check_topic: chosen(CHECK_TOPIC).map(str::to_owned),
            by: chosen(FORWARDER).and_then(Forwarder::parse),
        })
    }

    pub fn takes_dead_letters(&self) -> bool {
        text::get(&self.kept, DEAD_LETTERS_ENABLE) == Some("true")
    }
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
