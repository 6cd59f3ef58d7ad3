//! The receiving side: stages the parts of an object at the nodes of this zone.

use std::time::Duration;

use bytes::Bytes;
use esker_bookie_client::Directory;
use esker_bookie_core::wire::{StageId, StageRequest};
use esker_cache::Class;
use esker_gateway_core::spool::{Delivery, Unspool, Unspooled};
use esker_types::checksum::crc32c;
use esker_types::error::ErrorInfo;
use esker_types::{BookieId, ErrorCode, Role, SessionId, opcode};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::Spool;
use super::flush::FLUSH_MAX;
use crate::write::shard::transfers::internal_address;

const STAGE_MAX: Duration = Duration::from_millis(250);

impl Spool {
    pub async fn unspool(&self, request: Unspool) -> Result<Unspooled, ErrorInfo> {
        let failed = |reason: &str| ErrorInfo::new(ErrorCode::Precondition, reason);
        let bucket = self.storage.bucket.as_ref().ok_or_else(|| failed("objects.url is not set"))?;
        // A busy gateway is no failure of the bucket.
        let Ok(_memory) = self.memory.try_acquire_many(request.length) else { return Ok(Unspooled::default()) };
        let read =
            timeout(FLUSH_MAX, bucket.store.read(&request.key, 0..request.length.into(), Class::Foreground)).await;
        let object = read.map_err(|_| failed("timed out"))?.map_err(|error| failed(&error.to_string()))?;
        if crc32c(&object) != request.crc {
            return Err(failed("the object is corrupt"));
        }
        Ok(Unspooled { confirmed: self.deliver(request.session, &object, request.deliveries).await })
    }

    pub(super) async fn deliver(&self, session: u64, object: &Bytes, deliveries: Vec<Delivery>) -> Vec<bool> {
        let results = join_all(deliveries.into_iter().map(|delivery| self.stage_at(session, object, delivery))).await;
        results.iter().map(Option::is_some).collect()
    }

    async fn stage_at(&self, session: u64, object: &Bytes, delivery: Delivery) -> Option<()> {
        let Delivery { bookie, leader, numbers, starts, lengths } = delivery;
        let part = |(start, length): (&u32, &u32)| {
            Some(object.slice_ref(object.get(*start as usize..)?.get(..*length as usize)?))
        };
        let parts: Vec<Bytes> = starts.iter().zip(&lengths).map(part).collect::<Option<_>>()?;
        let (address, role) = match bookie {
            0 if self.session() == Some(SessionId(leader)) => {
                for (number, records) in numbers.into_iter().zip(parts) {
                    self.stage.lock().insert(self.clock.now(), StageId { session, number }, &records);
                }
                return Some(());
            }
            0 => (internal_address(&self.view, SessionId(leader))?, Role::Gateway),
            id => (self.view.address(BookieId(id))?, Role::Bookie),
        };
        self.peers
            .call(&address, role, opcode::STAGE, &StageRequest { session, numbers, lengths }, parts, STAGE_MAX)
            .await
            .ok()
            .map(drop)
    }
}
