//! What the controller should do next. Pure: the same state gives the same plan, whoever leads.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use esker_types::{GatewayId, PartitionId, SessionId};

use crate::command::{Assign, Command, ExpireSession, ForgetNode};
use crate::feature;
use crate::records::{GatewayRecord, NodeRef, PartitionRecord};
use crate::state::State;

/// A partition that should be handed over. The controller asks the owner, who proposes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Move {
    pub partition: PartitionId,
    pub from: GatewayId,
    pub to: GatewayId,
    pub to_session: SessionId,
}

/// A gateway that was stopped in order is kept for so long: machines come and go, and a name that is back soon keeps its number.
const FORGET_AFTER_MS: i64 = 86_400_000;

/// Gateways that may be given partitions.
pub(crate) type Targets = BTreeMap<GatewayId, SessionId>;

/// [`expire_and_assign_by`] where all partitions are alike.
pub fn expire_and_assign(state: &State, dead: &[SessionId]) -> Vec<Command> {
    expire_and_assign_by(state, dead, |_| 1)
}

/// Ends the `dead` sessions and gives every partition without a living owner to one: the gateway with the least
/// first; partitions with an open segment first, since somebody writes them, and of those the heaviest. Without a gateway to give to,
/// sessions still end. The list may be longer than one raft entry holds: propose it in pieces, in this order.
pub fn expire_and_assign_by(state: &State, dead: &[SessionId], weight: impl Fn(PartitionId) -> u64) -> Vec<Command> {
    let (mut followers, mut orphans): (Vec<_>, Vec<_>) =
        state.leaderless(dead).partition(|p| state.data_partition(p).is_some());
    let dead: BTreeSet<SessionId> = dead.iter().copied().filter(|id| state.session(*id).is_some()).collect();
    let mut commands: Vec<Command> = dead.iter().map(|session| ExpireSession { session: *session }.into()).collect();
    let targets = targets(state, &dead);
    let lives = |p: &PartitionRecord| {
        let session = p.owner.as_ref().map(|owner| owner.session);
        session.is_some_and(|id| state.session(id).is_some() && !dead.contains(&id))
    };
    let mut weights: BTreeMap<GatewayId, u64> = targets.keys().map(|id| (*id, 0)).collect();
    for partition in state.placed_partitions().take_while(|_| !orphans.is_empty()).filter(|p| lives(p)) {
        if let Some(sum) = partition.owner.as_ref().and_then(|owner| weights.get_mut(&owner.gateway)) {
            *sum = sum.saturating_add(weight(partition.id));
        }
    }
    // A state partition goes to the leader of its data partition. If that has none either, its assignment moves both.
    followers.sort_by_cached_key(|follower| state.data_partition(follower).map(|data| (data.topic, data.index)));
    for follower in followers {
        let leader = state.data_partition(follower).and_then(|data| data.owner.as_ref());
        if let Some(leader) = leader.filter(|leader| targets.get(&leader.gateway) == Some(&leader.session)) {
            let session = leader.session;
            commands.push(Assign { partition: follower.id, expect_epoch: follower.epoch, session }.into());
        }
    }
    orphans.sort_by_cached_key(|partition| (partition.open.is_none(), Reverse(weight(partition.id)), partition.id));
    let mut least: BinaryHeap<Reverse<(u64, GatewayId)>> =
        weights.into_iter().map(|(id, sum)| Reverse((sum, id))).collect();
    for partition in orphans {
        let Some(Reverse((sum, gateway))) = least.pop() else { break };
        let session = targets[&gateway];
        commands.push(Assign { partition: partition.id, expect_epoch: partition.epoch, session }.into());
        least.push(Reverse((sum.saturating_add(weight(partition.id)), gateway)));
    }
    commands
}

/// Moves that empty the draining gateways and level the others to within one partition, as few as possible. Partitions
/// without an open segment go first: their move is one command. Partitions without a living owner are left alone.
pub fn rebalance(state: &State) -> Vec<Move> {
    let targets = targets(state, &BTreeSet::new());
    let mut owned: BTreeMap<GatewayId, Vec<&PartitionRecord>> = targets.keys().map(|id| (*id, Vec::new())).collect();
    for partition in state.placed_partitions() {
        if let Some(owner) = partition.owner.as_ref().filter(|owner| state.session(owner.session).is_some()) {
            owned.entry(owner.gateway).or_default().push(partition);
        }
    }
    if targets.is_empty() {
        return Vec::new();
    }
    let total: usize = owned.values().map(Vec::len).sum();
    let (base, extra) = (total / targets.len(), total % targets.len());
    // Whoever has most keeps the odd ones: that is what makes the moves few.
    let mut ranked: Vec<GatewayId> = targets.keys().copied().collect();
    ranked.sort_by_key(|id| (Reverse(owned[id].len()), *id));
    let quota: BTreeMap<GatewayId, usize> =
        ranked.iter().enumerate().map(|(rank, id)| (*id, base + usize::from(rank < extra))).collect();

    let mut leaving: Vec<(&PartitionRecord, GatewayId)> = Vec::new();
    for (gateway, partitions) in &mut owned {
        let keep = quota.get(gateway).copied().unwrap_or(0);
        partitions.sort_by_key(|p| (p.open.is_none(), p.id));
        let surplus = partitions.len().saturating_sub(keep);
        leaving.extend(partitions.drain(partitions.len() - surplus..).map(|p| (p, *gateway)));
    }
    // Away from draining gateways first, their processes wait for it; among equals the cheap ones.
    leaving.sort_by_key(|(p, from)| (targets.contains_key(from), p.open.is_some(), p.id));
    let mut room: BinaryHeap<(usize, Reverse<GatewayId>)> = quota
        .iter()
        .map(|(id, quota)| (quota.saturating_sub(owned[id].len()), Reverse(*id)))
        .filter(|(room, _)| *room > 0)
        .collect();
    let mut moves = Vec::new();
    for (partition, from) in leaving {
        let Some((left, Reverse(to))) = room.pop() else { break };
        moves.push(Move { partition: partition.id, from, to, to_session: targets[&to] });
        if left > 1 {
            room.push((left - 1, Reverse(to)));
        }
    }
    moves
}

/// Gateways that were stopped in order more than a day ago, while others went on. One that has settings of its own stays: it is
/// expected back under its number.
pub fn forget(state: &State) -> Vec<Command> {
    let noted = state.supports(feature::FORGET_NODES);
    let others_live = state.gateways().any(|gateway| gateway.session.is_some());
    let since = state.wall().0.saturating_sub(FORGET_AFTER_MS);
    let stopped = |g: &&Arc<GatewayRecord>| g.draining && g.session.is_none() && (1..=since).contains(&g.silent.0);
    let gateways = state.gateways().filter(|_| noted && others_live).filter(stopped);
    let gone = gateways.filter(|gateway| state.broker(gateway.id).is_none());
    gone.map(|gateway| ForgetNode { node: NodeRef::Gateway(gateway.id) }.into()).collect()
}

/// Live gateways that take partitions, `dead` sessions left out.
pub(crate) fn targets(state: &State, dead: &BTreeSet<SessionId>) -> Targets {
    if state.bucket_ahead().is_some() {
        return Targets::new();
    }
    let live = |session: &SessionId| {
        !dead.contains(session)
            && state.session(*session).is_some_and(|record| matches!(record.node, NodeRef::Gateway(_)))
    };
    let gateways = state.gateways().filter(|gateway| !gateway.draining);
    gateways.filter_map(|gateway| Some((gateway.id, gateway.session.filter(live)?))).collect()
}
