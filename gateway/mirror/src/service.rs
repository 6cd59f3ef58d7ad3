//! `esker mirror run`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use esker_client::Held;
use esker_client::native::MirrorState;
use esker_types::condition::Spoken;
use futures_util::future::LocalBoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::config::AclMode;
use crate::copy::{Copier, Metrics, Position, Shared, TimeLeft};
use crate::error::Result;
use crate::membership::Membership;
use crate::mirror::{Mirror, Topic, at_source};
use crate::source::Bound;
use crate::sync::{GroupSync, TimerSync, TopicSync};

const TICK_MAX: Duration = Duration::from_secs(1);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Configs and ACLs are compared in every sixth round. New topics and partitions are created in every round.
const ROUNDS_PER_FULL_SYNC: u64 = 6;

struct Running {
    topic: Arc<Topic>,
    position: Arc<Mutex<Position>>,
    _task: AbortOnDropHandle<()>,
}

/// Logs a problem when it appears, not in every round.
#[derive(Default)]
struct Problems(BTreeMap<&'static str, BTreeSet<String>>);

impl Mirror {
    /// Copies records, group offsets, topic configs, ACLs and quotas until `cancel`. Errors are logged and retried.
    pub fn run(&self, metrics: Metrics, cancel: CancellationToken) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let mut membership = Membership::new(self.target.clone(), self.config.group.clone());
            let running = Mutex::new(BTreeMap::new());
            let (leads, leading) = watch::channel(false);
            // Cancel safe: every step of the loops can be repeated by another process.
            tokio::select! {
                biased;
                () = cancel.cancelled() => {}
                () = self.assign(&mut membership, &running, &metrics, leads) => {}
                () = self.synchronize(&metrics, leading) => {}
                () = self.report(&running, &metrics) => {}
            }
            running.lock().clear();
            // After the timeout, the other processes take over on their own.
            let _ = timeout(LEAVE_TIMEOUT, membership.leave()).await;
        })
    }

    /// Keeps one task for each partition of this process's share.
    async fn assign(
        &self,
        membership: &mut Membership,
        running: &Mutex<BTreeMap<(String, u32), Running>>,
        metrics: &Metrics,
        leads: watch::Sender<bool>,
    ) {
        let shared = Shared::new(self.clone(), metrics.clone());
        let (mut own, mut clusters, mut problems) = (Held::new(), BTreeSet::new(), Problems::default());
        loop {
            match self.share(membership, &mut own, &mut clusters).await {
                Ok((topics, wanted)) => {
                    let mut running = running.lock();
                    running.retain(|key, task| {
                        wanted.contains(key)
                            && topics.get(&key.0).is_some_and(|topic| {
                                topic.is_same(&task.topic) && topic.on_target.archive == task.topic.on_target.archive
                            })
                    });
                    for key in wanted {
                        let Some(topic) = topics.get(&key.0).filter(|_| !running.contains_key(&key)) else { continue };
                        let copier = Copier::new(shared.clone(), topic.clone(), key.1);
                        let position = copier.position();
                        let task = AbortOnDropHandle::new(tokio::spawn(copier.run()));
                        running.insert(key, Running { topic: topic.clone(), position, _task: task });
                    }
                    for (key, task) in running.iter() {
                        task.position.lock().is_beacon = own.first() == Some(key);
                    }
                    // The process with the first partition also copies group offsets and ACLs. Without partitions, all do.
                    leads.send_replace(
                        topics.keys().next().is_none_or(|first| running.contains_key(&(first.clone(), 0))),
                    );
                    problems.note("partitions", Vec::new());
                }
                Err(error) => {
                    problems.note("partitions", vec![format!("cannot join group {}: {error}", self.config.group)]);
                }
            }
            sleep(self.config.sync_interval.min(TICK_MAX)).await;
        }
    }

    /// The topics to copy, by their names on the target, and the partitions of this process. `clusters` has the
    /// ids that the source has had.
    async fn share(
        &self,
        membership: &mut Membership,
        own: &mut Held,
        clusters: &mut BTreeSet<String>,
    ) -> Result<(BTreeMap<String, Arc<Topic>>, Held)> {
        let mut topics = self.topics().await?;
        topics.retain(Topic::is_copied);
        // A topic of another cluster belongs to another mirror, unless this source has one of the same name.
        let layout = self.source.layout();
        if !layout.brokers.is_empty() {
            clusters.insert(layout.cluster_id.clone());
        }
        topics.retain(|topic| {
            clusters.contains(&topic.on_target.source.cluster_id) || layout.topics.contains_key(&topic.at_source)
        });
        let total: usize = topics.iter().map(|topic| topic.partitions() as usize).sum();
        let topics: BTreeMap<_, _> =
            topics.into_iter().map(|topic| (topic.name().to_owned(), Arc::new(topic))).collect();
        *own = membership.share(&topics.keys().cloned().collect(), own).await?;
        let mut wanted = own.clone();
        if own.len() < total {
            match membership.abandoned(own).await {
                Ok(abandoned) => wanted.extend(abandoned),
                Err(error) => tracing::debug!(%error, "cannot check the other mirror processes"),
            }
        }
        Ok((topics, wanted))
    }

    async fn synchronize(&self, metrics: &Metrics, leading: watch::Receiver<bool>) {
        let (mut topic_sync, mut group_sync, mut problems) =
            (TopicSync::default(), GroupSync::default(), Problems::default());
        let mut note = |kind: &'static str, outcome: Result<Vec<String>>| {
            let found = outcome.unwrap_or_else(|error| vec![error.to_string()]);
            if !found.is_empty() {
                metrics.sync_failed(kind);
            }
            problems.note(kind, found);
        };
        let mut timer_sync = TimerSync::default();
        // Rounds since this process began to lead.
        let mut led = 0u64;
        for round in 0u64.. {
            let next = Instant::now() + self.config.sync_interval;
            let synced = topic_sync.round(self, round.is_multiple_of(ROUNDS_PER_FULL_SYNC)).await;
            note("topics", synced);
            let leads = *leading.borrow();
            if leads && self.source.is_up() {
                let synced = group_sync.round(self).await;
                note("groups", synced);
                let synced = timer_sync.round(self, &topic_sync.timers).await;
                note("timers", synced);
                if self.config.acls != AclMode::Off && led.is_multiple_of(ROUNDS_PER_FULL_SYNC) {
                    let synced = self.sync_acls(self.config.acls).await;
                    note("acls", synced);
                }
                if let Err(error) = self.watch_promoted(metrics, led.is_multiple_of(ROUNDS_PER_FULL_SYNC)).await {
                    tracing::debug!(%error, "cannot check the source of promoted topics");
                }
                led += 1;
            } else if !leads {
                metrics.show_after_promotion(&BTreeMap::new());
                (group_sync, led) = (GroupSync::default(), 0);
            }
            tokio::time::sleep_until(next).await;
        }
    }

    /// Superusers pass the fence. Their records would stay behind unnoticed.
    async fn watch_promoted(&self, metrics: &Metrics, log: bool) -> Result<()> {
        let layout = self.source.layout();
        let mut topics = self.topics().await?;
        topics.retain(|topic| topic.state() == MirrorState::Promoted && topic.check_source(&layout).is_ok());
        if !topics.is_empty()
            && let Some(copied_back) = self.copied_back().await
        {
            topics.retain(|topic| !copied_back.contains(topic.name()));
        }
        let mut ends = self.source.offsets(&at_source(&topics), Bound::HighWatermark).await.into_iter();
        let mut grown = BTreeMap::new();
        for topic in &topics {
            let pairs = topic.on_target.mirrored_to.iter().zip(ends.by_ref());
            let beyond = pairs.filter(|(to, _)| **to >= 0).filter_map(|(to, end)| Some((end.ok()? - to).max(0)));
            let offsets = beyond.fold(0, i64::saturating_add);
            if offsets > 0 && log {
                tracing::warn!(topic = topic.name(), offsets, "the source has records that the promoted topic lacks");
            }
            grown.insert(topic.name().to_owned(), offsets);
        }
        metrics.show_after_promotion(&grown);
        Ok(())
    }

    async fn report(&self, running: &Mutex<BTreeMap<(String, u32), Running>>, metrics: &Metrics) {
        let (mut shown, mut time_left) = (Vec::new(), TimeLeft::default());
        let (mut logged_at, mut logged_bytes, mut was_behind) = (Instant::now(), 0, false);
        loop {
            let positions: Vec<(String, Position)> =
                running.lock().iter().map(|((topic, _), task)| (topic.clone(), task.position.lock().clone())).collect();
            let lag = metrics.show_positions(&positions, &mut shown);
            // The lag of these partitions is not known yet.
            let starting = positions.iter().filter(|(_, at)| at.source_end.is_none() && !at.stopped).count();
            let stopped = positions.iter().filter(|(_, at)| at.stopped).count();
            let left = time_left.observe(Instant::now(), lag).filter(|_| starting + stopped == 0);
            metrics.seconds_left.set(left.map_or(-1, |left| i64::try_from(left.as_secs()).unwrap_or(i64::MAX)));
            metrics.source_up.set(self.source.is_up().into());
            metrics.buffer_bytes.set(self.source.buffered_bytes() as i64);
            if logged_at.elapsed() >= PROGRESS_INTERVAL {
                let is_behind = positions.iter().any(|(_, at)| crate::mirror::now_ms() - at.complete_at_ms > 10_000);
                let bytes = metrics.copied_bytes.get();
                let bytes_per_second = (bytes - logged_bytes) / logged_at.elapsed().as_secs();
                let time_left = left.map_or_else(|| "unknown".to_owned(), |left| Spoken(left).to_string());
                match (is_behind, was_behind) {
                    (true, _) => {
                        tracing::info!(lag_records = lag, starting, stopped, bytes_per_second, time_left, "catching up")
                    }
                    (false, true) => tracing::info!(partitions = positions.len(), "caught up with the source"),
                    (false, false) => {}
                }
                (logged_at, logged_bytes, was_behind) = (Instant::now(), bytes, is_behind);
            }
            sleep(self.config.sync_interval.min(TICK_MAX)).await;
        }
    }
}

impl Problems {
    fn note(&mut self, kind: &'static str, found: Vec<String>) {
        let known = self.0.entry(kind).or_default();
        for problem in found.iter().filter(|problem| !known.contains(*problem)) {
            tracing::warn!(kind, "{problem}");
        }
        *known = found.into_iter().collect();
    }
}
