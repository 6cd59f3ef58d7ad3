//! Records of a timer topic, and their oracle.

use esker_gateway_core::queue::timer::{CANCELS, CONFIRMS, DELIVER_AT, PREPARED};
use esker_types::{Offset, Rules};
use esker_wire::batch::Header;

use super::World;
use super::log::{Outcome, Record, header};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timer {
    At { due: i64, replaces: Option<Offset> },
    Prepared,
    Cancel(Offset),
    Confirm(Offset),
    Invalid,
}

impl Timer {
    pub fn headers(self) -> Vec<Header> {
        match self {
            Self::At { due, replaces } => {
                replaces.map(|offset| header(CANCELS, offset)).into_iter().chain([header(DELIVER_AT, due)]).collect()
            }
            Self::Prepared => vec![header(PREPARED, true)],
            Self::Cancel(offset) => vec![header(CANCELS, offset)],
            Self::Confirm(offset) => vec![header(CONFIRMS, offset)],
            Self::Invalid => vec![header(DELIVER_AT, "tomorrow")],
        }
    }

    fn cancels(self, offset: Offset) -> bool {
        matches!(self, Self::Cancel(target) | Self::At { replaces: Some(target), .. } if target == offset)
    }
}

impl<R: Rules> World<R> {
    pub(super) fn new_timer(&mut self) -> Timer {
        let horizon = self.rng.pick(&[100, 1_000, 15_000, 200_000]);
        let due = self.wall() + self.rng.below(horizon).cast_signed();
        let reach = self.rng.pick(&[6, 60]);
        let earlier = self.log.end - self.rng.range(1, reach).cast_signed();
        match self.rng.below(20) {
            0 => Timer::Invalid,
            1..4 => Timer::Prepared,
            4..7 if earlier >= 0 => Timer::Cancel(earlier),
            7..11 if earlier >= 0 => Timer::Confirm(earlier),
            11 if earlier >= 0 => Timer::At { due, replaces: Some(earlier) },
            _ => Timer::At { due, replaces: None },
        }
    }

    /// Records after `offset` that are not aborted.
    fn later(&self, offset: Offset) -> impl Iterator<Item = (&Record, Timer)> {
        let records = self.log.records.range(offset + 1..).filter(|(_, record)| record.outcome != Outcome::Aborted);
        records.filter_map(|(_, record)| Some((record, record.timer?)))
    }

    pub(super) fn is_timer_pending(&self, offset: Offset) -> bool {
        let record = self.log.records.get(&offset).filter(|record| record.outcome != Outcome::Aborted);
        let is_done = self.targets.forwarded.contains(&offset) || self.targets.dead.contains(&offset);
        match record.and_then(|record| record.timer) {
            Some(Timer::At { .. } | Timer::Prepared) => {
                !is_done && !self.later(offset).any(|(_, later)| later.cancels(offset))
            }
            Some(Timer::Invalid) => !is_done,
            Some(Timer::Cancel(_) | Timer::Confirm(_)) | None => false,
        }
    }

    /// A prepared record that is decided within its first interval is no dead letter.
    pub(super) fn may_timer_be_dead(&self, offset: Offset) -> bool {
        let record = &self.log.records[&offset];
        let decides = |(later, timer): (&Record, Timer)| {
            later.appended_ms < record.appended_ms + 400 && (timer == Timer::Confirm(offset) || timer.cancels(offset))
        };
        match record.timer {
            Some(Timer::Prepared) => self.has_lost_state || !self.later(offset).any(decides),
            timer => timer == Some(Timer::Invalid),
        }
    }

    pub(super) fn on_timer(&mut self, offset: Offset) {
        self.note("timer");
        if !self.targets.forwarded.insert(offset) && !self.has_lost_state {
            self.violate("S8", format!("timer {offset} is forwarded twice"));
        }
        let record = &self.log.records[&offset];
        let is_cancelled =
            |due| self.later(offset).any(|(later, timer)| timer.cancels(offset) && later.appended_ms < due);
        let broken = match record.timer {
            _ if record.outcome != Outcome::Committed => Some(("S4", "is not committed")),
            Some(Timer::At { due, .. }) if self.wall() < due => Some(("S11", "is early")),
            Some(Timer::At { due, .. }) => {
                (!self.has_lost_state && is_cancelled(due)).then_some(("S11", "was cancelled in time"))
            }
            Some(Timer::Prepared) => {
                let is_confirmed = self.later(offset).any(|(_, timer)| timer == Timer::Confirm(offset));
                (!is_confirmed).then_some(("S11", "was not confirmed"))
            }
            _ => Some(("S11", "is no timer")),
        };
        if let Some((rule, what)) = broken {
            self.violate(rule, format!("offset {offset} is forwarded but {what}"));
        }
    }
}
