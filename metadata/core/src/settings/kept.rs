//! Settings of topics that Kafka's tools send along and that change nothing here: they are checked as Kafka does, kept and
//! shown. A value that would promise what is not so is refused, and the refusal says what to use.

use super::{not_one_of, number};
use crate::command::Setting;
use crate::records::KeptText;
use crate::reply::Reject;

/// Kafka's numbers of these are of 32 bits.
const INT_MAX: i64 = i32::MAX as i64;
const FOR_EVER: &str = "9223372036854775807";
/// Bytes of a list. A move of partitions names each copy of a topic in it.
const LIST_MAX: usize = 32 << 10;

pub(super) struct Kept {
    pub name: &'static str,
    /// Kafka's.
    pub default: &'static str,
    /// What brokers call that default in Kafka.
    pub of_brokers: &'static str,
    takes: Takes,
}

enum Takes {
    /// Whole numbers, both inclusive.
    Number(i64, i64),
    Switch,
    /// What the function finds good, and that in words.
    Text(fn(&str) -> bool, &'static str),
}

use Takes::{Number, Switch, Text};

/// In the order of names.
pub(super) const KEPT: [Kept; 26] = [
    kept("compression.gzip.level", "-1", "compression.gzip.level", Number(-1, 9)),
    kept("compression.lz4.level", "9", "compression.lz4.level", Number(1, 17)),
    kept("compression.zstd.level", "3", "compression.zstd.level", Number(-131_072, 22)),
    kept("file.delete.delay.ms", "60000", "log.segment.delete.delay.ms", Number(0, i64::MAX)),
    kept("flush.messages", FOR_EVER, "log.flush.interval.messages", Number(1, i64::MAX)),
    kept("follower.replication.throttled.replicas", "", "follower.replication.throttled.replicas", REPLICAS),
    kept("index.interval.bytes", "4096", "log.index.interval.bytes", Number(0, INT_MAX)),
    kept("leader.replication.throttled.replicas", "", "leader.replication.throttled.replicas", REPLICAS),
    kept("local.retention.bytes", "-2", "log.local.retention.bytes", Text(is_unbounded, BY_TIME)),
    kept("max.compaction.lag.ms", FOR_EVER, "log.cleaner.max.compaction.lag.ms", Number(1, i64::MAX)),
    kept(DECOMPRESSED, ANY_SIZE, DECOMPRESSED, Text(is_any_size, "2147483639: max.message.bytes limits batches")),
    kept("message.downconversion.enable", "true", "log.message.downconversion.enable", Switch),
    kept("message.format.version", "3.0-IV1", "log.message.format.version", Text(is_version, "a version of Kafka")),
    kept(TIMESTAMP_BEFORE, FOR_EVER, "log.message.timestamp.before.max.ms", Number(0, i64::MAX)),
    kept("message.timestamp.difference.max.ms", FOR_EVER, "log.message.timestamp.difference.max.ms", ANY_AGE),
    kept("min.cleanable.dirty.ratio", "0.5", "log.cleaner.min.cleanable.ratio", Text(is_ratio, "a number from 0 to 1")),
    kept("min.compaction.lag.ms", "0", "log.cleaner.min.compaction.lag.ms", Number(0, i64::MAX)),
    kept("preallocate", "false", "log.preallocate", Switch),
    kept(COPY_LAG_BYTES, "-1", "log.remote.copy.lag.bytes", Number(-1, i64::MAX)),
    kept(COPY_LAG_MS, "0", "log.remote.copy.lag.ms", Number(-1, i64::MAX)),
    kept("remote.log.copy.disable", "false", "remote.log.copy.disable", Text(is_false, COPIED)),
    kept("remote.log.delete.on.disable", "false", "remote.log.delete.on.disable", Text(is_false, STAYS)),
    kept(REMOTE_STORAGE, "true", REMOTE_STORAGE, Switch),
    kept("segment.index.bytes", "10485760", "log.index.size.max.bytes", Number(4, INT_MAX)),
    kept("segment.jitter.ms", "0", "log.roll.jitter.ms", Number(0, i64::MAX)),
    kept("unclean.leader.election.enable", "false", "unclean.leader.election.enable", Switch),
];

/// Whether segments go to the bucket is `esker.offload`, which tools do not know: what they say of this is kept beside it, and
/// may not contradict it where it asks for more.
pub(super) const REMOTE_STORAGE: &str = "remote.storage.enable";
pub(super) const TIMESTAMP_BEFORE: &str = "message.timestamp.before.max.ms";
const DECOMPRESSED: &str = "max.decompressed.message.bytes";
const COPY_LAG_BYTES: &str = "remote.copy.lag.bytes";
const COPY_LAG_MS: &str = "remote.copy.lag.ms";
const ANY_SIZE: &str = "2147483639";
const REPLICAS: Takes = Text(is_replicas, "* or pairs partition:broker with commas between");
const ANY_AGE: Takes =
    Text(is_for_ever, "9223372036854775807: use message.timestamp.before.max.ms and message.timestamp.after.max.ms");
const BY_TIME: &str = "-2 or -1: how long bookies keep what is in the bucket is local.retention.ms";
const COPIED: &str = "false: esker.offload=false keeps a topic out of the bucket";
const STAYS: &str = "false: what is in the bucket stays there as long as the topic keeps it";

const fn kept(name: &'static str, default: &'static str, of_brokers: &'static str, takes: Takes) -> Kept {
    Kept { name, default, of_brokers, takes }
}

pub(super) fn find(name: &str) -> Option<&'static Kept> {
    KEPT.iter().find(|kept| kept.name == name)
}

/// Whether nodes reject this change if they do not support `cluster.version` 12.
pub(crate) fn needs_version_12(change: &Setting) -> bool {
    match change.name.as_str() {
        DECOMPRESSED | COPY_LAG_BYTES | COPY_LAG_MS => true,
        TIMESTAMP_BEFORE => change.value.as_deref().is_some_and(|value| !is_for_ever(value.trim())),
        _ => false,
    }
}

impl Kept {
    /// The value as it is shown.
    pub fn parse(&self, value: &str) -> Result<String, Reject> {
        let text = value.trim();
        match self.takes {
            Number(min, max) => {
                let parsed: Option<i64> = number(self.name, Some(text), (min, max))?;
                Ok(parsed.map(|n| n.to_string()).unwrap_or_default())
            }
            Switch if text.eq_ignore_ascii_case("true") => Ok("true".to_owned()),
            Switch if text.eq_ignore_ascii_case("false") => Ok("false".to_owned()),
            Switch => Err(not_one_of(self.name, value, "true or false")),
            Text(is_good, _) if is_good(text) => Ok(text.to_owned()),
            Text(_, wanted) => Err(not_one_of(self.name, value, wanted)),
        }
    }

    /// Kafka 4 has it no more: it is shown where it was chosen alone.
    pub fn is_gone(&self) -> bool {
        let gone = ["message.downconversion.enable", "message.format.version", "message.timestamp.difference.max.ms"];
        gone.contains(&self.name)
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

pub(crate) fn chosen<'a>(all: &'a [KeptText], name: &str) -> Option<&'a str> {
    all.iter().find(|kept| kept.name == name).map(|kept| kept.value.as_str())
}

fn is_unbounded(text: &str) -> bool {
    matches!(text, "-2" | "-1")
}

fn is_for_ever(text: &str) -> bool {
    text == FOR_EVER
}

fn is_any_size(text: &str) -> bool {
    text == ANY_SIZE
}

fn is_false(text: &str) -> bool {
    text.eq_ignore_ascii_case("false")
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
    use super::*;

    #[test]
    fn defaults_are_good_and_names_in_order() {
        assert!(KEPT.is_sorted_by_key(|kept| kept.name));
        for kept in &KEPT {
            assert_eq!(kept.parse(kept.default).as_deref(), Ok(kept.default), "{}", kept.name);
        }
    }

    #[test]
    fn values_are_checked_and_written_in_one_way() {
        let parse = |name, value| find(name).expect(name).parse(value);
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
