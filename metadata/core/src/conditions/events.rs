//! What has happened lately: conditions that began and ended, nodes that came and went. Each process remembers what it saw, in memory.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use esker_types::Time;
use esker_types::condition::EventInfo;

use crate::{BookieState, State};

/// Of one process, and of all together.
const EVENTS_MAX: usize = 500;
/// So all of them fit one answer.
const TEXT_MAX: usize = 1_000;
/// Nodes see the same thing within so many milliseconds of each other.
const SAME_MS: u64 = 5_000;

/// The newest last.
#[derive(Clone, Debug, Default)]
pub struct Events(VecDeque<(Time, &'static str, String)>);

impl Events {
    pub fn note(&mut self, at: Time, kind: &'static str, mut what: String) {
        if self.0.len() >= EVENTS_MAX {
            self.0.pop_front();
        }
        what.truncate(what.floor_char_boundary(TEXT_MAX));
        self.0.push_back((at, kind, what));
    }

    pub fn told(&self, now: Time, node: &str) -> Vec<EventInfo> {
        let told = self.0.iter().map(|(at, kind, what)| EventInfo {
            age_ms: u64::try_from(now.since(*at).as_millis()).unwrap_or(u64::MAX),
            kind: (*kind).to_owned(),
            what: what.clone(),
            node: node.to_owned(),
        });
        told.collect()
    }
}

/// Those of several nodes as one list, the newest first. What several saw is told by the first; what one saw twice happened twice.
pub fn merge_events(mut told: Vec<EventInfo>) -> Vec<EventInfo> {
    told.sort_by_key(|event| Reverse(event.age_ms));
    let mut last: BTreeMap<(String, String), (u64, Vec<String>)> = BTreeMap::new();
    told.retain(|event| {
        let (age_ms, seen_by) = last.entry((event.kind.clone(), event.what.clone())).or_default();
        let is_new = seen_by.is_empty() || seen_by.contains(&event.node) || *age_ms - event.age_ms > SAME_MS;
        if is_new {
            (*age_ms, *seen_by) = (event.age_ms, Vec::new());
        }
        seen_by.push(event.node.clone());
        is_new
    });
    told.into_iter().rev().take(EVENTS_MAX).collect()
}

/// What is to be said of each gateway and bookie at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster(BTreeMap<(&'static str, String), (&'static str, Option<u64>)>);

impl Roster {
    pub fn of(state: &State) -> Self {
        let gateways = state.gateways().map(|gateway| {
            let word = match (gateway.session, gateway.draining) {
                (None, _) => "is down",
                (Some(_), true) => "is draining",
                (Some(_), false) => "is up",
            };
            (("Gateway", gateway.name.clone()), (word, gateway.session.map(|session| session.0)))
        });
        let bookies = state.bookies().map(|bookie| {
            let word = match (bookie.session, bookie.state) {
                (_, BookieState::Lost) => "has lost its disk",
                (None, _) => "is down",
                (Some(_), BookieState::Draining) => "is draining",
                (Some(_), BookieState::ReadOnly) => "is read-only",
                (Some(_), BookieState::Live) => "is up",
            };
            (("Bookie", bookie.name.clone()), (word, bookie.session.map(|session| session.0)))
        });
        Self(gateways.chain(bookies).collect())
    }

    /// A node that was away between two looks has another session, and is up anew.
    pub fn since(&self, before: &Self) -> Vec<String> {
        let changed = self.0.iter().filter(|(node, now)| before.0.get(*node) != Some(*now));
        let gone = before.0.keys().filter(|node| !self.0.contains_key(*node)).map(|node| (node, "is forgotten"));
        let news = changed.map(|(node, (word, _))| (node, *word)).chain(gone);
        news.map(|((role, name), word)| format!("{role} {name} {word}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saw(node: &str, times: impl IntoIterator<Item = u64>) -> Vec<EventInfo> {
        let mut events = Events::default();
        times.into_iter().for_each(|ms| events.note(Time::from_millis(ms), "node", "b is down".to_owned()));
        events.told(Time::from_millis(100_000), node)
    }

    #[test]
    fn what_several_saw_is_told_once_and_what_happened_again_is_told_again() {
        let told = [saw("m-1", [1_000, 3_500]), saw("m-2", [1_400, 3_000]), saw("m-3", [60_000])].concat();
        let told: Vec<_> = merge_events(told).into_iter().map(|event| (event.age_ms, event.node)).collect();
        assert_eq!(told, [(40_000, "m-3"), (97_000, "m-2"), (99_000, "m-1")].map(|(age, node)| (age, node.to_owned())));
    }

    #[test]
    fn the_oldest_are_forgotten() {
        let told = saw("m-1", 1..=100_000);
        assert_eq!((told.len(), told[0].age_ms), (EVENTS_MAX, EVENTS_MAX as u64 - 1));
    }
}
