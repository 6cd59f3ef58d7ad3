//! The records of one subscription that were delivered or scheduled and are not acked, as disjoint ranges.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use esker_types::Offset;

use super::api::{DeliveryId, Member, Span};
use super::key_map::KeyMap;
use super::scan::PARTITION_KEY;
use super::status::Cause;

/// Consecutive records in the same state. Records with a key of their own have an entry each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub span: Span,
    /// Deliveries so far, including the one in flight. For a prepared record: check-backs.
    pub count: u16,
    /// The ordering key. Of one key, all leased entries precede all waiting ones and have the same holder.
    pub key: Option<u64>,
    pub stage: Stage,
}

/// Times are milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    Leased(Lease),
    Due(i64),
    /// Undecided. `due` applies once it is confirmed.
    Prepared {
        check: i64,
        due: i64,
    },
    /// To be dead-lettered.
    Rejected {
        cause: Cause,
        message: Option<Arc<str>>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    pub holder: Member,
    pub delivery: DeliveryId,
    pub since: i64,
    pub until: i64,
}

impl Entry {
    pub fn lease(&self) -> Option<&Lease> {
        match &self.stage {
            Stage::Leased(lease) => Some(lease),
            _ => None,
        }
    }

    pub fn is_rejected(&self) -> bool {
        matches!(self.stage, Stage::Rejected { .. })
    }

    /// The part within `span`, which must overlap it.
    pub fn clipped(&self, span: Span) -> Self {
        Self { span: Span::new(self.span.first.max(span.first), self.span.last.min(span.last)), ..self.clone() }
    }

    /// A dead letter no longer holds its key.
    pub fn rejected(self, cause: Cause, message: Option<Arc<str>>) -> Self {
        Self { key: None, stage: Stage::Rejected { cause, message }, ..self }
    }
}

/// First offsets of the entries of one ordering key, ascending.
#[derive(Debug, Default)]
pub struct KeyEntries {
    pub leased: VecDeque<Offset>,
    pub waiting: VecDeque<Offset>,
    /// Of the leased entries, if there are any.
    pub holder: Option<Member>,
}

/// The indexes name entries by their first offset. Only this module changes them.
#[derive(Debug, Default)]
pub struct Unacked {
    entries: BTreeMap<Offset, Entry>,
    pub leases: BTreeSet<(i64, Offset)>,
    /// Waiting entries that are not in `ready`. Of one key only the first is listed in either.
    pub due: BTreeSet<(i64, Offset)>,
    pub ready: BTreeSet<Offset>,
    pub checks: BTreeSet<(i64, Offset)>,
    pub rejected: BTreeSet<Offset>,
    keys: KeyMap<KeyEntries>,
    held: BTreeMap<Member, u64>,
    /// Numbers of records.
    pub in_flight: u64,
    pub waiting: u64,
    pub dead: u64,
    /// Entries that were ever removed.
    pub removals: u64,
    /// Offsets that changed since the last log record.
    pub dirty: Vec<Span>,
    /// Record keys that lost an entry since the subscription last looked.
    pub touched: Vec<u64>,
}

impl Unacked {
    pub fn ranges(&self) -> usize {
        self.entries.len()
    }

    pub fn records(&self) -> u64 {
        self.in_flight + self.waiting + self.dead
    }

    pub fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values()
    }

    pub fn at(&self, offset: Offset) -> Option<&Entry> {
        self.entries.range(..=offset).next_back().map(|(_, entry)| entry).filter(|entry| offset <= entry.span.last)
    }

    pub fn overlapping(&self, span: Span) -> impl Iterator<Item = &Entry> {
        let from = self.at(span.first).map_or(span.first, |entry| entry.span.first);
        self.entries.range(from..=span.last).map(|(_, entry)| entry)
    }

    /// The parts of `span` that are not listed.
    pub fn holes(&self, span: Span) -> Vec<Span> {
        subtract(span, self.overlapping(span).map(|entry| entry.span))
    }

    pub fn of_key(&self, key: u64) -> Option<&KeyEntries> {
        self.keys.get(key)
    }

    pub fn prefetch(&self, keys: impl Iterator<Item = u64> + Clone) {
        self.keys.prefetch(keys);
    }

    /// Records that are leased to `member`.
    pub fn held(&self, member: &str) -> u64 {
        self.held.get(member).copied().unwrap_or(0)
    }

    /// Adds an entry whose offsets are not listed.
    pub fn put(&mut self, mut entry: Entry) {
        debug_assert!(self.overlapping(entry.span).next().is_none(), "{entry:?} overlaps");
        self.mark(entry.span);
        if entry.key.is_none_or(|key| key == PARTITION_KEY)
            && let Some(before) = self.at(entry.span.first - 1)
            && (before.count, before.key, &before.stage) == (entry.count, entry.key, &entry.stage)
        {
            entry.span.first = before.span.first;
            if let Some(before) = self.entries.remove(&entry.span.first) {
                self.unindex(&before);
            }
        }
        self.insert(entry);
    }

    /// Removes the parts within `span` of the entries that are `wanted`, and returns them in order.
    pub fn take_if(&mut self, span: Span, wanted: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        let from = self.at(span.first).map_or(span.first, |entry| entry.span.first);
        let found = self.entries.extract_if(from..=span.last, |_, entry| wanted(entry));
        let mut taken: Vec<Entry> = found.map(|(_, entry)| entry).collect();
        self.keys.prefetch(taken.iter().filter_map(|entry| entry.key));
        for entry in &mut taken {
            self.unindex(entry);
            if entry.span.first < span.first {
                self.insert(entry.clipped(Span::new(entry.span.first, span.first - 1)));
                entry.span.first = span.first;
            }
            if span.last < entry.span.last {
                self.insert(entry.clipped(Span::new(span.last + 1, entry.span.last)));
                entry.span.last = span.last;
            }
            self.mark(entry.span);
            self.touched.extend(entry.key.filter(|key| *key != PARTITION_KEY));
        }
        taken
    }

    pub fn take(&mut self, span: Span) -> Vec<Entry> {
        self.take_if(span, |_| true)
    }

    /// Moves the entries that are due at `clock` to `ready`.
    pub fn promote(&mut self, clock: i64) {
        while let Some(&(_, first)) = self.due.first().filter(|(at, _)| *at <= clock) {
            self.due.pop_first();
            self.ready.insert(first);
        }
    }

    /// The offsets that changed, ascending and disjoint.
    pub fn take_dirty(&mut self) -> Vec<Span> {
        merged(std::mem::take(&mut self.dirty))
    }

    fn mark(&mut self, span: Span) {
        match self.dirty.last_mut() {
            Some(last) if (last.first..=last.last + 1).contains(&span.first) => last.last = last.last.max(span.last),
            _ => self.dirty.push(span),
        }
    }

    fn insert(&mut self, entry: Entry) {
        let (first, records) = (entry.span.first, entry.span.count());
        match &entry.stage {
            Stage::Leased(lease) => {
                self.in_flight += records;
                self.leases.insert((lease.until, first));
                match self.held.get_mut(&lease.holder) {
                    Some(held) => *held += records,
                    None => drop(self.held.insert(lease.holder.clone(), records)),
                }
                if let Some(key) = entry.key {
                    let of_key = self.keys.get_or_insert_with(key, KeyEntries::default);
                    insert_sorted(&mut of_key.leased, first);
                    of_key.holder.get_or_insert_with(|| lease.holder.clone());
                }
            }
            Stage::Due(at) => {
                self.waiting += records;
                let (mut is_first, mut second) = (true, None);
                if let Some(key) = entry.key {
                    let waiting = &mut self.keys.get_or_insert_with(key, KeyEntries::default).waiting;
                    is_first = insert_sorted(waiting, first) == 0;
                    second = waiting.get(1).copied();
                }
                if is_first {
                    self.due.insert((*at, first));
                    if let Some((at, second)) = second.and_then(|second| self.due_of(second)) {
                        self.due.remove(&(at, second));
                        self.ready.remove(&second);
                    }
                }
            }
            Stage::Prepared { check, .. } => {
                self.waiting += records;
                self.checks.insert((*check, first));
            }
            Stage::Rejected { .. } => {
                self.dead += records;
                self.rejected.insert(first);
            }
        }
        self.entries.insert(first, entry);
    }

    /// For an entry that was removed from `entries`.
    fn unindex(&mut self, entry: &Entry) {
        self.removals += 1;
        let (first, records) = (entry.span.first, entry.span.count());
        match &entry.stage {
            Stage::Leased(lease) => {
                self.in_flight -= records;
                self.leases.remove(&(lease.until, first));
                match self.held.get_mut(&lease.holder) {
                    Some(held) if *held > records => *held -= records,
                    _ => drop(self.held.remove(&lease.holder)),
                }
            }
            Stage::Due(at) => {
                self.waiting -= records;
                self.due.remove(&(*at, first));
                self.ready.remove(&first);
            }
            Stage::Prepared { check, .. } => {
                self.waiting -= records;
                self.checks.remove(&(*check, first));
            }
            Stage::Rejected { .. } => {
                self.dead -= records;
                self.rejected.remove(&first);
            }
        }
        if let Some(key) = entry.key {
            self.remove_from_key(key, entry);
        }
    }

    fn remove_from_key(&mut self, key: u64, entry: &Entry) {
        let Some(of_key) = self.keys.get_mut(key) else { return };
        let is_leased = entry.lease().is_some();
        let list = if is_leased { &mut of_key.leased } else { &mut of_key.waiting };
        let Ok(at) = list.binary_search(&entry.span.first) else { return };
        list.remove(at);
        if of_key.leased.is_empty() {
            of_key.holder = None;
        }
        let successor = of_key.waiting.front().copied().filter(|_| !is_leased && at == 0);
        if of_key.leased.is_empty() && of_key.waiting.is_empty() {
            self.keys.remove(key);
        }
        if let Some(due) = successor.and_then(|first| self.due_of(first)) {
            self.due.insert(due);
        }
    }

    fn due_of(&self, first: Offset) -> Option<(i64, Offset)> {
        match self.entries.get(&first)?.stage {
            Stage::Due(at) => Some((at, first)),
            _ => None,
        }
    }
}

fn insert_sorted(list: &mut VecDeque<Offset>, offset: Offset) -> usize {
    let at = list.partition_point(|other| *other < offset);
    list.insert(at, offset);
    at
}

/// The same offsets as ascending spans that do not touch.
pub fn merged(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_unstable();
    spans.dedup_by(|next, kept| {
        let touches = next.first <= kept.last + 1;
        if touches {
            kept.last = kept.last.max(next.last);
        }
        touches
    });
    spans
}

/// The parts of `span` outside `others`, which ascend and overlap it.
pub fn subtract(span: Span, others: impl Iterator<Item = Span>) -> Vec<Span> {
    let (mut rest, mut at) = (Vec::new(), span.first);
    for other in others {
        if at < other.first {
            rest.push(Span::new(at, other.first - 1));
        }
        at = other.last + 1;
    }
    if at <= span.last {
        rest.push(Span::new(at, span.last));
    }
    rest
}

/// Whether `span` overlaps one of the ascending `spans`.
pub fn overlaps(spans: &[Span], span: Span) -> bool {
    spans.get(spans.partition_point(|other| other.last < span.first)).is_some_and(|other| other.first <= span.last)
}
