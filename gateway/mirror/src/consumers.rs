//! The source's groups that a cut-over affects.

use std::time::Duration;

use esker_client::ErrorCode;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::timeout;

use crate::error::{Error, Result};
use crate::mirror::{Mirror, Progress, Topic};
use crate::names::matches;
use crate::retry::Retry;
use crate::source::{Committed, SourceError, SourceGroup, printable};

const GROUPS_IN_FLIGHT: usize = 8;
/// If no group is copied, the list only serves warnings, and a stalled broker must not hold up the command.
const OPTIONAL_WAIT: Duration = Duration::from_secs(2);

pub struct Consumer {
    pub group: SourceGroup,
    /// In the topics of the cut-over. Those of a share group are its start offsets.
    pub offsets: Committed,
}

impl Mirror {
    /// The groups that consume one of `topics` at the source. Fails if a group that the mirror copies cannot be read.
    pub(crate) async fn consumers(&self, topics: &[Topic], progress: Progress<'_>) -> Result<Vec<Consumer>> {
        let patterns = self.config.names.group_patterns();
        let attempt = || async {
            let (groups, failure) = self.source.groups().await;
            failure.map_or(Ok(()), Err)?;
            let unmatched = self.unmatched_groups(&groups);
            let steps: Vec<_> = groups.into_iter().map(|group| self.consumer(group, topics)).collect();
            let found: Vec<_> = stream::iter(steps).buffered(GROUPS_IN_FLIGHT).try_collect().await?;
            Ok::<_, Error>((found, unmatched))
        };
        let (found, unmatched) = match patterns.is_empty() {
            true => timeout(OPTIONAL_WAIT, attempt()).await.ok().and_then(Result::ok).unwrap_or_default(),
            false => Retry::run(&self.source, attempt).await?,
        };
        for pattern in unmatched {
            progress(&format!("warning: no group that the mirror's user may describe at the source matches {pattern}"));
        }
        let mut found: Vec<Consumer> = found.into_iter().flatten().collect();
        found.sort_by(|a, b| a.group.name.cmp(&b.group.name));
        Ok(found)
    }

    /// The patterns in `groups` that match nothing, except the default.
    pub(crate) fn unmatched_groups(&self, groups: &[SourceGroup]) -> Vec<String> {
        let is_unused = |pattern: &&String| *pattern != "*" && !groups.iter().any(|at| matches(pattern, &at.name));
        self.config.names.group_patterns().iter().filter(is_unused).cloned().collect()
    }

    async fn consumer(&self, group: SourceGroup, topics: &[Topic]) -> Result<Option<Consumer>> {
        let is_copied = self.config.names.has_group(&group.name);
        if !is_copied && !group.has_members {
            return Ok(None);
        }
        match self.consumed(&group, topics).await {
            Ok(offsets) => Ok(offsets.map(|offsets| Consumer { group, offsets })),
            Err(_) if !is_copied => Ok(None),
            Err(error) if error.is_denied() => Err(Error::Rejected(format!(
                "at the source, the mirror's user lacks Describe on group {}: add that ACL, or leave the group out with \
                 `groups` or `exclude`",
                printable(&group.name)
            ))),
            Err(error) => Err(error.into()),
        }
    }

    async fn consumed(&self, group: &SourceGroup, topics: &[Topic]) -> Result<Option<Committed>, SourceError> {
        let is_affected = |name: &String| topics.iter().any(|topic| topic.at_source == *name);
        let (mut offsets, mut others) = match group.is_share() {
            true => (self.source.share_offsets(group).await?, Default::default()),
            false => self.source.committed(group).await?,
        };
        offsets.retain(|(topic, _), _| is_affected(topic));
        if offsets.is_empty() && group.has_members && group.protocol_type == "consumer" {
            others.extend(self.source.assigned_topics(&group.name).await?);
        }
        Ok((!offsets.is_empty() || others.iter().any(is_affected)).then_some(offsets))
    }

    /// The copies of group offsets that a promotion makes. Fails if one is not permitted, or a share group would skip records.
    pub(crate) async fn plan_groups(&self, topics: &[Topic], progress: Progress<'_>) -> Result<Vec<String>> {
        let mut changes = Vec::new();
        for Consumer { group, offsets } in self.consumers(topics, progress).await? {
            let (shown, name) = (printable(&group.name), self.config.names.on_target(&group.name));
            if group.has_members {
                progress(&format!(
                    "warning: group {shown} still has consumers at the source, which get no records and no error after \
                     the promotion; stop them, and run `esker mirror move-group`"
                ));
            }
            if !self.config.names.has_group(&group.name) {
                continue;
            }
            let consumed = topics.iter().filter(|topic| offsets.keys().any(|(name, _)| *name == topic.at_source));
            if !group.is_share() {
                self.check_target_read(&name, consumed.map(Topic::name).collect()).await?;
                changes.push(format!("copy the offsets of group {shown}, unless it has committed on the target"));
                continue;
            }
            for topic in consumed {
                let moved = match self.admin().subscription_status(topic.name(), &name).await {
                    Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => {
                        return Err(Error::Rejected(format!(
                            "cannot promote {}: share group {shown} would start at the end and skip its pending records; \
                             run `esker mirror move-group` for it, or add it to `exclude`",
                            topic.name()
                        )));
                    }
                    moved => moved?,
                };
                let start = |index| offsets.get(&(topic.at_source.clone(), index)).map(|(start, _)| *start);
                if moved.iter().any(|at| start(at.partition).is_some_and(|start| start < at.start_offset)) {
                    progress(&format!(
                        "note: share group {shown} is ahead of the source in {}; if it started on the target without \
                         `esker mirror move-group`, it has skipped records",
                        topic.name()
                    ));
                }
            }
        }
        Ok(changes)
    }
}
