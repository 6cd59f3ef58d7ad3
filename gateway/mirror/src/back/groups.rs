//! Commits the offsets of the target's groups at the source, where they are ahead.

use std::collections::{BTreeMap, BTreeSet};

use esker_client::ErrorCode;

use crate::error::{Error, Result, lacks};
use crate::mirror::{Mirror, Progress, Topic, count};
use crate::retry::Retry;
use crate::source::{Committed, acl, printable};

impl Mirror {
    pub(super) async fn plan_return_groups(&self, topics: &[Topic], progress: Progress<'_>) -> Result<Vec<String>> {
        // The target lists only the groups that the user may describe. These fail instead of being left out.
        let known = self.consumers(topics, progress).await?.into_iter().map(|consumer| consumer.group.name);
        let mut changes = Vec::new();
        for (group, offsets) in self.groups_ahead(topics, known.collect()).await? {
            changes.push(format!(
                "commit {} of group {} at the source",
                count(offsets.len(), "offset"),
                printable(&group)
            ));
        }
        changes.push("commit the group offsets that advance on the target until then".to_owned());
        for queue in self.admin().list_subscriptions(None).await? {
            if topics.iter().any(|topic| topic.name() == queue.topic) {
                progress(&format!(
                    "warning: the progress of {} in {} stays on the target, because it is not a consumer group",
                    printable(&queue.name),
                    queue.topic
                ));
            }
        }
        Ok(changes)
    }

    pub(crate) async fn return_groups(&self, topics: &[Topic]) -> Result<()> {
        for (group, offsets) in self.groups_ahead(topics, BTreeSet::new()).await? {
            Retry::run(&self.source, || self.source.commit(&group, &offsets)).await?;
        }
        Ok(())
    }

    /// The offsets to commit for `groups` and the target's groups, by their names at the source. Fails if one cannot move.
    async fn groups_ahead(&self, topics: &[Topic], mut groups: BTreeSet<String>) -> Result<Vec<(String, Committed)>> {
        let (admin, names) = (self.admin(), &self.config.names);
        let at_source: BTreeMap<&str, &str> =
            topics.iter().map(|topic| (topic.name(), topic.at_source.as_str())).collect();
        let listed = admin.list_groups().await?;
        groups.extend(listed.iter().filter_map(|group| Some(group.name.strip_prefix(names.prefix())?.to_owned())));
        let (mut ahead, mut active) = (Vec::new(), Vec::new());
        for group in groups.into_iter().filter(|group| names.has_group(group)) {
            let described = match admin.describe_group(&names.on_target(&group)).await {
                Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => continue,
                described => described?,
            };
            let offsets = described.offsets.into_iter().filter_map(|found| {
                let topic = (*at_source.get(found.topic.as_str())?).to_owned();
                Some(((topic, u32::try_from(found.partition).ok()?), (found.offset, found.metadata)))
            });
            let (mut offsets, shown): (Committed, _) = (offsets.collect(), printable(&group));
            if offsets.is_empty() || described.group.is_some_and(|found| found.kind == "share") {
                continue;
            }
            if !described.members.is_empty() {
                active.push(format!("{shown} still has consumers on the target"));
            }
            // A group that never moved is ahead at the source, and stays there.
            let read = || async {
                let Some(found) = self.source.group(&group).await? else { return Ok((false, Committed::new())) };
                Ok::<_, Error>((found.has_members, self.source.committed(&found).await?.0))
            };
            let (has_members, theirs) = Retry::run(&self.source, read).await?;
            offsets.retain(|partition, (offset, _)| theirs.get(partition).is_none_or(|(theirs, _)| *theirs < *offset));
            if offsets.is_empty() {
                continue;
            }
            if !acl::permits(Retry::run(&self.source, || self.source.group_operations(&group)).await?, acl::READ) {
                return Err(lacks(&format!("Read on group {shown}")));
            }
            active.extend(has_members.then(|| format!("{shown} has consumers at the source")));
            ahead.push((group, offsets));
        }
        if !active.is_empty() {
            let active = active.join("; ");
            return Err(Error::Rejected(format!(
                "not all groups can move back: {active}; stop them, or use `exclude`"
            )));
        }
        Ok(ahead)
    }
}
