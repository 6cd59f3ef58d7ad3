use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use esker_types::{TopicId, checksum};

use super::super::out::Cx;
use super::super::topics::Topics;
use super::{Consumer, Member};
use crate::pattern::whole_name;

/// How often a group compares the topics with what it knows, at most.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// Different patterns of one group: each is matched with every topic when topics change.
const PATTERNS_MAX: usize = 64;

/// Topics that members read: name, id, number of partitions.
pub type Known = BTreeMap<String, (TopicId, u32)>;

/// The existing topics that subscriptions name or match, before ACLs are applied.
pub(super) struct Candidates {
    named: Known,
    by_pattern: BTreeMap<String, Known>,
    /// Of these topics and, if there are patterns, of the ACLs.
    pub hash: u64,
}

/// The subscriptions as topic ids.
pub(super) struct Resolved {
    /// Every topic that at least one member reads.
    pub known: Known,
    /// In the order of `Consumer::members`.
    pub by_member: Vec<BTreeSet<TopicId>>,
    /// A different value calls for a new target assignment.
    pub hash: u64,
}

impl Consumer {
    pub(super) fn candidates(&self, topics: &dyn Topics) -> Candidates {
        let mut named = Known::new();
        for name in self.members.values().flat_map(|member| &member.topics) {
            if let Some(found) = topics.topic(name) {
                named.insert(name.clone(), found);
            }
        }
        let mut by_pattern: BTreeMap<String, Known> = BTreeMap::new();
        for (pattern, regex) in self.patterns.iter().filter(|(pattern, _)| !self.waiting.contains(*pattern)) {
            let matched = by_pattern.entry(pattern.clone()).or_default();
            topics.each(&mut |name, id, count| {
                if regex.is_match(name) {
                    matched.insert(name.to_owned(), (id, count));
                }
            });
        }
        let acls = if by_pattern.is_empty() { 0 } else { topics.acls_hash() };
        let all = [&named].into_iter().chain(by_pattern.values());
        let hash = all.fold(acls, |sum, known| checksum::chain(sum, &hash(known).to_le_bytes()));
        Candidates { named, by_pattern, hash }
    }

    /// A pattern resolves to the topics that its member may describe (KAFKA-18813). A member that this coordinator has not heard
    /// from keeps the topics of its target assignment and gets no others.
    pub(super) fn resolve(&self, topics: &dyn Topics, candidates: &Candidates) -> Resolved {
        let mut known = candidates.named.clone();
        let mut visible = |member: &Member, matched: &Known| -> BTreeSet<TopicId> {
            let mut ids = BTreeSet::new();
            for (name, (id, count)) in matched {
                let by_acls = member.subscriber.as_ref().map(|subscriber| topics.may_describe(subscriber, name));
                if by_acls.unwrap_or_else(|| member.target.contains_key(id)) {
                    known.insert(name.clone(), (*id, *count));
                    ids.insert(*id);
                }
            }
            ids
        };
        // ACLs are evaluated once for members with the same pattern, principal and host.
        let mut evaluated = BTreeMap::new();
        let mut by_member = Vec::with_capacity(self.members.len());
        for member in self.members.values() {
            let mut ids = match (candidates.by_pattern.get(&member.regex), &member.subscriber) {
                (None, _) => BTreeSet::new(),
                (Some(matched), None) => visible(member, matched),
                (Some(matched), Some(subscriber)) => {
                    evaluated.entry((&member.regex, subscriber)).or_insert_with(|| visible(member, matched)).clone()
                }
            };
            ids.extend(member.topics.iter().filter_map(|name| candidates.named.get(name)).map(|(id, _)| *id));
            by_member.push(ids);
        }
        let mut hash = hash(&known);
        // `known` stays the same when one member loses a topic that another member still reads.
        for (member, ids) in self.members.values().zip(&by_member) {
            let matched = candidates.by_pattern.get(&member.regex).into_iter().flatten();
            for (name, _) in matched.filter(|(name, (id, _))| !ids.contains(id) && known.contains_key(*name)) {
                let who = member.instance.as_ref().unwrap_or(&member.id);
                hash = checksum::chain(checksum::chain(hash, who.as_bytes()), name.as_bytes());
            }
        }
        Resolved { known, by_member, hash }
    }

    /// Starts a new epoch if a subscribed topic was created, deleted or grown, or if ACLs change what a pattern resolves to.
    pub(super) fn look_at_topics(&mut self, cx: &Cx<'_>) {
        let revision = Some(cx.topics.revision());
        if revision == self.seen_revision || cx.now < self.look_at {
            return;
        }
        // After a coordinator change, wait for every member with a pattern: it sends a heartbeat or its session expires.
        if self.members.values().any(|member| member.subscriber.is_none() && !member.regex.is_empty()) {
            return;
        }
        (self.seen_revision, self.look_at) = (revision, cx.now + LOOK_INTERVAL);
        let candidates = self.candidates(cx.topics);
        if self.seen_inputs.replace(candidates.hash) == Some(candidates.hash) {
            return;
        }
        if self.resolve(cx.topics, &candidates).hash != self.topics_hash && self.epoch == self.target_epoch {
            self.bump(cx);
        }
    }

    pub fn subscribes(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.topics.iter().any(|name| name == topic))
            || self.patterns.values().any(|pattern| pattern.is_match(topic))
    }

    /// Makes a pattern ready to use; an empty one is none.
    pub(super) fn learn_pattern(&mut self, pattern: &str) -> Result<(), String> {
        if pattern.is_empty() || self.patterns.contains_key(pattern) {
            return Ok(());
        }
        self.forget_patterns();
        if self.patterns.len() >= PATTERNS_MAX {
            return Err(format!("a group is limited to {PATTERNS_MAX} subscription patterns"));
        }
        self.patterns.insert(pattern.to_owned(), whole_name(pattern)?);
        Ok(())
    }

    /// Drops patterns that no member has any more.
    pub(super) fn forget_patterns(&mut self) {
        let used: BTreeSet<&String> = self.members.values().map(|member| &member.regex).collect();
        self.patterns.retain(|pattern, _| used.contains(pattern));
    }
}

fn hash(known: &Known) -> u64 {
    known.iter().fold(0, |hash, (name, (id, count))| {
        let hash = checksum::chain(hash, name.as_bytes());
        checksum::chain(checksum::chain(hash, &id.0), &count.to_le_bytes())
    })
}
