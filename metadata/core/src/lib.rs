//! The metadata state machine: records, commands, and the pure function that applies them.
//!
//! Everything here is deterministic: no clock, no randomness, no hash-map order, no IO. The quorum applies the same
//! commands on every voter; gateways and bookies replay the [`Delta`]s on a local copy.

#[macro_use]
pub mod wire;

mod apply;
pub mod balance;
pub mod broker_settings;
pub mod bucket;
mod change;
mod command;
pub mod conditions;
mod copies;
pub mod deletion;
pub mod drain;
pub mod feature;
pub mod gc;
pub mod group_settings;
pub mod index;
pub mod mirror;
mod placement;
pub mod plan;
mod query;
pub mod queues;
pub mod read_only;
mod records;
mod repair;
mod reply;
mod restore;
pub mod rights;
pub mod settings;
mod snapshot;
mod state;
pub mod trash;

pub use apply::SetRecoveryPoint;
pub use apply::{Applied, PARTITIONS_PER_TOPIC_MAX, TOPIC_NAME_MAX, is_reserved};
pub use change::*;
pub use command::*;
pub use feature::VERSION_MAX;
pub use query::*;
pub use records::*;
pub use repair::{CopiesAnswer, CopiesQuery, CopyJob, CopySource, Duty};
pub use reply::*;
pub use restore::{Bump, discard_command, restore_commands};
pub use snapshot::{SNAPSHOT_VERSION, SnapshotError, decode_snapshot, encode_snapshot};
pub use state::{GapInDeltas, State};
