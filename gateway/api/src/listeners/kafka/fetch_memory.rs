//! The memory of fetch responses.

use std::time::Duration;

use esker_cache::Reservation;
use esker_gateway_data::storage::memory::Memory;
use esker_gateway_data::telemetry::usage::Tier;
use futures_util::FutureExt;
use tokio::time::Instant;

use super::connection::Counted;
use super::session::Session;

/// Least share of the room for fetches that is asked for; without even that, an answer holds one batch.
const SHARE_MIN: usize = 64 << 10;
/// A first batch up to this size needs no reservation: it fits the socket's buffer.
const FREE_BYTES: usize = 16 << 10;
/// How long a fetch waits for memory at least. Stalled consumers are disconnected within this time.
const WAIT_MIN: Duration = Duration::from_secs(3);

/// Reserves memory for record bytes, less than requested if the budget is short. Does not wait: a slow consumer may hold it.
pub(super) fn take_room(session: &Session, (any, wanted): (bool, usize)) -> Option<Counted> {
    if !any {
        return None;
    }
    let room = &session.door.fetches;
    let mut share = wanted;
    loop {
        let permits = u32::try_from(share).unwrap_or(u32::MAX);
        if let Ok(permit) = room.clone().try_acquire_many_owned(permits) {
            return Some(Counted::new(permit, session.gateway().telemetry.metrics.kafka_fetch_bytes.clone()));
        }
        if share <= SHARE_MIN {
            return None;
        }
        share /= 2;
    }
}

/// The memory for a first batch that exceeds what [`take_room`] gave.
#[derive(Default)]
pub(super) struct Excess {
    pub reserved: Option<Reservation>,
    /// The response holds no records.
    pub has_timed_out: bool,
}

impl Excess {
    pub fn covers(&mut self, memory: &Memory, bytes: usize) -> bool {
        self.reserved.take_if(|reserved| reserved.bytes() < bytes);
        if bytes > FREE_BYTES && self.reserved.is_none() {
            self.reserved = memory.first_batches.acquire(bytes).now_or_never();
        }
        bytes <= FREE_BYTES || self.reserved.is_some()
    }

    pub async fn wait(&mut self, memory: &Memory, bytes: usize, until: Instant) {
        let until = until.max(Instant::now() + WAIT_MIN);
        self.reserved = tokio::time::timeout_at(until, memory.first_batches.acquire(bytes)).await.ok();
        self.has_timed_out = self.reserved.is_none();
    }
}

/// The tiers from which a response holds records.
#[derive(Default)]
pub struct Held(Vec<Tier>);

impl Held {
    pub(super) fn set(&mut self, tiers: impl Iterator<Item = Tier>) {
        self.0.clear();
        for tier in tiers {
            if !self.0.contains(&tier) {
                self.0.push(tier);
            }
        }
    }

    pub fn blocks_others(&self, memory: &Memory) -> impl Fn() -> bool {
        || self.0.iter().any(|tier| memory.is_short(*tier) || memory.first_batches.has_waiters())
    }
}
