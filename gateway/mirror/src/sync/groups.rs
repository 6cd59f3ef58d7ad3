//! Committed offsets of consumer groups. The target clamps them, and never lets them replace a commit of its own (M7).

use std::collections::BTreeMap;
use std::time::Duration;

use esker_client::ErrorCode;
use esker_client::native::{MirrorOffset, MirrorState};
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep};

use crate::error::{Error, Result};
use crate::mirror::{Mirror, Progress, Topic};
use crate::retry::Retry;
use crate::source::{Committed, SourceGroup, printable};

const GROUPS_IN_FLIGHT: usize = 8;
/// Unchanged offsets are sent again this often, in case the target has expired or deleted them.
const RESEND_INTERVAL: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default)]
pub struct GroupSync {
    /// By group: the offsets that need not be sent again.
    settled: BTreeMap<String, Committed>,
    since: Option<Instant>,
    /// The ids of the target's topics, to which `settled` refers.
    topic_ids: Vec<Vec<u8>>,
}

/// The outcome for one group.
#[derive(Default)]
struct Copied {
    settled: Committed,
    /// Offsets beyond the mirrored records.
    clamped: usize,
    /// Partitions for which the group has committed on the target.
    local: usize,
    /// An open transaction at the source hides an offset.
    unstable: bool,
}

impl GroupSync {
    pub async fn round(&mut self, mirror: &Mirror) -> Result<Vec<String>> {
        let topics = with_offsets(mirror, mirror.topics().await?);
        let topic_ids: Vec<Vec<u8>> = topics.values().map(|topic| topic.on_target.id.clone()).collect();
        if self.topic_ids != topic_ids || self.since.is_none_or(|since| since.elapsed() > RESEND_INTERVAL) {
            *self = Self { settled: BTreeMap::new(), since: Some(Instant::now()), topic_ids };
        }
        self.copy(mirror, &topics).await
    }

    /// Copies the offsets of all groups for some topics.
    pub async fn once(mirror: &Mirror, topics: &[Topic]) -> Result<Vec<String>> {
        Self::default().copy(mirror, &with_offsets(mirror, topics.to_vec())).await
    }

    async fn copy(&mut self, mirror: &Mirror, topics: &BTreeMap<String, Topic>) -> Result<Vec<String>> {
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let (mut groups, failure) = mirror.source.groups().await;
        groups.retain(|group| mirror.config.names.has_group(&group.name) && has_offsets(group));
        let mut problems: Vec<String> = failure.map(|error| Error::from(error).to_string()).into_iter().collect();
        let mut before = std::mem::take(&mut self.settled);
        let mut steps = Vec::new();
        for group in groups {
            let settled = before.remove(&group.name).unwrap_or_default();
            steps.push(async move { (copy_group(mirror, topics, &group, &settled).await, group.name) });
        }
        let outcomes: Vec<_> = stream::iter(steps).buffer_unordered(GROUPS_IN_FLIGHT).collect().await;
        for (outcome, name) in outcomes {
            match outcome {
                Ok(copied) => drop(self.settled.insert(name, copied.settled)),
                // The group has moved.
                Err(Error::Target(error)) if error.code() == Some(ErrorCode::GroupNotEmpty) => {}
                Err(error) => problems.push(format!("group {}: {error}", printable(&name))),
            }
        }
        Ok(problems)
    }
}

impl Mirror {
    /// Waits until `group` has no members at the source and the target has all records that it consumed, and copies its offsets.
    /// Returns the number of partitions.
    pub async fn move_group(&self, group: &str, wait: Duration, progress: Progress<'_>) -> Result<usize> {
        let started = Instant::now();
        self.source.refresh().await?;
        let mut told = String::new();
        loop {
            let topics = with_offsets(self, self.topics().await?);
            let attempt = || async {
                let Some(found) = self.source.group(group).await? else {
                    return Err(Error::Rejected(format!(
                        "the source has no group {group:?} that the mirror's user may describe"
                    )));
                };
                if !has_offsets(&found) {
                    return Err(Error::Rejected(format!(
                        "{group} is a {} group, whose state cannot be copied",
                        found.protocol_type
                    )));
                }
                match found.has_members {
                    true => Ok(None),
                    false => copy_group(self, &topics, &found, &Committed::new()).await.map(Some),
                }
            };
            let waiting = match Retry::run(&self.source, attempt).await? {
                None => "its consumers at the source to stop".to_owned(),
                Some(Copied { unstable: true, .. }) => {
                    "an open transaction at the source that holds its offsets".to_owned()
                }
                Some(Copied { clamped: 1.., .. }) => "the mirror to copy the records that it has consumed".to_owned(),
                Some(Copied { settled, .. }) if settled.is_empty() => {
                    return Err(Error::Rejected(format!("group {group} has no committed offsets on a mirror topic")));
                }
                Some(Copied { settled, local, .. }) => {
                    if local > 0 {
                        progress(&format!(
                            "{local} partitions keep the offsets that {group} has committed on the target"
                        ));
                    }
                    return Ok(settled.len() - local);
                }
            };
            if started.elapsed() >= wait {
                return Err(Error::Rejected(format!("group {group} has not moved: timed out waiting for {waiting}")));
            }
            if told != waiting {
                progress(&format!("group {group}: waiting for {waiting}"));
                told = waiting;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn has_offsets(group: &SourceGroup) -> bool {
    group.protocol_type != "share"
}

/// By the name at the source. Offsets of a recreated topic mean nothing in the old one.
fn with_offsets(mirror: &Mirror, topics: Vec<Topic>) -> BTreeMap<String, Topic> {
    let layout = mirror.source.layout();
    let usable = topics
        .into_iter()
        .filter(|topic| topic.state() != MirrorState::ReadOnly && topic.check_source(&layout).is_ok());
    usable.map(|topic| (topic.at_source.clone(), topic)).collect()
}

async fn copy_group(
    mirror: &Mirror,
    topics: &BTreeMap<String, Topic>,
    group: &SourceGroup,
    settled: &Committed,
) -> Result<Copied> {
    let (committed, unstable) = mirror.source.committed(group).await?;
    let mut copied = Copied { unstable, ..Copied::default() };
    let (mut changed, mut offsets) = (Vec::new(), Vec::new());
    for (partition, value) in committed {
        let Some(topic) = topics.get(&partition.0) else { continue };
        if partition.1 >= topic.partitions() {
            copied.clamped += usize::from(topic.is_copied());
        } else if settled.get(&partition) == Some(&value) {
            copied.settled.insert(partition, value);
        } else {
            offsets.push(MirrorOffset::new(topic.name(), partition.1, value.0, &value.1));
            changed.push((partition, value, topic.is_copied()));
        }
    }
    let stored = mirror.admin().mirror_offsets(&mirror.config.names.on_target(&group.name), offsets).await?;
    for ((partition, value, can_grow), stored) in changed.into_iter().zip(stored) {
        copied.local += usize::from(stored.is_none());
        if can_grow && stored.is_some_and(|stored| stored < value.0) {
            copied.clamped += 1;
        } else {
            copied.settled.insert(partition, value);
        }
    }
    Ok(copied)
}
