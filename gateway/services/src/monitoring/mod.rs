//! Periodic checks behind a gateway's conditions and metrics.

pub mod conditions;
mod forwarding;
mod holds;
pub mod memory;
mod mirrors;
pub mod restored;
pub mod subscriptions;
