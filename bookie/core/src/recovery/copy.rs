//! One copy of the segment under recovery: what it held behind its fence, and what was written back to it.

use esker_types::{Entry, EntryId, Member, Time};

use super::chain_reader::ChainReader;

#[derive(Debug)]
pub(super) struct Copy {
    pub member: Member,
    /// Not a member: written whole, under an intent.
    pub substitute: bool,
    /// Position that the fence answer gave; the end is computed from this alone. None: no answer yet, or only
    /// such as came from limbo.
    pub fenced_at: Option<u64>,
    /// It restarted between the opening of the segment and that answer, so `fenced_at` may be too low.
    pub restarted: bool,
    /// The entries that only this replica has could not be read.
    pub tail_unreadable: bool,
    pub lac: u64,
    pub limbo: bool,
    /// Entries `0..durable` are fsynced there, write-back included.
    pub durable: u64,
    /// It refused to be written to.
    pub refused: bool,
    /// Wrong instance: of no use at all.
    pub gone: bool,
    /// The operator's word that it will never answer.
    pub given_up: bool,
    /// Write-back to it makes no progress: others are tried beside it.
    pub stalled: bool,
    pub write: Option<WriteBack>,
}

/// Write-back under way to one copy.
#[derive(Debug)]
pub(super) struct WriteBack {
    pub reader: ChainReader,
    /// Sent and not yet durable, in order.
    pub window: Vec<Entry>,
    pub since: Time,
    pub resent_at: Time,
}

impl Copy {
    pub fn new(member: Member, substitute: bool) -> Self {
        Self {
            member,
            substitute,
            fenced_at: None,
            restarted: false,
            tail_unreadable: false,
            lac: 0,
            limbo: false,
            durable: 0,
            refused: false,
            gone: false,
            given_up: false,
            stalled: false,
            write: None,
        }
    }

    /// A member that has not responded to the fence.
    pub fn is_silent(&self) -> bool {
        !self.substitute && self.fenced_at.is_none() && !self.limbo && !self.gone
    }

    /// May be made complete and named as a holder.
    pub fn is_candidate(&self) -> bool {
        !self.limbo && !self.refused && !self.gone && (self.substitute || self.fenced_at.is_some())
    }

    pub fn progress(&mut self, now: Time, durable: u64) -> bool {
        // Also without progress: a substitute can hold entries from an earlier attempt, and reports the same position for each.
        if let Some(write) = &mut self.write {
            write.window.retain(|entry| entry.header.entry >= durable);
        }
        if durable <= self.durable {
            return false;
        }
        self.durable = durable;
        self.stalled = false;
        if let Some(write) = &mut self.write {
            (write.since, write.resent_at) = (now, now);
        }
        true
    }

    /// First entry that write-back still has to read.
    pub fn next(&self) -> EntryId {
        self.write.as_ref().map_or(self.durable, |w| w.reader.next())
    }
}
