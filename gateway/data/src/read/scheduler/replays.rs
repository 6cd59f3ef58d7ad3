//! The scheduler as one connection sees it.

use std::sync::Arc;

use esker_cache::{Budget, Reservation};
use esker_cache_core::object::BLOCK_TARGET;
use esker_types::{Offset, PartitionId};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::cursor::{Cursor, Ready};
use super::{Connection, Cursors, IDLE_CONTENDED, Scheduler};
use crate::read::{Origin, ReadError, ReadSource, skip_gap};
use crate::storage::partition::News;
use crate::storage::tail::CachedEntry;

/// The smallest estimate for a load: the bucket is read in whole blocks.
const LOAD_MIN: usize = BLOCK_TARGET;
/// A connection holds at most this many responses' worth of chunks, so a consumer that leaves early wastes little.
const RESPONSES_AHEAD: usize = 4;
/// But consumers with small responses still get concurrent loads.
const AHEAD_MIN: usize = 16 << 20;

/// The cursors of one connection. A fetch makes passes over its partitions: [`Self::lookup`] for each, [`Self::advance`] for those
/// whose records it sends, then [`Self::schedule`]. None of these waits.
pub struct Replays {
    scheduler: Arc<Scheduler>,
    connection: Arc<Connection>,
    /// From 1.
    pass: u64,
    /// The partitions of this pass that have a cursor, in the order of the request.
    requested: Vec<PartitionId>,
}

impl Replays {
    /// `number` is unique among the gateway's connections.
    pub fn new(scheduler: Arc<Scheduler>, number: u64) -> Self {
        let held = Budget::new(usize::MAX);
        let connection = Arc::new(Connection { number, cursors: Mutex::default(), held, loaded: Arc::default() });
        Self { scheduler, connection, pass: 1, requested: Vec::new() }
    }

    /// Whether the connection reads only from the tail cache.
    pub fn is_empty(&self) -> bool {
        self.connection.cursors.lock().open.is_empty()
    }

    /// What is in memory at `offset`, which lies below the end that the consumer may read; about `bytes_max` of it.
    /// None: the records have to be loaded.
    pub fn lookup(
        &mut self,
        source: &ReadSource,
        (news, committed): (News, bool),
        offset: Offset,
        bytes_max: usize,
    ) -> Result<Option<Ready>, ReadError> {
        let (id, path, pass) = (source.partition(), &self.scheduler.path, self.pass);
        let open = &mut self.connection.cursors.lock().open;
        let mut found = None;
        match open.get_mut(&id) {
            // The request names the partition twice. Two offsets would cancel each other's loads.
            Some(cursor) if cursor.requested == pass && cursor.from != offset => return Ok(None),
            Some(cursor) => match cursor.seek(source, news, committed, offset) {
                true => found = cursor.ready(bytes_max),
                false => drop(open.remove(&id)),
            },
            None => {}
        }
        if found.is_some() {
            path.metrics.looked_for(false);
        } else if let Some(ready) = self.tail(source, (news, committed), offset, bytes_max) {
            path.metrics.looked_for(true);
            open.remove(&id);
            return Ok(Some(ready));
        } else if let Some(outcome) = open.get_mut(&id).and_then(Cursor::halted) {
            path.metrics.looked_for(false);
            open.remove(&id);
            return outcome.map(Some);
        }
        let cursor = open.entry(id).or_insert_with(|| Cursor::new(source.clone(), news, committed, offset));
        if std::mem::replace(&mut cursor.requested, pass) != pass {
            self.requested.push(id);
        }
        cursor.used = Instant::now();
        Ok(found)
    }

    /// What the tail cache has at `offset`.
    pub fn tail(
        &self,
        source: &ReadSource,
        (news, committed): (News, bool),
        offset: Offset,
        bytes_max: usize,
    ) -> Option<Ready> {
        let mut entries =
            self.scheduler.path.storage.tail.read(source.cache_key()?, offset, news.high_watermark, bytes_max)?;
        if committed {
            CachedEntry::hide_aborted(&mut entries);
        }
        let mut start = offset;
        let has_record = skip_gap(&entries, &mut start);
        has_record.then_some(Ready { start, end: Offset::MAX, entries, aborted: None, origin: Origin::Tail })
    }

    /// The response holds the partition's records up to `offset`, exclusive.
    pub fn advance(&mut self, partition: PartitionId, offset: Offset) {
        if let Some(cursor) = self.connection.cursors.lock().open.get_mut(&partition) {
            cursor.advance(offset);
            cursor.served = self.pass;
        }
    }

    /// Ends the pass and starts the loads that the budget allows. `response_bytes_max` is the limit of the fetch.
    pub fn schedule(&mut self, response_bytes_max: usize) {
        if !self.requested.is_empty() {
            let mut cursors = self.connection.cursors.lock();
            self.scheduler.register(&self.connection, &mut cursors);
            let ahead_max = response_bytes_max.saturating_mul(RESPONSES_AHEAD).max(AHEAD_MIN);
            self.start_loads(&mut cursors, self.scheduler.share().min(ahead_max));
            for id in self.requested.drain(..) {
                if cursors.open.get(&id).is_some_and(Cursor::is_empty) {
                    cursors.open.remove(&id);
                }
            }
        }
        self.pass += 1;
    }

    /// Returns when a load has finished since the last call. Cancel-safe.
    pub async fn loaded(&self) {
        self.connection.loaded.notified().await;
    }

    /// Partitions without a chunk go first, and among them those that were served longest ago.
    fn start_loads(&self, cursors: &mut Cursors, held_max: usize) {
        let requested = self.requested.iter().filter_map(|id| Some((*id, cursors.open.get(id)?)));
        let mut is_starved = !requested.clone().any(|(_, cursor)| cursor.is_active());
        let due = requested.filter(|(_, cursor)| cursor.is_due());
        let mut due: Vec<_> = due.map(|(id, cursor)| (cursor.is_active(), cursor.served, id)).collect();
        // Stable, because neighbours in the request are neighbours in shared objects.
        due.sort_by_key(|(is_speculative, served, _)| (*is_speculative, *served));
        let bytes_max = self.scheduler.path.config.read.ahead_bytes.as_usize().max(LOAD_MIN);
        let bytes = (held_max / (2 * self.requested.len())).clamp(LOAD_MIN, bytes_max);
        for (is_speculative, _, id) in due {
            let (reserved, bytes) = match self.reserve(bytes, held_max, is_speculative) {
                Some(reserved) => (reserved, bytes),
                None if is_starved => (self.reserve_for_progress(cursors, held_max), LOAD_MIN),
                // Paused and revoked partitions must not keep the connection's share.
                None => return cursors.drop_idle(IDLE_CONTENDED),
            };
            if let Some(cursor) = cursors.open.get_mut(&id) {
                cursor.load(&self.scheduler, &self.connection, reserved, bytes);
            }
            is_starved = false;
        }
    }

    fn reserve(&self, bytes: usize, held_max: usize, is_speculative: bool) -> Option<Reservation> {
        if self.connection.held.used() + bytes > held_max {
            return None;
        }
        let budget = self.scheduler.budget();
        if is_speculative { budget.reserve_speculative(bytes) } else { budget.reserve(bytes) }
    }

    /// For a fetch that has no chunk and no load. Drops the chunks of partitions that it does not request: half of them, or all if
    /// the budget has to be overdrawn.
    fn reserve_for_progress(&self, cursors: &mut Cursors, held_max: usize) -> Reservation {
        let held = &self.connection.held;
        let is_other = |cursor: &Cursor| cursor.requested != self.pass;
        cursors.shrink(held, held.used() / 2, is_other);
        self.reserve(LOAD_MIN, held_max, false).unwrap_or_else(|| {
            cursors.shrink(held, 0, is_other);
            self.scheduler.budget().overdraw(LOAD_MIN)
        })
    }
}

impl Drop for Replays {
    fn drop(&mut self) {
        let mut cursors = self.connection.cursors.lock();
        cursors.open.clear();
        self.scheduler.register(&self.connection, &mut cursors);
    }
}
