//! Timer topics: each record is kept until its time and then forwarded.

mod headers;
mod index;
mod timers;

pub use self::headers::{
    ATTEMPTS, CANCELS, CHECK_COUNT, CHECK_OFFSET, CHECK_PARTITION, CHECK_TOPIC, CONFIRMS, DELAY, DELIVER_AT, PREPARED,
    check,
};
pub(super) use self::headers::{Instruction, SCHEDULING, attempts, instruction};
pub use self::index::BLOCK_TYPE;
pub(super) use self::timers::Timers;
