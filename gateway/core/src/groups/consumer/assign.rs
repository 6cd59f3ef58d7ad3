use std::collections::BTreeMap;

use esker_types::TopicId;

use super::super::out::Cx;
use super::topics::Resolved;
use super::{ASSIGNORS, AssignMember, Consumer, range, uniform};

impl Consumer {
    /// Makes the target for the present epoch.
    pub(super) fn assign(&mut self, cx: &Cx<'_>) {
        self.forget_patterns();
        let candidates = self.candidates(cx.topics);
        let Resolved { known, by_member, hash } = self.resolve(cx.topics, &candidates);
        let members: Vec<AssignMember> = self
            .members
            .values()
            .zip(by_member)
            .map(|(member, topics)| AssignMember {
                id: member.id.clone(),
                order: member.instance.clone().unwrap_or_else(|| member.id.clone()),
                topics,
                current: member.target.clone(),
            })
            .collect();
        let counts: BTreeMap<TopicId, u32> = known.values().copied().collect();
        self.assignor = self.preferred();
        let targets = match self.assignor.as_str() {
            "range" => range(members, &counts),
            _ => uniform(members, &counts),
        };
        for (id, target) in targets {
            let Some(member) = self.members.get_mut(&id) else { continue };
            if member.target != target {
                member.target = target;
                self.dirty_members.insert(id);
            }
        }
        (self.topics_hash, self.seen_inputs) = (hash, Some(candidates.hash));
        self.target_epoch = self.epoch;
        self.dirty = true;
    }

    /// The assignor that most members ask for. A tie goes to the first of the list.
    fn preferred(&self) -> String {
        let votes = |name: &&&str| self.members.values().filter(|m| m.assignor.as_deref() == Some(**name)).count();
        let best = ASSIGNORS.iter().rev().max_by_key(votes).unwrap_or(&ASSIGNORS[0]);
        (*best).to_owned()
    }
}
