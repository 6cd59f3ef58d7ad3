//! Applies the plans of the commands that change both clusters.

use esker_client::native::MirrorState;
use esker_gateway_core::mirror::{Command, Step};
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Result};
use crate::mirror::{Mirror, Progress};
use crate::plan::Plan;
use crate::retry::Retry;

impl Mirror {
    /// `cancel` ends the steps of `back` that wait.
    pub(crate) async fn apply(
        &self,
        plan: &Plan,
        dry_run: bool,
        cancel: &CancellationToken,
        progress: Progress<'_>,
    ) -> Result<()> {
        for step in plan.steps(dry_run, progress) {
            let Err(error) = Box::pin(self.apply_step(plan, step, cancel, progress)).await else { continue };
            let again = format!("`{}` is unfinished: run it again", plan.command.name());
            let outcome = match step {
                Step::Fence | Step::Drain => match self.undo_promotion(plan).await {
                    Ok(()) => "the promotion is cancelled".to_owned(),
                    Err(error) => format!("cancelling failed too ({error}); {again}, with or without --cancel"),
                },
                _ => again,
            };
            return Err(Error::Rejected(format!("{error}; {outcome}")));
        }
        Ok(())
    }

    async fn apply_step(
        &self,
        plan: &Plan,
        step: Step,
        cancel: &CancellationToken,
        progress: Progress<'_>,
    ) -> Result<()> {
        match step {
            Step::CopySettings => self.copy_settings(&plan.topics, progress).await,
            Step::Enter(_) if plan.command == Command::Adopt => {
                Ok(self.admin().set_mirror(self.adoptions(plan)).await.map(drop)?)
            }
            Step::Enter(state) => {
                let from = (state == MirrorState::Promoted).then_some(MirrorState::Promoting);
                self.admin().set_mirror(plan.enter(from, state)).await?;
                if state == MirrorState::ReadOnly {
                    self.await_last_writes(&plan.topics, cancel, progress).await?;
                }
                Ok(())
            }
            Step::Fence => Retry::run(&self.source, || self.source.create_acls(&plan.fence)).await,
            Step::FenceOthers => Retry::run(&self.source, || self.source.create_acls(&plan.denials)).await,
            Step::Drain => self.drain(plan, progress).await,
            Step::LiftFence => {
                Retry::run(&self.source, || self.source.delete_acls(&plan.fence)).await?;
                if plan.command == Command::Cancel { Ok(()) } else { self.await_write_or_undo(plan).await }
            }
            Step::LiftTargetFence => {
                let keep = self.target_acls().await?.into_iter().filter(|acl| !plan.fence.contains(acl)).collect();
                self.delete_on_target(&plan.fence, &keep).await
            }
            Step::ReturnRecords => self.return_records(plan, cancel, progress).await,
            Step::ReturnGroups => self.return_groups(&plan.topics).await,
        }
    }
}
