//! Background work on closed segments: offload to the bucket, retention and compaction.

pub mod compaction;
pub mod offload;
pub mod points;
pub mod purge;
pub mod release;
mod stalls;
mod warnings;
