//! What a partition knows of the transactions in its log: enough to say up to where it is decided, and what was taken back.

use std::collections::{BTreeSet, VecDeque};

use esker_types::transactions::Aborted;
use esker_types::{Offset, ProducerId};

/// Transactions of one partition that may be open at once.
pub const OPEN_MAX: usize = 16_384;
/// Transactions taken back in one segment: with more it is closed.
pub const ABORTED_MAX: usize = 16_384;

/// How the transactions stand after some offset: a pure function of the log before it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transactions {
    /// Without an end, by their first offsets.
    pub(super) open: BTreeSet<(Offset, ProducerId)>,
    /// Taken back, in the order of their markers.
    pub(super) aborted: VecDeque<Aborted>,
    /// All with a marker from here on are in `aborted`; earlier ones were left to their segments.
    pub(super) aborted_from: Offset,
}

impl Transactions {
    /// First offset that a transaction without an end may still hide. None: all is decided.
    pub fn undecided_from(&self) -> Option<Offset> {
        self.open.first().map(|(first, _)| *first)
    }

    /// The first offset and the producer of each open transaction, oldest first.
    pub fn open(&self) -> impl Iterator<Item = (Offset, ProducerId)> + '_ {
        self.open.iter().copied()
    }

    /// Those that touch [from, to), if all of them are known.
    pub fn aborted_in(&self, from: Offset, to: Offset) -> Option<Vec<Aborted>> {
        (from >= self.aborted_from).then(|| self.touching(from, to).collect())
    }

    /// The known ones that touch [from, to).
    pub fn touching(&self, from: Offset, to: Offset) -> impl Iterator<Item = Aborted> + '_ {
        let behind = self.aborted.partition_point(|aborted| aborted.marker < from);
        self.aborted.range(behind..).filter(move |aborted| aborted.first < to).copied()
    }

    /// One was taken back once.
    pub fn has_aborted(&self) -> bool {
        self.aborted_from > 0 || !self.aborted.is_empty()
    }

    /// The offset after the newest abort marker, or an upper limit for it.
    pub fn aborted_to(&self) -> Offset {
        self.aborted.back().map_or(self.aborted_from, |newest| newest.marker + 1)
    }

    /// How many were taken back from this offset on.
    pub fn aborted_since(&self, offset: Offset) -> usize {
        self.aborted.len() - self.aborted.partition_point(|aborted| aborted.marker < offset)
    }

    /// All with a marker at or behind this offset are known.
    pub fn known_from(&self) -> Offset {
        self.aborted_from
    }

    /// Lists all open transactions as aborted, as if their markers were at `marker`.
    pub(crate) fn abort_open(&mut self, marker: Offset) {
        let open = std::mem::take(&mut self.open).into_iter();
        self.aborted.extend(open.map(|(first, producer)| Aborted { producer, first, marker }));
    }

    pub(super) fn begin(&mut self, producer: ProducerId, first: Offset) {
        self.open.insert((first, producer));
    }

    pub(super) fn end(&mut self, producer: ProducerId, first: Offset, marker: Offset, commit: bool) {
        self.open.remove(&(first, producer));
        if !commit {
            self.aborted.push_back(Aborted { producer, first, marker });
        }
    }

    /// Leaves those with markers before `from` to the segments that they are in.
    pub(super) fn forget_aborted(&mut self, from: Offset) {
        while self.aborted.pop_front_if(|aborted| aborted.marker < from).is_some() {
            self.aborted_from = from;
        }
    }

    pub(super) fn is_plain(&self) -> bool {
        *self == Self::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_touches_a_range_is_found_by_its_marker_and_its_first_record() {
        let mut all = Transactions::default();
        for (id, first, marker, commit) in [(1, 0, 10, false), (2, 5, 12, true), (3, 11, 20, false)] {
            all.begin(ProducerId(id), first);
            all.end(ProducerId(id), first, marker, commit);
        }
        all.begin(ProducerId(4), 21);
        let found = |all: &Transactions, from, to| -> Option<Vec<u64>> {
            Some(all.aborted_in(from, to)?.iter().map(|aborted| aborted.producer.0).collect())
        };
        assert_eq!(all.undecided_from(), Some(21));
        assert_eq!(found(&all, 0, 30), Some(vec![1, 3]));
        assert_eq!(found(&all, 10, 11), Some(vec![1]), "its marker is read, and its first record lies before");
        assert_eq!(found(&all, 11, 12), Some(vec![3]));
        assert_eq!(found(&all, 21, 30), Some(vec![]));
        all.forget_aborted(11);
        assert_eq!((found(&all, 10, 11), found(&all, 11, 30)), (None, Some(vec![3])));
    }
}
