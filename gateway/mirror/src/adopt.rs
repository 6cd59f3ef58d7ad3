//! `esker mirror adopt`: an existing topic of the target becomes a mirror.

use esker_client::native::{MirrorChange, MirrorState, MirrorTopic};
use esker_gateway_core::mirror::{Command, Step};
use tokio_util::sync::CancellationToken;

use crate::continuity::History;
use crate::error::{Error, Result};
use crate::fence;
use crate::mirror::{Mirror, Progress, Topic, source_of};
use crate::names::matches_any;
use crate::plan::Plan;
use crate::retry::Retry;
use crate::source::{Bound, printable};

impl Mirror {
    /// Makes the target's topics that match mirrors, if the source continues their logs. Returns their names.
    pub async fn adopt(&self, patterns: &[String], dry_run: bool, progress: Progress<'_>) -> Result<Vec<String>> {
        let (mut plan, admin) = (Plan::new(Command::Adopt, self.in_both(patterns).await?)?, self.admin());
        admin.validate_set_mirror(self.adoptions(&plan)).await?;
        for topic in &plan.topics {
            Retry::run(&self.source, || self.check_adoption(topic)).await?;
        }
        plan.add_for_topics(Step::Enter(MirrorState::Following), |name| format!("set {name} to following"));
        // If the topics were promoted away from here, their fence would reject the mirror too.
        let (names, acls) = (plan.names(), self.target_acls().await.unwrap_or_default());
        let mut fences = fence::installed(&Vec::from_iter(acls));
        fences.retain(|acl| names.contains(&acl.name));
        if !fences.is_empty() {
            self.check_target_acls().await?;
        }
        plan.add_fence(Step::LiftTargetFence, fences);
        for group in admin.list_groups().await? {
            let offsets = admin.describe_group(&group.name).await.map(|found| found.offsets).unwrap_or_default();
            if offsets.iter().any(|offset| names.contains(&offset.topic)) {
                let group = printable(&group.name);
                progress(&format!(
                    "warning: offsets that group {group} has committed on the target stay as they are; to copy the \
                     source's, run `esker group delete {group}`"
                ));
            }
        }
        self.apply(&plan, dry_run, &CancellationToken::new(), progress).await?;
        Ok(names)
    }

    /// The topics that match and exist in both clusters, each with the source that it would get.
    async fn in_both(&self, patterns: &[String]) -> Result<Vec<Topic>> {
        let (layout, admin) = (self.source.refresh().await?, self.admin());
        let (mirrors, mut topics) = (admin.list_mirrors().await?, Vec::new());
        for topic in admin.list_topics(false).await? {
            let Some(at_source) = self.config.names.topic_at_source(&topic.name) else { continue };
            if layout.topics.contains_key(at_source)
                && (matches_any(patterns, at_source) || matches_any(patterns, &topic.name))
            {
                let mut found: MirrorTopic =
                    mirrors.iter().find(|at| at.name == topic.name).cloned().unwrap_or_default();
                (found.name, found.id, found.source) =
                    (topic.name.clone(), topic.id.to_vec(), source_of(&layout, at_source));
                found.mirrored_to.resize(topic.partition_count as usize, -1);
                topics.push(Topic::new(at_source, found));
            }
        }
        if topics.is_empty() {
            let patterns = patterns.join(" ");
            return Err(Error::Rejected(format!("no topic that exists in both clusters matches {patterns}")));
        }
        Ok(topics)
    }

    pub(crate) fn adoptions(&self, plan: &Plan) -> Vec<MirrorChange> {
        let changes =
            plan.enter(None, MirrorState::Following).into_iter().zip(&plan.topics).map(|(mut change, topic)| {
                // `run` lifts the copied limits of an existing mirror before it becomes an archive.
                change.archive = (self.config.keep_history && topic.state() == MirrorState::None).then_some(true);
                change.with_source(topic.on_target.source.clone())
            });
        changes.collect()
    }

    async fn check_adoption(&self, topic: &Topic) -> Result<()> {
        let at_source = topic.at_source.as_str();
        let layout = self.source.layout();
        let rejected = |reason: String| Error::Rejected(format!("cannot adopt {}: {reason}", topic.name()));
        let there = layout.topics.get(at_source).map_or(0, |found| found.partitions());
        if topic.partitions() > there {
            return Err(rejected(format!("it has {} partitions, and the source has {there}", topic.partitions())));
        }
        for index in 0..topic.partitions() {
            let (route, here) =
                (layout.route(at_source, index)?, self.admin().describe_mirror(topic.name(), index).await?);
            let source_end = self.source.offset(&route, Bound::HighWatermark).await?;
            let reason = match self.history(topic.name(), &route, here.end).await? {
                _ if here.last_stable < here.end => "has an open transaction".to_owned(),
                _ if here.end > source_end && Command::Finish.outcome(topic.state()).is_some() => {
                    let advice = "run `esker mirror back --finish` first";
                    return Err(rejected(format!("partition {index} has records that the source lacks; {advice}")));
                }
                _ if here.end > source_end => format!("ends at offset {}, and the source at {source_end}", here.end),
                History::Continues | History::Empty => continue,
                History::Unverifiable => {
                    "cannot be compared, because the source no longer has its last record".to_owned()
                }
                History::Diverged(reason) => format!("does not fit: {reason}"),
            };
            return Err(rejected(format!(
                "partition {index} {reason}; save what the source lacks, and delete the topic to mirror it again"
            )));
        }
        Ok(())
    }
}
