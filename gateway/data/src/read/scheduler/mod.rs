//! The read scheduler: concurrent background reads for Kafka fetches, under the gateway's read-ahead budget.
//!
//! ```text
//!  fetch ── lookup ──> tail cache, or the partition's cursor: chunks that are ready     never waits
//!        ── schedule ─> one load per cursor: a task that reads the next chunk from bookies or the bucket
//! ```
//! A cursor and its load outlive the fetch that started them, so a response can leave at its deadline and the next fetch finds the
//! records. Every chunk is reserved in the budget before it is read. Connections get equal shares, and one that holds nothing may
//! always start one load. That load can wait for [`Memory`](crate::storage::memory::Memory), which is the hard limit.

mod cursor;
mod load;
mod replays;

pub use cursor::Ready;
pub use replays::Replays;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use esker_cache::Budget;
use esker_types::PartitionId;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::CancellationToken;

use self::cursor::Cursor;
use super::ReadPath;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// A cursor that no fetch has used for this long is dropped.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// The same while reads are refused for lack of memory.
const IDLE_CONTENDED: Duration = Duration::from_secs(10);
/// The same for a connection that holds more than its share meanwhile.
const IDLE_ABOVE_SHARE: Duration = Duration::from_secs(1);

/// What the [`Replays`] of all connections share.
pub struct Scheduler {
    path: Arc<ReadPath>,
    /// `kafka.replays`: one permit for each cursor that keeps its reader between loads.
    readers: Arc<Semaphore>,
    /// Connections that have cursors, by number. Lock order: a connection's cursors first.
    connections: Mutex<HashMap<u64, Arc<Connection>>>,
}

struct Connection {
    number: u64,
    cursors: Mutex<Cursors>,
    /// Counts the connection's chunks a second time, for its share.
    held: Budget,
    loaded: Arc<Notify>,
}

#[derive(Default)]
struct Cursors {
    open: HashMap<PartitionId, Cursor>,
    is_registered: bool,
}

impl Scheduler {
    pub fn new(path: Arc<ReadPath>) -> Arc<Self> {
        let readers = Arc::new(Semaphore::new(path.config.kafka.replays as usize));
        Arc::new(Self { path, readers, connections: Mutex::default() })
    }

    /// Reclaims the memory of consumers that stopped fetching, until cancelled.
    pub async fn run(self: Arc<Self>, cancel: CancellationToken) {
        while cancel.run_until_cancelled(tokio::time::sleep(SWEEP_INTERVAL)).await.is_some() {
            self.sweep();
        }
    }

    fn sweep(&self) {
        let (is_contended, share) = (self.budget().take_refused(), self.share());
        let connections: Vec<_> = self.connections.lock().values().cloned().collect();
        for connection in connections {
            let mut cursors = connection.cursors.lock();
            let before = cursors.open.len();
            cursors.drop_idle(if is_contended { IDLE_CONTENDED } else { IDLE_MAX });
            cursors.open.retain(|_, cursor| !cursor.blocks_others(&self.path.storage.memory, IDLE_ABOVE_SHARE));
            if is_contended && connection.held.used() > share {
                cursors.shrink(&connection.held, share, |cursor| cursor.used.elapsed() >= IDLE_ABOVE_SHARE);
            }
            if cursors.open.len() < before {
                // A fetch may be waiting for a load that was just dropped.
                connection.loaded.notify_one();
            }
            self.register(&connection, &mut cursors);
        }
    }

    fn budget(&self) -> &Budget {
        &self.path.storage.read_ahead
    }

    /// The bytes that each connection may hold.
    fn share(&self) -> usize {
        self.budget().limit() / self.connections.lock().len().max(1)
    }

    /// Lists the connection if it has cursors, and removes it otherwise.
    fn register(&self, connection: &Arc<Connection>, cursors: &mut Cursors) {
        let has_cursors = !cursors.open.is_empty();
        match (std::mem::replace(&mut cursors.is_registered, has_cursors), has_cursors) {
            (false, true) => drop(self.connections.lock().insert(connection.number, connection.clone())),
            (true, false) => drop(self.connections.lock().remove(&connection.number)),
            _ => {}
        }
    }
}

impl Cursors {
    fn drop_idle(&mut self, idle_max: Duration) {
        self.open.retain(|_, cursor| cursor.used.elapsed() < idle_max);
    }

    /// Drops cursors that `may_drop` accepts, least recently used first, until the rest hold at most `bytes_max`.
    fn shrink(&mut self, held: &Budget, bytes_max: usize, may_drop: impl Fn(&Cursor) -> bool) {
        let candidates = self.open.iter().filter(|(_, cursor)| cursor.is_active() && may_drop(cursor));
        let mut oldest: Vec<_> = candidates.map(|(id, cursor)| (cursor.used, *id)).collect();
        oldest.sort_unstable();
        for (_, id) in oldest {
            if held.used() <= bytes_max {
                return;
            }
            self.open.remove(&id);
        }
    }
}
