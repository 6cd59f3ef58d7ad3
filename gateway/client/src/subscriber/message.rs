//! A delivered record, and the outcome of its acknowledgement.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use esker_types::Offset;
use esker_wire::batch::Record;
use esker_wire::native::{AckAction, OffsetRange};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::SetOnce;

use super::partition::Leased;
use super::state::Shared;
use crate::error::Error;

/// The gateway keeps this much of the reason of a reject.
const REASON_BYTES_MAX: usize = 256;

/// A record that is leased to this consumer. Dropping it is a [nack](Message::nack).
///
/// Acknowledgements are sent in the background. Await the [`Receipt`] to know that one is committed.
#[derive(Debug)]
pub struct Message {
    shared: Arc<Shared>,
    leased: Leased,
    is_settled: bool,
}

impl Message {
    pub(super) fn new(shared: Arc<Shared>, leased: Leased) -> Self {
        Self { shared, leased, is_settled: false }
    }

    /// Offset, timestamp, key, value and headers.
    pub fn record(&self) -> &Record {
        &self.leased.record
    }

    pub fn partition(&self) -> u32 {
        self.leased.lease.partition
    }

    /// 1 for the first delivery. A delivery just before a gateway's crash may not be counted.
    pub fn delivery_count(&self) -> u32 {
        self.leased.count
    }

    /// The record was processed.
    pub fn ack(mut self) -> Receipt {
        self.settle(AckAction::Ack, None, "")
    }

    /// Processing failed. The record is delivered again after the subscription's backoff, or dead-lettered at its delivery limit.
    /// Later records with the same ordering key are delivered again after it.
    pub fn nack(mut self) -> Receipt {
        self.settle(AckAction::Nack, None, "")
    }

    /// Like [`Message::nack`], with this delay instead of the backoff.
    pub fn nack_after(mut self, delay: Duration) -> Receipt {
        self.settle(AckAction::Nack, Some(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX)), "")
    }

    /// The record cannot be processed: it becomes a dead letter now, with the first 256 bytes of `reason`.
    pub fn reject(mut self, reason: impl AsRef<str>) -> Receipt {
        let reason = reason.as_ref();
        self.settle(AckAction::Reject, None, &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)])
    }

    /// Processing has not started. The record is delivered again at once, and this delivery is not counted.
    pub fn release(mut self) -> Receipt {
        self.settle(AckAction::Release, None, "")
    }

    /// Restarts the lease. It is needed only without [`SubscriberConfig::auto_renew`](super::SubscriberConfig::auto_renew).
    pub fn renew(&self) -> Receipt {
        self.send(AckAction::Renew, None, "")
    }

    fn settle(&mut self, action: AckAction, delay_ms: Option<u64>, reason: &str) -> Receipt {
        self.is_settled = true;
        self.send(action, delay_ms, reason)
    }

    fn send(&self, action: AckAction, delay_ms: Option<u64>, reason: &str) -> Receipt {
        let outcome = self.shared.acknowledge(&self.leased, action, delay_ms, reason);
        Receipt { outcome, offset: self.leased.record.offset, waiting: None }
    }
}

impl Drop for Message {
    fn drop(&mut self) {
        if !self.is_settled {
            self.settle(AckAction::Nack, None, "");
        }
    }
}

/// Why an acknowledgement is not known to be committed. The record may be delivered again.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum AckError {
    /// The lease has expired, a nack of an earlier record with the same key revoked it, or the partition's leader crashed.
    #[error("the record is no longer leased to this consumer")]
    LeaseLost,
    #[error(transparent)]
    Client(#[from] Error),
}

/// Of one request: the offsets that the gateway refused. All its receipts share it.
pub(super) type Outcome = Arc<SetOnce<Result<Vec<OffsetRange>, Error>>>;

/// Resolves when an acknowledgement is committed. Dropping it does not cancel the acknowledgement.
pub struct Receipt {
    outcome: Outcome,
    offset: Offset,
    /// Allocated only if the receipt is awaited before the response.
    waiting: Option<BoxFuture<'static, ()>>,
}

impl Receipt {
    /// The result, if the response has arrived.
    pub fn peek(&self) -> Option<Result<(), AckError>> {
        Some(match self.outcome.get()? {
            Ok(refused) if refused.iter().any(|range| (range.from..range.to).contains(&self.offset)) => {
                Err(AckError::LeaseLost)
            }
            Ok(_) => Ok(()),
            Err(error) => Err(error.clone().into()),
        })
    }
}

impl Future for Receipt {
    type Output = Result<(), AckError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        loop {
            if let Some(result) = self.peek() {
                return Poll::Ready(result);
            }
            let outcome = self.outcome.clone();
            let waiting = self.waiting.get_or_insert_with(|| async move { _ = outcome.wait().await }.boxed());
            std::task::ready!(waiting.poll_unpin(cx));
        }
    }
}

impl std::fmt::Debug for Receipt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Receipt").field("offset", &self.offset).field("result", &self.peek()).finish()
    }
}
