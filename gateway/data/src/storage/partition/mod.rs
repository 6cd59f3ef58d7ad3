//! What doors see of a partition: a handle whose facts the owning shard keeps up to date.

mod handle;
mod mirror_report;
mod passed;
mod queue_link;
mod rules;

pub use handle::{Handle, Handles, News};
pub use mirror_report::MirrorReport;
pub use queue_link::QueueLink;
pub use rules::BatchRules;
