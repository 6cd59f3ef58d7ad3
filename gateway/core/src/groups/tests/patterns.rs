//! Regex subscriptions under ACLs.

use std::time::Duration;

use super::world::{World, beat, member};
use crate::groups::{ConsumerHeartbeat, Request, Response, Subscriber};

/// Joins, or joins again, as the principal of the same name. Returns the member's epoch.
fn subscribe(world: &mut World, name: &str) -> i32 {
    let subscriber = Subscriber::Principal { name: name.to_owned(), host: [10, 0, 0, 1].into() };
    let regex = Some(".*".to_owned());
    let request = ConsumerHeartbeat { subscriber, topics: None, regex, ..beat("g", member(name), 0) };
    match world.ask(Request::ConsumerHeartbeat(request)) {
        Response::ConsumerHeartbeat(Ok(answer)) => answer.epoch,
        other => panic!("{other:?}"),
    }
}

/// The topics of each member's target assignment.
fn targets(world: &mut World) -> Vec<String> {
    let Response::ConsumerDescribe(Ok(group)) = world.ask(Request::ConsumerDescribe { group: "g".to_owned() }) else {
        panic!("the group exists")
    };
    let members = group.members.into_iter().map(|member| {
        let topics: Vec<String> = member.target.into_iter().map(|(_, name, _)| name).collect();
        format!("{}: {}", member.who.member, topics.join(" "))
    });
    members.collect()
}

fn change(world: &mut World, edit: impl FnOnce(&mut World)) {
    edit(world);
    world.topics.revision += 1;
    world.pass(Duration::from_secs(3));
}

#[test]
fn a_pattern_follows_the_acls_of_its_member() {
    let mut world = World::eager();
    world.topics.denied = vec![("ann", "u")];
    let epoch = subscribe(&mut world, "ann");
    assert_eq!(targets(&mut world), ["ann: t"]);

    change(&mut world, |world| {
        world.topics.counts.insert("v".to_owned(), 1);
        world.topics.denied.push(("ann", "v"));
    });
    assert_eq!(subscribe(&mut world, "ann"), epoch, "a hidden topic causes no rebalance");

    change(&mut world, |world| world.topics.denied = vec![("ann", "t")]);
    subscribe(&mut world, "ann");
    assert_eq!(targets(&mut world), ["ann: u v"]);
}

#[test]
fn a_member_loses_a_topic_that_another_member_keeps() {
    let mut world = World::eager();
    world.topics.delete("u");
    subscribe(&mut world, "ann");
    subscribe(&mut world, "bob");
    assert_eq!(targets(&mut world), ["ann: t", "bob: t"]);
    change(&mut world, |world| world.topics.denied = vec![("bob", "t")]);
    subscribe(&mut world, "ann");
    assert_eq!(targets(&mut world), ["ann: t", "bob: "]);
}

#[test]
fn a_new_coordinator_assigns_no_new_topic_before_the_first_heartbeat() {
    let mut world = World::eager();
    world.topics.denied = vec![("ann", "u"), ("bob", "u")];
    subscribe(&mut world, "ann");
    world.crash(0);
    subscribe(&mut world, "bob");
    assert_eq!(targets(&mut world), ["ann: t", "bob: t"]);

    world.crash(0);
    change(&mut world, |world| world.topics.denied = vec![("bob", "u")]);
    subscribe(&mut world, "bob");
    assert_eq!(targets(&mut world), ["ann: t", "bob: t"]);
    subscribe(&mut world, "ann");
    assert_eq!(targets(&mut world), ["ann: t u", "bob: t"]);
}
