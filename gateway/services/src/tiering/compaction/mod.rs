//! Compaction of topics. `esker_cache_core::clean` decides what is next and what stays of a batch; [`Compactor`] does it. Passes over
//! a partition that has a manifest run in the offload task, which alone may edit it. All other passes run in [`run`].
//!
//! ```text
//!  copies    schedules the passes over partitions that are on bookies alone
//!  driver    performs the jobs of a pass, from a source to a sink
//!  erase     uses the same rewrite to remove released records, in any topic
//!  source    reads segments from bookies or the bucket
//!  rewrite   the sink for bookies; the one for the bucket is in `offload::clean`
//!  writer    writes a segment by the protocol of live traffic, over connections of its own
//!  passes    memory for the keys of passes in progress
//! ```

mod copies;
mod driver;
pub mod erase;
pub mod passes;
mod rewrite;
mod source;
mod writer;

pub use copies::run;
pub use driver::{Compactor, Error, Outcome, Sink};
