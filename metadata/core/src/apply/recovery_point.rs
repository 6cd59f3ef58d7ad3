//! The bound on the age of the newest recovery point.

use std::ops::RangeInclusive;
use std::sync::Arc;

use esker_types::ErrorCode;

use super::Tx;
use crate::feature;
use crate::records::ClusterRecord;
use crate::reply::{CommandResult, Reject, Reply};

/// The bound of a cluster that is bootstrapped at that version or later, ms.
pub(super) const DEFAULT_MS: u64 = 300_000;
/// 5 s to 1 h, ms. Replaced objects are kept until a newer point exists, so a long bound would delay their deletion.
const RANGE_MS: RangeInclusive<u64> = 5_000..=3_600_000;

crate::messages! {
    /// Sets [`ClusterRecord::recovery_point_ms`].
    pub struct SetRecoveryPoint {
        /// 0 removes the bound.
        1 max_age_ms: u64 = [uint64],
    }
}

impl Tx<'_> {
    pub(super) fn set_recovery_point(&mut self, c: &SetRecoveryPoint) -> CommandResult {
        self.since(feature::RECOVERY_POINTS, "recovery points need")?;
        if c.max_age_ms != 0 && !RANGE_MS.contains(&c.max_age_ms) {
            let reason = format!("the recovery point's maximum age is {} ms: use 5s to 1h, or off", c.max_age_ms);
            return Err(Reject::new(ErrorCode::InvalidConfig, reason));
        }
        let cluster = self.cluster();
        if cluster.recovery_point_ms != c.max_age_ms {
            self.put(Arc::new(ClusterRecord { recovery_point_ms: c.max_age_ms, ..ClusterRecord::clone(&cluster) }));
        }
        Ok(Reply::DONE)
    }
}
