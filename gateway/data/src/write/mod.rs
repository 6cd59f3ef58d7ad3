//! The write path: from a listener through admission to the shard that replicates the partition.

pub mod append;
pub mod asks;
pub mod delayed;
pub mod mirror;
pub mod producer_ids;
pub mod shard;
pub mod spool;
mod timestamps;

use std::sync::Arc;

use self::asks::Asks;
use self::producer_ids::ProducerIds;
use self::shard::Shards;
use crate::admission::Admission;
use crate::clock::Clock;
use crate::config::Config;
use crate::telemetry::metrics::Metrics;

pub struct WritePath {
    pub shards: Shards,
    pub spool: Arc<spool::Spool>,
    pub delayed: Arc<delayed::Delayed>,
    pub asks: Asks,
    pub producer_ids: ProducerIds,
    pub admission: Arc<Admission>,
    pub config: Arc<Config>,
    pub clock: Clock,
    pub metrics: Metrics,
}
