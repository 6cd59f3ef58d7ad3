//! Copying everything but records. A round returns the problems of single objects, and fails only if it cannot run at all.

mod acls;
mod groups;
mod quotas;
mod topics;

pub use groups::GroupSync;
pub use topics::{TopicSync, wanted_configs};
