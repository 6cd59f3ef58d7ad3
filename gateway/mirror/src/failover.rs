//! `esker mirror failover`, which needs only the target.

use esker_client::Admin;
use esker_client::native::MirrorState;
use esker_gateway_core::mirror::{Command, Step};

use crate::error::Result;
use crate::mirror::Progress;
use crate::plan::Plan;
use crate::promote::{Promoted, recorded_ends};
use crate::status::{TopicStatus, assemble, matching};

pub struct Failover {
    /// The topics that are not promoted yet, as the mirror last reported them.
    pub topics: Vec<TopicStatus>,
    selected: Vec<String>,
    plan: Plan,
}

impl Failover {
    /// Runs the checks, and changes nothing.
    pub async fn plan(admin: &Admin, patterns: &[String]) -> Result<Self> {
        let mut plan = Plan::new(Command::Failover, matching(admin, patterns).await?)?;
        let selected = plan.names();
        plan.topics.retain(|topic| topic.state() != MirrorState::Promoted);
        admin.validate_set_mirror(plan.enter(None, MirrorState::Promoted)).await?;
        plan.add_for_topics(Step::Enter(MirrorState::Promoted), |name| format!("promote {name} as it is"));
        Ok(Self { topics: assemble(admin, &plan.topics, Vec::new()).await?, selected, plan })
    }

    /// Records that were not copied are lost. Fails if a state has changed since the plan.
    pub async fn apply(self, admin: &Admin, dry_run: bool, progress: Progress<'_>) -> Result<Vec<Promoted>> {
        if self.plan.steps(dry_run, progress).count() > 0 {
            admin.set_mirror(self.plan.enter(None, MirrorState::Promoted)).await?;
        }
        if dry_run {
            return Ok(Vec::new());
        }
        // An interrupted run may have promoted the others.
        let (mut promoted, changed) = (recorded_ends(admin, self.selected).await?, self.plan.names());
        promoted.retain(|topic| changed.contains(&topic.topic));
        Ok(promoted)
    }
}
