//! The roles that a process can have, each alone or all in one.

mod about;
mod certificates;
mod console;
mod files;
mod single;
mod sizing;
mod standalone;

pub use files::{BookieFile, GatewayFile, MetadataFile};
pub use single::{bookie, configured, gateway, metadata};
pub use standalone::{METADATA_LINK, lock, standalone};
