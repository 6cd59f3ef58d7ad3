//! Which member fetches which partitions, and the description of a group.

use std::collections::BTreeMap;

use esker_types::TopicId;

use super::Share;
use crate::groups::{ConsumerDescribed, ConsumerDescribedMember, Identity};

/// The name of Kafka's only assignor for share groups, which has the same goals.
const ASSIGNOR: &str = "simple";

/// The partitions of one member: id, name and indexes of each topic.
pub type Assigned = Vec<(TopicId, String, Vec<i32>)>;

impl Share {
    /// The assignments of the members that `wanted` selects.
    pub(super) fn assign(&self, wanted: impl Fn(&str) -> bool) -> BTreeMap<&str, Assigned> {
        let mut subscribers: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (id, member) in &self.members {
            member.value.topics.iter().for_each(|topic| subscribers.entry(topic).or_default().push(id));
        }
        let mut assigned: BTreeMap<&str, Assigned> = BTreeMap::new();
        // Each topic begins where the previous one ended, so that the remainders do not all go to the first members.
        let mut dealt = 0;
        for (name, (topic, count)) in &self.topics {
            let Some(members) = subscribers.get(name.as_str()) else { continue };
            for (rank, id) in members.iter().enumerate().filter(|(_, id)| wanted(id)) {
                let seat = (rank + members.len() - dealt % members.len()) % members.len();
                let partitions = deal(seat, members.len(), *count as usize);
                assigned.entry(id).or_default().push((*topic, name.clone(), partitions));
            }
            dealt += *count as usize;
        }
        assigned
    }

    pub fn describe(&self) -> ConsumerDescribed {
        let mut assigned = self.assign(|_| true);
        let members = self.members.iter().map(|(id, member)| ConsumerDescribedMember {
            who: Identity { member: id.clone(), instance: None },
            classic: false,
            rack: member.value.rack.clone(),
            epoch: member.value.epoch,
            client_id: member.value.client_id.clone(),
            client_host: member.value.client_host.clone(),
            topics: member.value.topics.clone(),
            regex: None,
            assigned: assigned.remove(id.as_str()).unwrap_or_default(),
            target: Vec::new(),
        });
        let (state, epoch) = (self.state(), self.epoch);
        ConsumerDescribed {
            state,
            epoch,
            assignment_epoch: epoch,
            assignor: ASSIGNOR.to_owned(),
            members: members.collect(),
        }
    }
}

/// Deals partitions in turn until every partition has a member and every member has a partition.
fn deal(seat: usize, members: usize, partitions: usize) -> Vec<i32> {
    let turns = (seat..members.max(partitions)).step_by(members);
    turns.filter_map(|turn| i32::try_from(turn.checked_rem(partitions)?).ok()).collect()
}
