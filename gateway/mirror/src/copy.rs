//! Copying records: one task for each partition, and fetch requests that they share.

mod fetcher;
mod metrics;
mod partition;

pub use metrics::{Metrics, Position, TimeLeft};
pub use partition::{Copier, Shared};
