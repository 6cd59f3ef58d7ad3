//! The recovery point: the newest moment to which the cluster can be restored from its bucket. An older gateway returns
//! `UnknownOpcode`.

use std::time::Duration;

use esker_types::opcode::client as op;
use esker_types::points::{FlushTicket, PointRequest, PointStatus};

use crate::admin::Admin;
use crate::call::Call;
use crate::error::Error;

/// Between two requests of a flush. The gateway holds each one for a second, unless it cannot forward it.
const FLUSH_PAUSE: Duration = Duration::from_millis(50);

/// The status of a cluster's recovery points.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryPoint {
    /// The bound on `age`. None: points are taken only by [`Admin::flush`].
    pub max_age: Option<Duration>,
    /// Everything that was acked before this time is restorable, ms since the Unix epoch. None: no point is known.
    pub taken_ms: Option<i64>,
    pub age: Option<Duration>,
    /// What the next point is waiting for, as text. None: no point is in progress.
    pub progress: Option<String>,
}

impl Admin {
    pub async fn recovery_point(&self) -> Result<RecoveryPoint, Error> {
        Ok(self.point_call(PointRequest::default()).await?.0)
    }

    /// Sets the bound on the age of the recovery point: 5 s to 1 h. None removes it.
    pub async fn set_recovery_point(&self, max_age: Option<Duration>) -> Result<RecoveryPoint, Error> {
        let max_age_ms = max_age.map_or(0, |age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX).max(1));
        Ok(self.point_call(PointRequest { max_age_ms: Some(max_age_ms), ..PointRequest::default() }).await?.0)
    }

    /// Returns when everything that was acked before the call is restorable from the bucket: records, committed offsets and
    /// metadata. It waits for open transactions and for an unreachable bucket without limit, so apply your own timeout.
    /// `waiting` is called about once a second until then.
    pub async fn flush(&self, mut waiting: impl FnMut(&RecoveryPoint)) -> Result<RecoveryPoint, Error> {
        let mut request = PointRequest { flush: true, ..PointRequest::default() };
        loop {
            let (status, ticket) = self.point_call(request).await?;
            if ticket.is_none() {
                return Ok(status);
            }
            waiting(&status);
            request.ticket = ticket;
            tokio::time::sleep(FLUSH_PAUSE).await;
        }
    }

    async fn point_call(&self, request: PointRequest) -> Result<(RecoveryPoint, Option<FlushTicket>), Error> {
        let status: PointStatus = self.any(Call::new("recovery point", op::CALL_RECOVERY_POINT, &request)).await?;
        let point = RecoveryPoint {
            max_age: (status.max_age_ms > 0).then(|| Duration::from_millis(status.max_age_ms)),
            taken_ms: status.taken_ms,
            age: status.age_ms.map(Duration::from_millis),
            progress: Some(status.waits_for).filter(|text| !text.is_empty()),
        };
        Ok((point, status.ticket))
    }
}
