//! The object tier's caches, in memory and on SSD, and the reader that turns blocks and manifests into entries.
//!
//! The only crate that knows `foyer`. The stores below it are `esker-store`, all of which can be had from here too; what the bytes
//! mean is the business of `esker-cache-core`.

pub mod config;
pub mod pools;
pub mod reader;

pub use config::{Config, IoEngine, PoolConfig};
pub use esker_store::{self as store, recover, testing};
pub use esker_store::{Class, Error, Inspect, Kind, Listed, Location, Store, StoreConfig, Upload};
pub use pools::{BlockKey, Budget, Pool, Pools, Reservation};
pub use reader::{For, Reader, Scan, Start};
