//! Counters of many, by whose they are, and how fast they move. The totals are looked at every few seconds; a pace is what has passed
//! since the look before the last one.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use esker_types::usage::Flow;
use tokio::time::Instant;

use super::counters::{Amount, Counters, Totals};

/// Who has gone is remembered for so many looks: longer than metrics are left alone.
const REMEMBERED: u32 = 120;

pub struct Ledger<K> {
    entries: HashMap<K, Entry>,
    /// The last look, and the one before it.
    looks: [Instant; 2],
    /// With more entries than this who has gone is forgotten at once, and who is new shares `others`.
    most: usize,
    others: K,
}

struct Entry {
    counters: Arc<Counters>,
    /// As told in [`Ledger::news`].
    told: Totals,
    /// At the two looks, in and out.
    seen: [[Amount; 2]; 2],
    /// Looks since somebody was there.
    alone: u32,
}

impl<K: Clone + Eq + Hash> Ledger<K> {
    pub fn new(now: Instant, most: usize, others: K) -> Self {
        Self { entries: HashMap::new(), looks: [now; 2], most, others }
    }

    /// The counters of `whose`, for as long as it is there.
    pub fn counters(&mut self, whose: K) -> Arc<Counters> {
        let is_full = self.entries.len() >= self.most && !self.entries.contains_key(&whose);
        let whose = if is_full { self.others.clone() } else { whose };
        let entry = || Entry { counters: Arc::default(), told: Totals::default(), seen: Default::default(), alone: 0 };
        self.entries.entry(whose).or_insert_with(entry).counters.clone()
    }

    /// What has passed since this was asked last, of all for whom something did.
    pub fn news(&mut self) -> Vec<(K, Totals)> {
        let entries = self.entries.iter_mut().filter_map(|(whose, entry)| {
            let now = entry.counters.totals();
            let passed = now - std::mem::replace(&mut entry.told, now);
            (passed != Totals::default()).then(|| (whose.clone(), passed))
        });
        entries.collect()
    }

    /// To be called every few seconds, after [`Ledger::news`]: what was not told of somebody stays until it is.
    /// True if anybody was forgotten.
    pub fn look(&mut self, now: Instant) -> bool {
        let before = self.entries.len();
        let is_full = before >= self.most;
        self.entries.retain(|_, entry| {
            let is_there = Arc::strong_count(&entry.counters) > 1;
            entry.alone = if is_there { 0 } else { entry.alone + 1 };
            let totals = entry.counters.totals();
            entry.seen = [totals.both_ways(), entry.seen[0]];
            is_there || totals != entry.told || (entry.alone < REMEMBERED && !is_full)
        });
        self.looks = [now, self.looks[0]];
        self.entries.len() < before
    }

    /// How much passes a second, of all for whom something did lately.
    pub fn flows(&self, now: Instant) -> Vec<(K, Flow)> {
        let over = (now - self.looks[1]).max(Duration::from_millis(1)).as_secs_f64();
        let entries = self.entries.iter().filter_map(|(whose, entry)| {
            let [taken, given] = entry.counters.totals().both_ways();
            let [taken, given] = [taken - entry.seen[1][0], given - entry.seen[1][1]];
            // A little is not nothing.
            let pace = |passed: u64| (passed as f64 / over).ceil() as u64;
            let flow = Flow {
                bytes_in: pace(taken.bytes),
                records_in: pace(taken.records),
                bytes_out: pace(given.bytes),
                records_out: pace(given.records),
            };
            (!flow.is_none()).then(|| (whose.clone(), flow))
        });
        entries.collect()
    }

    pub fn all(&self) -> impl Iterator<Item = &K> {
        self.entries.keys()
    }
}

#[cfg(test)]
mod tests {
    use super::super::counters::Door;
    use super::*;

    fn ledger(most: usize) -> (Ledger<&'static str>, impl Fn(u64) -> Instant) {
        let began = Instant::now();
        (Ledger::new(began, most, "others"), move |second| began + Duration::from_secs(second))
    }

    #[test]
    fn a_pace_is_that_of_the_last_looks() {
        let (mut ledger, at) = ledger(10);
        let counters = ledger.counters("a");
        counters.taken(Door::Quic, Amount::new(1_000, 10));
        counters.taken(Door::Kafka, Amount::new(1_000, 10));
        let flow = |bytes_in, records_in| Flow { bytes_in, records_in, ..Flow::default() };
        assert_eq!(ledger.flows(at(4)), [("a", flow(500, 5))], "since the start");
        ledger.look(at(5));
        assert_eq!(ledger.flows(at(8)), [("a", flow(250, 3))]);
        ledger.look(at(10));
        assert!(ledger.flows(at(12)).is_empty(), "over");
        counters.given(Door::Kafka, Amount::new(70, 7));
        let out = Flow { bytes_out: 10, records_out: 1, ..Flow::default() };
        assert_eq!(ledger.flows(at(12)), [("a", out)]);
    }

    #[test]
    fn nothing_is_told_twice_or_lost_when_somebody_is_forgotten() {
        let (mut ledger, at) = ledger(10);
        let counters = ledger.counters("a");
        counters.given(Door::Quic, Amount::new(5, 1));
        let told = |ledger: &mut Ledger<_>| ledger.news().iter().map(|(_, t)| t.given[0].bytes).sum::<u64>();
        assert_eq!((told(&mut ledger), told(&mut ledger)), (5, 0));
        counters.given(Door::Quic, Amount::new(6, 1));
        drop(counters);
        for second in 0..300 {
            ledger.look(at(second));
        }
        assert_eq!(told(&mut ledger), 6, "kept until it was told");
        ledger.look(at(300));
        assert_eq!(ledger.all().count(), 0);
    }

    #[test]
    fn who_comes_and_goes_takes_no_more_than_there_is() {
        let (mut ledger, at) = ledger(2);
        let held = ledger.counters("a");
        drop(ledger.counters("b"));
        assert!(Arc::ptr_eq(&ledger.counters("a"), &held));
        ledger.counters("c").taken(Door::Quic, Amount::new(9, 1));
        assert!(ledger.all().all(|whose| *whose != "c"));
        assert_eq!(ledger.news()[0].0, "others", "counted together with the rest");
        ledger.look(at(1));
        assert_eq!(ledger.all().collect::<Vec<_>>(), [&"a"]);
    }
}
