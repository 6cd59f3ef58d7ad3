//! Configs that are stored as text: their validation, and the sorted list that holds them.

use super::{not_one_of, number};
use crate::records::KeptText;
use crate::reply::Reject;

/// Bytes of a list. A reassignment names each replica of a topic in it.
const LIST_MAX: usize = 32 << 10;

pub(super) const KAFKA_VERSION: Accepts = Accepts::If(is_version, "a version of Kafka");
pub(super) const PATHS: Accepts = Accepts::If(|text| matches!(text, "direct" | "bucket"), "direct or bucket");
pub(super) const RATIO: Accepts = Accepts::If(is_ratio, "a number from 0 to 1");
pub(super) const REPLICAS: Accepts = Accepts::If(is_replicas, "* or pairs partition:broker with commas between");

#[derive(Clone, Copy)]
pub(crate) enum Accepts {
    /// Whole numbers, both inclusive.
    Range(i64, i64),
    Switch,
    /// A predicate, and its description.
    If(fn(&str) -> bool, &'static str),
    /// The values that turn off what Esker does not implement, and what to use instead.
    Only(&'static [&'static str], &'static str),
}

impl Accepts {
    /// The value as it is stored.
    pub fn parse(self, name: &str, value: &str) -> Result<String, Reject> {
        let text = value.trim();
        let is_one_of = |values: &[&str]| values.iter().any(|value| text.eq_ignore_ascii_case(value));
        match self {
            Self::Range(min, max) => {
                let parsed: Option<i64> = number(name, Some(text), (min, max))?;
                Ok(parsed.map(|n| n.to_string()).unwrap_or_default())
            }
            Self::Switch if is_one_of(&["true", "false"]) => Ok(text.to_ascii_lowercase()),
            Self::Switch => Err(not_one_of(name, value, "true or false")),
            Self::If(is_valid, _) if is_valid(text) => Ok(text.to_owned()),
            Self::If(_, expected) => Err(not_one_of(name, value, expected)),
            Self::Only(values, _) if is_one_of(values) => Ok(text.to_owned()),
            Self::Only(values, instead) => Err(not_one_of(name, value, &format!("{}: {instead}", values.join(" or ")))),
        }
    }

    pub fn parse_unless_empty(self, name: &str, value: Option<&str>) -> Result<Option<String>, Reject> {
        value.filter(|value| !value.trim().is_empty()).map(|value| self.parse(name, value)).transpose()
    }
}

/// Puts a value in its place in the order of names; None takes it away.
pub(crate) fn put(all: &mut Vec<KeptText>, name: &str, value: Option<String>) {
    let found = all.binary_search_by(|kept| kept.name.as_str().cmp(name));
    match (found, value) {
        (Ok(at), Some(value)) => all[at].value = value,
        (Ok(at), None) => drop(all.remove(at)),
        (Err(at), Some(value)) => all.insert(at, KeptText { name: name.to_owned(), value }),
        (Err(_), None) => {}
    }
}

pub(crate) fn get<'a>(all: &'a [KeptText], name: &str) -> Option<&'a str> {
    all.iter().find(|kept| kept.name == name).map(|kept| kept.value.as_str())
}

fn is_ratio(text: &str) -> bool {
    text.len() <= 32 && text.parse::<f64>().is_ok_and(|ratio| (0.0..=1.0).contains(&ratio))
}

fn is_version(text: &str) -> bool {
    let legal = |c: char| c.is_ascii_digit() || matches!(c, '.' | '-' | 'I' | 'V');
    text.len() <= 16 && text.starts_with(|c: char| c.is_ascii_digit()) && text.chars().all(legal)
}

fn is_replicas(text: &str) -> bool {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    let is_pair = |pair: &str| pair.split_once(':').is_some_and(|(a, b)| is_number(a) && is_number(b));
    matches!(text, "" | "*") || (text.len() <= LIST_MAX && text.split(',').all(is_pair))
}

#[cfg(test)]
mod tests {
    use crate::settings::config::Storage;
    use crate::settings::topic_config;

    #[test]
    fn values_are_checked_and_written_in_one_way() {
        let parse = |name, value| match topic_config(name).expect(name).storage {
            Storage::AsText(accepts) => accepts.parse(name, value),
            _ => panic!("{name} is not stored as text"),
        };
        for (name, value, shown) in [
            ("preallocate", " TRUE", "true"),
            ("flush.messages", "007", "7"),
            ("min.cleanable.dirty.ratio", "1", "1"),
            ("leader.replication.throttled.replicas", "0:1,12:3", "0:1,12:3"),
            ("leader.replication.throttled.replicas", "*", "*"),
            ("message.format.version", "2.8-IV1", "2.8-IV1"),
        ] {
            assert_eq!(parse(name, value).as_deref(), Ok(shown), "{name}");
        }
        for (name, value) in [
            ("preallocate", "yes"),
            ("flush.messages", "0"),
            ("min.cleanable.dirty.ratio", "NaN"),
            ("min.cleanable.dirty.ratio", "1.1"),
            ("leader.replication.throttled.replicas", "0:1,"),
            ("leader.replication.throttled.replicas", "0"),
            ("message.format.version", "latest"),
            ("local.retention.bytes", "1000"),
            ("message.timestamp.before.max.ms", "-1"),
            ("max.decompressed.message.bytes", "1000"),
            ("remote.log.copy.disable", "true"),
            ("remote.log.delete.on.disable", "true"),
        ] {
            let refused = parse(name, value).expect_err(name);
            assert!(refused.reason.contains(name), "{}", refused.reason);
        }
    }
}
