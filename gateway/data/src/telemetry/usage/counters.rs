//! Counters of what passes for somebody. Whoever serves a stream looks them up once; a batch costs two additions in each.

use std::ops::{Add, Sub};
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Door {
    Quic,
    Kafka,
}

impl Door {
    pub const ALL: [Self; 2] = [Self::Quic, Self::Kafka];

    pub fn name(self) -> &'static str {
        match self {
            Self::Quic => "quic",
            Self::Kafka => "kafka",
        }
    }
}

/// Where records were found for a reader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tier {
    #[default]
    Memory,
    Bookies,
    /// Its caches too.
    Bucket,
}

impl Tier {
    pub const ALL: [Self; 3] = [Self::Memory, Self::Bookies, Self::Bucket];

    pub fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Bookies => "bookies",
            Self::Bucket => "bucket",
        }
    }
}

/// Of record batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub bytes: u64,
    pub records: u64,
}

impl Amount {
    pub fn new(bytes: usize, records: u64) -> Self {
        Self { bytes: bytes as u64, records }
    }
}

impl Add for Amount {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_add(other.bytes), records: self.records.saturating_add(other.records) }
    }
}

impl Sub for Amount {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_sub(other.bytes), records: self.records.saturating_sub(other.records) }
    }
}

/// They order nothing: each is read alone.
#[derive(Debug, Default)]
struct Counter {
    bytes: AtomicU64,
    records: AtomicU64,
}

impl Counter {
    fn add(&self, amount: Amount) {
        self.bytes.fetch_add(amount.bytes, Ordering::Relaxed);
        self.records.fetch_add(amount.records, Ordering::Relaxed);
    }

    fn total(&self) -> Amount {
        Amount { bytes: self.bytes.load(Ordering::Relaxed), records: self.records.load(Ordering::Relaxed) }
    }
}

/// What passed for one partition, or for one client.
#[derive(Debug, Default)]
pub struct Counters {
    taken: [Counter; 2],
    given: [Counter; 2],
    found: [AtomicU64; 3],
    afar: AtomicU64,
    located: AtomicU64,
}

impl Counters {
    /// Batches of a producer were acknowledged.
    pub fn taken(&self, door: Door, amount: Amount) {
        self.taken[door as usize].add(amount);
    }

    /// Batches were sent to a reader.
    pub fn given(&self, door: Door, amount: Amount) {
        self.given[door as usize].add(amount);
    }

    /// Of a partition: what was given came from there.
    pub fn found_in(&self, tier: Tier, amount: Amount) {
        self.found[tier as usize].fetch_add(amount.bytes, Ordering::Relaxed);
    }

    /// Of a partition: what was given went to another zone.
    pub fn sent_afar(&self, amount: Amount) {
        self.afar.fetch_add(amount.bytes, Ordering::Relaxed);
    }

    /// Of a partition: the zone of the client that produced or consumed this is known.
    pub fn located(&self, amount: Amount) {
        self.located.fetch_add(amount.bytes, Ordering::Relaxed);
    }

    pub fn totals(&self) -> Totals {
        Totals {
            taken: self.taken.each_ref().map(Counter::total),
            given: self.given.each_ref().map(Counter::total),
            found: self.found.each_ref().map(|bytes| bytes.load(Ordering::Relaxed)),
            located: self.located.load(Ordering::Relaxed),
            afar: self.afar.load(Ordering::Relaxed),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Both by door.
    pub taken: [Amount; 2],
    pub given: [Amount; 2],
    /// Bytes of `given` by tier.
    pub found: [u64; 3],
    /// Bytes of `given` that went to another zone.
    pub afar: u64,
    /// Bytes of `taken` and `given` whose client is in a known zone.
    pub located: u64,
}

impl Totals {
    /// By all doors: what came in, and what went out.
    pub fn both_ways(&self) -> [Amount; 2] {
        [self.taken[0] + self.taken[1], self.given[0] + self.given[1]]
    }
}

impl Sub for Totals {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        let minus = |a: [Amount; 2], b: [Amount; 2]| [a[0] - b[0], a[1] - b[1]];
        Self {
            taken: minus(self.taken, other.taken),
            given: minus(self.given, other.given),
            found: std::array::from_fn(|tier| self.found[tier].saturating_sub(other.found[tier])),
            located: self.located.saturating_sub(other.located),
            afar: self.afar.saturating_sub(other.afar),
        }
    }
}
