//! Committed offsets of consumer groups. The target clamps them, and never lets them replace a commit of its own (M7).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use esker_client::ErrorCode;
use esker_client::native::{MirrorOffset, MirrorState};
use esker_types::Offset;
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
/// How long a promotion waits for a coordinator. Producers wait meanwhile.
const COORDINATOR_WAIT: Duration = Duration::from_secs(10);
/// How often a group is read again because another process has copied it.
const ATTEMPTS_MAX: usize = 10;

#[derive(Default)]
pub struct GroupSync {
    known: BTreeMap<String, Known>,
    since: Option<Instant>,
    /// The ids of the target's topics, to which `known` refers.
    topic_ids: Vec<Vec<u8>>,
}

/// What the previous copy of a group has left.
#[derive(Default)]
struct Known {
    /// Of the target's last response.
    version: u64,
    /// The offsets that need not be sent again.
    settled: Committed,
}

/// The outcome for one group.
#[derive(Default)]
struct Copied {
    /// Offsets beyond the mirrored records.
    clamped: usize,
    /// Offsets in promoted topics that were lowered to the end of the mirrored records.
    lowered: usize,
    /// Partitions for which the group has committed on the target.
    local: usize,
    /// Those of them in which the group has gone further at the source.
    behind: usize,
    /// An open transaction at the source hides an offset.
    unstable: bool,
    /// Topics for which the group has offsets that are not copied.
    other_topics: BTreeSet<String>,
}

#[derive(Default)]
struct Round {
    problems: Vec<String>,
    has_retriable: bool,
    /// Groups without members whose offsets an open transaction hides.
    unstable: Vec<String>,
}

impl GroupSync {
    pub async fn round(&mut self, mirror: &Mirror) -> Result<Vec<String>> {
        let topics = with_offsets(mirror, mirror.topics().await?);
        let topic_ids: Vec<Vec<u8>> = topics.values().map(|topic| topic.on_target.id.clone()).collect();
        if self.topic_ids != topic_ids || self.since.is_none_or(|since| since.elapsed() > RESEND_INTERVAL) {
            *self = Self { known: BTreeMap::new(), since: Some(Instant::now()), topic_ids };
        }
        Ok(self.copy(mirror, &topics).await.problems)
    }

    /// Copies the offsets of all groups for some topics, and outlasts a change of coordinator. Returns the problems.
    pub async fn once(mirror: &Mirror, topics: &[Topic]) -> Vec<String> {
        let (mut sync, topics, started) = (Self::default(), with_offsets(mirror, topics.to_vec()), Instant::now());
        loop {
            let Round { mut problems, has_retriable, unstable } = sync.copy(mirror, &topics).await;
            if !has_retriable || started.elapsed() > COORDINATOR_WAIT {
                let held = |name: &String| format!("group {name}: an open transaction at the source holds its offsets");
                problems.extend(unstable.iter().map(held));
                return problems;
            }
            sleep(POLL_INTERVAL).await;
            // If this fails, so does the next attempt.
            let _ = mirror.source.refresh().await;
        }
    }

    async fn copy(&mut self, mirror: &Mirror, topics: &BTreeMap<String, Topic>) -> Round {
        let mut round = Round::default();
        if topics.is_empty() || mirror.config.names.group_patterns().is_empty() {
            return round;
        }
        let (mut groups, failure) = mirror.source.groups().await;
        groups.retain(|group| mirror.config.names.has_group(&group.name) && !group.is_share());
        if let Some(error) = failure {
            round.has_retriable = error.retriable();
            round.problems.push(Error::from(error).to_string());
        }
        let mut before = std::mem::take(&mut self.known);
        let mut steps = Vec::new();
        for group in groups {
            let mut known = before.remove(&group.name).unwrap_or_default();
            steps.push(async move { (copy_group(mirror, topics, &group, &mut known).await, group, known) });
        }
        let outcomes: Vec<_> = stream::iter(steps).buffer_unordered(GROUPS_IN_FLIGHT).collect().await;
        for (outcome, group, known) in outcomes {
            match outcome {
                Ok(copied) => {
                    round.problems.extend((copied.behind > 0).then(|| behind(mirror, &group.name)));
                    round.unstable.extend((copied.unstable && !group.has_members).then(|| printable(&group.name)));
                    self.known.insert(group.name, known);
                }
                // The group has moved.
                Err(Error::Target(error)) if error.code() == Some(ErrorCode::GroupNotEmpty) => {}
                Err(error) => {
                    round.has_retriable |= error.retriable();
                    round.problems.push(format!("group {}: {error}", printable(&group.name)));
                }
            }
        }
        round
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
                if found.has_members {
                    return Ok(None);
                }
                if found.is_share() {
                    return copy_share_group(self, &topics, &found).await.map(Some);
                }
                let mut known = Known::default();
                let copied = copy_group(self, &topics, &found, &mut known).await?;
                Ok(Some((copied, known.settled.len())))
            };
            let waiting = match Retry::run(&self.source, attempt).await? {
                None => "its consumers at the source to stop".to_owned(),
                Some((Copied { unstable: true, .. }, _)) => {
                    "an open transaction at the source that holds its offsets".to_owned()
                }
                Some((Copied { behind: 1.., .. }, _)) => return Err(Error::Rejected(behind(self, group))),
                Some((Copied { clamped: 1.., .. }, _)) => {
                    "the mirror to copy the records that it has consumed".to_owned()
                }
                Some((_, 0)) => {
                    return Err(Error::Rejected(format!("group {group} has no committed offsets on a mirror topic")));
                }
                Some((Copied { local, lowered, other_topics, .. }, settled)) => {
                    if lowered > 0 {
                        progress(&format!(
                            "warning: in {lowered} partitions, {group} has consumed beyond the promotion at the source, \
                             and continues at the promotion offset; to skip the records that `back` copied, run \
                             `esker group reset-offsets`"
                        ));
                    }
                    if !other_topics.is_empty() {
                        let names = Vec::from_iter(other_topics).join(", ");
                        progress(&format!(
                            "warning: {group} also has offsets for topics that are not mirrored: {names}"
                        ));
                    }
                    if local > 0 {
                        progress(&format!(
                            "{local} partitions keep the offsets that {group} has committed on the target"
                        ));
                    }
                    return Ok(settled - local);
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

/// Returns the outcome and the number of partitions. A group that exists on a promoted topic stays as it is.
async fn copy_share_group(
    mirror: &Mirror,
    topics: &BTreeMap<String, Topic>,
    group: &SourceGroup,
) -> Result<(Copied, usize)> {
    let (admin, name) = (mirror.admin(), mirror.config.names.on_target(&group.name));
    let mut existing = admin.list_subscriptions(None).await?;
    existing.retain(|found| found.name == name);
    let (mut copied, mut offsets, mut are_copied) = (Copied::default(), Vec::new(), Vec::new());
    for ((at_source, index), (start, _)) in mirror.source.share_offsets(group).await? {
        match topics.get(&at_source) {
            None => copied.other_topics.extend([at_source]),
            Some(topic) if index >= topic.partitions() => copied.clamped += usize::from(topic.is_copied()),
            Some(topic) if !topic.is_copied() && existing.iter().any(|at| at.topic == topic.name()) => {
                copied.local += 1
            }
            Some(topic) => {
                offsets.push(MirrorOffset::new(topic.name(), index, start, ""));
                are_copied.push(topic.is_copied());
            }
        }
    }
    let stored = admin.mirror_share_offsets(&name, &offsets).await?;
    for ((wanted, stored), is_copied) in offsets.iter().zip(stored).zip(are_copied) {
        *(if is_copied { &mut copied.clamped } else { &mut copied.lowered }) += usize::from(stored < wanted.offset);
    }
    let partitions = offsets.len() + copied.local;
    Ok((copied, partitions))
}

/// By the name at the source. Offsets of a recreated topic mean nothing in the old one.
fn with_offsets(mirror: &Mirror, topics: Vec<Topic>) -> BTreeMap<String, Topic> {
    let layout = mirror.source.layout();
    let usable = topics
        .into_iter()
        .filter(|topic| topic.state() != MirrorState::ReadOnly && topic.check_source(&layout).is_ok());
    usable.map(|topic| (topic.at_source.clone(), topic)).collect()
}

fn behind(mirror: &Mirror, group: &str) -> String {
    let name = printable(&mirror.config.names.on_target(group));
    format!(
        "group {name} has committed offsets on the target that are behind those at the source, and the mirror never \
         replaces them: to continue at the source's offsets, run `esker group delete {name}`"
    )
}

async fn copy_group(
    mirror: &Mirror,
    topics: &BTreeMap<String, Topic>,
    group: &SourceGroup,
    known: &mut Known,
) -> Result<Copied> {
    for _ in 0..ATTEMPTS_MAX {
        if let Some(copied) = try_copy_group(mirror, topics, group, known).await? {
            return Ok(copied);
        }
    }
    let reason = "other mirror processes keep copying the same group".to_owned();
    Err(esker_client::Error::Interrupted { what: "mirror offsets", reason, may_have_applied: false }.into())
}

/// None: another process may have copied newer offsets.
async fn try_copy_group(
    mirror: &Mirror,
    topics: &BTreeMap<String, Topic>,
    group: &SourceGroup,
    known: &mut Known,
) -> Result<Option<Copied>> {
    let (committed, unstable) = mirror.source.committed(group).await?;
    let mut copied = Copied { unstable: unstable.iter().any(|topic| topics.contains_key(topic)), ..Copied::default() };
    let (before, mut changed, mut offsets) = (std::mem::take(&mut known.settled), Vec::new(), Vec::new());
    for (partition, value) in committed {
        let Some(topic) = topics.get(&partition.0) else {
            copied.other_topics.insert(partition.0);
            continue;
        };
        if partition.1 >= topic.partitions() {
            copied.clamped += usize::from(topic.is_copied());
        } else if before.get(&partition) == Some(&value) {
            known.settled.insert(partition, value);
        } else {
            offsets.push(MirrorOffset::new(topic.name(), partition.1, value.0, &value.1));
            changed.push((partition, value, topic));
        }
    }
    let (admin, name) = (mirror.admin(), mirror.config.names.on_target(&group.name));
    let Some(stored) = admin.mirror_offsets_in_order(&name, offsets, &mut known.version).await? else {
        known.settled.clear();
        return Ok(None);
    };
    let local = if stored.contains(&None) { admin.describe_group(&name).await?.offsets } else { Vec::new() };
    let local: BTreeMap<(&str, u32), Offset> =
        local.iter().map(|at| ((at.topic.as_str(), at.partition.cast_unsigned()), at.offset)).collect();
    for ((partition, value, topic), stored) in changed.into_iter().zip(stored) {
        copied.local += usize::from(stored.is_none());
        copied.lowered += usize::from(!topic.is_copied() && stored.is_some_and(|stored| stored < value.0));
        let held = stored.or_else(|| local.get(&(topic.name(), partition.1)).copied());
        // After the promotion, the source's offsets above the target's refer to other records.
        match (topic.is_copied() && held.is_some_and(|held| held < value.0), stored) {
            (true, Some(_)) => copied.clamped += 1,
            (true, None) => copied.behind += 1,
            (false, _) => drop(known.settled.insert(partition, value)),
        }
    }
    Ok(Some(copied))
}
