//! The durable state of one subscription, or of the timers, on one partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use esker_types::Offset;

use super::api::Span;
use super::blocked::Blocked;
use super::event::{Purpose, Target};
use super::unacked::{Unacked, overlaps};

/// Changed ranges after which a delta is written even if nothing waits for it.
const DIRTY_MAX: usize = 8_192;

/// An offset below `next` is acked unless it is unacked, belongs to a blocked key, or is in a block of the time index.
#[derive(Debug, Default)]
pub struct State {
    pub id: u64,
    /// Log records that were written for it. Tells which of two states is newer.
    pub changes: u64,
    pub next: Offset,
    /// When it last had a consumer, in milliseconds since the Unix epoch; up to an hour behind. No redelivery was scheduled later.
    pub consumed_ms: i64,
    pub unacked: Unacked,
    pub blocked: Blocked,
    pub intents: Tracked<Purpose, Intent>,
    /// By the offset of the block.
    pub blocks: Tracked<Offset, Block>,
    /// For timers that may be in a block.
    pub decisions: Tracked<Offset, Decision>,
    /// `next` as the log has it.
    pub written_next: Offset,
    /// The log has no base for a delta.
    pub needs_full: bool,
    /// The current event must be appended.
    pub write: Write,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Write {
    /// With the next append.
    #[default]
    Later,
    /// After the host's linger.
    Soon,
    Now,
}

/// A batch that may or may not be in its target (S8).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Intent {
    pub topic: Arc<str>,
    pub target: Target,
    pub sequence: i32,
    /// Ascending. The batch has one record for each offset.
    pub spans: Vec<Span>,
}

/// What the state knows of a block of the time index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    pub first_due: i64,
    pub last_due: i64,
    /// From its lowest offset to its highest.
    pub offsets: Span,
    pub records: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Decision {
    Confirm,
    Cancel,
}

/// A map that knows which keys changed since the last log record.
#[derive(Debug)]
pub struct Tracked<K, V> {
    pub map: BTreeMap<K, V>,
    pub dirty: BTreeSet<K>,
}

impl<K, V> Default for Tracked<K, V> {
    fn default() -> Self {
        Self { map: BTreeMap::new(), dirty: BTreeSet::new() }
    }
}

impl<K: Ord + Copy, V> Tracked<K, V> {
    /// Returns the previous value.
    pub fn set(&mut self, key: K, value: Option<V>) -> Option<V> {
        self.dirty.insert(key);
        match value {
            Some(value) => self.map.insert(key, value),
            None => self.map.remove(&key),
        }
    }

    /// The keys to write: all of them, or those that changed.
    pub fn listed(&self, all: bool) -> Vec<(K, Option<&V>)> {
        match all {
            true => self.map.iter().map(|(key, value)| (*key, Some(value))).collect(),
            false => self.dirty.iter().map(|key| (*key, self.map.get(key))).collect(),
        }
    }
}

impl State {
    pub fn new(id: u64, next: Offset, clock: i64) -> Self {
        Self { id, next, consumed_ms: clock, needs_full: true, write: Write::Now, ..Self::default() }
    }

    /// All below is acked.
    pub fn start(&self) -> Offset {
        let unacked = self.unacked.iter().next().map(|entry| entry.span.first);
        let indexed = self.blocks.map.values().map(|block| block.offsets.first);
        indexed.chain(unacked).chain(self.blocked.oldest()).fold(self.next, Offset::min)
    }

    /// The lowest offset that can be read again. A new leader repeats an intent even if its records were cancelled or skipped.
    pub fn floor(&self) -> Offset {
        let firsts = self.intents.map.values().filter_map(|intent| Some(intent.spans.first()?.first));
        firsts.fold(self.start(), Offset::min)
    }

    pub fn is_in_intent(&self, span: Span) -> bool {
        self.intents.map.values().any(|intent| overlaps(&intent.spans, span))
    }

    pub fn request_write(&mut self, write: Write) {
        self.write = self.write.max(write);
    }

    fn dirty(&self) -> usize {
        let timers = self.blocks.dirty.len() + self.decisions.dirty.len();
        self.unacked.dirty.len() + self.blocked.dirty.len() + self.intents.dirty.len() + timers
    }

    pub fn is_dirty(&self) -> bool {
        self.needs_full || self.next != self.written_next || self.dirty() > 0
    }

    pub fn must_write(&self) -> bool {
        self.write != Write::Later || self.dirty() > DIRTY_MAX
    }

    /// The log has all of it.
    pub fn mark_written(&mut self) {
        self.unacked.dirty.clear();
        self.blocked.dirty.clear();
        self.intents.dirty.clear();
        self.blocks.dirty.clear();
        self.decisions.dirty.clear();
        (self.written_next, self.needs_full, self.write) = (self.next, false, Write::Later);
    }

    /// About the size of its `full` record.
    pub fn bytes(&self) -> usize {
        let timers = self.blocks.map.len() * 32 + self.decisions.map.len() * 4;
        64 + self.unacked.ranges() * 32 + self.blocked.len() * 16 + timers
    }
}
