//! Replays: reads from bookies that go on from fetch to fetch, so that a consumer far behind costs one search, not one per
//! fetch, and finds the next bytes read ahead.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use esker_types::error::ErrorInfo;
use esker_types::{Offset, PartitionId};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::near::Sent;
use super::session::Session;
use crate::gateway::Gateway;
use crate::read::{PartitionReader, Source, skip_gap};
use crate::storage::partition::Handle;
use crate::storage::tail::CachedEntry;

/// Open replays of one connection: so many partitions can be caught up with at once without searches.
const PER_CONNECTION: usize = 16;
/// A fetch that does not advance gets buffered entries only for this long: compaction may have replaced them.
const REPEAT_MAX: Duration = Duration::from_secs(1);

/// The replays of one connection.
#[derive(Default)]
pub struct Replays {
    open: HashMap<PartitionId, Replay>,
    clock: u64,
    /// Where the client was sent to read, instead of here.
    pub sent: Sent,
}

struct Replay {
    handle: Arc<Handle>,
    reader: PartitionReader,
    /// Read and not yet passed by the client.
    entries: VecDeque<CachedEntry>,
    /// When `entries` were read.
    read_at: Instant,
    /// The offset of the previous fetch.
    fetched: Option<Offset>,
    used: u64,
    /// None: it was made for this fetch.
    place: Option<OwnedSemaphorePermit>,
}

impl Replays {
    /// Moves the start of `span` past any gap and returns the entries there; none if no record follows yet. The tail cache
    /// gives about `bytes_max`, others as much as comes at once.
    pub async fn read(
        &mut self,
        session: &Session,
        handle: &Arc<Handle>,
        span: &mut Range<Offset>,
        bytes_max: usize,
    ) -> Result<(Vec<CachedEntry>, Source), ErrorInfo> {
        self.clock += 1;
        let mut replay = match self.open.remove(&handle.id) {
            Some(replay) if replay.is_of(handle) => replay,
            _ => Replay::new(handle.clone()),
        };
        let read = replay.read(session.gateway(), span, bytes_max).await;
        let source = replay.reader.source();
        let caught_up = source == Source::Tail;
        session.gateway().telemetry.metrics.looked_for(caught_up);
        if !caught_up {
            self.keep(session, replay);
        }
        Ok((read?, source))
    }

    /// For the next fetch, if there is a place for it: else that looks its place in the log up anew.
    fn keep(&mut self, session: &Session, mut replay: Replay) {
        if replay.place.is_none() {
            if self.open.len() >= PER_CONNECTION {
                let oldest = self.open.iter().min_by_key(|(_, replay)| replay.used).map(|(id, _)| *id);
                oldest.map(|id| self.open.remove(&id));
            }
            replay.place = session.door.replays.clone().try_acquire_owned().ok();
        }
        if replay.place.is_some() {
            replay.used = self.clock;
            self.open.insert(replay.handle.id, replay);
        }
    }
}

impl Replay {
    fn new(handle: Arc<Handle>) -> Self {
        let (reader, entries) = (PartitionReader::default(), VecDeque::new());
        Self { handle, reader, entries, read_at: Instant::now(), fetched: None, used: 0, place: None }
    }

    fn is_of(&self, handle: &Arc<Handle>) -> bool {
        // One of another owner's partition is made for each request, and they are all alike.
        Arc::ptr_eq(&self.handle, handle) || (self.handle.closed_only && handle.closed_only)
    }

    async fn read(
        &mut self,
        gateway: &Arc<Gateway>,
        span: &mut Range<Offset>,
        bytes_max: usize,
    ) -> Result<Vec<CachedEntry>, ErrorInfo> {
        if self.fetched.replace(span.start) >= Some(span.start) && self.read_at.elapsed() > REPEAT_MAX {
            self.entries.clear();
        }
        while self.entries.front().is_some_and(|first| first.end_offset <= span.start) {
            self.entries.pop_front();
        }
        let is_cached = self.entries.front().is_some_and(|first| first.base_offset <= span.start);
        if !is_cached || !skip_gap(&self.entries, &mut span.start) {
            self.entries.clear();
            let read =
                self.reader.next_after_gap(&gateway.read, &self.handle, span, bytes_max).await?.unwrap_or_default();
            if self.reader.source() == Source::Tail {
                return Ok(read);
            }
            self.entries.extend(read);
            self.read_at = Instant::now();
        }
        Ok(self.entries.iter().cloned().collect())
    }
}
