//! When the open segment is closed, and what for. Pure: facts and the time go in, "now, for this reason" or "ask again
//! then" comes out. [`roll`](super::roll) does what is decided here.

use std::time::Duration;

use esker_types::Time;

use crate::partition::config::Config;
use crate::partition::event::Settings;

/// Age at which a segment is closed where the topic does not say, ms: one that holds little waits for more.
const SEGMENT_MS: u64 = 600_000;
const SMALL_SEGMENT_MS: u64 = 6 * SEGMENT_MS;
/// Bytes below which it holds little.
const SMALL: u64 = 1 << 20;
/// However short records are kept, their segments live so long.
const SHORT_SEGMENT_MS: u64 = 60_000;

/// Rolls for the sake of a member are counted together when they come within this time.
const RESTLESS_MEMORY: Duration = Duration::from_secs(60);

/// Ordered by urgency: of several reasons the last one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Why {
    /// A degraded segment could have its full width again.
    Widen,
    /// A member was abandoned.
    Lag,
    Size,
    /// It is old, or retention keeps nothing of it.
    Time,
    /// One zone holds an ack quorum of its members (R41), or it blocks the drain of a bookie.
    Misplaced,
    /// The process ends.
    Drain,
    /// Another gateway shall have the partition: never the policy's own idea.
    Move,
    /// Nothing is acked any more.
    QuorumLost,
}

/// The open segment as the policy sees it. All but the time changes with events alone.
#[derive(Clone, Copy)]
pub(super) struct SegmentFacts<'a> {
    pub config: &'a Config,
    pub settings: &'a Settings,
    pub opened_at: Time,
    /// 0 to 99, another number for each segment: partitions that began together do not roll together.
    pub spread: u64,
    /// A record in it is acked: there is something to close.
    pub has_data: bool,
    /// Of all entries, acked or not.
    pub bytes: u64,
    pub acked_bytes: u64,
    /// Narrower than the topic wants.
    pub is_degraded: bool,
    /// A member gets nothing more of it.
    pub is_lagging: bool,
    /// One zone holds an ack quorum of its members, or it blocks the drain of a bookie.
    pub is_misplaced: bool,
    /// Retention keeps none of its records, or a recovery point waits for them.
    pub is_expired: bool,
    /// The process ends, and all that it took is acked.
    pub is_last: bool,
    /// As many transactions were taken back in it as one segment tells of.
    pub is_crowded: bool,
    /// The ack quorum is out of reach.
    pub is_quorum_lost: bool,
}

impl SegmentFacts<'_> {
    /// It would be closed now though all were well.
    pub fn is_complete(&self, now: Time) -> bool {
        self.has_data && (now >= self.old_at() || self.acked_bytes >= self.settings.segment_bytes)
    }

    /// When it is old enough to be closed: up to a tenth earlier than said.
    fn old_at(&self) -> Time {
        let full = self.settings.segment_ms.unwrap_or_else(|| {
            let own = if self.bytes < SMALL { SMALL_SEGMENT_MS } else { SEGMENT_MS };
            // Records leave with their segment: the first of it should not wait much longer than it is kept.
            self.settings.retention_ms.map_or(own, |keep| keep.clamp(SHORT_SEGMENT_MS, own))
        });
        let ms = full - full / 1_000 * self.spread;
        self.opened_at + Duration::from_millis(ms.min(1 << 44))
    }

    /// Why it should be closed, whatever its age.
    fn reason(&self) -> Option<Why> {
        let bytes_max = match self.is_degraded {
            true => self.config.degraded_segment_bytes.min(self.settings.segment_bytes),
            false => self.settings.segment_bytes,
        };
        let reasons = [
            (self.is_last, Why::Drain),
            (self.is_expired, Why::Time),
            // Only what is acked counts: entries carried over from the last segment may fill this one at once, and
            // rolling before they are acked would carry them on for ever.
            (self.acked_bytes >= bytes_max || self.is_crowded, Why::Size),
            (self.is_lagging, Why::Lag),
            (self.is_degraded, Why::Widen),
        ];
        let found = reasons.into_iter().find(|(holds, _)| self.has_data && *holds).map(|(_, why)| why);
        // Recovery needs coverage even of a segment without records.
        let found = found.max(self.is_misplaced.then_some(Why::Misplaced));
        if self.is_quorum_lost { Some(Why::QuorumLost) } else { found }
    }
}

/// Keeps rolls apart. When bookies are only slow, each roll sends everything again and makes them slower.
#[derive(Debug, Default)]
pub(super) struct RollPolicy {
    not_before: Time,
    /// The same for rolls away from a lost quorum or a misplaced segment, which wait for nothing else.
    quorum_not_before: Time,
    /// Rolls away from a lost quorum since a record was last acked.
    fruitless: u32,
    /// Rolls for the sake of one member, in a row, and when the last one was.
    restless: u32,
    restless_at: Time,
    /// When full segments would have been closed that came with a wait between them.
    full_until: Time,
}

impl RollPolicy {
    /// Is a roll due, and why?
    pub fn roll_now(&self, now: Time, facts: &SegmentFacts<'_>) -> Option<Why> {
        let is_due = self.ask_at(facts).is_some_and(|at| now >= at);
        let old = (facts.has_data && now >= facts.old_at()).then_some(Why::Time);
        facts.reason().max(old).filter(|_| is_due)
    }

    /// A segment that is full now is closed at once.
    pub fn may_roll(&self, now: Time) -> bool {
        now >= self.not_before
    }

    /// When to ask again if nothing happens. None: the segment may grow as old as it likes.
    pub fn ask_at(&self, facts: &SegmentFacts<'_>) -> Option<Time> {
        match facts.reason() {
            Some(Why::QuorumLost | Why::Misplaced) => Some(self.quorum_not_before),
            Some(_) => Some(self.not_before),
            None => facts.has_data.then(|| self.not_before.max(facts.old_at())),
        }
    }

    /// A roll was given up and the segment goes on.
    pub fn on_given_up(&mut self, now: Time, why: Why, config: &Config) {
        match why {
            Why::QuorumLost | Why::Misplaced => self.quorum_not_before = now + config.roll_retry / 4,
            Why::Move => {} // whoever wants it asks again
            _ => self.not_before = now + config.roll_retry,
        }
    }

    /// The segment is closed.
    pub fn on_closed(&mut self, now: Time, why: Why, config: &Config, settings: &Settings) {
        let mut doublings = 0;
        match why {
            Why::QuorumLost => {
                self.fruitless = self.fruitless.saturating_add(1);
                self.quorum_not_before = now + config.roll_retry * self.patience(4);
            }
            // A member that is slow, not dead, comes back and is left behind again: ever more rarely.
            Why::Lag | Why::Widen => {
                let again = now.since(self.restless_at) < RESTLESS_MEMORY;
                self.restless = if again { self.restless.saturating_add(1) } else { 0 };
                self.restless_at = now;
                doublings = self.restless.min(6);
            }
            Why::Size => {
                self.full_until = self.full_until.max(now) + config.roll_retry;
                let ahead = config.roll_retry * settings.rolls_at_once.saturating_sub(1);
                if settings.rolls_at_once > 0 {
                    self.not_before = now + self.full_until.since(now).saturating_sub(ahead);
                    return;
                }
            }
            Why::Misplaced => self.quorum_not_before = now + config.roll_retry,
            Why::Time | Why::Drain | Why::Move => {}
        }
        self.not_before = now + config.roll_retry * (1 << doublings);
    }

    /// A record is acked: whatever was done for it was not in vain.
    pub fn on_acked(&mut self) {
        self.fruitless = 0;
    }

    /// Grows while rolls away from a lost quorum bring nothing. The first two come at full speed: one may have met the
    /// same dead bookie twice.
    pub fn patience(&self, doublings_max: u32) -> u32 {
        1 << self.fruitless.saturating_sub(1).min(doublings_max)
    }
}

#[cfg(test)]
mod tests;
