//! The leader's part in zone placement.

use std::sync::Arc;

use esker_types::{BookieId, Zones};

use super::desk::Desk;
use crate::partition::Event;

fn zones(names: [&str; 4]) -> Event {
    Event::Zones(Arc::new(Zones::new((1..).zip(names).map(|(id, zone)| (BookieId(id), zone, true)))))
}

#[test]
fn a_misplaced_segment_is_rolled_even_to_fewer_members() {
    let mut desk = Desk::new().opened(1);
    assert_eq!(desk.event(zones(["a", "a", "b", "b"])), [""; 0], "two zones have no limit");
    assert_eq!(desk.event(zones(["a", "b", "c", "a"])), [""; 0], "bookies 1, 2 and 3 are in three zones");
    assert_eq!(desk.event(zones(["a", "a", "b", "c"])), ["pick 3 without []"]);
    assert_eq!(desk.proposed(&[1, 3]), ["roll"]);
}

#[test]
fn a_misplaced_segment_is_closed_even_without_records_or_a_successor() {
    let mut desk = Desk::new();
    desk.append();
    desk.members(&[1, 2, 3]);
    desk.applied();
    desk.news();
    assert_eq!(desk.event(zones(["a", "a", "b", "c"])), ["pick 3 without []"]);
    assert_eq!(desk.proposed(&[]), [""; 0], "entries in flight may settle first");
    assert_eq!(desk.tick(100), ["roll"]);
}

#[test]
fn a_segment_as_wide_as_the_zones_allow_is_not_degraded() {
    let mut desk = Desk::with(|_| {}, |settings| settings.quorum.write = 4);
    desk.event(zones(["a", "b", "c", "a"]));
    let mut desk = desk.opened(1);
    desk.ok(3, 1, 2);
    assert_eq!(desk.tick(8_000), [""; 0]);
}

#[test]
fn an_idle_segment_is_rolled_after_a_member_has_restarted() {
    let restart = |names: [&str; 4], bookie| {
        let zones = Zones::new((1..).zip(names).map(|(id, zone)| (BookieId(id), zone, true)));
        let mut desk = Desk::new().opened(1);
        desk.ok(3, 1, 2);
        let mut effects = desk.event(Event::Zones(Arc::new(zones.with_starts([(BookieId(bookie), 1)]))));
        if effects.is_empty() {
            effects = desk.tick(8_000);
        }
        effects
    };
    assert_eq!(restart(["a", "b", "c", "a"], 2), ["pick 3 without []"]);
    assert_eq!(restart(["a", "b", "c", "a"], 4), [""; 0], "bookie 4 is not a member");
    assert_eq!(restart(["a", "b", "b", "a"], 2), [""; 0], "two zones have no guarantee");
}
