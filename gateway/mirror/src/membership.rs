//! How several processes share partitions: as a consumer group on the target.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use esker_client::{Client, Held, Member};
use tokio::time::Instant;

use crate::error::Result;

/// A process reports on its first partition more often than this. It is presumed dead if the report stays overdue for as long
/// again, which allows for a change of that partition.
const SILENT_AFTER: Duration = Duration::from_secs(4);
/// By then the coordinator has removed a dead member.
const PRESUMED_DEAD_FOR: Duration = Duration::from_secs(60);

pub struct Membership {
    client: Client,
    group: String,
    joined: Option<(Member, BTreeSet<String>)>,
    /// By member id.
    presumed_dead: BTreeMap<String, Instant>,
    /// Members whose report is overdue, and since when.
    overdue: BTreeMap<String, Instant>,
}

impl Membership {
    pub fn new(client: Client, group: String) -> Self {
        Self { client, group, joined: None, presumed_dead: BTreeMap::new(), overdue: BTreeMap::new() }
    }

    /// Sends a heartbeat, and returns this process's share of `topics`. A partition that is not in `held` can go to another one.
    pub async fn share(&mut self, topics: &BTreeSet<String>, held: &Held) -> Result<Held> {
        if self.joined.as_ref().is_some_and(|(_, subscribed)| subscribed != topics) {
            self.leave().await;
        }
        if topics.is_empty() {
            return Ok(Held::new());
        }
        let (member, _) = self.joined.get_or_insert_with(|| (self.client.member(&self.group, topics), topics.clone()));
        Ok(member.beat(held).await?.unwrap_or_default())
    }

    /// The partitions of members that seem to have crashed. The coordinator reassigns them only after the session timeout. Copying
    /// them earlier is safe, because the target accepts each offset once (M1).
    pub async fn abandoned(&mut self, own: &Held) -> Result<Held> {
        let admin = self.client.admin();
        let members = admin.describe_group(&self.group).await?.members;
        self.presumed_dead.retain(|_, since| since.elapsed() < PRESUMED_DEAD_FOR);
        self.overdue.retain(|id, _| members.iter().any(|member| member.id == *id));
        let mut abandoned = Held::new();
        for member in members {
            let assigned = member.assigned.iter().flat_map(|assigned| {
                assigned.partitions.iter().map(|index| (assigned.topic.clone(), index.cast_unsigned()))
            });
            let assigned: Vec<(String, u32)> = assigned.filter(|partition| !own.contains(partition)).collect();
            let Some((topic, index)) = assigned.iter().min() else { continue };
            if !self.presumed_dead.contains_key(&member.id) {
                let reported = admin.describe_mirror(topic, *index).await?.reported_ms_ago;
                if reported.is_some_and(|ms| Duration::from_millis(ms) < SILENT_AFTER) {
                    self.overdue.remove(&member.id);
                    continue;
                }
                if self.overdue.entry(member.id.clone()).or_insert_with(Instant::now).elapsed() < SILENT_AFTER {
                    continue;
                }
                tracing::warn!(member = member.id, "another mirror process is silent; copying its partitions");
                self.presumed_dead.insert(member.id, Instant::now());
            }
            abandoned.extend(assigned);
        }
        Ok(abandoned)
    }

    pub async fn leave(&mut self) {
        if let Some((member, _)) = self.joined.take()
            && let Err(error) = member.leave().await
        {
            tracing::debug!(%error, "cannot leave the mirror's group; the session will time out");
        }
    }
}
