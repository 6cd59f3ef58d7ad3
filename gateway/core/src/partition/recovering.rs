//! From ownership to readiness: close an open tail if there is one, then know what every producer did last.
//!
//! ```text
//!   the tail is open:    Fencing ──► Closing ──┐
//!                                              ├──► producers known
//!   the tail is closed:  Reading ──────────────┘
//! ```
//! What the previous owner sent may spare us the reading.

mod fencing;
mod reading;

use esker_metadata_core::PartitionRecord;
use esker_types::{Epoch, ErrorCode, Rules, Time};

use self::fencing::Fencing;
use self::reading::{Reading, read_tail};
use super::Fall;
use super::close::{CloseOutcome, ProposedEnd, is_open};
use super::common::Common;
use super::decision::Decision;
use super::event::{Alarm, Effect, Event, Tag, Transfer};
use crate::producers::ProducerTable;

pub(super) struct Recovering<R: Rules>(Step<R>);

enum Step<R: Rules> {
    Fencing(Box<Fencing<R>>),
    Closing(Box<Closing<R>>),
    Reading(Box<Reading<R>>),
    /// With producers up to the end of the log, or why there is no going on. None: it was taken.
    Over(Option<Result<ProducerTable<R>, Fall>>),
}

/// The open tail is on an ack quorum: its end is proposed until a committed record decides.
struct Closing<R: Rules> {
    end: ProposedEnd,
    decision: Decision,
    /// None: no record was in it.
    producers: Option<ProducerTable<R>>,
    /// An operator gave up members.
    forced: bool,
}

impl<R: Rules> Step<R> {
    fn ready(producers: ProducerTable<R>) -> Self {
        Self::Over(Some(Ok(producers)))
    }

    fn fall(fall: Fall) -> Self {
        Self::Over(Some(Err(fall)))
    }

    fn stop(common: &mut Common, alarm: Alarm) -> Self {
        common.emit(Effect::Alarm(alarm));
        Self::fall(Fall::Stop)
    }
}

impl<R: Rules> Recovering<R> {
    pub fn begin(now: Time, common: &mut Common, epoch: Epoch, transfer: Option<&Transfer>) -> Self {
        let open = common.record().and_then(|record| record.open.clone());
        let step = match open.filter(|open| !common.may_start::<R>(open, epoch)) {
            None => read_tail(now, common, transfer),
            Some(open) if open.seg_epoch == epoch => Step::fall(Fall::NeedAssign),
            Some(open) => Fencing::start(now, common, &open, epoch),
        };
        Self(step)
    }

    pub fn deadline(&self) -> Option<Time> {
        match &self.0 {
            Step::Fencing(fencing) => fencing.deadline(),
            Step::Closing(closing) => closing.decision.deadline(),
            Step::Reading(reading) => reading.deadline(),
            Step::Over(_) => None,
        }
    }

    /// The end of it, once: what every producer did last, or why this owner can't go on.
    pub fn take_result(&mut self) -> Option<Result<ProducerTable<R>, Fall>> {
        if let Step::Over(result) = &mut self.0 { result.take() } else { None }
    }

    pub fn handle(&mut self, now: Time, common: &mut Common, event: Event) {
        let next = match (&mut self.0, event) {
            (
                _,
                event @ (Event::Append { .. }
                | Event::EndTransaction { .. }
                | Event::MirrorAppend { .. }
                | Event::DeleteRecords { .. }
                | Event::Drain),
            ) => {
                common.turn_away(event, ErrorCode::Recovering, "is being recovered");
                None
            }
            (Step::Fencing(fencing), event) => fencing.handle(now, common, event),
            (_, Event::ForceClose { ticket, .. }) => {
                let reason = format!("partition {}: its open segment is closed already", common.id);
                common.refuse(ticket, ErrorCode::Precondition, reason);
                None
            }
            (Step::Reading(reading), event) => reading.handle(now, common, event),
            (Step::Closing(closing), Event::Proposed { tag, outcome }) => {
                closing.decision.on_proposed(common, tag, &outcome);
                None
            }
            (Step::Closing(closing), Event::Tick) if closing.decision.is_due(now) => {
                closing.decision.again(common);
                None
            }
            _ => None,
        };
        self.go_on(next);
    }

    /// The answer to a `ReadRecord`, after its news.
    pub fn on_record_read(&mut self, now: Time, tag: Tag) {
        if let Step::Closing(closing) = &mut self.0
            && closing.decision.on_read(now, tag)
            && closing.decision.rejected.is_some()
        {
            // An intent ran out, or something else that proposing the same again won't mend. Nothing was served or
            // acked under this epoch yet, so another end would be as good: recover anew.
            self.0 = Step::fall(Fall::Restart);
        }
    }

    /// News of the committed record under our own epoch.
    pub fn on_record(&mut self, now: Time, common: &mut Common, record: &PartitionRecord) {
        let restart = || Some(Step::fall(Fall::Restart));
        let next = match &mut self.0 {
            Step::Fencing(fencing) if !is_open(record, fencing.n()) => restart(),
            // What follows a declared loss is read from the record, like everything else.
            Step::Closing(closing) if closing.forced && !is_open(record, closing.end.n()) => restart(),
            Step::Closing(closing) if !closing.forced => match closing.end.outcome(record) {
                CloseOutcome::StillOpen => None,
                CloseOutcome::Otherwise => restart(),
                CloseOutcome::AsProposed => {
                    Some(closing.producers.take().map_or_else(|| read_tail(now, common, None), Step::ready))
                }
            },
            Step::Reading(reading) if !reading.is_tail_of(record) || common.closed_tail().is_none() => restart(),
            _ => None,
        };
        self.go_on(next);
    }

    /// What the previous owner sent.
    pub fn on_transfer(&mut self, common: &Common, transfer: &Transfer) {
        let next = match &self.0 {
            Step::Reading(reading) => reading.on_transfer(common, transfer),
            _ => None,
        };
        self.go_on(next);
    }

    fn go_on(&mut self, next: Option<Step<R>>) {
        if let Some(next) = next {
            self.0 = next;
        }
    }
}
