//! Group configs of share groups and native subscriptions. They are stored as text; the defaults depend on the kind.

use super::{invalid, number};
use crate::queues::{Forwarder, SubscriptionKind};
use crate::records::GroupSettings;
use crate::reply::Reject;
use crate::settings::forwarding::{self, FORWARDER};
use crate::settings::text;

pub const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub const FILTER: &str = "esker.filter";
pub const MODE: &str = "esker.mode";
pub const RETRY_BACKOFF: &str = "esker.retry.backoff.ms";
pub const RETRY_BACKOFF_MAX: &str = "esker.retry.backoff.max.ms";
pub const OFFSET_RESET: &str = "share.auto.offset.reset";
pub const DELIVERY_LIMIT: &str = "share.delivery.count.limit";
pub const SHARE_HEARTBEAT_INTERVAL: &str = "share.heartbeat.interval.ms";
pub const ISOLATION_LEVEL: &str = "share.isolation.level";
pub const RECORD_LOCKS: &str = "share.partition.max.record.locks";
pub const LOCK_DURATION: &str = "share.record.lock.duration.ms";
pub const RENEW_ENABLE: &str = "share.renew.acknowledge.enable";
pub const SHARE_SESSION_TIMEOUT: &str = "share.session.timeout.ms";

/// Stored like their `share.*` counterparts, from `cluster.version` 12 on.
pub(crate) const CONSUMER_IGNORED: [&str; 2] = ["consumer.assignment.interval.ms", "consumer.assignor.offload.enable"];

const FILTER_BYTES_MAX: usize = 4_096;

#[derive(Clone, Copy)]
enum Takes {
    /// Both bounds are inclusive.
    Number(u32, u32),
    OneOf(&'static [&'static str]),
    Topic,
    /// The gateway parses it before it proposes the change.
    Filter,
    OffsetReset,
}

const SWITCH: Takes = Takes::OneOf(&["true", "false"]);

/// Name, values, default of share groups, default of native subscriptions. In order of names.
const ALL: [(&str, Takes, &str, &str); 18] = [
    (CONSUMER_IGNORED[0], Takes::Number(0, 3_600_000), "1000", "1000"),
    (CONSUMER_IGNORED[1], SWITCH, "true", "true"),
    (DEAD_LETTER_COPY, SWITCH, "false", "true"),
    (DEAD_LETTER_TOPIC, Takes::Topic, "", ""),
    (FILTER, Takes::Filter, "", ""),
    (MODE, Takes::OneOf(&["shared", "key", "failover", "exclusive"]), "shared", "shared"),
    (RETRY_BACKOFF_MAX, Takes::Number(0, 604_800_000), "3600000", "3600000"),
    (RETRY_BACKOFF, Takes::Number(0, 86_400_000), "0", "1000"),
    ("share.assignment.interval.ms", Takes::Number(0, 3_600_000), "1000", "1000"),
    ("share.assignor.offload.enable", SWITCH, "true", "true"),
    (OFFSET_RESET, Takes::OffsetReset, "latest", "latest"),
    (DELIVERY_LIMIT, Takes::Number(1, 10_000), "5", "16"),
    (SHARE_HEARTBEAT_INTERVAL, Takes::Number(1_000, 60_000), "5000", "5000"),
    (ISOLATION_LEVEL, Takes::OneOf(&["read_committed", "read_uncommitted"]), "read_uncommitted", "read_committed"),
    (RECORD_LOCKS, Takes::Number(1, 20_000), "2000", "20000"),
    (LOCK_DURATION, Takes::Number(100, 43_200_000), "30000", "30000"),
    (RENEW_ENABLE, SWITCH, "true", "true"),
    (SHARE_SESSION_TIMEOUT, Takes::Number(6_000, 1_800_000), "45000", "45000"),
];

/// One group config, for DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueSetting<'a> {
    pub name: &'static str,
    /// None: the default applies.
    pub own: Option<&'a str>,
    pub default: &'static str,
}

/// `share.auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// Milliseconds before the creation of the subscription.
    ByDuration(i64),
}

impl GroupSettings {
    /// All configs of this module, in order of names.
    pub fn queue_settings(&self, kind: SubscriptionKind) -> impl Iterator<Item = QueueSetting<'_>> {
        ALL.into_iter().map(move |(name, _, share, native)| QueueSetting {
            name,
            own: text::get(&self.queues, name),
            default: if kind == SubscriptionKind::Share { share } else { native },
        })
    }

    /// The effective value of a config of this module.
    pub fn queue_text(&self, kind: SubscriptionKind, name: &str) -> &str {
        let found = self.queue_settings(kind).find(|setting| setting.name == name);
        found.map_or("", |setting| setting.own.unwrap_or(setting.default))
    }

    /// [`GroupSettings::queue_text`] for a config that is a number.
    pub fn queue_number(&self, kind: SubscriptionKind, name: &str) -> u32 {
        self.queue_text(kind, name).parse().unwrap_or(0)
    }

    pub fn offset_reset(&self) -> OffsetReset {
        offset_reset(self.queue_text(SubscriptionKind::Share, OFFSET_RESET)).unwrap_or(OffsetReset::Latest)
    }

    /// The principal that set `errors.deadletterqueue.topic.name`.
    pub fn forwarder(&self) -> Option<Forwarder> {
        text::get(&self.queues, FORWARDER).and_then(Forwarder::parse)
    }

    pub(super) fn set_queue(&mut self, name: &str, value: Option<&str>) -> Result<(), Reject> {
        let value = match (ALL.iter().find(|(known, ..)| *known == name), value) {
            (Some((_, takes, ..)), Some(value)) => parse(name, *takes, value.trim())?,
            (Some(_), None) => None,
            (None, value) => forwarding::PRINCIPAL.parse_unless_empty(name, value)?,
        };
        text::put(&mut self.queues, name, value);
        Ok(())
    }

    pub(super) fn check_queues(&self) -> Result<(), Reject> {
        let number = |name| self.queue_number(SubscriptionKind::Share, name);
        match (number(SHARE_HEARTBEAT_INTERVAL), number(SHARE_SESSION_TIMEOUT)) {
            (heartbeat, session) if heartbeat >= session => Err(invalid(format!(
                "{SHARE_HEARTBEAT_INTERVAL} {heartbeat} must be shorter than {SHARE_SESSION_TIMEOUT} {session}"
            ))),
            _ => Ok(()),
        }
    }
}

pub(crate) fn is_setting(name: &str) -> bool {
    name == FORWARDER || ALL.iter().any(|(known, ..)| *known == name)
}

/// The value as it is stored. None: the default.
fn parse(name: &str, takes: Takes, text: &str) -> Result<Option<String>, Reject> {
    let lower = text.to_ascii_lowercase();
    let wanted = match takes {
        Takes::Number(least, most) => return Ok(Some(number(name, text, (least, most))?.to_string())),
        Takes::OneOf(words) if words.contains(&lower.as_str()) => return Ok(Some(lower)),
        Takes::Filter if text.is_empty() => return Ok(None),
        Takes::Topic if forwarding::is_target(text) => return Ok(Some(text.to_owned())),
        Takes::Filter if text.len() <= FILTER_BYTES_MAX => return Ok(Some(text.to_owned())),
        Takes::OffsetReset if offset_reset(text).is_some() => return Ok(Some(text.to_owned())),
        Takes::OneOf(words) => format!("one of {}", words.join(", ")),
        Takes::Topic => "the name of a topic that is not internal".to_owned(),
        Takes::Filter => format!("at most {FILTER_BYTES_MAX} bytes"),
        Takes::OffsetReset => "earliest, latest or by_duration:PnDTnHnMn.nS".to_owned(),
    };
    Err(invalid(format!("{name} can't be {:?}; it takes {wanted}", text.chars().take(64).collect::<String>())))
}

fn offset_reset(text: &str) -> Option<OffsetReset> {
    match text {
        "earliest" => Some(OffsetReset::Earliest),
        "latest" => Some(OffsetReset::Latest),
        _ if text.len() > 64 => None,
        _ => duration_ms(&text.strip_prefix("by_duration:")?.to_ascii_uppercase()).map(OffsetReset::ByDuration),
    }
}

/// An ISO 8601 duration of days, hours, minutes and seconds.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (days, mut time) = text.split_once('T').unwrap_or((text, ""));
    let whole = |digits: &str| digits.parse::<u32>().ok().map(i64::from);
    let mut ms = if days.is_empty() { 0 } else { whole(days.strip_suffix('D')?)? * 86_400_000 };
    for (unit, unit_ms) in [('H', 3_600_000), ('M', 60_000)] {
        if let Some((count, rest)) = time.split_once(unit) {
            (ms, time) = (ms + whole(count)? * unit_ms, rest);
        }
    }
    if !time.is_empty() {
        let seconds = time.strip_suffix('S')?;
        let (seconds, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
        whole(fraction)?;
        ms += whole(seconds)? * 1_000 + whole(format!("{fraction}00").get(..3)?)?;
    }
    Some(ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_names_are_sorted() {
        assert!(ALL.is_sorted_by_key(|(name, ..)| *name));
        for (name, takes, share, native) in ALL {
            for default in [share, native] {
                assert_eq!(parse(name, takes, default).expect(name).unwrap_or_default(), default);
            }
        }
    }

    #[test]
    fn durations_are_iso_8601() {
        for (text, ms) in [("PT1H", 3_600_000), ("P2D", 172_800_000), ("p1dt1m2.5s", 86_462_500), ("PT0S", 0)] {
            assert_eq!(offset_reset(&format!("by_duration:{text}")), Some(OffsetReset::ByDuration(ms)), "{text}");
        }
        for text in ["", "P", "PT", "1H", "PT-1H", "P1M", "PT1S1H", "PT1.xS", "PT1.é"] {
            assert_eq!(offset_reset(&format!("by_duration:{text}")), None, "{text}");
        }
    }
}
