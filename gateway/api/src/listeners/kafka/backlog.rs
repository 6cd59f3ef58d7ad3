//! Room for requests that are decoded and not answered yet. What they take then has little to do with their length on the
//! wire.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::connection::Counted;
use super::session::Session;

/// One request up to this size needs no room of all connections: heartbeats and the like get in however full it is. With
/// 16,384 connections that makes 256 MiB.
const SMALL: usize = 16 << 10;

/// The requests of one connection. Whoever has a place here asks for no more room of requests, and is answered without any
/// later request of its connection: room always comes free.
pub struct Backlog {
    /// `kafka.connection-inflight`, counted once more: one connection must not take what is there for all.
    mine: Arc<Semaphore>,
    mine_max: usize,
    /// The place of the one small request.
    small: Arc<Semaphore>,
}

/// What a request holds until it is answered.
pub enum Admission {
    Small { _place: OwnedSemaphorePermit },
    Counted { _mine: OwnedSemaphorePermit, _total: Counted },
}

impl Backlog {
    pub fn new(mine_max: usize) -> Self {
        Self { mine: Arc::new(Semaphore::new(mine_max)), mine_max, small: Arc::new(Semaphore::new(1)) }
    }

    /// Waits for room. A request larger than all there is takes all. Cancel-safe. None: the gateway is stopping.
    pub async fn enter(&self, session: &Session, bytes: usize) -> Option<Admission> {
        if bytes > SMALL {
            return self.counted(session, bytes).await;
        }
        // Cancel-safe: who stops waiting gives back what it has. Either may come free first.
        tokio::select! {
            biased;
            place = self.small.clone().acquire_owned() => place.ok().map(|place| Admission::Small { _place: place }),
            place = self.counted(session, bytes) => place,
        }
    }

    async fn counted(&self, session: &Session, bytes: usize) -> Option<Admission> {
        let permits = |most: usize| u32::try_from(bytes.min(most)).unwrap_or(u32::MAX);
        let mine = self.mine.clone().acquire_many_owned(permits(self.mine_max)).await.ok()?;
        let total_max = session.gateway().config.kafka.total_decoded.as_usize();
        let total = session.door.decoded.clone().acquire_many_owned(permits(total_max)).await.ok()?;
        let total = Counted::new(total, session.gateway().telemetry.metrics.kafka_decoded_bytes.clone());
        Some(Admission::Counted { _mine: mine, _total: total })
    }
}
