//! Consumer groups: the coordinator of all groups that hash to one partition of the internal topic, as a pure state
//! machine. How it is hosted, and what holds for its log, says [`crate::machine`].
//!
//! **What is durable.** State is a map from keys to values ([`Key`]): a classic group, a consumer group, its members,
//! committed offsets. Every change appends the new value; a replay keeps the last value of each key. From time to time a
//! snapshot appends every live key once more, so that the log can be cut.
//!
//! **A reload costs members nothing**: member ids, generation, assignments and epochs are in the log, and everybody
//! gets a full session from the moment the coordinator serves.

mod admin;
mod api;
mod classic;
mod config;
mod consumer;
mod coordinator;
mod expiry;
mod group;
mod kafka_layout;
mod machine;
mod migration;
mod mirrored;
mod offsets;
mod out;
mod pending;
mod record;
mod share;
mod snapshot;
#[cfg(test)]
mod tests;
mod topics;

pub use self::api::{
    Commit, CommitOffset, ConsumerDescribed, ConsumerDescribedMember, ConsumerHeartbeat, ConsumerHeartbeated,
    Described, DescribedMember, Fetch, Fetched, Heartbeat, Identity, JOIN_EPOCH, Join, JoinRefused, Joined,
    JoinedMember, LEAVE_EPOCH, LEAVE_STATIC_EPOCH, Leave, List, Listed, Partitions, Pend, Refused, Request, Response,
    Subscriber, SyncGroup, Synced,
};
pub use self::config::Config;
pub use self::coordinator::Coordinator;
pub use self::kafka_layout::in_kafka_layout;
pub use self::machine::GroupMachine;
pub use self::mirrored::{clamp_mirrored, may_mirror};
pub use self::record::Key;
pub use self::share::{ShareHeartbeat, ShareHeartbeated};
pub use self::topics::{Times, Topics};
