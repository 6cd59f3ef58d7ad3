//! The decisions of a mirror about its source: what to copy (M2), when a fenced source is drained (M5), whether the source
//! still has the history that was copied (M6), and what a cut-over may do (M8, M9).

mod continuity;
mod cut_over;
mod decided;
mod drain;
mod stall;
#[cfg(test)]
mod tests;

pub use continuity::{Continuity, continuity};
pub use cut_over::{Command, Step, advice, is_open};
pub use decided::{Decided, SourceLog, Uncopyable, decided};
pub use drain::{Drain, Ends, QUIET};
pub use stall::{FetchSize, Stall, StallWatch};
