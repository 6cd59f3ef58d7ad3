//! Words that every part of Esker shares: ids, epochs, units, the entry header, the frame codec, the error
//! table and the safety switches. No IO, no clock, no entropy, no async.

pub mod about;
pub mod backoff;
pub mod checksum;
pub mod clock;
pub mod condition;
pub mod consumed;
pub mod entry;
pub mod error;
pub mod frame;
pub mod hello;
pub mod ids;
pub mod load;
pub mod moves;
pub mod object;
pub mod opcode;
pub mod points;
pub mod random;
pub mod rate;
pub mod rules;
pub mod segment;
pub mod testing;
pub mod time;
pub mod transactions;
pub mod units;
pub mod usage;
pub mod voter;
pub mod zones;

pub use clock::{AgeClock, Clocks, LeaderClock, SteadyClock};
pub use condition::{ConditionInfo, Severity};
pub use entry::{Entry, EntryHeader, EntryKind, Origin};
pub use error::{ErrorClass, ErrorCode};
pub use frame::{Frame, FrameError, FrameLimits};
pub use hello::{Hello, Role};
pub use ids::*;
pub use object::{ObjectKey, PageKey};
pub use rules::{AllRules, Rule, Rules};
pub use segment::{Member, Quorum, SegmentPrologue};
pub use time::{Time, WallMs};
pub use units::{ByteCount, Interval, format_bytes};
pub use zones::Zones;
