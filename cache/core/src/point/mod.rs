//! Recovery points: consistent cuts through a running cluster, from which it can be restored.
//!
//! ```text
//!  partition A  [segment][segment  T1 T2 |  T2 T3 ][open ...
//!  partition B  [segment        T1       | T2 ]
//!                                       cut: T1 is committed, T2 is open, T3 has not started
//! ```
//! [`Cut`] takes one, [`PartitionCut::pending`] says when its records are in the bucket, [`Point`] is what is then written
//! there, and [`PartitionCut::trim`] says what a restore does with each segment.

mod cut;
mod format;
mod leaders;
mod trim;

pub use cut::{Cut, Retry, Step};
pub use format::{GroupOffsets, POINT_MAX, POINTS, PartitionCut, Point, PointName};
pub use leaders::{Leaders, Role, is_offloaded};
pub use trim::{Pending, TRIMMED_ATTEMPT, Trim};
