//! Throughput and lag over time. The cluster keeps no history, so each session samples what its user may see.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use esker_client::native::{SubscriptionName, UsageBy};
use esker_client::{Admin, Backlog};
use esker_display::events::now_ms;
use parking_lot::Mutex;

use crate::gather::gather;

const INTERVAL: Duration = Duration::from_secs(10);
/// The first samples come sooner, so that a new chart shows a line within seconds.
const FIRST_INTERVAL: Duration = Duration::from_secs(2);
const FIRST_SAMPLES: usize = 5;
/// Samples are kept so long, and sampling continues so long after a chart was last shown.
const KEPT: Duration = Duration::from_secs(3_600);
/// A sample holds the largest topics and groups, and those that were shown last.
const LARGEST: usize = 100;
const WATCHED: usize = 16;

/// Of a topic: bytes per second in and out, and the lag of its slowest group. Of a group: lag in records and seconds.
/// Of a subscription: the same, and the records in flight.
pub type Values = [u64; 3];

#[derive(Clone, Copy, Debug, Hash)]
pub enum Subject<'a> {
    /// The sum of the topics, and the highest lag.
    Cluster,
    Topic(&'a str),
    Group(&'a str),
}

#[derive(Debug, Default)]
pub struct History {
    /// Samples hold hashes of names.
    hasher: RandomState,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    topics: VecDeque<Sample>,
    groups: VecDeque<Sample>,
    watched: VecDeque<u64>,
    /// Each takes a request of its own, so only those that were shown last are sampled.
    subscriptions: VecDeque<(SubscriptionName, Vec<(i64, Values)>)>,
    /// When a chart was last shown. None: the sampler is not running.
    shown: Option<Instant>,
}

#[derive(Debug)]
struct Sample {
    at_ms: i64,
    /// Without those whose values are all 0.
    rows: Vec<(u64, Values)>,
    /// Otherwise the values of a missing subject are unknown.
    is_complete: bool,
}

impl History {
    /// The samples of a subject, oldest first. Starts sampling if it is not running.
    pub fn of(self: &Arc<Self>, admin: Admin, subject: Subject<'_>) -> Vec<(i64, Values)> {
        if self.watch(subject) {
            tokio::spawn(sample(Arc::downgrade(self), admin));
        }
        self.series(subject)
    }

    /// Like [`Self::of`]. The samples end with `current`, so that a chart agrees with the figures beside it.
    pub fn of_subscription(
        self: &Arc<Self>,
        admin: Admin,
        name: SubscriptionName,
        current: Option<Backlog>,
    ) -> Vec<(i64, Values)> {
        self.of(admin, Subject::Cluster);
        let all = &mut self.state.lock().subscriptions;
        let known = all.iter().position(|(other, _)| *other == name).and_then(|at| all.remove(at));
        let stored = known.map(|(_, samples)| samples).unwrap_or_default();
        let mut shown = stored.clone();
        add_backlog(&mut shown, current);
        all.push_front((name, if stored.is_empty() { shown.clone() } else { stored }));
        all.truncate(WATCHED);
        shown
    }

    async fn sample_subscriptions(&self, admin: &Admin) {
        let names: Vec<_> = self.state.lock().subscriptions.iter().map(|(name, _)| name.clone()).collect();
        let requests = names.iter().map(|of| admin.subscription_status(&of.topic, &of.name)).collect();
        let statuses = gather(requests).await;
        let all = &mut self.state.lock().subscriptions;
        for (name, status) in names.iter().zip(statuses) {
            if let Some((_, samples)) = all.iter_mut().find(|(other, _)| other == name) {
                add_backlog(samples, status.and_then(|status| Backlog::of(&status.ok()?)));
            }
        }
    }

    /// Returns whether the sampler has to be started.
    fn watch(&self, subject: Subject<'_>) -> bool {
        let (id, mut state) = (self.hasher.hash_one(subject), self.state.lock());
        state.watched.retain(|watched| *watched != id);
        state.watched.push_front(id);
        state.watched.truncate(WATCHED);
        state.shown.replace(Instant::now()).is_none()
    }

    fn series(&self, subject: Subject<'_>) -> Vec<(i64, Values)> {
        let (id, state) = (self.hasher.hash_one(subject), self.state.lock());
        let samples = if matches!(subject, Subject::Group(_)) { &state.groups } else { &state.topics };
        let point = |sample: &Sample| {
            let values = sample.rows.iter().find(|(row, _)| *row == id).map(|(_, values)| *values);
            Some((sample.at_ms, values.or(sample.is_complete.then_some([0; 3]))?))
        };
        samples.iter().filter_map(point).collect()
    }

    fn add<'a>(&self, at_ms: i64, of_groups: bool, rows: impl Iterator<Item = (Subject<'a>, Values)>) {
        let mut rows: Vec<_> = rows.map(|(subject, values)| (self.hasher.hash_one(subject), values)).collect();
        rows.retain(|(_, values)| *values != [0; 3]);
        let mut state = self.state.lock();
        let is_complete = rows.len() <= LARGEST;
        if !is_complete {
            let values = |id: &u64| (*id, rows.iter().find(|(row, _)| row == id).map_or([0; 3], |row| row.1));
            let watched: Vec<_> = state.watched.iter().map(values).collect();
            rows.sort_by_key(|(_, values)| std::cmp::Reverse(values[0].saturating_add(values[1])));
            rows.truncate(LARGEST);
            rows.extend(watched);
            rows.shrink_to_fit();
        }
        let samples = if of_groups { &mut state.groups } else { &mut state.topics };
        // The clock can be set back.
        samples.retain(|sample| (1..=KEPT.as_millis() as i64).contains(&at_ms.saturating_sub(sample.at_ms)));
        samples.push_back(Sample { at_ms, rows, is_complete });
    }
}

fn add_backlog(samples: &mut Vec<(i64, Values)>, backlog: Option<Backlog>) {
    let now = now_ms();
    samples.retain(|(at, _)| (1..=KEPT.as_millis() as i64).contains(&now.saturating_sub(*at)));
    samples.extend(backlog.map(|sum| (now, [sum.records, sum.oldest_age_ms / 1_000, sum.in_flight])));
}

/// Runs until the session ends or its charts are no longer shown. A failed request leaves a gap.
async fn sample(history: Weak<History>, admin: Admin) {
    for round in 0.. {
        // Listing groups makes the coordinators measure the lag that usage reports.
        let groups = admin.list_groups().await;
        let usage = admin.usage(UsageBy::Topic, false).await;
        let Some(history) = history.upgrade() else { return };
        let now = now_ms();
        if let Ok(usage) = usage {
            let rows = usage.rows.iter().map(|row| {
                let values = [row.flow.bytes_in, row.flow.bytes_out, row.lag_records.unwrap_or(0)];
                (Subject::Topic(&row.name.name), values)
            });
            let total = rows.clone().fold([0_u64; 3], |[bytes_in, bytes_out, lag], (_, row)| {
                [bytes_in.saturating_add(row[0]), bytes_out.saturating_add(row[1]), lag.max(row[2])]
            });
            history.add(now, false, std::iter::once((Subject::Cluster, total)).chain(rows));
        }
        if let Ok(groups) = groups {
            let rows = groups.iter().map(|group| {
                (Subject::Group(&group.name), [group.lag_records.unwrap_or(0), group.lag_seconds.unwrap_or(0), 0])
            });
            history.add(now, true, rows);
        }
        history.sample_subscriptions(&admin).await;
        if history.state.lock().shown.take_if(|shown| shown.elapsed() > KEPT).is_some() {
            return;
        }
        drop(history);
        tokio::time::sleep(if round < FIRST_SAMPLES { FIRST_INTERVAL } else { INTERVAL }).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_topic_is_zero_and_one_that_was_left_out_is_unknown() {
        let history = History::default();
        let names: Vec<String> = (0..1_000).map(|n| format!("t{n}")).collect();
        let rows = |count: usize| names[..count].iter().zip(1..).map(|(name, n)| (Subject::Topic(name), [n, 0, 0]));
        history.add(1_000, false, rows(2));
        assert!(history.watch(Subject::Topic("t0")) && !history.watch(Subject::Topic("idle")));
        history.add(2_000, false, rows(1_000));
        let series = |name| history.series(Subject::Topic(name));
        assert_eq!(series("t999"), [(1_000, [0; 3]), (2_000, [1_000, 0, 0])]);
        assert_eq!(series("t1"), [(1_000, [2, 0, 0])]);
        assert_eq!(series("t0"), [(1_000, [1, 0, 0]), (2_000, [1, 0, 0])], "it is being watched");
        assert_eq!(series("idle"), [(1_000, [0; 3]), (2_000, [0; 3])]);
        assert_eq!(history.series(Subject::Group("t0")), []);
        assert!(history.state.lock().topics[1].rows.len() <= LARGEST + WATCHED);

        history.add(3_601_500, false, rows(1));
        assert_eq!(series("t0").iter().map(|(at, _)| *at).collect::<Vec<_>>(), [2_000, 3_601_500]);
    }
}
