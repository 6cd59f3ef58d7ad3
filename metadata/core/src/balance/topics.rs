//! Chooses which partitions a new gateway receives, so that it gets its share of each topic and not only idle partitions.

use std::collections::{BTreeMap, BTreeSet};

use esker_types::{GatewayId, PartitionId, TopicId};

use crate::plan::{Move, Targets};
use crate::records::PartitionRecord;
use crate::state::State;

/// The partitions of one topic, by leader. Those without an open segment come last: they are the cheapest to move.
type Leaders<'a> = BTreeMap<GatewayId, Vec<&'a PartitionRecord>>;

/// Replaces the partitions of the moves to new gateways. The number of moves between any two gateways stays the same.
pub fn spread_topics(state: &State, targets: &Targets, moves: &mut [Move], is_new: impl Fn(GatewayId) -> bool) {
    let is_replaced = |step: &Move| targets.contains_key(&step.from) && is_new(step.to);
    if !moves.iter().any(is_replaced) {
        return;
    }
    let kept: BTreeSet<PartitionId> =
        moves.iter().filter(|step| !is_replaced(step)).map(|step| step.partition).collect();
    let mut topics = topics(state, &kept);
    let mut routes: BTreeMap<(GatewayId, GatewayId), Vec<&mut Move>> = BTreeMap::new();
    for step in moves.iter_mut().filter(|step| is_replaced(step)) {
        routes.entry((step.from, step.to)).or_default().push(step);
    }
    for ((from, to), mut steps) in routes {
        steps.reverse();
        for leaders in &mut topics {
            let surplus = surplus(leaders, from, to, targets.len());
            transfer(leaders, (from, to), surplus, &mut steps);
        }
        // What evens no topic is taken from the idle and large ones first.
        for leaders in topics.iter_mut().rev() {
            transfer(leaders, (from, to), 1, &mut steps);
        }
        for leaders in topics.iter_mut().rev() {
            transfer(leaders, (from, to), usize::MAX, &mut steps);
        }
    }
}

/// Topics that are being written come first, and among them the small ones, which one misplaced partition skews most.
fn topics<'a>(state: &'a State, except: &BTreeSet<PartitionId>) -> Vec<Leaders<'a>> {
    let mut by_id: BTreeMap<TopicId, Leaders<'a>> = BTreeMap::new();
    for partition in state.placed_partitions().filter(|partition| !except.contains(&partition.id)) {
        if let Some(owner) = partition.owner.as_ref().filter(|owner| state.session(owner.session).is_some()) {
            by_id.entry(partition.topic).or_default().entry(owner.gateway).or_default().push(partition);
        }
    }
    let mut topics: Vec<Leaders<'a>> = by_id.into_values().collect();
    topics.iter_mut().flat_map(BTreeMap::values_mut).for_each(|led| led.sort_by_key(|p| (p.open.is_none(), p.id)));
    topics.sort_by_cached_key(|leaders| {
        let partitions = || leaders.values().flatten();
        (partitions().all(|partition| partition.open.is_none()), partitions().count())
    });
    topics
}

/// How many partitions of a topic `from` can give to `to` without either passing its fair share.
fn surplus(leaders: &Leaders<'_>, from: GatewayId, to: GatewayId, gateways: usize) -> usize {
    let count = |gateway| leaders.get(&gateway).map_or(0, Vec::len);
    let (total, giver, taker) = (leaders.values().map(Vec::len).sum::<usize>(), count(from), count(to));
    let within_shares = giver.saturating_sub(total / gateways).min(total.div_ceil(gateways).saturating_sub(taker));
    within_shares.min(giver.saturating_sub(taker) / 2)
}

/// Assigns up to `most` of the topic's partitions to the remaining `steps`.
fn transfer(leaders: &mut Leaders<'_>, (from, to): (GatewayId, GatewayId), most: usize, steps: &mut Vec<&mut Move>) {
    for _ in 0..most.min(steps.len()) {
        let Some(partition) = leaders.get_mut(&from).and_then(Vec::pop) else { return };
        leaders.entry(to).or_default().push(partition);
        if let Some(step) = steps.pop() {
            step.partition = partition.id;
        }
    }
}
