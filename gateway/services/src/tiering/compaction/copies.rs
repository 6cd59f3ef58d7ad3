//! Schedules the passes over partitions that are stored on bookies alone.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use esker_cache_core::clean::{History, Scope};
use esker_metadata_core::conditions::{Code, Failures};
use esker_metadata_core::settings::Compaction;
use esker_metadata_core::{NoteCleaned, PartitionRecord, State};
use esker_net::BoxFuture;
use esker_types::{AllRules, Epoch, PartitionId, SessionId, WallMs};
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::driver::{Compactor, Error, Outcome};
use super::passes::Passes;
use crate::tiering::stalls;

/// Between two looks at the partitions that are compacted here.
const LOOK: Duration = Duration::from_secs(1);
/// Partitions that are compacted at once.
const TOGETHER: usize = 2;
/// Until the next try of a pass that found no memory for its keys, or failed.
const PATIENCE_MS: i64 = 5_000;
const AGAIN_MS: i64 = 60_000;

struct Copies {
    compactor: Arc<Compactor>,
    passes: Passes,
    failures: Mutex<Failures<PartitionId>>,
}

/// What decides when a pass is due. A partition that waits is checked again when this changes.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Inputs {
    wants: Compaction,
    epoch: Epoch,
    /// The newest closed segment.
    newest: u64,
}

/// Compacts what bookies alone have, of partitions that this gateway owns, until `cancel`.
pub fn run(compactor: Arc<Compactor>, passes: Passes, cancel: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let gateway = compactor.gateway.clone();
        let copies = Arc::new(Copies { compactor, passes, failures: Mutex::default() });
        let mut running: JoinSet<(PartitionId, Inputs, WallMs)> = JoinSet::new();
        let (mut busy, mut rests) = (HashSet::new(), HashMap::<PartitionId, (Inputs, WallMs)>::new());
        // Partitions that are due and have not been started, so that each gets its turn.
        let mut waiting: Vec<(PartitionId, Inputs, SessionId)> = Vec::new();
        let mut looks = tokio::time::interval(LOOK);
        looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            // Cancel-safe: a pass that ends meanwhile is joined in the next round.
            tokio::select! {
                biased;
                () = cancel.cancelled() => return,
                Some(ended) = running.join_next(), if !running.is_empty() => {
                    if let Ok((id, inputs, until)) = ended {
                        busy.remove(&id);
                        rests.insert(id, (inputs, until));
                    }
                }
                _ = looks.tick() => {
                    stalls::report(&gateway, "compaction", &copies.failures.lock());
                    let Some(session) = gateway.cluster.session().filter(|_| waiting.is_empty()) else { continue };
                    let now = gateway.cluster.ages.now().metadata;
                    let ours = gateway.cluster.view.read(|state| compacted(state, session, gateway.storage.bucket.is_some()));
                    copies.failures.lock().retain(|id| ours.contains_key(id));
                    rests.retain(|id, (inputs, until)| *until > now && ours.get(id) == Some(&*inputs));
                    let due = ours.into_iter().filter(|(id, _)| !busy.contains(id) && !rests.contains_key(id));
                    waiting.extend(due.map(|(id, inputs)| (id, inputs, session)));
                }
            }
            while running.len() < TOGETHER
                && let Some((id, inputs, session)) = waiting.pop()
            {
                busy.insert(id);
                let copies = copies.clone();
                running.spawn(async move { (id, inputs, copies.clean(id, session, &inputs).await) });
            }
        }
    })
}

/// Partitions of the session whose topics are compacted and stay on bookies.
fn compacted(state: &State, session: SessionId, has_bucket: bool) -> BTreeMap<PartitionId, Inputs> {
    let mut found = BTreeMap::new();
    for topic in state.compacted_topics().filter(|topic| !topic.internal) {
        let stays_here = |_: &Compaction| !has_bucket || !state.effective(topic).offload;
        let Some(wants) = topic.settings.compaction().filter(stays_here) else { continue };
        for record in topic.partitions.iter().filter_map(|id| state.partition(*id)) {
            if let Some(last) =
                record.last.as_ref().filter(|_| is_ours(record, session) && !History::has_objects(record))
            {
                found.insert(record.id, Inputs { wants, epoch: record.epoch, newest: last.n });
            }
        }
    }
    found
}

fn is_ours(record: &PartitionRecord, session: SessionId) -> bool {
    record.owner.as_ref().is_some_and(|owner| owner.session == session)
}

impl Copies {
    /// Makes the pass that is due, if any. Gives until when there is nothing to do.
    async fn clean(&self, id: PartitionId, session: SessionId, inputs: &Inputs) -> WallMs {
        let cleaned = AssertUnwindSafe(self.pass(id, session, inputs.epoch)).catch_unwind().await;
        self.passes.over(id);
        match cleaned.unwrap_or_else(|_| Err(Error::other("the pass panicked"))) {
            Ok(until) => {
                self.failures.lock().worked(&id);
                let check = self.after(Compactor::check_interval_ms(inputs.wants.max_lag_ms));
                until.map_or(check, |until| until.min(check))
            }
            Err(error) => {
                tracing::warn!(partition = %id, %error, "compaction of a partition failed; retrying within a minute");
                let gateway = &self.compactor.gateway;
                self.failures.lock().failed(gateway.clock.now(), id, Code::CompactionStalled, error);
                // One failure alone must not raise the condition.
                let half = i64::try_from(gateway.config.stall_timeout.0.as_millis() / 2).unwrap_or(AGAIN_MS);
                self.after(half.min(AGAIN_MS))
            }
        }
    }

    async fn pass(&self, id: PartitionId, session: SessionId, epoch: Epoch) -> Result<Option<WallMs>, Error> {
        let Some((mut record, mut wants, mut history)) = self.look(id, session, epoch) else {
            return Ok(Some(self.after(0)));
        };
        let due = match history.due::<AllRules>(self.after(0), &wants) {
            Ok(due) => due,
            Err(until) => return Ok(until),
        };
        let offsets = record.count(due.from..due.to);
        let Some(cleaner) = self.passes.begin(id, epoch, due, offsets, &wants) else {
            return Ok(Some(self.after(PATIENCE_MS)));
        };
        loop {
            if let Outcome::Finished(note) = self.compactor.step(&record, &cleaner, &history).await? {
                let cleaned = history.noted(note, &wants);
                self.compactor.propose(vec![NoteCleaned { partition: id, epoch, cleaned }.into()]).await?;
                self.compactor.gateway.telemetry.metrics.compactions.inc();
                break;
            }
            // What was written takes its place in the next look.
            let Some(now) = self.look(id, session, epoch) else { break };
            (record, wants, history) = now;
        }
        Ok(Some(self.after(0)))
    }

    /// None: the partition is not led here at `epoch`, is still recovering, or is no longer compacted on bookies alone. The history
    /// holds no object, so a pass never ends in [`Outcome::Objects`].
    fn look(
        &self,
        id: PartitionId,
        session: SessionId,
        epoch: Epoch,
    ) -> Option<(Arc<PartitionRecord>, Compaction, History)> {
        let (info, wants) = self.compactor.gateway.cluster.view.read(|state| {
            let info = state.partition_info(id)?;
            let wants = state.live_topic(info.record.topic)?.settings.compaction()?;
            Some((info, wants))
        })?;
        if !is_ours(&info.record, session) || info.record.epoch != epoch || History::has_objects(&info.record) {
            return None;
        }
        let (rows_upto, version) = (Some(self.compactor.rows_upto(id)?), self.compactor.cluster_version());
        let history =
            History::new::<AllRules>(Scope { info: &info, manifest: None, rows_upto, version }, self.after(0), &wants);
        Some((info.record, wants, history))
    }

    fn after(&self, ms: i64) -> WallMs {
        WallMs(self.compactor.gateway.cluster.ages.now().metadata.0.saturating_add(ms))
    }
}
