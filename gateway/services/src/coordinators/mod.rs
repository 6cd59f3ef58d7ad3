//! Group and transaction coordinators: state machines whose log is a partition of an internal topic.

pub mod backups;
pub mod groups;
pub mod host;
pub mod internal_topic;
pub mod transactions;
