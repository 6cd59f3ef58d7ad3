//! Takes a consistent cut of a running cluster, without stopping producers.
//!
//! The transaction coordinators are asked first and last. If no commit was in flight at the start and none was decided in
//! between, every transaction is either committed in all its partitions or in none (R65). The caller delays commits
//! meanwhile so that this succeeds under load, but safety does not depend on that delay or on any clock.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use esker_types::points::{Commits, CutAction, CutReport};
use esker_types::{Epoch, PartitionId, Rule, Rules};

use super::{GroupOffsets, Leaders, PartitionCut, Role};

/// What the caller does next. Each step starts after the previous one has completed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask the leaders of these partitions, then call [`Cut::on_reports`].
    Ask(CutAction, Vec<PartitionId>),
    /// Read the metadata linearizably, keep it for the recovery point, and call [`Cut::on_metadata`].
    Snapshot,
    /// Read the metadata linearizably, and call [`Cut::on_metadata`].
    Verify,
}

/// Why the cut cannot go on. After `InFlight` the same step can be repeated; after the others a new cut is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Retry {
    #[error("a transaction commit is waiting for its markers")]
    InFlight,
    #[error("a transaction was committed while the cut was taken")]
    Committed,
    #[error("the leader of partition {0} changed or is not ready")]
    Leader(PartitionId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Quiesce,
    Snapshot,
    Offsets,
    Ends(Role),
    Recheck,
    Verify,
}

pub struct Cut<R> {
    /// The remaining stages, the next one last.
    stages: Vec<Stage>,
    leaders: Leaders,
    commits: BTreeMap<u64, (u32, Option<Commits>)>,
    /// The epoch of every report.
    reported: Vec<(PartitionId, Epoch)>,
    groups: Vec<GroupOffsets>,
    partitions: Vec<PartitionCut>,
    rules: PhantomData<R>,
}

impl<R: Rules> Cut<R> {
    /// `leaders` may be stale.
    pub fn new(leaders: Leaders) -> Self {
        // Progress is read before the data that it refers to (R66). Kafka Connect keeps its source offsets in a compacted topic.
        let mut reads = [Stage::Offsets, Stage::Ends(Role::Compacted), Stage::Ends(Role::Plain)];
        if !R::holds(Rule::CutReadsOffsetsFirst) {
            reads.reverse();
        }
        // The snapshot precedes the ends, so its segments and its compaction results lie before the cut.
        let stages = [Stage::Quiesce, Stage::Snapshot].into_iter().chain(reads).chain([Stage::Recheck, Stage::Verify]);
        Self {
            stages: stages.rev().collect(),
            leaders,
            commits: BTreeMap::new(),
            reported: Vec::new(),
            groups: Vec::new(),
            partitions: Vec::new(),
            rules: PhantomData,
        }
    }

    /// None: the cut is complete.
    pub fn step(&self) -> Option<Step> {
        Some(match *self.stages.last()? {
            Stage::Quiesce | Stage::Recheck => Step::Ask(CutAction::Commits, self.leaders.with(Role::Transactions)),
            Stage::Snapshot => Step::Snapshot,
            Stage::Offsets => Step::Ask(CutAction::Offsets, self.leaders.with(Role::Groups)),
            Stage::Ends(role) => Step::Ask(CutAction::Ends, self.leaders.with(role)),
            Stage::Verify => Step::Verify,
        })
    }

    /// # Errors
    /// See [`Retry`].
    pub fn on_reports(&mut self, reports: Vec<CutReport>) -> Result<(), Retry> {
        let Some(Step::Ask(_, asked)) = self.step() else { return Ok(()) };
        let mut by_id: BTreeMap<u64, CutReport> = reports.into_iter().map(|one| (one.partition, one)).collect();
        let reports = asked.iter().map(|id| by_id.remove(&id.0).ok_or(Retry::Leader(*id)));
        let reports = reports.collect::<Result<Vec<_>, _>>()?;
        let epochs: Vec<_> = reports.iter().map(|one| (PartitionId(one.partition), Epoch(one.epoch))).collect();
        let commits = |reports: &[CutReport]| -> BTreeMap<_, _> {
            reports.iter().map(|one| (one.partition, (one.epoch, one.commits))).collect()
        };
        match self.stages.last() {
            Some(Stage::Quiesce) => {
                let in_flight = reports.iter().any(|one| one.commits.is_none_or(|commits| commits.in_flight));
                if in_flight && R::holds(Rule::CutWaitsForMarkers) {
                    return Err(Retry::InFlight);
                }
                self.commits = commits(&reports);
            }
            Some(Stage::Recheck) => {
                if commits(&reports) != self.commits && R::holds(Rule::CutSeesNoCommit) {
                    return Err(Retry::Committed);
                }
            }
            Some(Stage::Offsets) => {
                let offsets = |CutReport { partition, offsets, .. }| GroupOffsets { partition, offsets };
                self.groups = reports.into_iter().map(offsets).collect();
            }
            _ => {
                let cut = |CutReport { partition, end, open, .. }| PartitionCut { partition, end, open, log_start: 0 };
                self.partitions.extend(reports.into_iter().map(cut));
            }
        }
        self.reported.extend(epochs);
        self.stages.pop();
        Ok(())
    }

    /// # Errors
    /// See [`Retry`].
    pub fn on_metadata(&mut self, leaders: Leaders) -> Result<(), Retry> {
        if self.stages.last() == Some(&Stage::Verify) {
            let epoch = |id: &PartitionId| leaders.0.get(id).map(|(_, epoch)| *epoch);
            let replaced = self.reported.iter().find(|(id, reported)| epoch(id) != Some(*reported));
            if let Some((id, _)) = replaced.filter(|_| R::holds(Rule::CutChecksEpochs)) {
                return Err(Retry::Leader(*id));
            }
            // The first transaction of a cluster creates the coordinators.
            if let Some(id) = leaders.with(Role::Transactions).iter().find(|id| !self.commits.contains_key(&id.0)) {
                return Err(Retry::Leader(*id));
            }
        }
        self.leaders = leaders;
        self.stages.pop();
        Ok(())
    }

    /// The result.
    ///
    /// # Panics
    /// If a step is left.
    pub fn finish(self) -> (Vec<PartitionCut>, Vec<GroupOffsets>) {
        assert!(self.stages.is_empty(), "only a complete cut is consistent");
        (self.partitions, self.groups)
    }
}
