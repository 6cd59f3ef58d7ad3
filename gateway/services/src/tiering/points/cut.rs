//! One attempt at a cut. Transaction commits are delayed for its duration.

use std::time::Duration;

use esker_cache_core::point::{Cut, GroupOffsets, Leaders, PartitionCut, Retry, Role, Step};
use esker_metadata_core::{Answer, PartitionQuery, Query, State};
use esker_types::points::CutAction;
use esker_types::{AllRules, PartitionId, WallMs};
use tokio::time::Instant;

use super::{Points, name};
use crate::coordinators::transactions::HOLD_MAX;

/// The first hold. A cut normally releases it after a few milliseconds.
pub(super) const HOLD_MIN: Duration = Duration::from_secs(2);
/// Between two requests while commits in flight complete.
const DRAIN_POLL: Duration = Duration::from_millis(2);
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);

/// A complete cut whose records may not be in the bucket yet.
pub(super) struct Taken {
    /// Before the first step.
    pub at: WallMs,
    pub state: State,
    pub partitions: Vec<PartitionCut>,
    pub groups: Vec<GroupOffsets>,
}

impl Points {
    /// `hold` is doubled if it expired before the cut was complete.
    pub(super) async fn cut(&self, hold: &mut Duration) -> Result<Taken, String> {
        let at = WallMs(self.gateway.clock.wall_ms());
        let state = self.gateway.cluster.view.read(State::clone);
        let leaders = Leaders::of(&state);
        // A cut that cannot succeed must not delay commits.
        let has_leader = |id: &PartitionId| state.partition(*id).is_some_and(|record| state.has_live_owner(record));
        if let Some(id) = leaders.0.keys().find(|id| !has_leader(id)) {
            return Err(format!("{} has no leader", name(&state, *id)));
        }
        let coordinators = leaders.with(Role::Transactions);
        let mut cut = Cut::<AllRules>::new(leaders);
        let read = match self.ask(CutAction::Hold, &coordinators, *hold).await {
            Ok(_) => self.read(&mut cut, hold).await,
            Err(reason) => Err(reason),
        };
        // If the release is lost, the hold expires.
        let _ = self.ask(CutAction::Hold, &coordinators, Duration::ZERO).await;
        let state = read?;
        cut.on_metadata(Leaders::of(&self.metadata().await?)).map_err(|retry| self.explain(retry))?;
        let (mut partitions, groups) = cut.finish();
        for one in &mut partitions {
            one.log_start = state.partition(PartitionId(one.partition)).map_or(0, |record| record.log_start);
        }
        Ok(Taken { at, state, partitions, groups })
    }

    /// All steps before [`Step::Verify`]. Returns the snapshot.
    async fn read(&self, cut: &mut Cut<AllRules>, hold: &mut Duration) -> Result<State, String> {
        let (mut snapshot, drained_by) = (State::default(), Instant::now() + *hold / 4);
        loop {
            let outcome = match cut.step() {
                Some(Step::Ask(action, ids)) => cut.on_reports(self.ask(action, &ids, Duration::ZERO).await?),
                Some(Step::Snapshot) => {
                    snapshot = self.metadata().await?;
                    cut.on_metadata(Leaders::of(&snapshot))
                }
                Some(Step::Verify) | None => return Ok(snapshot),
            };
            match outcome {
                Ok(()) => {}
                Err(Retry::InFlight) if Instant::now() < drained_by => tokio::time::sleep(DRAIN_POLL).await,
                Err(retry) => {
                    if retry == Retry::Committed && Instant::now() >= drained_by {
                        *hold = (*hold * 2).clamp(HOLD_MIN, HOLD_MAX);
                    }
                    return Err(self.explain(retry));
                }
            }
        }
    }

    /// A linearizable read of all metadata.
    async fn metadata(&self) -> Result<State, String> {
        let cluster = &self.gateway.cluster;
        let read = async {
            // No partition has this id: only the revision is used.
            let query = Query::Partition(PartitionQuery { partition: PartitionId(0) });
            let Ok(Answer::Partition(answer)) = cluster.store.read(query).await else { return None };
            cluster.view.reached(answer.revision).await;
            Some(cluster.view.read(State::clone))
        };
        let read = tokio::time::timeout(METADATA_TIMEOUT, read).await;
        read.ok().flatten().ok_or_else(|| "the metadata quorum does not respond".to_owned())
    }

    fn explain(&self, retry: Retry) -> String {
        match retry {
            Retry::Leader(id) => {
                format!("the leader of {} is not ready", self.gateway.cluster.view.read(|state| name(state, id)))
            }
            other => other.to_string(),
        }
    }
}
