//! The task that takes recovery points, and reports their age.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use esker_cache_core::point::{PartitionCut, Pending, Point, PointName, is_offloaded};
use esker_gateway_data::storage::bucket::Bucket;
use esker_metadata_client::LOOK_EVERY;
use esker_metadata_core::conditions::{Code, Finding};
use esker_metadata_core::{State, encode_snapshot};
use esker_net::BoxFuture;
use esker_types::backoff::Backoff;
use esker_types::condition::Spoken;
use esker_types::points::CutAction;
use esker_types::{AllRules, PartitionId};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::cut::{HOLD_MIN, Taken};
use super::status::{age_of, newest_point};
use super::{Points, max_age_ms, name, taker};

const TICK: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// Segments that are closed per tick, so that many quiet partitions do not flood the metadata quorum.
const ROLLS_PER_TICK: usize = 500;
/// A roll that the metadata does not show after this time is requested again.
const ROLL_AGAIN: Duration = Duration::from_secs(5);
/// Cuts per point if records are deleted before they are offloaded. The last one is written anyway, so that a topic with very
/// short retention cannot stop all points; a restore then reports the missing range.
const CUTS_MAX: u32 = 3;
/// A flush whose client has not asked for this long is abandoned.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(30);

struct Driver<'a> {
    points: &'a Points,
    bucket: &'a Bucket,
    /// When segments were last closed.
    rolled: Instant,
}

impl Points {
    /// Takes points whenever this gateway is responsible and there is a bound or a flush, until cancelled.
    pub fn run(self, bucket: Bucket, cancel: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let work = async {
                loop {
                    while !self.is_active(&bucket) {
                        self.report_age(&bucket, None);
                        let mut progress = bucket.points.progress.subscribe();
                        let _ = tokio::time::timeout(LOOK_EVERY, progress.changed()).await;
                    }
                    let since = Instant::now();
                    let watch = async {
                        while self.is_active(&bucket) {
                            self.report_age(&bucket, Some(since));
                            tokio::time::sleep(LOOK_EVERY).await;
                        }
                    };
                    // Cancel-safe: a hold expires, and a point is written in one request.
                    tokio::select! {
                        biased;
                        () = watch => {}
                        () = Driver { points: &self, bucket: &bucket, rolled: since }.run(since) => {}
                    }
                    bucket.points.progress.send_modify(|progress| progress.waits_for.clear());
                }
            };
            cancel.run_until_cancelled(work).await;
        })
    }

    fn is_active(&self, bucket: &Bucket) -> bool {
        let (taker, max_age_ms) = self.gateway.cluster.view.read(|state| (taker(state), max_age_ms(state)));
        let is_flushing = bucket.points.progress.borrow().wanted.is_some_and(|(_, at)| at.elapsed() < FLUSH_TIMEOUT);
        taker.is_some() && taker == self.gateway.cluster.session() && (max_age_ms > 0 || is_flushing)
    }

    /// `since`: when this gateway began to take points. Before the first point, the age counts from then.
    fn report_age(&self, bucket: &Bucket, since: Option<Instant>) {
        let max_age = Duration::from_millis(self.gateway.cluster.view.read(max_age_ms));
        let progress = bucket.points.progress.borrow().clone();
        let age = since.map(|since| age_of(&self.gateway, progress.newest).unwrap_or_else(|| since.elapsed()));
        let seconds = |duration: Duration| i64::try_from(duration.as_secs()).unwrap_or(i64::MAX);
        bucket.points.age_seconds.set(age.map_or(0, seconds));
        bucket.points.max_age_seconds.set(seconds(max_age));
        let late = age.filter(|age| !max_age.is_zero() && *age > max_age).map(|age| {
            let (age, max_age) = (Spoken(age), Spoken(max_age));
            let what = format!("records of the last {age} may not be restorable; the limit is {max_age}");
            let why = Some(progress.waits_for).filter(|why| !why.is_empty());
            Finding::new(Code::RecoveryPointLate, "cluster", why.map_or(what.clone(), |why| format!("{what}; {why}")))
        });
        self.gateway.telemetry.board.look("recovery-point", late);
    }
}

impl Driver<'_> {
    async fn run(mut self, since: Instant) {
        let mut pause = Backoff::new(TICK, RETRY_MAX);
        let newest = loop {
            match newest_point(&self.points.gateway, self.bucket).await {
                Ok(newest) => break newest,
                Err(error) => self.waits_for(error.to_string()),
            }
            tokio::time::sleep(pause.take()).await;
        };
        self.bucket.points.progress.send_modify(|progress| progress.newest = newest);
        loop {
            self.waits_for(String::new());
            while !self.is_due(since) {
                tokio::time::sleep(TICK).await;
            }
            for attempt in 1..=CUTS_MAX {
                let (number, taken) = self.cut().await;
                if self.offload(&taken.partitions).await || attempt == CUTS_MAX {
                    self.write(number, taken).await;
                    break;
                }
            }
        }
    }

    /// Two thirds of the bound: the last third is for open transactions and the offload. None: there is no bound.
    fn interval(&self) -> Option<Duration> {
        let max_age_ms = self.points.gateway.cluster.view.read(max_age_ms);
        (max_age_ms > 0).then(|| Duration::from_millis(max_age_ms) * 2 / 3)
    }

    fn is_due(&self, since: Instant) -> bool {
        let progress = self.bucket.points.progress.borrow().clone();
        let age = match progress.newest {
            // A restored cluster must not depend on its predecessor's point.
            Some(_) => age_of(&self.points.gateway, progress.newest).unwrap_or(Duration::MAX),
            None => since.elapsed(),
        };
        progress.wanted.is_some_and(|(cut, _)| cut > progress.completed)
            || self.interval().is_some_and(|interval| age >= interval)
    }

    async fn cut(&mut self) -> (u64, Taken) {
        let (mut hold, mut pause) = (HOLD_MIN, Backoff::new(TICK, RETRY_MAX));
        loop {
            let (mut number, began) = (0, Instant::now());
            self.bucket.points.progress.send_modify(|progress| {
                progress.started += 1;
                number = progress.started;
            });
            match self.points.cut(&mut hold).await {
                Ok(taken) => return (number, taken),
                Err(reason) => self.waits_for(reason),
            }
            // Failing cuts delay commits for at most a fifth of the time.
            tokio::time::sleep(pause.take().max(began.elapsed().min(hold) * 4)).await;
            self.roll_if_overdue().await;
        }
    }

    /// Returns when all records before the cut are in the bucket or deleted. False: some were deleted first.
    async fn offload(&mut self, cuts: &[PartitionCut]) -> bool {
        let (mut pending, mut asked): (Vec<&PartitionCut>, HashMap<PartitionId, Instant>) =
            (cuts.iter().collect(), HashMap::new());
        let (began, mut is_whole) = (Instant::now(), true);
        self.rolled = began;
        loop {
            let view = &self.points.gateway.cluster.view;
            let (mut open, mut local) = (Vec::new(), Vec::new());
            pending.retain(|cut| {
                let (has_lost, pending) =
                    view.read(|state| (cut.lost_a_segment(state), cut.pending_in::<AllRules>(state)));
                is_whole &= !has_lost;
                match pending {
                    Some(Pending::Roll) => open.push(PartitionId(cut.partition)),
                    Some(Pending::Offload) => local.push(PartitionId(cut.partition)),
                    None => return false,
                }
                true
            });
            let Some(first) = pending.first() else { return is_whole };
            self.waits_for(format!(
                "the offload of {}{} (partitions left: {})",
                view.read(|state| name(state, PartitionId(first.partition))),
                if first.open.is_empty() { "" } else { ", which had an open transaction" },
                pending.len()
            ));
            // Small segments share objects best if all are closed first. Whatever is not delivered is sent again.
            if open.is_empty() || began.elapsed() >= ROLL_AGAIN {
                let _ = self.points.ask(CutAction::Offload, &local, Duration::ZERO).await;
            }
            open.retain(|id| asked.get(id).is_none_or(|at| at.elapsed() >= ROLL_AGAIN));
            open.sort_by_key(|id| asked.get(id).copied());
            open.truncate(ROLLS_PER_TICK);
            asked.extend(open.iter().map(|id| (*id, Instant::now())));
            let _ = self.points.ask(CutAction::Roll, &open, Duration::ZERO).await;
            tokio::time::sleep(TICK).await;
            self.roll_if_overdue().await;
        }
    }

    /// While one partition holds the point back, the others still reach the bucket: a restore without the point has them.
    async fn roll_if_overdue(&mut self) {
        if self.interval().is_none_or(|interval| self.rolled.elapsed() < interval * 5 / 4) {
            return;
        }
        self.rolled = Instant::now();
        let open: Vec<PartitionId> = self.points.gateway.cluster.view.read(|state| {
            let topics = state.all_topics().filter(|topic| is_offloaded(state, topic));
            let records = topics.flat_map(|topic| &topic.partitions).filter_map(|id| state.partition(*id));
            records.filter(|record| record.open.is_some()).map(|record| record.id).collect()
        });
        for some in open.chunks(ROLLS_PER_TICK) {
            let _ = self.points.ask(CutAction::Roll, some, Duration::ZERO).await;
            tokio::time::sleep(TICK).await;
        }
    }

    async fn write(&mut self, number: u64, taken: Taken) {
        let Taken { at, state, partitions, groups } = taken;
        let gateway = &self.points.gateway;
        let incarnation = state.cluster().map_or(0, |cluster| cluster.incarnation);
        let name = PointName { incarnation, revision: state.revision(), taken: at };
        let credentials = self.points.key.as_ref().and_then(|key| key.seal(&state)).unwrap_or_default();
        let Some(metadata) = encode(state).await else { return };
        let secured = gateway.config.has_access_control();
        let point = Point { metadata, partitions, groups, credentials, secured };
        let mut pause = Backoff::new(TICK, RETRY_MAX);
        while let Err(reason) = self.put(&name, &point).await {
            self.waits_for(reason);
            tokio::time::sleep(pause.take()).await;
            self.roll_if_overdue().await;
        }
        self.bucket.points.written.inc();
        self.bucket
            .points
            .progress
            .send_modify(|progress| (progress.completed, progress.newest) = (number, Some(name)));
        tracing::debug!(%name, "recovery point written");
        if let Err(error) = self.bucket.store.prune_points(incarnation).await {
            tracing::warn!(%error, "cannot delete old recovery points; check the bucket's permissions");
        }
    }

    async fn put(&self, name: &PointName, point: &Point) -> Result<(), String> {
        let state = self.points.gateway.cluster.view.read(State::clone);
        let revision = state.revision();
        let metadata = encode(state).await.ok_or("the gateway is shutting down")?;
        self.bucket.ours(name.incarnation, self.points.gateway.cluster.boot).await?;
        // For a restore without the point.
        let coordinators: Vec<PartitionId> = point.groups.iter().map(|group| PartitionId(group.partition)).collect();
        self.points.ask(CutAction::BackUpOffsets, &coordinators, Duration::ZERO).await?;
        self.bucket.store.put_point(name, point, revision, metadata).await.map_err(|error| error.to_string())
    }

    fn waits_for(&self, reason: String) {
        let reason = if reason.is_empty() { reason } else { format!("waiting: {reason}") };
        self.bucket.points.progress.send_modify(|progress| progress.waits_for = reason);
    }
}

/// None: the runtime is shutting down.
async fn encode(state: State) -> Option<Bytes> {
    tokio::task::spawn_blocking(move || encode_snapshot(&state.without_credentials()).into()).await.ok()
}
