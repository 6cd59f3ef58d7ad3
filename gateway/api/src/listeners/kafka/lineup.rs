//! Which batches of idempotent producers have come over one connection and are not stored yet, in their order.
//!
//! The oldest may begin with any number where nobody knows its producer: where a topic was made anew under its name, clients go
//! on counting, and brokers of Kafka's let them. Those let everybody: then a batch that is refused for a moment comes again
//! behind its successor, and that is out of order for good. So who is not the oldest must wait for its turn.
//!
//! A rejected batch may never return on this connection, because the client stored it at another gateway. Clients retry their oldest
//! batch first, so a batch that keeps returning without its predecessors becomes the oldest.

use std::collections::{HashMap, VecDeque};

use esker_wire::batch::{BatchHeader, NO_PRODUCER};
use parking_lot::Mutex;

/// Producers and partitions of one connection; beyond it none is taken for the oldest.
const LINES_MAX: usize = 10_000;
/// Batches of one producer in one partition. Clients have five under way at most; older ones they gave up.
const BATCHES_MAX: usize = 16;
/// One retry proves nothing: a client may requeue its rejected batches in any order.
const RETRIES_ALONE: u8 = 2;

#[derive(Debug, Default)]
pub struct Lineup {
    lines: Mutex<HashMap<Line, VecDeque<Waiting>>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Line {
    topic: String,
    partition: i32,
    producer: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Number {
    epoch: i16,
    sequence: i32,
}

#[derive(Debug)]
struct Waiting {
    number: Number,
    /// Since any earlier batch last arrived.
    retries: u8,
    /// The client was told to look for the partition elsewhere.
    redirected: bool,
}

/// A batch among those of its producer.
#[derive(Debug)]
pub struct Queued {
    line: Line,
    number: Number,
    pub oldest: bool,
    /// The oldest was redirected, so a retry of this one may take its place.
    pub waits: bool,
}

impl Lineup {
    /// A batch has come, perhaps not for the first time. None: it is not idempotent, or none at all.
    pub fn enter(&self, topic: &str, partition: i32, batch: &[u8]) -> Option<Queued> {
        let header = BatchHeader::parse(batch).ok().filter(|header| header.producer_id != NO_PRODUCER)?;
        let line = Line { topic: topic.to_owned(), partition, producer: header.producer_id };
        let number = Number { epoch: header.producer_epoch, sequence: header.base_sequence };
        let mut lines = self.lines.lock();
        if lines.len() >= LINES_MAX && !lines.contains_key(&line) {
            return Some(Queued { line, number, oldest: false, waits: false });
        }
        let waiting = lines.entry(line.clone()).or_default();
        // With a new epoch all that was under way comes again under new numbers.
        waiting.retain(|other| other.number.epoch == number.epoch);
        match waiting.iter().position(|other| other.number == number) {
            Some(at) => {
                waiting.range_mut(at + 1..).for_each(|later| later.retries = 0);
                waiting[at].retries = waiting[at].retries.saturating_add(1);
                waiting[at].redirected = false;
                if waiting[at].retries >= RETRIES_ALONE && waiting[0].redirected {
                    waiting.drain(..at);
                }
            }
            None => {
                waiting.truncate(BATCHES_MAX - 1);
                waiting.push_back(Waiting { number, retries: 0, redirected: false });
            }
        }
        let oldest = waiting.front().is_some_and(|first| first.number == number);
        let waits = waiting.front().is_some_and(|first| first.redirected);
        Some(Queued { line, number, oldest, waits })
    }

    /// The batch was rejected because its partition is not here.
    pub fn redirected(&self, batch: &Queued) {
        let mut lines = self.lines.lock();
        let waiting = lines.get_mut(&batch.line).into_iter().flatten();
        waiting.filter(|other| other.number == batch.number).for_each(|other| other.redirected = true);
    }

    /// The batch is stored. What was before it will not come any more.
    pub fn stored(&self, batch: &Queued) {
        let mut lines = self.lines.lock();
        let Some(waiting) = lines.get_mut(&batch.line) else { return };
        if let Some(at) = waiting.iter().position(|other| other.number == batch.number) {
            waiting.drain(..=at);
        }
        if waiting.is_empty() {
            lines.remove(&batch.line);
        }
    }
}

#[cfg(test)]
mod tests {
    use esker_wire::batch::{BatchBuilder, Compression, ProducerStamp};

    use super::*;

    fn enter(lineup: &Lineup, topic: &str, id: i64, epoch: i16, base_sequence: i32) -> Queued {
        let mut builder = BatchBuilder::new(Compression::None, 64);
        builder.push(1, None, Some(b"value"), &[]);
        let batch = builder.build(Some(ProducerStamp { id, epoch, base_sequence }));
        lineup.enter(topic, 0, batch.bytes()).expect("it is idempotent")
    }

    #[test]
    fn the_oldest_is_the_first_that_is_not_stored() {
        let lineup = Lineup::default();
        let [a, b] = [70, 71].map(|number| enter(&lineup, "t", 1, 0, number));
        assert_eq!((a.oldest, b.oldest), (true, false));
        assert!(enter(&lineup, "t", 2, 0, 5).oldest && enter(&lineup, "u", 1, 0, 5).oldest, "each has its own");
        // Both were refused and come again.
        assert_eq!([71, 70].map(|number| enter(&lineup, "t", 1, 0, number).oldest), [false, true]);
        lineup.stored(&a);
        assert!(enter(&lineup, "t", 1, 0, 71).oldest);
        assert!(enter(&lineup, "t", 1, 1, 0).oldest, "a new epoch begins anew");
        lineup.stored(&b);
        assert!(!enter(&lineup, "t", 1, 1, 1).oldest, "what is over changes nothing");
    }

    #[test]
    fn a_batch_that_was_stored_elsewhere_does_not_hold_up_its_successors() {
        let lineup = Lineup::default();
        let oldest = |number| enter(&lineup, "t", 1, 0, number).oldest;
        // While 50 keeps returning, the others wait.
        for _ in 0..4 {
            lineup.redirected(&enter(&lineup, "t", 1, 0, 50));
            assert_eq!([100, 105].map(oldest), [false, false]);
        }
        assert_eq!([100, 105].map(oldest), [true, false]);
        // Nor does a batch give way that may still be stored here.
        assert_eq!([105; 4].map(oldest), [false; 4]);
    }

    #[test]
    fn what_is_remembered_is_bounded_and_goes_when_it_is_stored() {
        let lineup = Lineup::default();
        let batches: Vec<Queued> = (0..100).map(|number| enter(&lineup, "t", 1, 0, number)).collect();
        assert!(
            enter(&lineup, "t", 1, 0, 0).oldest && lineup.lines.lock().values().all(|line| line.len() <= BATCHES_MAX)
        );
        lineup.stored(&batches[99]);
        assert!(lineup.lines.lock().is_empty());
        assert!(lineup.enter("t", 0, b"no batch").is_none());
    }
}
