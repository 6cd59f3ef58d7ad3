//! Compaction of a partition that has a manifest, a step at a time: see [`crate::tiering::compaction`]. If the topic is no longer offloaded, the
//! pass also covers the newer segments on bookies.
//! Records are read and written like those of replays, and keys take no more memory than all passes together may have.

pub(super) mod erase;
mod rewrite;

use std::time::Duration;

use esker_cache::For;
use esker_cache_core::clean::{History, Manifest, Scope};
use esker_cache_core::manifest::{Edit, GRAVES_MAX, LeafEntry, Page, Replace, RootPage, root_ref};
use esker_cache_core::steps::Event;
use esker_metadata_core::{PartitionInfo, RootPlace};
use esker_types::{AllRules, PartitionId, WallMs};
use tokio::time::Instant;

use super::work::{Failure, Work};
use crate::tiering::compaction::{self, Compactor, Outcome};

/// A step that takes longer lets others of its partition go first.
const STEP: Duration = Duration::from_secs(5);
/// Until the next try of a pass that found no memory for its keys, or no room for graves.
const PATIENCE_MS: i64 = 2_000;
/// Longest time between two looks at a partition in which nothing happens.
const LOOK_MS: i64 = 60_000;
/// After an object that can't be cleaned.
const AGAIN_MS: i64 = LOOK_MS;
/// Graves that an edit may dig besides those of the objects that it replaces.
const GRAVES_SPARE: usize = 64;

impl Work {
    /// Goes on with the pass of a partition, or begins one that is due. None: there is more to do, at once.
    pub(super) async fn clean(
        &self,
        info: &PartitionInfo,
        root: &RootPlace,
        mut edit: Edit,
    ) -> Result<Option<Event>, Failure> {
        let (id, epoch) = (info.record.id, info.record.epoch);
        let now = self.gateway.cluster.ages.now().metadata;
        let later = |ms: i64| Some(WallMs(now.0.saturating_add(ms)));
        let rest = |until: Option<WallMs>| {
            let until = until.into_iter().chain(later(LOOK_MS)).min();
            Ok(Some(Event::Clean { ver: root.ver, until }))
        };
        let wants = self.gateway.cluster.view.read(|state| {
            let topic = state.live_topic(info.record.topic)?;
            Some((topic.settings.compaction()?, state.effective(topic).offload))
        });
        let Some((wants, is_offloaded)) = wants.filter(|_| History::has_objects(&info.record)) else {
            self.passes.over(id);
            return rest(None);
        };
        let waits = self
            .gateway
            .cluster
            .view
            .read(|state| state.compaction_waits_until::<AllRules>(state.topic(info.record.topic)?, now));
        if waits.is_some() {
            self.passes.over(id);
            return rest(waits);
        }
        let top = self.bucket.reader.page(&root_ref(root), For::Scan).await?;
        let Page::Root(top) = &*top else { return Err(Failure::Other(format!("{} is not a root page", root.key))) };
        let manifest = Some(Manifest { entries: self.listed(top).await?, cleaned: top.cleaned.clone() });
        let rows_upto = self.compactor.rows_upto(id).filter(|_| !is_offloaded);
        let scope = Scope { info, manifest, rows_upto, version: self.compactor.cluster_version() };
        let history = History::new::<AllRules>(scope, now, &wants);
        let cleaner = match self.passes.resume(id, epoch) {
            Some(cleaner) => cleaner,
            None => {
                let due = match history.due::<AllRules>(now, &wants) {
                    Ok(due) => due,
                    Err(until) if is_offloaded => return rest(until),
                    Err(until) => {
                        return rest(
                            until.into_iter().chain(later(Compactor::check_interval_ms(wants.max_lag_ms))).min(),
                        );
                    }
                };
                let offsets = info.record.count(due.from..due.to);
                let Some(cleaner) = self.passes.begin(id, epoch, due, offsets, &wants) else {
                    return rest(later(PATIENCE_MS));
                };
                cleaner
            }
        };
        let failed = |failure: Failure| {
            self.passes.failed(id);
            given_up(id, failure).map_or_else(|| rest(later(AGAIN_MS)), Err)
        };
        let until = Instant::now() + STEP;
        while Instant::now() < until {
            match self.compactor.step(&info.record, &cleaner, &history).await {
                Err(error) => return failed(error.into()),
                Ok(Outcome::Continue) => continue,
                Ok(Outcome::Replaced) => break,
                Ok(Outcome::Objects(run)) if top.graveyard.len() + run.segments.len() + GRAVES_SPARE > GRAVES_MAX => {
                    return rest(later(PATIENCE_MS));
                }
                Ok(Outcome::Objects(run)) => match self.rewrite(info, &cleaner, &run).await {
                    Ok(by) => edit.replace = Some(Replace { first_n: run.first().n, by }),
                    Err(failure) => return failed(failure),
                },
                Ok(Outcome::Finished(note)) => {
                    self.passes.over(id);
                    self.gateway.telemetry.metrics.compactions.inc();
                    edit.cleaned = Some(history.noted(note, &wants));
                }
            }
            return self.fold(info, Some(root.clone()), &edit).await.map(Some);
        }
        Ok(None)
    }

    /// All segments of the manifest.
    async fn listed(&self, root: &RootPage) -> Result<Vec<LeafEntry>, Failure> {
        let (mut found, mut todo) = (Vec::new(), root.children.clone());
        todo.reverse();
        while let Some(of) = todo.pop() {
            match &*self.bucket.reader.page(&of, For::Scan).await? {
                Page::Leaf(leaf) => found.extend_from_slice(&leaf.entries),
                Page::Inner(inner) => todo.extend(inner.children.iter().rev().cloned()),
                Page::Root(_) => {}
            }
        }
        Ok(found)
    }
}

impl From<compaction::Error> for Failure {
    fn from(error: compaction::Error) -> Self {
        match error {
            compaction::Error::Store(error) => error.into(),
            compaction::Error::Other(reason) => Self::Other(reason),
        }
    }
}

/// A bucket in trouble is everybody's; what is wrong with one object keeps no other segment of its partition from the bucket.
fn given_up(partition: PartitionId, failure: Failure) -> Option<Failure> {
    match failure {
        Failure::Store(_) => Some(failure),
        Failure::Other(reason) => {
            tracing::warn!(%partition, reason, "compaction of a partition failed; retrying within a minute");
            None
        }
    }
}
