//! Gateway-wide limits on produce traffic. Quotas of single clients are in `security`.

pub mod backpressure;
mod halt;
pub mod rate;
pub mod throttle;
pub mod unpacking;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use self::halt::Halt;
use self::rate::Rate;
use self::throttle::Throttle;
use self::unpacking::Unpacking;
use crate::config::AppendConfig;

pub struct Admission {
    /// Bytes of batches in flight (`append.total-inflight`).
    pub room: Arc<Semaphore>,
    /// `append.rate-max`.
    pub rate: Rate,
    /// Slows producers while offload lags and the bookies' disks fill up.
    pub throttle: Throttle,
    /// Applies the limit of the [`backpressure`].
    pub backpressure: Throttle,
    pub unpacking: Unpacking,
    pub halt: Halt,
}

impl Admission {
    pub fn new(config: &AppendConfig) -> Self {
        Self {
            room: Arc::new(Semaphore::new(config.total_inflight.as_usize().min(Semaphore::MAX_PERMITS))),
            rate: Rate::new(config.rate_max.0),
            throttle: Throttle::default(),
            backpressure: Throttle::with_burst(Duration::from_secs(1)),
            unpacking: Unpacking::new(config.recompressions),
            halt: Halt::default(),
        }
    }
}
