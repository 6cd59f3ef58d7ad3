//! A group goes over from one protocol to the other while it lives (KIP-848).
//!
//! ```text
//!            first member of the consumer protocol joins
//!   classic ─────────────────────────────────────────────► consumer, with members of both
//!           ◄─────────────────────────────────────────────
//!                      last one is gone
//! ```
//! Nobody is asked to do anything at that moment: everybody keeps its member id, its generation and what it reads. What is
//! stored of the group is put into the other form; the rebalance that follows is an ordinary one.

use std::collections::BTreeSet;

use esker_kafka::{Subscription, member_assignment, write_member_assignment};
use esker_types::{ErrorCode, TopicId};
use prost::Message;

use super::classic::{CONSUMERS, Classic, choose};
use super::consumer::{ASSIGNORS, Assignment, Consumer, Member, by_id, named, stored};
use super::group::{Group, Kind};
use super::out::Cx;
use super::record::{
    ClassicMemberValue, ClassicSideValue, ClassicValue, ConsumerValue, MemberValue, ProtocolValue, StoredPhase, WRITTEN,
};
use super::topics::Topics;
use super::{ConsumerHeartbeat, ConsumerHeartbeated, Refused};

impl Group {
    /// The first member of the consumer protocol joins. If it is refused, nothing has changed.
    pub(super) fn upgrade(&mut self, cx: &mut Cx<'_>, r: &ConsumerHeartbeat) -> Result<ConsumerHeartbeated, Refused> {
        let Kind::Classic(classic) = &mut self.kind else {
            return Err(Refused { code: ErrorCode::Internal, message: "the group is of this protocol".to_owned() });
        };
        let mut consumer = Consumer::new(&self.name, cx.wall);
        if !classic.is_empty() {
            let found = if cx.topics.protocols_mix() { to_consumer(classic.value(), cx.topics) } else { None };
            let Some((header, members)) = found else {
                let message = format!("group {:?} is used by members of the classic protocol", r.group);
                return Err(Refused { code: ErrorCode::UnknownGroup, message });
            };
            consumer.load(header);
            members.into_iter().for_each(|(id, member)| consumer.load_member(&id, member));
            consumer.start(cx.now, cx.config);
            consumer.rewrite();
        }
        let joined = consumer.heartbeat(cx, r)?;
        classic.dissolve(cx);
        self.forget_members(cx.out);
        self.kind = Kind::Consumer(consumer);
        Ok(joined)
    }

    /// If there are members, and all speak the classic protocol, they go on among themselves.
    pub(super) fn maybe_downgrade(&mut self, cx: &mut Cx<'_>) {
        let Kind::Consumer(consumer) = &self.kind else { return };
        let Some(value) = to_classic(consumer, cx.wall, cx.topics) else { return };
        // A classic group is one record. One that is larger than that may stay what it is: nobody misses anything.
        if value.encoded_len() > cx.config.group_bytes_max {
            return;
        }
        let mut classic = Classic::load(&self.name, value);
        classic.start(cx.now, cx.config);
        classic.begin_anew(cx);
        self.forget_members(cx.out);
        self.kind = Kind::Classic(classic);
    }
}

/// None: its members do not say what they read, or have, in a form that we know.
fn to_consumer(classic: ClassicValue, topics: &dyn Topics) -> Option<(ConsumerValue, Vec<(String, MemberValue)>)> {
    let ClassicValue { generation, protocol, members, since_ms, .. } = classic;
    if classic.protocol_type != CONSUMERS {
        return None;
    }
    let header = ConsumerValue {
        version: WRITTEN,
        epoch: generation,
        target_epoch: generation,
        since_ms,
        topics_hash: 0,
        assignor: ASSIGNORS[0].to_owned(),
        session_ms: None,
    };
    let mut taken = BTreeSet::new();
    let member = |member: ClassicMemberValue| {
        let chosen = member.protocols.iter().find(|known| known.name == protocol).or(member.protocols.first())?;
        let mut subscription = Subscription::decode(chosen.metadata.clone()).ok()?;
        subscription.topics.sort_unstable();
        subscription.topics.dedup();
        let assigned = by_id(topics, &member_assignment(member.assignment).ok()?);
        let assigned = stored(&only_once(assigned, &mut taken));
        let value = MemberValue {
            version: WRITTEN,
            instance: member.instance,
            rack: subscription.rack,
            client_id: member.client_id,
            client_host: member.client_host,
            topics: subscription.topics,
            regex: String::new(),
            assignor: None,
            rebalance_ms: member.rebalance_ms,
            epoch: generation,
            previous_epoch: generation,
            target: assigned.clone(),
            assigned,
            revoking: Vec::new(),
            assignment_epochs: Vec::new(),
            classic: Some(ClassicSideValue { session_ms: member.session_ms, protocols: member.protocols }),
        };
        Some((member.member, value))
    };
    Some((header, members.into_iter().map(member).collect::<Option<_>>()?))
}

/// A leader may have given a partition to two members: here it has one holder.
fn only_once(mut assigned: Assignment, taken: &mut BTreeSet<(TopicId, i32)>) -> Assignment {
    assigned.retain(|topic, partitions| {
        partitions.retain(|partition| taken.insert((*topic, *partition)));
        !partitions.is_empty()
    });
    assigned
}

/// None: there is no member, or one that speaks the consumer protocol.
fn to_classic(consumer: &Consumer, wall: i64, topics: &dyn Topics) -> Option<ClassicValue> {
    if consumer.members.is_empty() || consumer.members.values().any(|member| member.classic.is_none()) {
        return None;
    }
    let member = |member: &Member| {
        let ClassicSideValue { session_ms, protocols } = member.classic.clone()?;
        let version =
            protocols.first().and_then(|first| first.metadata.first_chunk()).map_or(0, |v| i16::from_be_bytes(*v));
        // What it may be reading still, for the case that the group changes back before it has joined again.
        let held = member.held();
        Some(ClassicMemberValue {
            member: member.id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            session_ms,
            rebalance_ms: u64::try_from(member.rebalance.as_millis()).unwrap_or(u64::MAX),
            protocols,
            assignment: write_member_assignment(version, &named(topics, &held)),
        })
    };
    let members: Vec<ClassicMemberValue> = consumer.members.values().map(member).collect::<Option<_>>()?;
    let lists: Vec<Vec<(String, bytes::Bytes)>> = members.iter().map(|member| pairs(&member.protocols)).collect();
    Some(ClassicValue {
        version: WRITTEN,
        // Most have it, and hear in their own time that there is a rebalance.
        generation: consumer.members.values().map(|member| member.epoch).max().unwrap_or_default().max(0),
        protocol_type: CONSUMERS.to_owned(),
        protocol: choose(lists.iter().map(Vec::as_slice))?,
        leader: String::new(),
        phase: StoredPhase::Stable as i32,
        members,
        since_ms: wall,
    })
}

fn pairs(protocols: &[ProtocolValue]) -> Vec<(String, bytes::Bytes)> {
    protocols.iter().map(|protocol| (protocol.name.clone(), protocol.metadata.clone())).collect()
}
