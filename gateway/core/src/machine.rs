//! Replicated state machines: state that lives in the log of one partition and is served by whoever owns it.
//!
//! ```text
//!  requests ──> Machine ── Append(seq) ──> log ── committed(seq) ──> Machine ── Answer ──> clients
//!                  ▲                        │
//!                  └──────── replay ────────┘   by the next owner, or after a failed append
//! ```
//! [`Machine`] is what a guest implements, [`Running`] gathers its appends into batches, and [`replay`] reads them back. The
//! shell around them (`gateway/services/src/coordinators/host`, and `bench/sim` with a clock of its own) owns the partition's log.

mod gather;
mod log;
mod out;
mod running;
mod snapshot;

use esker_types::{Epoch, Time};

use crate::ask::Answer;

pub use self::log::{KeyedRecord, LogError, ReplayError, batch, replay};
pub(crate) use self::out::Out;
pub use self::out::{Append, Effect, Seq, Tag, Ticket};
pub use self::running::{Running, Step};
pub(crate) use self::snapshot::{PIECE, Snapshot};

/// State that is a function of the records in one partition's log.
///
/// **What the host promises**
/// - There is one machine for each partition and epoch of its ownership.
/// - First all of the log is given to [`replay`](Self::replay), in order, then comes [`start`](Self::start), then all else.
/// - An append commits whole or not at all, and in the order in which it was made.
/// - After an append that failed, or of which nobody knows, the machine is thrown away. A new one is made of the log behind a
///   [`barrier`](Self::barrier): whatever was still on its way stands before that.
/// - A question is asked anew until it is answered, of whoever can answer it then.
/// - Effects are carried out in the order of [`poll`](Self::poll), which is called after each event until it gives none.
///
/// **What a machine promises**
/// - Every request is answered once, and the answer leaves only when every append that was made before it is committed. So no
///   client ever saw what a crash can take back.
/// - It knows no clock, no randomness and no other machine: times are arguments, and the same events give the same effects.
pub trait Machine {
    type Request;
    type Response;

    /// A record without meaning, to be appended before the log is read anew.
    fn barrier(&self) -> KeyedRecord;

    /// Takes over one record of the log. A record without a value deletes its key.
    ///
    /// # Errors
    /// This build can't read the record. The machine is not started: rather none than one that guesses.
    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ReplayError>;

    /// Records between the last that was replayed and the next are lost for good.
    fn on_loss(&mut self);

    /// The log has been read to its end: from here on it serves, as the owner under `epoch`.
    fn start(&mut self, now: Time, epoch: Epoch);

    /// `wall` dates what is written, milliseconds since the Unix epoch.
    fn request(&mut self, now: Time, wall: i64, ticket: Ticket, request: Self::Request);

    /// What became of a question. Most machines ask none.
    fn answered(&mut self, _now: Time, _wall: i64, _tag: Tag, _answer: Answer) {}

    /// All appends up to `seq` are committed.
    fn on_committed(&mut self, seq: Seq);

    /// When [`tick`](Self::tick) is due.
    fn deadline(&self) -> Time;

    /// Does what time asks for. `ages` is the clock by which things are forgotten: it may be behind `wall`, for a clock that is
    /// wrong must delete nothing.
    fn tick(&mut self, now: Time, wall: i64, ages: i64);

    /// What is to be done next. None: nothing until the next event.
    fn poll(&mut self) -> Option<Effect<Self::Response>>;
}
