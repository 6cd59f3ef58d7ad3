//! The commands that talk to a cluster, one file per word.

pub mod acl;
mod bill;
pub mod bucket;
mod check;
pub mod config;
mod connect;
pub mod console;
pub mod consume;
pub mod debug;
mod declare_lost;
mod drain;
mod events;
mod force_close;
pub mod group;
pub mod health;
pub mod help;
mod input;
pub mod mirror;
pub mod nodes;
pub mod object;
pub mod partition;
mod plan;
pub mod produce;
pub mod profile;
pub mod quorum;
pub mod quota;
pub mod recover;
mod recovery_point;
pub mod roll_pods;
pub mod segment;
pub mod subscription;
mod table;
pub mod tls;
pub mod top;
pub mod topic;
pub mod user;
mod verify;
pub mod voters;
pub mod wait_for_dns;
mod zones;

use esker_program::{lines, parse, record};

pub use parse::{delimiter, starting_point};
pub use recover::quorum_of_topics;
