//! Members of the classic protocol in a group of the consumer protocol (KIP-848's online migration).
//!
//! ```text
//!   joins       takes a step towards its target, as others do with a heartbeat; the epoch is its generation, nobody leads
//!   syncs       is told what it has
//!   heartbeats  is told to join again as long as there is another step to take
//! ```
//! Each is answered at once: there is nobody to wait for.

use std::time::Duration;

use esker_kafka::{Subscription, write_member_assignment};
use esker_types::ErrorCode;

use super::super::api::{Identity, Join, JoinRefused, Joined, SyncGroup, Synced};
use super::super::classic::{CONSUMERS, protocol_bytes};
use super::super::out::Cx;
use super::super::record::{ClassicSideValue, ProtocolValue};
use super::super::topics::Topics;
use super::member::{Assignment, Member, without};
use super::{Consumer, named};

/// Shortest time that a member is given to join again and to sync.
const REBALANCE_MIN: Duration = Duration::from_secs(1);

impl Consumer {
    pub fn join(&mut self, cx: &Cx<'_>, r: &Join) -> Result<Joined, JoinRefused> {
        let refused = |code| JoinRefused { code, member: String::new() };
        let subscription = self.check_join(cx, r).map_err(refused)?;
        if r.who == Identity::default() && r.knows_member_ids {
            // It need not be remembered: whoever comes with an id is taken at its word.
            return Err(JoinRefused { code: ErrorCode::MemberIdRequired, member: r.new_member_id() });
        }
        let (id, is_new) = self.admit_classic(cx, r).map_err(refused)?;
        if self.subscribe(cx, &id, r, &subscription) || is_new {
            self.bump(cx);
        }
        self.look_at_topics(cx);
        if self.epoch > self.target_epoch {
            self.assign(cx);
        }
        self.reconcile(cx, &id, Some(&by_id(cx.topics, &subscription.owned)));
        let member = self.members.get_mut(&id).ok_or_else(|| refused(ErrorCode::Internal))?;
        member.act_by = Some(cx.now + member.rebalance);
        Ok(Joined {
            generation: member.epoch,
            protocol_type: CONSUMERS.to_owned(),
            protocol: r.protocols[0].0.clone(),
            leader: String::new(),
            member: id,
            skip_assignment: false,
            members: Vec::new(),
        })
    }

    fn check_join(&self, cx: &Cx<'_>, r: &Join) -> Result<Subscription, ErrorCode> {
        let config = cx.config;
        if !(config.session_timeout_min..=config.session_timeout_max).contains(&r.session_timeout) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        let others = || {
            let others = self.members.values().filter(|member| member.id != r.who.member);
            others.filter_map(|member| member.classic.as_ref())
        };
        // All of them must know one, for the day when they are among themselves again.
        let common = |name: &String| others().all(|other| other.protocols.iter().any(|known| known.name == *name));
        if r.protocol_type != CONSUMERS || !r.protocols.iter().any(|(name, _)| common(name)) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let own = self.members.get(&r.who.member).map_or(0, |member| member.bytes);
        let wanted = protocol_bytes(&r.protocols) + r.client_id.len() + r.who.instance.as_ref().map_or(0, String::len);
        let full = wanted > own && self.member_bytes - own + wanted > config.group_bytes_max;
        if wanted > config.member_bytes_max || full {
            return Err(ErrorCode::GroupFull);
        }
        // All protocols of a consumer carry the same subscription.
        Subscription::decode(r.protocols[0].1.clone()).map_err(|_| ErrorCode::InconsistentGroupProtocol)
    }

    /// Finds the member that the client is, or makes it one: then the second is true.
    fn admit_classic(&mut self, cx: &Cx<'_>, r: &Join) -> Result<(String, bool), ErrorCode> {
        let comes_new = r.who.member.is_empty();
        let id = if comes_new { r.new_member_id() } else { r.who.member.clone() };
        if let Some(instance) = &r.who.instance {
            match self.statics.get(instance).cloned() {
                // A static member is back, and its former self is fenced.
                Some(current) if comes_new => {
                    self.replace(&current, &id);
                    return Ok((id, false));
                }
                Some(current) if current != id => return Err(ErrorCode::FencedInstance),
                None if !comes_new => return Err(ErrorCode::UnknownMember),
                _ => {}
            }
        }
        if self.members.contains_key(&id) {
            return Ok((id, false));
        }
        if self.members.len() >= cx.config.members_max {
            return Err(ErrorCode::GroupFull);
        }
        self.statics.extend(r.who.instance.clone().map(|instance| (instance, id.clone())));
        self.members.insert(id.clone(), Member::new(&id, r.who.instance.clone()));
        Ok((id, true))
    }

    /// Takes over what the member says of itself. True: the target must be made anew.
    fn subscribe(&mut self, cx: &Cx<'_>, id: &str, r: &Join, subscription: &Subscription) -> bool {
        let Some(member) = self.members.get_mut(id) else { return false };
        let before = (std::mem::take(&mut member.topics), std::mem::take(&mut member.regex));
        member.topics.clone_from(&subscription.topics);
        member.topics.sort_unstable();
        member.topics.dedup();
        member.rack.clone_from(&subscription.rack);
        member.client_id.clone_from(&r.client_id);
        member.client_host.clone_from(&r.client_host);
        member.assignor = None;
        member.rebalance = r.rebalance_timeout.max(REBALANCE_MIN);
        member.deadline = cx.now + r.session_timeout;
        let protocol = |(name, metadata): &(String, bytes::Bytes)| ProtocolValue {
            name: name.clone(),
            metadata: metadata.clone(),
        };
        member.classic = Some(ClassicSideValue {
            session_ms: u64::try_from(r.session_timeout.as_millis()).unwrap_or(u64::MAX),
            protocols: r.protocols.iter().map(protocol).collect(),
        });
        self.dirty_members.insert(id.to_owned());
        before != (member.topics.clone(), member.regex.clone())
    }

    pub fn sync(&mut self, cx: &Cx<'_>, r: &SyncGroup) -> Result<Synced, ErrorCode> {
        let epoch = self.epoch;
        let member = self.classic_member(&r.who)?;
        member.check_epoch(r.generation)?;
        let protocol = member.classic.as_ref().and_then(|classic| classic.protocols.first()).cloned();
        let ProtocolValue { name: protocol, metadata } = protocol.unwrap_or_default();
        let differs = |told: &Option<String>, ours: &str| told.as_ref().is_some_and(|told| told != ours);
        if differs(&r.protocol_type, CONSUMERS) || differs(&r.protocol, &protocol) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        // Who is to give something back must hear of it first.
        if member.epoch < epoch && member.revoking.is_empty() {
            member.act_by.get_or_insert(cx.now + member.rebalance);
            return Err(ErrorCode::RebalanceInProgress);
        }
        member.act_by = None;
        member.deadline = cx.now + member.classic_session().unwrap_or_default();
        let version = metadata.first_chunk().map_or(0, |version| i16::from_be_bytes(*version));
        let assignment = write_member_assignment(version, &named(cx.topics, &member.assigned));
        Ok(Synced { protocol_type: CONSUMERS.to_owned(), protocol, assignment })
    }

    pub fn classic_heartbeat(&mut self, cx: &Cx<'_>, who: &Identity, generation: i32) -> Result<(), ErrorCode> {
        self.look_at_topics(cx);
        let member = self.classic_member(who)?;
        member.check_epoch(generation)?;
        member.deadline = cx.now + member.classic_session().unwrap_or_default();
        let has_step = self.has_step(&self.members[&who.member]);
        let member = self.classic_member(who)?;
        if has_step {
            member.act_by.get_or_insert(cx.now + member.rebalance);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Whether the member comes nearer to its target by joining again: there is a new one, it has something to give back, or
    /// all that it waits for is free.
    fn has_step(&self, member: &Member) -> bool {
        let awaited = without(&member.target, &member.assigned);
        let taken = |topic, partition: &i32| self.holders.get(topic).is_some_and(|held| held.contains_key(partition));
        let all_free = awaited.iter().all(|(topic, held)| !held.iter().any(|partition| taken(topic, partition)));
        let all_free = all_free && !awaited.is_empty();
        member.epoch < self.epoch || !member.revoking.is_empty() || all_free
    }

    /// Takes members out, each on its own merits.
    pub fn classic_leave(&mut self, cx: &Cx<'_>, members: &[Identity]) -> Vec<Result<(), ErrorCode>> {
        let outcomes: Vec<Result<(), ErrorCode>> = members.iter().map(|who| self.classic_leave_one(who)).collect();
        if outcomes.iter().any(Result::is_ok) {
            self.bump(cx);
        }
        outcomes
    }

    fn classic_leave_one(&mut self, who: &Identity) -> Result<(), ErrorCode> {
        // An operator may name a static member by its instance alone.
        let alone = who.instance.as_ref().filter(|_| who.member.is_empty());
        let member = match alone.map(|instance| self.statics.get(instance).ok_or(ErrorCode::UnknownMember)) {
            Some(member) => member?.clone(),
            None => who.member.clone(),
        };
        let who = Identity { member, instance: who.instance.clone() };
        // Admin clients also remove members of the consumer protocol with this request.
        self.member(&who)?;
        self.remove(&who.member);
        Ok(())
    }

    fn classic_member(&mut self, who: &Identity) -> Result<&mut Member, ErrorCode> {
        Some(self.member(who)?).filter(|member| member.classic.is_some()).ok_or(ErrorCode::UnknownMember)
    }

    /// Finds the member, or the reason why the client is not it.
    fn member(&mut self, who: &Identity) -> Result<&mut Member, ErrorCode> {
        match who.instance.as_ref().map(|instance| self.statics.get(instance)) {
            Some(None) => return Err(ErrorCode::UnknownMember),
            Some(Some(member)) if *member != who.member => return Err(ErrorCode::FencedInstance),
            _ => {}
        }
        self.members.get_mut(&who.member).ok_or(ErrorCode::UnknownMember)
    }
}

/// Partitions of topics that are there.
pub fn by_id(topics: &dyn Topics, partitions: &[(String, Vec<i32>)]) -> Assignment {
    let mut found = Assignment::new();
    for (name, partitions) in partitions.iter().filter(|(_, partitions)| !partitions.is_empty()) {
        if let Some((id, _)) = topics.topic(name) {
            found.entry(id).or_default().extend(partitions);
        }
    }
    found
}
