//! A gateway that joins gets its share of each topic.

use std::collections::BTreeMap;

use esker_metadata_core::balance::Balancer;
use esker_metadata_core::plan::expire_and_assign;
use esker_metadata_core::*;
use esker_types::*;

use crate::world::*;

/// The partitions that each gateway leads, of topic 1 or of all topics, in ascending order.
fn counts(world: &World, gateways: u64, only_first_topic: bool) -> Vec<usize> {
    let mut counts: BTreeMap<u64, usize> = (1..=gateways).map(|id| (id, 0)).collect();
    for partition in world.state.partitions().filter(|partition| !only_first_topic || partition.topic == topic_id(1)) {
        *counts.entry(partition.owner.as_ref().unwrap().gateway.0).or_default() += 1;
    }
    let mut counts: Vec<usize> = counts.into_values().collect();
    counts.sort_unstable();
    counts
}

#[test]
fn idle_partitions_do_not_keep_a_topic_off_a_new_gateway() {
    for (gateways, partitions, expected) in [(2, 4, vec![2, 2]), (3, 12, vec![4, 4, 4]), (3, 4, vec![1, 1, 2])] {
        let mut world = World::new(3, gateways - 1, partitions);
        world.ok(topic(2, "idle-a", 50));
        world.ok(topic(3, "idle-b", 50));
        for command in expire_and_assign(&world.state, &[]) {
            world.ok(command);
        }
        let (mut balancer, now) = (Balancer::default(), Time::from_millis(1));
        balancer.look(now, &world.state);
        world.ok(gateway(gateways, gateways));
        balancer.look(now, &world.state);
        // Like the controller: a few moves at a time, from a fresh plan.
        for _ in 0..20 {
            for (step, _) in balancer.decide(now, &world.state, 8).moves.into_iter().take(8) {
                let record = world.state.partition(step.partition).unwrap().clone();
                assert_eq!(record.owner.as_ref().unwrap().gateway, step.from);
                let (partition, epoch, to_session) = (record.id, record.epoch, step.to_session);
                world.ok(Handover { partition, epoch, close: None, to_session, next: None });
            }
        }
        assert_eq!(balancer.decide(now, &world.state, 8).moves, vec![]);
        assert_eq!(counts(&world, gateways, true), expected);
        let all = counts(&world, gateways, false);
        assert!(all[all.len() - 1] - all[0] <= 1, "{all:?}");
    }
}
