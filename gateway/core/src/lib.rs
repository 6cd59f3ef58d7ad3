//! A partition's life at one gateway as a pure state machine: ownership, recovery, offsets, packing of batches into
//! entries, rolls and handovers, retention, and the memory of idempotent producers. And machines whose state is the log of
//! such a partition: the coordinator of consumer groups.

pub mod adopt;
pub mod ask;
pub mod ends;
pub mod fading;
pub mod follow;
pub mod groups;
pub mod machine;
pub mod mirror;
pub mod partition;
pub mod pattern;
pub mod producers;
pub mod queue;
pub mod relay;
pub mod spool;
pub mod transactions;
