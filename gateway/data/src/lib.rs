//! A gateway's data path: partitions, their writes and reads, cluster membership, and authentication.
//!
//! A partition belongs to one shard task, which drives its pure core (`esker-gateway-core`) and carries out its effects.
//! Everything else sees it through a [`storage::partition::Handle`].

pub mod admission;
pub mod clock;
pub mod cluster;
pub mod config;
pub mod gateway;
pub mod ids;
pub mod read;
mod registration;
pub mod security;
pub mod storage;
pub mod telemetry;
pub mod write;
