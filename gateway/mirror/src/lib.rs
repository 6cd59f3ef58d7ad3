//! Copies topics from a Kafka cluster, or from another Esker cluster, with the same offsets.
//!
//! A [`Mirror`] is a client of both clusters and stores nothing: its position in a partition is the target's log end. Each
//! `esker mirror` command is one of its methods. The safety decisions are pure functions in `esker_gateway_core::mirror`.

mod adopt;
mod back;
mod check;
mod config;
mod consumers;
mod continuity;
mod copy;
mod cut_over;
mod diverged;
mod error;
mod failover;
mod fence;
mod membership;
mod mirror;
mod names;
mod permissions;
mod plan;
mod promote;
mod retry;
mod service;
mod source;
mod status;
mod sync;
mod verify;

pub use check::{Finding, GRANT, Level};
pub use config::Config;
pub use copy::Metrics;
pub use error::Error;
pub use failover::Failover;
pub use mirror::{Mirror, Progress};
pub use promote::{Promote, Promoted};
pub use status::{BackStatus, PartitionStatus, TopicStatus, last_known_status};
pub use verify::Verified;
