//! How far groups are behind, as it was found last: for `esker_group_lag_records` and `esker_group_lag_seconds`, and for whoever asks.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_data::telemetry::metrics::label;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// Groups and their topics that are shown: with more of them, those furthest behind.
const SHOWN_MAX: usize = 1_000;
/// Whoever asks waits no longer for a new look, and gets what the last one found.
const PATIENCE: Duration = Duration::from_secs(2);

/// Of a group in a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    pub records: i64,
    /// Since the oldest record that is not committed was written.
    pub seconds: i64,
}

impl Lag {
    /// With that of another partition.
    pub fn add(&mut self, other: Self) {
        self.records = self.records.saturating_add(other.records);
        self.seconds = self.seconds.max(other.seconds);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Whose {
    group: String,
    topic: String,
}

/// Clones show the same.
#[derive(Clone, Debug)]
pub struct Behind {
    found: Arc<Mutex<Found>>,
    /// Somebody waits for a new look.
    wanted: Arc<Notify>,
    /// Until when the last one will do.
    good_until: watch::Sender<Instant>,
}

#[derive(Debug, Default)]
struct Found {
    largest: Vec<(Whose, Lag)>,
    /// In all topics together.
    groups: Arc<BTreeMap<String, Lag>>,
}

impl Behind {
    pub fn register(registry: &mut Registry) -> Self {
        let (found, wanted) = (Arc::default(), Arc::default());
        let behind = Self { found, wanted, good_until: watch::Sender::new(Instant::now()) };
        registry.sub_registry_with_prefix("esker_group").register_collector(Box::new(behind.clone()));
        behind
    }

    /// By group; those without offsets are not there.
    pub async fn of_groups(&self) -> Arc<BTreeMap<String, Lag>> {
        let mut good_until = self.good_until.subscribe();
        if *good_until.borrow_and_update() <= Instant::now() {
            self.wanted.notify_one();
            // Late: what was found before is better than nothing.
            let _ = tokio::time::timeout(PATIENCE, good_until.changed()).await;
        }
        self.found.lock().groups.clone()
    }

    /// Waits until somebody wants a new look, or for so long.
    pub async fn wanted(&self, pause: Duration) {
        // Either is a reason to look.
        let _ = tokio::time::timeout(pause, self.wanted.notified()).await;
    }

    /// A look is over, whatever was found.
    pub fn looked(&self, good_for: Duration) {
        self.good_until.send_replace(Instant::now() + good_for);
    }

    pub fn show(&self, lags: BTreeMap<(String, String), Lag>) {
        let mut groups: BTreeMap<String, Lag> = BTreeMap::new();
        for ((group, _), lag) in &lags {
            groups.entry(group.clone()).or_default().add(*lag);
        }
        let mut lags: Vec<_> = lags.into_iter().collect();
        lags.sort_by_key(|(_, lag)| std::cmp::Reverse((lag.seconds, lag.records)));
        lags.truncate(SHOWN_MAX);
        let whose = |(group, topic): (String, String)| Whose { group: label(&group), topic: label(&topic) };
        let largest = lags.into_iter().map(|(key, lag)| (whose(key), lag)).collect();
        *self.found.lock() = Found { largest, groups: Arc::new(groups) };
    }
}

impl Collector for Behind {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let lags = self.found.lock().largest.clone();
        let mut show = |name, help, value: fn(&Lag) -> i64| {
            let family = Family::<Whose, Gauge>::default();
            for (whose, lag) in &lags {
                family.get_or_create(whose).set(value(lag));
            }
            family.encode(encoder.encode_descriptor(name, help, None, family.metric_type())?)
        };
        show("lag_records", "Consumer lag: records of a topic after the group's committed offsets", |lag| lag.records)?;
        show(
            "lag_seconds",
            "Consumer lag: estimated age of the oldest record after the group's committed offsets",
            |lag| lag.seconds,
        )
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;

    use super::*;

    #[tokio::test]
    async fn who_asks_gets_a_new_look_but_not_all_the_time() {
        let behind = Behind::register(&mut Registry::default());
        let at = |group: &str, topic: &str| (group.to_owned(), topic.to_owned());
        let looking = async {
            for records in 1.. {
                behind.wanted(Duration::MAX).await;
                let lags =
                    [(at("g", "t"), Lag { records, seconds: 5 }), (at("g", "u"), Lag { records: 10, seconds: 3 })];
                behind.show(lags.into());
                behind.looked(Duration::from_secs(3_600));
            }
        };
        let asking = async {
            let records = async || behind.of_groups().await["g"];
            assert_eq!(records().await, Lag { records: 11, seconds: 5 });
            assert_eq!(records().await.records, 11, "good for an hour");
            behind.looked(Duration::ZERO);
            assert_eq!(records().await.records, 12);
        };
        tokio::select! {
            () = looking => {}
            () = asking => {}
        }
        behind.looked(Duration::ZERO);
        assert_eq!(behind.of_groups().await["g"].records, 12, "nobody looks any more");
    }

    #[test]
    fn names_stay_text_and_the_furthest_behind_are_shown() {
        let mut registry = Registry::default();
        let behind = Behind::register(&mut registry);
        let lag = |seconds| Lag { records: 7, seconds };
        let mut lags: BTreeMap<_, _> = (0..1_500).map(|n| ((format!("g{n}"), "t".to_owned()), lag(n))).collect();
        lags.insert(("a\"} 1\nb\\".to_owned(), "t".to_owned()), lag(9_000));
        behind.show(lags);
        let mut text = String::new();
        encode(&mut text, &registry).expect("text");
        assert!(text.contains("esker_group_lag_seconds{group=\"a\\\"} 1\\nb\\\\\",topic=\"t\"} 9000\n"), "{text}");
        assert!(text.contains("lag_records{group=\"g1499\",topic=\"t\"} 7\n") && !text.contains("\"g500\""));
        assert_eq!(text.lines().filter(|line| !line.starts_with('#')).count(), 2 * SHOWN_MAX);
    }
}
