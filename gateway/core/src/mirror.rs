//! The decisions of a mirror about its source: what to copy (M2), when a fenced source is drained (M5), and whether the source
//! still has the history that was copied (M6).

mod continuity;
mod decided;
mod drain;
#[cfg(test)]
mod tests;

pub use continuity::{Continuity, continuity};
pub use decided::{Decided, SourceLog, Uncopyable, decided};
pub use drain::{Drain, Ends, QUIET};
