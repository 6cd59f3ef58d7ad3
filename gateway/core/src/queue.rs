//! Queues: the subscriptions and timers of one partition as a [`Machine`](crate::machine::Machine). `gateway/QUEUES.md` describes
//! the state and its formats.
//!
//! ```text
//!  consumers ── Join, Credit, Acquire, Ack ──> QueueMachine ── full, delta ──> state log
//!                                                │      ▲
//!                                          Event ▼      │ Log, Read, Routed, Forwarded, Indexed
//!                                               dispatcher <──> data log, forwarding targets
//! ```
//! The machine makes every decision and holds the read-ahead. The dispatcher does the IO:
//! 1. Before `start`: if [`QueueMachine::needs_copy`], it passes the backup from the bucket to [`QueueMachine::restore`].
//! 2. It sends [`Request::Log`] first and whenever the bounds of the data log change, and [`Request::Configure`] after the first
//!    `Log` and whenever the metadata changes.
//! 3. It keeps one [`Request::Events`] waiting and carries out each [`Event`]. Jobs may run concurrently and finish in any order.
//!    Events for a consumer must reach it in order.
//! 4. When the machine is replaced, it drops the jobs of the old one, ends the consumers' attachments and starts again at 1.

mod api;
mod blocked;
mod codec;
mod consumers;
mod context;
mod copies;
mod cut;
mod event;
mod filter;
mod forward;
mod key_map;
mod machine;
mod record;
mod scan;
mod settings;
mod state;
mod status;
mod subscription;
pub mod timer;
mod unacked;
mod window;

pub use self::api::*;
pub use self::copies::{DeadLetter, without_dead_letter_headers};
pub use self::cut::SharedBatch;
pub use self::event::*;
pub use self::filter::{Filter, FilterError};
pub use self::machine::{QueueMachine, retention_limit};
pub use self::scan::{Chunk, Permit, Read, Scan};
pub use self::settings::*;
pub use self::status::*;

#[cfg(test)]
mod tests;
