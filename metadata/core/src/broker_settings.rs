//! Settings of brokers by Kafka's names (KIP-226): those that are defaults of topics, for the whole cluster alone, and those
//! that Kafka's tools may set and that have nothing to do here.

use std::collections::BTreeSet;

use esker_types::Quorum;

use crate::command::Setting;
use crate::deletion::RECORDS_UNDELETE_MS;
use crate::feature;
use crate::records::{BrokerRecord, CLUSTER_WIDE, KeptSetting, TopicDefaults, TopicSettings};
use crate::reply::Reject;
use crate::settings::{
    INT_MAX, LOCAL_RETENTION, MESSAGE_BYTES, RETENTION, SEGMENT_BYTES, SEGMENT_MS, SettingValue, Source, Synonym,
    TOPIC_CONFIGS, TopicConfig, compression_name, compression_type, invalid, number, timestamp_name, timestamp_type,
    topic_config,
};
use crate::trash::UNDELETE_MS;

/// What the defaults of topics are in other units when nothing is set.
const OTHER_UNITS: [(&str, &str); 3] =
    [("log.retention.hours", "-1"), ("log.retention.minutes", "-1"), ("log.roll.hours", "1")];

/// A setting that is kept and shown and changes nothing, with Kafka's default and bounds, both inclusive.
struct Kept {
    name: &'static str,
    default: i64,
    bounds: (i64, i64),
}

/// Threads are the runtime's, nothing is replicated from leaders, moved between disks or authenticated by Kerberos.
const KEPT: [Kept; 10] = [
    Kept { name: "background.threads", default: 10, bounds: (1, INT_MAX) },
    Kept { name: "follower.replication.throttled.rate", default: i64::MAX, bounds: (0, i64::MAX) },
    Kept { name: "leader.replication.throttled.rate", default: i64::MAX, bounds: (0, i64::MAX) },
    Kept { name: "log.cleaner.threads", default: 1, bounds: (0, INT_MAX) },
    Kept { name: "num.io.threads", default: 8, bounds: (1, INT_MAX) },
    Kept { name: "num.network.threads", default: 3, bounds: (1, INT_MAX) },
    Kept { name: "num.recovery.threads.per.data.dir", default: 2, bounds: (1, INT_MAX) },
    Kept { name: "num.replica.fetchers", default: 1, bounds: (1, INT_MAX) },
    Kept { name: "replica.alter.log.dirs.io.max.bytes.per.second", default: i64::MAX, bounds: (0, i64::MAX) },
    Kept { name: "sasl.kerberos.min.time.before.relogin", default: 60_000, bounds: (0, i64::MAX) },
];

/// The `cluster.version` that a change of a broker config requires.
pub(crate) fn version_for(change: &Setting) -> u32 {
    match change.name.as_str() {
        UNDELETE_MS => feature::TOPIC_UNDELETE,
        RECORDS_UNDELETE_MS => feature::CHECKED_DELETION,
        "follower.replication.throttled.rate"
        | "leader.replication.throttled.rate"
        | "replica.alter.log.dirs.io.max.bytes.per.second" => feature::KAFKA_CONFIGS,
        _ => feature::BROKER_CONFIGS,
    }
}

impl BrokerRecord {
    /// These settings with `changes` made, or the first reason why not. All or nothing.
    pub fn with(&self, changes: &[Setting]) -> Result<Self, Reject> {
        let mut new = self.clone();
        let mut seen = BTreeSet::new();
        for Setting { name, value } in changes {
            if !seen.insert(name.as_str()) {
                return Err(invalid(format!("{} is set twice", shortened(name))));
            }
            match KEPT.iter().find(|kept| kept.name == name) {
                Some(kept) => new.keep(kept.name, number(name, value.as_deref(), kept.bounds)?),
                None if !is_default_of_topics(name) => {
                    return Err(invalid(format!("unknown broker config {:?}", shortened(name))));
                }
                None if self.gateway != CLUSTER_WIDE => {
                    return Err(invalid(format!(
                        "{name} is a default of topics, whichever broker leads them: set it for the whole cluster (an \
                         empty broker name; kafka-configs --entity-type brokers --entity-default)"
                    )));
                }
                None => new.defaults.set(name, value.as_deref())?,
            }
        }
        Ok(new)
    }

    fn keep(&mut self, name: &str, value: Option<i64>) {
        let found = self.kept.binary_search_by(|kept| kept.name.as_str().cmp(name));
        match (found, value) {
            (Ok(at), Some(value)) => self.kept[at].value = value,
            (Ok(at), None) => drop(self.kept.remove(at)),
            (Err(at), Some(value)) => self.kept.insert(at, KeptSetting { name: name.to_owned(), value }),
            (Err(_), None) => {}
        }
    }

    fn kept(&self, name: &str) -> Option<i64> {
        self.kept.iter().find(|kept| kept.name == name).map(|kept| kept.value)
    }
}

/// All settings of a broker, in the order of names: `own` of the broker itself, `cluster` of all. For the settings of the
/// whole cluster `own` is None. `quorum` is that of a topic which asked for none.
pub fn describe(cluster: Option<&BrokerRecord>, own: Option<&BrokerRecord>, quorum: Quorum) -> Vec<SettingValue> {
    let defaults = cluster.map_or(&TopicDefaults::NONE, |row| &row.defaults);
    // A topic that chose nothing shows what all have.
    let topics = TopicSettings::new(quorum).describe(quorum, defaults);
    let first = topics.into_iter().filter_map(|shown| Some(SettingValue { name: names(shown.name).first()?, ..shown }));
    let others = OTHER_UNITS.iter().map(|(name, builtin)| {
        let chosen = defaults.chosen(name).map(|value| Synonym { name, value, source: Source::Cluster });
        SettingValue::of(name, chosen, Synonym { name, value: (*builtin).to_owned(), source: Source::Default })
    });
    let kept = KEPT.iter().map(|kept| {
        let name = kept.name;
        let synonym = |value: i64, source| Synonym { name, value: value.to_string(), source };
        let own = own.and_then(|row| row.kept(name)).map(|value| synonym(value, Source::Broker));
        let all = cluster.and_then(|row| row.kept(name)).map(|value| synonym(value, Source::Cluster));
        SettingValue::of(name, own.into_iter().chain(all), synonym(kept.default, Source::Default))
    });
    let mut all: Vec<SettingValue> = first.chain(others).chain(kept).collect();
    all.sort_by_key(|shown| shown.name);
    all
}

/// What brokers call the defaults of a topic's setting, the one that holds before others first. Empty: there is none.
fn names(setting: &str) -> &'static [&'static str] {
    topic_config(setting).map_or(&[], |config| config.cluster_defaults)
}

/// The topic config whose default this broker config sets.
pub fn default_of(name: &str) -> Option<&'static TopicConfig> {
    TOPIC_CONFIGS.iter().find(|config| config.cluster_defaults.contains(&name))
}

fn is_default_of_topics(name: &str) -> bool {
    name == UNDELETE_MS || name == RECORDS_UNDELETE_MS || default_of(name).is_some()
}

impl TopicDefaults {
    /// Milliseconds, -1 = for ever.
    pub(crate) fn retention(&self) -> Option<i64> {
        let unit =
            |value: Option<i64>, ms: i64| value.map(|value| if value < 0 { -1 } else { value.saturating_mul(ms) });
        self.retention_ms.or(unit(self.retention_minutes, 60_000)).or(unit(self.retention_hours, 3_600_000))
    }

    /// Milliseconds.
    pub(crate) fn roll(&self) -> Option<u64> {
        self.roll_ms.or(self.roll_hours.map(|hours| hours.saturating_mul(3_600_000)))
    }

    /// The cluster-wide default of a topic config, in that config's unit.
    pub(crate) fn value(&self, config: &TopicConfig) -> Option<String> {
        match *config.cluster_defaults.first()? {
            "log.retention.ms" => self.retention().map(|ms| ms.to_string()),
            "log.roll.ms" => self.roll().map(|ms| ms.to_string()),
            name => self.chosen(name),
        }
    }

    /// What is set of the defaults of a topic's setting, the one that holds first.
    pub(crate) fn synonyms(&self, setting: &str) -> impl Iterator<Item = Synonym> {
        let set = |name: &&'static str| Some(Synonym { name, value: self.chosen(name)?, source: Source::Cluster });
        names(setting).iter().filter_map(set)
    }

    fn chosen(&self, name: &str) -> Option<String> {
        match name {
            "compression.type" => self.compression_type.0.map(|kind| compression_name(kind).to_owned()),
            "log.local.retention.ms" => self.local_retention_ms.map(|ms| ms.to_string()),
            "log.message.timestamp.type" => self.timestamp_type.0.map(|kind| timestamp_name(kind).to_owned()),
            "log.retention.bytes" => self.retention_bytes.map(|bytes| bytes.to_string()),
            "log.retention.hours" => self.retention_hours.map(|hours| hours.to_string()),
            "log.retention.minutes" => self.retention_minutes.map(|minutes| minutes.to_string()),
            "log.retention.ms" => self.retention_ms.map(|ms| ms.to_string()),
            "log.roll.hours" => self.roll_hours.map(|hours| hours.to_string()),
            "log.roll.ms" => self.roll_ms.map(|ms| ms.to_string()),
            "log.segment.bytes" => self.segment_bytes.map(|bytes| bytes.to_string()),
            "message.max.bytes" => self.message_max_bytes.map(|bytes| bytes.to_string()),
            _ => None,
        }
    }

    /// Within the bounds of the topics' setting. In minutes and hours Kafka takes 32 bits.
    fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), Reject> {
        match name {
            "compression.type" => self.compression_type = compression_type(name, value)?,
            RECORDS_UNDELETE_MS => self.records_undelete_ms = number(name, value, (0, i64::MAX))?,
            UNDELETE_MS => self.undelete_ms = number(name, value, (0, i64::MAX))?,
            "log.local.retention.ms" => self.local_retention_ms = number(name, value, LOCAL_RETENTION)?,
            "log.message.timestamp.type" => self.timestamp_type = timestamp_type(name, value)?,
            "log.retention.bytes" => self.retention_bytes = number(name, value, RETENTION)?,
            "log.retention.hours" => self.retention_hours = number(name, value, (-1, INT_MAX))?,
            "log.retention.minutes" => self.retention_minutes = number(name, value, (-1, INT_MAX))?,
            "log.retention.ms" => self.retention_ms = number(name, value, RETENTION)?,
            "log.roll.hours" => self.roll_hours = number(name, value, (1, INT_MAX))?,
            "log.roll.ms" => self.roll_ms = number(name, value, SEGMENT_MS)?,
            "log.segment.bytes" => self.segment_bytes = number(name, value, SEGMENT_BYTES)?,
            "message.max.bytes" => self.message_max_bytes = number(name, value, MESSAGE_BYTES)?,
            _ => return Err(invalid(format!("unknown broker config {:?}", shortened(name)))),
        }
        Ok(())
    }
}

fn shortened(name: &str) -> String {
    name.chars().take(64).collect()
}

#[cfg(test)]
mod tests {
    use esker_types::{ErrorCode, GatewayId};

    use super::*;

    const QUORUM: Quorum = Quorum { write: 3, ack: 2 };

    fn changes(list: &[(&str, Option<&str>)]) -> Vec<Setting> {
        list.iter().map(|(n, v)| Setting { name: (*n).to_owned(), value: v.map(str::to_owned) }).collect()
    }

    fn cluster(list: &[(&str, Option<&str>)]) -> Result<BrokerRecord, Reject> {
        BrokerRecord::new(CLUSTER_WIDE).with(&changes(list))
    }

    fn shown(cluster: &BrokerRecord, own: Option<&BrokerRecord>, name: &str) -> (String, Source) {
        let all = describe(Some(cluster), own, QUORUM);
        let found = all.into_iter().find(|shown| shown.name == name).expect(name);
        (found.value, found.source)
    }

    #[test]
    fn every_shown_setting_can_be_set_to_what_is_shown_and_given_up() {
        let all = describe(None, None, QUORUM);
        assert_eq!(all.len(), 21);
        assert!(all.is_sorted_by_key(|shown| shown.name));
        for SettingValue { name, value, source, synonyms } in all {
            assert_eq!((source, synonyms.len()), (Source::Default, 1), "{name}");
            let set = cluster(&[(name, Some(&value))]).unwrap_or_else(|e| panic!("{name}: {e}"));
            assert_ne!(set, BrokerRecord::new(CLUSTER_WIDE), "{name} is remembered as chosen");
            assert_eq!(shown(&set, None, name), (value, Source::Cluster));
            assert_eq!(set.with(&changes(&[(name, None)])).expect(name), BrokerRecord::new(CLUSTER_WIDE));
        }
    }

    #[test]
    fn topics_that_choose_nothing_have_them_and_others_their_own() {
        let set = cluster(&[
            ("log.retention.hours", Some("2")),
            ("log.retention.bytes", Some("-1")),
            ("log.roll.hours", Some("3")),
            ("log.segment.bytes", Some("4096")),
            ("log.local.retention.ms", Some("-2")),
            ("message.max.bytes", Some("7000")),
            ("compression.type", Some("zstd")),
            ("log.message.timestamp.type", Some("LogAppendTime")),
        ]);
        let defaults = set.expect("good").defaults;
        let plain = TopicSettings::new(QUORUM);
        let e = plain.effective(&defaults);
        assert_eq!((e.retention_ms, e.retention_bytes, e.segment_ms), (7_200_000, -1, Some(10_800_000)));
        assert_eq!((e.segment_bytes, e.local_retention_ms, e.max_message_bytes), (Some(4_096), -2, 7_000));
        assert_eq!(e.compression_type, crate::CompressionType::Zstd);
        assert_eq!(e.timestamp_type, crate::TimestampType::LogAppendTime);
        let own = [
            ("compression.type", "producer"),
            ("message.timestamp.type", "CreateTime"),
            ("retention.ms", "-1"),
            ("max.message.bytes", "1048588"),
        ];
        let own = own.map(|(name, value)| (name, Some(value)));
        let e = plain.with(&changes(&own), QUORUM).expect("good").effective(&defaults);
        assert_eq!(e.compression_type, crate::CompressionType::Producer, "a default that was chosen is a choice");
        assert_eq!(e.timestamp_type, crate::TimestampType::CreateTime);
        assert_eq!((e.retention_ms, e.max_message_bytes, e.segment_bytes), (-1, 1_048_588, Some(4_096)));
    }

    #[test]
    fn the_finest_unit_holds_and_all_are_told() {
        let mut row = cluster(&[("log.retention.hours", Some("2")), ("log.roll.hours", Some("3"))]).expect("good");
        assert_eq!(shown(&row, None, "log.retention.ms"), ("7200000".to_owned(), Source::Cluster));
        row = row.with(&changes(&[("log.retention.minutes", Some("1"))])).expect("good");
        assert_eq!(row.defaults.retention(), Some(60_000));
        row = row.with(&changes(&[("log.retention.ms", Some("5")), ("log.roll.ms", Some("6"))])).expect("good");
        assert_eq!((row.defaults.retention(), row.defaults.roll()), (Some(5), Some(6)));
        let topic = TopicSettings::new(QUORUM).with(&changes(&[("retention.ms", Some("4"))]), QUORUM).expect("good");
        let all = topic.describe(QUORUM, &row.defaults);
        let found = all.into_iter().find(|shown| shown.name == "retention.ms").expect("shown");
        let chain = found.synonyms.into_iter().map(|s| (s.name, s.value, s.source));
        let expected = [
            ("retention.ms", "4", Source::Topic),
            ("log.retention.ms", "5", Source::Cluster),
            ("log.retention.minutes", "1", Source::Cluster),
            ("log.retention.hours", "2", Source::Cluster),
            ("log.retention.ms", "-1", Source::Default),
        ];
        assert!(chain.eq(expected.map(|(name, value, source)| (name, value.to_owned(), source))));
        let ever = cluster(&[("log.retention.minutes", Some("-1"))]).expect("good");
        assert_eq!(ever.defaults.retention(), Some(-1));
        let long = cluster(&[("log.retention.hours", Some("2147483647"))]).expect("good");
        assert_eq!(long.defaults.retention(), Some(2_147_483_647 * 3_600_000));
    }

    #[test]
    fn a_broker_has_settings_that_change_nothing_and_no_defaults_of_topics() {
        const RELOGIN: &str = "sasl.kerberos.min.time.before.relogin";
        let all = cluster(&[("num.io.threads", Some("4")), (RELOGIN, Some("1"))]).expect("good");
        let one = BrokerRecord::new(GatewayId(7)).with(&changes(&[(RELOGIN, Some("58000"))])).expect("good");
        assert_eq!(shown(&all, Some(&one), RELOGIN), ("58000".to_owned(), Source::Broker));
        assert_eq!(shown(&all, Some(&one), "num.io.threads"), ("4".to_owned(), Source::Cluster));
        assert_eq!(shown(&all, None, RELOGIN), ("1".to_owned(), Source::Cluster));
        for &TopicConfig { name, cluster_defaults: names, .. } in TOPIC_CONFIGS {
            for broker_name in names {
                let reject = one.with(&changes(&[(broker_name, Some("5"))])).expect_err(name);
                assert!(reject.reason.contains("--entity-default"), "{}", reject.reason);
            }
        }
    }

    #[test]
    fn nonsense_is_refused_with_the_name() {
        for (name, value) in [
            ("background.threads", "0"),
            ("background.threads", "2147483648"),
            ("log.cleaner.threads", "-1"),
            ("sasl.kerberos.min.time.before.relogin", "soon"),
            ("log.retention.hours", "-2"),
            ("log.retention.minutes", "2147483648"),
            ("log.retention.ms", "-2"),
            ("log.roll.ms", "0"),
            ("log.segment.bytes", "1"),
            ("log.local.retention.ms", "-3"),
            ("message.max.bytes", "99999999"),
            ("compression.type", "none"),
            ("log.message.timestamp.type", "Now"),
            ("retention.ms", "5"),
            ("no.such.setting", "1"),
        ] {
            let reject = cluster(&[(name, Some(value))]).expect_err(name);
            assert_eq!(reject.code, ErrorCode::InvalidConfig);
            assert!(reject.reason.contains(name), "{}", reject.reason);
        }
        assert!(cluster(&[("num.io.threads", Some("1")), ("num.io.threads", Some("2"))]).is_err());
    }
}
