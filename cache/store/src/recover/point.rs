//! A restore from a recovery point, and what any restore can say about its loss.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use esker_cache_core::groups::{COPY_MAX, CopyName, GROUPS};
use esker_cache_core::point::{PartitionCut, Point, PointName, is_offloaded};
use esker_metadata_core::{State, decode_snapshot};
use esker_types::{Epoch, Offset, PartitionId, WallMs};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::{Base, CLASS, Options, Outcome, Plan, surely};
use crate::{Error, Kind, Store};

/// Object stores date objects to the second.
const CLOCK_MARGIN: Duration = Duration::from_secs(1);

/// State partitions whose backup is copied at once. A backup is usually a few hundred bytes.
const REWINDS: usize = 32;

/// A recovery point that was read from the bucket.
#[derive(Clone, Debug)]
pub struct RecoveryPoint {
    pub name: PointName,
    pub point: Point,
}

/// What a restore guarantees.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Every transaction is whole or absent, and group offsets are of the same cut.
    pub consistent: bool,
    /// Records that were acked before this time are restored, except for missing ranges and `not_offloaded`.
    pub complete_until: WallMs,
    /// Partitions whose newest segments hold transactional records. From the offset on, these records can belong to
    /// transactions that are incomplete.
    pub maybe_torn: BTreeMap<PartitionId, Offset>,
    /// Topics with `esker.offload=false`.
    pub not_offloaded: Vec<String>,
}

/// What was seen of one partition besides its report.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seen {
    /// End of the newest transactional entry in the objects that were read.
    pub transactional_to: Option<Offset>,
    /// The manifest that the metadata names is gone.
    pub manifest_is_gone: bool,
}

impl RecoveryPoint {
    /// The metadata at the cut.
    ///
    /// # Errors
    /// `Damaged`.
    pub fn base(&self) -> Result<Base, Error> {
        let damaged = |why: String| Error::new(Kind::Damaged, "read", self.name.to_string(), why);
        let state = decode_snapshot(&self.point.metadata).map_err(|error| damaged(error.to_string()))?;
        let cluster = state.cluster().ok_or_else(|| damaged("it holds no cluster".to_owned()))?.clone();
        Ok(Base { backup: self.name.backup(), state, cluster, notes: Vec::new() })
    }

    pub(super) fn cuts(&self) -> BTreeMap<PartitionId, &PartitionCut> {
        self.point.partitions.iter().map(|cut| (PartitionId(cut.partition), cut)).collect()
    }
}

impl Store {
    /// The newest recovery point that is not corrupt. The corrupt ones are added to `notes`.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn newest_point(&self, notes: &mut Vec<String>) -> Result<Option<RecoveryPoint>, Error> {
        for name in self.points().await? {
            match surely(async || self.point(&name).await).await {
                Ok(point) => return Ok(Some(RecoveryPoint { name, point })),
                Err(error) if error.kind.is_loss() => notes.push(format!("{name} is skipped: {error}")),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Plans the cluster as it was at `point`; `options.backup` is not used. Unless `dry_run`, this writes the segments that the
    /// cut passes through and the group offsets under the new incarnation, which the caller must have claimed.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn plan_consistent(
        &self,
        options: &Options,
        point: &RecoveryPoint,
        dry_run: bool,
    ) -> Result<Plan, Error> {
        let mode = Mode::Consistent { point, dry_run };
        let plan = self.plan(options, point.base()?, mode).await?;
        // A coordinator loads the newest backup of its offsets, and these are newer than all of the lost cluster.
        for group in point.point.groups.iter().filter(|_| !dry_run) {
            let partition = PartitionId(group.partition);
            let name = CopyName { partition, incarnation: options.incarnation, epoch: Epoch(0), end: 0 };
            self.put(&name.to_string(), group.offsets.clone().into(), CLASS).await?;
        }
        if !dry_run {
            self.rewind_subscriptions(&plan.state, point.name, options.incarnation).await?;
        }
        Ok(plan)
    }

    /// Makes the last backup from before the point the newest one of each state partition. A later one has acks of records whose
    /// dead letters, forwards and other results the cut removes. Without an earlier one, an empty backup restarts the subscriptions.
    async fn rewind_subscriptions(&self, state: &State, point: PointName, incarnation: u8) -> Result<(), Error> {
        if state.state_topics().next().is_none() {
            return Ok(());
        }
        let taken = UNIX_EPOCH + Duration::from_millis(point.taken.0.max(0).unsigned_abs());
        let abandoned = self.abandoned_incarnations().await?;
        // With the size of each backup that is from before the point.
        let mut backups: BTreeMap<PartitionId, BTreeMap<CopyName, Option<u64>>> = BTreeMap::new();
        for object in self.list_all(GROUPS, CLASS).await? {
            let name = object.key.parse::<CopyName>().ok().filter(|name| !abandoned.contains(&name.incarnation));
            let Some(name) = name.filter(|name| name.incarnation != incarnation) else { continue };
            let is_earlier = name.incarnation <= point.incarnation && object.modified + CLOCK_MARGIN <= taken;
            backups.entry(name.partition).or_default().insert(name, is_earlier.then_some(object.bytes));
        }
        let mut rewinds = Vec::new();
        for partition in state.state_topics().flat_map(|topic| topic.partitions.iter().copied()) {
            let Some(all) = backups.get(&partition) else { continue };
            let earlier = all.iter().rev().find_map(|(name, bytes)| Some((*name, (*bytes)?)));
            rewinds.push(async move {
                let bytes = match earlier {
                    Some((name, 1..)) => self.read_whole(&name.to_string(), COPY_MAX, CLASS).await?,
                    _ => Default::default(),
                };
                let name = CopyName { partition, incarnation, epoch: Epoch(0), end: 0 };
                self.put(&name.to_string(), bytes, CLASS).await
            });
        }
        stream::iter(rewinds).buffer_unordered(REWINDS).try_collect().await
    }
}

#[derive(Clone, Copy)]
pub(super) enum Mode<'a> {
    /// Everything in the bucket. The point, if the backup includes it, only bounds the loss.
    Everything(Option<&'a RecoveryPoint>),
    Consistent {
        point: &'a RecoveryPoint,
        dry_run: bool,
    },
}

impl Extent {
    /// `seen` has one element per outcome.
    pub(super) fn of(mode: Mode<'_>, old: &State, outcomes: &[Outcome], seen: &[Seen]) -> Self {
        let (point, is_cut) = match mode {
            Mode::Everything(point) => (point, false),
            Mode::Consistent { point, .. } => (Some(point), true),
        };
        let cuts = point.map(RecoveryPoint::cuts).unwrap_or_default();
        let data: Vec<_> = outcomes.iter().zip(seen).filter(|(outcome, _)| !outcome.topic.internal).collect();
        // If records before the cut are missing, any transaction can be incomplete.
        let has_cut = data.iter().all(|(Outcome { partition, report, .. }, seen)| {
            let lacks = |cut: &&PartitionCut| report.missing.iter().any(|range| range.from < cut.end);
            !(cuts.get(partition).is_some_and(lacks) || (is_cut && seen.manifest_is_gone))
        });
        let consistent = is_cut && has_cut;
        let torn = data.iter().filter(|_| !consistent).filter_map(|(outcome, seen)| {
            let cut = cuts.get(&outcome.partition).filter(|_| has_cut);
            let from = cut.map_or(0, |cut| cut.stable()).max(outcome.report.log_start);
            (seen.transactional_to? > from).then_some((outcome.partition, from))
        });
        let offloaded = data.iter().filter(|(outcome, _)| is_offloaded(old, &outcome.topic));
        let by_backup = offloaded.filter_map(|(outcome, _)| first_lost(old, outcome)).fold(old.wall(), WallMs::min);
        let local = old.topics().filter(|topic| !topic.internal && !is_offloaded(old, topic));
        Self {
            consistent,
            complete_until: match point {
                Some(point) if is_cut => point.name.taken,
                Some(point) => point.name.taken.max(by_backup),
                None => by_backup,
            },
            maybe_torn: torn.collect(),
            not_offloaded: local.map(|topic| topic.name.clone()).collect(),
        }
    }
}

/// When the first segment was opened that the backup lists after the restored ones.
fn first_lost(old: &State, outcome: &Outcome) -> Option<WallMs> {
    let restored_to = outcome.report.in_bucket_to;
    let closed = old.chain(outcome.partition).find(|row| row.end_offset > restored_to).map(|row| row.opened);
    let open = old.partition(outcome.partition)?.open.as_ref().filter(|open| open.base_offset >= restored_to);
    closed.or(open.map(|open| open.opened))
}
