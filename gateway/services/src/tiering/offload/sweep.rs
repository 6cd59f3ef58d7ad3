//! The leak sweep: what was written and never committed, what found no grave, and all of deleted topics.
//!
//! One gateway does it for all, the live one with the lowest id; that two do it at once for a moment is harmless. The
//! order is the proof (see `esker_cache_core::steps`): list, then read metadata linearizably, then judge.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use esker_cache::Class;
use esker_cache_core::steps::{Candidate, awaits_backup, doomed, parse, purge_awaits_backup};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::write::spool;
use esker_metadata_core::State;
use esker_types::{AllRules, WallMs, backoff};
use esker_wire::native::UnexplainedObject;
use futures_util::stream::{self, StreamExt};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Bucket;
use super::judge::{Judge, Judged};

/// Names judged by one read of the metadata.
const NAMES: usize = 4_096;
/// Names of leaks that one page tells.
const TOLD: usize = 1_000;
/// Deletes under way at once.
const PARALLEL: usize = 4;
/// A page of names ends early after this time, so that its client gets a response.
const PAGE_FOR: Duration = Duration::from_secs(3);
/// A sweep looks for work so often.
const LOOK: Duration = Duration::from_secs(10);
/// The first sweep of a process: not while everything starts.
const FIRST: Duration = Duration::from_secs(600);

const SPOOL_AGE: Duration = Duration::from_secs(600);

/// What a sweep deletes.
#[derive(Clone, Copy, Debug)]
pub enum Delete<'a> {
    Nothing,
    Garbage,
    /// Those of these keys that are unexplained.
    Unexplained(&'a [String]),
}

/// What became of one page of names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    pub listed: u64,
    pub listed_bytes: u64,
    /// Objects and pages that nothing reaches and that are old enough.
    pub leaked: u64,
    pub leaked_bytes: u64,
    /// The first of them.
    pub names: Vec<String>,
    pub unexplained: Vec<UnexplainedObject>,
    /// Where the next page begins; none at the end.
    pub next: Option<String>,
}

impl Swept {
    fn add_leak(&mut self, key: &str, bytes: u64) {
        self.leaked += 1;
        self.leaked_bytes += bytes;
        self.names.push(key.to_owned());
    }
}

/// Sweeps until `cancel`. The bucket is known to be ours.
pub(super) async fn run(gateway: Arc<Gateway>, bucket: Bucket, cancel: CancellationToken) {
    let (interval, retry) = (gateway.config.objects.sweep_interval.0, gateway.config.objects.retry_max.0);
    if interval.is_zero() || bucket.store.is_read_only() {
        return;
    }
    let mut pace = Pace::new(interval, retry, Instant::now());
    // Deletions before this are left to the sweep of the whole bucket.
    let mut deleted_upto = gateway.cluster.view.read(State::wall);
    while cancel.run_until_cancelled(tokio::time::sleep(LOOK.min(interval))).await.is_some() {
        let began = Instant::now();
        if !is_chosen(&gateway) || !pace.may_ask(began) {
            continue;
        }
        let one = async {
            deleted_upto = sweep_deleted(&gateway, &bucket, deleted_upto).await?;
            let now = gateway.cluster.ages.now().metadata;
            let waits = gateway.cluster.view.read(|state| state.deletions_wait_until(now).is_some());
            if pace.is_due(began) && !waits { sweep_all(&gateway, &bucket).await } else { Ok(()) }
        };
        let Some(swept) = cancel.run_until_cancelled(one).await else { return };
        if let Err(reason) = &swept {
            let failures = pace.failures + 1;
            match failures.is_power_of_two() {
                true => tracing::warn!(reason, failures, "cannot sweep the bucket; unreferenced objects remain"),
                false => tracing::debug!(reason, failures, "the bucket still can't be swept"),
            }
        }
        pace.done(began, Instant::now(), swept.is_ok());
    }
}

/// When the bucket is swept, and when it is asked again after a failure.
struct Pace {
    interval: Duration,
    retry: Duration,
    due: Instant,
    not_before: Instant,
    failures: u32,
}

impl Pace {
    fn new(interval: Duration, retry: Duration, now: Instant) -> Self {
        Self { interval, retry, due: now + FIRST.min(interval), not_before: now, failures: 0 }
    }

    fn may_ask(&self, now: Instant) -> bool {
        now >= self.not_before
    }

    /// All of it, not only what was deleted of late.
    fn is_due(&self, now: Instant) -> bool {
        now >= self.due
    }

    /// What began at `began` is over.
    fn done(&mut self, began: Instant, now: Instant, worked: bool) {
        if worked {
            self.failures = 0;
            if self.is_due(began) {
                self.due = now + self.interval;
            }
            return;
        }
        let wait = backoff::delay(self.retry, self.interval, self.failures);
        (self.failures, self.not_before) = (self.failures.saturating_add(1), now + wait);
    }
}

/// The live gateway with the lowest id.
pub fn is_chosen(gateway: &Gateway) -> bool {
    let session = gateway.cluster.session();
    let first = |state: &State| {
        let mut live = state.gateways().filter(|g| g.session.is_some_and(|session| state.session(session).is_some()));
        live.next().and_then(|gateway| gateway.session)
    };
    session.is_some() && gateway.cluster.view.read(first) == session
}

async fn sweep_all(gateway: &Gateway, bucket: &Bucket) -> Result<(), String> {
    let swept = sweep_folder(gateway, bucket, "").await?;
    let age = gateway.config.objects.sweep_age.0;
    let uploads = bucket.store.sweep_abandoned(age, false).await.map_err(|error| error.to_string())?;
    let (listed, leaked, bytes) = (swept.listed, swept.leaked, swept.leaked_bytes);
    tracing::info!(listed, leaked, bytes, uploads, "the bucket was swept");
    Ok(())
}

/// Partitions that were deleted after `from` and a grace ago. Gives the time up to which it is done.
async fn sweep_deleted(gateway: &Gateway, bucket: &Bucket, from: WallMs) -> Result<WallMs, String> {
    let grace = i64::try_from(gateway.config.objects.grave_grace.0.as_millis()).unwrap_or(i64::MAX);
    let (upto, due) = gateway.cluster.view.read(|state| {
        let upto = WallMs(state.wall().0.saturating_sub(grace));
        let due = state.deleted_partitions().filter(|row| row.deleted > from && row.deleted <= upto);
        (upto, due.cloned().collect::<Vec<_>>())
    });
    let newest = gateway.cluster.incarnation();
    if !due.is_empty() {
        let backed_up = backed_up(gateway, bucket).await?;
        let awaits = |state: &State| due.iter().any(|row| purge_awaits_backup::<AllRules>(row, state, backed_up));
        if gateway.cluster.view.read(awaits) {
            return Ok(from);
        }
    }
    for id in due.iter().map(|row| row.id) {
        for incarnation in 0..=newest {
            let swept = sweep_folder(gateway, bucket, &format!("{incarnation}/{id}")).await?;
            if swept.leaked > 0 {
                tracing::info!(partition = %id, objects = swept.leaked, "removed a deleted partition from the bucket");
            }
        }
    }
    Ok(upto.max(from))
}

async fn backed_up(gateway: &Gateway, bucket: &Bucket) -> Result<Option<u64>, String> {
    bucket.store.backed_up_revision(gateway.cluster.incarnation()).await.map_err(|error| error.to_string())
}

async fn sweep_folder(gateway: &Gateway, bucket: &Bucket, folder: &str) -> Result<Swept, String> {
    let mut sum = Swept::default();
    let mut after = None;
    loop {
        let page = sweep_page(gateway, bucket, folder, after.as_deref(), Delete::Garbage).await?;
        sum.listed += page.listed;
        sum.leaked += page.leaked;
        sum.leaked_bytes += page.leaked_bytes;
        after = page.next;
        if after.is_none() {
            return Ok(sum);
        }
    }
}

/// Judges the names below `folder` that come after `after`.
pub async fn sweep_page(
    gateway: &Gateway,
    bucket: &Bucket,
    folder: &str,
    after: Option<&str>,
    delete: Delete<'_>,
) -> Result<Swept, String> {
    let (objects, view, incarnation) = (&gateway.config.objects, &gateway.cluster.view, gateway.cluster.incarnation());
    bucket.ours(incarnation, gateway.cluster.boot).await?;
    let listed = bucket.store.list(folder, after, NAMES, Class::Background).await.map_err(|e| e.to_string())?;
    let now = UNIX_EPOCH + Duration::from_millis(u64::try_from(gateway.cluster.ages.now().records.0).unwrap_or(0));
    let mut swept = Swept { next: listed.get(NAMES - 1).map(|last| last.key.clone()), ..Swept::default() };
    if listed.is_empty() {
        return Ok(swept);
    }
    bucket.guard.catch_up().await?;
    let backed_up = backed_up(gateway, bucket).await?;
    let grace = i64::try_from(objects.grave_grace.0.as_millis()).unwrap_or(i64::MAX);
    let (mut judge, began) = (Judge::new(view, bucket), Instant::now());
    for object in listed {
        swept.listed += 1;
        swept.listed_bytes += object.bytes;
        let is_skipped = matches!(delete, Delete::Unexplained(keys) if !keys.contains(&object.key));
        // Nothing reads a spool object after its first second.
        if object.key.starts_with(spool::PREFIX) && object.age(now) >= objects.sweep_age.0.min(SPOOL_AGE) {
            swept.add_leak(&object.key, object.bytes);
        }
        let Some(found) = parse(&object.key).filter(|_| !is_skipped) else { continue };
        let is_own = found.incarnation() == incarnation;
        // Until this incarnation has a backup, a restore starts from an earlier one.
        let is_inherited =
            matches!(found, Candidate::Object(key) if key.incarnation < incarnation) && backed_up > Some(0);
        let judged = if view.read(|state| doomed(&found, state, grace)) {
            Judged::Garbage
        } else if (is_own || is_inherited) && object.age(now) >= objects.sweep_age.0 {
            judge.judge(found).await.map_err(|error| error.to_string())?
        } else {
            continue;
        };
        match judged {
            Judged::Garbage if !view.read(|state| awaits_backup::<AllRules>(&found, state, backed_up)) => {
                swept.add_leak(&object.key, object.bytes);
            }
            Judged::Garbage | Judged::Keep => {}
            Judged::Unexplained(contents) => {
                // The restore has reported what it left out of earlier incarnations.
                if is_own && bucket.unexplained.lock().len() < TOLD {
                    bucket.unexplained.lock().insert(object.key.clone());
                }
                swept.unexplained.push(UnexplainedObject::new(object.key.clone(), object.bytes, contents));
            }
        }
        if began.elapsed() >= PAGE_FOR || swept.unexplained.len() >= TOLD {
            swept.next = Some(object.key);
            break;
        }
    }
    let keys = match delete {
        Delete::Nothing => Vec::new(),
        Delete::Garbage => swept.names.clone(),
        Delete::Unexplained(_) => swept.unexplained.iter().map(|object| object.key.clone()).collect(),
    };
    delete_all(gateway, bucket, keys).await?;
    swept.names.truncate(TOLD);
    Ok(swept)
}

async fn delete_all(gateway: &Gateway, bucket: &Bucket, keys: Vec<String>) -> Result<(), String> {
    if !keys.is_empty() {
        // Judging takes time, and a restore relies on what is there after its claim.
        bucket.ours(gateway.cluster.incarnation(), gateway.cluster.boot).await?;
    }
    let deletes = keys.into_iter().map(|key| {
        let store = bucket.store.clone();
        async move { store.delete(&key, Class::Background).await.map(|()| key) }
    });
    let mut deletes = stream::iter(deletes).buffer_unordered(PARALLEL);
    while let Some(deleted) = deletes.next().await {
        bucket.unexplained.lock().remove(&deleted.map_err(|error| error.to_string())?);
        gateway.telemetry.metrics.objects_swept.inc();
    }
    Ok(())
}

/// Ends the condition when its objects have been deleted through another gateway, or are explained now.
pub(super) async fn recheck(gateway: Arc<Gateway>, bucket: Bucket, cancel: CancellationToken) {
    let first = || bucket.unexplained.lock().first().and_then(|key| Some((key.clone(), parse(key)?)));
    let checks = async {
        loop {
            let (mut judge, began) = (Judge::new(&gateway.cluster.view, &bucket), Instant::now());
            while let Some((key, found)) = first()
                && matches!(judge.judge(found).await, Ok(Judged::Keep | Judged::Garbage))
            {
                bucket.unexplained.lock().remove(&key);
            }
            // A check can read a whole segment.
            tokio::time::sleep(LOOK.max(began.elapsed() * 100)).await;
        }
    };
    cancel.run_until_cancelled(checks).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_that_refuses_is_asked_ever_more_rarely_and_swept_when_it_works() {
        let (interval, retry) = (Duration::from_secs(3_600), Duration::from_secs(60));
        let began = Instant::now();
        let mut pace = Pace::new(interval, retry, began);
        assert!(pace.may_ask(began) && !pace.is_due(began) && pace.is_due(began + FIRST));
        let mut now = began + FIRST;
        let mut waits = Vec::new();
        for _ in 0..8 {
            pace.done(now, now, false);
            assert!(!pace.may_ask(now));
            waits.push((pace.not_before - now).as_secs());
            now = pace.not_before;
            assert!(pace.may_ask(now) && pace.is_due(now), "the sweep is still owed");
        }
        assert_eq!(waits, [60, 120, 240, 480, 960, 1_920, 3_600, 3_600]);
        pace.done(now, now, true);
        assert!(pace.may_ask(now) && !pace.is_due(now) && pace.is_due(now + interval));
        let later = now + LOOK;
        pace.done(later, later, true);
        assert!(pace.is_due(now + interval), "a look at what was deleted puts nothing off");
    }
}
