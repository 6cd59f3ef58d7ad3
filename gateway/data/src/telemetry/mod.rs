//! Metrics, usage accounting and conditions.

pub mod log_limit;
pub mod metrics;
pub mod stages;
pub mod unsupported;
pub mod usage;

use std::sync::Arc;

use esker_metadata_client::Board;

use self::metrics::Metrics;
use self::usage::{Everywhere, Usage};

pub struct Telemetry {
    pub metrics: Metrics,
    /// Traffic by partition and client at this gateway.
    pub usage: Arc<Usage>,
    /// The same for all gateways.
    pub everywhere: Everywhere,
    /// This process's conditions.
    pub board: Board,
}
