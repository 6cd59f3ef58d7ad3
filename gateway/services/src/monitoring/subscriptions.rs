//! Metrics of the subscriptions in this gateway's partitions, and the condition `subscription-stuck`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::queue::Cause;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::telemetry::metrics::label;
use esker_metadata_core::conditions::{Code, Finding};
use esker_metadata_core::queues::SubscriptionKind;
use esker_net::BoxFuture;
use esker_types::Interval;
use esker_types::condition::Spoken;
use esker_types::usage::TopicLag;
use esker_wire::native::is_redrive_position;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use tokio_util::sync::CancellationToken;

use super::forwarding::Stalls;
use super::holds;
use crate::queues::{Pending, Queues, Status};

const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// With thousands of subscriptions the interval grows, by this much for each of their partitions.
const LOOK_EACH: Duration = Duration::from_millis(2);
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// The age limit of a native subscription that `groups.lag-max` does not cover.
const AGE_MAX: Duration = Duration::from_secs(3_600);
/// Subscriptions with metrics, and with a condition: those with the oldest records.
const SHOWN_MAX: usize = 1_000;
const FINDINGS_MAX: usize = 20;

type Metric<T> = (&'static str, &'static str, fn(&Status) -> T);

const GAUGES: [Metric<u64>; 4] = [
    ("backlog_records", "Unacknowledged records of a subscription, including those in flight", |s| s.lag),
    ("in_flight_records", "Records that are leased to a consumer", |s| s.in_flight),
    ("waiting_records", "Records that wait for redelivery or for their delivery time", |s| s.waiting),
    ("blocked_keys", "Ordering keys whose records wait for an earlier one", |s| s.blocked_keys),
];
const COUNTERS: [Metric<u64>; 9] = [
    ("timers_in_seconds", "Timers that were due at once because esker.deliver.at was in seconds", |s| s.in_seconds),
    ("deliveries", "Records delivered, including redeliveries", |s| s.delivered),
    ("redeliveries", "Records delivered again", |s| s.redelivered),
    ("acks", "Records acknowledged", |s| s.acked),
    ("dropped_records", "Dead letters dropped because there is no dead-letter topic", |s| s.dropped),
    ("filtered_records", "Records that the filter acknowledged without delivering them", |s| s.filtered),
    ("timers_without_record", "Timers that were skipped because their record was deleted", |s| s.missing),
    ("timers_forwarded", "Delayed records forwarded to their topic", |s| s.forwarded),
    ("timers_late_milliseconds", "Total time by which delayed records were forwarded late", |s| s.late_ms),
];
/// The index of `timers_in_seconds` in [`COUNTERS`].
const IN_SECONDS: usize = 0;
const COUNTED: usize = COUNTERS.len() + Cause::ALL.len();

/// Topic and subscription.
type Name = (String, String);

/// One subscription, over the partitions of this gateway.
#[derive(Clone, Debug, Default)]
struct Totals {
    kind: SubscriptionKind,
    gauges: [u64; GAUGES.len()],
    /// [`COUNTERS`], then dead letters by cause.
    counters: [u64; COUNTED],
    /// The counters of each partition at the last look. They restart when a partition is loaded.
    seen: BTreeMap<u32, [u64; COUNTED]>,
    /// Partitions by the reason why they deliver nothing.
    reasons: BTreeMap<String, u64>,
    oldest_age: Duration,
    /// Partition and explanation of the oldest record.
    oldest: (u32, String),
}

#[derive(Clone, Debug, Default)]
pub struct Monitor {
    /// The oldest first.
    shown: Arc<Mutex<Vec<(Name, Totals)>>>,
}

impl Monitor {
    pub fn register(registry: &mut Registry) -> Self {
        let monitor = Self::default();
        registry.sub_registry_with_prefix("esker_subscription").register_collector(Box::new(monitor.clone()));
        monitor
    }

    pub fn run(self, gateway: Arc<Gateway>, queues: Queues, cancel: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (mut all, mut stalls) = (BTreeMap::new(), Stalls::default());
            while let Some(statuses) = cancel.run_until_cancelled(queues.local_status()).await {
                let pause = LOOK_EACH.mul_f64(statuses.len() as f64).clamp(LOOK_INTERVAL, LOOK_INTERVAL_MAX);
                let held =
                    statuses.iter().filter_map(|(topic, record, status)| holds::find(&gateway, topic, record, status));
                let held: BTreeMap<_, _> = held.map(|finding| (finding.subject.clone(), finding)).collect();
                gateway.telemetry.board.look("holds", held.into_values().take(FINDINGS_MAX).collect::<Vec<_>>());
                let pending = statuses.iter().flat_map(|(topic, record, status)| {
                    let subject = move || format!("{topic}/{}", record.name.escape_debug());
                    status.pending.iter().map(move |pending| (subject(), status.partition, pending.clone()))
                });
                let unloaded = queues.unloaded().into_iter().map(|(topic, partition, cause)| {
                    (topic, partition, Pending { work: "subscriptions".to_owned(), progress: 0, cause })
                });
                let stalled = stalls.look(gateway.clock.now(), gateway.config.stall_timeout.0, pending.chain(unloaded));
                gateway.telemetry.board.look("forwarding", stalled);
                let statuses = statuses
                    .into_iter()
                    .map(|(topic, record, status)| ((topic, record.name.clone()), record.kind, status));
                let totals = add_up(&all, statuses, gateway.clock.wall_ms());
                warn_of_seconds(&all, &totals);
                all = totals;
                gateway.telemetry.usage.show_backlogs(all.iter().filter_map(backlog).collect());
                let mut sorted: Vec<(&Name, &Totals)> = all.iter().collect();
                sorted.sort_by_key(|(_, totals)| Reverse(totals.oldest_age));
                let limits = &gateway.config.groups.lag_max;
                let found: Vec<Finding> =
                    sorted.iter().filter_map(|(name, totals)| stuck(name, totals, limits)).take(FINDINGS_MAX).collect();
                gateway.telemetry.board.look("subscriptions", found);
                *self.shown.lock() =
                    sorted.into_iter().take(SHOWN_MAX).map(|(name, totals)| (name.clone(), totals.clone())).collect();
                cancel.run_until_cancelled(tokio::time::sleep(pause)).await;
            }
        })
    }
}

/// Timers are not consumers, so their backlog is not lag.
fn backlog(((topic, name), totals): (&Name, &Totals)) -> Option<TopicLag> {
    let [records, ..] = totals.gauges;
    (totals.kind != SubscriptionKind::Timers).then(|| TopicLag {
        topic: topic.clone(),
        records,
        subscription: name.clone(),
    })
}

/// Logs the first such timer of a topic, and again each time their number has grown tenfold.
fn warn_of_seconds(before: &BTreeMap<Name, Totals>, now: &BTreeMap<Name, Totals>) {
    let magnitude = |totals: &Totals| totals.counters[IN_SECONDS].checked_ilog10();
    for (name, totals) in now.iter().filter(|(name, totals)| magnitude(totals) > before.get(*name).and_then(magnitude))
    {
        let (topic, records) = (name.0.as_str(), totals.counters[IN_SECONDS]);
        tracing::warn!(topic, records, "timers are due at once: esker.deliver.at must be in milliseconds, not seconds");
    }
}

fn add_up(
    before: &BTreeMap<Name, Totals>,
    statuses: impl Iterator<Item = (Name, SubscriptionKind, Status)>,
    now_ms: i64,
) -> BTreeMap<Name, Totals> {
    let mut all: BTreeMap<Name, Totals> = BTreeMap::new();
    for (name, kind, status) in statuses.filter(|((_, name), ..)| !is_redrive_position(name)) {
        let old = before.get(&name);
        let counters = old.map(|old| old.counters).unwrap_or_default();
        let totals = all.entry(name).or_insert_with(|| Totals { kind, counters, ..Totals::default() });
        totals.gauges.iter_mut().zip(GAUGES).for_each(|(sum, (.., value))| *sum += value(&status));
        let now: [u64; COUNTED] = std::array::from_fn(|at| match COUNTERS.get(at) {
            Some((.., value)) => value(&status),
            None => status.dead.get(at - COUNTERS.len()).copied().unwrap_or(0),
        });
        let seen = old.and_then(|old| old.seen.get(&status.partition));
        let seen =
            seen.filter(|seen| seen.iter().zip(now).all(|(seen, now)| *seen <= now)).copied().unwrap_or_default();
        totals.counters.iter_mut().zip(now.iter().zip(seen)).for_each(|(sum, (now, seen))| *sum += now - seen);
        totals.seen.insert(status.partition, now);
        let age =
            Duration::from_millis(status.oldest_ms.map_or(0, |ms| now_ms.saturating_sub(ms).max(0).unsigned_abs()));
        if age > totals.oldest_age {
            (totals.oldest_age, totals.oldest) = (age, (status.partition, status.explanation));
        }
        *totals.reasons.entry(status.reason).or_default() += 1;
    }
    all
}

fn stuck((topic, name): &Name, totals: &Totals, limits: &BTreeMap<String, Interval>) -> Option<Finding> {
    // Timers are meant to wait.
    if totals.kind == SubscriptionKind::Timers {
        return None;
    }
    let configured = limits.get(name).or_else(|| limits.get("*")).map(|limit| limit.0);
    let limit = configured.or((totals.kind == SubscriptionKind::Native).then_some(AGE_MAX))?;
    if limit.is_zero() || totals.oldest_age <= limit {
        return None;
    }
    // Clients choose the name, and it goes to terminals and logs.
    let (subject, (partition, why)) = (format!("{topic}/{}", name.escape_debug()), &totals.oldest);
    let (age, limit) = (Spoken(totals.oldest_age), Spoken(limit));
    let what = format!(
        "the oldest unacked record of {subject} is {age} old, and its limit is {limit}; partition {partition}: {why}"
    );
    let next = format!("Run `esker subscription why-stuck {subject}`");
    Some(Finding::new(Code::SubscriptionStuck, subject, what).next(next))
}

impl Collector for Monitor {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        type Series<'a> = &'a dyn Fn(&Totals) -> Vec<(Option<(&'static str, String)>, u64)>;
        let shown = self.shown.lock();
        let mut show = |metric: &str, help: &str, kind: MetricType, series: Series<'_>| {
            let mut family = encoder.encode_descriptor(metric, help, None, kind)?;
            for ((topic, name), totals) in shown.iter() {
                for (extra, value) in series(totals) {
                    let mut labels = vec![("subscription", label(name)), ("topic", label(topic))];
                    labels.extend(extra);
                    let mut one = family.encode_family(&labels)?;
                    match kind {
                        MetricType::Counter => one.encode_counter::<Vec<(&str, String)>, u64, u64>(&value, None)?,
                        _ => one.encode_gauge(&value.cast_signed())?,
                    }
                }
            }
            fmt::Result::Ok(())
        };
        for (at, (metric, help, _)) in GAUGES.into_iter().enumerate() {
            show(metric, help, MetricType::Gauge, &|totals| vec![(None, totals.gauges[at])])?;
        }
        for (at, (metric, help, _)) in COUNTERS.into_iter().enumerate() {
            show(metric, help, MetricType::Counter, &|totals| vec![(None, totals.counters[at])])?;
        }
        show("oldest_unacked_seconds", "Age of the oldest unacknowledged record", MetricType::Gauge, &|totals| {
            vec![(None, totals.oldest_age.as_secs())]
        })?;
        show("dead_letters", "Records that became dead letters, by cause", MetricType::Counter, &|totals| {
            let counts = Cause::ALL.into_iter().zip(&totals.counters[COUNTERS.len()..]);
            counts.map(|(cause, count)| (Some(("cause", cause.name().to_owned())), *count)).collect()
        })?;
        show(
            "partitions",
            "Partitions of a subscription, by the reason why they deliver no record now",
            MetricType::Gauge,
            &|totals| totals.reasons.iter().map(|(reason, count)| (Some(("reason", reason.clone())), *count)).collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(name: &str, partition: u32, delivered: u64, oldest_ms: i64) -> (Name, SubscriptionKind, Status) {
        let (reason, explanation) = ("no-consumer".to_owned(), "no consumer is connected".to_owned());
        let status = Status {
            partition,
            delivered,
            lag: 2,
            oldest_ms: Some(oldest_ms),
            reason,
            explanation,
            ..Status::default()
        };
        (("orders".to_owned(), name.to_owned()), SubscriptionKind::Native, status)
    }

    #[test]
    fn counters_do_not_fall_when_a_partition_moves_or_reloads() {
        let mut all = add_up(&BTreeMap::new(), [status("a", 0, 10, 0), status("a", 1, 5, 0)].into_iter(), 9_000);
        all = add_up(&all, [status("a", 0, 12, 0)].into_iter(), 9_000);
        all = add_up(&all, [status("a", 0, 3, 0), status("a", 1, 1, 2_000)].into_iter(), 9_000);
        let mut registry = Registry::default();
        *Monitor::register(&mut registry).shown.lock() = all.into_iter().collect();
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("encodes");
        for line in [
            r#"esker_subscription_deliveries_total{subscription="a",topic="orders"} 21"#,
            r#"esker_subscription_backlog_records{subscription="a",topic="orders"} 4"#,
            r#"esker_subscription_oldest_unacked_seconds{subscription="a",topic="orders"} 9"#,
            r#"esker_subscription_partitions{subscription="a",topic="orders",reason="no-consumer"} 2"#,
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in:\n{text}");
        }
    }

    #[test]
    fn a_subscription_is_stuck_after_its_own_limit_or_an_hour() {
        let ages = [("fast", 61), ("new", 3_600), ("old", 3_601), ("off", 9_000), ("old.redrive.rejected", 9_000)];
        let all = add_up(&BTreeMap::new(), ages.into_iter().map(|(name, age)| status(name, 3, 0, -1_000 * age)), 0);
        let limits = [("fast".to_owned(), Interval::secs(60)), ("off".to_owned(), Interval::secs(0))].into();
        let found: Vec<String> =
            all.iter().filter_map(|(name, totals)| Some(stuck(name, totals, &limits)?.what)).collect();
        assert_eq!(found.len(), 2, "{found:?}");
        assert_eq!(
            found[0],
            "the oldest unacked record of orders/fast is 61 s old, and its limit is 60 s; partition 3: no consumer is connected"
        );
        assert!(found[1].contains("orders/old is 60 min old"), "{found:?}");
    }
}
