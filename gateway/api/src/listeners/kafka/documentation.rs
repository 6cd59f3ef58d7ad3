//! The type and description of each config, for DescribeConfigs.

use esker_metadata_core::broker_settings;
use esker_metadata_core::settings::ConfigType::{self, Boolean, Int, List, Long, Text};
use esker_metadata_core::settings::topic_config;

const NO_COPYING: &str = "Ignored. Moving a partition copies no data.";
const NO_INTERVAL: &str = "Ignored. A change is assigned at each member's next heartbeat.";
const INLINE: &str = "Ignored. The coordinator computes assignments itself.";
const THREADS: &str = "Ignored. All work shares one thread per core.";
const FILE: &str = "Set in the gateway's configuration file.";
const BIRTH: &str = "Set when the cluster was bootstrapped.";

/// Broker and group configs, sorted by name.
const ALL: &[(&str, ConfigType, &str)] = &[
    ("advertised.listeners", List, "The address of the gateway on the listener that the client uses."),
    ("auto.create.topics.enable", Boolean, BIRTH),
    ("background.threads", Int, THREADS),
    ("connections.max.idle.ms", Long, FILE),
    ("consumer.assignment.interval.ms", Int, NO_INTERVAL),
    ("consumer.assignor.offload.enable", Boolean, INLINE),
    ("consumer.heartbeat.interval.ms", Int, "Heartbeat interval of the group's members."),
    ("consumer.session.timeout.ms", Int, "A member that sends no heartbeat for this long is removed from the group."),
    ("default.replication.factor", Int, BIRTH),
    ("errors.deadletterqueue.copy.record.enable", Boolean, "If true, a dead letter holds the record's key and value."),
    ("errors.deadletterqueue.topic.name", Text, "Topic for records that were rejected or reached the delivery limit."),
    ("esker.filter", Text, "Condition on headers. Records that do not match are acknowledged without a delivery."),
    ("esker.mode", Text, "Ordering of deliveries: shared (none), key, failover or exclusive."),
    ("esker.retry.backoff.max.ms", Int, "Longest delay before a redelivery."),
    ("esker.retry.backoff.ms", Int, "Delay before the first redelivery. It doubles with each one, up to the maximum."),
    (
        "esker.topic.undelete.ms",
        Long,
        "How long a deleted topic can be undeleted, in milliseconds. 0 purges it at once.",
    ),
    ("fetch.max.bytes", Int, FILE),
    ("follower.replication.throttled.rate", Long, NO_COPYING),
    ("inter.broker.protocol.version", Text, "The Kafka release that management tools should assume."),
    ("leader.replication.throttled.rate", Long, NO_COPYING),
    ("log.cleaner.threads", Int, THREADS),
    ("num.io.threads", Int, THREADS),
    ("num.network.threads", Int, THREADS),
    ("num.partitions", Int, BIRTH),
    ("num.recovery.threads.per.data.dir", Int, THREADS),
    ("num.replica.fetchers", Int, NO_COPYING),
    ("replica.alter.log.dirs.io.max.bytes.per.second", Long, NO_COPYING),
    ("sasl.kerberos.min.time.before.relogin", Long, "Ignored. Kerberos is not supported."),
    ("share.assignment.interval.ms", Int, NO_INTERVAL),
    ("share.assignor.offload.enable", Boolean, INLINE),
    ("share.auto.offset.reset", Text, "Where a share group starts in a topic: latest, earliest or by_duration:PT1H."),
    ("share.delivery.count.limit", Int, "Maximum number of deliveries of one record."),
    ("share.heartbeat.interval.ms", Int, "How often the members of a share group send a heartbeat."),
    ("share.isolation.level", Text, "read_committed delivers only records of committed transactions."),
    ("share.partition.max.record.locks", Int, "Maximum number of records in flight in one partition."),
    ("share.record.lock.duration.ms", Int, "A record that is not acknowledged in this time is delivered again."),
    ("share.renew.acknowledge.enable", Boolean, "If true, a consumer can renew the lock of a record."),
    ("share.session.timeout.ms", Int, "A member that sends no heartbeat for this long leaves the share group."),
    ("socket.request.max.bytes", Int, FILE),
    ("transaction.max.timeout.ms", Int, FILE),
];

/// Type and description of a setting that is shown.
pub fn of(name: &str) -> (ConfigType, String) {
    if let Some(config) = topic_config(name).or_else(|| broker_settings::default_of(name)) {
        // Minutes and hours have 32 bits.
        let is_other_unit = config.cluster_defaults.iter().skip(1).any(|other| *other == name);
        return (if is_other_unit { Int } else { config.kind }, config.documentation());
    }
    let found = ALL.binary_search_by_key(&name, |(name, _, _)| *name);
    found.map_or((Text, String::new()), |at| (ALL[at].1, ALL[at].2.to_owned()))
}

#[cfg(test)]
mod tests {
    use esker_metadata_core::group_settings::{HEARTBEAT_INTERVAL, SESSION_TIMEOUT};
    use esker_metadata_core::{Setting, TopicDefaults, TopicSettings};
    use esker_types::Quorum;

    use super::*;

    #[test]
    fn every_setting_that_is_shown_is_described_in_its_type() {
        assert!(ALL.is_sorted_by_key(|(name, _, _)| *name));
        let quorum = Quorum { write: 1, ack: 1 };
        // Shown where they were chosen alone.
        let old = [
            ("message.downconversion.enable", "true"),
            ("message.format.version", "2.8"),
            ("message.timestamp.difference.max.ms", "9223372036854775807"),
        ];
        let old = old.map(|(name, value)| Setting { name: name.to_owned(), value: Some(value.to_owned()) });
        let topic = TopicSettings::new(quorum).with(&old, quorum).expect("good");
        let topics = topic.describe(quorum, &TopicDefaults::NONE).into_iter();
        let all = topics.chain(broker_settings::describe(None, None, quorum)).map(|shown| (shown.name, shown.value));
        let fixed = super::super::broker_configs::STATIC.iter().map(|(name, _)| (*name, String::new()));
        let groups = [HEARTBEAT_INTERVAL, SESSION_TIMEOUT].map(|name| (name, "1".to_owned()));
        let none = esker_metadata_core::GroupSettings::NONE;
        let queues = none.queue_settings(Default::default()).map(|setting| (setting.name, setting.default.to_owned()));
        for (name, value) in all.chain(groups).chain(queues) {
            let (kind, text) = of(name);
            assert!(!text.is_empty(), "{name} has no description");
            let fits = match kind {
                Boolean => value.parse::<bool>().is_ok(),
                Int => value.parse::<i32>().is_ok(),
                Long => value.parse::<i64>().is_ok(),
                ConfigType::Double => value.parse::<f64>().is_ok(),
                Text => value.parse::<f64>().is_err() || name == "message.format.version",
                List => true,
            };
            assert!(fits, "{name} = {value:?} is no {kind:?}");
        }
        fixed.for_each(|(name, _)| assert!(!of(name).1.is_empty(), "{name} has no description"));
    }
}
