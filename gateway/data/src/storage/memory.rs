//! Memory for records on their way to consumers, and the state of the process against `memory-limit`.

use std::time::Duration;

use esker_cache::Budget;
use tokio::sync::watch;

use crate::config::Config;
use crate::telemetry::usage::Tier;

/// Above the largest batch.
const BUDGET_MIN: usize = 64 << 20;
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Percent of the limit at which memory pressure begins, and at which it ends.
const PRESSURE_FROM: u64 = 75;
const PRESSURE_TO: u64 = 70;

/// Consumers wait for these budgets. Each tier has its own, so that a bucket that hangs blocks only its own consumers.
pub struct Memory {
    /// From the start of a read until its last record is sent.
    pub bookie_reads: Budget,
    pub bucket_reads: Budget,
    /// The first batch of a Kafka fetch response, as far as it exceeds the response's part of `kafka.fetch-total`.
    pub first_batches: Budget,
    /// The process is near its limit. QUIC buffers are not visible to a budget, so they are reduced then.
    pub pressure: watch::Sender<bool>,
}

impl Memory {
    pub fn new(config: &Config) -> Self {
        // More than Kafka consumers read ahead, so that they normally do not wait.
        let reads = (config.objects.cache.scan.read_ahead_total.as_usize() / 4).saturating_mul(5).max(BUDGET_MIN);
        Self {
            bookie_reads: Budget::new(reads),
            bucket_reads: Budget::new(reads),
            first_batches: Budget::new((config.kafka.fetch_total.as_usize() / 2).max(BUDGET_MIN)),
            pressure: watch::Sender::new(false),
        }
    }

    /// Whether a stalled consumer must release its records from this tier.
    pub fn is_short(&self, tier: Tier) -> bool {
        let is_awaited = match tier {
            Tier::Memory => false,
            Tier::Bookies => self.bookie_reads.has_waiters(),
            Tier::Bucket => self.bucket_reads.has_waiters(),
        };
        is_awaited || *self.pressure.borrow()
    }

    /// Updates [`Memory::pressure`]. Returns only if there is no limit.
    pub async fn watch(&self, limit: u64) {
        if limit == 0 {
            return;
        }
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let (Some(resident), before) = (esker_threads::resident_bytes(), *self.pressure.borrow()) else { continue };
            match (before, resident > limit / 100 * if before { PRESSURE_TO } else { PRESSURE_FROM }) {
                (false, true) => {
                    tracing::warn!(resident, limit, "memory is short: slowing clients; add memory or gateways")
                }
                (true, false) => tracing::info!(resident, limit, "memory is no longer short"),
                _ => continue,
            }
            self.pressure.send_replace(!before);
        }
    }
}
